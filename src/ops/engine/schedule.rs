//! Which step of a rolling defragmentation comes next, whether there is still time for it, and what a failed step means for
//! the others.

use std::time::Duration;

use super::super::conditions::{self, Condition};
use super::super::defrag_rule::{DefragRule, RuleResult};
use super::super::engine_api::{ClusterApi, PollScope};
use super::super::event::OperationEvent;
use super::super::journal::JournalWriter;
use super::super::outcome::{OperationOutcome, StepOutcome};
use super::super::plan::{OnStepFailure, Plan, PlanRequest, Step, StepAction};
use super::{Engine, WaitError};
use crate::model::units::{age, short_duration};
use crate::model::{Bytes, ClusterView, MemberId, MemberView};

#[derive(Debug, Default)]
pub(super) struct RollingState {
    /// Whether a member was defragmented, or the leader moved.
    pub(super) has_started: bool,
    /// Whether no further step that blocks clients may start. NOSPACE is still disarmed.
    is_finished: bool,
    /// The worst outcome so far.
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
    pub(super) async fn schedule(
        &mut self,
        plan: &Plan,
        step: &Step,
        i: usize,
        rolling: &RollingState,
    ) -> Result<(), WaitError> {
        if !step.action.blocks_clients() {
            return Ok(());
        }
        if rolling.is_finished {
            return Err(WaitError::TooLate("no further member is defragmented".into()));
        }
        if let Some(wait) = plan.options.wait.filter(|_| rolling.has_started && step.action.is_rolling()) {
            let why = format!("{} between two members, as requested", short_duration(wait));
            (self.report)(OperationEvent::Waiting { step: i, why });
            let until = self.cluster.clock() + wait;
            while self.cluster.clock() < until {
                if let Some(reason) = self.stop_reason() {
                    return Err(WaitError::Stopped(reason));
                }
                let left = until.saturating_sub(self.cluster.clock());
                self.cluster.sleep(left.min(self.timeouts.interval)).await;
            }
        }
        self.check_time(plan, step)
    }

    /// Waits while another client saves a snapshot of the first of these steps' members: until `--timeout` or the end of the window.
    /// Returns a new order if another follower can be defragmented meanwhile.
    pub(super) async fn wait_for_snapshot(
        &mut self,
        plan: &Plan,
        steps: &[Step],
        i: usize,
        since: Duration,
        may_reorder: bool,
    ) -> Result<Option<Vec<Step>>, WaitError> {
        let timeout = self.timeouts.total_timeout.unwrap_or_else(|| match plan.options.window {
            // It ends sooner.
            Some(_) => Duration::from_secs(86_400),
            None => self.timeouts.outcome_timeout,
        });
        let mut is_reported = false;
        loop {
            let view = self.poll_view(PollScope::StatusAndMetrics).await.map_err(WaitError::Stopped)?;
            let Some(why) = snapshot_of(&steps[0], &view) else { return Ok(None) };
            if !std::mem::replace(&mut is_reported, true) {
                (self.report)(OperationEvent::Waiting { step: i, why: why.clone() });
            }
            if let Some(order) = defragment_another_first(plan, steps, &view).filter(|_| may_reorder) {
                return Ok(Some(order));
            }
            if let Some(reason) = self.stop_reason() {
                return Err(WaitError::Stopped(reason));
            }
            self.check_time(plan, &steps[0])?;
            if self.cluster.clock() >= since + timeout {
                return Err(WaitError::NotMet(format!("timed out after {}: {why}", age(timeout))));
            }
            self.pause(PollScope::StatusAndMetrics).await;
        }
    }

    /// Fails with [`WaitError::TooLate`] outside the window of the plan, and if the step would take longer than `--timeout` allows.
    pub(super) fn check_time(&self, plan: &Plan, step: &Step) -> Result<(), WaitError> {
        if !step.action.blocks_clients() {
            return Ok(());
        }
        if let Some(window) = plan.options.window.filter(|w| !w.is_open(self.cluster.now())) {
            return Err(WaitError::TooLate(format!("outside the window {window}")));
        }
        let spent = self.cluster.clock().saturating_sub(self.started_at);
        let Some((estimate, all)) = step.estimate.zip(self.timeouts.total_timeout) else { return Ok(()) };
        let left = all.saturating_sub(spent);
        if estimate <= left {
            return Ok(());
        }
        let (estimate, left) = (short_duration(estimate), short_duration(left));
        Err(WaitError::TooLate(format!("it takes about {estimate}, and only {left} of --timeout are left")))
    }
}

/// The error if a defragmentation made its member unavailable for longer than the plan allows.
pub(super) fn check_stall(plan: &Plan, step: &Step, unavailable: Duration) -> Option<String> {
    let max = plan.options.max_stall?;
    (step.action.defragmented_member().is_some() && unavailable > max).then(|| {
        format!(
            "after {}: the member was unavailable for {}, longer than --max-stall of {}",
            step.title,
            short_duration(unavailable),
            short_duration(max)
        )
    })
}

/// The rule that decides which members are defragmented, and the quota of members that do not report theirs.
pub(super) fn defrag_rule(plan: &Plan) -> Option<(&DefragRule, Option<Bytes>)> {
    let PlanRequest::Defragment(options) = &plan.request else { return None };
    Some((options.rule.as_ref()?, options.quota))
}

/// Whether the plan's rule would have another result for this member if less of its file was in use. It tries 100 values.
pub(super) fn depends_on_in_use(plan: &Plan, m: &MemberView) -> bool {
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

/// The outcome of the first of these steps if it is not needed any more. `after_compaction` is the view at the end of the
/// plan's compaction.
pub(super) fn skip_by_rule(
    plan: &Plan,
    steps: &[Step],
    view: &ClusterView,
    after_compaction: Option<&ClusterView>,
) -> Option<StepOutcome> {
    let (step, pending) = steps.split_first()?;
    if let (StepAction::MoveLeader { .. }, PlanRequest::Defragment(_), Some(leader)) =
        (&step.action, &plan.request, view.leader)
    {
        let name = view.name_of(leader);
        let why = match pending.iter().position(|s| s.action.defragmented_member() == Some(leader)) {
            None => format!("{name} is now the leader and does not have to be moved"),
            Some(at) => match skip_by_rule(plan, &pending[at..], view, after_compaction)? {
                StepOutcome::NotNeeded(_) => format!("{name} needs no defragmentation and stays the leader"),
                _ => return None,
            },
        };
        return Some(StepOutcome::NotNeeded(why));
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
        RuleResult::False(mut why) => {
            let is_old = compacted.is_some_and(|then| !conditions::is_in_use_updated(then, m));
            if is_old && depends_on_in_use(plan, m) {
                why +=
                    "; this may include what was compacted, because etcd updates it only when clients write";
            }
            Some(StepOutcome::NotNeeded(why))
        }
        RuleResult::Unknown(why) => Some(StepOutcome::Skipped(format!("not done: {why}"))),
    }
}

/// A new order of these steps, if the first one defragments the leader too early: the leader must be the last. If the plan moves
/// the leader, that comes right before it.
pub(super) fn move_leader_last(plan: &Plan, steps: &[Step], view: &ClusterView) -> Option<Vec<Step>> {
    let (first, pending) = steps.split_first()?;
    let leader = first.action.defragmented_member().filter(|m| Some(*m) == view.leader)?;
    let moves_leader = matches!(&plan.request, PlanRequest::Defragment(options) if options.move_leader)
        && !first.can_be_leader;
    let is_planned = |m: &MemberView| {
        plan.steps.iter().any(|s| s.action.defragmented_member().is_some_and(|id| Some(id) == m.id))
    };
    let move_step = if moves_leader { move_leader(view, leader, is_planned) } else { None };
    if move_step.is_none() && !pending.iter().any(|s| s.action.defragmented_member().is_some()) {
        return None;
    }
    let is_replaced = |s: &&Step| move_step.is_some() && matches!(s.action, StepAction::MoveLeader { .. });
    let mut steps: Vec<_> = pending.iter().filter(|s| !is_replaced(s)).cloned().collect();
    let end = steps.iter().rposition(|s| s.action.defragmented_member().is_some()).map_or(0, |last| last + 1);
    steps.splice(end..end, move_step.into_iter().chain([first.clone()]));
    Some(steps)
}

/// Why the member of this step cannot be defragmented yet, if another client saves a snapshot of it.
pub(super) fn snapshot_of(step: &Step, view: &ClusterView) -> Option<String> {
    match conditions::no_snapshot_of(view, step.action.defragmented_member()?) {
        Condition::NotYet(why) => Some(why),
        _ => None,
    }
}

/// These steps with the first follower in front that can be defragmented now.
fn defragment_another_first(plan: &Plan, steps: &[Step], view: &ClusterView) -> Option<Vec<Step>> {
    let can_start = |step: &Step| {
        step.action.defragmented_member().is_some_and(|id| Some(id) != view.leader)
            && conditions::check_before(plan.cluster, &step.action, view) == Condition::Met
    };
    let next = steps.iter().position(can_start)?;
    let mut steps = steps.to_vec();
    steps[..=next].rotate_right(1);
    Some(steps)
}

/// The step that moves the leader from a member to a healthy voter. It prefers members that are defragmented before (`is_done`),
/// have caught up and respond fast. None if no other voter is healthy.
pub(in crate::ops) fn move_leader(
    view: &ClusterView,
    from: MemberId,
    is_done: impl Fn(&MemberView) -> bool,
) -> Option<Step> {
    let healthy = view.members.iter().filter(|m| m.is_voter() && m.id != Some(from) && m.state.is_healthy());
    let best = healthy.min_by_key(|m| {
        (!is_done(m), conditions::lag(view, m).is_none_or(|lag| lag > conditions::MAX_LAG), m.latency)
    })?;
    Some(Step { estimate: Some(Duration::from_secs(1)), ..Step::move_leader(view, from, best.id?) })
}
