//! What is left of an interrupted replacement or rolling restart.

use jiff::Timestamp;

use super::{OperationHistory, PastOperation, PastStep};
use crate::model::{ClusterView, MemberId};
use crate::ops::conditions::membership::listed;
use crate::ops::conditions::restart::skip_reason;
use crate::ops::member_request::{MemberChange, MemberRequest};
use crate::ops::outcome::{OperationOutcome, StepOutcome};
use crate::ops::plan::{PlanRequest, StepAction};
use crate::ops::restart::RestartRequest;

impl PastOperation {
    /// Whether it has promoted the learner with these peer URLs.
    pub fn has_promoted(&self, peer_urls: &[String]) -> bool {
        let promotion = MemberChange::PromoteLearner { peer_urls: peer_urls.to_vec() };
        self.has_done(|action| action.member_change() == Some(&promotion))
    }

    pub(super) fn is_started_replacement(&self) -> bool {
        let may_have_changed_members = |s: &PastStep| {
            s.is_started
                && matches!(s.action, Some(StepAction::Member { .. }))
                && !matches!(s.end, Some(StepOutcome::Failed(_) | StepOutcome::Skipped(_)))
        };
        matches!(self.request, Some(PlanRequest::Member(MemberRequest::Replace { .. })))
            && (self.continues.is_some() || self.steps.iter().any(may_have_changed_members))
    }

    /// None unless it is a replacement or a rolling restart.
    pub(super) fn is_member_operation_superseded(&self, later: &[Self]) -> Option<bool> {
        let mut later = self.same_cluster(later);
        match self.request.as_ref()? {
            PlanRequest::Restart(own) => Some(later.filter_map(Self::restart_request).any(|other| {
                own.targets.iter().all(|t| self.has_restarted(t.member) || other.target(t.member).is_some())
            })),
            PlanRequest::Member(MemberRequest::Replace { member, new, .. }) => {
                let finishes = |later: &Self| match &later.request {
                    Some(PlanRequest::Member(MemberRequest::Replace { member: other, .. }))
                        if other == member =>
                    {
                        true
                    }
                    // The user has chosen another new voter.
                    Some(PlanRequest::Member(
                        MemberRequest::Add { stays_learner: false, .. } | MemberRequest::AddVoter { .. },
                    )) => self.is_started_replacement(),
                    _ => later.has_promoted(&new.peer_urls),
                };
                Some(later.any(|later| later.end == Some(OperationOutcome::Done) && finishes(later)))
            }
            _ => None,
        }
    }

    const fn restart_request(&self) -> Option<&RestartRequest> {
        match &self.request {
            Some(PlanRequest::Restart(request)) => Some(request),
            _ => None,
        }
    }

    fn has_restarted(&self, member: MemberId) -> bool {
        self.has_done(|action| action.restarted_member() == Some(member))
    }

    /// Adds what this operation has done to its request.
    fn resumed_restart(&self, request: &RestartRequest) -> RestartRequest {
        let mut request = request.clone();
        for target in &mut request.targets {
            target.is_done |= self.has_restarted(target.member);
        }
        let started =
            self.steps.iter().filter(|s| s.is_started).filter_map(|s| s.action.as_ref()?.restarted_member());
        request.announced = started.chain(request.announced).find(|member| !self.has_restarted(*member));
        request
    }

    pub(super) fn remaining_restart(
        &self,
        request: &RestartRequest,
        view: &ClusterView,
    ) -> Result<PlanRequest, String> {
        let request = self.resumed_restart(request);
        if view.member_count() > 0 && request.targets.iter().all(|t| skip_reason(&request, t, view).is_some())
        {
            return Err("all its members have been restarted".into());
        }
        Ok(PlanRequest::Restart(request))
    }
}

impl OperationHistory {
    /// The start and the rest of the last rolling restart, if it is not done and `wanted` repeats it. After a day, the same command
    /// probably has another purpose.
    pub fn unfinished_restart(
        &self,
        wanted: &RestartRequest,
        view: &ClusterView,
        selector: &str,
    ) -> Option<(Timestamp, RestartRequest)> {
        let mut of_cluster = self.operations.iter().rev().filter(|past| past.selector() == selector);
        let (past, request) = of_cluster.find_map(|past| Some((past, past.restart_request()?)))?;
        let at = past.at.filter(|at| view.at.duration_since(*at).as_hours() < 24)?;
        let mut rest = past.resumed_restart(request);
        rest.targets.retain(|t| listed(view, t.member).is_some());
        let is_same = rest.goal == wanted.goal && rest.has_members_of(wanted) && wanted.has_members_of(&rest);
        let is_over = match &past.end {
            Some(OperationOutcome::Done) => true,
            // The user stopped it, and restarted the rest by hand. Those restarts must not count for a new change.
            Some(OperationOutcome::StoppedByUser(point)) if !point.is_resumable() => rest
                .targets
                .iter()
                .all(|t| t.is_done || listed(view, t.member).is_some_and(|m| t.restarted_at(m).is_some())),
            _ => false,
        };
        (is_same && !is_over).then_some((at, rest))
    }
}
