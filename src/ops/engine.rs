//! Carries out a plan step by step, and checks the cluster right before and after each step.
//! The engine is generic over the cluster, so that property tests run it on simulated ones.
//!
//! [`launch`] opens the journal, takes the cluster lock and starts the engine on a [`live_cluster`]. For each
//! step, `schedule` decides whether it is its turn, `prepare` waits for its conditions, this file sends its
//! call, and `settle` waits for the result. `late_move` can move the leader during the call.

mod api;
mod late_move;
pub mod launch;
pub mod live_cluster;
mod prepare;
mod schedule;
mod settle;
mod state;

use std::sync::Arc;
use std::time::Duration;

use self::api::{CallResult, ClusterApi, PollScope};
use self::prepare::{PreparedStep, StepPhase};
use self::schedule::{LeaderChoice, RollingState};
use self::state::WaitError;
use super::call::PendingCall;
use super::event::OperationEvent;
use super::journal::JournalLine;
use super::operations::defrag::checks::find_full_quota;
use super::outcome::{OperationOutcome, StepOutcome, StepStats, StopPoint, StopReason};
use super::plan::step_input::StepInput;
use super::plan::{DefragOptions, PlanRequest, StepAction};
use super::table::properties::SafePoint;
use crate::etcd::EtcdError;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::{ClusterView, MemberId, MemberView, Sentence, sentence};

pub use self::state::Engine;

/// The outcome of a step, and the time for which its member was unavailable.
type StepResult = Result<(StepOutcome, Duration), WaitError>;

impl<C: ClusterApi> Engine<'_, C> {
    /// Carries the plan out. `by` is the user who confirmed it.
    pub async fn run(mut self, by: &str) -> OperationOutcome {
        let record = if self.plan.changes_cluster() { self.cluster.record_mark().await } else { None };
        let written =
            self.journal.append(JournalLine::from_plan(self.cluster.now(), &self.plan, by, record)).await;
        self.check_journal(written);
        let end = self.run_steps().await;
        let ended = OperationEvent::Ended(end.clone());
        self.write(&ended).await;
        // While etcd may still carry out a call, other processes must not start one. Then the lock stays
        // until it expires. `resolve_outcome` has already released it if the call has finished.
        if !matches!(end, OperationOutcome::Unknown(_)) {
            self.cluster.release_lock().await;
        }
        (self.report)(ended);
        end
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
        // A scheduled job must not report success while the db runs into its quota.
        if let PlanRequest::Defragment(options @ DefragOptions { rule: Some(_), .. }) = &self.plan.request {
            let view = self.cluster.refresh_view(PollScope::Status).await;
            self.plan.missing.extend(find_full_quota(&view, options));
        }
        // Of two problems, the result names the first.
        if let Some(reason) = self.late_move_failure.take() {
            rolling.finish(OperationOutcome::Failed(reason));
        }
        if !self.plan.missing.is_empty() {
            rolling.finish(OperationOutcome::CheckFailed(sentence!(
                "partly done: {}",
                Sentence::join(&self.plan.missing, "; ")
            )));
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
            Err(WaitError::FatalStall(reason)) => {
                rolling.has_fatal_stall = true;
                (self.skip(&reason).await, Duration::ZERO)
            }
            Err(WaitError::Skipped(end)) => (self.end_step(end, StepStats::default()).await, Duration::ZERO),
            Err(WaitError::TooLate(reason)) => {
                self.skip(&reason).await;
                rolling.finish(OperationOutcome::CheckFailed(sentence!("{}, before {}", reason, title)));
                return None;
            }
            Err(WaitError::TooLong(reason)) => {
                self.skip(&reason).await;
                rolling
                    .worst
                    .get_or_insert(OperationOutcome::CheckFailed(sentence!("{}: {}", title, reason)));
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
                return Some(OperationOutcome::Unknown(sentence!("{}: {}", title, reason)));
            }
            // The next step decides whether the move is tried again, and whether the leader may stall.
            StepOutcome::Skipped(_) | StepOutcome::Failed(_) if self.is_move_before_defrag() => return None,
            StepOutcome::Skipped(reason) => OperationOutcome::CheckFailed(sentence!("{}: {}", title, reason)),
            StepOutcome::Failed(reason) => OperationOutcome::Failed(sentence!("{}: {}", title, reason)),
        };
        rolling.on_missed_step(missed, &self.plan, &self.steps[self.current..])
    }

    async fn run_step(&mut self, rolling: &RollingState) -> StepResult {
        self.check_stop()?;
        self.schedule(rolling).await?;
        self.wait_for_learner().await?;
        let prepared = self.prepare(StepPhase::Pending).await;
        self.check_stop()?;
        let prepared = prepared?;
        self.start_step().await;
        match self.send(prepared).await {
            Ok((before, called)) => self.conclude(&before, called).await,
            Err(error) => {
                if let WaitError::Stopped(reason) = &error {
                    self.skip(&reason.to_string().into()).await;
                }
                Err(error)
            }
        }
    }

    /// Sends the call of a started step. Returns the members before it, too.
    async fn send(
        &mut self,
        mut prepared: PreparedStep<C::Target>,
    ) -> Result<(Arc<StepInput>, CallResult), WaitError> {
        let deadline = self.cluster.clock() + self.prepare_timeout();
        loop {
            let PreparedStep { target, view, until } = prepared;
            let target = match target {
                Ok(target) => target,
                Err(error) => return Ok((view, CallResult::without_call(Err(error)))),
            };
            // Writing the journal may have taken too long, or this process was suspended.
            if self.cluster.clock() <= until {
                let called = self.call(target).await;
                let can_retry = self.step().action.properties().route.can_retry_elsewhere()
                    && matches!(&called.outcome, Err(error) if error.can_retry_elsewhere());
                if !can_retry || self.cluster.clock() >= deadline {
                    return Ok((view, called));
                }
                if let Err(error @ EtcdError::NotReady { .. }) = &called.outcome {
                    self.report_waiting(error.to_string().into());
                    self.cluster.sleep(self.timeouts.interval * 10).await;
                }
                self.pause(PollScope::Status).await;
            }
            prepared = self.prepare(StepPhase::Started).await?;
            self.check_stop()?;
        }
    }

    /// Finds out how a call ended, and waits for the condition after it.
    async fn conclude(&mut self, before: &StepInput, called: CallResult) -> StepResult {
        let is_cancelled = matches!(&called.outcome, Err(EtcdError::Cancelled { .. }));
        let sent_at = self.cluster.clock().saturating_sub(called.duration);
        let mut took_ms = Some(u64::try_from(called.duration.as_millis()).unwrap_or(u64::MAX));
        let mut output = StepStats::default();
        let is_db_not_written = matches!(&called.outcome, Err(EtcdError::DbNotWritten { .. }));
        let end = match called.outcome {
            Ok(returned) => {
                output = returned;
                let failure = output.perf.as_ref().and_then(|perf| perf.failure());
                failure.map_or(StepOutcome::Done, |reason| StepOutcome::Failed(reason.into()))
            }
            Err(error) if error.is_compacted() => {
                StepOutcome::NotNeeded("another client has already compacted this revision".into())
            }
            Err(error) if error.is_outcome_unknown() => {
                took_ms = None;
                let pending = PendingCall::new(&self.step().action, called.via, error, sent_at);
                self.resolve_outcome(before, pending, &mut output).await
            }
            Err(error) => StepOutcome::Failed(error.to_string().into()),
        };
        let call_time = took_ms.map_or(self.cluster.clock().saturating_sub(sent_at), Duration::from_millis);
        let answered = OperationEvent::StepAnswered { step: self.current, end: end.clone(), took_ms };
        self.write(&answered).await;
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
        if end == StepOutcome::Done {
            output.stall_ms = self.read_blocking_millis(before).await;
        }
        let unavailable = output.stall_ms.map_or(call_time, |millis| Duration::from_millis(millis.into()));
        if end == StepOutcome::Done && output.note.is_none() {
            output.note = self.describe_result(before, &after, unavailable);
        }
        if let Some(member) = self.step().action.defragmented_member()
            && let Some(failure) = self.late_move.find_failure(member, unavailable, &after)
        {
            self.late_move_failure = Some(failure);
        }
        let member = self.step().action.member();
        let stats = StepStats {
            before: member.and_then(|id| before.member(id)?.db_size()),
            after: member.and_then(|id| after.member(id)?.db_size()),
            took_ms,
            ..output
        };
        if end == StepOutcome::Done
            && let Some((member, size)) = self.step().action.defragmented_member().zip(stats.after)
            // The time in which a member was down says nothing about the next stall.
            && !was_restarted(before, &after, member)
        {
            self.stalls.push((member, StallForecast::from_step(call_time, size)));
        }
        let end = self.end_step(end, stats).await;
        // The next disk may be as full, and a second crash would cost the quorum. So no other step runs.
        if is_db_not_written && let Some(crash) = self.wait_for_crash(before).await {
            let reason = sentence!("{}: {}", &self.step().title, crash);
            return Err(WaitError::Ended(OperationOutcome::Failed(reason)));
        }
        if end == StepOutcome::Done {
            self.check_hidden_leader(&after).await?;
        }
        let is_partial = matches!(end, StepOutcome::Failed(_))
            && match self.step().action.properties().safe_point {
                SafePoint::AfterBatch | SafePoint::AfterCleanup => true,
                SafePoint::Now | SafePoint::NowWithoutFile | SafePoint::AfterStep => false,
            };
        if let Some(reason) = self.stop_reason()
            && (is_cancelled || is_partial)
        {
            return Err(WaitError::Ended(self.stopped(reason, "in")));
        }
        let stopped = match settled {
            Ok(_) | Err(WaitError::Skipped(_)) => return Ok((end, unavailable)),
            Err(WaitError::Stopped(reason)) => self.stopped(reason, "after"),
            Err(
                WaitError::NotMet(reason)
                | WaitError::FatalStall(reason)
                | WaitError::TooLate(reason)
                | WaitError::TooLong(reason),
            ) => OperationOutcome::CheckFailed(sentence!("after {}: {}", &self.step().title, reason)),
            Err(WaitError::Ended(end)) => end,
        };
        Err(WaitError::Ended(stopped))
    }

    /// Returns `None` unless the step was a non-blocking defragmentation, and etcd reports its stall.
    async fn read_blocking_millis(&mut self, before: &ClusterView) -> Option<u32> {
        let member = self.step().action.defragmented_member()?;
        let old = before.member(member).filter(|m| m.has_non_blocking_defrag())?.metrics.as_ref()?;
        let view = self.cluster.refresh_view(PollScope::StatusAndMetrics).await;
        let new = view.member(member)?.metrics.as_ref()?;
        if !old.same_process(new) || new.defragmentations <= old.defragmentations {
            return None;
        }
        new.blocking_millis?.checked_sub(old.blocking_millis?)?.try_into().ok()
    }

    /// A hidden voter takes part in Raft also while etcdctl defragments it. Only as the leader does it show
    /// that: it answers a call for a lease after it has applied the last write, here that of the cluster lock.
    async fn check_hidden_leader(&mut self, view: &ClusterView) -> Result<(), WaitError> {
        let StepAction::MoveLeader { from, to } = self.step().action else { return Ok(()) };
        if !view.member(to).is_some_and(MemberView::is_hidden) || !self.cluster.is_leader_stalled(from).await
        {
            return Ok(());
        }
        Err(WaitError::Ended(OperationOutcome::Failed(sentence!(
            "the new leader {} renews no lease, so leases may have expired. Another program may defragment \
             it. Run etcdtop diagnose on its host, and check the clients that hold locks or other leases",
            view.named(to)
        ))))
    }

    /// Returns what a compaction has freed, or why the leader was moved or not.
    fn describe_result(&self, before: &StepInput, after: &ClusterView, stall: Duration) -> Option<Sentence> {
        match self.choose_for_leader(before) {
            Some(LeaderChoice::Stay) => return Some("leader not moved (as requested)".into()),
            Some(LeaderChoice::MoveIfLate(leader)) => {
                return Some(self.late_move.describe(leader, stall, after));
            }
            Some(LeaderChoice::Move(_) | LeaderChoice::Skip(_)) | None => {}
        }
        match self.step().action {
            StepAction::MoveLeader { .. } if self.is_move_before_defrag() => {
                self.step().note.as_ref().map(Sentence::from)
            }
            StepAction::Compact { .. } if self.pending().is_empty() => self.describe_freed(before, after),
            _ => None,
        }
    }

    fn stopped(&self, cause: StopReason, place: &str) -> OperationOutcome {
        OperationOutcome::StoppedByUser(StopPoint {
            cause,
            place: sentence!("{place} {}", &self.step().title),
        })
    }
}

fn was_restarted(before: &ClusterView, after: &ClusterView, member: MemberId) -> bool {
    let [old, new] = [before, after].map(|view| view.member(member).and_then(|m| m.metrics.as_deref()));
    old.zip(new).is_some_and(|(old, new)| !old.same_process(new))
}

#[cfg(test)]
mod tests;
