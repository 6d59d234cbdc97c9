//! Gives a reading its severity. Nothing here changes a value.
//!
//! A value above a limit of its signal has the severity of that limit, if it is more than a hiccup.
//! Periods of planned work, and those just after an outage, do not count (`excuses.rs`).
//! A warning that only a possible excuse prevents is a note that says so.
//!
//! | kind of value | severity |
//! |---|---|
//! | level or gauge | of the value of now, or of the second highest sample in 20 s if that is higher |
//! | value of a poll | of the second highest sample in 20 s |
//! | progress of an index | of the rate of now |
//! | latency | of the value of now, but at most that of the third slowest call in 60 s |
//! | rate or ratio | of the value of now, with at least 10 events in 60 s. One burst is only a note |
//! | total since the start | only for a latency with at least 10 calls: of its median |
//! | number of events | see `events.rs` |
//! | slowest fsync | see `stalls.rs` |
//!
//! A total, and a poll without a second sample, are a warning only above twice the warning limit, and never critical.
//! If the value is usual now, the scrapes of earlier runs can still show a problem of the last hour.
//!
//! Example: the limits of fsync are 10 ms (note), 500 ms (warning) and 1 s (critical), and its p99 is 1.9 s.
//!
//! | third slowest fsync in 60 s | result |
//! |---|---|
//! | 1.5 s | critical |
//! | 600 ms | warning |
//! | 4 ms | usual: one or two stalls are no trend, and the slowest fsync reports them |

use std::time::Duration;

use itertools::Itertools;

use super::compare::compare_with_past;
use super::events::judge_events;
use super::excuses::{Excuse, Excuses, is_meaningless};
use super::measure::SignalSamples;
use super::problem::{lasting_problem, problem_of_periods};
use super::reading::{Judgement, Reading, Remark, SignalProblem};
use super::stalls::judge_stalls;
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{after, average, calls, increase, window, within};
use crate::diagnose::signals::{Measure, float};
use crate::model::Severity;
use crate::model::log::Cause;
use crate::model::metrics::NOW;
use crate::model::metrics::quantity::Quantity;
use crate::model::units::time_between;

/// A ratio or a median of fewer events says nothing.
const MIN_EVENTS: f64 = 10.0;
/// A level stays unusual while two of its samples within this time are.
const LEVEL_SPAN: Duration = Duration::from_secs(20);
/// The events of one burst lie in fewer periods than this.
const MIN_BUSY_PERIODS: usize = 3;
/// A period that starts at least this long before the first view is from an earlier run.
const MIN_EARLIER_RUN_AGE: Duration = Duration::from_secs(5);

/// Sets the problem of a reading, or marks the reading as excused.
pub(super) fn judge(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) {
    let signal = samples.signal;
    if !signal.can_be_unusual() || (signal.is_harmless)(samples.member) {
        return;
    }
    if reading.judgement == Judgement::Unknown {
        return;
    }
    if is_meaningless(samples) {
        reading.judgement = Judgement::Excused;
        return;
    }
    let severity = match signal.measure {
        Measure::Events(_, per_restart) => return judge_events(reading, samples, excuses, per_restart),
        _ if signal.is_slowest_call() => return judge_stalls(reading, samples, excuses),
        Measure::Level(_) | Measure::Poll(_) | Measure::Gauge(_) => judge_level(reading, samples, excuses),
        Measure::Progress(_) => judge_progress(reading, samples, excuses),
        Measure::Rate(..) | Measure::Ratio(..) | Measure::Latency(..) => {
            judge_counter(reading, samples, excuses)
        }
    };
    reading.problem = match severity {
        Some(severity) if reading.is_since_start => Some(SignalProblem::undated(severity)),
        Some(severity) => Some(current_problem(reading, samples, excuses, severity)),
        None => problem_of_earlier_runs(samples, excuses),
    };
    if matches!(signal.measure, Measure::Gauge(_)) {
        compare_with_past(reading, samples);
    } else if severity < Some(Severity::Warning) {
        note_possible_excuse(reading, samples, excuses);
    }
}

/// A value from the time between two commands may or may not be from the planned work in that time.
fn note_possible_excuse(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) {
    let signal = samples.signal;
    let limit = signal.limits.warning;
    if !signal.is_scraped() || reading.is_since_start || reading.number() <= limit {
        return;
    }
    for period in samples.window(samples.now_span()) {
        if let Some(Excuse::Possible(doubt)) = excuses.find(samples, period)
            && is_surely_above(limit, period, signal.measure)
        {
            reading.problem = Some(SignalProblem::undated(Severity::Note));
            reading.remark = Some(Remark::Doubt(doubt));
        }
    }
}

fn judge_level(
    reading: &mut Reading,
    samples: &SignalSamples<'_>,
    excuses: &Excuses<'_>,
) -> Option<Severity> {
    let limits = samples.signal.limits;
    let at = samples.evidence.at;
    let now = reading.number();
    if excuses.covers(samples, &Period::new(at, at, now)) {
        reading.judgement = Judgement::Excused;
        return None;
    }
    let recent = within(samples.periods, LEVEL_SPAN, at).iter().filter(|p| !excuses.covers(samples, p));
    let mut highest_first = recent.k_largest_by(2, |a, b| a.max.total_cmp(&b.max));
    let highest = highest_first.next();
    let second_highest = highest_first.next();
    let severity = match (samples.signal.measure, second_highest) {
        // One late poll is a hiccup, so the value of now does not decide.
        (Measure::Poll(_), Some(second)) => limits.severity(second.max),
        (Measure::Poll(_), None) => limits.severity_of_one_value(now),
        (_, Some(second)) => limits.severity(now.max(second.max)),
        (_, None) => limits.severity(now),
    };
    // The sentence has the value of now, which alone would not explain this severity.
    if severity > limits.severity(now) {
        let peak = highest?;
        reading.remark = Some(Remark::WasHigher { value: peak.max, age: time_between(peak.to, at) });
    }
    severity
}

/// The rate must be high both with and without the excused periods.
fn judge_progress(reading: &Reading, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> Option<Severity> {
    let counted = window(samples.periods, NOW).iter().filter(|p| !excuses.covers(samples, p));
    let counted_rate = average(counted)?;
    samples.signal.limits.severity(counted_rate.min(reading.number()))
}

/// Judges a rate, a ratio or a latency.
fn judge_counter(
    reading: &mut Reading,
    samples: &SignalSamples<'_>,
    excuses: &Excuses<'_>,
) -> Option<Severity> {
    if reading.is_since_start {
        return judge_total(samples);
    }
    let scrapes = samples.scrapes(samples.now_span());
    if counted(scrapes, samples, excuses).is_empty() || scrapes.iter().any(|p| excuses.is_of_save(samples, p))
    {
        reading.judgement = Judgement::Excused;
        return None;
    }
    // The value must be high both with and without the excused periods.
    let limits = samples.signal.limits;
    let of_all = limits.severity(reading.now?.number)?;
    let counted_value = samples.value_of_now(|period| is_counted(period, samples, excuses))?;
    let of_counted = limits.severity(counted_value.number)?;

    // A window twice as long shows whether it is more than a hiccup.
    let longer = counted(samples.window(2 * samples.now_span()), samples, excuses);
    let highest_proven = if samples.signal.is_latency() {
        proven_by_slow_calls(samples, &longer)?
    } else {
        proven_by_events(samples, excuses, &longer)?
    };
    Some(of_all.min(of_counted).min(highest_proven))
}

/// A total also contains old outages. So an average does not count, and of a latency only the median.
fn judge_total(samples: &SignalSamples<'_>) -> Option<Severity> {
    let all_calls = samples.since_start()?.buckets?;
    if float(all_calls.count()) < MIN_EVENTS {
        return None;
    }
    let median = all_calls.quantile(0.5)?;
    samples.signal.limits.severity_of_one_value(median.as_secs_f64())
}

/// Returns the highest severity that a latency can have.
/// On a quiet cluster the p99 is one single stall, so the third slowest call decides.
fn proven_by_slow_calls(samples: &SignalSamples<'_>, periods: &[&Period]) -> Option<Severity> {
    let seconds = calls(periods.iter().copied()).third_slowest()?.as_secs_f64();
    samples.signal.limits.severity(seconds)
}

/// Returns the highest severity that a rate or a ratio can have.
fn proven_by_events(
    samples: &SignalSamples<'_>,
    excuses: &Excuses<'_>,
    periods: &[&Period],
) -> Option<Severity> {
    if increase(periods.iter().copied()) < MIN_EVENTS {
        return proven_by_earlier_slow_requests(samples, excuses);
    }
    // An API server that starts reads all keys once. Such a burst can touch two periods.
    let busy_count = periods.iter().filter(|period| period.sum > 0.0).count();
    let watched_count = counted(samples.scrapes(2 * NOW), samples, excuses).len();
    if busy_count < watched_count.min(MIN_BUSY_PERIODS) {
        return Some(Severity::Note);
    }
    Some(Severity::Critical)
}

/// A short command sees few slow requests. They continue the problem of the time since the last command.
fn proven_by_earlier_slow_requests(samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> Option<Severity> {
    if samples.signal.cause != Some(Cause::SlowRequests) {
        return None;
    }
    let recent = counted(within(samples.periods, 2 * NOW, samples.evidence.at), samples, excuses);
    let earlier = recent.iter().rfind(|period| period.sum >= MIN_EVENTS)?;
    samples.signal.limits.severity(earlier.max)
}

/// A period counts if etcdtop has watched it, and nothing excuses it.
fn is_counted(period: &Period, samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> bool {
    period.is_dated && !excuses.covers(samples, period)
}

fn counted<'a>(periods: &'a [Period], samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> Vec<&'a Period> {
    periods.iter().filter(|period| is_counted(period, samples, excuses)).collect()
}

/// Returns a problem that lasts, with its start and its peak.
fn current_problem(
    reading: &Reading,
    samples: &SignalSamples<'_>,
    excuses: &Excuses<'_>,
    severity: Severity,
) -> SignalProblem {
    // A critical problem has started when it became a warning.
    let limit = samples.signal.limits.of(severity.min(Severity::Warning));
    let high =
        samples.last_hour().iter().filter(|p| p.max > limit && !excuses.covers(samples, p)).collect_vec();
    let mut problem = lasting_problem(samples, &high, severity);
    problem.peak = problem.peak.into_iter().chain(reading.now).reduce(Quantity::max);
    problem
}

/// Finds a problem in the scrapes of earlier runs. The tracker knows those of this run.
fn problem_of_earlier_runs(samples: &SignalSamples<'_>, excuses: &Excuses<'_>) -> Option<SignalProblem> {
    let limits = samples.signal.limits;
    // This is the warning limit, or the note limit of a signal that never warns.
    let (severity, limit) = limits.levels().rfind(|(severity, _)| *severity <= Severity::Warning)?;
    let started_at = samples.history.started_at()?;
    let high = samples
        .last_hour()
        .iter()
        .take_while(|period| time_between(period.from, started_at) >= MIN_EARLIER_RUN_AGE)
        .filter(|period| is_surely_above(limit, period, samples.signal.measure))
        .filter(|period| !excuses.covers(samples, period))
        .collect_vec();
    let mut problem = problem_of_periods(samples, &high, severity);
    // Only a later scrape shows that the problem is gone.
    let later_scrapes = after(samples.scrapes(NOW), problem.life.last_at()?);
    problem.life.mark_absent(later_scrapes.last()?.to);
    if problem.life.ended_at().is_some() {
        problem.severity = limits.severity(problem.peak?.number)?;
    }
    Some(problem)
}

/// Returns whether a period is above `limit`, and has enough samples to prove that.
fn is_surely_above(limit: f64, period: &Period, measure: Measure) -> bool {
    let has_enough_samples = match measure {
        Measure::Latency(..) => {
            calls([period]).third_slowest().is_some_and(|time| time.as_secs_f64() > limit)
        }
        Measure::Gauge(_) => true,
        _ => period.sum >= MIN_EVENTS,
    };
    period.max > limit && has_enough_samples
}
