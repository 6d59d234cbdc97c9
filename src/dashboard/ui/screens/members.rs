//! Screen 2: the signals of all members side by side, and the chart of the selected signal.

mod details;
mod this_host;

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::list::RowKey;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top, wrap, wrap_to};
use crate::dashboard::ui::charts::latency_chart::signal_values;
use crate::dashboard::ui::charts::time_chart::{TimeAxis, draw_values, peak};
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::signal_grid::{SignalGrid, readings_of};
use crate::dashboard::ui::widgets::table::{NO_MATCH, visible_note, visible_rows};
use crate::diagnose::Unit;
use crate::diagnose::history::WHOLE_CLUSTER;
use crate::diagnose::readings::{Aggregate, explain_values};
use crate::diagnose::signals::Signal;
use crate::diagnose::signals::names;
use crate::model::{MemberId, MemberView};

const GROUP_WIDTH: u16 = 10;
const NAME_WIDTH: u16 = 23;
const LIMIT_WIDTH: u16 = 11;
const MEANING_ROWS: u16 = 2;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if state.details.is_some() {
        return details::draw(state, canvas, area);
    }
    let needed = NAME_WIDTH + SignalGrid::needed_width(state, usize::MAX).min(area.width);
    let group_width = if needed + GROUP_WIDTH + LIMIT_WIDTH <= area.width { GROUP_WIDTH } else { 0 };
    let limit_width = if needed + LIMIT_WIDTH <= area.width { LIMIT_WIDTH } else { 0 };
    let grid = SignalGrid::new(state, group_width + NAME_WIDTH, area.width - limit_width);
    let count = to_u16(grid.members.len());
    let rows_each = if area.height < count + 9 { 0 } else { (area.height / 4 / count).clamp(1, 5) };
    let table = top(area, area.height.saturating_sub(rows_each * count + rows_each.min(1) + MEANING_ROWS));
    draw_table(state, canvas, table, &grid, group_width);

    let Some(signal) = state.signal_rows().selected() else {
        canvas.text(row(area, 1), 1, NO_MATCH, canvas.theme.muted);
        return;
    };
    if rows_each > 0 {
        draw_chart(state, canvas, below(area, table.height), signal, &grid.members, rows_each);
    }
    let mut sentences = explain_values(signal, &state.shown.readings, &state.shown.view);
    while sentences.len() > 1 && wrap(&sentences.join(" "), area.width - 2).len() > MEANING_ROWS.into() {
        sentences.pop();
    }
    let lines = wrap_to(&sentences.join(" "), area.width - 2, MEANING_ROWS.into());
    canvas.lines(below(area, area.height.saturating_sub(MEANING_ROWS)), 1, &lines, canvas.theme.muted);
}

fn draw_table(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    grid: &SignalGrid<'_>,
    group_width: u16,
) {
    let (theme, aggregate) = (canvas.theme, state.signals.aggregate);
    let title = match aggregate {
        Aggregate::Now => "NOW",
        Aggregate::Worst => "WORST IN 1 H",
        Aggregate::SinceStart => "SINCE START",
    };
    grid.draw_heading(state, canvas, area, title);
    let has_limits =
        grid.cell(area, grid.members.len()).width >= LIMIT_WIDTH && aggregate != Aggregate::SinceStart;
    if has_limits {
        canvas.right(grid.cell(area, grid.members.len()), "LIMIT ", theme.muted);
    }
    let area = below(area, grid.heading_rows - 1);
    let list = state.signal_rows();
    let visible = visible_rows(state, canvas, &list, area.height.saturating_sub(2));
    for (y, index) in (1..).zip(visible.clone()) {
        let (line, signal) = (row(area, y), list.rows[index]);
        let group = state.signals.group_title(signal);
        if group_width > 0 && (y == 1 || state.signals.group_title(list.rows[index - 1]) != group) {
            canvas.text(line, 1, group, theme.muted);
        }
        canvas.text(line, 1 + group_width, &row_title(signal, aggregate), theme.text);
        grid.draw_values(canvas, line, &readings_of(state, signal.name), aggregate);
        if has_limits && let Some((_, limit)) = signal.limits.levels().next() {
            let limit = format!("{} ", signal.unit.format(limit));
            canvas.right(grid.cell(line, grid.members.len()), &limit, theme.muted);
        }
        if index == list.position {
            canvas.mark_selected(line);
        }
        canvas.add_click_target(line, ClickTarget::Row(RowKey::Signal(signal.name)));
    }
    let unusual =
        state.shown.readings.iter().filter(|r| r.is_unusual()).map(|r| r.signal.name).dedup().count();
    let mut note = format!("unusual signals: {unusual}   {}", visible_note(&visible, &list));
    // Long names leave no column for the limits.
    if !has_limits
        && aggregate != Aggregate::SinceStart
        && let Some(signal) = list.selected()
        && let Some((_, limit)) = signal.limits.levels().next()
    {
        note += &format!("   limit of {}: {}", signal.label(), signal.unit.format(limit));
    }
    canvas.text(row(area, to_u16(visible.len().max(1) + 1)), 1, &note, theme.accent);
}

/// All members share one scale, otherwise an idle member would look like a busy one.
fn draw_chart(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    signal: &Signal,
    members: &[&MemberView],
    rows_each: u16,
) {
    let theme = canvas.theme;
    let names = labels::names_width(state, 4, labels::MAX_NAME_WIDTH);
    let axis = TimeAxis::with_margins(state, area.width, [names + 2, 13]);
    axis.draw_titled_heading(state, canvas, area, &signal.title().to_uppercase());
    canvas.text(area, axis.notes_column(), "highest", theme.muted);
    let owners = members.iter().map(|m| owner_of(signal, m));
    let series = owners
        .map(|id| id.map(|id| signal_values(state, &axis, id, signal.name)).unwrap_or_default())
        .collect_vec();
    let limit = signal.limits.levels().next().map(|(_, limit)| limit);
    let scale = series.iter().filter_map(|values| peak(values)).chain(limit).fold(f64::EPSILON, f64::max);
    for ((m, values), index) in members.iter().zip(&series).zip(0..) {
        let chart = top(below(area, 1 + index * rows_each), rows_each);
        let highest = peak(values);
        let style = if limit.is_some() && highest > limit { theme.warning } else { theme.accent };
        draw_values(canvas, axis.plot(chart), values, &|value| value / scale, &|_| style);
        // In the lowest row, the line would look like values.
        if let Some(limit) = limit.filter(|limit| *limit < scale && limit * f64::from(rows_each) > scale) {
            axis.draw_threshold(canvas, chart, limit / scale, "");
        }
        let line = row(chart, rows_each - 1);
        canvas.text(line, 1, &labels::name(state, m, names, canvas.glyphs), theme.text);
        match owner_of(signal, m).and_then(|id| axis.peak_of(id, signal.name)) {
            Some(value) => {
                canvas.text(line, axis.notes_column(), &signal.unit.format_quantity(value), theme.text)
            }
            None => canvas.text(axis.plot(line), 0, "nothing was measured in this time", theme.muted),
        };
        axis.draw_cursor(canvas, chart);
    }
}

fn owner_of(signal: &Signal, m: &MemberView) -> Option<MemberId> {
    if signal.has_one_series() { Some(WHOLE_CLUSTER) } else { m.id }
}

fn row_title(signal: &Signal, aggregate: Aggregate) -> String {
    match (signal.unit, aggregate) {
        (Unit::Events, Aggregate::Now) => format!("{}, 1 h", signal.label()),
        _ if signal.name == names::CALLS => "calls of top method".into(),
        _ => signal.title(),
    }
}
