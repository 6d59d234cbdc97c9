//! The running or last operation: its summary, its steps and its log.

pub(crate) mod instructions;
pub(super) mod steps;
pub(crate) mod summary;

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use super::findings::timed_lines;
use crate::dashboard::state::State;
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::surface::{Surface, text_columns};
use crate::dashboard::ui::text::lines::{StyledLine, bold, to_u16, wrap, wrap_to};
use crate::dashboard::ui::widgets::grid::{MEDIUM, beside, stack};
use crate::ops::journal::operation::Operation;

/// Draws the steps, and beside them how to start a new member. In a narrow area, only one of them fits.
pub fn draw_steps(state: &State, mut area: Rect, surface: &mut Surface, operation: &Operation) {
    let is_too_small =
        || instructions::fitting(state, text_columns(area), area.height.saturating_sub(2)).len() < 2;
    if instructions::pending(state).is_empty() || is_too_small() {
        return steps::draw(state, area, surface, operation);
    }
    if area.width >= MEDIUM {
        let [left, right] = beside(state, area, [Length(40), Fill(1)]);
        steps::draw(state, left, surface, operation);
        area = right;
    }
    let inner = surface.pane(area, bold(instructions::TITLE), "");
    surface.lines(inner, instructions::fitting(state, inner.width, inner.height));
}

pub fn draw_result(area: Rect, surface: &mut Surface, text: StyledLine) {
    let inner = surface.pane(area, bold("Result"), "");
    surface.lines(inner, wrap_to(text, inner.width, inner.height));
}

/// The newest line is first.
pub fn draw_log(state: &State, area: Rect, surface: &mut Surface, operation: &Operation) {
    let inner = surface.pane(area, bold("Operation log"), "");
    let events = operation.log.iter().rev().map(|line| {
        let text = line.text.clone().with_short_names(state.shown.evidence());
        (line.at, line.outcome.as_ref().map_or(Mark::Note, steps::mark), text)
    });
    surface.lines(inner, timed_lines(state, events, inner));
}

/// Fills a screen with the result, the steps and the log.
pub fn draw_page(state: &State, area: Rect, surface: &mut Surface, operation: &Operation) {
    let text = summary::result_line(state, operation);
    let result_rows = to_u16(wrap(text.clone(), text_columns(area)).len());
    let needs = [result_rows, to_u16(operation.steps.len() + 2), 3];
    let [result, steps, log] = stack(state, area, needs, 2);
    draw_result(result, surface, text);
    steps::draw(state, steps, surface, operation);
    draw_log(state, log, surface, operation);
}
