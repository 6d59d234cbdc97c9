//! Clicks on the areas of the last frame.

use ratatui::layout::Position;

use super::{list, perform, replay};
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::{ActionId, State};
use crate::model::units::time_between;

pub(super) fn on_click(state: &mut State, x: u16, y: u16) {
    // A window takes keys only, so a click never confirms a plan.
    if state.overlay.is_some() {
        return;
    }
    let found = state.display.frame.targets.iter().find(|(area, _)| area.contains(Position { x, y }));
    let Some((area, target)) = found.cloned() else { return };
    state.lists.is_editing = false;
    match target {
        ClickTarget::Action(id) => perform(state, id),
        ClickTarget::Heading(column) => {
            list::sort_by(state, (state.sort_column() != Some(column)).then_some(column));
        }
        ClickTarget::Row(key) => {
            let list = state.screen.list();
            let was_selected = state.lists.selected.insert(list, key.clone()).as_ref() == Some(&key);
            // The row may have disappeared since the last frame.
            if was_selected && state.list(list).selected().is_some_and(|row| row.has_key(&key)) {
                perform(state, ActionId::Open);
            }
        }
        ClickTarget::Times(from, to) => {
            let share = (f64::from(x - area.x) + 0.5) / f64::from(area.width);
            let at = from.checked_add(time_between(from, to).mul_f64(share)).unwrap_or(to);
            replay::show_time_or_explain(state, state.shown.recorded_time(at));
        }
    }
}
