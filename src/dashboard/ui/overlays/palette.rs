//! The command palette.

use ratatui::layout::Rect;
use tui_input::Input;

use super::window::draw_keys;
use crate::dashboard::state::State;
use crate::dashboard::state::keymap::action;
use crate::dashboard::state::queries::palette::{PaletteEntry, matches};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16, width, wrap};
use crate::dashboard::ui::widgets::labels;

/// The input line, the keys, and an empty row before each of them need this many rows.
const OTHER_ROWS: u16 = 4;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, input: &Input, chosen: usize) {
    let found = matches(state, input.value());
    let rows = to_u16(found.len().clamp(1, 12)) + OTHER_ROWS + 2;
    let inner = canvas.popup(area, 78, rows, "Command, screen, member or time");
    let theme = canvas.theme;
    let line = row(inner, 0);
    canvas.text(line, 0, ":", theme.key);
    canvas.input(line, 1, input, theme.strong);
    if found.is_empty() {
        canvas.text(row(inner, 2), 0, "no matches", theme.muted);
    }
    let list = usize::from(inner.height.saturating_sub(OTHER_ROWS)).max(1);
    let first = (chosen + 1).saturating_sub(list);
    if found.len() > list {
        let left = format!("{} of {}", chosen + 1, found.len());
        canvas.right(line, &left, theme.muted);
    }
    for (y, (i, entry)) in (2..).zip(found.iter().enumerate().skip(first).take(list)) {
        let line = row(inner, y);
        let reason = action(entry.action()).and_then(|a| a.disabled_reason(state));
        let [name, help] = if reason.is_some() { [theme.muted; 2] } else { [theme.strong, theme.text] };
        let (keys, text) = match entry {
            PaletteEntry::Action(a) => (state.keymap.key_label(a.id), a.help),
            PaletteEntry::Member(_) => (String::new(), "select this member and open its screen"),
            PaletteEntry::Time(..) => (String::new(), "go to this time"),
        };
        let keys = wrap(&keys, 12_u16).into_iter().next().unwrap_or_default();
        canvas.text(line, 16, &canvas.glyphs.pad(&keys, 12), theme.key);
        let title = match entry {
            // A member has no key, so its name can use that column too.
            PaletteEntry::Member(at) => {
                labels::name(state, &state.shown.view.members[*at], 27, canvas.glyphs)
            }
            _ => canvas.glyphs.fit_middle(&entry.name(state), 15),
        };
        canvas.text(line, 0, &title, name);
        let room = line.width.saturating_sub(29);
        let text = match reason.map(|reason| format!("not now: {reason}")) {
            Some(whole) if width(&whole) <= room => whole,
            Some(_) => "not now: enter shows why".into(),
            None => text.to_owned(),
        };
        canvas.text(line, 29, &canvas.glyphs.fit_words(&text, room), help);
        if i == chosen {
            canvas.shade(line, theme.selected);
        }
    }
    let keys = [("tab", "complete"), ("enter", "run"), ("esc", "close")];
    if inner.height > OTHER_ROWS {
        draw_keys(canvas, row(inner, inner.height - 1), &keys);
    }
}
