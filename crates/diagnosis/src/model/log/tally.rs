//! The count and the times of some lines of a log.

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;

use crate::model::units::{age, latency, thousands, time_between};

/// The sum of some lines. The times are `None` if the log has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub count: u64,
    /// The longest duration, delay or clock difference.
    pub worst: Option<Duration>,
    pub first_at: Option<Timestamp>,
    pub last_at: Option<Timestamp>,
}

impl std::ops::Add for Tally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            worst: self.worst.max(other.worst),
            first_at: self.first_at.into_iter().chain(other.first_at).min(),
            last_at: self.last_at.max(other.last_at),
        }
    }
}

impl std::iter::Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), |sum, tally| sum + tally)
    }
}

impl Tally {
    /// Returns the time from the first line to the last.
    pub fn span(&self) -> Duration {
        self.first_at.zip(self.last_at).map_or(Duration::ZERO, |(first, last)| time_between(first, last))
    }
}

/// A text such as `logged 12x in 3 min, up to 5.2 s`.
impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "logged {}x", thousands(self.count))?;
        if self.span().as_secs() > 0 {
            write!(f, " in {}", age(self.span()))?;
        }
        let worst = self.worst.filter(|worst| worst.as_millis() > 0);
        worst.map_or(Ok(()), |worst| write!(f, ", up to {}", latency(worst)))
    }
}
