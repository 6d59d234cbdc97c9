//! Makes one finding of an outage and of the members that are missing in it.

use itertools::Itertools;

use crate::advice::causes::CauseKind;
use crate::advice::next_step::NextStep;
use crate::diagnose::finding::{Finding, Layer, MemberKey, OutageRole};
use crate::model::log::Cause;
use crate::model::{ClusterEvidence, MemberState, MemberView, Outage, Part, Severity, sentence};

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
    outage.next = outage.next.clone().then(advise_on_members(evidence, &outage, &missing));
    if let ([only], [_]) = (missing.as_slice(), evidence.members.as_slice())
        && stated_outage(evidence, &outage) == Some(Outage::Unreachable)
        && outage.cause.is_none()
        && !outage.members.is_empty()
    {
        // With one endpoint, its error says more than that no member responds.
        outage.statement = only.statement.clone();
    }
    for member in &missing {
        outage.add_observed_effect(member);
    }
    // Clients retry without a pause, which costs the last member CPU and memory.
    if is_quorum_lost {
        for note in findings.extract_if(index.., |f| f.signal.is_some() && !f.is_problem()) {
            outage.add_effect(&note);
        }
    }
    if let Some(position) = findings[..index].iter().position(|f| is_cause_of(f, &outage)) {
        index = position;
        let mut cause = findings.remove(index);
        if !has_whole_repair(&cause) {
            cause.next = cause.next.then(outage.next.clone());
        }
        cause.add_observed_effect(&outage);
        // After a restart, a member answers no client until there is a quorum.
        let survivors =
            Part::members(evidence.responding().filter(|m| !cause.members.contains(&MemberKey::of(m))));
        if is_quorum_lost
            && has_whole_repair(&cause)
            && cause.next.copies().is_empty()
            && !survivors.is_empty()
        {
            cause
                .observations
                .push(sentence!("do not restart {}: a snapshot is possible only while it runs", &survivors));
        }
        outage = cause;
    }
    // A new cluster is the last resort in this outage, and no second problem.
    for last_resort in findings.iter_mut().filter(|f| f.is_alternative() && f.is_problem()) {
        outage.statement.push(sentence!("; {}", last_resort.statement.clone()));
        last_resort.severity = Severity::Note;
    }
    findings.insert(index, outage);
    findings.sort_by_key(|f| !f.is_problem());
}

/// Removes the notes about a new cluster while the member of this host has good data, and a known error of
/// its host or its settings keeps it down. They return if the quorum is still lost after that repair.
pub(super) fn drop_needless_recovery(evidence: &ClusterEvidence, findings: &mut Vec<Finding>) {
    let Some((etcd, row)) = evidence.local_row() else { return };
    // In a crash loop, the next process can have locked the db, which then is not verified.
    let is_intact = etcd.storage.db_size.is_some()
        && etcd.storage.report.as_ref().is_some_and(|data| data.wal.is_some() && data.damage().is_none());
    let has_cause = findings.iter().any(|f| {
        f.layer == Some(Layer::Process)
            && f.life.is_lasting()
            && f.members.contains(&MemberKey::of(row))
            && f.next.copies().is_empty()
            && f.cause.is_some_and(|cause| cause.row().kind == CauseKind::Exit && cause.rules_out_damage())
            // The files of a failing disk can still be read, but its member may never start again.
            && f.cause != Some(Cause::DiskFails)
    });
    if is_intact && has_cause {
        findings.retain(|f| f.is_problem() || !f.is_alternative());
    }
}

fn is_cause_of(finding: &Finding, outage: &Finding) -> bool {
    finding.layer == Some(Layer::Process)
        && finding.life.is_lasting()
        && finding.members.iter().any(|key| outage.members.contains(key))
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
        all = all.then(next.clone().for_members(&Part::members(members).into()));
    }
    all
}

fn needs_own_steps(evidence: &ClusterEvidence, outage: &Finding, m: &MemberView) -> bool {
    match stated_outage(evidence, outage) {
        _ if has_whole_repair(outage) => false,
        // Its steps already come from the states of all members, but do not say how to start one safely.
        Some(Outage::Unreachable) => {
            outage.cause.is_none() && m.state == MemberState::Refused || evidence.pod_report_of(m).is_some()
        }
        _ => true,
    }
}

/// Leaves one finding of an outage that has ended: its first form, with its later forms and its members.
pub(in crate::diagnose) fn fold_ended_outages(ended: &mut Vec<Finding>) {
    for index in (0..ended.len()).rev() {
        let part = ended.remove(index);
        let mut outages = ended.iter_mut().filter(|f| includes_outage(f) && f.life.overlaps(&part.life));
        match outages.find(|f| part.is_member_down() || includes_outage(&part) && f.since <= part.since) {
            Some(outage) => outage.add_observed_effect(&part),
            None => ended.insert(index, part),
        }
    }
}
