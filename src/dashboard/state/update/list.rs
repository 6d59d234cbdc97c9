//! Selects, sorts and copies the rows of a list.

use std::time::Duration;

use crate::dashboard::state::dashboard_state::DetailsPage;
use crate::dashboard::state::list::{ListId, RowKey, SortColumn};
use crate::dashboard::state::queries::list_rows::ListRow;
use crate::dashboard::state::{ActionId, Effect, Screen, State};
use crate::diagnose::Finding;
use crate::model::keys::KeyGroup;
use crate::model::units::time_between;
use crate::model::{MemberId, Severity};
use crate::ops::journal::operation::Operation;

/// For this time after the user has selected a member, an incident does not move the selection.
const SELECTION_AGE: Duration = Duration::from_mins(5);

/// Returns whether another row is selected now.
pub(super) fn select_by(state: &mut State, list: ListId, rows: i16) -> bool {
    let shown = state.list(list);
    if !shown.has_selection && rows == 0 {
        return false;
    }
    // Without a selection, one step down selects the first row.
    let rows = if shown.has_selection { rows } else { rows.saturating_sub(1) };
    let from = shown.position;
    let had_selection = shown.has_selection;
    let to = from.saturating_add_signed(rows.into()).min(shown.rows.len().saturating_sub(1));
    if let Some(key) = shown.rows.get(to).and_then(|row| row.key()) {
        state.lists.selected.insert(list, key);
    }
    to != from || !had_selection
}

/// Keeps the selection on the member that was selected before a new view, and says so if that member is gone.
pub(super) fn follow_member(state: &mut State, id: MemberId, name: &str) {
    let is_gone = state.shown.evidence().member(id).is_none();
    if is_gone || is_other_selected(state, id) {
        state.lists.selected.insert(ListId::Members, RowKey::Member(id));
    }
    if is_gone {
        let key = state.keymap.first(ActionId::NextMember);
        state.show_message(format!(
            "{name} has left the cluster, so no member is selected: {key} selects one"
        ));
    } else if is_other_selected(state, id) && !state.lists.is_editing {
        state.lists.filters.remove(&ListId::Members);
        state.show_error(format!("{name} does not match the filter any more, so the filter was cleared"));
    }
}

fn is_other_selected(state: &State, id: MemberId) -> bool {
    state.members().selected().is_some_and(|m| m.id != Some(id))
}

/// Also clears the filter, which may hide the member.
pub(super) fn select_member(state: &mut State, key: RowKey) {
    state.lists.filters.remove(&ListId::Members);
    state.lists.selected.insert(ListId::Members, key);
}

pub(super) fn selected_member(state: &State) -> Option<MemberId> {
    state.members().selected()?.id
}

/// Selects a member once, when it starts to fail. Without a failure, the selection follows a rolling
/// defragmentation. The selection stays while the user works with it.
pub(super) fn select_important_member(state: &mut State) {
    if state.mode.can_return_to_live() {
        return;
    }
    let findings = state.shown.findings().iter().flat_map(Finding::parts);
    let critical = findings.filter(|f| f.severity == Severity::Critical);
    let failing: Vec<_> = critical.filter_map(|f| f.key.member).collect();
    let before = std::mem::replace(&mut state.lists.failing_members, failing.clone());
    let working = state.shown.operations.running().and_then(Operation::defragmented_member);
    let Some(new) = failing.iter().find(|id| !before.contains(id)).or(working.as_ref()) else { return };
    let is_in_use = state.overlay.is_some()
        || state.charts.evidence.is_some()
        || matches!(state.screen, Screen::Members | Screen::Internals | Screen::Host)
        || !state.lists.filter(ListId::Members).is_empty()
        || state.lists.member_selected_at.is_some_and(|at| time_between(at, state.wall_time) < SELECTION_AGE);
    if !is_in_use && !selected_member(state).is_some_and(|id| failing.contains(&id)) {
        state.lists.selected.insert(ListId::Members, RowKey::Member(*new));
    }
}

/// Keeps the selection on its row when the order of the rows changes.
pub(super) fn pin_selection(state: &mut State) {
    select_by(state, state.screen.list(), 0);
}

pub(super) fn clear_filter(state: &mut State) {
    state.lists.filters.remove(&state.screen.list());
    state.lists.is_editing = false;
}

/// The default order follows after the last column.
pub(super) fn sort_by_next_column(state: &mut State) {
    let columns = state.screen.sort_columns();
    let next = columns.iter().position(|c| Some(*c) == state.sort_column()).map_or(0, |at| at + 1);
    sort_by(state, columns.get(next).copied());
}

pub(super) fn sort_by(state: &mut State, column: Option<SortColumn>) {
    if state.screen == Screen::Load {
        // The user looks for the top client.
        state.lists.selected.remove(&ListId::Clients);
    } else {
        pin_selection(state);
    }
    if let Some(column) = column {
        state.lists.sorted_by.insert(state.screen, column);
        state.show_message(format!("sorted by {column}"));
    } else {
        state.lists.sorted_by.remove(&state.screen);
        state.show_message("default order");
    }
}

pub(super) fn copy(state: &mut State) {
    let text = match (&state.details, state.screen.list()) {
        (Some(DetailsPage::Member(_)), _) => state.members().selected().map(ListRow::clipboard_text),
        (Some(DetailsPage::LogRow(row)), _) => Some(row.clipboard_text()),
        (Some(DetailsPage::Client(client)), _) => Some(client.clipboard_text()),
        (_, ListId::Snapshots) => state.selected_snapshot().map(ListRow::clipboard_text),
        (_, ListId::Keys) => state.selected_key_group().map(KeyGroup::shell_quoted),
        (_, list) => state.list(list).selected().map(ListRow::clipboard_text),
    };
    let Some(text) = text else { return state.show_error("nothing is selected") };
    state.show_message(format!("copied if the terminal allows it: {text}"));
    state.effects.push(Effect::Copy(text));
}
