//! Charts over time. All charts of a screen share one axis, so that a cause and its effects line up.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::queries::list_rows::ALWAYS_VISIBLE_MEMBERS;
use crate::dashboard::state::{DashboardMode, Observation, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, columns_of, row, width};
use crate::dashboard::ui::widgets::labels;
use crate::diagnose::history::phases::MemberPhase;
use crate::diagnose::history::series::within;
use crate::diagnose::history::{ClusterHistory, FINE_SPAN, Period};
use crate::diagnose::readings::Reading;
use crate::diagnose::signals::{Subject, all_signals};
use crate::diagnose::{MemberKey, Unit};
use crate::model::MemberId;
use crate::model::metrics::quantity::Quantity;

/// A cell has two values, as a braille pattern has two columns of dots.
const PER_CELL: u16 = 2;
/// On a long axis, a cell covers a multiple of the usual scrape interval, in milliseconds.
const SCRAPE_MS: u64 = 5_000;
/// The mark of the leader and the spaces around a name need this many columns.
const NAME_PADDING: u16 = 4;
/// A longer axis has dates. This is in seconds.
const TWO_DAYS: u64 = 2 * 86_400;

/// Each half cell has a value, oldest first. An unknown value is `None`.
pub type Values = Vec<Option<f64>>;

#[derive(Clone, Copy, Debug)]
pub struct TimeAxis<'a> {
    pub history: &'a ClusterHistory,
    readings: &'a [Reading],
    /// The cursor marks the time on screen, if the chart also shows later times.
    cursor: Option<Timestamp>,
    /// The last cell ends at this time. It moves by whole cells, so that few cells are redrawn.
    end: Timestamp,
    cell: Duration,
    columns: u16,
    /// The names on the left and the values on the right get this many columns.
    margins: [u16; 2],
}

/// Returns whether the charts of `live` can show an earlier observation.
/// They have no removed members, and their times move when the clock is set.
fn can_show(live: &Observation, earlier: &Observation) -> bool {
    let mut ids = earlier.view.members.iter().filter_map(|m| m.id);
    live.clock_ahead == earlier.clock_ahead && ids.all(|id| live.view.member(id).is_some())
}

/// Returns the half cells from `first` to `last`, as far as they exist.
fn slots(values: &mut Values, first: i64, last: i64) -> impl Iterator<Item = &mut Option<f64>> {
    let [start, end] = [first, last + 1].map(|i| usize::try_from(i).unwrap_or(0));
    values.iter_mut().take(end).skip(start)
}

/// Raises the half cells from `first` to `last` to at least `value`.
fn raise(values: &mut Values, first: i64, last: i64, value: f64) {
    for slot in slots(values, first, last) {
        *slot = Some(slot.map_or(value, |known| known.max(value)));
    }
}

impl<'a> TimeAxis<'a> {
    /// Creates an axis for charts of this width, with the names and values beside them.
    pub fn new(state: &'a State, columns: u16) -> Self {
        let [left, right] = if columns >= 100 { [12, 18] } else { [10, 10] };
        let names = labels::names_width(state, 0, labels::MAX_NAME_WIDTH) + NAME_PADDING;
        Self::with_margins(state, columns, [names.max(left), right])
    }

    /// While the user looks back, the axis still ends now and has a cursor, if it includes the time on
    /// screen.
    pub fn with_margins(state: &'a State, columns: u16, margins: [u16; 2]) -> Self {
        let span = state.chart_span();
        if let DashboardMode::LookingBack { newest, .. } = &state.mode
            && can_show(newest, &state.shown)
        {
            let axis = Self::with_span(newest, columns, margins, span);
            if axis.time_at(0) <= state.shown.display_time {
                return Self { cursor: Some(state.shown.display_time), ..axis };
            }
        }
        Self::with_span(&state.shown, columns, margins, span)
    }

    /// Creates an axis of this length that ends at the time of `data`.
    pub fn with_span(data: &'a Observation, columns: u16, margins: [u16; 2], span: Duration) -> Self {
        let columns = columns.saturating_sub(margins[0] + margins[1]).max(1);
        let span_ms = span.as_secs() * 1_000;
        let cell =
            span_ms.div_ceil(columns.into()).next_multiple_of(if span < FINE_SPAN { 1 } else { SCRAPE_MS });
        let step = i64::try_from(cell).unwrap_or(1);
        let end = (data.display_time.as_millisecond().div_euclid(step) + 1) * step;
        let end = Timestamp::from_millisecond(end).unwrap_or(data.display_time);
        let columns = columns.min(u16::try_from(span_ms.div_ceil(cell)).unwrap_or(u16::MAX));
        Self {
            history: data.history(),
            readings: &data.readings,
            cursor: None,
            end,
            cell: Duration::from_millis(cell),
            columns,
            margins,
        }
    }

    /// Returns the column of a time in the [plot](Self::plot).
    /// A time outside the axis gets the first or the last column.
    pub fn column_of(&self, at: Timestamp) -> u16 {
        u16::try_from(self.half_cell(at)).unwrap_or(0) / PER_CELL
    }

    /// Returns the owner and the subject of each series in the chart of a member.
    /// A link counts for the same member as in the tables.
    fn series_of(&self, id: MemberId, signal: &str) -> Vec<(MemberId, &'a Subject)> {
        let mut series: Vec<_> = self.history.subjects(id, signal).into_iter().map(|s| (id, s)).collect();
        for reading in self.readings.iter().filter(|r| r.blamed_peer.is_some() && r.signal.name == signal) {
            let MemberKey::Id(owner) = reading.member else { continue };
            if reading.blamed_peer == Some(id) {
                series.push((owner, &reading.subject));
            } else {
                series.retain(|own| *own != (owner, &reading.subject));
            }
        }
        series
    }

    /// Returns the periods of a signal on this axis, for each peer or method.
    /// Those from Prometheus come first.
    pub fn periods(&self, id: MemberId, signal: &str) -> Vec<impl Iterator<Item = &'a Period> + use<'a>> {
        let mut all = Vec::new();
        // The events since the start of a process have no time.
        let has_events = all_signals().any(|row| row.name == signal && row.unit == Unit::Events);
        for (id, subject) in self.series_of(id, signal) {
            let parts = [
                self.history.past_periods(id, signal, subject),
                self.history.periods_of(id, signal, subject),
            ];
            // One earlier period gives the value at the start of the axis.
            let parts = parts.map(|part| {
                &part[(part.len() - within(part, self.span(), self.end).len()).saturating_sub(1)..]
            });
            all.push(parts.into_iter().flatten().filter(move |period| period.is_dated || !has_events));
        }
        all
    }

    /// Returns the highest value of a signal in each half cell.
    pub fn values(&self, id: MemberId, signal: &str, valid_for: Duration) -> Values {
        peaks(self.periods(id, signal).into_iter().map(|periods| self.highest(periods, valid_for)))
    }

    /// Returns the highest value of a signal on the whole axis.
    pub fn peak_of(&self, id: MemberId, signal: &str) -> Option<Quantity> {
        let periods = self.periods(id, signal).into_iter().flatten();
        periods.filter(|period| period.to >= self.time_at(0)).map(Period::highest).reduce(Quantity::max)
    }

    /// Returns the word for the values of the time on screen.
    pub const fn now_label(&self) -> &'static str {
        if self.cursor.is_some() { "then" } else { "now" }
    }

    /// Draws the cursor over a chart, and lets a click move it.
    pub fn draw_cursor(&self, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let plot = self.plot(area);
        canvas.add_click_target(plot, ClickTarget::Times(self.time_at(0), self.end));
        let Some(half_cell) = self.cursor.and_then(|at| u16::try_from(self.half_cell(at)).ok()) else {
            return;
        };
        // Values stay visible: the cell may be the only one with a problem.
        let column = columns_of(plot, half_cell / PER_CELL, 1);
        let theme = canvas.theme;
        canvas.underlay(column, canvas.glyphs.side, theme.selected);
    }

    /// Draws a line at a height between 0 and 1. Returns its row.
    pub fn draw_threshold(&self, canvas: &mut ThemedBuffer<'_>, area: Rect, height: f64, label: &str) -> u16 {
        let y = row_at_height(area, height);
        canvas.underlay(self.plot(row(area, y)), canvas.glyphs.rule, canvas.theme.warning);
        canvas.text(row(area, y), self.notes_column(), label, canvas.theme.warning);
        y
    }

    pub fn span(&self) -> Duration {
        self.cell * u32::from(self.columns)
    }

    pub const fn notes_column(&self) -> u16 {
        self.margins[0] + self.columns + 2
    }

    /// Returns the start of a column.
    pub fn time_at(&self, column: u16) -> Timestamp {
        self.end.checked_sub(self.cell * u32::from(self.columns.saturating_sub(column))).unwrap_or(self.end)
    }

    /// Returns the half cell of a time, from the left. The result is negative before the first one.
    fn half_cell(&self, at: Timestamp) -> i64 {
        let half = i64::try_from(self.cell.as_micros()).unwrap_or(i64::MAX) / i64::from(PER_CELL);
        let from_end = (at.as_microsecond() - self.end.as_microsecond()).div_euclid(half.max(1));
        i64::from(self.columns * PER_CELL) + from_end.min(-1)
    }

    /// Returns the highest value of each half cell.
    /// A value stays valid until the next one, but not longer than `valid_for`.
    pub fn highest<'p>(&self, periods: impl Iterator<Item = &'p Period>, valid_for: Duration) -> Values {
        let mut values: Values = vec![None; usize::from(self.columns * PER_CELL)];
        let mut last = None;
        // Values older than 15 minutes are further apart.
        let valid_for = if self.span() > FINE_SPAN * 2 { valid_for.max(self.cell * 2) } else { valid_for };
        for period in periods {
            let end = self.half_cell(period.to);
            // The period before it can end in its first half cell.
            let start = end.min(self.half_cell(period.from) + 1);
            let valid_until = end + self.valid_half_cells(period.to, valid_for);
            if let Some((before, old, until)) = last.replace((end, period.last, valid_until)) {
                raise(&mut values, before + 1, (start - 1).min(until), old);
            }
            raise(&mut values, start, end, period.max);
        }
        if let Some((before, old, until)) = last {
            raise(&mut values, before + 1, until, old);
        }
        self.without_gaps(values)
    }

    /// Returns for how many half cells a value stays valid.
    /// One from Prometheus can stay longer than `valid_for`.
    fn valid_half_cells(&self, at: Timestamp, valid_for: Duration) -> i64 {
        let valid_for = self.history.past.as_ref().map_or(valid_for, |past| past.max_age(at).max(valid_for));
        self.half_cell(self.end) - self.half_cell(self.end.checked_sub(valid_for).unwrap_or(self.end))
    }

    /// Removes the values of the times for which Prometheus has no samples.
    fn without_gaps(&self, mut values: Values) -> Values {
        for [from, to] in self.history.past.iter().flat_map(|past| past.gaps()) {
            for slot in slots(&mut values, self.half_cell(*from) + 1, self.half_cell(*to) - 1) {
                *slot = None;
            }
        }
        values
    }

    /// Returns the part of a chart that shows values.
    pub fn plot(&self, area: Rect) -> Rect {
        let left = self.margins[0].min(area.width);
        Rect { x: area.x + left, width: self.columns.min(area.width - left), ..area }
    }

    /// Draws a heading with times, such as `LAST 15 MIN      13:52      13:57      14:02`.
    pub fn draw_heading(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        self.draw_titled_heading(state, canvas, area, &format!("LAST {}", self.span_title()));
    }

    /// Returns a text such as `15 MIN`.
    pub fn span_title(&self) -> String {
        // The last cell may reach a little further than a whole hour.
        let seconds = self.span().as_secs();
        match seconds {
            ..60 => format!("{seconds} S"),
            60..3_600 => format!("{} MIN", seconds / 60),
            3_600..TWO_DAYS => format!("{} H", seconds / 3_600),
            _ => format!("{} DAYS", seconds / 86_400),
        }
    }

    pub fn draw_titled_heading(&self, state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, title: &str) {
        canvas.section(row(area, 0), title);
        let format = match self.span() {
            span if span < FINE_SPAN => "%H:%M:%S",
            span if span.as_secs() < TWO_DAYS => "%H:%M",
            _ => "%d %b %H:%M",
        };
        let mut free_from = width(title) + 3;
        for third in 1..=3_u16 {
            // The label ends at its time.
            let column = self.columns * third / 3;
            let label = state.format_time(self.time_at(column), format);
            let x = self.margins[0] + column.saturating_sub(width(&label));
            if x >= free_from {
                free_from = canvas.text(area, x, &label, canvas.theme.muted) + 2;
            }
        }
    }

    /// Draws the name of a chart on its left, and the cursor over its values.
    /// On its right are the current value with its word, and a note below them.
    pub fn draw_labels(
        &self,
        canvas: &mut ThemedBuffer<'_>,
        area: Rect,
        name: &str,
        (value, word): (Option<String>, &str),
        note: &str,
    ) {
        canvas.text(area, 1, name, canvas.theme.text);
        self.draw_cursor(canvas, area);
        let x = self.notes_column();
        if let Some(value) = value {
            // The word after the value is left out and not cut.
            let whole = format!("{value} {word}");
            let text = if x + width(&whole) > area.width { value } else { whole };
            canvas.text(area, x, &text, canvas.theme.text);
        }
        // A narrow terminal has space for the current value only.
        if self.margins[1] >= 12 {
            canvas.text(row(area, 1), x, note, canvas.theme.muted);
        }
    }

    /// Returns whether the member had a problem or a stall at any time on the axis.
    pub fn has_problem(&self, member: MemberId) -> bool {
        self.history.worst_phase(member, self.time_at(0), self.end) >= Some(MemberPhase::Defragmenting)
    }

    /// Draws the name of a member, with a mark if it is the leader.
    fn draw_name(&self, state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, member: MemberId) {
        let name = match self.history.past.as_ref().and_then(|past| past.name_of(member)) {
            Some(name) if state.shown.view.member(member).is_none() => state.shown.view.label_of_name(name),
            _ => state.shown.view.name_of(member),
        };
        let mark = if state.shown.view.leader == Some(member) { canvas.glyphs.leader } else { "" };
        let room = self.margins[0].saturating_sub(NAME_PADDING);
        let name = labels::fit_name(&state.shown.view.members, &name, room, canvas.glyphs);
        let x = canvas.text(line, 1, &name, canvas.theme.text);
        canvas.text(line, x + 1, mark, canvas.theme.accent);
    }

    /// Draws the states of a member over time: a thick line for the leader, a thin one if healthy, a block
    /// for a problem.
    pub fn draw_phases(&self, state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, member: MemberId) {
        let theme = canvas.theme;
        self.draw_name(state, canvas, line, member);
        let [leader, healthy, problem] = canvas.glyphs.phases;
        for column in 0..self.columns {
            let (from, to) = (self.time_at(column), self.time_at(column + 1));
            let (symbol, style) = match self.history.worst_phase(member, from, to) {
                Some(MemberPhase::Leader) => (leader, theme.accent),
                Some(MemberPhase::Healthy) => (healthy, theme.ok),
                Some(MemberPhase::Defragmenting) => (canvas.glyphs.no_response, theme.warning),
                Some(MemberPhase::Problem) => (problem, theme.critical),
                None => continue,
            };
            canvas.symbol(line, self.margins[0] + column, symbol, style);
        }
        self.draw_cursor(canvas, line);
    }
}

/// Fills the chart from the bottom, with the newest value at the right.
pub fn draw_values(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    values: &[Option<f64>],
    height: &dyn Fn(f64) -> f64,
    style: &dyn Fn(f64) -> Style,
) {
    draw_layers(canvas, area, [values, &[]], height, [style, style]);
}

/// Draws two layers.
/// The second one is behind the first, and has fewer dots so that they differ without colour.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a share of a terminal's height
pub fn draw_layers(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    layers: [&[Option<f64>]; 2],
    height: &dyn Fn(f64) -> f64,
    styles: [&dyn Fn(f64) -> Style; 2],
) {
    let levels = if canvas.glyphs.has_braille { 4 } else { 8 };
    let most = f64::from(area.height) * f64::from(levels);
    // A known value has at least one dot, so that it differs from an unknown one.
    let dots =
        |value: Option<f64>| value.map_or(0, |v| ((height(v).clamp(0.0, 1.0) * most).round() as u16).max(1));
    let cells = layers[0].len().max(layers[1].len()).div_ceil(PER_CELL.into());
    for (x, cell) in (0..area.width).zip(cells.saturating_sub(area.width.into())..cells) {
        let halves = [0, 1].map(|half| cell * usize::from(PER_CELL) + half);
        let layers = layers.map(|values| halves.map(|i| dots(values.get(i).copied().flatten())));
        for y in 0..area.height {
            let below = (area.height - 1 - y) * levels;
            let [front, back] = layers.map(|halves| halves.map(|d| d.saturating_sub(below).min(levels)));
            let style = match (front, back) {
                ([0, 0], [0, 0]) => continue,
                ([0, 0], _) => styles[1],
                _ => styles[0],
            };
            let symbol = if canvas.glyphs.has_braille {
                char::from_u32(0x2800 + (braille(front) | braille(back) & FEWER_DOTS)).unwrap_or(' ')
            } else {
                let level = canvas.glyphs.levels[usize::from(front[0].max(front[1]))];
                let text = if front == [0, 0] { canvas.glyphs.shades[0] } else { level };
                text.chars().next().unwrap_or(' ')
            };
            let style = style(f64::from(area.height - 1 - y) / f64::from(area.height.max(2) - 1));
            canvas.symbol(row(area, y), x, symbol, style);
        }
    }
}

/// Returns the row of a chart in which a value of this height ends.
pub fn row_at_height(area: Rect, height: f64) -> u16 {
    let rows_below = (1..area.height).filter(|rows| f64::from(*rows) < height * f64::from(area.height)).max();
    area.height.saturating_sub(1 + rows_below.unwrap_or(0))
}

/// Mask that keeps every second dot of a braille pattern.
const FEWER_DOTS: u32 = 0x95;

/// Returns the pattern of two columns of dots, each with up to four from the bottom.
fn braille([left, right]: [u16; 2]) -> u32 {
    const LEFT: [u32; 5] = [0, 0x40, 0x44, 0x46, 0x47];
    const RIGHT: [u32; 5] = [0, 0x80, 0xA0, 0xB0, 0xB8];
    LEFT[usize::from(left.min(4))] | RIGHT[usize::from(right.min(4))]
}

/// Returns the highest known value.
pub fn peak(values: &[Option<f64>]) -> Option<f64> {
    values.iter().flatten().copied().reduce(f64::max)
}

/// Returns the highest value of each half cell in several series of one axis.
pub fn peaks(series: impl Iterator<Item = Values>) -> Values {
    series
        .filter(|values| !values.is_empty())
        .reduce(|a, b| a.into_iter().zip(b).map(|(a, b)| peak(&[a, b])).collect())
        .unwrap_or_default()
}

/// Returns the last known value. It may be old.
pub fn newest(values: &[Option<f64>]) -> Option<f64> {
    values.iter().rev().flatten().next().copied()
}

/// Returns the top of a scale: 1, 2 or 5 times a power of ten.
pub fn round_scale(most: f64) -> f64 {
    let power = 10_f64.powf(most.max(1.0).log10().floor());
    [1.0, 2.0, 5.0].map(|n| n * power).into_iter().find(|top| *top >= most).unwrap_or(10.0 * power)
}

/// Returns the members of the view. If no member has responded, Prometheus may know them.
pub fn chart_members(state: &State) -> Vec<MemberId> {
    let ids: Vec<_> = state.shown.view.members.iter().filter_map(|m| m.id).collect();
    if ids.is_empty() { state.shown.history().member_ids() } else { ids }
}

/// Returns the members with a line of their phases: all up to five, else the leader and those with a problem.
/// If the rows are not enough, those with a problem come first.
pub fn members_with_phases(state: &State, axis: &TimeAxis, max: usize) -> Vec<MemberId> {
    let mut ids = chart_members(state);
    if ids.len() > max.min(ALWAYS_VISIBLE_MEMBERS) {
        ids.retain(|id| state.shown.view.leader == Some(*id) || axis.has_problem(*id));
        ids.sort_by_key(|id| !axis.has_problem(*id));
        ids.truncate(max);
    }
    ids
}

#[cfg(test)]
mod tests;
