//! Names of members that stay different when they are cut, counts, and keys.

use crate::dashboard::state::keymap::action;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::width;
use crate::dashboard::ui::theme::Glyphs;
use crate::model::MemberView;

/// Returns a text such as `1 step` and `3 steps`.
pub fn count(n: usize, noun: &str) -> String {
    crate::model::units::quantity(n as u64, noun)
}

/// Returns a text such as `j k scroll`, with the current key bindings.
pub fn scroll_keys(state: &State) -> String {
    format!("{} {} scroll", state.keymap.first(ActionId::Down), state.keymap.first(ActionId::Up))
}

/// Returns the key of an action. The result is `None` if the action is not possible now.
pub fn possible_key(state: &State, id: ActionId) -> Option<String> {
    let is_possible = action(id).is_some_and(|a| a.disabled_reason(state).is_none());
    is_possible.then(|| state.keymap.first(id)).filter(|key| !key.is_empty())
}

/// A column of names is at most this wide.
pub const MAX_NAME_WIDTH: u16 = 22;

/// Returns the short name of a member, cut to `columns`.
pub fn name(state: &State, m: &MemberView, columns: u16, glyphs: &Glyphs) -> String {
    fit_name(&state.shown.view.members, &m.label(), columns, glyphs)
}

/// Cuts the middle of a label. If another member would look the same, it ends with the number of its row.
pub fn fit_name(members: &[MemberView], label: &str, columns: u16, glyphs: &Glyphs) -> String {
    let cut = glyphs.fit_middle(label, columns);
    let mut others = members.iter().map(MemberView::label).filter(|other| other != label);
    if cut == label || others.all(|other| glyphs.fit_middle(&other, columns) != cut) {
        return cut;
    }
    let position = members.iter().position(|m| m.label() == label).unwrap_or(members.len());
    let number = format!("#{}", position + 1);
    glyphs.fit_middle(label, columns.saturating_sub(width(&number))) + &number
}

pub fn names_width(state: &State, least: u16, most: u16) -> u16 {
    state.shown.view.members.iter().map(|m| width(&m.label())).max().unwrap_or(least).clamp(least, most)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::dashboard_state::SymbolSet;
    use crate::testing::healthy;

    #[test]
    fn cut_names_stay_different() {
        let mut view = healthy(3);
        for (m, name) in view.members.iter_mut().zip(["zone-a-server", "zone-b-server", "zone-c-backup"]) {
            m.name = name.into();
        }
        let glyphs = Glyphs::new(SymbolSet::Unicode);
        let cut: Vec<_> =
            view.members.iter().map(|m| fit_name(&view.members, &m.label(), 9, &glyphs)).collect();
        assert_eq!(cut, ["zon…ver#1", "zon…ver#2", "zone…ckup"]);
    }
}
