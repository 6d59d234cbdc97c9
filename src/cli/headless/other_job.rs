//! The same cron line runs on every host of a cluster, so a job often finds the lock of another one.
//!
//! A routine job waits while the holder of the lock shows signs of life, and gives up after 30 s without one.
//! Signs of life of a member operation do not count.
//! The job is skipped if the holder of the lock does all of its work.
//!
//! Example: `defrag --yes` starts on three hosts. One job gets the lock, and defragments all members.
//! The other two see that it renews the lock, and are skipped.

use std::time::Duration;

use color_eyre::Result;
use tokio::time::{Instant, sleep};

use super::args::PlanCommand;
use super::command_run::NotStarted;
use crate::cli::output::{Tone, print_row};
use crate::config::journal_directory;
use crate::model::{ClusterId, ClusterView, MemberState, MemberView};
use crate::ops::journal::history::{self, OperationHistory};
use crate::ops::journal::other_operation::{LockStatus, OtherOperation, read_lock};
use crate::ops::lock::announcement::{AnnouncedState, Announcement};
use crate::ops::lock::voter_for_reads;
use crate::ops::plan::{Plan, PlanRequest};
use crate::ops::table::StepKind;
use crate::ops::table::properties::Scope;
use crate::os::task::spawn_blocking;
use crate::poll::PollHandle;

/// The longest wait without a sign of life. A process renews the lock every 10 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(250);

/// What one poll shows of the other operation.
struct Observation {
    operation: OtherOperation,
    /// The time until the cluster lock expires.
    seconds_left: Option<i64>,
}

impl Observation {
    /// A killed process leaves the cluster lock, but neither changes nor renews it.
    fn shows_life(&self, previous: Option<&Self>) -> bool {
        if !self.operation.has_lock {
            return true;
        }
        let Some(previous) = previous else { return false };
        let is_renewed = match (previous.seconds_left, self.seconds_left) {
            (Some(before), Some(now)) => now > before,
            _ => false,
        };
        is_renewed || previous.operation != self.operation
    }
}

/// Only a routine job waits. A user at the prompt gets the refusal at once.
pub(super) fn can_wait(command: &PlanCommand<'_>, request: &PlanRequest) -> bool {
    let is_confirmed = command.args.yes || command.args.confirm.is_some();
    is_confirmed && !command.args.run.dry_run && request.properties().scope == Scope::Space
}

/// Waits for the operation that blocks the plan. Returns whether it has finished.
///
/// # Errors
/// [`NotStarted::RunsElsewhere`] if its process is alive, and does everything that the plan would do.
pub(super) async fn wait(plan: &Plan, poll: &PollHandle) -> Result<bool, NotStarted> {
    print_row(Tone::Note, "waiting", "another operation is running");
    let mut deadline = Instant::now() + SILENCE_TIMEOUT;
    let mut previous: Option<Observation> = None;
    while Instant::now() < deadline {
        sleep(INTERVAL).await;
        let announcement = previous.as_ref().map(|previous| &previous.operation.announcement);
        if may_be_defragmenting(&poll.view(), announcement) {
            deadline = Instant::now() + SILENCE_TIMEOUT;
        }
        let journal = read_history(plan.cluster).await;
        let lock = read_lock(poll).await.unwrap_or_default();
        let Some(other) = OtherOperation::find(&journal, &lock, None) else {
            if journal.lock_holder.is_none() && lock != LockStatus::Unknown {
                return Ok(true);
            }
            continue;
        };
        if previous.is_none() {
            print_row(Tone::Quiet, "", format!("that operation is {}, by {}", other.title, other.by));
        }
        let seconds_left = read_seconds_left(poll).await;
        let current = Observation { operation: other, seconds_left };
        let is_alive = current.shows_life(previous.as_ref());
        let other = &current.operation;
        // Without the cluster lock, the operation can be for another cluster with the same id.
        if is_alive && other.has_lock && covers(&other.announcement, plan) {
            let reason = format!("{} is already running, by {}", other.title, other.by);
            return Err(NotStarted::RunsElsewhere(reason));
        }
        // A change of members can wait for its user for hours.
        if is_alive && !other.announcement.is_member_operation {
            deadline = Instant::now() + SILENCE_TIMEOUT;
        }
        previous = Some(current);
    }
    Ok(false)
}

/// The holder may be unable to renew the lock during a defragmentation.
/// Only the lock shows that of a hidden member.
fn may_be_defragmenting(view: &ClusterView, other: Option<&Announcement>) -> bool {
    let mut steps = other.iter().flat_map(|other| &other.defragmentations);
    let running = steps.find(|step| step.state == AnnouncedState::Running);
    running.and_then(|step| view.member(step.member)).is_some_and(MemberView::is_hidden)
        || view.members.iter().any(|m| m.state == MemberState::Defragmenting)
}

async fn read_seconds_left(poll: &PollHandle) -> Option<i64> {
    let connection = poll.connection(voter_for_reads(&poll.view())?.endpoint.as_ref()?)?;
    connection.lock_seconds_left().await.ok()?
}

/// Returns whether the other operation does everything that `plan` would do.
/// On k0s, and with `--cluster=false`, the job of each host has its own member.
fn covers(other: &Announcement, plan: &Plan) -> bool {
    let PlanRequest::Defragment(options) = &plan.request else { return false };
    let does_more = plan.has_step(StepKind::Disarm) || (options.compact.is_some() && !other.has_compaction);
    if does_more || other.defragmentations.is_empty() {
        return false;
    }
    let planned = plan.steps.iter().filter_map(|step| step.action.defragmented_member());
    let mut members = planned.chain(options.members.iter().copied());
    members.all(|id| other.defragmentations.iter().any(|step| step.member == id))
}

pub(super) async fn read_history(cluster: ClusterId) -> OperationHistory {
    spawn_blocking(move || history::read(&journal_directory(), cluster)).await.unwrap_or_default()
}
