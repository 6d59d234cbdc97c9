//! The effects of etcdtop's operations on the members. A plan announces them, so they are not an incident.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::history::{ClusterHistory, OperationStart};
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberState, MemberView, Role, TimeSpan};

/// `Status` and `/metrics` both wait for a commit of the db, which can take this long during a compaction.
pub const MAX_COMMIT_TIME: Duration = Duration::from_secs(10);
/// A member that answers only `/metrics` for longer than this is hung, whatever the cause.
const MAX_BUSY_TIME: Duration = Duration::from_secs(60);
/// A member that does not respond is scraped every second or two.
const MAX_SIGN_OF_LIFE_AGE: Duration = Duration::from_secs(3);

/// What is known about the operations of etcdtop, in this process or another.
#[derive(Clone, Debug, Default)]
pub struct OperationEvidence {
    pub load: Option<OperationLoad>,
    /// The member that is being defragmented, or was and is not healthy again yet.
    pub defragmented_member: Option<MemberId>,
    /// The start of that call, while it runs in this process.
    pub call_started_at: Option<Timestamp>,
    /// The members that an operation defragments, each with the last time at which that was so.
    pub planned_defragmentations: Vec<(MemberId, Timestamp)>,
    pub past_defragmentations: Vec<Defragmentation>,
    /// The saves of the last hour. etcd counts their bytes as reads of a client.
    pub past_saves: Vec<TimeSpan>,
    /// The starts of the last hour in the journal, and that of an operation in another process.
    pub starts: Vec<OperationStart>,
    /// The end of the last successful recovery from NOSPACE.
    pub recovered_at: Option<Timestamp>,
}

/// The time in which an operation has loaded the cluster.
#[derive(Clone, Copy, Debug)]
pub struct OperationLoad {
    pub since: Timestamp,
    pub until: Timestamp,
    /// Whether every member has work to do, as in a compaction.
    pub loads_all_members: bool,
}

/// Records the operations in the history, and returns `evidence` with the states that they explain.
/// `before` is the previous one.
pub(super) fn add_operations(
    history: &mut ClusterHistory,
    operations: &OperationEvidence,
    before: &ClusterView,
    mut evidence: Arc<ClusterEvidence>,
) -> Arc<ClusterEvidence> {
    history.defragmented_by_us = operations.defragmented_member;
    history.no_space_recovered_at = operations.recovered_at;
    history.defragmentations.journal.clone_from(&operations.past_defragmentations);
    history.operation_starts.clone_from(&operations.starts);
    for (member, at) in &operations.planned_defragmentations {
        history.defragmentations.mark_planned(*member, *at);
    }
    history.watched.set_saves(&operations.past_saves);
    if let Some((member, since)) = operations.defragmented_member.zip(operations.call_started_at) {
        mark_defragmented_member(&mut evidence, member, since);
    }
    if let Some(load) = operations.load {
        history.watched.add_operation(TimeSpan::new(load.since, load.until));
        // An operation can start and finish between two polls.
        if load.until >= before.at || history.watched.timeline.has_operation_at(evidence.at) {
            mark_busy_members(&mut evidence, before, load);
        }
    }
    evidence
}

/// A member that etcdtop defragments does not respond, and is neither hung nor slow.
fn mark_defragmented_member(evidence: &mut Arc<ClusterEvidence>, id: MemberId, since: Timestamp) {
    let is_stalled =
        |m: &MemberView| m.id == Some(id) && matches!(m.state, MemberState::Hung | MemberState::Slow);
    let Some(i) = evidence.members.iter().position(is_stalled) else { return };
    let has_leader = evidence.leader.is_some();
    let m = &mut Arc::make_mut(evidence).members[i];
    m.state = MemberState::Defragmenting;
    m.since = since;
    if m.role == Role::Unknown && has_leader {
        m.role = Role::Follower;
    }
    m.detail = Some("being defragmented; responds again when that ends".into());
}

fn mark_busy_members(evidence: &mut Arc<ClusterEvidence>, before: &ClusterView, load: OperationLoad) {
    let now = evidence.at;
    // If a member has no leader, the others have failed and are not only busy.
    if evidence.has_member_in(MemberState::NoLeader)
        || !evidence.members.iter().any(|m| is_busy(m, load, now))
    {
        return;
    }
    let view = &mut Arc::make_mut(evidence).view;
    view.leader = view.leader.or(before.leader);
    view.term = view.term.or(before.term);
    for m in view.members.iter_mut().filter(|m| is_busy(m, load, now)) {
        m.state = MemberState::Slow;
        m.detail = Some("the operation keeps it busy".into());
        if m.role == Role::Unknown {
            m.role = if m.id == view.leader { Role::Leader } else { Role::Follower };
        }
    }
}

/// Returns whether a member that does not answer `Status` probably works on the operation.
fn is_busy(m: &MemberView, load: OperationLoad, now: Timestamp) -> bool {
    let hung_time = time_between(m.since, now);
    let has_recent_scrape =
        m.metrics_at.is_some_and(|at| at >= m.since && time_between(at, now) < MAX_SIGN_OF_LIFE_AGE);
    m.state == MemberState::Hung
        && m.status.is_some()
        && m.since >= load.since
        && match (load.loads_all_members, has_recent_scrape) {
            (true, true) => hung_time < MAX_BUSY_TIME,
            (true, false) | (false, true) => hung_time < MAX_COMMIT_TIME,
            (false, false) => false,
        }
}
