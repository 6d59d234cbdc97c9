//! Which step of a rolling defragmentation comes next, whether there is still time for it, and what a failed step means for
//! the others.

use std::time::Duration;

use super::checks::{check_before, snapshot_of};
use super::rule::{DefragRule, RuleResult};
use crate::model::units::{age, short_duration};
use crate::model::{Bytes, ClusterView, MemberView};
use crate::ops::engine::announcement::AnnouncedState;
use crate::ops::engine::api::{ClusterApi, PollScope};
use crate::ops::engine::event::OperationEvent;
use crate::ops::engine::outcome::{OperationOutcome, StepOutcome};
use crate::ops::engine::state::{Engine, WaitError};
use crate::ops::journal::JournalWriter;
use crate::ops::operations::compact::checks::is_in_use_updated;
use crate::ops::operations::move_leader::plan::move_to_best_voter;
use crate::ops::plan::conditions::Condition;
use crate::ops::plan::{OnStepFailure, Plan, PlanRequest, Step, StepAction};

#[derive(Debug, Default)]
pub(in crate::ops) struct RollingState {
    /// Whether a member was defragmented, or the leader moved.
    pub(in crate::ops) has_started: bool,
    /// Whether no further step that blocks clients may start. NOSPACE is still disarmed.
    is_finished: bool,
    pub(in crate::ops) worst: Option<OperationOutcome>,
}

impl RollingState {
    /// Lets no further step that blocks clients start.
    pub(in crate::ops) fn finish(&mut self, end: OperationOutcome) {
        self.is_finished = true;
        self.worst.get_or_insert(end);
    }

    /// The first of these steps was not done. Returns the outcome of the operation if it ends here.
    pub(in crate::ops) fn on_missed_step(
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

impl<C: ClusterApi, J: JournalWriter, F: FnMut(OperationEvent) + Send> Engine<C, J, F> {
    /// Waits between two members if the user asked for that, and checks whether there is time for the next step.
    pub(in crate::ops) async fn schedule(&mut self, rolling: &RollingState) -> Result<(), WaitError> {
        if !self.step().action.blocks_clients() {
            return Ok(());
        }
        if rolling.is_finished {
            return Err(WaitError::TooLate("no further member is defragmented".into()));
        }
        let is_between_members = rolling.has_started && self.step().action.is_rolling();
        if let Some(wait) = self.plan.options.wait.filter(|_| is_between_members) {
            self.report_waiting(format!("{} between two members, as requested", short_duration(wait)));
            let until = self.cluster.clock() + wait;
            let next = format!("waiting to {}", self.step().title);
            self.announce(&next, AnnouncedState::Pending).await;
            while self.cluster.clock() < until {
                self.check_stop()?;
                let left = until.saturating_sub(self.cluster.clock());
                self.cluster.sleep(left.min(self.timeouts.interval)).await;
            }
        }
        self.check_time()
    }

    /// Waits while another client saves a snapshot of the current step's member: until `--timeout` or the end of the window.
    /// Returns a new order if another follower can be defragmented meanwhile.
    pub(in crate::ops) async fn wait_for_snapshot(
        &mut self,
        since: Duration,
        may_reorder: bool,
    ) -> Result<Option<Vec<Step>>, WaitError> {
        let timeout = self.timeouts.total_timeout.unwrap_or_else(|| match self.plan.options.window {
            // The window ends sooner.
            Some(_) => Duration::from_secs(86_400),
            None => self.timeouts.outcome_timeout,
        });
        let mut is_reported = false;
        loop {
            let view = self.poll_view(PollScope::StatusAndMetrics).await.map_err(WaitError::Stopped)?;
            let Some(reason) = snapshot_of(self.step(), &view) else { return Ok(None) };
            if !std::mem::replace(&mut is_reported, true) {
                self.report_waiting(reason.clone());
            }
            if let Some(order) = self.defragment_another_first(&view).filter(|_| may_reorder) {
                return Ok(Some(order));
            }
            self.check_stop()?;
            self.check_time()?;
            if self.cluster.clock() >= since + timeout {
                return Err(WaitError::NotMet(format!("timed out after {}: {reason}", age(timeout))));
            }
            self.pause(PollScope::StatusAndMetrics).await;
        }
    }

    /// Fails with [`WaitError::TooLate`] outside the window of the plan, and if the step would take longer than `--timeout` allows.
    pub(in crate::ops) fn check_time(&self) -> Result<(), WaitError> {
        if !self.step().action.blocks_clients() {
            return Ok(());
        }
        if let Some(window) = self.plan.options.window.filter(|w| !w.is_open(self.cluster.now())) {
            return Err(WaitError::TooLate(format!("outside the window {window}")));
        }
        let spent = self.cluster.clock().saturating_sub(self.started_at);
        let left = self.timeouts.total_timeout.map(|total| total.saturating_sub(spent));
        let Some((estimate, left)) = self.step().estimate.zip(left) else { return Ok(()) };
        if estimate <= left {
            return Ok(());
        }
        let (estimate, left) = (short_duration(estimate), short_duration(left));
        Err(WaitError::TooLate(format!("it takes about {estimate}, and only {left} of --timeout are left")))
    }

    /// Returns the error if the current step made its member unavailable for longer than the plan allows.
    pub(in crate::ops) fn check_stall(&self, unavailable: Duration) -> Option<String> {
        let max = self.plan.options.max_stall.filter(|max| unavailable > *max)?;
        let Step { action: StepAction::Defragment { .. }, title, .. } = self.step() else { return None };
        let (time, max) = (short_duration(unavailable), short_duration(max));
        // After the last member the limit has nothing left to prevent.
        self.pending().iter().any(|s| s.action.is_rolling()).then(|| {
            format!("after {title}: the member was unavailable for {time}, longer than --max-stall of {max}")
        })
    }

    /// Returns the outcome of a step that is not needed any more, or whose rule cannot be evaluated.
    pub(in crate::ops) fn skip_by_rule(&self, step: &Step, view: &ClusterView) -> Option<StepOutcome> {
        let plan = &self.plan;
        let after_compaction = self.after_compaction.as_deref();
        if let (StepAction::MoveLeader { .. }, PlanRequest::Defragment(_), Some(leader)) =
            (&step.action, &plan.request, view.leader)
        {
            let name = view.name_of(leader);
            let reason = match self.pending().iter().find(|s| s.action.defragmented_member() == Some(leader))
            {
                None => format!("{name} is now the leader and does not have to be moved"),
                Some(of_leader) => match self.skip_by_rule(of_leader, view)? {
                    StepOutcome::NotNeeded(_) => {
                        format!("{name} needs no defragmentation and stays the leader")
                    }
                    skipped => return Some(skipped),
                },
            };
            return Some(StepOutcome::NotNeeded(reason));
        }
        let id = step.action.defragmented_member()?;
        let m = view.member(id)?;
        let compacted = after_compaction.and_then(|view| view.member(id));
        let before =
            if after_compaction.is_some() { compacted.and_then(MemberView::db_size) } else { step.before };
        // Only a defragmentation makes a file smaller.
        if let Some((before, now)) = before.zip(m.db_size()).filter(|(before, now)| now < before) {
            return Some(StepOutcome::NotNeeded(format!(
                "another client has defragmented it: {before} to {now}"
            )));
        }
        let (rule, quota) = defrag_rule(plan)?;
        match rule.evaluate(m, quota) {
            RuleResult::True => None,
            RuleResult::False(mut reason) => {
                let is_old = compacted.is_some_and(|then| !is_in_use_updated(then, m));
                if is_old && depends_on_in_use(plan, m) {
                    // The engine did not wait for a member if the rule was already true. The old value can rise before it falls.
                    let earlier = self.after_in_use_wait.as_ref().and_then(|view| view.member(id));
                    if earlier.is_some_and(|then| matches!(rule.evaluate(then, quota), RuleResult::True)) {
                        return None;
                    }
                    reason += "; the size in use may be from before the compaction: run this again after a client has written";
                } else if self.may_be_compacting && depends_on_in_use(plan, m) {
                    reason += "; the compaction may still be running: run this again later";
                }
                Some(StepOutcome::NotNeeded(reason))
            }
            RuleResult::Unknown(reason) => Some(StepOutcome::Skipped(format!("not done: {reason}"))),
        }
    }

    /// Returns a new order of the remaining steps, if the current one defragments the leader too early: the leader must be the last. If the plan moves
    /// the leader, that comes right before it.
    pub(in crate::ops) fn move_leader_last(&self, view: &ClusterView) -> Option<Vec<Step>> {
        let plan = &self.plan;
        let first = self.step();
        let pending = self.pending();
        let leader = first.action.defragmented_member().filter(|m| Some(*m) == view.leader)?;
        let moves_leader = matches!(&plan.request, PlanRequest::Defragment(options) if options.move_leader)
            && !first.can_be_leader;
        let is_planned = |m: &MemberView| {
            plan.steps.iter().any(|s| s.action.defragmented_member().is_some_and(|id| Some(id) == m.id))
        };
        let move_step = if moves_leader {
            move_to_best_voter(view, leader, &plan.different_data, is_planned)
        } else {
            None
        };
        if move_step.is_none() && !pending.iter().any(|s| s.action.defragmented_member().is_some()) {
            return None;
        }
        let is_replaced =
            |s: &&Step| move_step.is_some() && matches!(s.action, StepAction::MoveLeader { .. });
        let mut steps: Vec<_> = pending.iter().filter(|s| !is_replaced(s)).cloned().collect();
        let end =
            steps.iter().rposition(|s| s.action.defragmented_member().is_some()).map_or(0, |last| last + 1);
        steps.splice(end..end, move_step.into_iter().chain([first.clone()]));
        Some(steps)
    }

    /// Returns the remaining steps, with the first follower in front that can be defragmented now.
    fn defragment_another_first(&self, view: &ClusterView) -> Option<Vec<Step>> {
        let can_start = |step: &Step| {
            step.action.defragmented_member().is_some_and(|id| {
                Some(id) != view.leader && check_before(self.plan.cluster, view, id) == Condition::Met
            })
        };
        let mut steps = self.steps[self.current..].to_vec();
        let next = steps.iter().position(can_start)?;
        steps[..=next].rotate_right(1);
        Some(steps)
    }
}

/// Returns the rule that decides which members are defragmented, and the quota of members that do not report theirs.
pub(in crate::ops) fn defrag_rule(plan: &Plan) -> Option<(&DefragRule, Option<Bytes>)> {
    let PlanRequest::Defragment(options) = &plan.request else { return None };
    Some((options.rule.as_ref()?, options.quota))
}

/// Returns whether the plan's rule would have another result for this member if less of its file was in use. It tries 100 values.
pub(in crate::ops) fn depends_on_in_use(plan: &Plan, m: &MemberView) -> bool {
    let Some((rule, quota)) = defrag_rule(plan) else { return false };
    let is_true = |m: &MemberView| matches!(rule.evaluate(m, quota), RuleResult::True);
    let now = is_true(m);
    let Some(in_use) = m.status.as_ref().and_then(|s| s.db_size_in_use) else { return false };
    let mut smaller = m.clone();
    (0..100).any(|share| {
        if let Some(status) = &mut smaller.status {
            status.db_size_in_use = Some(Bytes(in_use.0 / 100 * share));
        }
        is_true(&smaller) != now
    })
}
