//! Turns a request into a plan, with preflight checks. No I/O: everything comes from [`PlanInput`].

use super::conditions::{Refusal, diagnose};
use super::dispatch;
use super::plan::{Plan, PlanRequest};
use super::plan_builder::PlanBuilder;
pub use super::plan_builder::{PlanError, PlanInput};
use crate::model::verdict::proxy_line;

/// # Errors
/// When there is nothing to do, or too little is known of the cluster.
pub fn plan(request: &PlanRequest, input: PlanInput<'_>) -> Result<Plan, PlanError> {
    let cluster = input
        .view
        .cluster_id
        .ok_or_else(|| Refusal::new("no member has responded yet", diagnose(input.view)))?;
    if let Some(endpoint) = input.view.blocking_proxy() {
        return Err(PlanError::Impossible(proxy_line(endpoint)));
    }
    if input.view.member_count() == 0 {
        return Err(Refusal::new("the member list is unknown", diagnose(input.view)).into());
    }
    let mut builder = PlanBuilder::new(input, cluster, request);
    dispatch::add_steps(&mut builder, request)?;
    builder.hazard_checks();
    builder.own_connection_check();
    Ok(builder.finish())
}
