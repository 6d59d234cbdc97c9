//! For how long a member will not respond during its defragmentation. No I/O.
//!
//! A plan chooses a [`StallForecast`] for each member. The plan, the progress on screen and the choice for
//! the leader all get their times from [`StallForecast::update`].

use std::fmt;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::cluster::defragmentation::{Defragmentation, DefragmentationState, StallSource};
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{Bytes, MemberId, MemberView};

/// Bytes a second, for a member that was never measured. Our benchmarks reach up to twice as much.
const USUAL_RATE: f64 = 100.0 * 1024.0 * 1024.0;
/// No member copies more bytes in a second.
const MAX_RATE: f64 = 8.0 * USUAL_RATE;
/// Beyond this growth of the db, no measurement is scaled. The stall of a small db may have had another cause.
const MAX_GROWTH: f64 = 4.0;
/// A long stall can refuse the job that would measure it again, so it must expire. A monthly job still has it.
const MAX_MEASUREMENT_AGE: Duration = Duration::from_hours(45 * 24);
/// The time for a smaller db does not depend on its size. bbolt also grows a file in such steps.
const MIN_SIZE: Bytes = Bytes(16 << 20);
/// Calls of fsync for an empty db: etcd commits the old file, and creates, commits and opens the new one.
const MIN_SYNCS: u64 = 8;
/// etcd commits after 10,000 keys (`defragLimit`), and bbolt calls fsync twice for a commit.
const KEYS_PER_SYNC: u64 = 5_000;
/// etcd 3.8 has blocked for 0.2 s of 0.8 s.
const USUAL_STALL_PERCENT: u8 = 25;

/// What a forecast is based on. The names are those of JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum ForecastSource {
    #[strum(to_string = "last run")]
    Journal,
    #[strum(to_string = "etcd log")]
    Log,
    #[strum(to_string = "metrics")]
    Metrics,
    /// Another member, in the same operation or in an earlier one.
    #[strum(to_string = "other member")]
    OtherMember,
    #[strum(to_string = "estimate")]
    Size,
    #[strum(to_string = "slow disk")]
    SlowDisk,
}

/// The most likely stall of a member at one size in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StallForecast {
    /// The time of the whole defragmentation.
    pub time: Duration,
    /// The size that `time` is for. `None` for a measurement at an unknown size, which is not scaled.
    pub in_use: Option<Bytes>,
    pub source: ForecastSource,
    /// The part of `time` in which the member does not respond. `None` means all of it.
    /// With the gate `NonBlockingDefrag`, etcd copies the db in the background, and blocks only at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_percent: Option<u8>,
}

impl StallForecast {
    /// Chooses the best evidence. `slow_sync` is the time of an fsync, if a finding calls the disk slow.
    pub fn new(m: &MemberView, past: &[Defragmentation], slow_sync: Option<Duration>) -> Self {
        let in_use = m.in_use().or(m.db_size()).unwrap_or_default();
        let own = m.id.and_then(|id| Self::from_past(id, m.status_at, past, in_use));
        let measured = own.or_else(|| Self::from_other_members(m, past, in_use));
        let forecast = measured.unwrap_or_else(|| Self::from_size(in_use));
        let Some(sync) = slow_sync else { return forecast };
        let slow = Self::from_slow_disk(m, in_use, sync);
        if slow.time > forecast.time { slow } else { forecast }
    }

    /// Adds the time of all calls of fsync to the estimate from the size.
    fn from_slow_disk(m: &MemberView, in_use: Bytes, sync: Duration) -> Self {
        let keys = m.metrics.as_ref().and_then(|sample| sample.keys).unwrap_or_default();
        let syncs = MIN_SYNCS + in_use.0 / MIN_SIZE.0 + keys / KEYS_PER_SYNC;
        let sync_time = sync.saturating_mul(u32::try_from(syncs).unwrap_or(u32::MAX));
        let time = Self::from_size(in_use).time.saturating_add(sync_time);
        Self::from_time(time, Some(in_use), ForecastSource::SlowDisk)
    }

    pub const fn from_time(time: Duration, in_use: Option<Bytes>, source: ForecastSource) -> Self {
        Self { time, in_use, source, stall_percent: None }
    }

    /// Sets [`Self::stall_percent`] from the metrics of the member, or else from the highest of the others.
    #[must_use]
    pub fn with_gate_of(self, m: &MemberView, members: &[MemberView]) -> Self {
        if !m.has_non_blocking_defrag() {
            return self;
        }
        let measured =
            measured_stall_percent(m).or_else(|| members.iter().filter_map(measured_stall_percent).max());
        Self { stall_percent: Some(measured.unwrap_or(USUAL_STALL_PERCENT)), ..self }
    }

    /// Adds a time that does not depend on the size, unless a measurement has it already.
    #[must_use]
    pub fn with_delay(self, delay: Duration) -> Self {
        if self.is_measured() && self.time >= delay {
            return self;
        }
        Self { time: self.time.saturating_add(delay), in_use: None, source: ForecastSource::SlowDisk, ..self }
    }

    pub fn from_size(in_use: Bytes) -> Self {
        Self::from_time(seconds(bytes_to_copy(in_use) / USUAL_RATE), Some(in_use), ForecastSource::Size)
    }

    /// Returns the measurement of a finished step, for the other members of its operation.
    pub const fn from_step(time: Duration, in_use: Bytes) -> Self {
        Self::from_time(time, Some(in_use), ForecastSource::OtherMember)
    }

    /// Members usually have the same kind of disk, so the slowest of them says more than the size.
    fn from_other_members(m: &MemberView, past: &[Defragmentation], in_use: Bytes) -> Option<Self> {
        let ids = past.iter().map(|old| old.member).unique();
        let forecasts = ids.filter_map(|id| Self::from_past(id, m.status_at, past, in_use));
        let slowest = forecasts.max_by_key(|forecast| forecast.time)?;
        Some(Self { source: ForecastSource::OtherMember, ..slowest })
    }

    /// Scales the stall of the last defragmentation of a member to the size in use now.
    fn from_past(
        id: MemberId,
        now: Option<Timestamp>,
        past: &[Defragmentation],
        in_use: Bytes,
    ) -> Option<Self> {
        let last = last_defragmentation(id, now, past)?;
        let source = match last.source {
            StallSource::Journal => ForecastSource::Journal,
            StallSource::Log => ForecastSource::Log,
            StallSource::Metrics | StallSource::Polls => ForecastSource::Metrics,
        };
        let forecast = Self::from_time(last.stall, last.after, source);
        // A short stall of a much smaller db says nothing about this one.
        if forecast.is_of_much_smaller_db(in_use) && last.stall < Self::from_size(in_use).time {
            return None;
        }
        let is_too_fast = in_use > MIN_SIZE && last.stall < seconds(bytes_to_copy(in_use) / MAX_RATE);
        if last.after.is_none() && is_too_fast {
            return None;
        }
        Some(forecast.scale(in_use))
    }

    fn is_of_much_smaller_db(self, in_use: Bytes) -> bool {
        let has_grown = self.in_use.is_some_and(|then| in_use.as_f64() > MAX_GROWTH * then.as_f64());
        self.is_measured() && has_grown && in_use > MIN_SIZE
    }

    /// Returns the forecast for the size in use now, which a compaction may have lowered.
    /// The slowest `finished` step of the operation counts instead if it is slower, or if only the size is known.
    #[must_use]
    pub fn update(self, in_use: Option<Bytes>, finished: &[Self]) -> Self {
        // All members have about the same size in use.
        let Some(in_use) = in_use.or_else(|| finished.last()?.in_use) else { return self };
        let own = self.scale(in_use);
        match finished.iter().map(|step| step.scale(in_use)).max_by_key(|step| step.time) {
            Some(other) if other.time > own.time || own.source == ForecastSource::Size => {
                Self { stall_percent: own.stall_percent, ..other }
            }
            _ => own,
        }
    }

    fn scale(self, in_use: Bytes) -> Self {
        let unscaled = Self { time: seconds(self.time.as_secs_f64()), ..self };
        let Some(then) = self.in_use else { return unscaled };
        if self.is_of_much_smaller_db(in_use) {
            return unscaled;
        }
        let factor = bytes_to_copy(in_use) / bytes_to_copy(then);
        Self { time: seconds(self.time.as_secs_f64() * factor), in_use: Some(in_use), ..self }
    }

    pub const fn is_measured(self) -> bool {
        !matches!(self.source, ForecastSource::Size | ForecastSource::SlowDisk)
    }

    fn stall(self) -> Duration {
        self.stall_percent.map_or(self.time, |percent| self.time / 100 * percent.min(100).into())
    }

    /// Returns the lower end of the range of the stall.
    pub fn shortest(self) -> Duration {
        if self.is_measured() { self.stall() } else { self.stall() / 2 }
    }

    /// Returns the upper end of the range. A guess can be wrong by a factor of two.
    pub fn longest(self) -> Duration {
        if self.is_measured() { self.stall() } else { self.stall().saturating_mul(2) }
    }

    /// Returns a text such as `about 17 s` or `11 to 43 s`.
    pub fn describe_time(self) -> String {
        let longest = self.longest().as_secs_f64();
        if longest < 1.0 {
            let text = if self.is_measured() { "under 1 s" } else { "about 1 s" };
            return text.into();
        }
        let (unit, name) = if longest < 180.0 { (1.0, "s") } else { (60.0, "min") };
        let high = (longest / unit).round();
        let low = (longest / 4.0 / unit).round();
        if self.is_measured() {
            format!("about {high} {name}")
        } else if low < 1.0 {
            format!("up to {high} {name}")
        } else {
            format!("{low} to {high} {name}")
        }
    }
}

/// A text such as `about 17 s (last run)`.
impl fmt::Display for StallForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.describe_time(), self.source)
    }
}

/// Returns the last finished defragmentation of a member. A counter without times can include a later one.
/// Then the longer stall counts, unless the last known one is from this hour.
fn last_defragmentation(
    id: MemberId,
    now: Option<Timestamp>,
    past: &[Defragmentation],
) -> Option<&Defragmentation> {
    let own = past.iter().filter(|old| old.member == id && old.state == DefragmentationState::Done);
    let own = own.filter(|old| !has_expired(old, now));
    let last = own.clone().max_by_key(|old| old.from)?;
    if now.is_some_and(|now| time_between(last.from, now) <= RECENT) {
        return Some(last);
    }
    let possibly_last = own.filter(|old| old.to >= last.from);
    possibly_last.max_by_key(|old| old.stall)
}

/// The earliest possible start counts, because a counter of `/metrics` is new in each scrape.
/// A time in the future comes from a wrong clock, and expires too.
fn has_expired(old: &Defragmentation, now: Option<Timestamp>) -> bool {
    now.is_some_and(|now| now.duration_since(old.from).unsigned_abs() > MAX_MEASUREMENT_AGE)
}

fn measured_stall_percent(m: &MemberView) -> Option<u8> {
    let metrics = m.metrics.as_ref().filter(|metrics| metrics.has_non_blocking_defrag)?;
    let all = metrics.defragmentation_millis.filter(|millis| *millis > 0)?;
    u8::try_from(metrics.blocking_millis?.saturating_mul(100).div_ceil(all).min(100)).ok()
}

fn bytes_to_copy(in_use: Bytes) -> f64 {
    in_use.max(MIN_SIZE).as_f64()
}

/// A member can report absurd values, and plans add their times up.
fn seconds(value: f64) -> Duration {
    Duration::from_secs_f64(value.min(86_400.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{healthy, test_time};

    fn member(mib: u64) -> MemberView {
        let mut m = healthy(1).members.remove(0);
        m.status.as_mut().unwrap().db_size_in_use = Some(Bytes(mib << 20));
        m
    }

    fn past(source: StallSource, hours_ago: u64, millis: u64, mib: Option<u64>) -> Defragmentation {
        let to = test_time() - Duration::from_secs(hours_ago * 3_600);
        let old = Defragmentation::new(member(0).id.unwrap(), to - Duration::from_millis(millis), to, source);
        Defragmentation { after: mib.map(|mib| Bytes(mib << 20)), ..old }
    }

    #[test]
    fn forecast_names_its_best_source() {
        use StallSource::{Journal, Log, Metrics};
        let yesterday = past(Journal, 24, 8_000, Some(1_000));
        let this_week =
            Defragmentation { from: past(Log, 168, 0, None).to, ..past(Metrics, 0, 30_000, None) };
        let failed = Defragmentation { state: DefragmentationState::Unfinished, ..past(Log, 1, 5_000, None) };
        for (past, slow_sync, expected) in [
            (vec![], None, (20, ForecastSource::Size)),
            (vec![yesterday], None, (16, ForecastSource::Journal)),
            (vec![yesterday, failed], None, (16, ForecastSource::Journal)),
            (vec![yesterday, past(Log, 1, 7_000, Some(2_000))], None, (7, ForecastSource::Log)),
            (vec![yesterday, this_week], None, (30, ForecastSource::Metrics)),
            (vec![this_week, past(Journal, 0, 4_000, Some(2_000))], None, (4, ForecastSource::Journal)),
            (vec![past(Journal, 1, 15, Some(1))], None, (20, ForecastSource::Size)),
            (vec![past(Metrics, 1, 15, None)], None, (20, ForecastSource::Size)),
            (vec![yesterday], Some(Duration::from_millis(500)), (86, ForecastSource::SlowDisk)),
        ] {
            let forecast = StallForecast::new(&member(2_000), &past, slow_sync);
            assert_eq!((forecast.time.as_secs(), forecast.source), expected);
        }
    }

    #[test]
    fn slowest_other_member_replaces_only_the_estimate() {
        use ForecastSource::{Journal, OtherMember, Size};
        let own = past(StallSource::Journal, 1, 5_000, Some(200));
        let other = |id, hours_ago, millis| Defragmentation {
            member: MemberId(id),
            ..past(StallSource::Journal, hours_ago, millis, Some(100))
        };
        let failed = Defragmentation { state: DefragmentationState::Unfinished, ..other(7, 1, 90_000) };
        for (past, expected) in [
            (vec![other(7, 24, 13_000), other(8, 24, 22_000)], (44, OtherMember)),
            (vec![other(7, 48, 60_000), other(7, 24, 13_000)], (26, OtherMember)),
            (vec![other(7, 24, 13_000), own], (5, Journal)),
            (vec![other(7, 46 * 24, 13_000), failed], (2, Size)),
        ] {
            let forecast = StallForecast::new(&member(200), &past, None);
            assert_eq!((forecast.time.as_secs(), forecast.source), expected);
        }
    }

    #[test]
    fn measurement_of_any_source_expires() {
        for (days, expected) in [(7, 200), (31, 200), (46, 20)] {
            let dated =
                [StallSource::Journal, StallSource::Log].map(|s| past(s, days * 24, 200_000, Some(2_000)));
            let counter =
                Defragmentation { from: dated[0].from, ..past(StallSource::Metrics, 0, 200_000, None) };
            let future = Defragmentation { from: test_time() + Duration::from_hours(days * 24), ..dated[0] };
            for old in [dated[0], dated[1], counter, future] {
                assert_eq!(
                    StallForecast::new(&member(2_000), &[old], None).time.as_secs(),
                    expected,
                    "{old:?}"
                );
            }
        }
    }

    #[test]
    fn stall_of_a_much_smaller_db_is_not_scaled() {
        for (then, now, expected) in [(0, 55, 40), (100, 1_000, 40), (100, 400, 160), (100, 8_000, 80)] {
            let planned =
                StallForecast::new(&member(now), &[past(StallSource::Journal, 1, 40_000, Some(then))], None);
            // The engine scales the forecast again before the step.
            let updated = planned.update(Some(Bytes(now << 20)), &[]);
            assert_eq!([planned, updated].map(|f| f.time.as_secs()), [expected; 2], "{then} to {now} MiB");
        }
    }

    #[test]
    fn delay_is_not_added_to_a_measurement_that_has_it() {
        for (measured, expected) in [(100, 3_100), (3_700, 3_700)] {
            let forecast = StallForecast::from_step(Duration::from_millis(measured), MIN_SIZE);
            assert_eq!(forecast.with_delay(Duration::from_secs(3)).time.as_millis(), expected);
        }
    }

    #[test]
    fn compaction_lowers_only_a_time_whose_size_is_known() {
        let first = [StallForecast::from_step(Duration::from_secs(1), Bytes(200 << 20))];
        for (mib, seconds) in [(Some(2_000), 2), (None, 20)] {
            let planned =
                StallForecast::new(&member(2_000), &[past(StallSource::Metrics, 24, 20_000, mib)], None);
            assert_eq!(planned.update(None, &first).time.as_secs(), seconds);
        }
    }

    #[test]
    fn fast_member_replaces_only_a_guess_by_the_size() {
        let in_use = Bytes(1 << 30);
        let [fast, slow] = [1, 60].map(|time| StallForecast::from_step(Duration::from_secs(time), in_use));
        for source in [ForecastSource::Size, ForecastSource::SlowDisk, ForecastSource::Log] {
            let own = StallForecast::from_time(Duration::from_secs(10), Some(in_use), source);
            assert_eq!(
                own.update(Some(in_use), &[fast]),
                if source == ForecastSource::Size { fast } else { own }
            );
            assert_eq!(own.update(Some(in_use), &[slow, fast]), slow);
        }
    }
}
