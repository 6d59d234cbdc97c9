//! What is left of an interrupted rolling restart.

use jiff::Timestamp;

use super::RestartRequest;
use super::checks::skip_reason;
use crate::model::{ClusterView, MemberId};
use crate::ops::engine::outcome::OperationOutcome;
use crate::ops::journal::history::{OperationHistory, PastOperation};
use crate::ops::operations::member::checks::listed;
use crate::ops::plan::PlanRequest;
use crate::ops::plan::builder::PlanError;

pub(in crate::ops) fn is_superseded(
    past: &PastOperation,
    later: &[PastOperation],
    own: &RestartRequest,
) -> bool {
    past.same_cluster(later).filter_map(PastOperation::restart_request).any(|other| {
        own.targets.iter().all(|t| past.has_restarted(t.member) || other.target(t.member).is_some())
    })
}

pub(in crate::ops) fn remaining(
    past: &PastOperation,
    view: &ClusterView,
    request: &RestartRequest,
) -> Result<PlanRequest, PlanError> {
    let request = past.resumed_restart(request);
    if view.member_count() > 0 && request.targets.iter().all(|t| skip_reason(&request, t, view).is_some()) {
        return Err(PlanError::NothingToDo("all its members have been restarted".into()));
    }
    Ok(PlanRequest::Restart(request))
}

impl PastOperation {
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
}

impl OperationHistory {
    /// Returns the start and the rest of the last rolling restart, if it is not done and `wanted` repeats it. After a day, the same command
    /// probably has another purpose.
    pub(crate) fn unfinished_restart(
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
