//! The Keys screen: results of its queries, and the way from a resource to a key and back.

use super::list;
use crate::dashboard::state::frame::FrameLayout;
use crate::dashboard::state::list::{ListId, RowKey};
use crate::dashboard::state::observation::keys::{KeyQuery, KeysEvent};
use crate::dashboard::state::{Effect, Screen, State};
use crate::ops::Progress;

pub(super) fn on_event(state: &mut State, event: KeysEvent) {
    // New numbers can change the order of the rows.
    if state.shown.keys.counts_of(&state.keys.location()).is_some()
        && !state.lists.selected.contains_key(&ListId::Keys)
    {
        list::select_by(state, ListId::Keys, 0);
    }
    state.shown.keys.apply(event);
}

pub(super) fn toggle_sizes(state: &mut State) {
    if !cancel_sizes(state) {
        state.shown.keys.errors.remove(&KeyQuery::Sizes);
        state.shown.keys.sizes_progress = Some(Progress::Unknown);
        state.effects.push(Effect::ReadSizes);
    }
}

/// Returns whether the sizes were being read.
pub(super) fn cancel_sizes(state: &mut State) -> bool {
    let was_reading = state.shown.keys.sizes_progress.take().is_some();
    if was_reading {
        state.effects.push(Effect::CancelSizes);
    }
    was_reading
}

pub(super) fn open(state: &mut State) {
    if let Some(group) = state.selected_key_group().cloned() {
        state.keys.opened.push(group);
        reset_list(state);
    }
}

/// Goes one level up. Returns false if there is none, or if the filter must be cleared first.
pub(super) fn close(state: &mut State) -> bool {
    if state.screen != Screen::Keys || !state.filter().is_empty() {
        return false;
    }
    let Some(group) = state.keys.opened.pop() else { return false };
    reset_list(state);
    state.lists.selected.insert(ListId::Keys, RowKey::Keys(Some(group)));
    true
}

pub(super) fn close_all(state: &mut State) {
    state.keys.opened.clear();
    reset_list(state);
}

fn reset_list(state: &mut State) {
    list::clear_filter(state);
    state.lists.selected.remove(&ListId::Keys);
    state.shown.keys.details = None;
    state.scroll = 0;
    state.display.frame = FrameLayout::default();
}
