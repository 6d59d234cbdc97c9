//! An interrupted operation from the journal, and how to resume it.

use crate::dashboard::state::State;
use crate::dashboard::state::update::plan_dialog::resume_obstacle;
use crate::diagnose::notices::{self, RemainingSteps};
use crate::diagnose::{Finding, RuleId};
use crate::model::cluster::event::EventKind;
use crate::model::{Severity, sentence};
use crate::ops::journal::history::OperationHistory;

pub(crate) fn on_history(state: &mut State, history: OperationHistory) {
    for part in &history.removed_parts {
        let line = format!("removed the partial file {part} of an interrupted snapshot");
        state.announce(Severity::Note, EventKind::Operation, line);
    }
    state.shown.operations.history = history;
    update_finding(state);
}

/// Adds or removes the finding about the interrupted operation.
pub(super) fn update_finding(state: &mut State) {
    state.shown.findings.retain(|f| f.key.rule != RuleId::Interrupted);
    if let Some(finding) = finding(state) {
        let at = state.shown.findings.partition_point(|f| f.severity >= finding.severity);
        state.shown.findings.insert(at, finding);
    }
}

fn finding(state: &State) -> Option<Finding> {
    let history = &state.shown.operations.history;
    if state.shown.operations.running().is_some() || history.running_elsewhere().is_some() {
        return None;
    }
    let open = history.resumable_operation()?;
    let remaining = match history.remaining_request(open, &state.shown.view) {
        Ok(request) => RemainingSteps::Resumable {
            may_be_of_other_cluster: open.is_record_missing,
            obstacle: resume_obstacle(state, request, open),
        },
        Err(reason) if open.request.is_none() => RemainingSteps::Unknown(reason.to_string()),
        Err(reason) => RemainingSteps::None(reason.to_string()),
    };
    let line = sentence!("{} was interrupted {}", &open.title, open.describe_position());
    Some(notices::interrupted(open.plan.to_string(), line.with_short_names(&state.shown.view), &remaining))
}
