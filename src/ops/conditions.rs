//! What must be true of the cluster before and after a step. The planner uses the same conditions as the engine, for its preflight
//! checks. No I/O.

use crate::model::host::TIMED_OUT;
use crate::model::member::Quota;
use crate::model::revisions::format_revision;
use crate::model::units::{percent, thousands};
use crate::model::{
    AlarmKind, Bytes, ClusterId, ClusterView, Conflict, MemberId, MemberState, MemberView, Revision,
};

use super::plan::{Plan, PlanRequest, StepAction};
use super::run_options::Permille;
use crate::poll::SAME_MOMENT;

pub mod membership;
pub(super) mod restart;

pub use crate::model::member::MAX_LAG;

pub(super) const DEFAULT_QUOTA: Bytes = Bytes(2 << 30);
/// The rest of the quota is for other clients, and for the removal of the test keys.
pub(super) const MAX_PERF_QUOTA_SHARE: f64 = 0.8;

#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Condition {
    Met,
    /// The reason may pass by itself.
    NotYet(String),
    /// Waiting does not help.
    Failed(String),
}

use Condition::{Failed, Met, NotYet};

/// The first condition that is not met.
fn all(conditions: impl IntoIterator<Item = Condition>) -> Condition {
    conditions.into_iter().find(|c| *c != Met).unwrap_or(Met)
}

fn same_cluster(view: &ClusterView, cluster: ClusterId) -> Condition {
    match view.cluster_id {
        Some(id) if id != cluster => {
            Failed(format!("the endpoints belong to cluster {id}, but the plan is for {cluster}"))
        }
        Some(_) => Met,
        None => NotYet("no member responds".into()),
    }
}

/// The right cluster with exactly one leader.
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

/// Whether the cluster still has a healthy quorum while this voter is unavailable. Under NOSPACE the member itself counts: it votes
/// while it is defragmented, clients cannot write anyway, and the defragmentation is the way out.
fn can_spare(view: &ClusterView, member: MemberId) -> Condition {
    let (mut healthy, mut missing) = (0, Met);
    for m in view.members.iter().filter(|m| m.is_voter() && m.id != Some(member)) {
        match check_member(view, m) {
            Met => healthy += 1,
            // One member at a time, also if another client defragments it.
            reason if m.state == MemberState::Defragmenting => return reason,
            reason if missing == Met => missing = reason,
            _ => {}
        }
    }
    let itself = usize::from(view.alarm_member_ids(AlarmKind::NoSpace).next().is_some());
    if view.quorum().is_some_and(|quorum| healthy + itself >= quorum) { Met } else { missing }
}

/// Whether the health of the members allows to defragment this voter.
pub fn can_defragment(view: &ClusterView, member: MemberId) -> Condition {
    match voter(view, member) {
        Ok(m) => all([check_member(view, m), can_spare(view, member)]),
        Err(reason) => reason,
    }
}

/// etcd waits with a defragmentation until all snapshots of the member have been sent, and does not respond until then (measured with
/// 3.4 to 3.7). Returns that reason to wait.
pub(super) fn running_snapshot(view: &ClusterView, member: MemberId) -> Option<String> {
    let m = view.member(member).filter(|m| m.state.is_responding() && m.metrics_error.is_none())?;
    (m.metrics.as_ref()?.open_snapshots() > 0).then(|| format!("a snapshot of {} is being saved", m.label()))
}

/// Why the disk does not allow this action. A member exits if the copy of its database leaves no space for its log.
pub(super) fn find_full_disk(action: &StepAction, view: &ClusterView) -> Option<String> {
    let m = view.member(action.defragmented_member()?)?;
    if m.known_host().is_some_and(|host| host.disk == Err(TIMED_OUT)) {
        return Some(format!("the free disk space of {} is unknown: {TIMED_OUT}", m.label()));
    }
    Some(advise_disk_space(&m.disk_shortage()?))
}

pub(super) fn advise_disk_space(shortage: &str) -> String {
    format!("{shortage}: free space on that disk, or delete keys and compact, so that less is in use")
}

/// Whether there is a leader and every voter is healthy. If this is [`NotYet`], a plan that is blocked now may be possible soon.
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

fn is_healthy(m: &MemberView) -> Condition {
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

/// Whether a member is healthy and has caught up.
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

fn voter(view: &ClusterView, id: MemberId) -> Result<&MemberView, Condition> {
    match view.member(id) {
        Some(m) if m.is_voter() => Ok(m),
        Some(m) if m.learner => {
            Err(Failed(format!("{} is a learner and does not support this call", m.label())))
        }
        _ => Err(Failed(format!("member {id} was removed"))),
    }
}

pub fn check_before(cluster: ClusterId, action: &StepAction, view: &ClusterView) -> Condition {
    let has_leader = has_leader(view, cluster);
    match action {
        // A snapshot needs neither a leader nor a quorum, and it is needed most without them.
        StepAction::Snapshot { member, .. } => match view.member(*member) {
            Some(m) if m.state.is_responding() => Met,
            Some(m) => NotYet(m.describe_state()),
            None => Failed(format!("member {member} was removed")),
        },
        StepAction::HashCheck => hash_check(view, cluster),
        StepAction::Defragment { member } => {
            let no_snapshot = running_snapshot(view, *member).map_or(Met, NotYet);
            all([has_leader, no_corrupt(view), can_defragment(view, *member), no_snapshot])
        }
        // The lag does not matter: the old leader waits until the new one has caught up.
        StepAction::MoveLeader { to, .. } => match voter(view, *to) {
            Ok(m) => all([has_leader, is_healthy(m)]),
            Err(reason) => reason,
        },
        StepAction::Disarm { member, alarm, below } => {
            all([has_leader, can_disarm(view, *member, *alarm, *below)])
        }
        StepAction::Compact { revision } => match view.revision {
            Some(current) if *revision > current => Failed(format!(
                "revision {} is in the future: the current revision is {}",
                revision.0, current.0
            )),
            _ => has_leader,
        },
        StepAction::TestWrite { .. } => has_leader,
        StepAction::Restart { member, has_downtime } => {
            restart::can_stop(cluster, view, *member, *has_downtime)
        }
        StepAction::Member { change } => all([has_leader, membership::check_before(change, view)]),
        StepAction::Delete { .. } => all([has_leader, no_corrupt(view)]),
        StepAction::CheckPerf { options } => {
            all([can_keep_writing(view, cluster), is_steady(view), can_grow(view, options.max_growth())])
        }
    }
}

/// Whether a performance check may continue. A lag is normal under its load.
pub(super) fn can_keep_writing(view: &ClusterView, cluster: ClusterId) -> Condition {
    let no_alarm =
        view.alarms.first().map_or(Met, |a| Failed(format!("{} is raised: run etcdtop diagnose", a.kind)));
    let voters = all(view.members.iter().filter(|m| m.is_voter()).map(is_healthy));
    all([no_alarm, voters, has_leader(view, cluster), can_grow(view, Bytes(0))])
}

/// Learners count too, because they also raise NOSPACE.
fn can_grow(view: &ClusterView, growth: Bytes) -> Condition {
    all(view.members.iter().filter(|m| m.listed && m.quota() != Quota::Unlimited).filter_map(|m| {
        let size = Bytes(m.db_size()?.0.saturating_add(growth.0));
        let quota = m.quota().bytes().unwrap_or(DEFAULT_QUOTA);
        let (verb, advice) = match growth.0 {
            0 => ("is", "compact and defragment"),
            _ => ("could reach", "use a smaller --load or --duration"),
        };
        let (name, limit) = (m.label(), percent(MAX_PERF_QUOTA_SHARE));
        (size.share_of(quota) > MAX_PERF_QUOTA_SHARE).then(|| {
            Failed(format!(
                "the db size of {name} {verb} {size}, above {limit} of its quota {quota}: {advice}"
            ))
        })
    }))
}

/// The snapshot before a deletion must contain the counted keys, so its member must have applied their revision.
pub(super) fn has_keys_to_delete(plan: &Plan, action: &StepAction, view: &ClusterView) -> Condition {
    let (PlanRequest::Delete(request), StepAction::Snapshot { member, .. }) = (&plan.request, action) else {
        return Met;
    };
    let applied = view.member(*member).and_then(|m| Some(m.status.as_ref()?.revision));
    request.size.filter(|size| applied < Some(size.revision)).map_or(Met, |size| {
        let (name, revision) = (view.name_of(*member), format_revision(size.revision));
        NotYet(format!("{name} has not reached revision {revision}, so its snapshot could lack the keys"))
    })
}

/// A hash check needs no leader, only two voters. While a member is being defragmented it would make writes wait for two members at
/// once.
fn hash_check(view: &ClusterView, cluster: ClusterId) -> Condition {
    let voters = || view.members.iter().filter(|m| m.is_voter());
    if let Some(m) = voters().find(|m| m.state == MemberState::Defragmenting) {
        return NotYet(format!("{} is being defragmented", m.label()));
    }
    if voters().filter(|m| m.state.is_responding()).count() < 2 {
        return NotYet("fewer than two voters respond: there is nothing to compare".into());
    }
    same_cluster(view, cluster)
}

/// `member` is none for any member.
pub(super) fn is_raised(view: &ClusterView, member: Option<MemberId>, alarm: AlarmKind) -> bool {
    view.alarms.iter().any(|a| member.is_none_or(|m| a.member == m) && a.kind == alarm)
}

/// The command that removes more old revisions than the last recovery did. None if there are none.
pub(super) fn recovery_command(view: &ClusterView) -> Option<String> {
    let revision = |r: Option<Revision>| r.map_or(0, |r| r.0);
    let keep = match revision(view.revision).saturating_sub(revision(view.compact_revision)) {
        // A recovery keeps 1,000 by default, and writes a few itself.
        kept if kept > 1_100 => "",
        11.. => " --keep 10",
        1.. => " --keep 0",
        _ => return None,
    };
    Some(format!("etcdtop recover nospace{keep}"))
}

/// NOSPACE is disarmed only while every db is below the quota, because the next write would raise it again. Members that do not
/// respond, and members without a known quota, are ignored: the plan warns of them.
fn can_disarm(view: &ClusterView, member: Option<MemberId>, alarm: AlarmKind, below: Permille) -> Condition {
    // Another client may have disarmed it.
    if !is_raised(view, member, alarm) || alarm == AlarmKind::Corrupt {
        return Met;
    }
    // Up to etcd 3.5 disarming one alarm allows writes, whatever else is raised (`applierV3backend.Alarm`).
    if let failed @ Failed(_) = no_corrupt(view) {
        return failed;
    }
    let below = below.share();
    let responding = view.members.iter().filter(|m| m.listed && m.state.is_responding());
    let sizes = responding.filter_map(|m| Some((m, m.db_size()?, m.quota().bytes()?)));
    let Some((m, size, quota)) = sizes.into_iter().find(|(_, size, quota)| size.share_of(*quota) >= below)
    else {
        return Met;
    };
    let in_use = m.status.as_ref().and_then(|s| s.db_size_in_use).unwrap_or(size);
    let first = if let Some(advice) = view.advise_larger_quota(size) {
        advice
    } else if m.learner {
        "a learner cannot be defragmented: promote it or remove it".into()
    } else if in_use.share_of(quota) >= below {
        let command = recovery_command(view)
            .map_or_else(String::new, |command| format!("run: {command}; if that frees too little, "));
        format!("all of it is in use: {command}delete keys or raise --quota-backend-bytes")
    } else {
        "compact and defragment first".into()
    };
    Failed(format!(
        "the db size of {} is {size}, {} of its quota {quota}, and the alarm can only be disarmed below {}: {first}",
        m.label(),
        percent(size.share_of(quota)),
        percent(below)
    ))
}

/// Whether every voter has deleted the old revisions after a compaction. A call with `physical` waits only for the member that responds
/// to it, and a defragmentation that starts earlier reclaims less. The count of
/// `etcd_debugging_mvcc_db_compaction_total_duration_milliseconds` shows it; members without `/metrics` are ignored.
pub fn check_compacted(before: &ClusterView, now: &ClusterView) -> Condition {
    for m in now.members.iter().filter(|m| m.is_voter() && m.state != MemberState::Unstarted) {
        let Some(old) = m.id.and_then(|id| before.member(id)) else { continue };
        if !m.state.is_responding() {
            // A member that is down continues when it starts again.
            if old.state.is_responding() && m.state == MemberState::Hung {
                return NotYet(format!(
                    "{} is hung, so it is unknown whether it is still compacting",
                    m.label()
                ));
            }
            continue;
        }
        let old_metrics = old.metrics.as_ref().filter(|_| old.metrics_requested_at.is_some());
        let Some((old, new)) = old_metrics.zip(m.metrics.as_ref()) else { continue };
        // The counter restarts with the process, which finishes the compaction when it starts.
        if old.same_process(new) && old.compactions.is_some() && old.compactions == new.compactions {
            return NotYet(format!("{} is still compacting", m.label()));
        }
    }
    Met
}

/// `dbSizeInUse` excludes what a compaction freed after at most this many commits of the backend. bbolt keeps freed pages pending while
/// an older read transaction is open. etcd ends its own during a commit, and takes the value from the statistics of that
/// transaction (`batchTxBuffered.unsafeCommit`, `backend.begin`), so the next commit or the one after it has it. Before 3.6 the first
/// can be that of the deletions themselves. etcd commits ten times a second while clients write, and otherwise never.
const COMMITS_UNTIL_UPDATED: u64 = 3;

/// Whether `dbSizeInUse` excludes what a compaction has freed. `compacted` is the member when the compaction had ended. True without
/// `/metrics`.
pub fn is_in_use_updated(compacted: &MemberView, now: &MemberView) -> bool {
    let Some((old, new)) = compacted.metrics.as_ref().zip(now.metrics.as_ref()) else { return true };
    let commits = old.backend_commit.as_ref().zip(new.backend_commit.as_ref());
    // A new process has read the free pages from the file.
    !old.same_process(new)
        || commits.is_none_or(|(old, new)| new.count().saturating_sub(old.count()) >= COMMITS_UNTIL_UPDATED)
}

/// Whether [`is_in_use_updated`] is true of each responding voter for which it `is_needed`.
pub fn check_in_use(
    compacted: &ClusterView,
    now: &ClusterView,
    is_needed: impl Fn(&MemberView) -> bool,
) -> Condition {
    let mut voters = now.members.iter().filter(|m| m.is_voter() && m.state.is_responding());
    let is_old = |m: &MemberView| {
        m.id.and_then(|id| compacted.member(id)).is_some_and(|old| !is_in_use_updated(old, m))
    };
    voters.find(|m| is_old(m) && is_needed(m)).map_or(Met, |m| {
        NotYet(format!("{} does not report yet how much is in use after the compaction", m.label()))
    })
}

/// What must be true after a step, before the next one starts.
pub fn check_after(cluster: ClusterId, action: &StepAction, view: &ClusterView) -> Condition {
    let has_leader = has_leader(view, cluster);
    match action {
        StepAction::Defragment { member } | StepAction::Restart { member, .. } => {
            all([has_leader, view.member(*member).map_or(Met, |m| check_member(view, m))])
        }
        StepAction::MoveLeader { to, .. } => {
            let follows = |m: &&MemberView| m.status.as_ref().is_some_and(|s| s.leader == Some(*to));
            let voters = view.members.iter().filter(|m| m.is_voter() && m.state.is_responding());
            if voters.filter(follows).count() >= view.quorum().unwrap_or(1) {
                return has_leader;
            }
            all([has_leader, NotYet("fewer members than a quorum report the new leader".into())])
        }
        StepAction::Member { change } => all([has_leader, membership::check_after(change, view)]),
        StepAction::Disarm { member, alarm, .. } if is_raised(view, *member, *alarm) => {
            NotYet(format!("{alarm} is still raised"))
        }
        StepAction::Disarm { .. }
        | StepAction::Compact { .. }
        | StepAction::TestWrite { .. }
        | StepAction::Delete { .. }
        | StepAction::CheckPerf { .. }
        | StepAction::Snapshot { .. }
        | StepAction::HashCheck => Met,
    }
}

#[cfg(test)]
mod tests;
