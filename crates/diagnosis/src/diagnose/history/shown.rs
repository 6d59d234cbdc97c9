//! The values that the tables have shown in the last 15 minutes. Charts draw them.
//!
//! A value of now covers several samples, and the member that a slow link counts for can change.
//! So a chart of the samples would not end at the number in the table, and its past would change.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::MemberId;
use crate::model::units::{shift_time, time_between};

/// A time axis of 15 minutes is a little longer, because it has whole cells.
const MAX_AGE: Duration = Duration::from_mins(16);
/// The longest poll interval is a minute. Nothing is known about a longer time without a view.
pub const MAX_PAUSE: Duration = Duration::from_secs(70);

/// A value holds from its time until the next change. `None` means unknown.
pub type Change = (Timestamp, Option<f64>);
/// A member, and the name of a signal.
pub(crate) type SeriesKey = (MemberId, &'static str);

#[derive(Clone, Debug, Default)]
pub struct ShownValues {
    series: BTreeMap<SeriesKey, VecDeque<Change>>,
    /// The time of the last view.
    pub latest: Timestamp,
}

impl ShownValues {
    /// Adds the values of a view. Of several values for one key, the highest counts.
    pub(super) fn push(&mut self, at: Timestamp, values: impl Iterator<Item = (SeriesKey, f64)>) {
        if at < self.latest {
            self.forget_from(at);
        }
        if time_between(self.latest, at) > MAX_PAUSE {
            self.add(self.latest, &BTreeMap::new());
        }
        let mut highest = BTreeMap::new();
        for (key, value) in values.filter(|(_, value)| value.is_finite()) {
            self.series.entry(key).or_default();
            let known = highest.entry(key).or_insert(value);
            *known = value.max(*known);
        }
        self.add(at, &highest);
        self.latest = at;
    }

    fn add(&mut self, at: Timestamp, values: &BTreeMap<SeriesKey, f64>) {
        let oldest = at.checked_sub(MAX_AGE).unwrap_or(Timestamp::MIN);
        self.series.retain(|key, changes| {
            let value = values.get(key).copied();
            if changes.back().and_then(|(_, last)| *last) != value {
                changes.push_back((at, value));
            }
            while changes.get(1).is_some_and(|(next, _)| *next < oldest) {
                changes.pop_front();
            }
            changes.len() > 1 || value.is_some()
        });
    }

    /// Returns the changes of a series, the oldest first.
    pub fn changes(&self, key: SeriesKey) -> impl DoubleEndedIterator<Item = Change> + Clone {
        self.series.get(&key).into_iter().flatten().copied()
    }

    pub(super) fn forget_from(&mut self, at: Timestamp) {
        self.latest = self.latest.min(at);
        for changes in self.series.values_mut() {
            changes.retain(|(from, _)| *from < at);
        }
    }

    pub(super) fn set_clock(&mut self, by: SignedDuration) {
        for at in self.series.values_mut().flatten().map(|(at, _)| at).chain([&mut self.latest]) {
            *at = shift_time(*at, by);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_time;

    const KEY: SeriesKey = (MemberId(1), "lag");

    fn changes_after(views: impl IntoIterator<Item = (u64, Option<f64>)>) -> Vec<(u64, Option<f64>)> {
        let mut shown = ShownValues::default();
        for (second, value) in views {
            shown
                .push(test_time() + Duration::from_secs(second), value.map(|value| (KEY, value)).into_iter());
        }
        shown.changes(KEY).map(|(at, value)| (time_between(test_time(), at).as_secs(), value)).collect()
    }

    #[test]
    fn missing_value_and_long_pause_are_unknown() {
        let one = Some(1.0);
        assert_eq!(
            changes_after([(0, one), (1, one), (2, None), (3, one), (60, one), (200, one)]),
            [(0, one), (2, None), (3, one), (60, None), (200, one)]
        );
    }

    #[test]
    fn old_changes_are_forgotten() {
        let views =
            |last| (0..100).map(move |n| (n * 30, if n < 9 { Some(f64::from(n % 2 == 0)) } else { last }));
        assert_eq!(changes_after(views(Some(7.0))), [(270, Some(7.0))]);
        assert_eq!(changes_after(views(None)), []);
    }
}
