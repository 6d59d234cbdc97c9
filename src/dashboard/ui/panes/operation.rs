//! The running or last operation: its state in the header, its steps, its chart and its log.

mod chart;
mod header;
pub(crate) mod instructions;
mod steps;

use ratatui::layout::Rect;

use crate::dashboard::state::queries::operation_progress::{OperationProgress, shown_defragmentations};
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::{Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, top};
use crate::model::MemberView;
use crate::model::units::{latency, time_between};
use crate::ops::journal::operation::Operation;

pub use header::{
    draw as draw_header, draw_position, draw_result_line, draw_watched, height as header_height, reclaimed,
    stop_point,
};

/// The log keeps a heading and its newest lines.
const MIN_LOG: u16 = 4;
const LOG_TITLE: &str = "OPERATION LOG";
/// The smallest chart of a defragmentation, and one line of its log.
pub const MIN_DEFRAGMENTATION_ROWS: u16 = chart::MIN_HEIGHT + 1;

/// Returns the change of members that replaces the charts of the Overview, because the user takes part in it.
pub fn of_members(state: &State) -> Option<&Operation> {
    state.shown.operations.on_screen(state.screen).filter(|operation| {
        operation.plan.request.is_member_operation() && operation.steps.len() > 1
            || operation.has_new_learner()
    })
}

/// Returns whether an operation takes the place of the charts on the Overview.
pub fn fills_overview(state: &State) -> bool {
    of_members(state).is_some() || shown_defragmentations(state).is_some()
}

/// Draws the effect of the defragmentations on clients, the condition for the next step, and the log, as they
/// fit.
pub fn draw_defragmentations(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    progress: &OperationProgress,
) {
    let is_large = area.height > chart::MIN_HEIGHT + 2 * MIN_LOG;
    let rows = area.height.saturating_sub(if is_large { MIN_LOG + 3 } else { 2 }).max(chart::MIN_HEIGHT);
    let used = chart::draw(state, canvas, top(area, rows), progress);
    let rest = below(area, used + u16::from(area.height > used + 1));
    // Only this process has the log of its operation.
    let own =
        state.shown.operations.on_screen(state.screen).filter(|own| own.is_running() == progress.is_running);
    match own {
        Some(operation) if is_large => {
            let used = steps::draw_condition(state, canvas, rest, operation);
            let rest = canvas.section(below(rest, used + used.min(1)), LOG_TITLE);
            draw_log(state, canvas, rest, operation);
        }
        Some(operation) => draw_log(state, canvas, rest, operation),
        None => draw_watched_steps(state, canvas, if is_large { rest } else { below(area, used) }),
    }
}

/// Draws the finished steps of another tool, the newest first.
fn draw_watched_steps(state: &State, canvas: &mut ThemedBuffer<'_>, mut area: Rect) {
    let Some(run) = WatchedRun::on_screen(state) else { return };
    for step in run.steps.iter().rev().filter(|step| !step.is_running()).take(area.height.into()) {
        let line = format!("{} {}", state.shown.view.name_of(step.member), step.describe());
        let mark = (canvas.glyphs.note, canvas.theme.muted);
        area = canvas.timed_text(area, &state.format_event_time(step.to), mark, &line);
    }
}

/// Returns the rows for the steps, their condition and instructions, and the smallest log.
pub fn preferred_height(state: &State, columns: u16, operation: &Operation) -> u16 {
    let instructions = instructions::paragraphs(state, columns.saturating_sub(2)).concat();
    to_u16(operation.steps.len() + instructions.len() + 2).saturating_add(MIN_LOG)
}

/// Draws steps, instructions and log, as they fit.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, operation: &Operation) {
    let progress = OperationProgress::new(&state.shown, operation);
    let instruction_rows = instructions::paragraphs(state, area.width.saturating_sub(2)).concat().len();
    // The other rows are two headings, the condition and an empty row.
    if instruction_rows > 0 && instruction_rows + progress.steps.len() + 4 > area.height.into() {
        let used = steps::draw_condition(state, canvas, area, operation);
        instructions::draw(state, canvas, below(area, used));
        return;
    }
    let rows_below = if state.screen == Screen::Overview { 1 } else { MIN_LOG + 2 };
    let height = to_u16(progress.steps.len() + 1).min(area.height.saturating_sub(rows_below).max(2));
    steps::draw(state, canvas, top(area, height), &progress);
    let rest = below(area, height);
    let used = steps::draw_condition(state, canvas, rest, operation);
    let gap = u16::from(rest.height > used + MIN_LOG + 1);
    let rest = instructions::draw(state, canvas, below(rest, used + gap));
    if rest.height > 1 {
        let rest = canvas.section(rest, LOG_TITLE);
        draw_log(state, canvas, rest, operation);
    }
}

/// The newest line is first.
fn draw_log(state: &State, canvas: &mut ThemedBuffer<'_>, mut area: Rect, operation: &Operation) {
    for line in operation.log.iter().rev().take(area.height.into()) {
        let mark = match &line.outcome {
            Some(outcome) => steps::mark(outcome, canvas.theme, canvas.glyphs),
            None => (canvas.glyphs.note, canvas.theme.muted),
        };
        area = canvas.timed_text(
            area,
            &state.format_event_time(line.at),
            mark,
            line.text.clone().with_short_names(&state.shown.view),
        );
    }
}

/// Like [`draw`], with the result of an operation that the header no longer shows.
pub fn draw_with_summary(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, operation: &Operation) {
    let used = if operation.is_running() { 0 } else { header::draw_summary(state, canvas, area, operation) };
    draw(state, canvas, below(area, used), operation);
}

/// Returns what a step does to this member now, such as `defragment m2: 1.9 s`.
pub fn note(state: &State, m: &MemberView) -> Option<String> {
    let operation = state.shown.operations.running()?;
    let (step, started_at) = operation.step_on_member(m.id?)?;
    Some(format!(
        "{}: {}",
        state.shown.plain_text(&step.title),
        latency(time_between(started_at, state.shown.data_time))
    ))
}
