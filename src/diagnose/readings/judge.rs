//! Gives a reading its severity. Nothing here changes a value.

use std::time::Duration;

use itertools::Itertools;

use super::compare::compare_with_past;
use super::events::judge_events;
use super::excuses::{Excuses, is_meaningless};
use super::measure::SignalSamples;
use super::reading::{Judgement, Reading, Remark, SignalProblem};
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{after, average, calls, increase, window, within};
use crate::diagnose::signals::{Measure, Scope, float};
use crate::model::Severity;
use crate::model::log::Cause;
use crate::model::metrics::NOW;
use crate::model::metrics::quantity::Quantity;
use crate::model::units::time_between;

/// A ratio or a median of fewer events says nothing.
const MIN_EVENTS: f64 = 10.0;
/// A level stays unusual while two of its samples within this time are.
const LEVEL_SPAN: Duration = Duration::from_secs(20);

pub(super) fn judge(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses) {
    let signal = samples.signal;
    if !signal.can_be_unusual() || (signal.is_harmless)(samples.member) {
        return;
    }
    if reading.judgement == Judgement::Done && is_meaningless(samples) {
        reading.judgement = Judgement::Excused;
        return;
    }
    let severity = match signal.measure {
        _ if reading.judgement == Judgement::Unknown => return,
        Measure::Events(_, per_restart) => return judge_events(reading, samples, excuses, per_restart),
        Measure::Level(_) | Measure::Poll(_) | Measure::Gauge(_) => judge_level(reading, samples, excuses),
        Measure::Progress(_) => {
            let counted = window(samples.periods, NOW).iter().filter(|p| !excuses.covers(samples, p));
            average(counted).and_then(|rate| signal.limits.severity(rate.min(reading.number())))
        }
        _ if reading.is_since_start => judge_totals(samples),
        _ => judge_counter(reading, samples, excuses),
    };
    reading.problem = match severity {
        Some(severity) if reading.is_since_start => Some(SignalProblem::undated(severity)),
        Some(severity) => Some(date_problem(reading, samples, excuses, severity)),
        None => find_earlier_problem(samples, excuses),
    };
    if matches!(signal.measure, Measure::Gauge(_)) {
        compare_with_past(reading, samples);
    }
}

fn judge_level(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses) -> Option<Severity> {
    let limits = samples.signal.limits;
    let at = samples.view.at;
    let now = reading.number();
    if excuses.covers(samples, &Period::new(at, at, now)) {
        reading.judgement = Judgement::Excused;
        return None;
    }
    let counted = within(samples.periods, LEVEL_SPAN, at).iter().filter(|p| !excuses.covers(samples, p));
    let highest = counted.k_largest_by(2, |a, b| a.max.total_cmp(&b.max)).collect_vec();
    // One late poll is a hiccup.
    let severity = match (samples.signal.measure, highest.get(1)) {
        (Measure::Poll(_), Some(second)) => limits.severity(second.max),
        (Measure::Poll(_), None) => limits.severity_of_one_value(now),
        (_, Some(second)) => limits.severity(now.max(second.max)),
        (_, None) => limits.severity(now),
    };
    if severity > limits.severity(now) {
        let peak = highest.first()?;
        reading.remark = Some(Remark::WasHigher { value: peak.max, age: time_between(peak.to, at) });
    }
    severity
}

/// The totals also contain old outages. So an average does not count, and of a latency only the median.
fn judge_totals(samples: &SignalSamples<'_>) -> Option<Severity> {
    let all = samples.since_start()?.buckets?;
    if float(all.count()) < MIN_EVENTS {
        return None;
    }
    samples.signal.limits.severity_of_one_value(all.quantile(0.5)?.as_secs_f64())
}

/// Judges a rate, a ratio or a latency. A window twice as long shows whether it is more than a hiccup.
fn judge_counter(reading: &mut Reading, samples: &SignalSamples<'_>, excuses: &Excuses) -> Option<Severity> {
    let limits = samples.signal.limits;
    let is_counted = |period: &&Period| period.is_dated && !excuses.covers(samples, period);
    if !samples.scrapes(samples.now_span()).iter().any(|period| is_counted(&period)) {
        reading.judgement = Judgement::Excused;
        return None;
    }
    let severity = limits.severity(reading.now?.number)?;
    let severity = severity.min(limits.severity(samples.combine(is_counted)?.number)?);
    let longer = samples.window(2 * samples.now_span()).iter().filter(is_counted).collect_vec();
    if samples.signal.is_latency() {
        // On a quiet cluster the p99 is one single stall, which is no trend.
        let mut proof = calls(longer.iter().copied()).third_slowest()?.as_secs_f64();
        // The window of a round trip is long, so its newest value ends the problem.
        if samples.signal.scope == Scope::Peer {
            proof = proof.min(longer.last()?.max);
        }
        return Some(severity.min(limits.severity(proof)?));
    }
    if increase(longer.iter().copied()) < MIN_EVENTS {
        if samples.signal.cause != Some(Cause::SlowRequests) {
            return None;
        }
        // A short command sees few slow requests. They continue the problem of the time since the last command.
        let mut recent = within(samples.periods, 2 * NOW, samples.view.at).iter().filter(is_counted);
        let earlier = recent.rfind(|period| period.sum >= MIN_EVENTS)?;
        return Some(severity.min(limits.severity(earlier.max)?));
    }
    // An API server that starts reads all keys once. Such a burst can touch two periods.
    let watched = samples.scrapes(2 * NOW).iter().filter(is_counted).count();
    let is_one_burst = longer.iter().filter(|period| period.sum > 0.0).count() < watched.min(3);
    Some(if is_one_burst { Severity::Note } else { severity })
}

/// Adds the start and the peak to a problem that lasts.
fn date_problem(
    reading: &Reading,
    samples: &SignalSamples<'_>,
    excuses: &Excuses,
    severity: Severity,
) -> SignalProblem {
    let limit = samples.signal.limits.of(severity.min(Severity::Warning));
    let high = samples.last_hour().iter().filter(|p| p.max > limit && !excuses.covers(samples, p));
    let high = high.collect_vec();
    // An earlier high value may have been a hiccup.
    let last = high.chunk_by(|a, b| time_between(a.to, b.from) <= samples.now_span()).next_back();
    let mut problem = problem_of(samples, last.unwrap_or_default(), severity);
    problem.peak = problem.peak.into_iter().chain(reading.now).reduce(Quantity::max);
    problem
}

/// Finds a problem in the scrapes of earlier runs. The tracker knows those of this run.
fn find_earlier_problem(samples: &SignalSamples<'_>, excuses: &Excuses) -> Option<SignalProblem> {
    let signal = samples.signal;
    let (severity, limit) = signal.limits.levels().rfind(|(severity, _)| *severity <= Severity::Warning)?;
    let started_at = samples.history.started_at()?;
    let earlier = samples.last_hour().iter().take_while(|p| time_between(p.from, started_at).as_secs() >= 5);
    let high = earlier.filter(|period| {
        let is_enough = match signal.measure {
            Measure::Latency(..) => {
                calls([*period]).third_slowest().is_some_and(|time| time.as_secs_f64() > limit)
            }
            Measure::Gauge(_) => true,
            _ => period.sum >= MIN_EVENTS,
        };
        period.max > limit && is_enough && !excuses.covers(samples, period)
    });
    let mut problem = problem_of(samples, &high.collect_vec(), severity);
    // Only a later measurement shows that it is gone.
    let later = after(samples.scrapes(NOW), problem.life.last_at()?);
    problem.life.mark_absent(later.last()?.to);
    if problem.life.ended_at().is_some() {
        problem.severity = signal.limits.severity(problem.peak?.number)?;
    }
    Some(problem)
}

fn problem_of(samples: &SignalSamples<'_>, high: &[&Period], severity: Severity) -> SignalProblem {
    let times = high.iter().map(|period| Episode { from: period.from, to: period.to });
    let life = Life::from_times(times, samples.now_span());
    let start = life.extent().map(|extent| extent.from);
    let own = high.iter().filter(|period| Some(period.from) >= start);
    SignalProblem { severity, life, peak: own.map(|period| period.highest()).reduce(Quantity::max) }
}
