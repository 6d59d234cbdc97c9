//! The menu of the actions on one member.

use ratatui::layout::Rect;

use super::window::Menu;
use crate::dashboard::state::State;
use crate::dashboard::state::keymap::action;
use crate::dashboard::state::overlay::member_menu::{ENTRIES, MemberMenu, request};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hints, key};
use crate::dashboard::ui::text::lines::{align, bold, muted, spans};
use crate::dashboard::ui::text::names::by_label;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, menu: &MemberMenu) {
    let entries = (1..).zip(ENTRIES).map(|(number, (id, title))| {
        let (title, text) = match request(state.newest().evidence(), id, menu.member) {
            Ok(_) => (bold(title), action(id).map_or("", |a| a.help)),
            Err(reason) => (muted(title), reason),
        };
        [key(format!("{number}")), title, key(state.keymap.first(id)), muted(text)]
    });
    let digits = format!("1 to {}", ENTRIES.len());
    let keys = hints([(digits.as_str(), "select"), ("enter", "show the plan"), ("esc", "close")]);
    let window = Menu {
        above: Vec::new(),
        entries: align(entries),
        chosen: menu.chosen,
        below: vec!["".into(), keys],
    };
    window.draw(area, surface, spans!["Actions on ", by_label(state, &menu.name)], u16::MAX);
}
