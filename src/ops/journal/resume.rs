//! Which operation can be resumed, and what is left of it.

use super::history::{OperationHistory, PastOperation};
use crate::model::ClusterView;
use crate::ops::dispatch;
use crate::ops::outcome::OperationOutcome;
use crate::ops::outcome::StopReason;
use crate::ops::plan::PlanRequest;
use crate::ops::plan::builder::PlanError;

impl PastOperation {
    /// Returns whether a later operation resumed this one and was interrupted or stopped itself.
    fn is_abandoned(&self, later: &[Self]) -> bool {
        later.iter().any(|later| {
            later.continues.as_ref() == Some(&self.plan)
                && matches!(later.end, None | Some(OperationOutcome::StoppedByUser(_)))
        })
    }

    /// Returns whether it can be resumed after the `later` operations.
    pub(super) fn is_open(&self, later: &[Self]) -> bool {
        self.is_resumable() && !self.is_abandoned(later) && !dispatch::is_superseded(self, later)
    }

    /// Returns whether it ended although no user decided that: it was killed, or stopped because its terminal
    /// or host went away.
    pub(in crate::ops) fn is_resumable(&self) -> bool {
        match &self.end {
            None => true,
            Some(OperationOutcome::Done) => false,
            // However it ended, the cluster may lack a voter now.
            Some(_) if self.is_started_replacement() => true,
            Some(OperationOutcome::StoppedByUser(point)) => {
                point.cause == StopReason::ProgramEnds
                    && self.request.as_ref().is_none_or(|r| r.properties().can_resume)
            }
            Some(_) => false,
        }
    }
}

impl OperationHistory {
    /// Returns the last operation that was interrupted, unless later ones did the rest, or a user resumed and
    /// then stopped it.
    pub fn resumable_operation(&self) -> Option<&PastOperation> {
        let mut open = Vec::new();
        for (at, past) in self.operations.iter().enumerate().rev() {
            if past.is_open(&self.operations[at + 1..]) {
                open.push(past);
            }
        }
        // A performance check must not hide an operation that has steps left.
        open.into_iter().min_by_key(|past| past.is_perf_check())
    }

    /// Returns the interrupted operation. Without one, returns the last defragmentation if it was stopped.
    /// A stop is a decision of the user, so it gives no finding and no warning.
    pub fn operation_to_resume(&self) -> Option<&PastOperation> {
        if let Some(interrupted) = self.resumable_operation() {
            return Some(interrupted);
        }
        let at = self
            .operations
            .iter()
            .rposition(|past| matches!(past.request, Some(PlanRequest::Defragment(_))))?;
        let last = &self.operations[at];
        let is_stopped = matches!(last.end, Some(OperationOutcome::StoppedByUser(_)));
        if !is_stopped || dispatch::is_superseded(last, &self.operations[at + 1..]) {
            return None;
        }
        Some(last)
    }

    /// Returns what is left to do of an operation.
    pub fn remaining_request(
        &self,
        past: &PastOperation,
        view: &ClusterView,
    ) -> Result<PlanRequest, PlanError> {
        let at = self.operations.iter().position(|p| p.plan == past.plan);
        let later = at.map_or(&[][..], |at| &self.operations[at + 1..]);
        dispatch::remaining_request(past, later, view)
    }
}
