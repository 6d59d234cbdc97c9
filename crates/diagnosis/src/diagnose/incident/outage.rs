//! Makes one finding of an outage and of the members that are missing in it.
//!
//! The rule:
//! 1. The outage takes over the lines and the steps of the missing members.
//! 2. If the quorum is lost, the notes about signals become its evidence.
//! 3. A lasting problem of the process of one of its members is its cause. That finding takes over the outage.
//!    It keeps only its own steps if they are the whole repair.
//! 4. The advice to make a new cluster becomes a note, and a clause in the line of the outage.
//!
//! Example: m2 and m3 are down. The user sees one finding about the lost quorum, with the steps to start both.
//! If this host knows why m2 is down, the user sees that cause first, and the lost quorum below it.

use itertools::Itertools;

use super::merge::{explained_lines, observed_lines};
use crate::advice::causes::CauseKind;
use crate::advice::next_step::{NextStep, StepId};
use crate::diagnose::finding::{Finding, Layer, MemberKey, Observation, OutageRole};
use crate::model::log::Cause;
use crate::model::{ClusterEvidence, MemberState, MemberView, Order, Outage, Part, Severity, sentence};

fn includes_outage(finding: &Finding) -> bool {
    finding.parts().iter().any(Finding::is_outage)
}

/// Returns the outage that a lasting finding states. A cause that only includes one gives `None`.
fn stated_outage(evidence: &ClusterEvidence, finding: &Finding) -> Option<Outage> {
    if finding.is_outage() { evidence.outage() } else { None }
}

/// Leaves one finding of an outage: its known cause, or else the outage with the steps for its members.
/// In the order of the rules, causes come before the outage, and members after it.
pub(super) fn fold_outage(evidence: &ClusterEvidence, findings: &mut Vec<Finding>) {
    let Some(mut index) = findings.iter().position(|f| includes_outage(f) && f.life.is_lasting()) else {
        return;
    };
    let mut outage = findings.remove(index);
    let is_quorum_lost = matches!(stated_outage(evidence, &outage), Some(Outage::QuorumLost { .. }));
    let missing = findings.extract_if(index.., |f| f.role == Some(OutageRole::MissingMember)).collect_vec();
    add_missing_members(evidence, &mut outage, &missing);
    // Clients retry without a pause, which costs the last member CPU and memory.
    if is_quorum_lost {
        for note in findings.extract_if(index.., |f| f.signal.is_some() && !f.is_problem()) {
            add_as_evidence(&mut outage, &note);
        }
    }
    if let Some(position) = findings[..index].iter().position(|f| is_cause_of(f, &outage)) {
        index = position;
        let mut cause = findings.remove(index);
        if !has_whole_repair(&cause) {
            cause.next = cause.next.then(outage.next.clone());
        }
        add_as_observation(&mut cause, &outage);
        if is_quorum_lost {
            warn_against_restarts(evidence, &mut cause);
        }
        outage = cause;
    }
    // A new cluster is the last resort in this outage, and no second problem.
    for last_resort in findings.iter_mut().filter(|f| f.is_alternative() && f.is_problem()) {
        outage.statement.push(sentence!("; {}", last_resort.statement.clone()));
        last_resort.severity = Severity::Note;
        // Steps with a table of copies lead to the best one already.
        if outage.next.copies().is_empty() {
            outage.next = outage.next.clone().then(last_resort.next.clone());
        }
    }
    findings.insert(index, outage);
    findings.order_by_key(|f| !f.is_problem());
}

fn add_missing_members(evidence: &ClusterEvidence, outage: &mut Finding, missing: &[Finding]) {
    outage.next = outage.next.clone().then(advise_on_members(evidence, outage, missing));
    // With one endpoint, its error says more than that no member responds.
    if let [only] = missing
        && evidence.members.len() == 1
        && stated_outage(evidence, outage) == Some(Outage::Unreachable)
        && outage.cause.is_none()
        && !outage.members.is_empty()
    {
        outage.statement = only.statement.clone();
    }
    for member in missing {
        add_as_observation(outage, member);
    }
}

/// Makes `part` an effect whose line is always shown.
fn add_as_observation(outage: &mut Finding, part: &Finding) {
    let observations = observed_lines(outage, part);
    add_part(outage, part, observations);
    outage.context.effect_evidence.extend(part.all_evidence());
}

/// Makes `part` an effect whose line is shown on request.
fn add_as_evidence(outage: &mut Finding, part: &Finding) {
    add_part(outage, part, part.observations_with_members());
    outage.context.effect_evidence.extend(explained_lines(part));
}

fn add_part(outage: &mut Finding, part: &Finding, observations: Vec<Observation>) {
    outage.add_part(part);
    let context = &mut outage.context;
    context.cluster_observations.extend(observations);
    // A log has the same warning for each missing peer.
    context.unknown_cause = context.unknown_cause.drain(..).unique().collect();
}

/// After a restart, a member answers no client until there is a quorum.
fn warn_against_restarts(evidence: &ClusterEvidence, cause: &mut Finding) {
    let survivors =
        Part::members(evidence.responding().filter(|m| !cause.members.contains(&MemberKey::of(m))));
    let may_keep_quorum = cause.next.copies().is_empty()
        || cause.next.steps().iter().any(|step| step.id == Some(StepId::StartOthers));
    if has_whole_repair(cause) && may_keep_quorum && !survivors.is_empty() {
        let warning = sentence!("do not restart {}: a snapshot is possible only while it runs", &survivors);
        cause.context.cluster_observations.push(warning.into());
    }
}

/// Removes the notes about a new cluster while the member of this host has good data, and a known error of
/// its host or its settings keeps it down. They return if the quorum is still lost after that repair.
pub(super) fn drop_needless_recovery(evidence: &ClusterEvidence, findings: &mut Vec<Finding>) {
    let Some((etcd, row)) = evidence.local_row() else { return };
    // In a crash loop, the next process can have locked the db, which then is not verified.
    let is_intact = etcd.storage.db_size.is_some()
        && etcd.storage.report.as_ref().is_some_and(|data| data.wal.is_some() && data.damage().is_none());
    if is_intact && findings.iter().any(|f| is_repairable_exit(f, row)) {
        findings.retain(|f| f.is_problem() || !f.is_alternative());
    }
}

/// Returns whether `m` exits for a reason that needs no other copy of the data.
fn is_repairable_exit(finding: &Finding, m: &MemberView) -> bool {
    let Some(cause) = finding.cause else { return false };
    // The files of a failing disk can still be read, but its member may never start again.
    if cause == Cause::DiskFails || cause.row().kind != CauseKind::Exit || !cause.rules_out_damage() {
        return false;
    }
    finding.layer == Some(Layer::Process)
        && finding.life.is_lasting()
        && finding.members.contains(&MemberKey::of(m))
        && finding.next.copies().is_empty()
}

fn is_cause_of(finding: &Finding, outage: &Finding) -> bool {
    finding.layer == Some(Layer::Process)
        && finding.life.is_lasting()
        && finding.is_about_any(&outage.members)
}

/// The repair of the member of this host is chosen from all copies of the data. General steps could undo it.
fn has_whole_repair(finding: &Finding) -> bool {
    finding.role == Some(OutageRole::LocalCause) || !finding.next.copies().is_empty()
}

/// Members with the same steps share them.
fn advise_on_members(evidence: &ClusterEvidence, outage: &Finding, missing: &[Finding]) -> NextStep {
    let mut groups = Vec::<(&NextStep, Vec<&MemberView>)>::new();
    for finding in missing.iter().filter(|f| f.life.is_lasting() && f.next != outage.next) {
        for m in finding.members.iter().filter_map(|key| key.find(evidence)) {
            if !needs_own_steps(evidence, outage, m) {
                continue;
            }
            match groups.iter_mut().find(|(next, _)| next.is_same_work(&finding.next)) {
                Some((_, members)) => members.push(m),
                None => groups.push((&finding.next, vec![m])),
            }
        }
    }
    let mut all = NextStep::default();
    for (next, members) in groups {
        if evidence.members.len() == 1 {
            return next.clone();
        }
        all = all.then_sharing_end(next.clone().for_members(&Part::members(members).into()));
    }
    all
}

fn needs_own_steps(evidence: &ClusterEvidence, outage: &Finding, m: &MemberView) -> bool {
    if has_whole_repair(outage) {
        return false;
    }
    if stated_outage(evidence, outage) != Some(Outage::Unreachable) {
        return true;
    }
    // The steps of this outage already come from the states of all members, but do not say how to start one safely.
    let is_stopped = outage.cause.is_none() && m.state == MemberState::Refused;
    is_stopped || evidence.pod_report_of(m).is_some()
}

/// Leaves one finding of an outage that has ended: its first form, with its later forms and its members.
pub(in crate::diagnose) fn fold_ended_outages(ended: &mut Vec<Finding>) {
    for index in (0..ended.len()).rev() {
        let part = ended.remove(index);
        match ended.iter_mut().find(|outage| belongs_to_outage(&part, outage)) {
            Some(outage) => add_as_observation(outage, &part),
            None => ended.insert(index, part),
        }
    }
}

fn belongs_to_outage(part: &Finding, outage: &Finding) -> bool {
    if !includes_outage(outage) || !outage.life.overlaps(&part.life) {
        return false;
    }
    let is_later_form = includes_outage(part) && outage.since <= part.since;
    part.is_member_down() || is_later_form
}
