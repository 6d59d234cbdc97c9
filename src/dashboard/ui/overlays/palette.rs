//! The command palette.

use ratatui::layout::Rect;
use tui_input::Input;

use super::window::{Menu, dialog_columns};
use crate::dashboard::state::State;
use crate::dashboard::state::keymap::action;
use crate::dashboard::state::queries::palette::{PaletteEntry, matches};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hints, input_line, key};
use crate::dashboard::ui::text::lines::{bold, fit_middle, muted, pad, spans, wrap_to};
use crate::dashboard::ui::text::names::name;

const MAX_ROWS: u16 = 12;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, input: &Input, chosen: usize) {
    let found = matches(state, input.value());
    let reason = |entry: &PaletteEntry| action(entry.action())?.disabled_reason(state);
    let entries = found.iter().map(|entry| {
        let title = pad(fit_middle(entry.name(state), 15), 16);
        let (start, text) = match entry {
            PaletteEntry::Action(a) => (spans![title, pad(state.keymap.first(a.id), 7)], a.help),
            PaletteEntry::Member(at) => (
                pad(name(state, &state.shown.evidence().members[*at], 22), 23),
                "select this member and open its screen",
            ),
            PaletteEntry::Time(..) => (pad(title, 23), "go to this time"),
        };
        if reason(entry).is_some() { muted(spans![start, text]) } else { spans![bold(start), text] }
    });
    let note = match found.get(chosen) {
        Some(entry) => reason(entry).map(|reason| format!("not now: {reason}")),
        None => Some("no matches".into()),
    };
    let mut below = wrap_to(muted(note), dialog_columns(area), 2);
    below.resize(2, "".into());
    below.push(hints([("tab", "complete"), ("enter", "run"), ("esc", "close")]));
    let above = vec![spans![key(":"), input_line(input, true)], "".into()];
    Menu { above, entries: entries.collect(), chosen, below }.draw(
        area,
        surface,
        "Command, screen, member or time",
        MAX_ROWS,
    );
}
