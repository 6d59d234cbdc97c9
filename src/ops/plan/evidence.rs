//! The evidence for a plan. The commands and the dashboard both collect it here. No I/O.

use super::conditions::{Refusal, wait};
use super::planner::PlanInput;
use super::{CheckResult, Plan, PlanId, PlanRequest, PreflightCheck};
use crate::ops::journal::history::{OperationHistory, PastOperation};
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation};
use crate::ops::operations::snapshot::known::{has_other_cluster, newest_snapshot};
use crate::snapshot::SavedSnapshot;

impl PlanInput {
    /// Adds what earlier operations have measured and saved.
    /// `snapshots` are those in [`Self::snapshot_directory`], the newest first.
    #[must_use]
    pub fn with_history(mut self, journal: &OperationHistory, snapshots: &[SavedSnapshot]) -> Self {
        if let Some(newest) = self.evidence.cluster_id.and_then(|id| newest_snapshot(journal, snapshots, id))
        {
            self.last_snapshot = Some(newest.taken_at);
            self.last_snapshot_file = Some(newest.path.clone());
        }
        // A recording has only the time of the last snapshot in the journal.
        if journal.last_snapshot_file.is_none()
            && journal.last_snapshot > self.last_snapshot
            && !has_other_cluster(snapshots)
        {
            (self.last_snapshot, self.last_snapshot_file) = (journal.last_snapshot, None);
        }
        self.defragmentations.journal.clone_from(&journal.defragmentations);
        self.different_data.extend(&journal.different_data);
        self
    }

    /// Adds the operations that run now. `own` is the running or the last operation of this process.
    #[must_use]
    pub fn with_running_operations(
        mut self,
        journal: &OperationHistory,
        lock: &LockStatus,
        own: Option<&Operation>,
    ) -> Self {
        if let Some(own) = own
            && own.is_running()
        {
            self.own_operation = Some(Refusal::new(&own.plan.title, wait()));
        }
        let own_plan = own.map(|own| &own.plan.id);
        self.other_operation = match OtherOperation::find(journal, lock, own_plan) {
            Some(other) => Some(other.describe_with_advice(&self.evidence.connection)),
            None => other_journal_writer(journal, own_plan),
        };
        self.is_lock_read = *lock != LockStatus::Unknown;
        self
    }
}

/// Finds a process that has locked the journal and has not written its plan yet.
fn other_journal_writer(journal: &OperationHistory, own: Option<&PlanId>) -> Option<Refusal> {
    let holder = journal.lock_holder.as_ref()?;
    // The journal may have been read while this process held the lock.
    if journal.operations.last().is_some_and(|last| Some(&last.plan) == own) {
        return None;
    }
    Some(Refusal::new(format!("another etcdtop on this host ({holder})"), wait()))
}

/// Marks a plan as the rest of `past`. Clusters with the same id share a journal, so `past` may belong to
/// another cluster.
pub(crate) fn mark_resumed(plan: &mut Plan, past: &PastOperation) {
    plan.continues = Some(past.plan.clone());
    plan.consequences.insert(0, "Resumes the operation with its remaining steps.".into());
    let selector = if plan.endpoints.is_empty() { &plan.cluster_name } else { &plan.endpoints };
    if !past.selector().is_empty() && past.selector() != selector {
        let line = format!(
            "this may be another cluster: it was started on {}, this is {selector}. Resume only if both \
             names mean the same cluster",
            past.selector()
        );
        plan.checks.push(PreflightCheck::new(CheckResult::Warn, line));
    }
    if (past.is_record_missing || past.record.is_none()) && matches!(plan.request, PlanRequest::Delete(_)) {
        plan.checks.push(PreflightCheck::new(
            CheckResult::Block,
            "etcdtop cannot prove that this is the same cluster: delete the keys again with a new plan",
        ));
    } else if past.is_record_missing {
        plan.checks.push(PreflightCheck::new(
            CheckResult::Warn,
            "this may be another cluster with the same id: it does not have the data of that time. Resume \
             only if it is the same cluster",
        ));
    }
}
