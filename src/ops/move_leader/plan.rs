//! Plans a move of the leader, and checks what must be true before and after it.

use std::time::Duration;

use crate::model::units::thousands;
use crate::model::{ClusterId, ClusterView, MemberId, MemberView};
use crate::ops::conditions::Condition::{self, NotYet};
use crate::ops::conditions::{MAX_LAG, all, has_leader, is_healthy, lag, voter};
use crate::ops::outcome::StepOutcome;
use crate::ops::pending_call::LostCall;
use crate::ops::plan::{PlanRequest, Step, StepAction, Subject, etcdctl_for_member};
use crate::ops::plan_builder::PlanBuilder;

impl PlanBuilder<'_> {
    pub(in crate::ops) fn move_leader(&mut self, to: MemberId) {
        let name = self.input.view.name_of(to);
        self.plan.title = format!("Moving the leader to {name}");
        self.plan.subject = Subject::members([name.clone()]);
        self.add_consequence("Writes wait during the election, usually 10 to 300 ms.");
        let Some(from) = self.input.view.leader else {
            self.block("no leader, so it cannot be moved");
            return;
        };
        if from == to {
            self.plan.skipped.push(format!("{name} is already the leader"));
            return;
        }
        self.plan.steps.push(Step::move_leader(self.input.view, from, to));
        self.require(check_before(self.plan.cluster, self.input.view, to), format!("{name} is healthy"));
        match self.input.view.member(to).and_then(|m| lag(self.input.view, m)) {
            None => self.warn(format!("the lag of {name} is unknown")),
            Some(..=MAX_LAG) => self.pass(format!("{name} has caught up")),
            Some(lag) => self.warn(format!(
                "{name} has a lag of {} entries: the leader accepts no writes until {name} has caught up, or until the election timeout",
                thousands(lag)
            )),
        }
    }
}

impl Step {
    pub(in crate::ops) fn move_leader(view: &ClusterView, from: MemberId, to: MemberId) -> Self {
        let title = format!("move leader {} to {}", view.name_of(from), view.name_of(to));
        let etcdctl = etcdctl_for_member(view, from, &format!("move-leader {to}"));
        let subject = Subject::members([from, to].map(|id| view.name_of(id)));
        Self::new(StepAction::MoveLeader { from, to }, subject, title, etcdctl)
    }
}

/// Returns the step that moves the leader from a member to a healthy voter. It prefers members that are defragmented before (`is_done`),
/// have caught up and respond fast. None if no other voter is healthy.
pub(in crate::ops) fn move_to_best_voter(
    view: &ClusterView,
    from: MemberId,
    is_done: impl Fn(&MemberView) -> bool,
) -> Option<Step> {
    let healthy = view.members.iter().filter(|m| m.is_voter() && m.id != Some(from) && m.state.is_healthy());
    let best =
        healthy.min_by_key(|m| (!is_done(m), lag(view, m).is_none_or(|lag| lag > MAX_LAG), m.latency))?;
    Some(Step { estimate: Some(Duration::from_secs(1)), ..Step::move_leader(view, from, best.id?) })
}

pub(in crate::ops) fn remaining(view: &ClusterView, to: MemberId) -> Result<PlanRequest, String> {
    if view.leader == Some(to) {
        return Err(format!("{} is already the leader", view.name_of(to)));
    }
    Ok(PlanRequest::MoveLeader { to })
}

/// The lag does not matter: the old leader waits until the new one has caught up.
pub(in crate::ops) fn check_before(cluster: ClusterId, view: &ClusterView, to: MemberId) -> Condition {
    match voter(view, to) {
        Ok(m) => all([has_leader(view, cluster), is_healthy(m)]),
        Err(reason) => reason,
    }
}

pub(in crate::ops) fn check_after(cluster: ClusterId, view: &ClusterView, to: MemberId) -> Condition {
    let follows = |m: &&MemberView| m.status.as_ref().is_some_and(|s| s.leader == Some(to));
    let voters = view.members.iter().filter(|m| m.is_voter() && m.state.is_responding());
    if voters.filter(follows).count() >= view.quorum().unwrap_or(1) {
        return has_leader(view, cluster);
    }
    all([has_leader(view, cluster), NotYet("fewer members than a quorum report the new leader".into())])
}

pub(in crate::ops) fn resolve(lost: &LostCall<'_>, to: MemberId) -> Option<StepOutcome> {
    match lost.now.leader? {
        leader if leader == to => Some(StepOutcome::Done),
        leader => lost.fail_if_expired(&format!("{} is the leader", lost.now.name_of(leader))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberState;

    #[test]
    fn leader_is_not_moved_to_a_hung_member() {
        let healthy = crate::testing::healthy(3);
        let mut view = crate::testing::with_state(healthy, 1, MemberState::Hung, "no response");
        view.members[1].lag = None;
        view.members[1].status_at = None;
        let request = PlanRequest::MoveLeader { to: view.members[1].id.unwrap() };
        let plan = crate::testing::defrag_plan(&view, &request);
        assert!(plan.blocking_checks().any(|line| line.starts_with("m2 is hung")), "{:?}", plan.checks);
        assert!(plan.checks.iter().any(|c| c.line == "the lag of m2 is unknown"), "{:?}", plan.checks);
    }
}
