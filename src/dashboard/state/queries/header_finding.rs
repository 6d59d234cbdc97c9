//! What rows 2 and 3 show.

use super::operation_progress::shown_defragmentations;
use super::watched_run::WatchedRun;
use crate::advice::next_step::Action;
use crate::dashboard::state::State;
use crate::diagnose::{Finding, FindingKind};
use crate::model::Severity;
use crate::ops::journal::operation::Operation;
use crate::ops::journal::other_operation::OtherOperation;
use crate::ops::table::StepKind;

pub enum HeaderSubject<'a> {
    Finding(&'a Finding),
    OtherOperation(Box<OtherOperation>),
    WatchedRun(WatchedRun),
    OwnOperation(&'a Operation),
    Cluster,
}

pub fn header_subject(state: &State) -> HeaderSubject<'_> {
    let operations = &state.shown.operations;
    if let Some(finding) = explained_finding(state) {
        HeaderSubject::Finding(finding)
    } else if operations.running().is_none()
        && let Some(other) = operations.elsewhere()
    {
        HeaderSubject::OtherOperation(Box::new(other))
    } else if let Some(run) = WatchedRun::on_screen(state) {
        HeaderSubject::WatchedRun(run)
    } else if let Some(operation) = operations.on_screen(state.screen) {
        HeaderSubject::OwnOperation(operation)
    } else {
        HeaderSubject::Cluster
    }
}

pub fn has_deleted_keys(state: &State, operation: &Operation) -> bool {
    let progress = state.shown.progress_of(operation);
    progress.steps.iter().any(|step| step.is_done() && step.action.kind() == StepKind::Delete)
}

/// Returns whether the result of a deletion names the key for a compaction. That key then keeps no revision,
/// because any other number can keep the deleted values.
pub fn offers_full_compaction(state: &State) -> bool {
    let HeaderSubject::OwnOperation(operation) = header_subject(state) else { return false };
    !operation.is_running() && !state.shown.evidence().has_no_space() && has_deleted_keys(state, operation)
}

/// Returns `None` if all findings are notes.
pub fn worst_problem(state: &State) -> Option<&Finding> {
    state.shown.findings().iter().find(|f| f.is_problem() && !is_being_repaired(state, f))
}

/// Returns the finding about an interrupted operation that has steps left.
pub fn interruption(state: &State) -> Option<&Finding> {
    state.shown.findings().iter().find(|f| f.kind == FindingKind::Interrupted && f.is_problem())
}

/// Returns the finding of the header: the worst one, unless the header shows an operation.
pub fn explained_finding(state: &State) -> Option<&Finding> {
    let worst = worst_problem(state)?;
    let operations = &state.shown.operations;
    // The operation of another process cannot go on in an outage, and may have ended unseen.
    if operations.running().is_some()
        || WatchedRun::on_screen(state).is_some()
        || operations.elsewhere().is_some() && state.shown.evidence().outage().is_none()
    {
        return None;
    }
    if operations.on_screen(state.screen).is_some() && !replaces_result(state, worst) {
        return None;
    }
    Some(worst)
}

/// Returns whether a finding replaces the result of an operation in the header.
/// The operation may have removed the cause. Only the next poll shows that, and a signal needs even longer.
fn replaces_result(state: &State, finding: &Finding) -> bool {
    let is_current = finding.parts().iter().any(Finding::is_failure)
        || !has_unpolled_operation(state) && !finding.has_own_times();
    // The db fills again, and there may be only seconds to stop that.
    let is_new_growth = finding.rule().needs_keys && finding.life.is_lasting();
    is_current && (finding.severity == Severity::Critical || is_new_growth)
}

/// Returns whether the findings do not know the result of the operation on screen.
pub fn has_unpolled_operation(state: &State) -> bool {
    let operation = state.shown.operations.on_screen(state.screen);
    operation.is_some_and(|operation| {
        operation.end.as_ref().is_none_or(|(_, at)| state.shown.evidence().at <= *at)
    })
}

/// Returns whether a running defragmentation is this finding or its next step. Its progress then says more.
fn is_being_repaired(state: &State, finding: &Finding) -> bool {
    if finding.is_single_defragmentation() {
        return WatchedRun::on_screen(state).is_some();
    }
    (finding.kind == FindingKind::Fragmentation || finding.next.action() == Some(&Action::Defragment))
        && shown_defragmentations(state)
            .is_some_and(|progress| progress.is_running || has_unpolled_operation(state))
}
