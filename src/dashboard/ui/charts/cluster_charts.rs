//! The charts of the whole cluster: the state of each member, writes, fsync and the db size.

use std::time::Duration;

use ratatui::layout::Rect;

use super::latency_chart::{LatencyKind, signal_values};
use super::size_chart::{SizeScale, SizeSeries};
use super::time_chart::{
    TimeAxis, chart_members, draw_values, members_with_phases, peak, peaks, round_scale,
};
use crate::dashboard::state::State;
use crate::dashboard::state::queries::list_rows::ALWAYS_VISIBLE_MEMBERS;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16};
use crate::dashboard::ui::widgets::rate::per_second;
use crate::diagnose::Unit;
use crate::diagnose::history::WHOLE_CLUSTER;
use crate::diagnose::signals::names;
use crate::model::MemberView;
use crate::model::metrics::quantity::Quantity;

/// More rows than these do not make a chart clearer.
const MAX_CHART_ROWS: u16 = 5;

/// The heading needs one row, the writes need two, and fsync needs one.
pub const MIN_HEIGHT: u16 = 4;

/// The heading, and one row each for writes and fsync.
pub const FLAT_HEIGHT: u16 = 3;
/// With these rows for values, the db size gets a chart too.
const ROWS_FOR_THREE: u16 = 6;

/// Returns the fewest rows that show the same charts as `rows` do, and the state of each failed member.
pub fn needed_height(state: &State, rows: u16) -> u16 {
    let members = member_rows(state);
    let levels = [1 + members + ROWS_FOR_THREE, (MIN_HEIGHT + members).max(2 * members)];
    let failed = to_u16(state.shown.view.members.iter().filter(|m| m.state.has_failed()).count());
    levels.into_iter().find(|level| *level <= rows).unwrap_or(FLAT_HEIGHT + failed.min(members))
}

fn member_rows(state: &State) -> u16 {
    to_u16(state.shown.view.members.len().min(ALWAYS_VISIBLE_MEMBERS))
}

/// Draws as many charts as fit. Returns the number of used rows.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> u16 {
    if area.width < 50 || area.height < FLAT_HEIGHT || state.shown.history().member_ids().is_empty() {
        return 0;
    }
    let axis = TimeAxis::new(state, area.width);
    axis.draw_heading(state, canvas, area);
    let mut members =
        members_with_phases(state, &axis, (area.height - FLAT_HEIGHT).min(area.height / 2).into());
    if area.height
        < MIN_HEIGHT + to_u16(state.shown.view.members.len().max(members.len()).min(ALWAYS_VISIBLE_MEMBERS))
    {
        members.retain(|id| axis.has_problem(*id));
    }
    let mut rest = below(area, 1);
    for member in members {
        axis.draw_phases(state, canvas, row(rest, 0), member);
        rest = below(rest, 1);
    }
    let count = if rest.height >= ROWS_FOR_THREE && area.height > member_rows(state) + ROWS_FOR_THREE {
        3
    } else {
        2
    };
    // An empty row separates larger charts.
    let gap = u16::from(rest.height / count >= 3);
    for (chart, left) in [writes, fsync, db_size].into_iter().zip((1..=count).rev()) {
        let height = (rest.height.div_ceil(left) - gap).min(MAX_CHART_ROWS);
        chart(state, canvas, Rect { height, ..below(rest, gap) }, &axis);
        rest = below(rest, gap + height);
    }
    area.height - rest.height
}

fn writes(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let values = axis.values(WHOLE_CLUSTER, names::WRITES, Duration::ZERO);
    let is_writable = state.shown.verdict.kind.is_writable();
    let now = if is_writable { state.shown.history().write_rate() } else { None };
    let highest = peak(&values);
    draw_rates(canvas, axis.plot(area), &values, highest);
    let now = (now.map(per_second), axis.now_label());
    axis.draw_labels(canvas, area, "writes/s", now, &rate_note(highest, "highest"));
}

/// Draws rates on a scale that includes `highest`.
pub fn draw_rates(canvas: &mut ThemedBuffer<'_>, plot: Rect, values: &[Option<f64>], highest: Option<f64>) {
    let top = round_scale(highest.unwrap_or_default());
    let style = canvas.theme.accent;
    draw_values(canvas, plot, values, &|value| value / top, &|_| style);
}

/// Returns a text such as `31 highest`. It is empty without a rate.
pub fn rate_note(rate: Option<f64>, word: &str) -> String {
    rate.map_or_else(String::new, |rate| format!("{} {word}", per_second(rate)))
}

/// Draws the fsync of the slowest member.
fn fsync(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let ids = chart_members(state);
    let values = peaks(ids.iter().map(|id| signal_values(state, axis, *id, names::FSYNC)));
    let readings = state.shown.readings.iter().filter(|r| r.signal.name == names::FSYNC && !r.is_since_start);
    let now = readings.filter_map(|r| r.now).reduce(Quantity::max);
    let highest = ids.iter().filter_map(|id| axis.peak_of(*id, names::FSYNC)).reduce(Quantity::max);
    let [now, highest] = [now, highest].map(|value| Some(Unit::Seconds.format_quantity(value?)));
    let note = highest.map_or_else(String::new, |highest| format!("{highest} highest"));
    let name = if area.width < 100 { "fsync" } else { "fsync p99" };
    LatencyKind::Fsync.draw(canvas, axis.plot(area), &values);
    axis.draw_labels(canvas, area, name, (now, axis.now_label()), &note);
}

/// Draws the db size, and in front of it the size in use, of the responding member with the largest db.
fn db_size(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, axis: &TimeAxis) {
    let largest = state.shown.view.members.iter().max_by_key(|m| (m.state.is_responding(), m.db_size()));
    let member = largest.filter(|m| m.id.is_some());
    let Some(id) = member.and_then(|m| m.id).or_else(|| chart_members(state).first().copied()) else {
        return;
    };
    let series = SizeSeries::new(state, axis, id);
    let most = peak(&series.db_size).unwrap_or(1.0).max(1.0);
    let SizeScale { top, is_quota } = SizeScale::new(most, member.and_then(|m| m.quota().bytes()));
    let now = member.filter(|m| m.state.is_responding()).and_then(MemberView::db_size);
    series.draw(canvas, axis.plot(area), top);
    let note = format!("{} {top}", if is_quota { "quota" } else { "scale" });
    axis.draw_labels(canvas, area, "db size", (now.map(|now| now.to_string()), axis.now_label()), &note);
    canvas.text(row(area, area.height.max(2) - 1), 1, "in use", canvas.theme.accent);
}
