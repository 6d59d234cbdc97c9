//! Conditions that the steps of several operations have. A plan checks the same conditions as the engine. No I/O.

pub use crate::model::member::MAX_LAG;
use crate::model::units::thousands;
use crate::model::{AlarmKind, ClusterId, ClusterView, Conflict, MemberId, MemberState, MemberView};
use crate::poll::SAME_MOMENT;
use Condition::{Failed, Met, NotYet};

#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Condition {
    Met,
    /// The reason may pass by itself.
    NotYet(String),
    /// Waiting does not help.
    Failed(String),
}

/// Returns the first condition that is not met.
pub(super) fn all(conditions: impl IntoIterator<Item = Condition>) -> Condition {
    conditions.into_iter().find(|c| *c != Met).unwrap_or(Met)
}

pub(super) fn same_cluster(view: &ClusterView, cluster: ClusterId) -> Condition {
    match view.cluster_id {
        Some(id) if id != cluster => {
            Failed(format!("the endpoints belong to cluster {id}, but the plan is for {cluster}"))
        }
        Some(_) => Met,
        None => NotYet("no member responds".into()),
    }
}

/// Checks that the view is of the right cluster, and has exactly one leader.
pub(super) fn has_leader(view: &ClusterView, cluster: ClusterId) -> Condition {
    let differ = view.conflicts.iter().any(|c| matches!(c, Conflict::LeadersDiffer { .. }));
    let leader = match view.leader {
        _ if differ => NotYet("members report different leaders".into()),
        Some(_) => Met,
        None => NotYet("no leader".into()),
    };
    all([same_cluster(view, cluster), leader])
}

pub(super) fn no_corrupt(view: &ClusterView) -> Condition {
    let raisers = view.alarm_members(AlarmKind::Corrupt);
    if raisers.is_empty() {
        Met
    } else {
        Failed(format!(
            "CORRUPT raised by {raisers}: find the member with different data (hash check) and replace it, then disarm CORRUPT"
        ))
    }
}

/// Returns whether there is a leader and every voter is healthy. If this is [`NotYet`], a plan that is blocked now may be possible soon.
pub fn is_steady(view: &ClusterView) -> Condition {
    let voters = view.members.iter().filter(|m| m.is_voter() && m.state != MemberState::Unstarted);
    let leader = view.cluster_id.map(|id| has_leader(view, id));
    let conditions: Vec<_> = leader.into_iter().chain(voters.map(|m| check_member(view, m))).collect();
    match conditions.iter().find(|c| matches!(c, Failed(_))) {
        Some(failed) => failed.clone(),
        None => all(conditions),
    }
}

/// Entries that a member still has to apply. The `Status` of a slow leader is newer than that of its followers and cannot be compared
/// with theirs. Then the member is compared with the others of which the `Status` is equally old: a quorum knows what is committed,
/// so one of them is ahead of a member that has a lag.
pub fn lag(view: &ClusterView, m: &MemberView) -> Option<u64> {
    m.lag.or_else(|| {
        let (at, applied) = (m.status_time()?, m.status.as_ref()?.raft_applied_index);
        let is_comparable = |o: &&MemberView| {
            // Only the leader can be compared with itself: it knows what is committed.
            (o.id != m.id || m.id == view.leader)
                && o.state.is_responding()
                && o.status_time().is_some_and(|t| t.duration_since(at).unsigned_abs() <= SAME_MOMENT)
        };
        let indices =
            view.members.iter().filter(is_comparable).filter_map(|o| Some(o.status.as_ref()?.raft_index));
        Some(applied.behind(indices.max()?))
    })
}

pub(super) fn is_healthy(m: &MemberView) -> Condition {
    let detail = || m.detail.as_ref().map_or_else(String::new, |d| format!(": {d}"));
    match m.state {
        MemberState::Ok | MemberState::Slow => Met,
        MemberState::Unstarted => Failed(format!("{} was never started: start it or remove it", m.label())),
        MemberState::OutOfReach => Failed(format!(
            "{} is not reachable from this host, so its health is unknown: add its tunnel or another URL to --endpoints",
            m.label()
        )),
        _ => NotYet(format!("{}{}", m.describe_state(), detail())),
    }
}

/// Returns whether a member is healthy and has caught up.
pub(super) fn check_member(view: &ClusterView, m: &MemberView) -> Condition {
    let caught_up = match lag(view, m) {
        Some(lag) if lag > MAX_LAG => {
            NotYet(format!("the lag of {} is {} entries", m.label(), thousands(lag)))
        }
        Some(_) => Met,
        None => NotYet(format!("the lag of {} is unknown", m.label())),
    };
    all([is_healthy(m), caught_up])
}

pub(super) fn voter(view: &ClusterView, id: MemberId) -> Result<&MemberView, Condition> {
    match view.member(id) {
        Some(m) if m.is_voter() => Ok(m),
        Some(m) if m.learner => {
            Err(Failed(format!("{} is a learner and does not support this call", m.label())))
        }
        _ => Err(Failed(format!("member {id} was removed"))),
    }
}

/// `member` is none for any member.
pub(super) fn is_raised(view: &ClusterView, member: Option<MemberId>, alarm: AlarmKind) -> bool {
    view.alarms.iter().any(|a| member.is_none_or(|m| a.member == m) && a.kind == alarm)
}

/// Returns whether the member of a step is healthy again, and has caught up.
pub fn is_back(cluster: ClusterId, view: &ClusterView, member: MemberId) -> Condition {
    all([has_leader(view, cluster), view.member(member).map_or(Met, |m| check_member(view, m))])
}
