//! From the request to delete keys to the dialog of its plan. The keys are measured in between.

use super::list;
use super::plan_dialog::{self, CANCELLED};
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::queries::list_rows::ListRow;
use crate::dashboard::state::{Effect, Message, State, ToastKind};
use crate::ops::PlanRequest;
use crate::ops::operations::delete::{DeleteRequest, DeleteSize, DeleteTarget};

const COUNTING: &str = "counting the keys for the plan: any key cancels";

pub(super) fn request_selected(state: &mut State) {
    let selected = state.lists.selected.get(&ListId::Keys);
    if selected.is_some_and(|key| !state.keys.table.rows.iter().any(|row| row.has_key(key))) {
        list::pin_selection(state);
        return state.show_error("the row that you selected is gone: check the new selection");
    }
    if let Some(group) = state.selected_key_group().cloned() {
        request(state, DeleteTarget { key: group.path, is_prefix: group.is_prefix });
    }
}

/// Measures in the background, and then opens the dialog. Says why if that is not possible.
pub fn request(state: &mut State, target: DeleteTarget) {
    if let Err(reason) = target.check() {
        return state.show_error(reason.to_string());
    }
    state.show_toast(ToastKind::Counting, COUNTING.into());
    state.pending.deletion = Some(target.clone());
    state.effects.push(Effect::MeasureDeletion(target));
}

/// Input cancels the request and keeps its usual meaning.
/// So the dialog never takes keys that the user types for something else.
pub(super) fn before_message(state: &mut State, message: &Message) {
    if state.pending.deletion.is_none() {
        return;
    }
    if matches!(message, Message::Key(_) | Message::Paste(_) | Message::Wheel(_) | Message::Click(..)) {
        state.pending.deletion = None;
        state.toasts.current.take_if(|toast| toast.kind == ToastKind::Counting);
        state.show_message(CANCELLED);
    } else if state.toasts.current.as_ref().is_none_or(|toast| toast.kind == ToastKind::Counting) {
        state.show_toast(ToastKind::Counting, COUNTING.into());
    }
}

/// Ends the wait for a measurement. Returns `None` if the user has cancelled it.
fn take_pending(state: &mut State, target: &DeleteTarget) -> Option<DeleteTarget> {
    let target = state.pending.deletion.take_if(|pending| pending == target)?;
    state.toasts.current.take_if(|toast| toast.kind == ToastKind::Counting);
    Some(target)
}

pub(super) fn on_failure(state: &mut State, target: &DeleteTarget, reason: String) {
    if take_pending(state, target).is_some() {
        state.show_error(reason);
    }
}

pub(super) fn on_size(state: &mut State, target: &DeleteTarget, size: DeleteSize) {
    let Some(target) = take_pending(state, target) else { return };
    if state.overlay.is_some() || state.lists.is_editing {
        return state.show_message(CANCELLED);
    }
    let directory = Some(state.session.snapshot_path.clone());
    let request = DeleteRequest { target, size: Some(size), directory, is_resumed: false };
    plan_dialog::open_request(state, PlanRequest::Delete(request), None);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::overlay::Overlay;
    use crate::dashboard::state::update::tests::{press, state_with};
    use crate::dashboard::state::update::update;
    use crate::testing::{delete_request, healthy};

    fn requested() -> State {
        let mut s = state_with(healthy(3));
        s.session.name = "eu".into();
        let target = delete_request(b"jobs/").target;
        request(&mut s, target.clone());
        assert_eq!(std::mem::take(&mut s.effects), [Effect::MeasureDeletion(target)]);
        s
    }

    fn respond(s: &mut State, prefix: &[u8]) {
        let request = delete_request(prefix);
        update(s, Message::DeletionMeasured(request.target, request.size.unwrap()));
    }

    #[test]
    fn dialog_opens_for_the_requested_keys_and_needs_the_name() {
        let mut s = requested();
        respond(&mut s, b"earlier/");
        assert!(s.overlay.is_none());
        respond(&mut s, b"jobs/");
        assert_eq!(press(&mut s, "enter"), []);
        let effects = press(&mut s, "e u enter");
        let [Effect::Start(plan, _)] = &effects[..] else { panic!("{effects:?}") };
        let steps: Vec<&str> = plan.steps.iter().map(|s| (&s.action).into()).collect();
        assert_eq!(steps, ["snapshot", "delete"]);
    }

    #[test]
    fn dialog_does_not_open_after_the_user_went_on() {
        for keys in ["j", "esc", "?", "/ m"] {
            let mut s = requested();
            press(&mut s, keys);
            respond(&mut s, b"jobs/");
            assert!(!matches!(s.overlay, Some(Overlay::Plan(_))), "{keys}");
            assert_eq!((s.overlay.is_some(), s.lists.is_editing), (keys == "?", keys == "/ m"));
        }
    }

    #[test]
    fn read_only_dashboard_measures_nothing() {
        let mut s = state_with(healthy(3));
        s.session.read_only = Some("--read-only".into());
        s.keys.opened = vec![crate::model::keys::KeyGroup::key("job")];
        assert!(press(&mut s, "5 X").is_empty() && s.toasts.current.unwrap().text.starts_with("read-only"));
    }
}
