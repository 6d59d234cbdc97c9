//! The values of one signal over time. Old periods are joined, so no peak is lost and memory is bounded.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::TimeSpan;
use crate::model::metrics::quantity::{Accuracy, Quantity};
use crate::model::metrics::{Histogram, NOW};
use crate::model::units::{shift_time, time_between};

/// Bucket counts are kept for the window of etcd's mixin, in seconds.
const MAX_BUCKET_AGE: i64 = 300;
/// Newer periods make the value of now, and are never joined. In seconds.
const MAX_UNJOINED_AGE: i64 = NOW.as_secs().cast_signed() + 5;
/// Equal values that are further apart keep their gap, in seconds.
const MAX_GAP: i64 = 10;
/// A longer period, as between two commands, does not show what happens now.
pub(crate) const MAX_CURRENT_LENGTH: Duration = Duration::from_secs(120);
/// A shorter time does not show that a problem is gone.
const MIN_WINDOW: Duration = Duration::from_secs(4);

/// Samples come a little late, so a period can start this long before a window.
const MAX_OVERLAP: Duration = Duration::from_millis(2_500);

/// The samples between two times.
#[derive(Clone, Debug, PartialEq)]
pub struct Period {
    pub from: Timestamp,
    pub to: Timestamp,
    pub min: f64,
    pub max: f64,
    pub last: f64,
    /// The increase of a counter, or the sum of the samples of a level.
    pub sum: f64,
    /// The divisor of `sum`: seconds, calls or samples.
    pub weight: f64,
    /// Whether `max` is a bound.
    pub accuracy: Accuracy,
    /// Whether etcdtop has watched this time. If not, its events can be as old as `from`.
    pub is_dated: bool,
    /// The calls of a latency. `None` after five minutes.
    pub buckets: Option<Box<Histogram>>,
}

impl Period {
    /// Returns a period with one sample.
    pub const fn new(from: Timestamp, to: Timestamp, value: f64) -> Self {
        Self {
            from,
            to,
            min: value,
            max: value,
            last: value,
            sum: value,
            weight: 1.0,
            accuracy: Accuracy::Exact,
            is_dated: true,
            buckets: None,
        }
    }

    pub fn length(&self) -> Duration {
        time_between(self.from, self.to)
    }

    pub const fn time(&self) -> TimeSpan {
        TimeSpan { earliest: self.from, latest: self.to }
    }

    /// Returns the increase of a counter of events.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a sum of whole numbers")]
    pub const fn count(&self) -> u64 {
        self.sum as u64
    }

    pub const fn highest(&self) -> Quantity {
        Quantity { number: self.max, accuracy: self.accuracy }
    }

    fn join(&mut self, later: &Self) {
        let highest = self.highest().max(later.highest());
        self.max = highest.number;
        self.accuracy = highest.accuracy;
        self.min = self.min.min(later.min);
        self.last = later.last;
        self.to = later.to;
        self.sum += later.sum;
        self.weight += later.weight;
        if let (Some(own), Some(more)) = (&mut self.buckets, &later.buckets) {
            own.add(more);
        }
    }

    /// Returns whether `later` follows without a gap, and all samples of both are equal.
    fn is_repeated_by(&self, later: &Self) -> bool {
        self.max.max(later.max) <= self.min.min(later.min)
            && later.from.as_second() - self.to.as_second() <= MAX_GAP
    }
}

/// Which periods of a series can be joined.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resolution {
    /// Up to each age, periods have this length. Both are in seconds. Older periods are forgotten.
    pub(super) steps: &'static [(i64, i64)],
    pub(super) repeats: Repeats,
}

/// What happens to a value that does not change. Most signals have such a value most of the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeats {
    /// A line through the values needs all of them.
    Keep,
    Join,
    /// Only zeros are joined. For 15 minutes they stay apart from other values, which keeps the times of
    /// events exact.
    JoinZeros,
}

impl Resolution {
    fn can_join(self, earlier: &Period, later: &Period, now_second: i64) -> bool {
        let end = later.to.as_second();
        let age = now_second - end;
        if age <= MAX_UNJOINED_AGE || earlier.is_dated != later.is_dated {
            return false;
        }
        match self.repeats {
            Repeats::Join if earlier.is_repeated_by(later) => return true,
            Repeats::JoinZeros if later.max == 0.0 && earlier.is_repeated_by(later) => return true,
            Repeats::JoinZeros if age <= 900 && (earlier.max == 0.0) != (later.max == 0.0) => return false,
            _ => {}
        }
        let Some(&(_, step)) = self.steps.iter().find(|(max_age, _)| age <= *max_age) else { return false };
        if step == 0 {
            return false;
        }
        let end_in_same_step = earlier.to.as_second() / step == end / step;
        let joined_length = end - earlier.from.as_second();
        end_in_same_step && joined_length <= step * 3 / 2
    }
}

/// Periods that do not overlap, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct PeriodSeries(Vec<Period>);

impl PeriodSeries {
    pub(super) fn periods(&self) -> &[Period] {
        &self.0
    }

    /// Adds a period. It becomes a part of the last one if both fit into `min_length`.
    pub(super) fn push(&mut self, period: Period, min_length: Duration) {
        // The clock was set back, or a look back starts with an older scrape.
        while self.0.pop_if(|last| last.to > period.from && last.from >= period.from).is_some() {}
        if let Some(last) = self.0.last_mut() {
            last.to = last.to.min(period.from);
        }
        if let Some(last) = self.0.last_mut()
            && time_between(last.from, period.to) < min_length
        {
            last.join(&period);
            return;
        }
        // A cluster has hundreds of series, so their capacity must not double.
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(1 + self.0.len() / 8);
        }
        self.0.push(period);
    }

    /// Replaces the periods up to the end of `earlier`.
    pub(super) fn prepend(&mut self, earlier: Self) {
        let Some(end) = earlier.0.last().map(|period| period.to) else { return };
        let count = self.0.partition_point(|period| period.to <= end || period.from < end);
        self.0.splice(..count, earlier.0);
    }

    /// Joins and forgets old periods.
    pub(super) fn thin_out(&mut self, now: Timestamp, resolution: Resolution) {
        let max_age = resolution.steps.last().map_or(0, |(max_age, _)| *max_age);
        let now_second = now.as_second();
        let age = |period: &Period| now_second - period.to.as_second();
        let expired = self.0.partition_point(|period| age(period) > max_age);
        self.0.drain(..expired);
        let old = self.0.partition_point(|period| age(period) > MAX_BUCKET_AGE);
        for period in &mut self.0[..old] {
            period.buckets = None;
        }
        self.0.dedup_by(|later, earlier| {
            let can_join = resolution.can_join(earlier, later, now_second);
            if can_join {
                earlier.join(later);
            }
            can_join
        });
    }

    pub(super) fn forget_from(&mut self, at: Timestamp) {
        self.0.retain(|period| period.from < at && (period.to < at || period.max <= period.min));
        if let Some(last) = self.0.last_mut() {
            last.to = last.to.min(at);
        }
    }

    pub(super) fn set_clock(&mut self, by: SignedDuration) {
        for period in &mut self.0 {
            period.from = shift_time(period.from, by);
            period.to = shift_time(period.to, by);
        }
    }
}

/// Returns the periods that end after a time.
pub fn after(periods: &[Period], at: Timestamp) -> &[Period] {
    &periods[periods.partition_point(|period| period.to <= at)..]
}

/// Returns the periods that end within `span` before `now`.
pub fn within(periods: &[Period], span: Duration, now: Timestamp) -> &[Period] {
    after(periods, now.checked_sub(span).unwrap_or(Timestamp::MIN))
}

/// Returns the newest period, and those that lie within `span` before its end.
pub fn window(periods: &[Period], span: Duration) -> &[Period] {
    let Some((newest, older)) = periods.split_last() else { return periods };
    match older.iter().rposition(|period| !is_in_window(period, newest.to, span)) {
        Some(last_outside) => &periods[last_outside + 1..],
        None => periods,
    }
}

fn is_in_window(period: &Period, end: Timestamp, span: Duration) -> bool {
    if time_between(period.from, end) <= span {
        return true;
    }
    let age = time_between(period.to, end);
    let length = period.length();
    // The periods after it are too short to make a window on their own.
    if age < MIN_WINDOW && length <= MAX_CURRENT_LENGTH {
        return true;
    }
    age + length <= span + MAX_OVERLAP.min(length / 2)
}

/// Returns the sum of all periods, divided by their weight. `None` without a weight.
pub fn average<'a>(periods: impl IntoIterator<Item = &'a Period>) -> Option<f64> {
    let mut sum = 0.0;
    let mut weight = 0.0;
    for period in periods {
        sum += period.sum;
        weight += period.weight;
    }
    if weight > 0.0 { Some(sum / weight) } else { None }
}

/// Returns the increase of a counter in all periods.
pub fn increase<'a>(periods: impl IntoIterator<Item = &'a Period>) -> f64 {
    periods.into_iter().fold(0.0, |sum, period| sum + period.sum)
}

/// Returns the calls of a latency in all periods.
pub fn calls<'a>(periods: impl IntoIterator<Item = &'a Period>) -> Histogram {
    let mut all = Histogram::default();
    for buckets in periods.into_iter().filter_map(|period| period.buckets.as_deref()) {
        all.add(buckets);
    }
    all
}
