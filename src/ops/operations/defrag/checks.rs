//! What must be true before a member is defragmented, and what shows that it was. No I/O.

use std::time::Duration;

use crate::diagnose::signals::thresholds::{QUOTA_WARNING, to_share};
use crate::model::host::TIMED_OUT;
use crate::model::units::percent;
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, Part, Sentence, sentence,
};
use crate::ops::call::{LostCall, new_metrics};
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::conditions::Condition::Met;
use crate::ops::plan::conditions::{
    Condition, Refusal, WAIT, all, check_member, has_leader, is_healthy, no_corrupt, not_yet, voter,
};
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{DefragOptions, Step, StepAction};

pub fn check_before(cluster: ClusterId, view: &StepInput, member: MemberId) -> Condition {
    let no_snapshot = running_snapshot(view, member).map_or(Met, |reason| not_yet(reason, WAIT));
    all([has_leader(view, cluster), no_corrupt(view), can_defragment(view, member), no_snapshot])
}

/// Returns whether the cluster still has a healthy quorum while this voter is unavailable.
/// Under NOSPACE the member itself counts: it votes while it is defragmented, clients cannot write anyway,
/// and the defragmentation is the way out.
fn can_spare(view: &StepInput, member: MemberId) -> Condition {
    let mut healthy = 0;
    let mut missing = Met;
    // The lag of a hidden voter is unknown, so it counts only while no voter at all is missing, or no client
    // can write.
    let are_all_up = view.voters().all(|m| m.state.is_healthy() || view.is_confirmed(m));
    for m in view.voters().filter(|m| m.id != Some(member)) {
        match check_member(view, m) {
            Met => healthy += 1,
            _ if view.is_confirmed(m) => healthy += usize::from(are_all_up || view.has_no_space()),
            // The last message of a healthy leader gets old while etcdtop waits for a follower.
            // So the follower is named.
            _ if m.is_hidden() && (m.id != view.leader || missing == Met) => {
                missing = not_yet(
                    sentence!("no peer traffic from {} yet", m),
                    "check that etcd runs on that member",
                );
            }
            // One member at a time, also if another client defragments it.
            reason if m.state == MemberState::Defragmenting => return reason,
            reason if missing == Met => missing = reason,
            _ => {}
        }
    }
    let itself = usize::from(view.has_no_space());
    if view.quorum().is_some_and(|quorum| healthy + itself >= quorum) { Met } else { missing }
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
    let m = view.member(member).filter(|m| m.state.is_responding() && m.metrics_error.is_none())?;
    (m.metrics.as_ref()?.open_snapshots() > 0).then(|| sentence!("a snapshot of {} is being saved", m))
}

/// Returns why the disk does not allow this action.
/// A member exits if the copy of its database leaves no space for its log.
pub fn find_full_disk(action: &StepAction, evidence: &ClusterEvidence) -> Option<Sentence> {
    let m = evidence.member(action.defragmented_member()?)?;
    if evidence.known_host(m).is_some_and(|host| host.disk == Err(TIMED_OUT)) {
        return Some(sentence!("the free disk space of {} is unknown: {TIMED_OUT}", m));
    }
    Some(Refusal::new(evidence.disk_shortage(m)?, FREE_DISK_SPACE).line())
}

/// Returns the problem and its next step, if the data in use alone is near the quota.
pub fn find_full_quota(evidence: &ClusterEvidence, options: &DefragOptions) -> Option<Sentence> {
    let sizes = evidence.responding().filter_map(|m| m.in_use().zip(m.quota().bytes().or(options.quota)));
    let share = sizes.map(|(in_use, quota)| in_use.share_of(quota)).find(|s| *s > to_share(QUOTA_WARNING))?;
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

pub(super) const FREE_DISK_SPACE: &str =
    "free space on its data disk, or delete keys and compact to lower the db size in use";

/// Returns why the member of this step cannot be defragmented yet, if another client saves a snapshot of it.
pub fn snapshot_of(step: &Step, view: &ClusterView) -> Option<Sentence> {
    running_snapshot(view, step.action.defragmented_member()?)
}

/// Additional wait for the outcome of a lost call, if `/metrics` worked before the call and fails now.
const METRICS_TIMEOUT: Duration = Duration::from_secs(60);

pub fn resolve(lost: &LostCall<'_>, member: MemberId) -> Option<StepOutcome> {
    let Some(now) = lost.now.member(member) else { return Some(lost.fail("the member was removed")) };
    let before = lost.before.member(member)?;
    if !now.state.is_responding() {
        return None;
    }
    let has_shrunk = before.db_size().zip(now.db_size()).is_some_and(|(before, now)| now < before);
    let (old, new) = (new_metrics(before), new_metrics(now));
    let old_count = old.and_then(|metrics| metrics.defragmentations);
    let counts = old_count.zip(new.and_then(|metrics| metrics.defragmentations));
    if old.zip(new).is_some_and(|(old, new)| !old.same_process(new))
        || counts.is_some_and(|(old, new)| new < old)
    {
        // The counters restart with the process, and a defragmentation that it was doing is lost.
        if has_shrunk {
            return Some(StepOutcome::Done);
        }
        let reason = sentence!("{} was restarted, and its db size is unchanged", now);
        return lost.fail_if_expired(reason);
    }
    match counts {
        Some((old, new)) if new > old => Some(StepOutcome::Done),
        // A snapshot from the leader makes the file smaller too, but a member that had caught up gets none.
        None if has_shrunk => Some(StepOutcome::Done),
        _ if new.is_some_and(|metrics| metrics.defrag_inflight == Some(true)) => None,
        Some(_) => lost.fail_if_expired(sentence!("{} did not defragment", now)),
        // Status waits for the locks that etcd's `backend.defrag` holds.
        // If the member keeps responding, the call has finished: it failed, or it reclaimed nothing.
        None => {
            let wait = if old_count.is_some() { METRICS_TIMEOUT } else { Duration::ZERO };
            let error = &lost.call.error;
            let reason = sentence!(
                "{error}; {} responds again, but its db size is not smaller; it is safe to try again",
                now
            );
            lost.call.has_expired(lost.at.saturating_sub(wait)).then_some(StepOutcome::Unknown(reason))
        }
    }
}
