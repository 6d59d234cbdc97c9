//! All keys, from the table of actions.

use itertools::{EitherOrBoth, Itertools};
use ratatui::layout::Rect;

use super::window::page_keys;
use crate::dashboard::state::keymap::{ACTIONS, Action, Group};
use crate::dashboard::state::overlay::member_menu::ENTRIES;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{StyledLine, bold, hang, muted, pad, sections, spans, to_u16};

/// Returns the keys of an action, or its name in the palette. `None` if only the menu of a member shows it.
fn label(state: &State, action: &Action) -> Option<String> {
    if !state.keymap.keys(action.id).is_empty() {
        Some(state.keymap.key_label(action.id))
    } else if ENTRIES.iter().any(|(id, _)| *id == action.id) {
        None
    } else {
        Some(format!("{}{}", state.keymap.first(ActionId::Palette), action.name))
    }
}

/// Returns a row for each key, wrapped to `columns`. A key that does nothing now is muted.
fn lines(state: &State, groups: &[Group], columns: u16) -> Vec<StyledLine> {
    let actions = ACTIONS.iter().filter(|a| groups.contains(&a.group));
    let labelled = actions.filter_map(|a| Some((a, label(state, a)?))).collect_vec();
    let indent = to_u16(labelled.iter().map(|(_, keys)| keys.chars().count()).max().unwrap_or(0).min(20) + 2);
    sections(groups.iter().map(|group| {
        let rows = labelled.iter().filter(|(a, _)| a.group == *group).flat_map(|(action, keys)| match action
            .disabled_reason(state)
        {
            Some(_) => hang(muted(pad(keys, indent)), muted(action.help), columns),
            None => hang(key(pad(keys, indent)), action.help, columns),
        });
        (bold(group.to_string()), rows.collect())
    }))
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface, scroll: u16) {
    use Group::{Change, Display, Lab, Move, Program, Replay, Screens};
    let columns = area.width.min(if area.width >= 110 { 150 } else { 78 }) - 4;
    let lines = if area.width >= 110 {
        let half = columns / 2 - 1;
        let left = lines(state, &[Screens, Move, Lab, Replay], half);
        let both = left.into_iter().zip_longest(lines(state, &[Change, Display, Program], half));
        both.map(EitherOrBoth::or_default).map(|(left, right)| spans![pad(left, half + 2), right]).collect()
    } else {
        lines(state, &[Change, Screens, Move, Display, Lab, Program, Replay], columns)
    };
    let title = spans!["Keys  ", muted("a muted key says why when you press it")];
    let inner = surface.window(area, [columns + 4, to_u16(lines.len())], title, page_keys(state, None));
    surface.page(inner, lines, scroll);
}
