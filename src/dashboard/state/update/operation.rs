//! Opens the dialogs of operations, starts and stops them, and asks before the program is left.

use std::sync::Arc;

use jiff::SignedDuration;

use super::{follow_up, interrupted, replay, view};
use crate::dashboard::state::dashboard_state::OperationFollowUp;
use crate::dashboard::state::dialog::{DialogContext, DialogResult, PlanDialog, revisions_to_keep};
use crate::dashboard::state::message::SnapshotTask;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Effect, Key, KeyCode, State};
use crate::model::event::EventKind;
use crate::model::hashes::HashCheck;
use crate::model::{ClusterView, Role, Severity};
use crate::ops::journal::OperationOutcome;
use crate::ops::operation::Operation;
use crate::ops::plan::{DefragOptions, KeepRevisions, PlanRequest, VerifyLevel};
use crate::ops::{OperationEvent, Plan, last_snapshot};

/// The user may have gone on with something else after this time.
const MIN_NOTIFIED: SignedDuration = SignedDuration::from_secs(10);

pub(super) fn open(state: &mut State, id: ActionId) {
    // The plan needs the newest view, not the one of a paused display.
    let view = state.newest();
    let selected = state.members().selected().and_then(|m| view.member(m.id?));
    let selected = selected.and_then(|m| Some((m.role, m.id?)));
    let operations = &state.operations;
    let (history, folder) = (&operations.history, operations.snapshot_path.clone());
    let request = match (id, selected) {
        (ActionId::Compact, _) => Ok(PlanRequest::Compact(KeepRevisions::Last(revisions_to_keep(&view)))),
        (ActionId::Defragment | ActionId::MoveLeader, None) => Err("no member is selected"),
        (ActionId::Defragment, Some((Role::Learner, _))) => Err("etcd does not defragment learners"),
        (ActionId::Defragment, Some((_, member))) => {
            Ok(PlanRequest::Defragment(DefragOptions { members: vec![member], ..DefragOptions::default() }))
        }
        (ActionId::RollingDefrag, _) => Ok(PlanRequest::Defragment(DefragOptions::default())),
        (ActionId::Snapshot, _) => {
            Ok(PlanRequest::Snapshot { member: None, folder, name: None, verify: VerifyLevel::Full })
        }
        (ActionId::Disarm, _) => Ok(PlanRequest::Disarm),
        (ActionId::HashCheck, _) => Ok(PlanRequest::HashCheck),
        (ActionId::MoveLeader, Some((Role::Leader, _))) => {
            Err("it is already the leader: select another member")
        }
        (ActionId::MoveLeader, Some((Role::Learner, _))) => {
            Err("a learner has no vote and cannot be the leader")
        }
        (ActionId::MoveLeader, Some((_, to))) => Ok(PlanRequest::MoveLeader { to }),
        (ActionId::Resume, _) => match interrupted::remaining_request(history, &view) {
            Some(Ok(rest)) => Ok(rest),
            Some(Err(reason)) => {
                return state.show_message(format!("nothing left to resume: {reason}"), false);
            }
            None => Err("there is no interrupted operation"),
        },
        (ActionId::Recover, _) => {
            Ok(PlanRequest::RecoverNoSpace { folder: Some(folder), keep: revisions_to_keep(&view) })
        }
        _ => return,
    };
    let context = dialog_context(state, id, view);
    match request.map_err(str::to_owned).and_then(|r| PlanDialog::open(r, context)) {
        Ok(dialog) => state.overlay = Some(Overlay::Plan(Box::new(dialog))),
        Err(reason) => state.show_message(reason, true),
    }
}

/// What a recovery from NOSPACE would do now.
pub(super) fn recovery_plan(state: &State) -> Option<Plan> {
    let (folder, view) = (Some(state.operations.snapshot_path.clone()), state.newest());
    let request = PlanRequest::RecoverNoSpace { folder, keep: revisions_to_keep(&view) };
    let context = dialog_context(state, ActionId::Recover, view);
    PlanDialog::open(request, context).ok().map(|dialog| dialog.plan)
}

fn dialog_context(state: &State, id: ActionId, view: Arc<ClusterView>) -> DialogContext {
    let operations = &state.operations;
    let history = &operations.history;
    let (saved, cluster_id) = (state.snapshot_folder.saved(), state.view.cluster_id);
    let hashes = state.hashes.as_ref();
    DialogContext {
        view,
        cluster_name: state.access.name.clone(),
        rates: history.rates.clone(),
        last_snapshot: last_snapshot(history, &operations.snapshot_path, saved, cluster_id),
        different_data: hashes.map_or_else(|| history.different_data.clone(), HashCheck::different_members),
        busy: operations.running().map(|o| o.plan.title.clone()).or_else(|| {
            // A snapshot may run at the same time.
            let (past, holder) = history.running_elsewhere().filter(|_| id != ActionId::Snapshot)?;
            Some(format!("{}, in another etcdtop ({holder})", past.title))
        }),
        snapshots: operations.snapshot_path.clone(),
        place: state.snapshot_folder.free_space.clone(),
        proof_key: operations.proof_key.clone(),
        continues: history.resumable_operation().filter(|_| id == ActionId::Resume).cloned(),
    }
}

/// The answer to Esc and "Cancel" in a dialog.
pub(super) const CANCELLED: &str = "cancelled: nothing was changed";

pub(super) fn on_dialog_key(state: &mut State, key: Key) {
    let Some(Overlay::Plan(dialog)) = &mut state.overlay else { return };
    match dialog.key(key, state.is_paste, state.wall_time) {
        DialogResult::Open => {}
        DialogResult::Close => {
            state.overlay = None;
            state.show_message(CANCELLED, false);
        }
        DialogResult::Refused(reason) => state.show_message(reason, true),
        DialogResult::Confirmed => {
            let (plan, typed) = (dialog.plan.clone(), dialog.typed.value().to_owned());
            state.overlay = None;
            let operations = &mut state.operations;
            operations.operation = Some(Operation::new(plan.clone(), state.data_time));
            (operations.is_starting, operations.quit_when_done) = (true, false);
            operations.follow_up = OperationFollowUp::default();
            state.effects.push(Effect::Start(Box::new(plan), typed));
        }
    }
}

/// The engine has started the plan. An earlier request to stop still holds.
pub(super) fn on_start(state: &mut State, operation: Operation) {
    let changes = &mut state.operations;
    let was_stopped = std::mem::take(&mut changes.is_starting)
        && changes.operation.as_ref().is_some_and(|starting| starting.is_stopping);
    changes.operation = Some(Operation { is_stopping: operation.is_stopping || was_stopped, ..operation });
    changes.follow_up = OperationFollowUp::default();
}

pub(super) fn on_refusal(state: &mut State, reason: String) {
    if std::mem::take(&mut state.operations.is_starting) {
        (state.operations.operation, state.operations.quit_when_done) = (None, false);
        if matches!(state.overlay, Some(Overlay::ConfirmQuit)) {
            state.overlay = None;
        }
    }
    state.add_event(Severity::Warning, EventKind::Operation, format!("refused: {reason}"));
    state.show_message(reason, true);
}

/// Stops the running operation after its current step.
pub(super) fn stop(state: &mut State) {
    replay::back_to_live(state);
    let Some(operation) = state.operations.operation.as_mut().filter(|o| o.is_running()) else { return };
    operation.is_stopping = true;
    let text = format!("stops {}", operation.safe_point());
    state.show_message(text, false);
    state.effects.push(Effect::StopOperation);
}

/// Quits at once. While an operation runs, asks what should happen to it.
pub(super) fn quit(state: &mut State) {
    if state.running_now().is_none() {
        state.effects.push(Effect::Quit);
    } else {
        // The question is about the operation of now.
        replay::back_to_live(state);
        state.overlay = Some(Overlay::ConfirmQuit);
    }
}

/// Handles a key in the quit dialog. Only `x` and `w` quit, because the user may still hold the key that opened the
/// dialog. Pasted text does not quit.
pub(super) fn on_quit_key(state: &mut State, key: Key) {
    state.overlay = None;
    let [stops, lets_it_run] = ['x', 'w'].map(|c| key == Key::plain(KeyCode::Char(c)) && !state.is_paste);
    // "Stay" also cancels an earlier choice to quit.
    state.operations.quit_when_done = stops || lets_it_run;
    if !state.operations.quit_when_done {
        return;
    }
    if state.operations.running().is_none() {
        state.effects.push(Effect::Quit);
    } else if stops {
        stop(state);
    } else {
        state.show_message("quits when the operation has finished", false);
    }
}

pub(super) fn on_event(state: &mut State, event: OperationEvent) {
    let hashes = event.hashes().cloned();
    let has_ended = matches!(event, OperationEvent::Ended(_));
    let Some(operation) = &mut state.operations.operation else { return };
    operation.apply(event, state.data_time);
    if let Some(comparison) = hashes {
        return view::on_hash_check(state, Ok(comparison));
    }
    let Some((end, _)) = operation.end.as_ref().filter(|_| has_ended) else { return };
    let line = format!("{}: {end}", operation.plan.title);
    let (end, took) = (end.clone(), state.data_time.duration_since(operation.started_at()));
    let is_hash_check = operation.plan.request == PlanRequest::HashCheck;
    follow_up::on_end(state);
    if state.notifies && took > MIN_NOTIFIED {
        state.effects.push(Effect::Notify(line.clone()));
    }
    if end != OperationOutcome::Done {
        state.announce(Severity::Warning, EventKind::Operation, line);
    } else if is_hash_check {
        // The result of the check stays at the bottom. It says more than "done".
        state.add_event(Severity::Note, EventKind::Operation, line);
    } else {
        state.announce(Severity::Note, EventKind::Operation, line);
    }
    if state.operations.quit_when_done {
        state.effects.push(Effect::Quit);
    } else {
        state.effects.extend([Effect::ReadJournal, Effect::Snapshots(SnapshotTask::List)]);
    }
}

#[cfg(test)]
#[path = "operation_tests.rs"]
pub(super) mod tests;
