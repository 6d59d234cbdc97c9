//! The effect of a defragmentation on clients: when each member did not respond, the writes, and the ping of
//! the other members.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::queries::operation_progress::{OperationProgress, StepProgress};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, top, width};
use crate::dashboard::ui::charts::cluster_charts::{draw_rates, rate_note};
use crate::dashboard::ui::charts::latency_chart::LatencyKind;
use crate::dashboard::ui::charts::time_chart::{TimeAxis, newest, peak, peaks};
use crate::dashboard::ui::widgets::rate::per_second;
use crate::diagnose::history::series::{average, within};
use crate::diagnose::history::{Period, WHOLE_CLUSTER};
use crate::diagnose::signals::names;
use crate::model::units::{latency, time_between};
use crate::ops::journal::operation::StepState;

/// The heading, the times without response, and two rows of writes.
pub const MIN_HEIGHT: u16 = 4;
const MAX_CHART_ROWS: u16 = 5;
/// A longer name would hide its mark.
const MAX_LABEL_WIDTH: u16 = 4;
/// The rate before the operation is the average of this time.
const TIME_BEFORE: Duration = Duration::from_secs(60);
/// The poll that has waited for a defragmentation gets its response up to this long after the engine.
const POLL_DELAY: Duration = Duration::from_secs(1);

/// Returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, progress: &OperationProgress) -> u16 {
    if area.width < 50 || area.height < 2 {
        return 0;
    }
    let margins = if area.width < 100 { [13, 12] } else { [16, 18] };
    let axis = TimeAxis::with_span(&state.shown, area.width, margins, state.span_since(progress.started_at));
    axis.draw_heading(state, canvas, area);
    draw_silences(state, canvas, row(area, 1), &axis, progress);
    let mut rest = below(area, 2);
    let has_others = rest.height >= 8 && state.shown.view.member_count() > 1;
    let gap = u16::from(has_others);
    let height = (rest.height / (1 + gap) - gap).min(MAX_CHART_ROWS);
    writes(canvas, top(below(rest, gap), height), &axis, progress.started_at);
    rest = below(rest, gap + height);
    if has_others {
        others(state, canvas, top(below(rest, gap), height), &axis, progress);
        rest = below(rest, gap + height);
    }
    area.height - rest.height
}

/// Returns when the member of a step did not respond.
fn silence(progress: &OperationProgress, step: &StepProgress) -> Option<[Timestamp; 2]> {
    if step.state == StepState::Pending {
        return None;
    }
    let (from, to) = step.span?;
    Some([progress.started_at.checked_add(from).ok()?, progress.started_at.checked_add(to).ok()?])
}

/// Draws a mark for each member, with its name at the start of the mark, or else in front of it.
/// With long names, the mark has the number of its step.
fn draw_silences(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    line: Rect,
    axis: &TimeAxis,
    progress: &OperationProgress,
) {
    let theme = canvas.theme;
    let plot = axis.plot(line);
    canvas.text(line, 1, "no response", theme.text);
    let has_long_names = state.shown.view.members.iter().any(|m| width(&m.label()) > MAX_LABEL_WIDTH);
    let mut free_from = 0;
    for (number, step) in (1..).zip(progress.defragmentations()) {
        let Some(([from, to], member)) = silence(progress, step).zip(step.action.member()) else { continue };
        let start = axis.column_of(from);
        let end = axis.column_of(to) + 1;
        let style = if step.is_ended() { theme.muted } else { theme.accent };
        (start..end).for_each(|x| canvas.symbol(plot, x, canvas.glyphs.no_response, style));
        let name = state.shown.view.name_of(member);
        if has_long_names {
            canvas.text(plot, start, &number.to_string(), theme.text);
        } else if width(&name) < end.saturating_sub(start) {
            canvas.text(plot, start, &name, theme.text);
        } else if let Some(x) = start.checked_sub(width(&name)).filter(|x| *x >= free_from) {
            canvas.text(plot, x, &name, theme.text);
        }
        free_from = end;
    }
}

fn writes(canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis, start: Timestamp) {
    let periods = within(axis.history.periods(WHOLE_CLUSTER, names::WRITES), TIME_BEFORE, start);
    let is_known = periods.first().is_some_and(|first| time_between(first.from, start).as_secs() >= 5);
    let before =
        if is_known { average(periods.iter().take_while(|period| period.to <= start)) } else { None };
    let values = axis.values(WHOLE_CLUSTER, names::WRITES, Duration::ZERO);
    let now = newest(&values);
    draw_rates(canvas, axis.plot(area), &values, peak(&[peak(&values), before]));
    axis.draw_labels(canvas, area, "writes/s", (now.map(per_second), "now"), &rate_note(before, "before"));
}

/// Draws the slowest response of the members that were not being defragmented.
fn others(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    axis: &TimeAxis,
    progress: &OperationProgress,
) {
    let values = peaks(state.shown.view.members.iter().filter_map(|m| m.id).map(|id| {
        let own = progress.defragmentation_of(Some(id)).and_then(|(_, step)| silence(progress, step));
        // An earlier defragmentation would look like an effect of this operation.
        let pings = axis
            .history
            .periods(id, names::RESPONSE_TIME)
            .iter()
            .filter(|period| period.from >= progress.started_at && !is_in_silence(own, period));
        axis.highest(pings, state.shown.interval * 2)
    }));
    let now = newest(&values).map(Duration::from_secs_f64);
    let highest = peak(&values).map(Duration::from_secs_f64);
    let note = highest.map_or_else(String::new, |highest| format!("{} highest", latency(highest)));
    let name = if area.width < 100 { "others" } else { "ping of others" };
    LatencyKind::Ping.draw(canvas, axis.plot(area), &values);
    axis.draw_labels(canvas, area, name, (now.map(latency), "now"), &note);
}

fn is_in_silence(silence: Option<[Timestamp; 2]>, period: &Period) -> bool {
    silence.is_some_and(|[from, to]| from <= period.to && time_between(to, period.from) <= POLL_DELAY)
}
