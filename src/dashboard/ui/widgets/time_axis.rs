//! The time axis of charts and strips, and the values of a signal on it.
//! All of a screen share one span, so that a cause and its effects line up.

use std::time::Duration;

use jiff::Timestamp;

use crate::dashboard::state::queries::operation_progress::shown_defragmentations;
use crate::dashboard::state::{DashboardMode, Observation, Screen, State};
use crate::diagnose::history::series::{increase, within};
use crate::diagnose::history::shown::MAX_PAUSE;
use crate::diagnose::history::{ClusterHistory, FINE_SPAN, Period};
use crate::diagnose::readings::Reading;
use crate::diagnose::signals::{Subject, all_signals};
use crate::diagnose::{MemberKey, Unit};
use crate::model::MemberId;
use crate::model::metrics::RECENT;
use crate::model::units::time_between;

/// A cell has two values, as a braille pattern has two columns of dots.
pub const PER_CELL: u16 = 2;
/// A longer axis has dates. This is in seconds.
const TWO_DAYS: u64 = 2 * 86_400;

/// Each half cell has a value, oldest first. An unknown value is `None`.
/// The values of a chart have one more cell, with the value of now.
pub type Values = Vec<Option<f64>>;

#[derive(Clone, Copy, Debug)]
pub struct TimeAxis<'a> {
    pub history: &'a ClusterHistory,
    readings: &'a [Reading],
    /// Views from Prometheus can be hours apart, so their charts have the samples.
    is_from_prometheus: bool,
    /// The cursor marks the time on screen, if the chart also shows later times.
    cursor: Option<Timestamp>,
    /// The last cell ends at this time. It moves by whole cells, so that few cells are redrawn.
    end: Timestamp,
    cell: Duration,
    /// The times in the labels. They do not depend on the width, so they are equal in all charts.
    ends: [Timestamp; 2],
    pub columns: u16,
}

/// Returns the span of all time axes on screen. The Overview zooms in on a defragmentation.
fn span_on_screen(state: &State) -> Duration {
    match shown_defragmentations(state) {
        Some(progress) if state.screen == Screen::Overview => state.span_for_operation(progress.started_at),
        _ => state.chart_span(),
    }
}

/// Returns a text such as `15 MIN`.
pub fn span_title(state: &State) -> String {
    match span_on_screen(state).as_secs() {
        seconds if seconds < 60 || seconds % 60 > 0 => format!("{seconds} S"),
        seconds @ ..3_600 => format!("{} MIN", seconds / 60),
        seconds @ ..TWO_DAYS => format!("{} H", seconds / 3_600),
        seconds => format!("{} DAYS", seconds / 86_400),
    }
}

/// Returns whether the charts of `live` can show an earlier observation.
/// The live history has no removed members. Its times also move when the clock is set.
fn can_show(live: &Observation, earlier: &Observation) -> bool {
    let mut ids = earlier.evidence().members.iter().filter_map(|m| m.id);
    live.clock_ahead == earlier.clock_ahead && ids.all(|id| live.evidence().member(id).is_some())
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
    /// While the user looks back, the axis still ends now and has a cursor, if it includes the time on screen.
    pub fn new(state: &'a State, columns: u16) -> Self {
        let span = span_on_screen(state);
        if let DashboardMode::LookingBack { newest, .. } = &state.mode
            && can_show(newest, &state.shown)
        {
            let axis = Self::with_span(newest, columns, span);
            if axis.time_at(0) <= state.shown.display_time {
                return Self { cursor: Some(state.shown.display_time), ..axis };
            }
        }
        Self::with_span(&state.shown, columns, span)
    }

    fn with_span(data: &'a Observation, columns: u16, span: Duration) -> Self {
        let columns = columns.max(1);
        let cell = (span.as_secs() * 1_000).div_ceil(columns.into());
        let step = cell.cast_signed();
        let end = (data.display_time.as_millisecond().div_euclid(step) + 1) * step;
        let end = Timestamp::from_millisecond(end).unwrap_or(data.display_time);
        let cell = Duration::from_millis(cell);
        let ends = [data.display_time.checked_sub(span).unwrap_or(end), data.display_time];
        let is_from_prometheus = data.evidence().is_from_prometheus;
        Self {
            history: data.history(),
            readings: data.diagnosis.signals(),
            is_from_prometheus,
            cursor: None,
            end,
            cell,
            ends,
            columns,
        }
    }

    pub fn cursor_column(&self) -> Option<u16> {
        Some(u16::try_from(self.half_cell(self.cursor?)).ok()? / PER_CELL)
    }

    const fn now(&self) -> Timestamp {
        self.ends[1]
    }

    /// Returns the index of the half cell of a time, or 0 before the first one.
    fn index(&self, at: Timestamp) -> usize {
        usize::try_from(self.half_cell(at)).unwrap_or(0)
    }

    /// Returns the value at the time on screen.
    pub fn on_screen(&self, values: &[Option<f64>]) -> Option<f64> {
        *values.get(self.index(self.cursor.unwrap_or(self.now())))?
    }

    /// Returns the times of both ends as text.
    pub fn end_labels(&self, state: &State) -> [String; 2] {
        let format = match self.span().as_secs() {
            ..300 => "%H:%M:%S",
            300..TWO_DAYS => "%H:%M",
            _ => "%d %b %H:%M",
        };
        self.ends.map(|at| state.format_time(at, format))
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

    /// Returns the periods of a signal within `span` before the end, for each peer or method.
    /// Those from Prometheus come first.
    fn periods(&self, id: MemberId, signal: &str, span: Duration) -> Vec<Vec<&'a Period>> {
        let mut all = Vec::new();
        for (id, subject) in self.series_of(id, signal) {
            let parts = [
                self.history.past_periods(id, signal, subject),
                self.history.periods_of(id, signal, subject),
            ];
            // One earlier period gives the value at the start of the axis.
            let parts = parts
                .map(|part| &part[(part.len() - within(part, span, self.end).len()).saturating_sub(1)..]);
            all.push(parts.into_iter().flatten().collect());
        }
        all
    }

    /// Returns the values for the chart of a signal: what its table has shown, and older times from its samples.
    /// A sample is valid until the next one, but not longer than `valid_for`.
    pub fn values(&self, id: MemberId, signal: &'static str, valid_for: Duration) -> Values {
        let shown = &self.history.shown;
        let changes = shown.changes((id, signal));
        let is_current = self.is_from_prometheus || time_between(shown.latest, self.now()) <= MAX_PAUSE;
        let now = changes.clone().next_back().and_then(|(_, value)| value).filter(|_| is_current);
        let first = changes.clone().next().filter(|_| !self.is_from_prometheus && !self.is_long());
        let Some((first, _)) = first else { return self.with_now(self.samples(id, signal, valid_for), now) };
        let mut values =
            if first > self.time_at(0) { self.samples(id, signal, valid_for) } else { Values::new() };
        values.truncate(self.index(first));
        values.resize(usize::from(self.columns * PER_CELL), None);
        let ends = changes.clone().skip(1).map(|(at, _)| at);
        for ((from, value), to) in
            changes.zip(ends.chain([if is_current { self.now() } else { shown.latest }]))
        {
            let Some(value) = value else { continue };
            let last_moment = to.checked_sub(Duration::from_micros(1)).unwrap_or(to).max(from);
            raise(&mut values, self.half_cell(from), self.half_cell(last_moment), value);
        }
        self.with_now(values, now)
    }

    /// Returns the values for a chart of single samples.
    pub fn sample_values<'p>(
        &self,
        periods: impl Iterator<Item = &'p Period>,
        valid_for: Duration,
    ) -> Values {
        let values = self.highest(periods, valid_for);
        let now = values[self.index(self.now())];
        self.with_now(values, now)
    }

    /// Fills the half cells after now with the value of now, and adds a cell that has only that value.
    fn with_now(&self, mut values: Values, now: Option<f64>) -> Values {
        let index = self.index(self.now());
        values.resize(index + 1, None);
        values[index] = values[index].or(now);
        values.resize(usize::from((self.columns + 1) * PER_CELL), now);
        values
    }

    /// Returns the highest sample of a signal in each half cell.
    fn samples(&self, id: MemberId, signal: &str, valid_for: Duration) -> Values {
        if all_signals().any(|row| row.name == signal && row.unit == Unit::Events) {
            let series = self.periods(id, signal, self.span() + RECENT);
            return peaks(series.into_iter().map(|periods| self.events_of_last_hour(periods, valid_for)));
        }
        let series = self.periods(id, signal, self.span());
        peaks(series.into_iter().map(|periods| self.highest(periods.into_iter(), valid_for)))
    }

    /// A table counts the events of the last hour, so its chart does that too.
    fn events_of_last_hour(&self, mut periods: Vec<&Period>, valid_for: Duration) -> Values {
        // The events since the start of a process have no time.
        periods.retain(|period| period.is_dated);
        let mut values = self.highest(periods.iter().copied(), valid_for);
        periods.retain(|period| period.sum > 0.0);
        let hour = self.half_cells_in(RECENT).max(1);
        for (x, value) in (0..).zip(&mut values) {
            let recent = periods.iter().filter(|period| (0..hour).contains(&(x - self.half_cell(period.to))));
            *value = value.map(|_| increase(recent.copied()));
        }
        values
    }

    /// Samples older than 15 minutes are further apart, and the values of the tables are forgotten.
    fn is_long(&self) -> bool {
        self.span() > FINE_SPAN * 2
    }

    fn span(&self) -> Duration {
        self.cell * u32::from(self.columns)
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
    fn highest<'p>(&self, periods: impl Iterator<Item = &'p Period>, valid_for: Duration) -> Values {
        let mut values: Values = vec![None; usize::from(self.columns * PER_CELL)];
        let mut last = None;
        let valid_for = if self.is_long() { valid_for.max(self.cell * 2) } else { valid_for };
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
        self.half_cells_in(valid_for)
    }

    fn half_cells_in(&self, time: Duration) -> i64 {
        self.half_cell(self.end) - self.half_cell(self.end.checked_sub(time).unwrap_or(self.end))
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
}

/// Returns the highest known value.
pub fn peak(values: &[Option<f64>]) -> Option<f64> {
    values.iter().flatten().copied().reduce(f64::max)
}

/// Returns the highest value of each half cell in several series of one axis.
pub fn peaks(series: impl Iterator<Item = Values>) -> Values {
    combine(series, f64::max)
}

/// Like [`peaks`], with the lowest values.
pub fn lows(series: impl Iterator<Item = Values>) -> Values {
    combine(series, f64::min)
}

fn combine(series: impl Iterator<Item = Values>, choose: fn(f64, f64) -> f64) -> Values {
    series
        .filter(|values| !values.is_empty())
        .reduce(|a, b| a.into_iter().zip(b).map(|(a, b)| a.into_iter().chain(b).reduce(choose)).collect())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_time;

    fn axis() -> TimeAxis<'static> {
        TimeAxis {
            ends: [Timestamp::MIN; 2],
            readings: &[],
            is_from_prometheus: false,
            history: Box::leak(Box::default()),
            cursor: None,
            end: test_time(),
            cell: Duration::from_secs(4),
            columns: 5,
        }
    }

    fn period(from: u64, to: u64, value: f64) -> Period {
        Period::new(test_time() - Duration::from_secs(from), test_time() - Duration::from_secs(to), value)
    }

    #[test]
    fn half_cell_has_its_highest_value_and_a_value_ends_after_its_time() {
        let periods = [(19, 3.0), (11, 9.0), (11, 4.0), (2, 1.0)].map(|(ago, value)| period(ago, ago, value));
        let values = axis().highest(periods.iter(), Duration::from_secs(4));
        let [a, b, c, d] = [3.0, 9.0, 4.0, 1.0].map(Some);
        assert_eq!(values, [a, a, None, None, b, c, None, None, None, d]);
    }

    #[test]
    fn rate_fills_its_whole_period() {
        let values = axis().highest([period(19, 13, 10.0), period(13, 11, 0.0)].iter(), Duration::ZERO);
        let ten = Some(10.0);
        assert_eq!(values[..5], [None, ten, ten, ten, Some(0.0)]);
        assert!(values[5..].iter().all(Option::is_none));
    }
}
