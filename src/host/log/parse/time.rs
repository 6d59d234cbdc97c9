//! The forms of time in logs.

use std::cell::{LazyCell, OnceCell};

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// What a time says. Times of different precision cannot be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precision {
    NoYear,
    NoZone,
    Exact,
}

/// A time as the log has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogTime<'a> {
    text: &'a str,
    pub(crate) precision: Precision,
}

impl<'a> LogTime<'a> {
    /// Takes the time from the start of a text.
    pub(crate) fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let bytes = text.as_bytes();
        let (end, precision) = match bytes {
            [b'1' | b'2', _, _, _, b'-' | b'/', _, _, _, _, _, b'T' | b' ', _, _, b':', ..] => {
                let end = word_end(bytes, 19)?;
                let has_zone = bytes[19..end].iter().rev().any(|b| matches!(b, b'Z' | b'+' | b'-'));
                (end, if has_zone { Precision::Exact } else { Precision::NoZone })
            }
            [_, _, _, b' ', _, _, b' ', _, _, b':', _, _, b':', ..] => {
                (word_end(bytes, 15)?, Precision::NoYear)
            }
            [b'1' | b'2', ..] => {
                let end = word_end(bytes, 0)?;
                if end < 10 || text[..end].parse::<f64>().is_err() {
                    return None;
                }
                (end, Precision::Exact)
            }
            _ => return None,
        };
        Some((Self { text: &text[..end], precision }, &text[end..]))
    }

    pub(crate) fn new(text: &'a str) -> Option<Self> {
        Some(Self::split(text)?.0)
    }

    /// Returns the more precise time, or `inner` if they are equal.
    pub(super) fn better(outer: Option<Self>, inner: Option<Self>) -> Option<Self> {
        if outer.map(|time| time.precision) > inner.map(|time| time.precision) { outer } else { inner }
    }
}

fn word_end(bytes: &[u8], start: usize) -> Option<usize> {
    let rest = bytes.get(start..)?;
    Some(start + rest.iter().position(|b| *b <= b' ' || matches!(b, b';' | b'"')).unwrap_or(rest.len()))
}

/// Supplies the zone and the year for times that lack them.
#[derive(Debug)]
pub(crate) struct Calendar {
    /// The search for the zone of this host takes a millisecond, and most logs do not need it.
    zone: LazyCell<TimeZone>,
    tomorrow: OnceCell<Date>,
}

impl Default for Calendar {
    fn default() -> Self {
        Self::new(|| TimeZone::UTC)
    }
}

impl Calendar {
    pub(crate) const fn new(zone: fn() -> TimeZone) -> Self {
        Self { zone: LazyCell::new(zone), tomorrow: OnceCell::new() }
    }

    /// Returns `None` outside the years 1970 to 2999, so that no calculation with the result overflows.
    pub(crate) fn resolve(&self, LogTime { text, precision }: LogTime<'_>) -> Option<Timestamp> {
        let at = match precision {
            Precision::Exact if text.as_bytes()[4] == b'-' => text.parse().ok()?,
            Precision::Exact => from_epoch(text.parse().ok()?)?,
            Precision::NoZone => {
                let time = text.parse().or_else(|_| text.replace('/', "-").parse());
                self.zone.to_timestamp(time.ok()?).ok()?
            }
            Precision::NoYear => self.zone.to_timestamp(self.within_last_year(text)?).ok()?,
        };
        (0..32_503_680_000).contains(&at.as_second()).then_some(at)
    }

    fn within_last_year(&self, text: &str) -> Option<DateTime> {
        let (month, _) = (1..).zip(MONTHS).find(|(_, name)| text.starts_with(name))?;
        let day = text.get(4..6)?.trim_start().parse().ok()?;
        let tomorrow = self
            .tomorrow
            .get_or_init(|| self.zone.to_datetime(Timestamp::now() + SignedDuration::from_hours(24)).date());
        let is_later = (month, day) > (tomorrow.month(), tomorrow.day());
        let date = Date::new(tomorrow.year() - i16::from(is_later), month, day).ok()?;
        Some(date.to_datetime(text.get(7..)?.parse().ok()?))
    }
}

/// zap counts seconds, and journald microseconds.
fn from_epoch(number: f64) -> Option<Timestamp> {
    let seconds = [1.0, 1e3, 1e6, 1e9].into_iter().map(|unit| number / unit).find(|s| *s < 1e10)?;
    Timestamp::from_duration(SignedDuration::try_from_secs_f64(seconds).ok()?).ok()
}
