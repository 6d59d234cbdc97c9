//! After an operation: how long its result stays on screen, and the plan for NOSPACE.

use std::time::Duration;

use super::plan_dialog::recovery_plan;
use crate::dashboard::state::State;
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::diagnose::{Finding, FindingKey};
use crate::model::units::time_between;
use crate::model::{Severity, VerdictKind};
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::Operation;
use crate::ops::table::StepKind;

/// After this time, a result is only an event.
const RESULT_TIME: Duration = Duration::from_secs(60);

pub(super) fn on_end(state: &mut State) {
    state.shown.operations.follow_up.known_findings =
        critical_findings(state).map(|f| f.key.clone()).collect();
}

fn critical_findings(state: &State) -> impl Iterator<Item = &Finding> {
    state.shown.findings().iter().flat_map(Finding::parts).filter(|f| f.severity == Severity::Critical)
}

/// A failure is new for each member. Any other finding is new only once for its rule.
fn is_known(f: &Finding, known: &[FindingKey]) -> bool {
    if f.is_failure() { known.contains(&f.key) } else { known.iter().any(|old| old.rule == f.key.rule) }
}

/// The state has the findings and the verdict of a new view.
pub(super) fn on_view(state: &mut State) {
    let is_running = state.shown.operations.running().is_some();
    let critical: Vec<_> = critical_findings(state).map(|f| f.key.clone()).collect();
    let known = &state.shown.operations.follow_up.known_findings;
    let is_outdated = has_old_result(state)
        || has_newer_run(state)
        || has_failed_recovery(state)
        || critical_findings(state).any(|f| !is_known(f, known));
    let follow_up = &mut state.shown.operations.follow_up;
    if !is_running {
        // An old success must not cover a new outage.
        follow_up.is_read |= is_outdated;
        follow_up.known_findings.retain(|key| critical.contains(key));
    }
    // A replay and read-only mode get the plan too, because it explains the steps.
    let needs_recovery = !is_running && state.shown.verdict().kind == VerdictKind::ReadOnly;
    let plan = if needs_recovery { recovery_plan(state) } else { None };
    state.shown.operations.follow_up.recovery_plan = plan.map(Box::new);
}

fn has_old_result(state: &State) -> bool {
    let end = state.shown.operations.operation.as_ref().and_then(|operation| operation.end.as_ref());
    end.is_some_and(|(_, at)| time_between(*at, state.shown.evidence().at) >= RESULT_TIME)
}

/// Returns whether the last operation was a recovery that has succeeded, and NOSPACE is back.
/// No poll may have been without it.
fn has_failed_recovery(state: &State) -> bool {
    let Some(own @ Operation { end: Some((OperationOutcome::Done, _)), .. }) =
        &state.shown.operations.operation
    else {
        return false;
    };
    own.plan.has_step(StepKind::Disarm)
        && state.shown.history().time_since_failed_recovery(state.shown.evidence()).is_some()
}

/// Returns whether another tool has started to defragment since our last operation has succeeded.
fn has_newer_run(state: &State) -> bool {
    let Some(Operation { end: Some((OperationOutcome::Done, ended_at)), .. }) =
        &state.shown.operations.operation
    else {
        return false;
    };
    WatchedRun::find(&state.shown).is_some_and(|run| run.started_at > *ended_at)
}

#[cfg(test)]
mod tests;
