//! Tells the user when to restart a member, and waits until it is back. The wait has no timeout.

use std::time::Duration;

use super::InstructionKind::{DoNotRestart, Restart, Start, Wait};
use super::checks::{can_go_back, can_stop, order, problem_of, proof};
use super::instructions::instructions;
use super::{Instruction, InstructionKind, RestartRequest, RestartTurn, VersionGoal};
use crate::model::upgrade::minor_of;
use crate::model::{AlarmKind, ClusterId, ClusterView, MemberId, MemberState, MemberView};
use crate::ops::engine::announcement::AnnouncedState;
use crate::ops::engine::api::{ClusterApi, PollScope};
use crate::ops::engine::event::OperationEvent;
use crate::ops::engine::outcome::{StepOutcome, StepStats};
use crate::ops::engine::state::{Engine, MAX_REORDERS, WaitError};
use crate::ops::operations::member::checks::listed;
use crate::ops::plan::conditions::{Condition, has_leader, is_raised};
use crate::ops::plan::{PlanRequest, StepAction};

/// The lock can expire while this process is suspended. Under NOSPACE each check is a refused write, so it is not done at each poll.
const LOCK_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq)]
enum RestartState {
    Waiting(InstructionKind, String),
    /// Only a move of the leader is missing before the restart.
    Leader,
    /// The text is the proof of the restart.
    Done(String),
}

impl<C: ClusterApi> Engine<'_, C> {
    /// Returns `None` if the current step is a call to etcd.
    pub(in crate::ops) async fn guide_restart(&mut self) -> Result<Option<StepOutcome>, WaitError> {
        let PlanRequest::Restart(request) = self.plan.request.clone() else { return Ok(None) };
        let result = self.follow_restart(&request).await;
        if result.is_err()
            && let Some(Instruction { member, .. }) = self.restart_turn.instruction
        {
            let line = "DO NOT RESTART a member now: etcdtop no longer checks the quorum. If one is stopped, start it";
            self.instruct(member, DoNotRestart, line.into());
        }
        if let Err(WaitError::Stopped(reason)) = &result {
            self.skip(&reason.to_string()).await;
        }
        result
    }

    async fn follow_restart(&mut self, request: &RestartRequest) -> Result<Option<StepOutcome>, WaitError> {
        let mut started_at = None;
        let mut previous = None;
        let mut lock_due_at = Duration::ZERO;
        loop {
            let view = self.poll_view(PollScope::StatusAndMetrics).await.map_err(WaitError::Stopped)?;
            self.check_stop()?;
            let first = self.step().action.clone();
            let (m, member, has_downtime) = self.next_restart(request, &view)?;
            let action = self.step().action.clone();
            if action != first {
                (started_at, previous) = (None, None);
            }
            self.restart_turn.guide = instructions(&view.installation_of(m), request.goal);
            let state = self.restart_turn.state(request, self.plan.cluster, &view, m, member, has_downtime);
            // `Status` and `/metrics` of one poll can be from two processes, and the journal or the lock can take long.
            let is_repeated = previous.replace(state.clone()).as_ref() == Some(&state);
            match state {
                RestartState::Leader => {
                    if self.restart_turn.instruction.is_some() {
                        let line =
                            format!("DO NOT RESTART {} now: etcdtop moves the leader first", m.label());
                        self.instruct(member, DoNotRestart, line);
                    }
                    return Ok(None);
                }
                RestartState::Waiting(kind @ (DoNotRestart | Wait), line) => {
                    self.instruct(member, kind, line);
                }
                _ if started_at.is_none() => {
                    let title = self.step().title.clone();
                    self.announce(&title, AnnouncedState::Running).await;
                    self.start_step().await;
                    (started_at, self.restart_turn.announced) = (Some(self.cluster.clock()), Some(member));
                    continue;
                }
                RestartState::Waiting(Restart, _) if self.cluster.clock() >= lock_due_at => {
                    self.cluster.check_lock(&action).await?;
                    lock_due_at = self.cluster.clock() + LOCK_INTERVAL;
                    continue;
                }
                RestartState::Waiting(kind, line) if is_repeated || kind == Start => {
                    self.restart_turn.was_stopped |= kind == Start;
                    self.instruct(member, kind, line);
                }
                RestartState::Done(mut note) if is_repeated => {
                    if self.pending().is_empty() && is_raised(&view, None, AlarmKind::NoSpace) {
                        note += "; NOSPACE is still raised: run ";
                        note += &view.connection.etcdtop("alarms disarm");
                    }
                    self.restart_turn = RestartTurn::default();
                    let took = started_at.map(|at| self.cluster.clock().saturating_sub(at));
                    let took_ms = took.and_then(|took| took.as_millis().try_into().ok());
                    let measured = StepStats { took_ms, note: Some(note), ..StepStats::default() };
                    return Ok(Some(self.end_step(StepOutcome::Done, measured).await));
                }
                RestartState::Done(_) => self.instruct(member, Wait, format!("{} is back", m.label())),
                RestartState::Waiting(..) => {}
            }
            self.pause(PollScope::StatusAndMetrics).await;
        }
    }

    /// Orders the remaining steps for the current leader. Returns the next member, and whether the plan allows a downtime for it.
    fn next_restart<'a>(
        &mut self,
        request: &RestartRequest,
        view: &'a ClusterView,
    ) -> Result<(&'a MemberView, MemberId, bool), WaitError> {
        if let Condition::Failed(refusal) = has_leader(view, self.plan.cluster) {
            return Err(WaitError::NotMet(refusal.to_string()));
        }
        let turn = &self.restart_turn;
        let has_restarted = |m: &MemberView| turn.sign_of_restart(request, m).is_some();
        let announced = turn.announced.or(request.announced);
        let steps =
            order(view, &self.steps[self.current..], &self.plan.different_data, announced, has_restarted);
        if self.current + steps.len() > self.plan.steps.len() + MAX_REORDERS {
            return Err(WaitError::NotMet(format!(
                "the leader changes too often: run {}",
                view.connection.etcdtop("diagnose")
            )));
        }
        let next = steps.iter().find_map(|s| match s.action {
            StepAction::Restart { member, has_downtime } => Some((member, has_downtime)),
            _ => None,
        });
        if steps != self.steps[self.current..] {
            self.reorder(steps);
        }
        next.and_then(|(member, has_downtime)| Some((listed(view, member)?, member, has_downtime)))
            .ok_or_else(|| WaitError::NotMet("the member was removed: resume to restart the others".into()))
    }

    fn instruct(&mut self, member: MemberId, kind: InstructionKind, line: String) {
        let instruction = Instruction { member, kind, line, guide: self.restart_turn.guide.clone() };
        // A lag is another number at each poll, and the wait can take hours.
        let words = |i: &Instruction| {
            i.line.split(' ').filter(|word| word.contains(char::is_alphabetic)).collect::<String>()
        };
        if self
            .restart_turn
            .instruction
            .as_ref()
            .is_none_or(|old| old.member != member || words(old) != words(&instruction))
        {
            self.restart_turn.instruction = Some(instruction.clone());
            (self.report)(OperationEvent::Instructed { step: self.current, instruction });
        }
    }
}

/// Returns whether neither a goal nor `/metrics` can show the restart of this member.
fn has_no_proof(request: &RestartRequest, m: &MemberView) -> bool {
    request.goal.is_empty()
        && m.id.and_then(|id| request.target(id)?.started_at).is_none()
        && m.metrics.as_ref().is_none_or(|x| x.started_at.is_none())
}

impl RestartTurn {
    fn sign_of_restart(&self, request: &RestartRequest, m: &MemberView) -> Option<String> {
        if self.was_stopped && self.announced == m.id && has_no_proof(request, m) {
            return Some("its port was closed; without /metrics that is the only sign of a restart".into());
        }
        proof(request, m)
    }

    fn state(
        &self,
        request: &RestartRequest,
        cluster: ClusterId,
        view: &ClusterView,
        m: &MemberView,
        member: MemberId,
        has_downtime: bool,
    ) -> RestartState {
        use RestartState::{Done, Leader, Waiting};
        let name = m.label();
        let goal = request.goal;
        let target = request.target(member);
        let installation = view.installation_of(m);
        let place = match installation.pod.as_ref().filter(|_| view.connection.stateful_set().is_some()) {
            Some(pod) => format!("in the pod {pod}"),
            None => format!("on {}", installation.host.as_deref().unwrap_or("its host")),
        };
        if m.state == MemberState::Refused {
            let start = if installation.row().can_inspect_host {
                format!("{} {place}", installation.stopped().start_advice())
            } else {
                "wait for its start".into()
            };
            return Waiting(
                Start,
                format!("{name} is stopped: {start}. If that fails, {}", installation.log_advice()),
            );
        }
        if let Some(proof) = self.sign_of_restart(request, m) {
            return match problem_of(view, m) {
                Some(problem) => Waiting(Wait, format!("wait until {name} has caught up: {problem}")),
                None => Done(proof),
            };
        }
        let is_away = !m.state.is_responding();
        if let Condition::NotYet(refusal) | Condition::Failed(refusal) =
            can_stop(cluster, view, member, has_downtime)
            && !(has_downtime && is_away)
        {
            return Waiting(DoNotRestart, format!("DO NOT RESTART {name} now: {}", refusal.reason));
        }
        // A downgrade can be cancelled at any time.
        if let Some(to) =
            goal.version.map(VersionGoal::minor).filter(|to| minor_of(m) > Some(*to) && !is_away)
            && let Condition::NotYet(reason) | Condition::Failed(reason) = can_go_back(view, to)
        {
            return Waiting(DoNotRestart, format!("DO NOT RESTART {name} now: {reason}"));
        }
        // The member may be loading its data, which another restart would interrupt.
        if is_away {
            return Waiting(
                Wait,
                format!("{}: if it stays so, read its log and restart it", m.describe_state()),
            );
        }
        let has_quota = m.status.as_ref().is_some_and(|s| s.db_quota.is_some());
        let needs_metrics =
            goal.quota.is_some() && !has_quota || goal.is_empty() && !has_no_proof(request, m);
        if needs_metrics && m.metrics_error.is_some() {
            return Waiting(
                Wait,
                format!("cannot read the /metrics of {name}: if they have moved, resume with --metrics-url"),
            );
        }
        if needs_metrics && m.metrics_requested_at.is_none() {
            return Waiting(
                Wait,
                format!("wait for the /metrics of {name}, which show whether it has restarted"),
            );
        }
        if view.leader == m.id && !has_downtime {
            return Leader;
        }
        let line = if target.is_some_and(|t| t.restarted_at(m).is_some()) {
            format!("restart {name} again: it came back with {}, not {goal}", goal.describe_member(m))
        } else if has_no_proof(request, m) {
            format!("stop {name} now, {place}, and start it when etcdtop says so")
        } else {
            format!("restart {name} now, {place}")
        };
        Waiting(Restart, line)
    }
}
