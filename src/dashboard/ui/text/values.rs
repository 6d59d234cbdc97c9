//! Values as text. A value has the colour of its own number, on every screen.

use std::fmt::Display;
use std::time::Duration;

use ratatui::style::Style;

use super::lines::{StyledLine, muted, spans, styled};
use crate::dashboard::ui::style::{Mark, PLAIN, UNKNOWN, WARNING};
use crate::diagnose::readings::{Aggregate, Reading};
use crate::diagnose::signals::{Signal, all_signals};
use crate::model::cluster::quota_severity;
use crate::model::units::{percent, quantity, thousands};
use crate::model::{MemberView, Severity};

/// Returns a dash for an unknown value.
pub fn value(value: Option<impl ToString>) -> StyledLine {
    match value {
        Some(value) => spans![value.to_string()],
        None => muted(UNKNOWN),
    }
}

pub fn warn_if(is_warning: bool, text: StyledLine) -> StyledLine {
    if is_warning { styled(text, WARNING) } else { text }
}

/// Returns a text such as `1 step` and `3 steps`.
pub fn count(n: usize, noun: &str) -> String {
    quantity(n as u64, noun)
}

pub fn find_signal(name: &str) -> Option<&'static Signal> {
    all_signals().find(|signal| signal.name == name)
}

/// Returns the text of a number with its colour, and two columns for its mark.
pub fn with_severity(signal: &Signal, number: f64, text: impl Display) -> StyledLine {
    let (symbol, style) = match signal.severity_of(number) {
        None => (" ", PLAIN),
        Some(Severity::Note) => ("•", severity_color(signal, number).unwrap_or(PLAIN)),
        Some(severity) => (Mark::from(severity).symbol(), Mark::from(severity).style()),
    };
    styled(format!("{text} {symbol}"), style)
}

/// Returns `None` if the number has no colour.
pub fn severity_color(signal: &Signal, number: f64) -> Option<Style> {
    match signal.severity_of(number)? {
        Severity::Note if signal.is_far_above_note(number) => Some(WARNING),
        Severity::Note => None,
        severity => Some(Mark::from(severity).color()),
    }
}

/// Returns the limits of a signal, the lowest first. A recommendation that equals the warning is left out.
pub fn limits_of(signal: &Signal) -> impl Iterator<Item = (Severity, f64)> {
    signal
        .limits
        .levels()
        .filter(|(severity, limit)| *severity > Severity::Note || *limit < signal.limits.warning)
}

pub const fn limit_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Note => "recommended",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

/// Returns the highest of the readings of one signal.
pub fn highest<'a>(readings: impl IntoIterator<Item = &'a Reading>, aggregate: Aggregate) -> StyledLine {
    let values = readings.into_iter().filter_map(|r| Some((r, r.value(aggregate)?.0.number)));
    let Some((reading, number)) = values.max_by(|a, b| a.1.total_cmp(&b.1)) else {
        return spans![muted(UNKNOWN), "  "];
    };
    let text = reading.format(aggregate).unwrap_or_default();
    // The limits are not for the sum of a counter.
    if aggregate == Aggregate::SinceStart && !reading.signal.is_latency() {
        return spans![text, "  "];
    }
    with_severity(reading.signal, number, text)
}

/// Returns the value of a signal on one member. Of several peers or methods, it is the highest.
pub fn member_value(readings: &[Reading], m: &MemberView, signal: &str, aggregate: Aggregate) -> StyledLine {
    highest(readings.iter().filter(|r| r.signal.name == signal && r.is_shown_at(m)), aggregate)
}

pub fn quota_mark(share: f64) -> Mark {
    quota_severity(share).map_or(Mark::Ok, Mark::from)
}

/// Returns the share of its quota that a db uses.
pub fn quota_share(share: Option<f64>) -> StyledLine {
    let mark = share.map(quota_mark).filter(|mark| *mark != Mark::Ok);
    styled(value(share.map(percent)), mark.map_or(PLAIN, Mark::style))
}

/// Returns a text such as `0.4` or `31`. Only no event at all is `0`, and a plural fits after each result.
/// Rounds to two significant digits, so that the text of a steady rate stays the same.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // rates are small and not negative
pub fn per_second(rate: f64) -> String {
    match rate {
        ..=0.0 => "0".into(),
        ..0.05 => "<0.1".into(),
        ..1.95 => format!("{rate:.1}"),
        ..10.0 => format!("{rate:.0}"),
        _ => {
            let step = 10_f64.powf(rate.log10().floor() - 1.0);
            thousands(((rate / step).round() * step) as u64)
        }
    }
}

/// Returns a text such as `4:07` or `1:04:07`.
pub fn clock_time(d: Duration) -> String {
    let (hours, minutes, seconds) = (d.as_secs() / 3_600, d.as_secs() / 60 % 60, d.as_secs() % 60);
    if hours > 0 { format!("{hours}:{minutes:02}:{seconds:02}") } else { format!("{minutes}:{seconds:02}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::ui::style::CRITICAL;
    use crate::diagnose::signals::names;

    #[test]
    fn low_rate_is_neither_zero_nor_singular() {
        assert_eq!(
            [0.0, 0.03, 0.4, 1.0, 7.2, 1_234.0].map(per_second),
            ["0", "<0.1", "0.4", "1.0", "7", "1,200"]
        );
    }

    #[test]
    fn worse_value_never_looks_better() {
        let fsync = find_signal(names::FSYNC).unwrap();
        let looks =
            [0.009, 0.016, 0.021, 0.05, 0.6, 1.9].map(|seconds| with_severity(fsync, seconds, String::new()));
        let expected =
            [("  ", PLAIN), (" •", PLAIN), (" •", PLAIN), (" •", WARNING), (" ▲", WARNING), (" ✖", CRITICAL)];
        assert_eq!(looks, expected.map(|(text, style)| styled(text, style)));
    }
}
