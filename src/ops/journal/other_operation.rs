//! An operation that another process runs. The cluster lock shows it on every host.
//! The journal shows it on its own host, also when the lock cannot be written.

use std::time::Duration;

use futures_util::future::select_ok;
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use super::history::{OperationHistory, PastStep};
use crate::diagnose::OperationLoad;
use crate::etcd::{Connection, EtcdError};
use crate::model::text::printable;
use crate::model::{AlarmKind, ClusterView, ConnectionFlags, MemberId, MemberState, Sentence, sentence};
use crate::ops::lock::announcement::{AnnouncedState, AnnouncedStep, Announcement};
use crate::ops::lock::value::LockValue;
use crate::ops::lock::{advise_on_held_lock, reachable_voters, read_value};
use crate::ops::plan::conditions::{Refusal, wait};
use crate::ops::plan::{PlanId, PlanRequest};
use crate::ops::table::StepKind;
use crate::os::task::spawn;
use crate::poll::PollHandle;

/// A plan is made without the lock after this time. The engine checks the lock again before its first step.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The next voter is asked after this time, because a member does not respond while it is defragmented.
const NEXT_VOTER_DELAY: Duration = Duration::from_millis(200);
/// A read waits for the end of a defragmentation.
const MAX_READ_TIME: Duration = Duration::from_secs(120);
/// The lock of a killed process can stay, and any client can write it.
const MAX_LOCK_RECORD_AGE: Duration = Duration::from_mins(15);

/// The result of reading the cluster lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LockStatus {
    /// No member has returned the lock: there is no quorum, or the user has no permission.
    #[default]
    Unknown,
    Free,
    Held(Box<OtherOperation>),
}

/// An operation that another process runs. All texts are safe to print.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherOperation {
    /// Text such as `Rolling defragmentation of prod`.
    pub title: Sentence,
    /// The step that was started last, such as `defragment m2`.
    pub step: Option<Sentence>,
    /// Text such as `alice on cp1, process 7`.
    pub by: String,
    pub since: Option<Timestamp>,
    pub plan: Option<PlanId>,
    /// The journal gives no sizes and no times.
    pub announcement: Announcement,
    /// `false` if only the journal shows the operation.
    pub has_lock: bool,
}

impl OtherOperation {
    pub fn from_lock(value: LockValue) -> Self {
        let by = value.describe_process();
        match value {
            LockValue::Readable(record) => Self {
                title: record.title.unwrap_or(record.holder.title.into()),
                step: record.step_title.or(record.step.map(Sentence::from)),
                by,
                since: Some(record.holder.since),
                plan: Some(record.holder.plan),
                announcement: record.announcement,
                has_lock: true,
            },
            _ => Self { title: "An operation".into(), by, has_lock: true, ..Self::default() },
        }
    }

    /// Returns the member that it defragments now.
    pub(crate) fn defragmented_member(&self, view: &ClusterView) -> Option<MemberId> {
        let mut members = self.announcement.defragmentations.iter().map(|step| step.member);
        members.find(|id| view.member(*id).is_some_and(|m| m.state == MemberState::Defragmenting))
    }

    /// Returns since when it loads the cluster, at the latest since `last_poll`.
    /// A plan about members only waits for the user.
    pub(super) fn load(&self, view: &ClusterView, last_poll: Timestamp) -> Option<OperationLoad> {
        if self.announcement.is_member_operation {
            return None;
        }
        let started_at = self.since?;
        let since = if view.at.duration_since(started_at).unsigned_abs() < MAX_LOCK_RECORD_AGE {
            // The start is on the clock of another host, which may be ahead.
            started_at.min(last_poll)
        } else {
            // An old lock may be that of a killed process, so it counts only during a defragmentation.
            self.defragmented_member(view).and(Some(last_poll))?
        };
        let loads_all_members = self.announcement.defragmentations.is_empty();
        Some(OperationLoad { since, until: view.at, loads_all_members })
    }

    /// Returns the operation that another process runs now.
    /// The lock and the journal are read with a delay, so they can still show the `own` plan of this process.
    pub fn find(history: &OperationHistory, lock: &LockStatus, own: Option<&PlanId>) -> Option<Self> {
        let other = Self::find_any(history, lock)?;
        let is_own = own.is_some() && other.plan.as_ref() == own;
        if is_own { None } else { Some(other) }
    }

    /// A killed process leaves its lock, so a lock is ignored if the journal of this host shows that its
    /// process has ended.
    fn find_any(history: &OperationHistory, lock: &LockStatus) -> Option<Self> {
        if let LockStatus::Held(held) = lock
            && !held.has_ended(history)
        {
            return Some(Self::clone(held));
        }
        Self::from_journal(history)
    }

    /// Returns whether this host has started the operation, and does not run it any more.
    fn has_ended(&self, history: &OperationHistory) -> bool {
        let Some(plan) = &self.plan else { return false };
        let is_running = history.running_elsewhere().is_some_and(|(running, _)| running.plan == *plan);
        !is_running && history.of_this_host().any(|past| past.plan == *plan)
    }

    fn from_journal(history: &OperationHistory) -> Option<Self> {
        let (past, process) = history.running_elsewhere()?;
        Some(Self {
            title: past.title.clone(),
            step: past.interrupted_step().map(|row| row.step.title.clone()),
            // The text names the cluster, because another cluster with the same id shares the journal.
            by: format!("{}, {process}, for {}", printable(&past.by), printable(past.selector())),
            since: past.at,
            plan: Some(past.plan.clone()),
            announcement: Announcement {
                is_member_operation: past.request.as_ref().is_some_and(PlanRequest::is_member_operation),
                has_compaction: past.has_done_kind(StepKind::Compact),
                defragmentations: past.steps.iter().filter_map(to_announced).collect(),
            },
            has_lock: false,
        })
    }

    /// Returns the text for the check that blocks a plan.
    pub(in crate::ops) fn describe_with_advice(&self, flags: &ConnectionFlags) -> Refusal {
        let since = self.since.map_or_default(|at| at.strftime(", since %H:%M:%S UTC").to_string());
        let next = if self.has_lock { advise_on_held_lock(flags) } else { wait() };
        Refusal::new(sentence!("{} by {}{since}", &self.title, &self.by), next)
    }
}

fn to_announced(step: &PastStep) -> Option<AnnouncedStep> {
    let state = match step.end {
        Some(_) if step.is_done() => AnnouncedState::Done,
        Some(_) => AnnouncedState::Missed,
        None if step.is_started => AnnouncedState::Running,
        None => AnnouncedState::Pending,
    };
    Some(AnnouncedStep::new(step.action.as_ref()?.defragmented_member()?, state))
}

/// Reads the cluster lock on the open connections of the poller.
///
/// # Errors
/// Fails if no healthy voter returns the key within two seconds.
pub async fn read_lock(poll: &PollHandle) -> Result<LockStatus, EtcdError> {
    let view = poll.view();
    let mut reads = Vec::new();
    let mut delay = Duration::ZERO;
    for m in reachable_voters(&view) {
        let Some(endpoint) = &m.endpoint else { continue };
        let Some(connection) = poll.connection(endpoint) else { continue };
        reads.push(Box::pin(read_status(connection, &view, delay)));
        delay += NEXT_VOTER_DELAY;
    }
    if reads.is_empty() {
        return Err(EtcdError::NoLeader);
    }
    let first = timeout(READ_TIMEOUT, select_ok(reads)).await;
    first.unwrap_or(Err(EtcdError::Timeout { after: READ_TIMEOUT })).map(|(status, _)| status)
}

/// Reads the cluster lock from one voter, after `delay`.
async fn read_status(
    connection: Connection,
    view: &ClusterView,
    delay: Duration,
) -> Result<LockStatus, EtcdError> {
    if !delay.is_zero() {
        sleep(delay).await;
    }
    let Some(value) = read_to_the_end(connection.clone()).await? else { return Ok(LockStatus::Free) };
    if view.cluster_id.is_some_and(|id| value.is_from_snapshot(id)) {
        return Ok(LockStatus::Free);
    }
    // Under CORRUPT etcd does not remove expired leases, so the key of an ended process stays.
    let is_corrupt = view.alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
    if is_corrupt && connection.is_lock_expired().await? {
        return Ok(LockStatus::Free);
    }
    Ok(LockStatus::Held(Box::new(OtherOperation::from_lock(value))))
}

/// Reads the value of the lock in a task that goes on when the caller stops waiting.
/// etcd counts a cancelled read as a failed call, which raises its alert about failed requests.
async fn read_to_the_end(connection: Connection) -> Result<Option<LockValue>, EtcdError> {
    let read = spawn(async move { read_value(&connection, MAX_READ_TIME).await });
    read.await.unwrap_or_else(|error| Err(EtcdError::ConnectionLost { reason: error.to_string() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::journal::history::PastOperation;
    use crate::testing::{lock_of_alice, test_time};

    fn lock(plan: &str) -> LockStatus {
        lock_of_alice(plan, test_time(), "{}")
    }

    #[test]
    fn lock_of_a_killed_process_of_this_host_is_ignored() {
        for (host, holder, lock, has_lock) in [
            ("here", None, lock("p1"), None),
            ("here", None, lock("p2"), Some(true)),
            ("there", None, lock("p1"), Some(true)),
            ("here", Some("process 7"), lock("p1"), Some(true)),
            // Under NOSPACE the lock cannot be written.
            ("here", Some("process 7"), LockStatus::Free, Some(false)),
        ] {
            let past =
                PastOperation { plan: PlanId("p1".into()), host: host.into(), ..PastOperation::default() };
            let history = OperationHistory {
                operations: vec![past],
                this_host: "here".into(),
                lock_holder: holder.map(str::to_owned),
                ..OperationHistory::default()
            };
            let found = OtherOperation::find(&history, &lock, None).map(|other| other.has_lock);
            assert_eq!(found, has_lock, "{host}, {holder:?}, {lock:?}");
        }
    }
}
