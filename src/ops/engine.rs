//! Carries out a plan step by step, and checks the cluster right before and after each step. The engine is generic over the
//! cluster, so that property tests run it on simulated ones.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::conditions::{self, Condition};
use super::engine_api::{CallOutput, CallResult, ClusterApi, PollScope};
use super::event::{EngineTimeouts, OperationEvent, Progress, StopMode, StopRequest};
use super::guard::ConfirmedPlan;
use super::journal::{JournalError, JournalWriter};
use super::outcome::{OperationOutcome, StepOutcome, StepStats, StopPoint, StopReason};
use super::pending_call::PendingCall;
use super::plan::{Plan, Step, StepAction};
use crate::etcd::{EtcdError, Permit};
use crate::model::ClusterView;
use crate::model::units::age;

mod learner;
mod restart;
mod schedule;
mod wait;

use schedule::{RollingState, snapshot_of};
use wait::stop_requested;

pub(super) use schedule::move_leader;

/// A cluster whose leader changes more often before one step is not fit for it.
const MAX_REORDERS: usize = 8;

#[derive(Debug)]
pub struct Engine<C, J, F> {
    plan: Plan,
    permit: Permit,
    /// The steps in the order in which they are done, which can differ from the plan.
    steps: Vec<Step>,
    /// The index of the step whose turn it is.
    current: usize,
    cluster: C,
    journal: J,
    report: F,
    timeouts: EngineTimeouts,
    stop: watch::Receiver<Option<StopRequest>>,
    progress: watch::Sender<Progress>,
    /// The time of the start, by [`ClusterApi::clock`].
    started_at: Duration,
    /// The members when the plan's compaction had ended.
    after_compaction: Option<Arc<ClusterView>>,
    restart_turn: restart::RestartTurn,
}

/// Why the engine does not wait any longer before or after a step.
enum WaitError {
    /// A condition failed, or was not met in time.
    NotMet(String),
    /// Neither this step nor any other that blocks clients may start any more.
    TooLate(String),
    /// The step ends without a call, see [`Engine::skip_by_rule`].
    Skipped(StepOutcome),
    Stopped(StopReason),
    /// The operation ends here.
    Ended(OperationOutcome),
}

/// A step whose conditions are met.
struct PreparedStep<Target> {
    /// The error means that nothing can be sent.
    target: Result<Target, EtcdError>,
    /// The members before the step.
    view: Arc<ClusterView>,
    /// When the last poll is too old, by [`ClusterApi::clock`].
    until: Duration,
}

/// The outcome of a step, and the time for which its member was unavailable.
type StepResult = Result<(StepOutcome, Duration), WaitError>;

/// How old a view may be when a call is sent: less than an election takes, but longer where members respond slowly. A poll
/// waits until the one before it and the member list have been answered.
fn max_view_age(view: &ClusterView) -> Duration {
    let slowest = view.members.iter().filter_map(|m| m.latency).max().unwrap_or_default();
    Duration::from_secs(1) + slowest * 3
}

/// The outcome of a defragmentation or a compaction is read from counters of `/metrics`, which must be known from before.
const fn scope_before(action: &StepAction) -> PollScope {
    match action {
        StepAction::Defragment { .. } | StepAction::Compact { .. } => PollScope::StatusAndMetrics,
        _ => PollScope::Status,
    }
}

impl<C: ClusterApi, J: JournalWriter, F: FnMut(OperationEvent) + Send> Engine<C, J, F> {
    pub fn new(
        confirmed: ConfirmedPlan,
        cluster: C,
        journal: J,
        report: F,
        timeouts: EngineTimeouts,
        stop: watch::Receiver<Option<StopRequest>>,
        progress: watch::Sender<Progress>,
    ) -> Self {
        let (permit, plan) = (confirmed.permit(), confirmed.into_plan());
        let (steps, started_at) = (plan.steps.clone(), cluster.clock());
        Self {
            plan,
            permit,
            steps,
            current: 0,
            cluster,
            journal,
            report,
            timeouts,
            stop,
            progress,
            started_at,
            after_compaction: None,
            restart_turn: restart::RestartTurn::default(),
        }
    }

    /// Carries the plan out. `by` is the user who confirmed it.
    pub async fn run(mut self, by: &str) -> OperationOutcome {
        self.cluster.follow_stop(self.stop.clone());
        let plan = &self.plan.clone();
        let record = if plan.needs_journal() { self.cluster.record_mark().await } else { None };
        let written = self.journal.write_plan(self.cluster.now(), plan, by, record).await;
        let end = match written.inspect_err(|e| tracing::error!("{}: {e}", plan.id)) {
            Err(e) if plan.needs_journal() => OperationOutcome::Failed(format!("nothing was started: {e}")),
            _ => self.run_steps().await,
        };
        let ended = OperationEvent::Ended(end.clone());
        let _ = self.write(&ended).await;
        self.cluster.finish(&end).await;
        (self.report)(ended);
        end
    }

    fn step(&self) -> &Step {
        &self.steps[self.current]
    }

    /// The steps after the current one.
    fn pending(&self) -> &[Step] {
        &self.steps[self.current + 1..]
    }

    async fn run_steps(&mut self) -> OperationOutcome {
        let mut rolling = RollingState::default();
        while self.current < self.steps.len() {
            let result = self.run_step(&rolling).await;
            if let Some(end) = self.after_step(result, &mut rolling).await {
                return end;
            }
            self.current += 1;
        }
        rolling.worst.unwrap_or(OperationOutcome::Done)
    }

    /// Returns the outcome of the operation if it ends with this step.
    async fn after_step(
        &mut self,
        result: StepResult,
        rolling: &mut RollingState,
    ) -> Option<OperationOutcome> {
        let title = self.step().title.clone();
        let (end, unavailable) = match result {
            Ok(ended) => ended,
            Err(WaitError::NotMet(reason)) => (self.skip(&reason).await, Duration::ZERO),
            Err(WaitError::Skipped(end)) => (self.end_step(end, StepStats::default()).await, Duration::ZERO),
            Err(WaitError::TooLate(reason)) => {
                self.skip(&reason).await;
                rolling.finish(OperationOutcome::CheckFailed(format!("{reason}, before {title}")));
                return None;
            }
            Err(WaitError::Stopped(reason)) => return Some(self.stopped(reason, "before")),
            Err(WaitError::Ended(end)) => return Some(end),
        };
        let missed = match end {
            StepOutcome::Done => {
                rolling.has_started |= self.step().action.is_rolling();
                if let Some(reason) = self.check_stall(unavailable) {
                    rolling.finish(OperationOutcome::CheckFailed(reason));
                }
                return None;
            }
            StepOutcome::NotNeeded(_) => return None,
            StepOutcome::Unknown(reason) => {
                return Some(OperationOutcome::Unknown(format!("{title}: {reason}")));
            }
            StepOutcome::Skipped(reason) => OperationOutcome::CheckFailed(format!("{title}: {reason}")),
            StepOutcome::Failed(reason) => OperationOutcome::Failed(format!("{title}: {reason}")),
        };
        rolling.on_missed_step(missed, &self.plan, &self.steps[self.current..])
    }

    /// Waits until a step may start, connects to its member, and polls once more right before the call. A connection that fails is
    /// tried again. Unless the step `is_started` in the journal, a member that has become the leader moves to the end, and another
    /// follower comes first while a snapshot of this member is being saved.
    async fn prepare(&mut self, is_started: bool) -> Result<PreparedStep<C::Target>, WaitError> {
        let started_at = self.cluster.clock();
        let mut deadline = started_at + self.timeouts.condition_timeout * 2;
        let (mut reorders, mut last_error) = (0, None);
        'prepare: loop {
            let step = self.step().clone();
            let condition = |plan: &Plan, view: &ClusterView| {
                let checked = conditions::check_before(plan.cluster, &step.action, view);
                // A snapshot can take much longer than the other conditions, so it has its own wait.
                let is_saving = matches!(checked, Condition::NotYet(_)) && snapshot_of(&step, view).is_some();
                if is_saving || checked == Condition::Met {
                    conditions::has_keys_to_delete(plan, &step.action, view)
                } else {
                    checked
                }
            };
            let mut connected: Option<(C::Target, Arc<ClusterView>)> = None;
            // `/metrics` can be slow, so the `Status` that lets the step start is polled after them.
            for scope in [scope_before(&step.action), PollScope::Status] {
                let polled_at = self.cluster.clock();
                let view = self.wait_for(condition, scope, self.timeouts.condition_timeout, 1).await?;
                if snapshot_of(&step, &view).is_some() {
                    let may_reorder = !is_started && reorders < MAX_REORDERS;
                    if let Some(order) = self.wait_for_snapshot(started_at, may_reorder).await? {
                        reorders += 1;
                        self.reorder(order);
                    }
                    deadline = self.cluster.clock() + self.timeouts.condition_timeout * 2;
                    continue 'prepare;
                }
                // The leader is not moved for a step that is not needed.
                let skipped = self.skip_by_rule(&step, &view).filter(|_| !is_started);
                if skipped.is_none() && self.move_leader_last(&view).is_some() {
                    break;
                }
                if let Some(reason) = find_unplanned_leader(&step, &view).filter(|_| skipped.is_none()) {
                    return Err(WaitError::NotMet(reason));
                }
                if let Some((target, before)) = connected.take() {
                    // Only the connection proves that the view is of the right cluster.
                    if let Some(end) = skipped {
                        return Err(WaitError::Skipped(end));
                    }
                    // `connect` has read the disk.
                    if let Some(reason) = conditions::find_full_disk(&step.action, &view) {
                        return Err(WaitError::NotMet(reason));
                    }
                    let until = polled_at + max_view_age(&before);
                    if self.cluster.clock() <= until {
                        // The wait may have lasted until after the window or the timeout.
                        self.check_time()?;
                        return Ok(PreparedStep { target: Ok(target), view: before, until });
                    }
                    // The poll is too old now, and the connection may be lost.
                    break;
                }
                // Both take as long as a connection, so they come before the last poll.
                self.cluster.check_lock(&step.action).await.map_err(WaitError::NotMet)?;
                if (self.steps.len() > 1 || step.action.defragmented_member().is_some())
                    && last_error.is_none()
                {
                    self.cluster.announce_step(&step.title).await;
                }
                match self.cluster.connect(&step.action).await {
                    Ok(target) => connected = Some((target, view)),
                    Err(error) => {
                        if !error.is_transient() || self.cluster.clock() >= deadline {
                            return Ok(PreparedStep { target: Err(error), view, until: deadline });
                        }
                        if last_error.as_ref() != Some(&error) {
                            self.report_waiting(error.to_string());
                            last_error = Some(error);
                        }
                        break;
                    }
                }
            }
            self.check_stop()?;
            let view = self.cluster.refresh_view(PollScope::Status).await;
            if let Some(order) = self.move_leader_last(&view) {
                reorders += 1;
                // Each time that leadership comes back to a member the plan gets one step more.
                let added = self.steps.len().saturating_sub(self.plan.steps.len());
                if is_started || reorders > MAX_REORDERS || added > MAX_REORDERS {
                    return Err(WaitError::NotMet("its member is now the leader, which must be last".into()));
                }
                self.reorder(order);
            } else if self.cluster.clock() >= deadline {
                return Err(WaitError::NotMet(format!(
                    "timed out after {}: no poll was recent enough to start the step safely; check whether this machine is overloaded or suspended",
                    age(self.timeouts.condition_timeout * 2)
                )));
            }
            self.pause(PollScope::Status).await;
        }
    }

    /// Replaces the current step and those after it.
    fn reorder(&mut self, order: Vec<Step>) {
        self.steps.splice(self.current.., order);
        (self.report)(OperationEvent::Reordered(self.steps.clone()));
    }

    async fn run_step(&mut self, rolling: &RollingState) -> StepResult {
        self.check_stop()?;
        if let Some(end) = self.guide_restart().await? {
            return Ok((end, Duration::ZERO));
        }
        self.schedule(rolling).await?;
        self.wait_for_learner().await?;
        let prepared = self.prepare(false).await;
        self.check_stop()?;
        let prepared = prepared?;
        self.start_step().await?;
        match self.send(prepared).await {
            Ok((before, called)) => self.conclude(&before, called).await,
            Err(error) => {
                if let WaitError::Stopped(reason) = &error {
                    self.skip(&reason.to_string()).await;
                }
                Err(error)
            }
        }
    }

    async fn start_step(&mut self) -> Result<(), WaitError> {
        let started = OperationEvent::StepStarted { step: self.current, at: self.cluster.now() };
        if let Err(e) = self.write(&started).await
            && self.plan.needs_journal()
        {
            return Err(WaitError::Ended(OperationOutcome::CheckFailed(e.to_string())));
        }
        (self.report)(started);
        self.progress.send_replace(Progress::default());
        Ok(())
    }

    /// Sends the call of a started step. Returns the members before it, too.
    async fn send(
        &mut self,
        mut prepared: PreparedStep<C::Target>,
    ) -> Result<(Arc<ClusterView>, CallResult), WaitError> {
        let deadline = self.cluster.clock() + self.timeouts.condition_timeout * 2;
        loop {
            let PreparedStep { target, view, until } = prepared;
            let target = match target {
                Ok(target) => target,
                Err(error) => return Ok((view, CallResult::without_call(Err(error)))),
            };
            // Writing the journal may have taken too long, or this process was suspended.
            if self.cluster.clock() <= until {
                let called = self.call(target).await;
                let can_retry = self.step().action.runs_on_any_voter()
                    && matches!(&called.outcome, Err(error) if error.can_retry_elsewhere());
                if !can_retry || self.cluster.clock() >= deadline {
                    return Ok((view, called));
                }
                if let Err(error @ EtcdError::NotReady { .. }) = &called.outcome {
                    self.report_waiting(error.to_string());
                    self.cluster.sleep(self.timeouts.interval * 10).await;
                }
                self.pause(PollScope::Status).await;
            }
            prepared = self.prepare(true).await?;
            self.check_stop()?;
        }
    }

    /// Finds out how a call ended, and waits for the condition after it.
    async fn conclude(&mut self, before: &ClusterView, called: CallResult) -> StepResult {
        let is_cancelled = matches!(&called.outcome, Err(EtcdError::Cancelled { .. }));
        let sent_at = self.cluster.clock().saturating_sub(called.duration);
        let mut took_ms = Some(u64::try_from(called.duration.as_millis()).unwrap_or(u64::MAX));
        let mut output = CallOutput::default();
        let end = match called.outcome {
            Ok(returned) => {
                output = returned;
                output
                    .perf
                    .as_ref()
                    .and_then(|perf| perf.failure())
                    .map_or(StepOutcome::Done, StepOutcome::Failed)
            }
            Err(error) if error.is_compacted() => {
                StepOutcome::NotNeeded("another client has already compacted this revision".into())
            }
            Err(error) if error.is_outcome_unknown() => {
                took_ms = None;
                let pending = PendingCall::new(&self.step().action, called.via, error, sent_at);
                self.resolve_outcome(before, pending, &mut output).await
            }
            Err(error) => StepOutcome::Failed(error.to_string()),
        };
        let unavailable = self.cluster.clock().saturating_sub(sent_at);
        let answered = OperationEvent::StepAnswered { step: self.current, end: end.clone(), took_ms };
        let journal_error = self.write(&answered).await.err();
        (self.report)(answered);
        // The sizes after the step come from the same poll as the condition after it.
        let settled = match end {
            StepOutcome::Done => self.settle(before).await,
            StepOutcome::NotNeeded(_) => {
                let compacted = self.cluster.refresh_view(PollScope::StatusAndMetrics).await;
                self.wait_for_in_use(compacted).await
            }
            _ => Ok(self.cluster.refresh_view(PollScope::Status).await),
        };
        let after = match &settled {
            Ok(view) => Arc::clone(view),
            Err(_) => self.cluster.refresh_view(PollScope::Status).await,
        };
        let size = |view: &ClusterView| view.member(self.step().action.member()?)?.db_size();
        let stats = StepStats {
            before: size(before),
            after: size(&after),
            took_ms,
            note: output.note.or(journal_error.map(|e| e.to_string())),
            file: output.file,
            hashes: output.hashes,
            perf: output.perf,
        };
        let end = self.end_step(end, stats).await;
        let is_partial = matches!(
            (&self.step().action, &end),
            (StepAction::Delete { .. } | StepAction::CheckPerf { .. }, StepOutcome::Failed(_))
        );
        if let Some(reason) = self.stop_reason().filter(|_| is_cancelled || is_partial) {
            return Err(WaitError::Ended(self.stopped(reason, "in")));
        }
        let stopped = match settled {
            Ok(_) | Err(WaitError::Skipped(_)) => return Ok((end, unavailable)),
            Err(WaitError::Stopped(reason)) => self.stopped(reason, "after"),
            Err(WaitError::NotMet(reason) | WaitError::TooLate(reason)) => {
                OperationOutcome::CheckFailed(format!("after {}: {reason}", self.step().title))
            }
            Err(WaitError::Ended(end)) => end,
        };
        Err(WaitError::Ended(stopped))
    }

    fn stop_reason(&self) -> Option<StopReason> {
        self.stop.borrow().as_ref().map(|request| request.reason)
    }

    fn check_stop(&self) -> Result<(), WaitError> {
        self.stop_reason().map_or(Ok(()), |reason| Err(WaitError::Stopped(reason)))
    }

    fn stopped(&self, reason: StopReason, place: &str) -> OperationOutcome {
        OperationOutcome::StoppedByUser(StopPoint::new(reason, &format!("{place} {}", self.step().title)))
    }

    fn report_waiting(&mut self, reason: String) {
        (self.report)(OperationEvent::Waiting { step: self.current, reason });
    }

    /// Sends one call. [`StopMode::AtOnce`] cancels a call that changes nothing, such as a snapshot. Only [`StopMode::Abandon`] ends
    /// the wait for any other.
    async fn call(&mut self, target: C::Target) -> CallResult {
        let (permit, action) = (&self.permit, &self.steps[self.current].action);
        let sent_at = self.cluster.clock();
        let call = self.cluster.execute(target, permit, action, self.timeouts.call_timeout, &self.progress);
        let min_mode = if action.changes_cluster() { StopMode::Abandon } else { StopMode::AtOnce };
        let reason = tokio::select! {
            biased;
            called = call => return called,
            reason = stop_requested(&mut self.stop, min_mode) => reason.to_string(),
        };
        let outcome = if action.changes_cluster() {
            Err(EtcdError::Abandoned { reason })
        } else {
            // Only when its work has ended is it true that nothing is left of it.
            self.cluster.cancel().await.ok_or(EtcdError::Cancelled { reason })
        };
        CallResult { via: None, duration: self.cluster.clock().saturating_sub(sent_at), outcome }
    }

    async fn skip(&mut self, reason: &str) -> StepOutcome {
        self.end_step(StepOutcome::Skipped(format!("not done: {reason}")), StepStats::default()).await
    }

    async fn end_step(&mut self, end: StepOutcome, stats: StepStats) -> StepOutcome {
        let ended = OperationEvent::StepEnded { step: self.current, end: end.clone(), stats };
        (self.report)(ended.clone());
        let _ = self.write(&ended).await;
        end
    }

    /// The caller may ignore an error about something that has happened: the next step cannot be announced then.
    async fn write(&mut self, event: &OperationEvent) -> Result<(), JournalError> {
        let written = self.journal.write_event(self.cluster.now(), &self.plan.id, &self.steps, event).await;
        written.inspect_err(|e| tracing::error!("{}: {e}", self.plan.id))
    }
}

/// A leader is only defragmented if the confirmed plan says so. Returns the error if it does not.
fn find_unplanned_leader(step: &Step, view: &ClusterView) -> Option<String> {
    let member = step.action.defragmented_member()?;
    let name = view.name_of(member);
    (view.leader == Some(member) && !step.can_be_leader).then(|| {
        format!("{name} is now the leader, and the plan does not defragment a leader: plan it again")
    })
}

#[cfg(test)]
mod tests;
