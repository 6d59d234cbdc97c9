//! The evidence for a plan. The commands and the dashboard both collect it here. No I/O.

use std::path::Path;
use std::sync::Arc;

use super::conditions::{Refusal, WAIT};
use super::planner::PlanInput;
use super::{CheckResult, Plan, PlanRequest, PreflightCheck};
use crate::diagnose::Finding;
use crate::model::ClusterView;
use crate::model::hashes::HashCheck;
use crate::ops::journal::history::{OperationHistory, PastOperation};
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::{LockStatus, OtherOperation};
use crate::ops::operations::snapshot::list::last_snapshot;
use crate::snapshot::{DirectoryError, DirectorySpace, SavedSnapshot};

/// The data that etcdtop has read from the cluster and from this host.
#[derive(Clone, Copy, Debug)]
pub struct EvidenceSources<'a> {
    pub view: &'a Arc<ClusterView>,
    pub findings: &'a [Finding],
    pub cluster_name: &'a str,
    /// See [`Plan::endpoints`].
    pub endpoints: &'a str,
    pub test_key: &'a str,
    pub journal: &'a OperationHistory,
    pub lock: &'a LockStatus,
    /// The running or the last operation of this process.
    pub own_operation: Option<&'a Operation>,
    /// A hash check of this process, which the journal may lack.
    pub hashes: Option<&'a HashCheck>,
    pub snapshot_directory: &'a Path,
    /// The snapshots in that directory, the newest first.
    pub snapshots: &'a [SavedSnapshot],
    /// See [`PlanInput::snapshot_space`].
    pub snapshot_space: Option<&'a Result<DirectorySpace, DirectoryError>>,
}

impl PlanInput {
    /// Copies what plans need, so that all plans of one dialog use the same data.
    pub fn collect(sources: EvidenceSources<'_>) -> Self {
        let EvidenceSources { view, journal, snapshot_directory, .. } = sources;
        let snapshot = last_snapshot(journal, snapshot_directory, sources.snapshots, view.cluster_id);
        let different_data = sources.hashes.into_iter().flat_map(HashCheck::different_members);
        let running = sources.own_operation.filter(|own| own.is_running());
        Self {
            view: Arc::clone(view),
            last_snapshot: snapshot.map(|(at, _)| at),
            last_snapshot_file: snapshot.and_then(|(_, file)| file).map(Path::to_owned),
            snapshot_directory: snapshot_directory.to_owned(),
            snapshot_space: sources.snapshot_space.cloned(),
            findings: sources.findings.to_vec(),
            cluster_name: sources.cluster_name.to_owned(),
            endpoints: sources.endpoints.to_owned(),
            test_key: sources.test_key.to_owned(),
            rates: journal.rates.clone(),
            different_data: different_data.chain(journal.different_data.iter().copied()).collect(),
            own_operation: running.map(|own| Refusal::new(&own.plan.title, WAIT)),
            other_operation: find_other_operation(&sources),
            is_lock_read: *sources.lock != LockStatus::Unknown,
            ..Self::default()
        }
    }
}

fn find_other_operation(sources: &EvidenceSources<'_>) -> Option<Refusal> {
    let own = sources.own_operation.map(|own| &own.plan.id);
    if let Some(other) = OtherOperation::find(sources.journal, sources.lock, own) {
        return Some(other.describe_with_advice(&sources.view.connection));
    }
    // A process locks the journal before it writes its plan. The journal may have been read while this process held the lock.
    let is_last_own = own.is_some() && sources.journal.operations.last().map(|past| &past.plan) == own;
    let holder = sources.journal.lock_holder.as_ref().filter(|_| !is_last_own)?;
    Some(Refusal::new(format!("another etcdtop on this host ({holder})"), WAIT))
}

/// Marks a plan as the rest of `past`. Clusters with the same id share a journal, so `past` may belong to
/// another cluster.
pub(crate) fn mark_resumed(plan: &mut Plan, past: &PastOperation) {
    plan.continues = Some(past.plan.clone());
    plan.consequences.insert(0, "Resumes the interrupted operation with its remaining steps.".into());
    let selector = if plan.endpoints.is_empty() { &plan.cluster_name } else { &plan.endpoints };
    if !past.selector().is_empty() && past.selector() != selector {
        let line = format!(
            "this may be another cluster: it was started on {}, this is {selector}. Resume only if both names mean the same cluster",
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
            "this may be another cluster with the same id: it does not have the data of that time. Resume only if it is the same cluster",
        ));
    }
}
