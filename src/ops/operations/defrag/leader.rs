//! Decides whether the leader is moved before its defragmentation.
//!
//! A move fails the writes that are on their way to the leader. A leader that stalls renews no lease. So by default the
//! leader is moved only if its stall will be long.

use std::time::Duration;

use crate::model::units::{latency, short_duration};
use crate::model::{ClusterView, MemberId, MemberView};
use crate::ops::engine::api::ClusterApi;
use crate::ops::engine::state::Engine;
use crate::ops::journal::history::defragmentation_work;
use crate::ops::operations::move_leader::plan::move_to_best_voter;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::{PlanRequest, Step, StepAction};
use crate::ops::table::StepKind;

/// The longest stall for which the leader stays. The measurements are in `docs/reference/benchmarks.md`.
pub const MAX_LEADER_STALL: Duration = Duration::from_secs(3);

/// Bytes a second, for a member that was never measured: a quarter of the rate in our benchmarks.
const ASSUMED_RATE: f64 = 50.0 * 1024.0 * 1024.0;

impl PlanBuilder<'_> {
    /// A plan for a follower has the rule too, because the member can become the leader before its turn.
    pub(in crate::ops) fn add_leader_rule(&mut self) {
        if !self.plan.has_step(StepKind::Defragment) || self.input.view.voter_count() < 2 {
            return;
        }
        if !can_move_leader(&self.input.view) {
            return self.add_consequence("This host cannot move the leader.");
        }
        let limit = short_duration(MAX_LEADER_STALL);
        self.add_consequence(match self.plan.request.leader_move() {
            Some(true) => "The leader is moved before its defragmentation. A few writes can fail.".into(),
            Some(false) => "The leader is not moved. Short leases can expire during its turn.".into(),
            None => format!("The leader is moved first only if it would stall for more than {limit}."),
        });
    }
}

/// A move is confirmed only when a quorum reports the new leader to this host.
pub fn can_move_leader(view: &ClusterView) -> bool {
    view.healthy_voter_count() >= view.quorum().unwrap_or_default().max(2)
}

pub(in crate::ops) enum LeaderChoice {
    /// The note of the step has the reason.
    Move(Box<Step>),
    Stay(String),
}

impl<C: ClusterApi> Engine<'_, C> {
    pub(in crate::ops) fn is_move_before_defrag(&self) -> bool {
        self.step().action.kind() == StepKind::MoveLeader && self.plan.has_step(StepKind::Defragment)
    }

    /// Returns `None` unless the current step defragments the leader of several voters.
    pub(in crate::ops) fn choose_for_leader(&self, view: &ClusterView) -> Option<LeaderChoice> {
        let leader = self.step().action.defragmented_member()?;
        if view.leader != Some(leader) || view.voter_count() < 2 {
            return None;
        }
        let (should_move, mut reason) = match self.plan.request.leader_move() {
            Some(choice) => (choice, "as requested".to_owned()),
            None => self.judge_stall(view, leader),
        };
        if should_move {
            // The user may have excluded a member for its full disk. A slow disk is the next worst.
            let slowest = self.longest_stall.map(|(_, member)| member);
            let avoided = match &self.plan.request {
                PlanRequest::Defragment(options) if !options.excluded.is_empty() => &options.excluded,
                _ => slowest.as_slice(),
            };
            match move_to_best_voter(view, leader, &self.plan.different_data, avoided) {
                Some(step) if can_move_leader(view) => {
                    let note = Some(format!("leader moved ({reason})"));
                    return Some(LeaderChoice::Move(Box::new(Step { note, ..step })));
                }
                _ => reason = "too few voters respond to this host".into(),
            }
        }
        Some(LeaderChoice::Stay(format!("leader not moved ({reason})")))
    }

    /// Returns whether the leader must be moved by default, and the reason.
    fn judge_stall(&self, view: &ClusterView, leader: MemberId) -> (bool, String) {
        let previous = self.steps[..self.current].last().map(|step| &step.action);
        if matches!(previous, Some(StepAction::MoveLeader { from, .. }) if *from == leader) {
            return (false, "the move did not work".into());
        }
        let estimate = estimate_stall(self.step(), view.member(leader));
        // An earlier run may have measured that the leader is slower than the followers.
        let (stall, source) = match self.longest_stall {
            Some((stall, _)) if self.step().estimate.is_none() || stall >= estimate => {
                (stall, "a follower took")
            }
            _ => (estimate, "estimated stall"),
        };
        let limit = short_duration(MAX_LEADER_STALL);
        (stall > MAX_LEADER_STALL, format!("{source} {}, the limit is {limit}", latency(stall)))
    }

    /// Returns a new order of the remaining steps, if the current one defragments the leader too early: before a
    /// follower, or before the leader was moved.
    pub(in crate::ops) fn postpone_leader(&self, view: &ClusterView) -> Option<Vec<Step>> {
        let choice = self.choose_for_leader(view)?;
        let mut steps = self.steps[self.current..].to_vec();
        let last = steps.iter().rposition(|s| s.action.defragmented_member().is_some())?;
        if last > 0 {
            steps[..=last].rotate_left(1);
            return Some(steps);
        }
        let LeaderChoice::Move(step) = choice else { return None };
        steps.insert(0, *step);
        self.reason_to_skip(view).is_none().then_some(steps)
    }
}

/// Uses the current size in use, because a compaction may have lowered it since the plan.
fn estimate_stall(step: &Step, member: Option<&MemberView>) -> Duration {
    let rate = match step.estimate.zip(step.after) {
        Some((time, in_use)) => defragmentation_work(in_use) / time.as_secs_f64(),
        None => ASSUMED_RATE,
    };
    let in_use = member.and_then(MemberView::in_use).or(step.before).unwrap_or_default();
    Duration::try_from_secs_f64(defragmentation_work(in_use) / rate).unwrap_or(Duration::MAX)
}
