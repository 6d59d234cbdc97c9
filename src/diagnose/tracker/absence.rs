//! Decides what it means that a rule no longer finds a problem. An unknown value ends nothing.

use itertools::Itertools;

use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, Layer, MemberKey, RuleId};
use crate::diagnose::readings::{Judgement, Reading};
use crate::diagnose::signals::Subject;
use crate::diagnose::signals::thresholds::fragmentation;
use crate::model::{MemberState, MemberView, Severity};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AbsenceReason {
    /// A measurement shows that the problem is gone.
    Disproved,
    /// Its members have left the cluster, so it cannot come back.
    MemberRemoved,
    /// A worse problem or planned work is on screen in its place.
    Hidden,
    /// Its source cannot be read.
    Unmeasured,
}

pub(super) fn explain_absence(finding: &Finding, input: &Evidence<'_>) -> AbsenceReason {
    let view = input.view;
    if view.is_gap() || !view.has_responses() {
        return AbsenceReason::Hidden;
    }
    if are_removed(&finding.members, input) || are_removed(&finding.peers, input) {
        return AbsenceReason::MemberRemoved;
    }
    if finding.key.rule == RuleId::UnusualSignal {
        return explain_signal(finding, input);
    }
    let named = finding.named_members();
    let members = view.members.iter().filter(|m| {
        let key = MemberKey::of(m);
        finding.members.contains(&key) || finding.peers.contains(&key) || named.contains(&key)
    });
    let members = members.collect_vec();
    let is_hidden = match finding.key.rule {
        _ if view.outage().is_some() => true,
        // Not all members are needed for these to end.
        RuleId::Unreachable
        | RuleId::QuorumLost
        | RuleId::NoLeader
        | RuleId::QuorumRecovery
        | RuleId::AlarmNospace
        | RuleId::AlarmCorrupt => false,
        RuleId::LogWarning
            if members.iter().any(|m| view.known_log(m).is_some_and(|log| log.read_at < m.since)) =>
        {
            true
        }
        RuleId::ClusterChanged => view.alarming_change().is_some(),
        RuleId::DataDiffers => view.voters().any(|m| !m.state.is_healthy() && !m.is_hidden()),
        RuleId::DiskNearlyFull if input.history.is_in_maintenance() => true,
        RuleId::QuotaNearlyFull | RuleId::QuotaSoon if view.has_no_space() => true,
        RuleId::Fragmented if view.members.iter().any(is_fragmented) => true,
        _ => members.iter().any(|m| !m.state.is_healthy() && m.state != MemberState::OutOfReach),
    };
    if is_hidden {
        return AbsenceReason::Hidden;
    }
    let mut own = members.iter().filter(|m| !finding.peers.contains(&MemberKey::of(m)));
    let is_measured = match finding.key.rule {
        RuleId::LogWarning => own.all(|m| view.log_of(m).is_some()),
        RuleId::DiskNearlyFull => own.all(|m| view.data_disk(m).is_some()),
        RuleId::RevisionsPileUp => input.kept_revisions().is_some(),
        _ => true,
    };
    if is_measured { AbsenceReason::Disproved } else { AbsenceReason::Unmeasured }
}

fn are_removed(members: &[MemberKey], input: &Evidence<'_>) -> bool {
    let is_removed = |key: &MemberKey| matches!(key, MemberKey::Id(id) if !input.view.member(*id).is_some_and(|m| m.listed));
    input.view.member_count() > 0 && !members.is_empty() && members.iter().all(is_removed)
}

/// etcd counts a call when it ends, so a disk that has stopped shows no slow call.
fn may_be_stalled(reading: &Reading, input: &Evidence<'_>) -> bool {
    let Some(m) = reading.member.find(input.view) else { return false };
    let has_waiting_writes = m.metrics.as_ref().is_some_and(|sample| sample.proposals_pending > Some(0));
    reading.signal.is_latency()
        && (!m.state.is_healthy()
            || reading.now.is_none() && has_waiting_writes && reading.signal.layer == Layer::Disk)
}

/// The finding about the quota replaces the one about fragmentation.
fn is_fragmented(m: &MemberView) -> bool {
    let (Some(size), Some(in_use)) = (m.db_size(), m.in_use()) else { return false };
    !m.learner && fragmentation(size, in_use, m.quota().bytes()) == Some(Severity::Warning)
}

fn explain_signal(finding: &Finding, input: &Evidence<'_>) -> AbsenceReason {
    let Some((name, subject)) = &finding.signal else { return AbsenceReason::Disproved };
    let ends = finding.members.iter().chain(&finding.peers).collect_vec();
    let readings = input.signals.iter().filter(|reading| {
        let is_same_subject = match &reading.subject {
            Subject::Peer(id) => ends.contains(&&MemberKey::Id(*id)),
            _ => reading.subject_label(input.view) == *subject,
        };
        reading.signal.name == *name && is_same_subject
    });
    let mut own = readings.filter(|r| r.signal.is_of_cluster() || ends.contains(&&r.member)).collect_vec();
    // One member is enough to measure the cluster.
    if own.iter().any(|r| r.signal.is_of_cluster() && r.judgement != Judgement::Unknown) {
        own.retain(|r| r.judgement != Judgement::Unknown);
    }
    if own.iter().any(|r| r.judgement == Judgement::Excused) {
        return AbsenceReason::Hidden;
    }
    if own.is_empty() || own.iter().any(|r| r.judgement == Judgement::Unknown || may_be_stalled(r, input)) {
        return AbsenceReason::Unmeasured;
    }
    // Another member is worse, or the value has too few samples now.
    let least = Some(finding.severity.min(Severity::Warning));
    let is_still_high = own.iter().any(|r| match &r.problem {
        _ if r.is_since_start => false,
        Some(problem) if problem.life.is_lasting() && Some(problem.severity) >= least => true,
        _ => {
            r.signal.is_latency()
                && !matches!(r.subject, Subject::Peer(_))
                && r.signal.limits.severity(r.number()) >= least
        }
    });
    if is_still_high { AbsenceReason::Hidden } else { AbsenceReason::Disproved }
}
