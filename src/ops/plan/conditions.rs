//! Conditions that the steps of several operations have. A plan checks the same conditions as the engine.
//! No I/O.
//!
//! A condition is met, not met yet (waiting can help), or failed (waiting does not help).
//! The main one is [`check_member`]: a member must be healthy, with a known lag of at most 1,000 entries.
//!
//! | example | `check_member` |
//! |---|---|
//! | m2 is slow, with a lag of 20 | met |
//! | m2 is down or hung, or its lag is 5,000 or unknown | not yet |
//! | m2 has never joined, or its state is `OutOfReach` and it is not in a pod | failed |

use std::fmt;

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, Means, NextStep, Reader, StepRow};
use crate::model::units::thousands;
use crate::model::{
    AlarmKind, ClusterEvidence, ClusterId, ClusterView, Conflict, ConnectionFlags, MemberId, MemberState,
    MemberView, Part, Sentence, sentence,
};
use crate::poll::SAME_MOMENT;
use Condition::{Failed, Met, NotYet};

pub use crate::model::member::MAX_LAG;

/// The reason why a plan or a step cannot start, and what the user can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: Sentence,
    pub next: NextStep,
}

impl Refusal {
    /// The commands of `next` must be complete: see [`NextStep::with_flags`].
    pub fn new(reason: impl Into<Sentence>, next: NextStep) -> Self {
        #[cfg(test)]
        tests::assert_printable(&next);
        Self { reason: reason.into(), next }
    }

    /// Returns all of it in one line, for JSON and the journal.
    pub fn line(&self) -> Sentence {
        let next = self.next.print(Reader::Shell, &ConnectionFlags::unknown());
        if next.is_empty() { self.reason.clone() } else { self.reason.clone().with_detail("; ", next) }
    }

    fn is_one_line(&self) -> bool {
        match self.next.steps() {
            [only] => only.means == Means::Advice,
            steps => steps.is_empty(),
        }
    }

    /// Returns the reason. A single step without a command is in the same line.
    pub fn first_line(&self) -> Sentence {
        if self.is_one_line() { self.line() } else { self.reason.clone() }
    }

    /// Returns the rows that follow [`Self::first_line`].
    pub fn step_rows(&self) -> Vec<StepRow> {
        if self.is_one_line() { Vec::new() } else { self.next.rows(&ConnectionFlags::unknown()) }
    }
}

/// For a message that is complete in one line.
impl<T: Into<Sentence>> From<T> for Refusal {
    fn from(line: T) -> Self {
        Self::new(line, NextStep::default())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.line().fmt(f)
    }
}

/// Whether the cluster is as it must be before or after a step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Condition {
    Met,
    /// The reason may pass by itself.
    NotYet(Refusal),
    /// Waiting does not help.
    Failed(Refusal),
}

pub(in crate::ops) fn not_yet(reason: impl Into<Sentence>, next: NextStep) -> Condition {
    NotYet(Refusal::new(reason, next))
}

pub(in crate::ops) fn failed(reason: impl Into<Sentence>, next: NextStep) -> Condition {
    Failed(Refusal::new(reason, next))
}

pub(in crate::ops) fn wait() -> NextStep {
    harmless!("wait until it has finished")
}

pub(in crate::ops) fn wait_or_diagnose(evidence: &ClusterEvidence) -> NextStep {
    harmless!("wait, or find the cause").by_action(Action::ShowFindings).with_flags(&evidence.connection)
}

/// Returns the next step for a problem of the whole cluster.
pub(crate) fn diagnose(evidence: &ClusterEvidence) -> NextStep {
    harmless!("find the cause").by_action(Action::ShowFindings).with_flags(&evidence.connection)
}

pub(in crate::ops) fn removed(evidence: &ClusterEvidence, id: MemberId) -> Refusal {
    Refusal::new(
        format!("member {id} was removed"),
        harmless!("choose another member").by_shell(evidence.connection.etcdtop("member list")),
    )
}

/// Returns the first condition that is not met.
pub(in crate::ops) fn all(conditions: impl IntoIterator<Item = Condition>) -> Condition {
    conditions.into_iter().find(|c| *c != Met).unwrap_or(Met)
}

pub(in crate::ops) fn same_cluster(evidence: &ClusterEvidence, cluster: ClusterId) -> Condition {
    match evidence.cluster_id {
        Some(id) if id != cluster => failed(
            format!("the endpoints belong to cluster {id}, but the plan is for {cluster}"),
            harmless!("check --endpoints, and make a new plan"),
        ),
        Some(_) => Met,
        None => not_yet("no member responds", diagnose(evidence)),
    }
}

/// Checks that the view is of the right cluster, and has exactly one leader.
pub(in crate::ops) fn has_leader(evidence: &ClusterEvidence, cluster: ClusterId) -> Condition {
    all([same_cluster(evidence, cluster), has_one_leader(evidence)])
}

fn has_one_leader(evidence: &ClusterEvidence) -> Condition {
    if evidence.conflicts.iter().any(|c| matches!(c, Conflict::LeadersDiffer { .. })) {
        return not_yet("members report different leaders", harmless!("wait until the election ends"));
    }
    if evidence.leader.is_none() {
        return not_yet("no leader", diagnose(evidence));
    }
    Met
}

pub(crate) fn compare_hashes(evidence: &ClusterEvidence) -> NextStep {
    harmless!("compare the data of the members").by_action(Action::HashCheck).with_flags(&evidence.connection)
}

pub(in crate::ops) fn no_corrupt(evidence: &ClusterEvidence) -> Condition {
    if !is_raised(evidence, None, AlarmKind::Corrupt) {
        return Met;
    }
    let next = compare_hashes(evidence)
        .then(Change::new("follow the steps that it prints").only_if("if the data differs"))
        .then(
            Change::new("disarm CORRUPT")
                .by_shell(evidence.connection.etcdtop("alarms disarm"))
                .only_if("when all members agree"),
        );
    failed(sentence!("CORRUPT raised by {}", evidence.alarm_members(AlarmKind::Corrupt)), next)
}

/// Returns whether there is a leader and every voter is healthy.
/// If this is [`NotYet`], a plan that is blocked now may be possible soon.
pub fn is_steady(evidence: &ClusterEvidence) -> Condition {
    let mut conditions = Vec::new();
    if evidence.cluster_id.is_some() {
        conditions.push(has_one_leader(evidence));
    }
    for m in evidence.voters().filter(|m| m.state != MemberState::Unstarted) {
        conditions.push(check_member(evidence, m));
    }
    // After one failed condition, it is useless to wait for the others.
    if let Some(failure) = conditions.iter().find(|c| matches!(c, Failed(_))) {
        return failure.clone();
    }
    all(conditions)
}

/// Returns the number of entries that a member still has to apply, or `None` if that is unknown.
pub fn lag(evidence: &ClusterEvidence, m: &MemberView) -> Option<u64> {
    let commit_index =
        if m.id == evidence.leader { OwnCommitIndex::Current } else { OwnCommitIndex::MayBeOld };
    find_lag(evidence, m, commit_index)
}

/// Whether the commit index in the member's own `Status` can show its lag.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnCommitIndex {
    /// The member is the leader, or gets the heartbeats of a hidden leader.
    Current,
    MayBeOld,
}

/// Takes the first of these that is known: the lag that the poller has measured, the lag behind the members
/// that have responded at the same moment, and an upper limit.
pub(super) fn find_lag(evidence: &ClusterEvidence, m: &MemberView, own: OwnCommitIndex) -> Option<u64> {
    if let Some(lag) = m.lag {
        return Some(lag);
    }
    if let Some(lag) = lag_at_same_moment(evidence, m, own) {
        return Some(lag);
    }
    upper_limit_of_lag(evidence, m)
}

/// The `Status` of a slow leader is newer than that of its followers, so the poller cannot compare them.
/// But a quorum knows what is committed, so another follower is ahead of a member that has a lag.
fn lag_at_same_moment(evidence: &ClusterEvidence, m: &MemberView, own: OwnCommitIndex) -> Option<u64> {
    let at = m.status_time()?;
    let applied = m.status.as_ref()?.raft_applied_index;
    let committed = evidence
        .responding()
        .filter(|other| other.id != m.id || own == OwnCommitIndex::Current)
        .filter(|other| {
            other.status_time().is_some_and(|t| t.duration_since(at).unsigned_abs() <= SAME_MOMENT)
        })
        .filter_map(|other| Some(other.status.as_ref()?.raft_index))
        .max()?;
    Some(applied.behind(committed))
}

/// The `Status` of a slow follower is older than all others. The leader's `Status` then gives an upper limit,
/// which can only prove that the follower has caught up.
fn upper_limit_of_lag(evidence: &ClusterEvidence, m: &MemberView) -> Option<u64> {
    let leader = evidence.responding().find(|other| other.id == evidence.leader)?;
    if !m.state.is_healthy() || leader.status_time()? <= m.status_time()? {
        return None;
    }
    let applied = m.status.as_ref()?.raft_applied_index;
    let limit = applied.behind(leader.status.as_ref()?.raft_index);
    if limit <= MAX_LAG { Some(limit) } else { None }
}

/// An unknown lag does not count as caught up.
pub(in crate::ops) fn has_caught_up(evidence: &ClusterEvidence, m: &MemberView) -> bool {
    lag(evidence, m).is_some_and(|lag| lag <= MAX_LAG)
}

pub(in crate::ops) fn is_healthy(evidence: &ClusterEvidence, m: &MemberView) -> Condition {
    // A detail can change with each poll, such as the time since the last response.
    let detail = m.detail.as_ref().map_or_default(|d| sentence!(": {}", Part::Value(d.to_string())));
    match m.state {
        MemberState::Ok | MemberState::Slow => Met,
        MemberState::Unstarted => failed(
            sentence!("{} has never joined", m),
            Change::new("start that member, or remove it").measured(),
        ),
        // The API server is often back within seconds.
        MemberState::OutOfReach if m.is_in_pod() => {
            let next = match m.remedy_advice() {
                Some(remedy) => remedy.with_flags(&evidence.connection),
                None => wait(),
            };
            not_yet(sentence!("the health of {} is unknown{}", m, detail), next)
        }
        MemberState::OutOfReach if m.is_password_withheld => failed(
            sentence!("the password was not sent to {} over plain http, so its health is unknown", m),
            harmless!("name its URL with http:// in --endpoints").only_if("if you trust the network"),
        ),
        MemberState::OutOfReach => failed(
            sentence!("{} is not reachable from this host, so its health is unknown", m),
            Change::new("add its tunnel or another URL to --endpoints").measured(),
        ),
        _ => not_yet(sentence!("{}{}", m.describe_state(), detail), wait_or_diagnose(evidence)),
    }
}

/// Returns whether a member is healthy and has caught up.
pub(in crate::ops) fn check_member(evidence: &ClusterEvidence, m: &MemberView) -> Condition {
    let caught_up = match lag(evidence, m) {
        Some(lag) if lag > MAX_LAG => not_yet(
            sentence!("the lag of {} is {} entries", m, Part::Value(thousands(lag))),
            harmless!("wait until it has caught up"),
        ),
        Some(_) => Met,
        None => not_yet(
            sentence!("the lag of {} is unknown", m),
            harmless!("wait until it and the leader respond in time"),
        ),
    };
    all([is_healthy(evidence, m), caught_up])
}

/// Returns the voter with this id. The error is the failed condition for a learner or a removed member.
pub(in crate::ops) fn voter(evidence: &ClusterEvidence, id: MemberId) -> Result<&MemberView, Condition> {
    match evidence.member(id) {
        Some(m) if m.is_voter() => Ok(m),
        Some(m) if m.learner => Err(failed(
            sentence!("{} is a learner and does not support this call", m),
            evidence.installation().by_owner(
                Change::new("promote it, or choose a voter").measured(),
                harmless!("choose a voter"),
            ),
        )),
        _ => Err(Failed(removed(evidence, id))),
    }
}

/// Returns whether `member` has raised the alarm. With `None`, any member counts.
pub(in crate::ops) fn is_raised(view: &ClusterView, member: Option<MemberId>, alarm: AlarmKind) -> bool {
    view.alarms.iter().any(|a| member.is_none_or(|m| a.member == m) && a.kind == alarm)
}

/// Returns whether the member of a step is healthy again, and has caught up.
pub(in crate::ops) fn is_back(cluster: ClusterId, evidence: &ClusterEvidence, member: MemberId) -> Condition {
    all([has_leader(evidence, cluster), evidence.member(member).map_or(Met, |m| check_member(evidence, m))])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks each refusal that a unit test produces.
    pub(super) fn assert_printable(next: &NextStep) {
        next.assert_short_steps();
        assert_eq!(*next, next.clone().with_flags(&ConnectionFlags::unknown()), "a command lacks its flags");
    }

    #[test]
    fn only_a_single_step_without_a_command_stays_in_the_first_line() {
        let look = harmless!("look there").by_shell("ls /");
        for (next, lines, stored) in [
            (NextStep::default(), &["why"][..], "why"),
            (harmless!("wait"), &["why; wait"], "why; wait"),
            (look.clone(), &["why", "  1. Look there:", "       ls /"], "why; look there: ls /"),
            (
                look.after(harmless!("wait")),
                &["why", "  1. Wait.", "  2. Look there:", "       ls /"],
                "why; wait; look there: ls /",
            ),
        ] {
            let refusal = Refusal::new("why", next);
            assert_eq!(refusal.first_line(), lines[0]);
            assert_eq!(refusal.step_rows().iter().map(ToString::to_string).collect::<Vec<_>>(), lines[1..]);
            assert_eq!(refusal.to_string(), stored);
        }
    }
}
