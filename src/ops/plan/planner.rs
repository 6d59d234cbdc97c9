//! Turns a request into a plan, with preflight checks. No I/O: everything comes from [`PlanInput`].

use super::builder::PlanBuilder;
use super::conditions::{Refusal, diagnose};
use super::{Plan, PlanRequest};
use crate::model::cluster::verdict::proxy_line;
use crate::ops::dispatch;

pub use crate::ops::plan::builder::{PlanError, PlanInput};

/// Makes the plan of a request. A check that blocks it is part of the plan, and not an error.
///
/// # Errors
/// When there is nothing to do, or too little is known of the cluster.
pub fn plan(request: &PlanRequest, input: &PlanInput) -> Result<Plan, PlanError> {
    let Some(cluster) = input.evidence.cluster_id else {
        return Err(Refusal::new("no member has responded yet", diagnose(&input.evidence)).into());
    };
    if let Some(endpoint) = input.evidence.blocking_proxy() {
        return Err(PlanError::Impossible(proxy_line(endpoint).into()));
    }
    if input.evidence.member_count() == 0 {
        return Err(Refusal::new("the member list is unknown", diagnose(&input.evidence)).into());
    }
    let mut builder = PlanBuilder::new(input, cluster, request);
    dispatch::add_steps(&mut builder, request)?;
    builder.role_check();
    builder.hazard_checks();
    builder.own_connection_check();
    Ok(builder.finish())
}

#[cfg(test)]
mod tests;
