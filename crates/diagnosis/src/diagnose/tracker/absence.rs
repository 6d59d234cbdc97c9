//! Decides what it means that a rule no longer finds a problem. An unknown value ends nothing.
//!
//! Example: the quota of m1 was nearly full. If m1 now reports a small db, the problem is disproved. If the quorum
//! is lost, the problem is hidden. If m1 has left the cluster, the problem cannot come back.

use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, FindingKind, MemberKey};
use crate::model::ClusterView;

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

pub(super) fn explain_absence(finding: &Finding, input: &RuleInput<'_>) -> AbsenceReason {
    let evidence = input.evidence;
    if evidence.is_gap() || !evidence.has_responses() {
        return AbsenceReason::Hidden;
    }
    if are_removed(&finding.members, input) || are_removed(&finding.peers, input) {
        return AbsenceReason::MemberRemoved;
    }
    let rule = finding.rule();
    // Only signals are still measured in an outage.
    if evidence.outage().is_some() && finding.kind != FindingKind::Signal {
        return AbsenceReason::Hidden;
    }
    if (rule.is_hidden)(finding, input) {
        return AbsenceReason::Hidden;
    }
    if (rule.is_measured)(finding, input) { AbsenceReason::Disproved } else { AbsenceReason::Unmeasured }
}

fn are_removed(members: &[MemberKey], input: &RuleInput<'_>) -> bool {
    let evidence = input.evidence;
    evidence.member_count() > 0 && !members.is_empty() && members.iter().all(|key| is_removed(key, evidence))
}

fn is_removed(key: &MemberKey, view: &ClusterView) -> bool {
    match key {
        MemberKey::Id(id) => view.member(*id).is_none_or(|m| !m.listed),
        MemberKey::Label(_) => false,
    }
}
