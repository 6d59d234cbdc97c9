//! The guide of `etcdtop lab --fragmented`: it leads through a compaction, a rolling defragmentation and a
//! snapshot. Then it invites the user to kill the leader.

use std::time::Duration;

use crate::dashboard::state::{ActionId, Observation};
use crate::diagnose::signals::thresholds::{IN_USE_WARNING, to_share};
use crate::model::{ClusterView, MemberState, MemberView};
use crate::ops::journal::OperationOutcome;
use crate::ops::plan::PlanRequest;

/// How far the user is in the demo.
#[derive(Clone, Copy, Debug)]
pub struct DemoGuide {
    /// The lab adds this time to each defragmentation.
    pub defrag_delay: Option<Duration>,
    /// The number of [`Self::STEPS`] that are done.
    pub done_steps: usize,
    /// A member was down after the last step.
    pub has_stopped_member: bool,
}

impl DemoGuide {
    /// The action of each step, and the text after "Press KEY".
    pub const STEPS: [(ActionId, &str); 3] = [
        (ActionId::Compact, "to compact. That turns old revisions into free pages."),
        (ActionId::RollingDefrag, "to defragment all members. That shrinks the files."),
        (ActionId::Snapshot, "to save and verify a snapshot of the small db."),
    ];

    pub const fn new(defrag_delay: Option<Duration>) -> Self {
        Self { defrag_delay, done_steps: 0, has_stopped_member: false }
    }

    /// Goes to the next step if the last operation has done the current one.
    pub(crate) fn follow(&mut self, shown: &Observation) {
        let last = shown.operations.operation.as_ref();
        let done = last.filter(|operation| matches!(operation.end, Some((OperationOutcome::Done, _))));
        let is_step_done = match (self.action(), done.map(|operation| &operation.plan.request)) {
            (Some(ActionId::Compact), Some(PlanRequest::Compact(_)))
            | (Some(ActionId::Snapshot), Some(PlanRequest::Snapshot { .. })) => true,
            (Some(ActionId::RollingDefrag), Some(PlanRequest::Defragment(options))) => {
                options.members.is_empty() || is_defragmented(shown.evidence())
            }
            _ => false,
        };
        self.done_steps += usize::from(is_step_done);
        self.has_stopped_member |=
            self.action().is_none() && shown.evidence().has_member_in(MemberState::Refused);
    }

    /// Returns whether the finding about free pages must name the same step as the guide.
    pub(crate) fn asks_for_compaction(&self) -> bool {
        self.action() == Some(ActionId::Compact)
    }

    fn action(&self) -> Option<ActionId> {
        Self::STEPS.get(self.done_steps).map(|(action, _)| *action)
    }
}

fn is_defragmented(view: &ClusterView) -> bool {
    view.members.iter().all(|m| share_in_use(m).is_some_and(|share| share > to_share(IN_USE_WARNING)))
}

fn share_in_use(member: &MemberView) -> Option<f64> {
    Some(member.in_use()?.share_of(member.db_size()?))
}
