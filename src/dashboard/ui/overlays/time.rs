//! The input line for the time in a replay.

use ratatui::layout::Rect;
use tui_input::Input;

use super::draw_keys;
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row};
use crate::model::text::printable;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, input: &Input) {
    let inner = canvas.popup(area, 78, 8, "Go to a time");
    let theme = canvas.theme;
    canvas.input(row(inner, 0), 0, input, theme.strong);
    canvas.text(row(inner, 1), 0, "such as 14:02:30, 2026-12-24 14:02, +5m, -30s or 50%", theme.muted);
    draw_keys(canvas, row(inner, 5), &[("enter", "go"), ("esc", "close")]);
    let Some(replay) = &state.replay else { return };
    let name = canvas.glyphs.fit_middle(&printable(&replay.name), inner.width);
    canvas.text(row(inner, 2), 0, &name, theme.muted);
    if let Ok(from) = replay.clock.checked_sub(replay.player.at)
        && let Ok(to) = from.checked_add(replay.length)
    {
        let [from, to] = [from, to].map(|at| state.format_time(at, "%m-%d %H:%M:%S"));
        canvas.text(row(inner, 3), 0, &format!("the data covers {from} to {to}"), theme.muted);
    }
}
