//! Selects and opens contexts of the fleet.

use jiff::Timestamp;

use super::{AGE_STEP, list};
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::{Effect, State};
use crate::model::VerdictKind;
use crate::model::fleet::{ContextRow, ContextStatus};

pub(super) fn on_rows(state: &mut State, rows: Vec<ContextRow>) {
    let Some(fleet) = &mut state.fleet else { return };
    fleet.apply_rows(rows);
    // Until every cluster was polled, the first (worst) row is selected.
    let is_connecting =
        fleet.rows().iter().any(|r| r.status() == ContextStatus::Polled(VerdictKind::Connecting));
    if !is_connecting && !state.lists.selected.contains_key(&ListId::Contexts) {
        list::pin_selection(state);
    }
}

pub(super) fn open(state: &mut State) {
    let Some(row) = state.contexts().selected().cloned() else { return };
    if let Err(reason) = row.summary {
        return state.show_message(reason, true);
    }
    list::pin_selection(state);
    state.effects.push(Effect::OpenContext(row.context));
}

/// Returns when the next age on screen changes. The result is `None` if every cluster responds.
pub(super) fn next_age(state: &State) -> Option<Timestamp> {
    let is_late =
        |r: &&ContextRow| r.summary.as_ref().is_ok_and(|t| t.late(state.shown.display_time).is_some());
    state.fleet.as_ref()?.rows().iter().find(is_late)?;
    state.shown.display_time.checked_add(AGE_STEP).ok()
}

#[cfg(test)]
mod tests;
