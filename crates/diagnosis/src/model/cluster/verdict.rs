//! The state of the cluster in one line. It must be right when the cluster is wrong.
//!
//! The first case that applies:
//! 1. Prometheus has no samples: NO DATA.
//! 2. This host may be cut off from a quorum: NO LEADER, because the quorum may not be lost.
//! 3. Only the member of this host is polled and is down, but its peers have a leader: DEGRADED.
//! 4. An outage: UNREACHABLE, QUORUM LOST or NO LEADER.
//! 5. No member has responded yet: CONNECTING.
//! 6. An alarm: CORRUPT, or else READ-ONLY.
//! 7. A member fails, members contradict each other, or the cluster has lost data: DEGRADED.
//! 8. Only a proxy or a learner was asked: WARNING.
//! 9. The member list or a member is still missing: CONNECTING.
//! 10. HEALTHY, also with members that are slow or that only this host cannot reach.
//!
//! Example: m3 is down and NOSPACE is raised. The verdict is READ-ONLY (6), and not DEGRADED.

use serde::Serialize;

use super::FULL_SHARE;
use crate::model::member::NO_PASSWORD;
use crate::model::{
    AlarmKind, ClusterEvidence, ClusterView, Conflict, Endpoint, MemberState, MemberView, Ordered, Outage,
    Part, Sentence, Severity, sentence,
};

/// State of the whole cluster. The worst one is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "UPPERCASE", const_into_str)]
pub enum VerdictKind {
    /// There is no response and no error yet.
    Connecting,
    /// All members are healthy, and there is no finding above a note.
    Healthy,
    /// All members are healthy, and there is a warning.
    Warning,
    /// A member is unhealthy, or the members contradict each other.
    Degraded,
    /// There is a critical finding, and it is more than a member that is down.
    Critical,
    /// The NOSPACE alarm is raised: puts fail, reads and deletes work.
    #[strum(to_string = "READ-ONLY (NOSPACE)")]
    ReadOnly,
    Corrupt,
    /// No responding voter has a leader, but enough voters may run for a quorum.
    #[strum(to_string = "NO LEADER")]
    NoLeader,
    /// Too few voters are healthy, so the cluster can commit nothing.
    #[strum(to_string = "QUORUM LOST")]
    QuorumLost,
    Unreachable,
}

impl VerdictKind {
    /// Returns the headline, such as `QUORUM LOST`.
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }

    /// Returns how bad the state is. `health` exits with it.
    pub const fn severity(self) -> Severity {
        match self {
            Self::Healthy | Self::Connecting => Severity::Note,
            Self::Warning | Self::Degraded => Severity::Warning,
            _ => Severity::Critical,
        }
    }

    /// Returns whether a member or the cluster fails now.
    pub const fn is_incident(self) -> bool {
        !matches!(self, Self::Connecting | Self::Healthy | Self::Warning)
    }

    /// Returns whether writes work, as far as this verdict shows.
    pub const fn is_writable(self) -> bool {
        matches!(self, Self::Healthy | Self::Warning | Self::Degraded | Self::Critical)
    }
}

/// Headline for a time without samples in Prometheus.
pub(super) const NO_DATA: &str = "NO DATA";

/// State of the cluster in one line. Both texts are safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    pub kind: VerdictKind,
    pub headline: String,
    /// The reason is empty if the cluster is healthy and all members can be reached.
    pub reason: Sentence,
}

impl Verdict {
    pub(crate) fn new(kind: VerdictKind, reason: impl Into<Sentence>) -> Self {
        Self { kind, headline: kind.as_str().to_owned(), reason: reason.into() }
    }
}

/// Returns the state that the polls alone show.
/// The findings can make the verdict worse: see `diagnose::Diagnoser`.
pub(crate) fn assess_cluster(evidence: &ClusterEvidence) -> Verdict {
    if evidence.is_gap() {
        let reason = "Prometheus has no current samples of this cluster".into();
        return Verdict { kind: VerdictKind::Connecting, headline: NO_DATA.into(), reason };
    }
    if let Some(reason) = evidence.describe_cut_off() {
        return Verdict::new(VerdictKind::NoLeader, reason);
    }
    if let Some(quorum) = evidence.peer_quorum() {
        let parts = problems(evidence).into_iter().chain([sentence!("{quorum}")]);
        return Verdict::new(VerdictKind::Degraded, Sentence::from_clauses(parts));
    }
    if let Some(outage) = evidence.outage() {
        let kind = match outage {
            Outage::Unreachable => VerdictKind::Unreachable,
            Outage::QuorumLost { .. } => VerdictKind::QuorumLost,
            Outage::NoLeader { .. } => VerdictKind::NoLeader,
        };
        return Verdict::new(kind, outage_reason(evidence, outage));
    }
    if !evidence.has_responses() && !evidence.has_member_in(MemberState::Defragmenting) {
        return Verdict::new(VerdictKind::Connecting, waiting_for(evidence));
    }
    let corrupt = evidence.alarm_members(AlarmKind::Corrupt);
    if !corrupt.is_empty() {
        return Verdict::new(
            VerdictKind::Corrupt,
            sentence!("CORRUPT alarm raised by {}", &corrupt).with_detail(": ", "writes fail"),
        );
    }
    let nospace = evidence.alarm_members(AlarmKind::NoSpace);
    if !nospace.is_empty() {
        return Verdict::new(VerdictKind::ReadOnly, no_space_reason(evidence, &nospace));
    }
    let mut faults = list_faults(evidence);
    if !faults.is_empty() {
        if let Some(count) = evidence.tolerated_failures() {
            faults.push(tolerated_failures_text(count).into());
        }
        return Verdict::new(VerdictKind::Degraded, Sentence::from_clauses(faults));
    }
    if let Some(endpoint) = evidence.blocking_proxy() {
        return Verdict::new(VerdictKind::Warning, proxy_line(endpoint));
    }
    if evidence.member_count() == 0 && evidence.members.iter().all(|m| m.learner) {
        let reason = "only a learner was asked, so the quorum is unknown: use the endpoint of a voter";
        return Verdict::new(VerdictKind::Warning, reason);
    }
    // The other members may be unhealthy, so the cluster cannot be called healthy yet.
    if evidence.voter_count() == 0 || evidence.has_member_in(MemberState::Connecting) {
        return Verdict::new(VerdictKind::Connecting, waiting_for(evidence));
    }
    Verdict::new(VerdictKind::Healthy, describe_out_of_reach(evidence))
}

/// Returns the reasons for DEGRADED.
fn list_faults(evidence: &ClusterEvidence) -> Vec<Sentence> {
    let mut faults = Vec::new();
    // With a blocker, the responses can come from another etcd, which only looks like a changed cluster.
    if let Some(blocker) = evidence.blocker() {
        faults.push(sentence!("the etcd of this host does not start: {blocker}"));
    } else if let Some(change) = evidence.alarming_change() {
        faults.push(change.describe().into());
    }
    faults.extend(problems(evidence));
    for conflict in &evidence.conflicts {
        // A gRPC proxy beside the members is harmless.
        if !matches!(conflict, Conflict::Proxy { .. }) {
            faults.push(conflict_line(evidence, conflict));
        }
    }
    faults
}

fn describe_out_of_reach(view: &ClusterView) -> Sentence {
    let mut clauses = Vec::new();
    let hidden = Part::members(view.out_of_reach().filter(|m| !m.is_password_withheld));
    if !hidden.is_empty() {
        clauses.push(sentence!("{} not reachable from this host", hidden));
    }
    let not_asked = Part::members(view.not_asked());
    if !not_asked.is_empty() {
        clauses.push(sentence!("{} not asked: {NO_PASSWORD}", not_asked));
    }
    Sentence::from_clauses(clauses)
}

/// Returns a text such as `1 of 3 voters responds, 2 are needed`, with the state of the others.
/// A member that only lacks a leader is not a cause.
fn outage_reason(view: &ClusterView, outage: Outage) -> Sentence {
    if outage == Outage::Unreachable {
        let unknown = unknown_state_line(view).map(Sentence::from);
        return Sentence::from_clauses(unknown.into_iter().chain(problems(view)));
    }
    let mut groups = view.problem_groups();
    groups.retain(|g| !matches!(g[0].state, MemberState::NoLeader | MemberState::Slow));
    let causes = groups.iter().map(|g| describe_group(g));
    Sentence::from_clauses([outage.describe()].into_iter().chain(causes))
}

/// Returns why kubectl cannot connect, if that hides a member.
pub(crate) fn unknown_state_line(view: &ClusterView) -> Option<String> {
    Some(format!("the state of etcd is unknown: {}", view.unreached_pod()?.detail.as_ref()?))
}

/// Returns a text such as `tolerates 1 failure`.
pub fn tolerated_failures_text(n: usize) -> String {
    format!("tolerates {n} {}", if n == 1 { "failure" } else { "failures" })
}

fn label_with_detail(m: &MemberView) -> Sentence {
    match &m.detail {
        Some(detail) => sentence!("{} ({detail})", m),
        None => m.into(),
    }
}

fn waiting_for(view: &ClusterView) -> Sentence {
    if view.members.is_empty() {
        return "waiting for endpoints".into();
    }
    let connecting = view.members.iter().filter(|m| m.state == MemberState::Connecting);
    let names = Sentence::join(connecting.map(label_with_detail), ", ");
    if !names.is_empty() {
        return sentence!("waiting for {}", &names);
    }
    match &view.list_refused {
        Some(reason) => sentence!("no member returned the member list: {reason}"),
        None => "waiting for the member list".into(),
    }
}

/// Returns one phrase for each unhealthy member, or for several members in the same state.
/// Slow members are healthy. A learner that was never started is not a problem.
fn problems(view: &ClusterView) -> Vec<Sentence> {
    let mut groups = view.problem_groups();
    groups.retain(|g| match g[0].state {
        MemberState::Slow => false,
        MemberState::Unstarted => g[0].is_voter(),
        _ => true,
    });
    groups.iter().map(|g| describe_group(g)).collect()
}

fn describe_group(group: &[&MemberView]) -> Sentence {
    let Some(m) = group.first() else { return Sentence::default() };
    let names = Part::members(group.iter().copied().ordered_by_key(|m| m.label()));
    let state = match group {
        [_] => m.describe_state(),
        _ => sentence!("{names} {}", m.state.predicate(group.len())),
    };
    match &m.detail {
        Some(detail) if has_shared_detail(group) && m.state == MemberState::Failing => {
            sentence!("{names}: {detail}")
        }
        Some(detail) if has_shared_detail(group) => state.with_detail(": ", sentence!("{detail}")),
        _ => state,
    }
}

/// Returns whether the phrase about a group of [`ClusterView::problem_groups`] has the detail of its members.
pub fn has_shared_detail(group: &[&MemberView]) -> bool {
    match group {
        [only] => only.detail.is_some(),
        // The detail is a sentence about one member.
        [first, ..] if first.state == MemberState::Hung => false,
        // The reason of one member may not hold for the others.
        _ => group.iter().all(|m| m.detail.is_some() && m.detail == group[0].detail),
    }
}

/// Returns the line about a [`Conflict::Proxy`].
pub fn proxy_line(endpoint: &Endpoint) -> String {
    format!("{endpoint} is a gRPC proxy: use the members' own endpoints")
}

/// Returns a conflict in words, for the verdict and for its finding.
pub fn conflict_line(view: &ClusterView, conflict: &Conflict) -> Sentence {
    match conflict {
        Conflict::OtherCluster { endpoint, cluster_id } => {
            sentence!("{endpoint} belongs to {} and is ignored", view.other_cluster(*cluster_id))
        }
        Conflict::Proxy { endpoint } => proxy_line(endpoint).into(),
        Conflict::MemberListsDiffer { member } => {
            sentence!("{} has a different member list", view.named(*member))
        }
        Conflict::LeadersDiffer { term } => {
            sentence!("members report different leaders in term {}", term.0.to_string())
        }
        Conflict::RevisionsDiffer { member } => {
            let subject = match member {
                Some(id) => sentence!("{} has", view.named(*id)),
                None => "members have".into(),
            };
            sentence!("{} different data: the revisions differ at the same applied index", &subject)
        }
    }
}

fn no_space_reason(view: &ClusterView, raisers: &Sentence) -> Sentence {
    let effect = match view.fullest_db() {
        Some((size, quota)) if view.is_below_quota_again() => {
            format!("puts fail until it is disarmed; db {size} is below its quota {quota} again")
        }
        Some((size, quota)) if size.share_of(quota) >= FULL_SHARE => {
            format!("db {size} of quota {quota}; puts fail")
        }
        _ => "puts fail".to_owned(),
    };
    sentence!("NOSPACE raised by {}", raisers).with_detail(": ", effect)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{healthy, with_state};

    #[test]
    fn members_with_different_errors_share_one_phrase() {
        let fail = |view, i| with_state(view, i, MemberState::Failing, &format!("error {i}"));
        assert_eq!(assess_cluster(&(0..3).fold(healthy(3), fail)).reason, "m1, m2, m3 respond with errors");
    }
}
