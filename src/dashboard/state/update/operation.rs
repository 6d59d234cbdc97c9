//! Follows and stops the running operation, and asks before the program quits.

use jiff::SignedDuration;

use super::{follow_up, replay, view};
use crate::dashboard::state::message::SnapshotTask;
use crate::dashboard::state::observation::operations::OperationFollowUp;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{Effect, Key, KeyCode, State};
use crate::model::cluster::event::EventKind;
use crate::model::{Severity, sentence};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::PlanRequest;

/// The user may have gone on with something else after this time.
const MIN_NOTIFIED: SignedDuration = SignedDuration::from_secs(10);

/// The engine has started the plan. An earlier request to stop still holds.
pub(super) fn on_start(state: &mut State, operation: Operation) {
    let changes = &mut state.shown.operations;
    let was_stopped = std::mem::take(&mut changes.is_starting)
        && changes.operation.as_ref().is_some_and(|starting| starting.is_stopping);
    changes.operation = Some(Operation { is_stopping: operation.is_stopping || was_stopped, ..operation });
    changes.follow_up = OperationFollowUp::default();
}

pub(super) fn on_refusal(state: &mut State, reason: String) {
    if std::mem::take(&mut state.shown.operations.is_starting) {
        state.shown.operations.operation = None;
        state.pending.quit_when_done = false;
        if matches!(state.overlay, Some(Overlay::ConfirmQuit)) {
            state.overlay = None;
        }
    }
    state.shown.add_event(Severity::Warning, EventKind::Operation, format!("refused: {reason}"));
    state.show_error(reason);
}

/// Stops the running operation after its current step.
pub(super) fn stop(state: &mut State) {
    replay::back_to_live(state);
    let Some(operation) = state.shown.operations.operation.as_mut().filter(|o| o.is_running()) else {
        return;
    };
    operation.is_stopping = true;
    let text = format!("stops {}", operation.safe_point());
    state.show_message(text);
    state.effects.push(Effect::StopOperation);
}

/// Quits at once. While an operation runs, asks what should happen to it.
pub(super) fn quit(state: &mut State) {
    if state.running_now().is_none() {
        state.effects.push(Effect::Quit);
    } else {
        // The question is about the operation that runs now.
        replay::back_to_live(state);
        state.overlay = Some(Overlay::ConfirmQuit);
    }
}

/// Handles a key in the quit dialog. Only `x` and `w` quit, because the user may still hold the key that
/// opened the dialog. Pasted text does not quit.
pub(super) fn on_quit_key(state: &mut State, key: Key) {
    state.overlay = None;
    let [stops, lets_it_run] = ['x', 'w'].map(|c| key == Key::plain(KeyCode::Char(c)) && !state.is_paste);
    // "Stay" also cancels an earlier choice to quit.
    state.pending.quit_when_done = stops || lets_it_run;
    if !state.pending.quit_when_done {
        return;
    }
    if state.shown.operations.running().is_none() {
        state.effects.push(Effect::Quit);
    } else if stops {
        stop(state);
    } else {
        state.show_message("quits when the operation has finished");
    }
}

pub(super) fn on_event(state: &mut State, event: OperationEvent) {
    let hashes = event.hashes().cloned();
    let has_ended = matches!(event, OperationEvent::Ended(_));
    let Some(operation) = &mut state.shown.operations.operation else { return };
    operation.apply(event, state.shown.data_time);
    if let Some(comparison) = hashes {
        return view::on_hash_check(state, comparison);
    }
    if !has_ended {
        return;
    }
    let Some((end, _)) = operation.end.clone() else { return };
    let line = sentence!("{}: {}", &operation.plan.title, end.describe())
        .with_short_names(state.shown.diagnosis.evidence())
        .to_string();
    let loss = operation.held_snapshot().map(|held| held.loss);
    let took = state.shown.data_time.duration_since(operation.started_at());
    let is_hash_check = operation.plan.request == PlanRequest::HashCheck;
    if operation.plan.steps.iter().any(|step| step.action.changes_cluster()) {
        // Keys or revisions may be gone.
        state.shown.keys.sizes = None;
    }
    follow_up::on_end(state);
    // The reply may say that the operation runs or stops.
    state.toasts.remove_reply();
    if state.display.notifies && took > MIN_NOTIFIED {
        state.effects.push(Effect::Notify(line.clone()));
    }
    if end != OperationOutcome::Done {
        state.announce(end.severity(), EventKind::Operation, line);
    } else if let Some(loss) = loss {
        state.shown.add_event(Severity::Note, EventKind::Operation, line);
        state.announce(Severity::Warning, EventKind::Operation, format!("a snapshot is held: {loss}"));
    } else if is_hash_check || state.toasts.is_result_visible {
        // The header has the result, and a hash check has its own message. Both say more than "done".
        state.shown.add_event(Severity::Note, EventKind::Operation, line);
    } else {
        state.announce(Severity::Note, EventKind::Operation, line);
    }
    if state.pending.quit_when_done {
        state.effects.push(Effect::Quit);
    } else {
        state.effects.extend([Effect::ReadJournal, Effect::Snapshots(SnapshotTask::List)]);
    }
}

#[cfg(test)]
pub(super) mod tests;
