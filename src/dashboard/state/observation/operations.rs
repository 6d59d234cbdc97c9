//! The operations of the cluster: the running one, the journal, the cluster lock, and what follows an
//! operation.

use jiff::Timestamp;

use crate::dashboard::state::screen::Screen;
use crate::diagnose::FindingKey;
use crate::model::Sentence;
use crate::ops::Plan;
use crate::ops::journal::history::{OperationHistory, PastOperation};
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation};
use crate::poll::PlanProbes;

#[derive(Clone, Debug, Default)]
pub struct OperationsState {
    /// The running operation, or the last one of this session. It runs from the moment of its confirmation.
    pub operation: Option<Operation>,
    /// The operation is confirmed, but its journal is not open yet. It can still be refused.
    pub is_starting: bool,
    pub history: OperationHistory,
    /// The cluster lock had this status when it was read last. Recordings do not contain it.
    pub lock: LockStatus,
    /// Recordings do not contain them.
    pub probes: PlanProbes,
    pub follow_up: OperationFollowUp,
    /// When the user has last closed the result of another tool's defragmentation.
    pub run_closed_at: Option<Timestamp>,
}

/// The dashboard knows this after the last operation, and about the next one.
#[derive(Clone, Debug, Default)]
pub struct OperationFollowUp {
    /// The result is not on the Overview any more: the user has read it, it is a minute old, or a new critical
    /// finding has replaced it.
    pub is_read: bool,
    /// Critical findings that are not new since the end of the operation.
    pub known_findings: Vec<FindingKey>,
    /// A recovery would run this plan now. It is `None` without NOSPACE.
    pub recovery_plan: Option<Box<Plan>>,
}

impl OperationsState {
    pub fn running(&self) -> Option<&Operation> {
        self.operation.as_ref().filter(|o| o.is_running())
    }

    /// Returns the operation that another process runs on this cluster.
    pub fn elsewhere(&self) -> Option<OtherOperation> {
        OtherOperation::find(&self.history, &self.lock, self.operation.as_ref().map(|own| &own.plan.id))
    }

    /// Returns whether an operation of the journal still runs, here or in another etcdtop.
    pub fn is_running(&self, past: &PastOperation) -> bool {
        self.running().is_some_and(|o| o.plan.id == past.plan)
            || self.history.running_elsewhere().is_some_and(|(p, _)| p.plan == past.plan)
    }

    pub(crate) fn describe_outcome(&self, past: &PastOperation) -> Sentence {
        match &past.end {
            Some(end) => end.describe(),
            None if self.is_running(past) => "running".into(),
            None => "interrupted".into(),
        }
    }

    /// Returns the operation that the header shows: the running one on every screen, and the last one until
    /// its result was read.
    pub(crate) fn on_screen(&self, screen: Screen) -> Option<&Operation> {
        let shows_result = screen == Screen::Overview && !self.follow_up.is_read;
        self.operation.as_ref().filter(|o| o.is_running() || shows_result)
    }
}
