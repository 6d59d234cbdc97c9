//! Moves the leader to another voter. Rolling operations use the same step.
//!
//! A move needs a leader, and a target that is a healthy voter. A lag of the target only gets a warning.
//! A voter that this host cannot reach (k0s, a firewall) counts as healthy if it has just given a sign of life.
//! If etcdtop chooses the target, it takes a healthy voter. In this order, it prefers a voter that has the
//! data of the majority, is not far from a quorum, has caught up, is not to be avoided, and responds fastest.
//! A change of the members takes only a voter that has caught up.
//!
//! Example: m1 leads. m2 has a lag, and m3 has caught up but is in a distant site. etcdtop chooses m2 if
//! writes would wait more than three times as long with m3, and more than 10 ms.

use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;

use crate::advice::change::harmless;
use crate::model::units::{latency, thousands};
use crate::model::{ClusterEvidence, ClusterId, ClusterView, MemberId, MemberView, sentence};
use crate::ops::call::LostCall;
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::builder::{PlanBuilder, PlanError};
use crate::ops::plan::conditions::{
    Condition, MAX_LAG, all, diagnose, has_caught_up, has_leader, is_healthy, lag, not_yet, voter,
};
use crate::ops::plan::step_input::StepInput;
use crate::ops::plan::{PlanRequest, Step, StepAction, etcdctl_for_member};

impl PlanBuilder<'_> {
    pub fn move_leader(&mut self, to: MemberId) {
        let evidence = &self.input.evidence;
        let name = evidence.named(to);
        self.plan.title = sentence!("Moving the leader to {}", &name);
        self.add_consequence("Writes wait during the election, usually 10 to 300 ms.");
        let Some(from) = evidence.leader else {
            self.block("no leader, so it cannot be moved", diagnose(evidence));
            return;
        };
        if from == to {
            self.plan.skipped.push(sentence!("{} is already the leader", &name));
            return;
        }
        self.plan.steps.push(Step::move_leader(evidence, from, to));
        if let Some(leader) = evidence.member(from).filter(|m| m.is_hidden()) {
            let reason =
                sentence!("only the leader {} accepts this call, and this host cannot reach it", leader);
            return self.block(reason, harmless!("run it again on the host of the leader"));
        }
        if let Some(now) = evidence.member(from).and_then(|m| quorum_round_trip(evidence, m))
            && let Some(then) = evidence.member(to).and_then(|m| quorum_round_trip(evidence, m))
            && is_much_longer(then, now)
        {
            let now = latency(now);
            let then = latency(then);
            self.add_consequence(sentence!(
                "{} is far from the other voters: each write will wait about {then} for them, instead \
                 of about {now}.",
                &name
            ));
        }
        // The engine waits for a sign of life from a hidden voter.
        let input = StepInput::new(Arc::clone(evidence), vec![to]);
        let state = if evidence.member(to).is_some_and(MemberView::is_hidden) { "active" } else { "healthy" };
        self.require(check_before(self.plan.cluster, &input, to), sentence!("{} is {state}", &name));
        match evidence.member(to).and_then(|m| lag(evidence, m)) {
            None => self.warn(sentence!("the lag of {} is unknown", &name)),
            Some(..=MAX_LAG) => self.pass(sentence!("{} has caught up", &name)),
            Some(lag) => {
                let line = sentence!("{} has a lag of {} entries", &name, thousands(lag));
                let until = sentence!("until {} has caught up, or until the election timeout", &name);
                self.warn(line.with_detail(": ", "the leader accepts no writes ").with(until));
            }
        }
    }
}

impl Step {
    pub(in crate::ops) fn move_leader(evidence: &ClusterEvidence, from: MemberId, to: MemberId) -> Self {
        let title = sentence!("move leader {} to {}", evidence.named(from), evidence.named(to));
        let etcdctl = etcdctl_for_member(evidence, from, &format!("move-leader {to}"));
        Self::new(StepAction::MoveLeader { from, to }, title, etcdctl)
    }
}

/// Returns the step that moves the leader from a member to a healthy voter. It prefers members that are near
/// a quorum, have caught up, and are not `avoided`, where the last is the worst. None if no other voter is healthy.
pub fn move_to_best_voter(
    evidence: &ClusterEvidence,
    from: MemberId,
    different_data: &[MemberId],
    avoided: &[MemberId],
) -> Option<Step> {
    move_to_best(other_healthy_voters(evidence, Some(from)), evidence, from, different_data, avoided)
}

/// Like [`move_to_best_voter`], and also considers the hidden voters that have just given a sign of life.
pub(in crate::ops) fn move_to_active_voter(
    input: &StepInput,
    from: MemberId,
    different_data: &[MemberId],
    avoided: &[MemberId],
) -> Option<Step> {
    let active =
        input.voters().filter(|m| m.id != Some(from) && (m.state.is_healthy() || input.is_confirmed(m)));
    move_to_best(active, input, from, different_data, avoided)
}

fn move_to_best<'a>(
    candidates: impl Iterator<Item = &'a MemberView>,
    evidence: &ClusterEvidence,
    from: MemberId,
    different_data: &[MemberId],
    avoided: &[MemberId],
) -> Option<Step> {
    let best = candidates.min_by_key(|m| {
        (
            evidence.has_different_data(m) || m.id.is_some_and(|id| different_data.contains(&id)),
            is_far(evidence, m, from),
            !has_caught_up(evidence, m),
            avoided.iter().rposition(|id| m.id == Some(*id)),
            m.latency,
        )
    })?;
    Some(Step { fixed_estimate: Some(Duration::from_secs(1)), ..Step::move_leader(evidence, from, best.id?) })
}

fn other_healthy_voters(view: &ClusterView, except: Option<MemberId>) -> impl Iterator<Item = &MemberView> {
    view.voters().filter(move |m| m.id != except && m.state.is_healthy())
}

/// Returns how long a write would wait for a quorum if `m` were the leader. It uses the medians of the round
/// trips that `m` has measured since its start, and is `None` if it has too few of them.
fn quorum_round_trip(view: &ClusterView, m: &MemberView) -> Option<Duration> {
    let metrics = m.metrics.as_ref()?;
    let round_trips =
        other_healthy_voters(view, m.id).filter_map(|peer| metrics.rtt_to(peer.id?)?.quantile(0.5));
    // The leader has its own vote, and waits for the fastest of the others.
    let needed_peers = view.quorum()? - 1;
    round_trips.sorted().nth(needed_peers.checked_sub(1)?)
}

/// Returns whether writes would be much slower with `m` as the leader than with another voter that is not
/// `leader`.
pub fn is_far(view: &ClusterView, m: &MemberView, leader: MemberId) -> bool {
    let best =
        other_healthy_voters(view, Some(leader)).filter_map(|other| quorum_round_trip(view, other)).min();
    quorum_round_trip(view, m).zip(best).is_some_and(|(own, best)| is_much_longer(own, best))
}

/// The buckets of etcd's histogram double, and a round trip within one site takes less than 10 ms.
fn is_much_longer(round_trip: Duration, other: Duration) -> bool {
    round_trip > (other * 3).max(Duration::from_millis(10))
}

pub fn remaining(view: &ClusterView, to: MemberId) -> Result<PlanRequest, PlanError> {
    if view.leader == Some(to) {
        return Err(PlanError::NothingToDo(sentence!("{} is already the leader", view.named(to))));
    }
    Ok(PlanRequest::MoveLeader { to })
}

/// The lag does not matter: the old leader waits until the new one has caught up.
pub fn check_before(cluster: ClusterId, input: &StepInput, to: MemberId) -> Condition {
    let target = match voter(input, to) {
        Ok(m) if m.is_hidden() => input.check_sign_of_life(m),
        Ok(m) => is_healthy(input, m),
        Err(reason) => return reason,
    };
    all([has_leader(input, cluster), target])
}

/// A quorum must report the new leader. Hidden voters cannot be asked, so fewer reports are enough then:
/// a member reports a leader only after a quorum has elected it.
pub fn check_after(cluster: ClusterId, evidence: &ClusterEvidence, to: MemberId) -> Condition {
    let voters = evidence.voters().filter(|m| m.state.is_responding());
    let following = voters.filter(|m| m.status.as_ref().is_some_and(|s| s.leader == Some(to)));
    let hidden = evidence.voters().filter(|m| m.is_hidden()).count();
    if following.count() >= evidence.quorum().unwrap_or(1).saturating_sub(hidden).max(1) {
        return has_leader(evidence, cluster);
    }
    all([
        has_leader(evidence, cluster),
        not_yet("fewer members than a quorum report the new leader", diagnose(evidence)),
    ])
}

pub fn resolve(lost: &LostCall<'_>, to: MemberId) -> Option<StepOutcome> {
    match lost.now.leader? {
        leader if leader == to => Some(StepOutcome::Done),
        leader => lost.fail_if_expired(sentence!("{} is the leader", lost.now.named(leader))),
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::MemberState;

    /// The leader m1 and this host are at the small site, with m2 and m3.
    #[test]
    fn leader_moves_to_the_site_that_has_a_quorum() {
        let mut view = crate::testing::healthy(7);
        let ids: Vec<_> = view.members.iter().filter_map(|m| m.id).collect();
        for (i, m) in view.members.iter_mut().enumerate() {
            let histogram = |is_near| {
                let buckets = vec![
                    (0.0008, u64::from(is_near)),
                    (0.0512, u64::from(is_near)),
                    (0.1024, 1),
                    (f64::INFINITY, 1),
                ];
                crate::model::metrics::Histogram { buckets }
            };
            m.latency = Some(Duration::from_millis(if i < 3 { 1 } else { 80 }));
            m.metrics_mut().peer_rtt =
                ids.iter().enumerate().map(|(j, id)| (*id, histogram((i < 3) == (j < 3)))).collect();
        }
        let step = move_to_best_voter(&view, ids[0], &[], &[]).unwrap();
        assert!(ids[3..].contains(&step.action.member().unwrap()), "{}", step.title);
    }

    #[test]
    fn leader_is_not_moved_to_a_hung_member() {
        let healthy = crate::testing::healthy(3);
        let mut view = crate::testing::with_state(healthy, 1, MemberState::Hung, "no response");
        view.members[1].lag = None;
        view.members[1].status_at = None;
        let request = PlanRequest::MoveLeader { to: view.members[1].id.unwrap() };
        let plan = crate::testing::defrag_plan(&view, &request);
        assert!(
            plan.blocking_checks().any(|line| line.contains(&view.members[1].describe_state().to_string())),
            "{:?}",
            plan.checks
        );
        assert!(
            plan.checks
                .iter()
                .any(|c| c.result == crate::ops::plan::CheckResult::Warn && c.line.contains("m2")),
            "{:?}",
            plan.checks
        );
    }
}
