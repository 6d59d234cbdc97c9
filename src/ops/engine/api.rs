//! The cluster as the engine needs it. `LiveCluster` is the real one; tests use a simulated one.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;

use super::late_move::LateMove;
use crate::etcd::{EtcdError, Permit};
use crate::model::{MemberId, RecordMark, Sentence};
use crate::ops::event::{Progress, StopRequest};
use crate::ops::lock::LockError;
use crate::ops::lock::announcement::Announcement;
use crate::ops::operations::defrag::leader::LateMoveObstacle;
use crate::ops::outcome::StepStats;
use crate::ops::plan::StepAction;
use crate::ops::plan::step_input::StepInput;

pub(crate) use crate::poll::PollScope;

#[derive(Debug)]
pub struct CallResult {
    /// The member that the call was sent to, if it is known.
    pub via: Option<MemberId>,
    /// Time from sending until the response or the timeout.
    pub duration: Duration,
    pub outcome: Result<StepStats, EtcdError>,
}

impl CallResult {
    pub(super) const fn without_call(outcome: Result<StepStats, EtcdError>) -> Self {
        Self { via: None, duration: Duration::ZERO, outcome }
    }
}

/// The cluster that a plan is carried out on.
pub trait ClusterApi: Send {
    /// A verified connection to the member that carries an action out.
    type Target: Send + Sync;
    /// A record that tells the cluster from another one with the same id. `None` if no member returns one.
    fn record_mark(&mut self) -> impl Future<Output = Option<RecordMark>> + Send;
    /// Polls the members, and returns only what they reported after this call began.
    /// With metrics, `metrics_requested_at` is `None` for a member that has not returned them in this poll.
    fn refresh_view(&mut self, scope: PollScope) -> impl Future<Output = Arc<StepInput>> + Send;
    /// Makes sure, right before an action, that no other process changes the cluster.
    /// The error says which one does.
    fn check_lock(&mut self, action: &StepAction) -> impl Future<Output = Result<(), LockError>> + Send;
    /// Shows the title of the next step, and the progress of all defragmentations, to other processes.
    fn announce_step(&mut self, title: &Sentence, steps: &Announcement) -> impl Future<Output = ()> + Send;
    /// Makes every member commit its db, and changes no key. Returns false if etcd refuses that.
    fn cause_commit(&mut self) -> impl Future<Output = bool> + Send;
    /// Connects to the member that is to carry an action out. The action itself is not sent yet.
    fn connect(
        &mut self,
        action: &StepAction,
    ) -> impl Future<Output = Result<Self::Target, EtcdError>> + Send;
    /// Prepares a move from the leader behind `target`, for the time of its defragmentation.
    /// `follower` is asked whether authentication is on. It is `None` if no voter can take over then.
    fn prepare_late_move(
        &mut self,
        target: &Self::Target,
        follower: Option<MemberId>,
    ) -> impl Future<Output = Result<LateMove, LateMoveObstacle>> + Send;
    /// Returns whether the leader has left a call for a lease through the member `via` without a response.
    fn is_leader_stalled(&mut self, via: MemberId) -> impl Future<Output = bool> + Send;

    /// Sends an action and waits for the response. `stop` ends an action of many calls between two of them.
    fn execute(
        &mut self,
        target: Self::Target,
        permit: &Permit,
        action: &StepAction,
        timeout: Duration,
        progress: &watch::Sender<Progress>,
        stop: &watch::Receiver<Option<StopRequest>>,
    ) -> impl Future<Output = CallResult> + Send;
    /// Waits until the work of a dropped [`Self::execute`] has ended.
    /// Returns its output if the work was completed anyway.
    fn cancel(&mut self) -> impl Future<Output = Option<StepStats>> + Send;
    /// Removes the cluster lock, if this process holds it. No action may follow.
    fn release_lock(&mut self) -> impl Future<Output = ()> + Send;
    fn sleep(&mut self, time: Duration) -> impl Future<Output = ()> + Send;
    /// Returns the time of day, for the journal.
    fn now(&self) -> Timestamp;
    /// A monotonic clock that also counts while the machine is suspended.
    fn clock(&self) -> Duration;
}
