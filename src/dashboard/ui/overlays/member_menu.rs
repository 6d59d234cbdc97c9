//! The menu of the actions on one member.

use ratatui::layout::Rect;

use super::window::draw_keys;
use crate::dashboard::state::State;
use crate::dashboard::state::keymap::action;
use crate::dashboard::state::overlay::member_menu::{ENTRIES, MemberMenu, request};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16};

const KEY_COLUMN: u16 = 26;
const TEXT_COLUMN: u16 = 29;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, menu: &MemberMenu) {
    let title = format!("Actions on {}", menu.name);
    let inner = canvas.popup(area, 78, to_u16(ENTRIES.len() + 4), &title);
    let theme = canvas.theme;
    for (i, (id, title)) in ENTRIES.into_iter().enumerate() {
        let line = row(inner, to_u16(i));
        let (style, text) = match request(&state.newest().view, id, menu.member) {
            Ok(_) => (theme.strong, action(id).map_or("", |a| a.help)),
            Err(reason) => (theme.muted, reason),
        };
        canvas.spans(line, 2, &[(&(i + 1).to_string(), theme.key), ("  ", theme.text), (title, style)]);
        canvas.text(line, KEY_COLUMN, &state.keymap.first(id), theme.key);
        let text = canvas.glyphs.fit_words(text, line.width.saturating_sub(TEXT_COLUMN));
        canvas.text(line, TEXT_COLUMN, &text, theme.muted);
        if i == menu.chosen {
            canvas.mark_selected(line);
        }
    }
    let digits = format!("1 to {}", ENTRIES.len());
    let keys = [(digits.as_str(), "select"), ("enter", "show the plan"), ("esc", "close")];
    draw_keys(canvas, row(inner, to_u16(ENTRIES.len() + 1)), &keys);
}
