//! The question whether to quit while an operation runs.

use ratatui::layout::Rect;

use super::window::draw_dialog;
use crate::dashboard::state::State;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{bold, spans};
use crate::dashboard::ui::text::names::render;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let Some(operation) = &state.shown.operations.operation else { return };
    let end = operation.end.as_ref().map(|(end, _)| format!(": {end}"));
    let mut lines = vec![bold(spans![render(state, &operation.plan.title), end]), "".into()];
    let title = if operation.is_running() {
        lines.push(hint("x", format!("stop it {}, then quit", operation.safe_point())));
        lines.push(hint("w", "wait until it has finished, then quit"));
        "Quit while an operation is running?"
    } else {
        // The operation ended while the user read the question. The keys keep their meaning.
        lines.push(hint("x, w", "quit"));
        "The operation has finished"
    };
    lines.push(hint("any other key:", "stay"));
    draw_dialog(area, surface, title, lines);
}
