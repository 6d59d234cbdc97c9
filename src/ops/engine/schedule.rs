//! Which step of a rolling defragmentation comes next, whether the leader is moved first, whether there is
//! still time, and what a failed step means for the others.

use std::time::Duration;

use super::api::{ClusterApi, PollScope};
use super::state::{Engine, WaitError};
use crate::advice::liveness::advise_on_probe;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::units::{age, short_duration};
use crate::model::{Bytes, ClusterEvidence, ClusterView, MemberId, MemberView, Sentence, sentence};
use crate::ops::lock::announcement::AnnouncedState;
use crate::ops::operations::defrag::checks::{check_before, snapshot_of};
use crate::ops::operations::defrag::gain;
use crate::ops::operations::defrag::leader::{MAX_EARLY_MOVES, can_move_leader, should_move_first};
use crate::ops::operations::move_leader::move_to_active_voter;
use crate::ops::outcome::OperationOutcome;
use crate::ops::plan::conditions::{Condition, Refusal};
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{OnStepFailure, Plan, PlanRequest, Step, StepAction};
use crate::ops::table::StepKind;

pub(super) enum LeaderChoice {
    /// The note of the step has the reason.
    Move(Box<Step>),
    /// This leader stays, unless its stall becomes long.
    MoveIfLate(MemberId),
    /// The user has asked for no move.
    Stay,
    /// This leader had to be moved first, and that has failed. It is not defragmented.
    Skip(MemberId),
}

#[derive(Debug, Default)]
pub(super) struct RollingState {
    /// Whether a member was defragmented, or the leader moved.
    pub(super) has_started: bool,
    /// Whether no further step that blocks clients may start. NOSPACE is still disarmed.
    is_finished: bool,
    /// Whether the liveness probe has stopped a member. Then only that advice finishes the job.
    pub(super) has_fatal_stall: bool,
    pub(super) worst: Option<OperationOutcome>,
}

impl RollingState {
    /// Lets no further step that blocks clients start.
    pub(super) fn finish(&mut self, end: OperationOutcome) {
        self.is_finished = true;
        self.worst.get_or_insert(end);
    }

    /// The first of these steps was not done. Returns the outcome of the operation if it ends here.
    pub(super) fn on_missed_step(
        &mut self,
        end: OperationOutcome,
        plan: &Plan,
        steps: &[Step],
    ) -> Option<OperationOutcome> {
        let (missed, pending) = steps.split_first()?;
        // Without its snapshot, compaction or disarmed alarm it is not the plan that was confirmed.
        if !missed.action.is_rolling() {
            return Some(match self.worst.take() {
                Some(worst @ OperationOutcome::Failed(_)) => worst,
                Some(worst) if self.has_fatal_stall => worst,
                _ => end,
            });
        }
        // A failed step is worse than a skipped one.
        if self.worst.is_none() || matches!(end, OperationOutcome::Failed(_)) {
            self.worst = Some(end);
        }
        if plan.after_failure == OnStepFailure::Continue {
            return None;
        }
        // The alarm can be disarmed although one member was missed: that step has its own conditions.
        self.is_finished = true;
        let disarms = pending.iter().any(|s| matches!(s.action, StepAction::Disarm { .. }));
        if disarms { None } else { self.worst.take() }
    }
}

impl<C: ClusterApi> Engine<'_, C> {
    /// Waits between two members if the user asked for that, and checks whether there is time for the next
    /// step.
    pub(super) async fn schedule(&mut self, rolling: &RollingState) -> Result<(), WaitError> {
        if !self.step().action.blocks_clients() {
            return Ok(());
        }
        if rolling.is_finished {
            return Err(WaitError::TooLate("no further member is defragmented".into()));
        }
        let is_between_members = rolling.has_started && self.step().action.is_rolling();
        if is_between_members && let Some(wait) = self.plan.options.wait {
            self.report_waiting(sentence!("{} between two members, as requested", short_duration(wait)));
            let until = self.cluster.clock() + wait;
            let next = sentence!("waiting to {}", &self.step().title);
            self.announce(&next, AnnouncedState::Pending).await;
            while self.cluster.clock() < until {
                self.check_stop()?;
                let left = until.saturating_sub(self.cluster.clock());
                self.cluster.sleep(left.min(self.timeouts.interval)).await;
            }
        }
        self.check_time()
    }

    /// Waits while another client saves a snapshot of the current step's member: until `--timeout` or the end
    /// of the window. Returns a new order if another follower can be defragmented meanwhile.
    pub(super) async fn wait_for_snapshot(
        &mut self,
        since: Duration,
        may_reorder: bool,
    ) -> Result<Option<Vec<Step>>, WaitError> {
        let timeout = self.timeouts.total_timeout.unwrap_or_else(|| match self.plan.options.window {
            // The window ends sooner.
            Some(_) => Duration::from_hours(24),
            None => self.timeouts.outcome_timeout,
        });
        loop {
            let view = self.poll_view(PollScope::StatusAndMetrics).await.map_err(WaitError::Stopped)?;
            let Some(reason) = snapshot_of(self.step(), &view) else { return Ok(None) };
            self.report_waiting(reason.clone());
            if may_reorder && let Some(order) = self.defragment_another_first(&view) {
                return Ok(Some(order));
            }
            self.check_stop()?;
            self.check_time()?;
            if self.cluster.clock() >= since + timeout {
                return Err(WaitError::NotMet(sentence!("timed out after {}: {}", age(timeout), reason)));
            }
            self.pause(PollScope::StatusAndMetrics).await;
        }
    }

    /// Fails if the step does not fit into the window of the plan, or into the rest
    /// of `--timeout`.
    pub(super) fn check_time(&self) -> Result<(), WaitError> {
        if !self.step().action.blocks_clients() {
            return Ok(());
        }
        self.check_window()?;
        let spent = self.cluster.clock().saturating_sub(self.started_at);
        let left = self.timeouts.total_timeout.map(|total| total.saturating_sub(spent));
        // Only the stalls of this run count. A skipped member is not measured again, so an older stall would
        // skip it in every run.
        let estimate = match self.step().forecast {
            Some(_) => self.stalls.iter().map(|(_, stall)| stall.time).max(),
            None => self.step().fixed_estimate,
        };
        let Some((estimate, left)) = estimate.zip(left) else { return Ok(()) };
        if estimate <= left {
            return Ok(());
        }
        let (estimate, left) = (short_duration(estimate), short_duration(left));
        Err(WaitError::TooLate(sentence!("it may take {estimate}, and only {left} of --timeout are left")))
    }

    /// The window protects clients, so the stall of an earlier run counts too.
    fn check_window(&self) -> Result<(), WaitError> {
        let Some(window) = self.plan.options.window else { return Ok(()) };
        let now = self.cluster.now();
        if !window.is_open(now) {
            return Err(WaitError::TooLate(sentence!("outside the window {window}")));
        }
        // A guess, or a size from before the compaction, must not keep a job from its work.
        let is_size_old = self.after_compaction.is_some() && self.stalls.is_empty();
        if let Some(forecast) = self.forecast(None)
            && forecast.is_measured()
            && !is_size_old
            && now.checked_add(forecast.time).is_ok_and(|end| !window.is_open(end))
        {
            let time = short_duration(forecast.time);
            return Err(WaitError::TooLong(sentence!(
                "it takes about {time}, so it would end outside the window {window}"
            )));
        }
        Ok(())
    }

    /// Fails if the liveness probe would kill the member of the current step.
    /// Only now the size after a compaction is known, and the time that the members before it have taken.
    pub(super) fn check_liveness_probe(&self, evidence: &ClusterEvidence) -> Result<(), WaitError> {
        if self.plan.options.ignores_liveness_probe {
            return Ok(());
        }
        if let Some(m) = self.step().action.defragmented_member().and_then(|id| evidence.member(id))
            && let Some(forecast) = self.forecast(m.in_use())
            && let Some(problem) = evidence.find_fatal_stall(m, forecast)
        {
            return Err(WaitError::FatalStall(Refusal::new(problem, advise_on_probe()).line()));
        }
        Ok(())
    }

    /// Returns the error if the current step made its member unavailable for longer than the plan allows.
    pub(super) fn check_stall(&self, unavailable: Duration) -> Option<Sentence> {
        let max = self.plan.options.max_stall.filter(|max| unavailable > *max)?;
        let Step { action: StepAction::Defragment { .. }, title, .. } = self.step() else { return None };
        let (time, max) = (short_duration(unavailable), short_duration(max));
        // After the last member the limit has nothing left to prevent.
        self.pending().iter().any(|s| s.action.is_rolling()).then(|| {
            sentence!(
                "after {}: the member was unavailable for {time}, longer than --max-stall of {max}",
                title
            )
        })
    }

    /// Returns why the current step is not needed any more.
    pub(super) fn reason_to_skip(&self, view: &ClusterView) -> Option<Sentence> {
        let step = self.step();
        if let StepAction::MoveLeader { from, .. } = step.action
            && self.is_move_before_defrag()
            && view.leader != Some(from)
        {
            return Some(sentence!("{} is not the leader any more", view.named(from)));
        }
        let id = step.action.defragmented_member()?;
        let m = view.member(id)?;
        let before = match &self.after_compaction {
            Some(compacted) => compacted.member(id).and_then(MemberView::db_size),
            None => step.before,
        };
        // Only a defragmentation makes a file smaller.
        if let (Some(before), Some(now)) = (before, m.db_size())
            && now < before
        {
            return Some(sentence!("another client has defragmented it: {before} to {now}"));
        }
        let PlanRequest::Defragment(options) = &self.plan.request else { return None };
        // Without a compaction, the plan has judged the gain, and the user has confirmed its members.
        // Without metrics, the member may still be compacting.
        let is_compacted = self.after_compaction.is_some() && !self.is_in_use_stale && m.metrics.is_some();
        if is_compacted
            && options.needs_gain_of(id)
            && let Some(reason) = gain::reason_to_skip(view, m)
        {
            return Some(reason.into());
        }
        let rule = options.rule.as_ref()?;
        if self.is_in_use_stale {
            // The compaction may have freed everything.
            rule.reason_to_skip(m, Bytes(0), options.quota)?;
        }
        rule.reason_to_skip(m, m.in_use()?, options.quota).map(Sentence::from)
    }

    /// Returns the remaining steps, with the first follower in front that can be defragmented now.
    fn defragment_another_first(&self, view: &StepInput) -> Option<Vec<Step>> {
        let mut steps = self.steps[self.current..].to_vec();
        let next = steps.iter().position(|step| {
            step.action.defragmented_member().is_some_and(|id| {
                Some(id) != view.leader && check_before(self.plan.cluster, view, id) == Condition::Met
            })
        })?;
        steps[..=next].rotate_right(1);
        Some(steps)
    }

    pub(super) fn is_move_before_defrag(&self) -> bool {
        self.step().action.kind() == StepKind::MoveLeader && self.plan.has_step(StepKind::Defragment)
    }

    /// Returns `None` unless the current step defragments the leader of several voters.
    /// The rules are in [`crate::ops::operations::defrag::leader`].
    pub(super) fn choose_for_leader(&self, input: &StepInput) -> Option<LeaderChoice> {
        let leader = self.step().action.defragmented_member()?;
        if input.leader != Some(leader) || !can_move_leader(input) {
            return None;
        }
        let reason = match self.plan.request.leader_move() {
            Some(false) => return Some(LeaderChoice::Stay),
            Some(true) => Some("as requested".into()),
            None => self.reason_to_move_first(leader, input),
        };
        let Some(reason) = reason else { return Some(LeaderChoice::MoveIfLate(leader)) };
        if self.tried_targets(leader).len() < MAX_EARLY_MOVES
            && let Some(step) =
                move_to_active_voter(input, leader, &self.plan.different_data, &self.avoided_leaders())
        {
            let note = Some(format!("leader moved first ({reason})"));
            return Some(LeaderChoice::Move(Box::new(Step { note, ..step })));
        }
        Some(if input.has_no_space() { LeaderChoice::MoveIfLate(leader) } else { LeaderChoice::Skip(leader) })
    }

    /// The leases are known only after an attempt has prepared the late move. That attempt then asks again.
    fn reason_to_move_first(&self, leader: MemberId, view: &ClusterView) -> Option<String> {
        let has_move_failed = !self.tried_targets(leader).is_empty();
        if has_move_failed {
            return if self.late_move.may_have_lease() { Some("to protect leases".into()) } else { None };
        }
        let forecast = self.forecast(view.member(leader).and_then(MemberView::in_use))?;
        if should_move_first(forecast) {
            return Some(format!("expected stall: {}", forecast.describe_time()));
        }
        self.late_move.reason_to_move_first().map(String::from)
    }

    /// Returns the stall that the current step is expected to cause, if it is a defragmentation.
    fn forecast(&self, in_use: Option<Bytes>) -> Option<StallForecast> {
        let planned = self.step().forecast?;
        let finished: Vec<_> = self.stalls.iter().map(|(_, stall)| *stall).collect();
        Some(planned.update(in_use, &finished))
    }

    /// Returns a new order of the remaining steps, if the current one defragments the leader too early:
    /// before a follower, or before the leader was moved.
    pub(super) fn postpone_leader(&self, evidence: &StepInput) -> Option<Vec<Step>> {
        let choice = self.choose_for_leader(evidence)?;
        let mut steps = self.steps[self.current..].to_vec();
        let last = steps.iter().rposition(|s| s.action.defragmented_member().is_some())?;
        if last > 0 {
            steps[..=last].rotate_left(1);
            return Some(steps);
        }
        let LeaderChoice::Move(step) = choice else { return None };
        steps.insert(0, *step);
        self.reason_to_skip(evidence).is_none().then_some(steps)
    }
}
