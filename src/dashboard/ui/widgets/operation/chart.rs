//! The plan over time: the db size of each member, and when it does not respond. It is drawn once from the start to the
//! expected end and fills from the left.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::operation_progress::{OperationProgress, Span, StepProgress};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, width};
use crate::dashboard::ui::widgets::cluster_charts::{draw_writes, revisions};
use crate::dashboard::ui::widgets::time_chart::{TimeAxis, draw_values, newest};
use crate::model::units::age;
use crate::model::{Bytes, MemberId};
use crate::ops::operation::StepState;

const MIN_SPAN: Duration = Duration::from_secs(5);
/// Two labels of the axis are one of these numbers of seconds apart.
const LABEL_STEPS: [u64; 14] = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1_200, 1_800, 3_600, 7_200];
const MAX_LABELS: u64 = 5;
/// A member that responds has one sample per second.
const SAMPLE_TIME: Duration = Duration::from_secs(3);
/// The rate before the operation is the average of this time.
const TIME_BEFORE: Duration = Duration::from_secs(60);
const MAX_WRITE_ROWS: u16 = 4;

/// The heading and each member need one row.
pub fn min_height(progress: &OperationProgress) -> u16 {
    to_u16(1 + progress.defragmentations().count())
}

/// Returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, progress: &OperationProgress) -> u16 {
    let members: Vec<_> = progress.defragmentations().collect();
    let count = to_u16(members.len());
    if count == 0 || area.width < 50 || area.height < min_height(progress) {
        return 0;
    }
    let (span, label_step) = axis_span(progress);
    let axis = TimeAxis::of_operation(state, progress.started_at, span, area.width);
    heading(canvas, row(area, 0), &axis, span, label_step);
    // If there is space for that and for the writes, each member gets two rows and an empty one.
    let is_large = area.height >= 1 + 3 * count + 3;
    let (height, gap) = if is_large { (2, 1) } else { (1, 0) };
    let now = progress.started_at.checked_add(progress.elapsed).unwrap_or(progress.started_at);
    let largest = members.iter().filter_map(|s| s.before.max(s.after)).max().unwrap_or_default();
    let mut used = 1;
    for step in members {
        member(
            state,
            canvas,
            Rect { height, ..below(area, used) },
            &axis,
            (step, progress.started_at, now, largest),
        );
        used += height + gap;
    }
    let rest = below(area, used);
    if rest.height >= 2 {
        let height = rest.height.min(if is_large { MAX_WRITE_ROWS } else { 3 });
        writes(state, canvas, Rect { height, ..rest }, &axis, [progress.started_at, now]);
        used += height;
    }
    used.min(area.height)
}

/// Returns the length of the axis in whole label steps, so that it seldom changes.
fn axis_span(progress: &OperationProgress) -> (Duration, u64) {
    // Without an estimate, half of the axis is free.
    let end = progress.expected.unwrap_or(progress.elapsed * 2).max(progress.elapsed).max(MIN_SPAN);
    let seconds = end.as_secs() + u64::from(end.subsec_nanos() > 0);
    let step = LABEL_STEPS.into_iter().find(|step| seconds / step <= MAX_LABELS).unwrap_or(86_400);
    let span = match progress.expected {
        Some(_) => seconds,
        None => seconds.next_power_of_two(),
    };
    (Duration::from_secs(span), step)
}

fn heading(canvas: &mut ThemedBuffer<'_>, line: Rect, axis: &TimeAxis, span: Duration, step: u64) {
    canvas.section(line, "PLAN");
    let style = canvas.theme.muted;
    let mut free_from = 0;
    for at in (0..span.as_secs()).step_by(usize::try_from(step).unwrap_or(1)) {
        let (x, label) = (axis.column_at(Duration::from_secs(at)), age(Duration::from_secs(at)));
        if x >= free_from && x + width(&label) + 2 <= axis.notes_column() {
            free_from = canvas.text(line, x, &label, style) + 2;
        }
    }
    let legend = format!("{} no response", canvas.glyphs.plan[0]);
    if line.width >= 100 {
        canvas.text(line, axis.notes_column(), &legend, style);
    }
}

type MemberPlan<'a> = (&'a StepProgress, Timestamp, Timestamp, Bytes);

fn member(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    axis: &TimeAxis,
    (step, start, now, largest): MemberPlan<'_>,
) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let Some(id) = step.action.member() else { return };
    axis.draw_name(state, canvas, area, id);
    let points = db_sizes(state, id, step, start);
    let size = if step.is_ended() { step.after } else { step.before };
    let mut values = axis.highest(points.into_iter(), SAMPLE_TIME);
    axis.cut_after(&mut values, now);
    let plot = axis.plot(area);
    draw_values(canvas, plot, &values, &|value| value / largest.as_f64().max(1.0), &|_| theme.accent);
    let is_called = step.state != StepState::Pending;
    let ends = step.estimate.zip(step.span).map(|(estimate, (from, _))| from + estimate);
    let [silent, planned] = [(glyphs.plan[0], theme.muted), (glyphs.plan[1], theme.muted)];
    for (is_drawn, span, (symbol, style)) in [
        (is_called, step.span, silent),
        // This part is the rest of a running step, or all of a planned one.
        (
            matches!(step.state, StepState::Running(_)),
            step.span.zip(ends).map(|((_, to), end)| (to, end)),
            planned,
        ),
        (!is_called, step.span, planned),
    ] {
        let Some(span) = span.filter(|(from, to)| is_drawn && to > from) else { continue };
        fill(canvas, plot, axis, span, |canvas, line, x| canvas.symbol(line, x, symbol, style));
    }
    let note = size.map_or_else(|| glyphs.dash.to_owned(), |size| size.to_string());
    canvas.text(area, axis.notes_column(), &note, theme.text);
}

/// Calls `draw` for each cell of a time span. A short one has at least one column.
fn fill(
    canvas: &mut ThemedBuffer<'_>,
    plot: Rect,
    axis: &TimeAxis,
    (from, to): Span,
    draw: impl Fn(&mut ThemedBuffer<'_>, Rect, u16),
) {
    let left = axis.column_at(Duration::ZERO);
    let [first, end] = [from, to].map(|at| axis.column_at(at).saturating_sub(left));
    for x in first..end.max(first + 1).min(plot.width) {
        for y in 0..plot.height {
            draw(canvas, row(plot, y), x);
        }
    }
}

/// Returns the sizes that the member reported. The response to the defragmentation is newer than the next poll.
fn db_sizes(state: &State, id: MemberId, step: &StepProgress, start: Timestamp) -> Vec<(Timestamp, f64)> {
    let samples = state.shown.history.ring(id).into_iter().flat_map(|ring| ring.since(start));
    let mut points: Vec<_> = samples.filter_map(|s| Some((s.at, s.db_size?.as_f64()))).collect();
    if let (true, Some((_, to)), Some(after)) = (step.is_ended(), step.span, step.after)
        && let Ok(at) = start.checked_add(to)
    {
        let next = points.partition_point(|(t, _)| *t < at);
        points.insert(next, (at, after.as_f64()));
    }
    points
}

fn writes(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    axis: &TimeAxis,
    [start, now]: [Timestamp; 2],
) {
    let points = revisions(&state.shown.history, start.checked_sub(TIME_BEFORE).unwrap_or(start));
    let before: Vec<_> = points
        .iter()
        .filter(|(at, _)| *at <= start && start.duration_since(*at).unsigned_abs() <= TIME_BEFORE)
        .copied()
        .collect();
    let before = before.first().zip(before.last()).and_then(|((from, low), (to, high))| {
        let seconds = to.duration_since(*from).as_secs_f64();
        (seconds >= 5.0).then(|| (high - low) / seconds)
    });
    let mut values = axis.rate(points.into_iter());
    axis.cut_after(&mut values, now);
    let newest = newest(&values);
    // The chart ends with the operation, and stays on screen.
    let name = match state.shown.operations.running() {
        Some(_) => "now",
        None if area.width < 100 => "last",
        None => "at the end",
    };
    draw_writes(canvas, area, axis, values, [(newest, name), (before, "before")]);
}
