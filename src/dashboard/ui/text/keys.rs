//! Keys with what they do, and input lines.

use tui_input::Input;

use super::lines::{IntoLine, StyledLine, join, muted, spans, styled};
use crate::dashboard::state::dashboard_state::SymbolSet;
use crate::dashboard::state::keymap::action;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{BADGE, KEY};

pub fn key(name: impl IntoLine) -> StyledLine {
    styled(name, KEY)
}

/// Returns a text such as `q quit`.
pub fn hint(name: impl IntoLine, effect: impl IntoLine) -> StyledLine {
    spans![key(name), " ", muted(effect)]
}

pub fn hints<'a>(keys: impl IntoIterator<Item = (&'a str, &'a str)>) -> StyledLine {
    join(keys.into_iter().map(|(name, effect)| hint(name, effect)), "   ")
}

pub fn up_down(state: &State) -> &'static str {
    if state.display.style.symbols == SymbolSet::Ascii { "up/down" } else { "↑↓" }
}

pub fn left_right(state: &State) -> &'static str {
    if state.display.style.symbols == SymbolSet::Ascii { "left/right" } else { "←→" }
}

/// Returns the key of an action, or `None` if the action is not possible now.
pub fn possible_key(state: &State, id: ActionId) -> Option<String> {
    let is_possible = action(id).is_some_and(|a| a.disabled_reason(state).is_none());
    is_possible.then(|| state.keymap.first(id)).filter(|key| !key.is_empty())
}

/// Like [`hint`]. The result is empty if the action is not possible now.
pub fn action_hint(state: &State, id: ActionId, effect: impl IntoLine) -> StyledLine {
    possible_key(state, id).map_or_default(|key| hint(key, effect))
}

/// Returns a text such as `j k scroll`, with the current key bindings.
pub fn scroll_hint(state: &State, effect: &str) -> StyledLine {
    hint([ActionId::Down, ActionId::Up].map(|id| state.keymap.first(id)).join(" "), effect)
}

/// Returns an input line. Only the selected one has a cursor.
pub fn input_line(input: &Input, is_selected: bool) -> StyledLine {
    if !is_selected {
        return input.value().into_line();
    }
    let mut chars = input.value().chars();
    let before: String = chars.by_ref().take(input.cursor()).collect();
    let under = String::from(chars.next().unwrap_or(' '));
    key(spans![before, styled(under, BADGE), chars.collect::<String>()])
}
