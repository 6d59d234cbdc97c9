//! How the user starts the new member that the running operation waits for.

use ratatui::layout::Rect;

use crate::advice::guide::GuideLine;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, width};
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::ops::operations::member::checks::has_started;

pub const HEADING: &str = "START THE NEW MEMBER";

/// Returns nothing once the learner has started, because it must keep its data then.
pub(super) fn pending(state: &State) -> &[GuideLine] {
    let is_started = state.shown.view.members.iter().any(|m| m.listed && m.learner && has_started(m));
    let waiting =
        state.shown.operations.running().filter(|operation| operation.has_new_learner() && !is_started);
    waiting.map_or(&[], |operation| &operation.plan.instructions)
}

/// Returns the rows of each instruction, with the flags or variables below it.
pub fn paragraphs(state: &State, columns: u16) -> Vec<Vec<String>> {
    let groups = pending(state).chunk_by(|_, next| matches!(next, GuideLine::Code(_)));
    groups.map(|group| group.iter().flat_map(|line| wrap_instruction(line, columns)).collect()).collect()
}

/// Returns the rows of the heading, the first instruction and the key that shows the others.
/// It is 0 without instructions.
pub fn min_height(state: &State, columns: u16) -> u16 {
    paragraphs(state, columns.saturating_sub(2)).first().map_or(0, |first| to_u16(first.len() + 2))
}

/// A flag or a variable is indented, and breaks between its URLs.
pub fn wrap_instruction(line: &GuideLine, columns: u16) -> Vec<String> {
    let setting = match line {
        GuideLine::Code(code) => code.to_string(),
        GuideLine::Text(text) => return wrap_all(&text.to_string(), columns),
    };
    let start = setting.split_inclusive(',').next().unwrap_or_default();
    // The name gets a row of its own if that keeps the first URL whole.
    let name_end = if width(start) + 2 > columns { start.find('=').map_or(0, |at| at + 1) } else { 0 };
    let parts = [&setting[..name_end], &setting[name_end..]].into_iter().filter(|part| !part.is_empty());
    let rows = parts.flat_map(|part| wrap_all(&part.replace(',', ", "), columns.saturating_sub(2)));
    rows.map(|row| format!("  {}", row.replace(", ", ","))).collect()
}

/// Shows an instruction completely or not at all. Returns the area below, after an empty row.
pub(super) fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let mut paragraphs = paragraphs(state, area.width.saturating_sub(2));
    if paragraphs.is_empty() {
        return area;
    }
    let rest = canvas.section(area, HEADING);
    let mut more = None;
    while paragraphs.concat().len() + more.iter().len() > rest.height.into() && paragraphs.pop().is_some() {
        let key = state.keymap.first(ActionId::Explain);
        more = Some((format!("{key} shows all instructions"), canvas.theme.accent));
    }
    let lines: Vec<_> =
        paragraphs.into_iter().flatten().map(|line| (line, canvas.theme.text)).chain(more).collect();
    canvas.styled_lines(rest, 1, &lines);
    below(rest, to_u16(lines.len() + 1))
}
