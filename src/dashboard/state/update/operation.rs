//! Follows and stops the running operation, and asks before the program quits.

use jiff::SignedDuration;

use super::{follow_up, replay};
use crate::dashboard::state::message::SnapshotTask;
use crate::dashboard::state::observation::describe_end;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{Effect, Key, KeyCode, State};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::Operation;
use crate::ops::plan::PlanRequest;
use crate::recording::RecordingEntry;

/// The user may have gone on with something else after this time.
const MIN_NOTIFIED: SignedDuration = SignedDuration::from_secs(10);

pub(super) fn on_refusal(state: &mut State, reason: String) {
    if state.shown.operations.is_starting {
        state.pending.quit_when_done = false;
        if matches!(state.overlay, Some(Overlay::ConfirmQuit)) {
            state.overlay = None;
        }
    }
    state.apply(RecordingEntry::Refused(reason.clone()));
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
    let has_ended = matches!(event, OperationEvent::Ended(_));
    state.apply(RecordingEntry::Operation(event));
    if !has_ended {
        return;
    }
    let Some(operation @ Operation { end: Some((end, _)), .. }) = &state.shown.operations.operation else {
        return;
    };
    let line = describe_end(operation, end, state.shown.evidence());
    let took = state.shown.data_time.duration_since(operation.started_at());
    // A failure, a held snapshot and a hash check have their own messages. The header may show the result.
    let needs_message = *end == OperationOutcome::Done
        && operation.held_snapshot().is_none()
        && operation.plan.request != PlanRequest::HashCheck
        && !state.toasts.is_result_visible;
    follow_up::on_end(state);
    // The reply may say that the operation runs or stops.
    state.toasts.remove_reply();
    if state.display.notifies && took > MIN_NOTIFIED {
        state.effects.push(Effect::Notify(line.clone()));
    }
    if needs_message {
        state.show_message(line);
    }
    if state.pending.quit_when_done {
        state.effects.push(Effect::Quit);
    } else {
        state.effects.extend([Effect::ReadJournal, Effect::Snapshots(SnapshotTask::List)]);
    }
}

#[cfg(test)]
pub(super) mod tests;
