//! Judges the slowest fsync by the intervals between scrapes that show a slow one.
//! A stalled disk finishes few fsyncs, so this cannot wait for many calls.
//!
//! An interval is slow if its value is above the warning limit. It is a warning at once if:
//! - it has an fsync above 2 s, or
//! - another slow interval has ended at most 2 min before it.
//!
//! A slow fsync counts for 30 s after its scrape.
//! The warning is only a note if planned work may be the cause, or if the interval may be old.
//!
//! Example: two commands run 60 s apart, and m2 has an fsync of 3 s between them.
//!
//! | also between them | result |
//! |---|---|
//! | nothing, or a defragmentation of 1 s | warning |
//! | a defragmentation of 10 s | note: the fsync may have been during it |

use std::time::Duration;

use itertools::Itertools;

use super::excuses::{Excuse, Excuses};
use super::measure::SignalSamples;
use super::problem::lasting_problem;
use super::reading::{Doubt, Reading, Remark, SignalProblem};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{MAX_CURRENT_LENGTH, within};
use crate::model::Severity;
use crate::model::metrics::NOW;
use crate::model::units::time_between;

/// One fsync of this many seconds is longer than any election timeout with the defaults of etcd.
const LONG_FSYNC: f64 = 2.0;
/// Two slow intervals that are further apart are two hiccups.
const MAX_PAUSE: Duration = Duration::from_secs(120);

/// Replaces the problem of a reading if its intervals show a stall.
pub(super) fn judge_stalls(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) {
    let limit = samples.signal.limits.warning;
    let slow = samples.last_hour().iter().filter(|period| period.max > limit);
    let unexcused = slow.filter(|p| excuses.find(samples, p) != Some(Excuse::Certain)).collect_vec();
    let certain = unexcused.iter().copied().filter(|p| doubt_about(p, samples, excuses).is_none());
    let certain = certain.collect_vec();

    let stall = if let Some(stall) = find_stall(&certain, samples) {
        reading.problem = Some(lasting_problem(samples, &certain, Severity::Warning));
        if stall.length() > NOW {
            reading.remark = Some(Remark::Covers(time_between(stall.from, samples.evidence.at)));
        }
        stall
    } else if let Some(stall) = find_stall(&unexcused, samples) {
        // If this interval has no doubt, the one before it has.
        let doubt = unexcused.iter().rev().find_map(|period| doubt_about(period, samples, excuses));
        reading.problem = Some(SignalProblem::undated(Severity::Note));
        reading.remark = doubt.map(Remark::Doubt);
        stall
    } else {
        return;
    };
    reading.slowest_call = Some(stall.highest());
}

fn doubt_about(period: &Period, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> Option<Doubt> {
    if let Some(Excuse::Possible(doubt)) = excuses.find(samples, period) {
        return Some(doubt);
    }
    if period.is_dated && period.length() <= MAX_CURRENT_LENGTH {
        return None;
    }
    Some(Doubt::Age(time_between(period.from, samples.evidence.at)))
}

/// Returns the highest of the `slow` intervals that still counts, and is more than a hiccup.
fn find_stall<'a>(slow: &[&'a Period], samples: &SignalSamples<'_>) -> Option<&'a Period> {
    let current = current_periods(samples).first()?;
    let mut stalls = Vec::new();
    for (index, period) in slow.iter().enumerate().filter(|(_, period)| period.to >= current.to) {
        let is_long = period.max >= LONG_FSYNC;
        let is_second = slow[..index].last().is_some_and(|p| time_between(p.to, period.from) <= MAX_PAUSE);
        if is_long || is_second {
            stalls.push(*period);
        }
    }
    stalls.into_iter().max_by(|a, b| a.max.total_cmp(&b.max))
}

fn current_periods<'a>(samples: &SignalSamples<'a>) -> &'a [Period] {
    let scraped_at = samples.scrapes(NOW).last().map_or(samples.evidence.at, |period| period.to);
    within(samples.periods, NOW, scraped_at)
}
