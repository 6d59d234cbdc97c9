//! Decides whether a member can be defragmented now, and whether a lost call has worked. No I/O.
//!
//! A voter is ready if it is healthy and has caught up. A defragmentation starts only if:
//! 1. the cluster has a leader, and no CORRUPT alarm;
//! 2. the member is a ready voter, and no client saves a snapshot of it;
//! 3. no other voter is being defragmented;
//! 4. the other voters are all ready, or the ready ones are a quorum. Under NOSPACE the member itself counts.
//!    A voter that this host can never reach (k0s) counts if it shows a sign of life, and no voter is missing.
//!
//! Example: m3 of three voters is down. m1 must wait, because m2 alone is no quorum. Under NOSPACE, m1 can
//! start. With five voters it can start too.

use std::time::Duration;

use super::crash::{crashing_release, describe_crash, describe_defect};
use crate::advice::change::Change;
use crate::advice::next_step::NextStep;
use crate::model::cluster::quota_severity;
use crate::model::host::DiskError;
use crate::model::units::percent;
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, MemberView, Part, Sentence, sentence,
};
use crate::ops::call::{LostCall, new_metrics};
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::conditions::Condition::Met;
use crate::ops::plan::conditions::{
    Condition, Refusal, all, check_member, has_leader, is_healthy, no_corrupt, not_yet, voter, wait,
};
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{DefragOptions, Step, StepAction};

/// Applies the rule of this file.
pub fn check_before(cluster: ClusterId, view: &StepInput, member: MemberId) -> Condition {
    let no_snapshot = match running_snapshot(view, member) {
        Some(reason) => not_yet(reason, wait()),
        None => Met,
    };
    all([has_leader(view, cluster), no_corrupt(view), can_defragment(view, member), no_snapshot])
}

/// Checks rules 3 and 4.
fn can_spare(view: &StepInput, member: MemberId) -> Condition {
    // A hidden voter can give a sign of life, but its lag stays unknown. So it counts only while no voter at
    // all is missing, or no client can write.
    let are_all_up = view.voters().all(|m| m.state.is_healthy() || view.is_confirmed(m));
    let counts_hidden_voters = are_all_up || view.has_no_space();
    let mut votes = 0;
    let mut missing = Vec::new();
    for m in view.voters().filter(|m| m.id != Some(member)) {
        if check_member(view, m) == Met {
            votes += 1;
        } else if !view.is_confirmed(m) {
            missing.push(m);
        } else if counts_hidden_voters {
            votes += 1;
        }
    }
    // One member at a time, also if another client defragments it.
    if let Some(busy) = missing.iter().find(|m| m.state == MemberState::Defragmenting) {
        return check_member(view, busy);
    }
    // The member votes while it is defragmented. Under NOSPACE that is enough: clients cannot write anyway,
    // and the defragmentation is the way out.
    if view.has_no_space() {
        votes += 1;
    }
    if view.quorum().is_some_and(|quorum| votes >= quorum) {
        return Met;
    }
    wait_for_missing_voter(view, &missing)
}

/// Names one of the missing voters. Without any, the condition is met: the cluster has only one or two
/// voters.
fn wait_for_missing_voter(view: &StepInput, missing: &[&MemberView]) -> Condition {
    // The last message of a healthy leader gets old while etcdtop waits for a follower.
    // So a hidden follower is named first.
    let hidden_follower = missing.iter().rfind(|m| m.is_hidden() && m.id != view.leader);
    let Some(&m) = hidden_follower.or(missing.first()) else { return Met };
    if m.is_hidden() {
        return view.check_sign_of_life(m);
    }
    check_member(view, m)
}

/// Returns whether the health of the members allows to defragment this voter.
pub fn can_defragment(view: &StepInput, member: MemberId) -> Condition {
    match voter(view, member) {
        Ok(m) => all([is_healthy(view, m), can_spare(view, member), check_member(view, m)]),
        Err(reason) => reason,
    }
}

/// etcd waits with a defragmentation until all snapshots of the member have been sent, and does not respond
/// until then (measured with 3.4 to 3.7). Returns that reason to wait.
fn running_snapshot(view: &ClusterView, member: MemberId) -> Option<Sentence> {
    let m = view.member(member)?;
    let has_current_metrics = m.state.is_responding() && m.metrics_error.is_none();
    if has_current_metrics && m.metrics.as_ref()?.open_snapshots() > 0 {
        return Some(sentence!("a snapshot of {} is being saved", m));
    }
    None
}

/// Returns why the disk does not allow this action.
/// A member exits if the copy of its database leaves no space for its log.
pub fn find_full_disk(action: &StepAction, evidence: &ClusterEvidence) -> Option<Sentence> {
    let m = evidence.member(action.defragmented_member()?)?;
    if let Some(Err(error @ DiskError::TimedOut)) = evidence.known_host(m).map(|host| &host.disk) {
        return Some(sentence!("the free disk space of {} is unknown: {error}", m));
    }
    Some(Refusal::new(evidence.disk_shortage(m)?, free_disk_space()).line())
}

/// Returns the problem and its next step, if the data in use alone is near the quota.
pub fn find_full_quota(evidence: &ClusterEvidence, options: &DefragOptions) -> Option<Sentence> {
    let sizes = evidence.responding().filter_map(|m| m.in_use().zip(m.quota().bytes().or(options.quota)));
    let share = sizes.map(|(in_use, quota)| in_use.share_of(quota)).find(|s| quota_severity(*s).is_some())?;
    // The size in use can be from before a compaction, because no client writes.
    if evidence.has_no_space() {
        return Some(sentence!(
            "NOSPACE is raised. Run: {}",
            Part::Command(evidence.connection.etcdtop("recover nospace"))
        ));
    }
    let arguments = format!("defrag --compaction --keep {}", evidence.revisions_to_keep());
    Some(sentence!(
        "{} of the quota is in use, and a defragmentation cannot free that. To remove old revisions, \
         run: {}. If that frees too little, delete keys or raise the quota",
        percent(share),
        Part::Command(evidence.connection.etcdtop(&arguments))
    ))
}

pub(super) fn free_disk_space() -> NextStep {
    Change::new("free space on its data disk, or delete keys and compact to lower the db size in use")
        .measured()
}

/// Returns why the member of this step cannot be defragmented yet, if another client saves a snapshot of it.
pub fn snapshot_of(step: &Step, view: &ClusterView) -> Option<Sentence> {
    running_snapshot(view, step.action.defragmented_member()?)
}

/// Additional wait for the outcome of a lost call, if `/metrics` worked before the call and fails now.
const METRICS_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the outcome of a call whose response was lost, or `None` while the engine must wait.
///
/// etcd's counter of defragmentations decides. Without that counter, a smaller db file proves the success.
pub fn resolve(lost: &LostCall<'_>, member: MemberId) -> Option<StepOutcome> {
    let Some(now) = lost.now.member(member) else { return Some(lost.fail("the member was removed")) };
    let before = lost.before.member(member)?;
    if !now.state.is_responding() {
        return resolve_crash(lost, before, now);
    }
    // A snapshot from the leader makes the file smaller too, but a member that had caught up gets none.
    let has_shrunk = before.db_size().zip(now.db_size()).is_some_and(|(before, now)| now < before);
    let counter = compare_counters(before, now);
    let is_done = match counter {
        Counter::Increased => true,
        Counter::Unchanged => false,
        Counter::Restarted | Counter::Unknown => has_shrunk,
    };
    if is_done {
        return Some(StepOutcome::Done);
    }
    // A restart ends a running defragmentation.
    if counter == Counter::Restarted {
        let mut reason = sentence!("{} was restarted, and its db size is unchanged", now);
        if let Some(release) = crashing_release(before) {
            reason =
                sentence!("{}. {}: check the free space of its data disk", reason, describe_defect(release));
        }
        return lost.fail_if_expired(reason);
    }
    if new_metrics(now).is_some_and(|metrics| metrics.defrag_inflight == Some(true)) {
        return None;
    }
    if counter == Counter::Unchanged {
        return lost.fail_if_expired(sentence!("{} did not defragment", now));
    }
    // Status waits for the locks that etcd's `backend.defrag` holds.
    // If the member keeps responding, the call has finished: it failed, or it reclaimed nothing.
    let had_counter = new_metrics(before).is_some_and(|metrics| metrics.defragmentations.is_some());
    let wait = if had_counter { METRICS_TIMEOUT } else { Duration::ZERO };
    if !lost.call.has_expired(lost.at.saturating_sub(wait)) {
        return None;
    }
    let error = &lost.call.error;
    Some(StepOutcome::Unknown(sentence!(
        "{error}; {} responds again, but its db size is not smaller; it is safe to try again",
        now
    )))
}

/// A supervisor has started a crashed member again after this time, if there is one.
const RESTART_TIMEOUT: Duration = Duration::from_secs(20);

/// With clients, the crash after a failed defragmentation can come before its response.
fn resolve_crash(lost: &LostCall<'_>, before: &MemberView, now: &MemberView) -> Option<StepOutcome> {
    let release = crashing_release(before)?;
    let connected = (now.id?, true);
    // A tunnel can refuse connections too, while the defragmentation goes on.
    let has_peers =
        lost.now.responding().filter_map(new_metrics).any(|m| m.active_peers.contains(&connected));
    if now.state != MemberState::Refused || has_peers || lost.call.outage() < RESTART_TIMEOUT {
        return None;
    }
    Some(StepOutcome::Unknown(sentence!(
        "{}; {}",
        lost.call.error.to_string(),
        describe_crash(lost.now, now, release)
    )))
}

/// How a member's counter of defragmentations has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counter {
    Increased,
    Unchanged,
    /// The process was restarted, so the counter has started again at 0.
    Restarted,
    Unknown,
}

fn compare_counters(before: &MemberView, now: &MemberView) -> Counter {
    let (Some(old), Some(new)) = (new_metrics(before), new_metrics(now)) else { return Counter::Unknown };
    if !old.same_process(new) {
        return Counter::Restarted;
    }
    match (old.defragmentations, new.defragmentations) {
        (Some(old), Some(new)) if new > old => Counter::Increased,
        (Some(old), Some(new)) if new < old => Counter::Restarted,
        (Some(_), Some(_)) => Counter::Unchanged,
        _ => Counter::Unknown,
    }
}
