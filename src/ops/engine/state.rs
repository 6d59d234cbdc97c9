//! The state of the engine, and the polls, waits and reports that all its parts use.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::api::{CallResult, ClusterApi, PollScope};
use super::late_move::LateMoveState;
use crate::etcd::{EtcdError, Permit};
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::units::age;
use crate::model::{MemberId, Sentence, sentence};
use crate::ops::event::{EngineTimeouts, OperationEvent, Progress, StopMode, StopRequest};
use crate::ops::journal::{JournalError, JournalLine, JournalWriter};
use crate::ops::lock::LockError;
use crate::ops::lock::announcement::{AnnouncedState, AnnouncedStep, Announcement};
use crate::ops::outcome::{OperationOutcome, StepOutcome, StepStats, StopReason};
use crate::ops::plan::conditions::{Condition, MAX_LAG, lag};
use crate::ops::plan::guard::ConfirmedPlan;
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{Plan, PlanRequest, Step, StepAction};
use crate::ops::table::StepKind;

/// A cluster whose leader changes more often before one step is not fit for it.
pub(super) const MAX_REORDERS: usize = 8;

/// Runs one plan on the cluster `C`, writes to the journal, and reports each event.
pub struct Engine<'a, C> {
    pub(super) plan: Plan,
    pub(super) permit: Permit,
    /// The steps in the order in which they are done, which can differ from the plan.
    pub(super) steps: Vec<Step>,
    /// The index of the step whose turn it is.
    pub(super) current: usize,
    pub(super) cluster: C,
    pub(super) journal: Box<dyn JournalWriter + 'a>,
    pub(super) report: Box<dyn FnMut(OperationEvent) + Send + Sync + 'a>,
    pub(super) timeouts: EngineTimeouts,
    pub(super) stop: watch::Receiver<Option<StopRequest>>,
    pub(super) progress: watch::Sender<Progress>,
    /// The operation started at this time, by [`ClusterApi::clock`].
    pub(super) started_at: Duration,
    /// The members when the plan's compaction had ended.
    pub(super) after_compaction: Option<Arc<StepInput>>,
    /// The members may still count pages as in use that the plan's compaction has freed.
    pub(super) is_in_use_stale: bool,
    /// What the finished defragmentations of this operation have measured.
    pub(super) stalls: Vec<(MemberId, StallForecast)>,
    pub(super) late_move: LateMoveState,
    /// The other steps still run after a late move has failed, but the operation fails.
    pub(super) late_move_failure: Option<Sentence>,
    has_journal_failed: bool,
    waiting_reason: Option<Sentence>,
    /// The defragmentations that have ended, for the cluster lock.
    pub(super) ended_defragmentations: Vec<AnnouncedStep>,
    /// When the cluster lock first showed the current step as running.
    pub(super) announced_at: Option<jiff::Timestamp>,
}

/// Why the engine does not wait any longer before or after a step.
pub(super) enum WaitError {
    /// A condition failed, or was not met in time.
    NotMet(Sentence),
    /// The liveness probe would kill the member of this step.
    FatalStall(Sentence),
    /// Neither this step nor any other that blocks clients may start any more.
    TooLate(Sentence),
    /// This step would end after the window. A shorter one may still start.
    TooLong(Sentence),
    /// The step ends without a call, see [`Engine::reason_to_skip`].
    Skipped(StepOutcome),
    Stopped(StopReason),
    /// The operation ends here.
    Ended(OperationOutcome),
}

impl From<LockError> for WaitError {
    fn from(error: LockError) -> Self {
        Self::NotMet(error.refusal().line())
    }
}

/// Waits for a request to stop that is at least as soon as `min_mode`.
async fn stop_requested(stop: &mut watch::Receiver<Option<StopRequest>>, min_mode: StopMode) -> StopReason {
    if let Ok(Some(request)) = stop.wait_for(|r| r.is_some_and(|r| r.mode >= min_mode)).await.as_deref() {
        return request.reason;
    }
    // The sender is gone: no request can come any more.
    std::future::pending().await
}

impl<'a, C: ClusterApi> Engine<'a, C> {
    /// Starts the clock of `total_timeout`. Nothing is sent before [`Self::run`].
    pub fn new(
        confirmed: ConfirmedPlan,
        cluster: C,
        journal: impl JournalWriter + 'a,
        report: impl FnMut(OperationEvent) + Send + Sync + 'a,
        timeouts: EngineTimeouts,
        stop: watch::Receiver<Option<StopRequest>>,
        progress: watch::Sender<Progress>,
    ) -> Self {
        Self {
            permit: confirmed.permit(),
            steps: confirmed.plan().steps.clone(),
            plan: confirmed.into_plan(),
            started_at: cluster.clock(),
            current: 0,
            cluster,
            journal: Box::new(journal),
            report: Box::new(report),
            timeouts,
            stop,
            progress,
            after_compaction: None,
            is_in_use_stale: false,
            stalls: Vec::new(),
            late_move: LateMoveState::Unused,
            late_move_failure: None,
            has_journal_failed: false,
            waiting_reason: None,
            ended_defragmentations: Vec::new(),
            announced_at: None,
        }
    }

    pub(super) fn step(&self) -> &Step {
        &self.steps[self.current]
    }

    /// Returns the steps after the current one.
    pub(super) fn pending(&self) -> &[Step] {
        &self.steps[self.current + 1..]
    }

    /// Returns the targets of the earlier moves from this member. If it is the leader, they have all failed.
    pub(super) fn tried_targets(&self, leader: MemberId) -> Vec<MemberId> {
        let moves = self.steps[..self.current].iter().filter_map(|step| match step.action {
            StepAction::MoveLeader { from, to } if from == leader => Some(to),
            _ => None,
        });
        moves.collect()
    }

    /// Returns the members that should not become the leader during or before the current step, the worst last.
    pub(super) fn avoided_leaders(&self) -> Vec<MemberId> {
        let slowest = self.stalls.iter().max_by_key(|(_, stall)| stall.time).map(|(member, _)| *member);
        let mut avoided = Vec::from_iter(slowest);
        if let Some(leader) = self.step().action.defragmented_member() {
            avoided.extend(self.tried_targets(leader));
        }
        // The user may have excluded a member for its full disk.
        if let PlanRequest::Defragment(options) = &self.plan.request {
            avoided.extend(&options.excluded);
        }
        avoided
    }

    /// Replaces the current step and those after it.
    pub(super) fn reorder(&mut self, order: Vec<Step>) {
        self.steps.splice(self.current.., order);
        (self.report)(OperationEvent::Reordered(self.steps.clone()));
    }

    pub(super) async fn start_step(&mut self) {
        let started = OperationEvent::StepStarted { step: self.current, at: self.cluster.now() };
        self.write(&started).await;
        (self.report)(started);
        self.progress.send_replace(Progress::default());
    }

    pub(super) fn stop_reason(&self) -> Option<StopReason> {
        self.stop.borrow().as_ref().map(|request| request.reason)
    }

    pub(super) fn check_stop(&self) -> Result<(), WaitError> {
        self.stop_reason().map_or(Ok(()), |reason| Err(WaitError::Stopped(reason)))
    }

    /// Reports nothing if the last event has the same reason.
    pub(super) fn report_waiting(&mut self, reason: Sentence) {
        if self.waiting_reason.as_ref() != Some(&reason) {
            self.waiting_reason = Some(reason.clone());
            (self.report)(OperationEvent::Waiting { step: self.current, reason });
        }
    }

    /// Sends one call. [`StopMode::AtOnce`] cancels a call that changes nothing, such as a snapshot.
    /// Only [`StopMode::Abandon`] ends the wait for any other.
    pub(super) async fn call(&mut self, target: C::Target) -> CallResult {
        let mut stop = self.stop.clone();
        let action = self.step().action.clone();
        let sent_at = self.cluster.clock();
        let min_mode = if action.changes_cluster() { StopMode::Abandon } else { StopMode::AtOnce };
        let reason = tokio::select! {
            biased;
            called = Box::pin(self.execute(target)) => return called,
            reason = stop_requested(&mut stop, min_mode) => reason.to_string(),
        };
        let outcome = if action.changes_cluster() {
            Err(EtcdError::Abandoned { reason })
        } else {
            // Only when its work has ended is it true that nothing is left of it.
            self.cluster.cancel().await.ok_or(EtcdError::Cancelled { reason })
        };
        CallResult { via: None, duration: self.cluster.clock().saturating_sub(sent_at), outcome }
    }

    /// Sends the call of the step, and its late move if that becomes due. Waits for both responses.
    async fn execute(&mut self, target: C::Target) -> CallResult {
        let avoided = self.avoided_leaders();
        let (called, written) = {
            let action = &self.steps[self.current].action;
            let timeout = self.timeouts.call_timeout;
            let mut call =
                pin!(self.cluster.execute(target, &self.permit, action, timeout, &self.progress, &self.stop));
            let Some(mut late_move) = self.late_move.take_ready() else { return call.await };
            let lease = late_move.shortest_lease;
            let (to, after) = tokio::select! {
                biased;
                called = &mut call => {
                    if late_move.has_lacked_target {
                        self.late_move = LateMoveState::NoTarget { lease };
                    }
                    return called;
                }
                due = Box::pin(late_move.wait(&self.plan, &avoided)) => due,
            };
            let event =
                OperationEvent::LeaderMoveSent { step: self.current, to, title: late_move.title(to, after) };
            (self.report)(event.clone());
            let line = JournalLine::from_event(jiff::Timestamp::now(), &self.plan.id, &self.steps, &event);
            let sending = late_move.send(&self.permit, to, self.journal.append(line));
            let (called, (written, moved)) = tokio::join!(call, sending);
            self.late_move = LateMoveState::Sent { lease, after, error: moved.err() };
            (called, written)
        };
        self.check_journal(written);
        called
    }

    pub(super) async fn skip(&mut self, reason: &Sentence) -> StepOutcome {
        self.end_step(StepOutcome::Skipped(sentence!("not done: {}", reason)), StepStats::default()).await
    }

    pub(super) async fn end_step(&mut self, end: StepOutcome, stats: StepStats) -> StepOutcome {
        let ended = OperationEvent::StepEnded { step: self.current, end: end.clone(), stats: stats.clone() };
        (self.report)(ended.clone());
        self.write(&ended).await;
        self.announce_outcome(&end, &stats).await;
        end
    }

    /// The operation goes on after an error: a full disk is often the reason for it.
    pub(super) async fn write(&mut self, event: &OperationEvent) {
        self.waiting_reason = None;
        let line = JournalLine::from_event(self.cluster.now(), &self.plan.id, &self.steps, event);
        let written = self.journal.append(line).await;
        self.check_journal(written);
    }

    pub(super) fn check_journal(&mut self, written: Result<(), JournalError>) {
        if let Err(error) = written
            && !self.has_journal_failed
        {
            (self.report)(OperationEvent::JournalFailed { reason: error.to_string() });
            self.has_journal_failed = true;
        }
    }

    /// Polls the members, unless [`StopMode::Abandon`] is requested meanwhile.
    pub(super) async fn poll_view(&mut self, scope: PollScope) -> Result<Arc<StepInput>, StopReason> {
        tokio::select! {
            biased;
            reason = stop_requested(&mut self.stop, StopMode::Abandon) => Err(reason),
            view = self.cluster.refresh_view(scope) => Ok(view),
        }
    }

    /// Polls until the condition is met in `min_polls` polls in a row.
    pub(super) async fn wait_for(
        &mut self,
        scope: PollScope,
        timeout: Duration,
        min_polls: u32,
        condition: impl Fn(&Plan, &StepInput) -> Condition + Send,
    ) -> Result<Arc<StepInput>, WaitError> {
        let mut deadline = self.cluster.clock() + timeout;
        let mut lowest_lag = u64::MAX;
        let mut good_polls = 0;
        loop {
            let view = self.poll_view(scope).await.map_err(WaitError::Stopped)?;
            match condition(&self.plan, &view) {
                Condition::Met => {
                    good_polls += 1;
                    if good_polls >= min_polls {
                        return Ok(view);
                    }
                    // By default, this is one heartbeat of etcd.
                    self.cluster.sleep(self.timeouts.interval / 2).await;
                    continue;
                }
                Condition::Failed(refusal) => return Err(WaitError::NotMet(refusal.line())),
                Condition::NotYet(refusal) => {
                    good_polls = 0;
                    // After a defragmentation of minutes, a member can need minutes to catch up.
                    let worst = view.voters().filter_map(|m| lag(&view, m)).max().unwrap_or_default();
                    if MAX_LAG < worst && worst < lowest_lag {
                        lowest_lag = worst;
                        deadline = self.cluster.clock() + timeout;
                    }
                    if self.cluster.clock() >= deadline {
                        return Err(WaitError::NotMet(sentence!(
                            "timed out after {}: {}",
                            age(timeout),
                            refusal.line()
                        )));
                    }
                    self.check_stop()?;
                    self.report_waiting(refusal.reason);
                }
            }
            self.pause(scope).await;
        }
    }

    /// Waits between two polls.
    /// `/metrics` are polled less often, because they cost a member more than `Status`.
    pub(super) async fn pause(&mut self, scope: PollScope) {
        let factor = if scope == PollScope::StatusAndMetrics { 5 } else { 1 };
        self.cluster.sleep(self.timeouts.interval * factor).await;
    }

    /// Shows `title` to other processes. `state` is that of the current step.
    pub(super) async fn announce(&mut self, title: &Sentence, state: AnnouncedState) {
        let started_at = (state == AnnouncedState::Running).then(|| self.cluster.now());
        self.announced_at = started_at;
        let current = AnnouncedStep::pending(self.step()).map(|announced| AnnouncedStep {
            state,
            started_at,
            ..announced
        });
        self.send_announcement(title, current).await;
    }

    async fn send_announcement(&mut self, title: &Sentence, current: Option<AnnouncedStep>) {
        let mut defragmentations = self.ended_defragmentations.clone();
        defragmentations
            .extend(current.into_iter().chain(self.pending().iter().filter_map(AnnouncedStep::pending)));
        let is_member_operation = self.plan.request.is_member_operation();
        let has_compaction = self.plan.has_step(StepKind::Compact);
        let announcement = Announcement { is_member_operation, has_compaction, defragmentations };
        self.cluster.announce_step(title, &announcement).await;
    }

    /// Shows the result of a defragmentation to other processes at once, because the next step may have to
    /// wait.
    pub(super) async fn announce_outcome(&mut self, outcome: &StepOutcome, stats: &StepStats) {
        let announced_at = self.announced_at.take();
        let started_at = if stats.before.is_some() { announced_at } else { None };
        let Some(member) = self.step().action.defragmented_member() else { return };
        let is_done = matches!(outcome, StepOutcome::Done | StepOutcome::NotNeeded(_));
        let end = if is_done { AnnouncedState::Done } else { AnnouncedState::Missed };
        let StepStats { before, after, took_ms: duration_ms, .. } = *stats;
        self.ended_defragmentations.push(AnnouncedStep {
            member,
            state: end,
            before,
            after,
            started_at,
            duration_ms,
            source: None,
        });
        if is_done && let Some(next) = self.pending().first() {
            self.send_announcement(&sentence!("waiting to {}", &next.title), None).await;
        }
    }
}
