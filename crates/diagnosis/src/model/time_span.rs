//! A time that may not be known exactly.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::units::{shift_time, time_between};

/// Two polls of the default interval, with their responses, lie within this time.
const MAX_EXACT_LENGTH: Duration = Duration::from_secs(3);

/// A log line gives a point in time. Two polls or two scrapes give the time between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeSpan {
    pub earliest: Timestamp,
    pub latest: Timestamp,
}

impl TimeSpan {
    pub fn new(earliest: Timestamp, latest: Timestamp) -> Self {
        Self { earliest: earliest.min(latest), latest }
    }

    pub const fn point(at: Timestamp) -> Self {
        Self { earliest: at, latest: at }
    }

    pub fn length(self) -> Duration {
        time_between(self.earliest, self.latest)
    }

    /// Returns whether one time can stand for it.
    pub fn is_exact(self) -> bool {
        self.length() <= MAX_EXACT_LENGTH
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.earliest <= other.latest && other.earliest <= self.latest
    }

    /// Returns zero if they overlap.
    pub fn distance(self, other: Self) -> Duration {
        time_between(self.latest, other.earliest).max(time_between(other.latest, self.earliest))
    }

    /// Returns the time that both have, or a point if there is none.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self::new(self.earliest.max(other.earliest), self.latest.min(other.latest))
    }

    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self::new(self.earliest.min(other.earliest), self.latest.max(other.latest))
    }

    #[must_use]
    pub(crate) fn shifted(self, by: SignedDuration) -> Self {
        Self::new(shift_time(self.earliest, by), shift_time(self.latest, by))
    }
}
