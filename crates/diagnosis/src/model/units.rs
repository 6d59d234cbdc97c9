//! Formats values for people.
//! The rounding is deliberate: a cell that changes with every poll must be redrawn with every poll.

use std::time::Duration;

use humansize::{BINARY, FormatSizeOptions};
use itertools::Itertools;
use jiff::{Span, SpanRelativeTo, Timestamp};

/// Reads a duration such as `500ms`, `1m30s` or `3 d 4 h`. A day has 24 hours.
/// Returns `None` for a negative duration, for months and years, and for a number without a unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // Go, and therefore etcdctl, accepts `.5s`.
    let zero = if text.trim().starts_with('.') { "0" } else { "" };
    let span: Span = format!("{zero}{}", text.trim()).parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

/// Returns zero if `later` is before `earlier`.
pub fn time_between(earlier: Timestamp, later: Timestamp) -> Duration {
    // Each poll calls this thousands of times, and integers are much faster in a debug build.
    match u64::try_from(later.as_nanosecond() - earlier.as_nanosecond()) {
        Ok(nanoseconds) => Duration::from_nanos(nanoseconds),
        Err(_) => Duration::try_from(later.duration_since(earlier)).unwrap_or_default(),
    }
}

/// Shows two decimals from 1 GiB on, one below 10 MiB, else none: `1.28 GiB`, `281 MiB`, `2.8 MiB`, `20 KiB`,
/// `512 B`.
pub fn bytes(n: u64) -> String {
    let options = size_options(n);
    humansize::format_size(n, options.decimal_zeroes(options.decimal_places))
}

/// Like [`bytes`], but a whole number has no decimals: `2 GiB`.
pub fn round_bytes(n: u64) -> String {
    humansize::format_size(n, size_options(n))
}

fn size_options(n: u64) -> FormatSizeOptions {
    const GIB: u64 = 1 << 30;
    const MIB: u64 = 1 << 20;
    let decimals = match n {
        GIB.. => 2,
        MIB..10_000_000 => 1,
        _ => 0,
    };
    FormatSizeOptions::from(BINARY).decimal_places(decimals).decimal_zeroes(0)
}

/// Returns a text such as `1,285,023`.
pub fn thousands(n: u64) -> String {
    n.to_string().as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).join(",")
}

/// Returns a text such as `1 key` or `1,200 keys`.
pub fn quantity(n: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(n), if n == 1 { "" } else { "s" })
}

/// Shows two significant digits: `0.8 ms`, `1.2 ms`, `12 ms`, `250 ms`, `1.4 s`.
pub fn latency(d: Duration) -> String {
    let ms = d.as_secs_f64() * 1e3;
    match ms {
        ..9.95 => format!("{:.1} ms", ms.max(0.1)),
        9.95..99.5 => format!("{ms:.0} ms"),
        99.5..995.0 => format!("{:.0} ms", (ms / 10.0).round() * 10.0),
        995.0..9_950.0 => format!("{:.1} s", ms / 1e3),
        _ => age(d),
    }
}

/// Shows the largest unit and the next one: `4 s`, `3 min`, `6 h 12 min`, `3 d 4 h`.
pub fn age(d: Duration) -> String {
    let s = d.as_secs();
    match (s / 86_400, s / 3_600 % 24, s / 60 % 60) {
        (0, 0, 0) => format!("{s} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, 0) => format!("{hours} h"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, 0, _) => format!("{days} d"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

/// Returns a text such as `4 s ago`, or `just now`.
pub fn ago(d: Duration) -> String {
    if d.as_secs() == 0 { "just now".into() } else { format!("{} ago", age(d)) }
}

/// Formats a finished period. Minutes have seconds, as in `1 min 43 s`.
pub fn span(d: Duration) -> String {
    match (d.as_secs() / 60, d.as_secs() % 60) {
        (1..60, seconds @ 1..) => format!("{} {seconds} s", age(d)),
        _ => age(d),
    }
}

/// Formats a period that may be shorter than a second: `600 ms`, `4 s`, `1 min 43 s`.
pub fn short_duration(d: Duration) -> String {
    if d < Duration::from_secs(1) { latency(d) } else { span(d) }
}

/// Formats a share, where 1 is everything, as a whole percentage.
/// It is 0% only for 0, and 100% only for everything.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // clamped to 0..=100 where it matters
pub fn percent(share: f64) -> String {
    if !share.is_finite() || share < 0.0 {
        return "?".into();
    }
    let whole = (share * 100.0).round() as u64;
    match whole {
        0 if share > 0.0 => "<1%".into(),
        100 if share < 1.0 => "99%".into(),
        // Limits the width of absurd values.
        n if n > 999 => ">999%".into(),
        n => format!("{n}%"),
    }
}

/// Formats milliseconds as seconds with one decimal, such as `1.4 s`.
pub fn tenths_of_seconds(milliseconds: u64) -> String {
    let tenths = milliseconds.saturating_add(50) / 100;
    if tenths == 0 { "<0.1 s".into() } else { format!("{}.{} s", tenths / 10, tenths % 10) }
}

/// Converts a time after the host's clock was set.
pub fn shift_time(at: Timestamp, by: jiff::SignedDuration) -> Timestamp {
    at.checked_add(by).unwrap_or(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_two_units_at_most() {
        for (seconds, want) in [(5, "5 s"), (60, "1 min"), (103, "1 min 43 s"), (3_600 + 720, "1 h 12 min")] {
            assert_eq!(span(Duration::from_secs(seconds)), want);
        }
    }

    #[test]
    fn sizes_have_three_digits() {
        for (n, want) in [
            (0, "0 B"),
            (512, "512 B"),
            (20_480, "20 KiB"),
            (2_936_013, "2.8 MiB"),
            (47_185_920, "45 MiB"),
            (1_377_964_032, "1.28 GiB"),
            (8 << 30, "8.00 GiB"),
            (u64::MAX, "16.00 EiB"),
        ] {
            assert_eq!(bytes(n), want);
        }
    }

    #[test]
    fn thousands_are_separated() {
        for (n, want) in [(0, "0"), (999, "999"), (1_000, "1,000"), (1_285_023, "1,285,023")] {
            assert_eq!(thousands(n), want);
        }
    }

    #[test]
    fn latencies_have_two_digits_at_most() {
        for (us, want) in [
            (10, "0.1 ms"),
            (812, "0.8 ms"),
            (960, "1.0 ms"),
            (1_240, "1.2 ms"),
            (12_400, "12 ms"),
            (254_000, "250 ms"),
            (1_400_000, "1.4 s"),
            (61_000_000, "1 min"),
        ] {
            assert_eq!(latency(Duration::from_micros(us)), want, "{us} µs");
        }
    }

    #[test]
    fn ages_have_two_units_at_most() {
        for (s, want) in [
            (0, "0 s"),
            (59, "59 s"),
            (61, "1 min"),
            (3_600, "1 h"),
            (22_320, "6 h 12 min"),
            (273_600, "3 d 4 h"),
        ] {
            assert_eq!(age(Duration::from_secs(s)), want);
        }
    }

    #[test]
    fn only_exact_shares_are_0_or_100_percent() {
        for (share, want) in [
            (0.0, "0%"),
            (0.001, "<1%"),
            (0.5, "50%"),
            (0.999, "99%"),
            (1.0, "100%"),
            (1.3, "130%"),
            (f64::NAN, "?"),
        ] {
            assert_eq!(percent(share), want);
        }
    }

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 1_001].map(|n| quantity(n, "key")), ["0 keys", "1 key", "1,001 keys"]);
    }
}
