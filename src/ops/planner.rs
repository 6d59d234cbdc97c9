//! Turns a request into a plan, with preflight checks. No I/O: everything comes from [`PlanInput`].

use super::dispatch;
use super::plan::{Plan, PlanRequest};
use super::plan_builder::PlanBuilder;
pub use super::plan_builder::{PlanError, PlanInput};
use crate::model::verdict::proxy_line;

/// # Errors
/// When there is nothing to do, or too little is known of the cluster.
pub fn plan(request: &PlanRequest, input: PlanInput<'_>) -> Result<Plan, PlanError> {
    let cluster = input.view.cluster_id.ok_or("no member has responded yet")?;
    if let Some(endpoint) = input.view.blocking_proxy() {
        return Err(PlanError::Impossible(proxy_line(endpoint)));
    }
    if input.view.member_count() == 0 {
        return Err("the member list is unknown".into());
    }
    let mut builder = PlanBuilder::new(input, cluster, request);
    dispatch::add_steps(&mut builder, request)?;
    let view = builder.input.view;
    if let Some(change) = view.alarming_change() {
        builder.warn(format!("{}. First run {}", change.describe(), view.connection.etcdtop("diagnose")));
    }
    Ok(builder.finish())
}
