//! Makes one finding of each incident. Rules do not read each other, so only this module sees all findings.
//!
//! Example: the rules find slow fsyncs on m1, and slow requests on m1. The requests become an effect of the
//! fsyncs (`merge`). The finding then gets the program that writes to that disk (`culprit`), and the step
//! to stop it.

mod culprit;
mod load;
mod merge;
mod outage;
mod postpone;
mod saturation;
mod settings;
mod unknown_cause;

use super::evidence::RuleInput;
use super::finding::Finding;
use crate::advice::next_step::StepId;
use crate::model::sentence;

pub(super) use self::merge::merge;
pub(super) use self::outage::fold_ended_outages;
pub(super) use self::saturation::raise_saturation;

/// Returns the findings to show. The worst is first, and no later step works against its steps.
pub(super) fn combine(input: &RuleInput<'_>, mut found: Vec<Finding>) -> Vec<Finding> {
    outage::drop_needless_recovery(input.evidence, &mut found);
    for finding in &mut found {
        // A finding that does not last now keeps the limits and the load that the tracker has stored.
        if finding.life.is_lasting() {
            finding.context.settings = settings::find_settings(input, finding);
        }
        settings::respell_flags(input.evidence, finding);
    }
    let mut findings = merge(input.evidence, found);
    for finding in &mut findings {
        finding.context.resource = culprit::search_consumers(input, finding);
        culprit::share_with_parts(input, finding);
        if finding.life.is_lasting() {
            finding.context.load = load::find_source(input, finding);
        }
        if let Some(step) = &finding.context.load.find_process {
            finding.next.replace(StepId::FindClient, step.clone());
        }
        if let Some(report) = &finding.context.resource {
            if report.has_unexplained_traffic {
                finding.next.remove(StepId::FasterDisk);
            }
            finding.next.insert_after_actions(report.steps.clone());
        }
    }
    culprit::name_blind_spot(&mut findings);
    unknown_cause::add_unknown_cause(input, &mut findings);
    // The members of this quorum have no rows, so nothing else shows that the cluster works.
    if let Some(first) = findings.first_mut()
        && let Some(quorum) = input.evidence.peer_quorum()
    {
        first.context.cluster_observations.push(sentence!("{quorum}").into());
    }
    for finding in &mut findings {
        postpone::postpone_steps(input, finding);
        if finding.life.is_quiet() {
            finding.next = postpone::until_it_returns(std::mem::take(&mut finding.next));
        }
    }
    outage::fold_outage(input.evidence, &mut findings);
    for finding in &mut findings {
        finding.next.remove_programs(&input.evidence.missing_programs, input.evidence.local_etcd.is_some());
    }
    findings
}
