//! The values that the tables have shown in the last 15 minutes. Charts draw them.
//!
//! A value of now covers several samples, and the member that a slow link counts for can change.
//! So a chart of the samples would not end at the number in the table, and its past would change.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::MemberId;
use crate::model::units::{shift_time, time_between};

/// A time axis of 15 minutes is a little longer, because it has whole cells.
const MAX_AGE: Duration = Duration::from_mins(16);
/// Newer changes are all kept, also if there are several in a second.
const EXACT_AGE: Duration = Duration::from_mins(1);
const THIN_OUT_SECONDS: i64 = 10;
/// The longest poll interval is a minute. Nothing is known about a longer time without a view.
pub const MAX_PAUSE: Duration = Duration::from_secs(70);

/// A value holds from its time until the next change. `None` means unknown.
pub type Change = (Timestamp, Option<f64>);
/// A member, and the name of a signal.
pub(crate) type SeriesKey = (MemberId, &'static str);

#[derive(Clone, Debug, Default)]
pub struct ShownValues {
    series: BTreeMap<SeriesKey, Vec<Change>>,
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
        if at.as_second() / THIN_OUT_SECONDS != self.latest.as_second() / THIN_OUT_SECONDS {
            self.thin_out(at);
        }
        self.latest = at;
    }

    fn add(&mut self, at: Timestamp, values: &BTreeMap<SeriesKey, f64>) {
        for (key, changes) in &mut self.series {
            let value = values.get(key).copied();
            if changes.last().and_then(|(_, last)| *last) == value {
                continue;
            }
            // A cluster has hundreds of series, so their capacity must not double.
            if changes.len() == changes.capacity() {
                changes.reserve_exact(4 + changes.len() / 8);
            }
            changes.push((at, value));
        }
    }

    /// Forgets the changes after [`MAX_AGE`]. After [`EXACT_AGE`], it keeps only the highest value of each second.
    fn thin_out(&mut self, now: Timestamp) {
        self.series.retain(|_, changes| {
            let expired = changes.partition_point(|(at, _)| time_between(*at, now) > MAX_AGE);
            // The last of them still holds at the start of the chart.
            changes.drain(..expired.saturating_sub(1));
            join_seconds(changes, now);
            changes.len() > 1 || changes.iter().any(|(_, value)| value.is_some())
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

fn join_seconds(changes: &mut Vec<Change>, now: Timestamp) {
    let mut kept_count = 0_usize;
    for index in 0..changes.len() {
        let (at, value) = changes[index];
        // A value that has lasted must not get the peak before it.
        let is_brief = changes.get(index + 1).is_some_and(|(next, _)| next.as_second() <= at.as_second() + 1);
        if let Some((start, Some(highest))) = changes[..kept_count].last_mut()
            && let Some(value) = value
            && is_brief
            && start.as_second() == at.as_second()
            && time_between(at, now) > EXACT_AGE
        {
            *highest = highest.max(value);
            continue;
        }
        changes[kept_count] = (at, value);
        kept_count += 1;
    }
    changes.truncate(kept_count);
}

#[cfg(test)]
mod tests {
    use itertools::Itertools;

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
    fn fast_polls_keep_one_change_a_second_with_its_peak() {
        let mut shown = ShownValues::default();
        for poll in 0..4 * 3_600 {
            let value = if poll == 4 * 3_000 + 2 { 9.0 } else { f64::from(poll % 2) };
            shown.push(test_time() + Duration::from_millis(250) * poll, [(KEY, value)].into_iter());
        }
        assert!(shown.series[&KEY].capacity() < 1_400, "{}", shown.series[&KEY].capacity());
        let peaks = shown.changes(KEY).filter(|(_, value)| *value == Some(9.0));
        assert_eq!(peaks.map(|(at, _)| time_between(test_time(), at).as_secs()).collect_vec(), [3_000]);
    }

    #[test]
    fn lasting_and_recent_values_are_not_joined() {
        let second = Timestamp::from_second(test_time().as_second()).unwrap();
        let change = |(millis, value)| (second + Duration::from_millis(millis), Some(value));
        let all = [(0, 9.0), (250, 1.0), (70_000, 9.0), (70_250, 2.0), (70_500, 3.0)].map(change);
        let mut changes = all.to_vec();
        join_seconds(&mut changes, second + Duration::from_secs(80));
        assert_eq!(changes, all);
    }

    #[test]
    fn old_changes_are_forgotten() {
        let views =
            |last| (0..100).map(move |n| (n * 30, if n < 9 { Some(f64::from(n % 2 == 0)) } else { last }));
        assert_eq!(changes_after(views(Some(7.0))), [(270, Some(7.0))]);
        assert_eq!(changes_after(views(None)), []);
    }
}
