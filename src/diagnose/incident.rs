//! Makes one finding of each incident. Rules do not read each other, so only this module sees all findings.

mod culprit;
mod merge;
mod observations;
mod outage;
mod postpone;
mod saturation;
mod settings;

use super::evidence::Evidence;
use super::finding::Finding;

pub(super) use self::merge::merge;
pub(super) use self::outage::fold_ended_outages;
pub(super) use self::saturation::raise_saturation;

/// Returns the findings to show. The worst is first, and no later step works against its steps.
pub(super) fn combine(input: &Evidence<'_>, mut found: Vec<Finding>) -> Vec<Finding> {
    outage::drop_needless_recovery(input.view, &mut found);
    for finding in &mut found {
        settings::add_settings(input, finding);
    }
    let mut findings = merge(input.view, found);
    for finding in &mut findings {
        culprit::add_culprit(input, finding);
    }
    observations::add_observations(input, &mut findings);
    for finding in &mut findings {
        postpone::postpone_steps(input, finding);
    }
    outage::fold_outage(input.view, &mut findings);
    findings
}
