//! Makes the plan of a dialog.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use jiff::Timestamp;

use crate::diagnose::Finding;
use crate::diagnose::upgrade::check_restart;
use crate::model::{ClusterView, MemberId};
use crate::ops::conditions::Refusal;
use crate::ops::operation_history::PastOperation;
use crate::ops::plan::{CheckResult, Plan, PlanRequest, PreflightCheck};
use crate::ops::planner::{self, PlanError, PlanInput};
use crate::snapshot::DirectorySpace;

#[derive(Clone, Debug)]
pub struct DialogContext {
    pub view: Arc<ClusterView>,
    pub cluster_name: String,
    /// This text becomes [`Plan::endpoints`].
    pub endpoints: String,
    /// Earlier operations measured these defragmentation speeds, in bytes per second.
    pub rates: BTreeMap<MemberId, f64>,
    pub last_snapshot: Option<Timestamp>,
    /// These members had different data in the last hash check.
    pub different_data: Vec<MemberId>,
    /// The error says why no snapshot can be saved.
    pub snapshot_space: Option<Result<DirectorySpace, String>>,
    pub running_operation: Option<Refusal>,
    pub findings: Vec<Finding>,
    pub is_lock_read: bool,
    pub snapshots: PathBuf,
    pub test_key: String,
    /// The plan resumes this interrupted operation.
    pub continues: Option<PastOperation>,
}

pub(super) fn make_plan(
    request: &PlanRequest,
    context: &DialogContext,
    snapshot_first: bool,
) -> Result<Plan, PlanError> {
    let mut plan = planner::plan(
        request,
        PlanInput {
            view: &context.view,
            cluster_name: &context.cluster_name,
            endpoints: &context.endpoints,
            rates: &context.rates,
            last_snapshot: context.last_snapshot,
            last_snapshot_file: None,
            snapshot_first: snapshot_first.then_some(context.snapshots.as_path()),
            different_data: &context.different_data,
            snapshot_space: context.snapshot_space.as_ref(),
            running_operation: context.running_operation.as_ref(),
            findings: &context.findings,
            is_lock_read: context.is_lock_read,
            test_key: &context.test_key,
            options: context.continues.as_ref().map(|past| &past.options),
        },
    )?;
    if let Some(target) = plan.new_minor_version(&context.view) {
        plan.add_upgrade_checks(&check_restart(&context.view, target, None));
    }
    let Some(past) = &context.continues else { return Ok(plan) };
    let mut plan = Plan { continues: Some(past.plan.clone()), ..plan };
    plan.consequences.insert(0, "Resumes the interrupted operation with its remaining steps.".into());
    let selector = if context.endpoints.is_empty() { &context.cluster_name } else { &context.endpoints };
    if !past.selector().is_empty() && past.selector() != selector {
        plan.checks.push(PreflightCheck::new(
            CheckResult::Warn,
            format!(
                "it was started on {}, this is {selector}: resume only if both names mean the same cluster",
                past.selector()
            ),
        ));
    }
    if past.is_record_missing && matches!(request, PlanRequest::Delete(_)) {
        plan.checks.push(PreflightCheck::new(
            CheckResult::Block,
            "etcdtop cannot prove that this is the same cluster: delete the keys again with a new plan",
        ));
    } else if past.is_record_missing {
        plan.checks.push(PreflightCheck::new(
            CheckResult::Warn,
            "this cluster does not have the data of that time: resume only if it is not another cluster with the same id",
        ));
    }
    Ok(plan)
}
