//! Turns two scrapes into a period. For all signals, only this file knows about restarts of counters and gaps.
//!
//! A period has the increase of a counter between two scrapes. If the process has restarted between them, the period
//! starts with the new process, and has the whole value of the counter. A period of more than 15 minutes is not dated.
//!
//! Example: a counter is 500 at 12:00:00 and 20 at 12:00:30, and etcd has started at 12:00:20.
//! The period has 20 events in 10 s.

use jiff::Timestamp;

use super::series::Period;
use crate::diagnose::finding::measurement::Unit;
use crate::diagnose::signals::{Counter, CounterStart, Measure, Signal, Subject, float};
use crate::model::MetricsSample;
use crate::model::metrics::SAME_START;
use crate::model::metrics::totals::{MAX_DATED_SPAN, Scrape};
use crate::model::units::time_between;

/// The time between two scrapes, or from the start of a process to a scrape.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScrapeInterval<'a> {
    from: Timestamp,
    to: Timestamp,
    /// `None` at the start of a process.
    before: Option<&'a MetricsSample>,
    after: &'a MetricsSample,
    is_dated: bool,
    /// The elections that polls have shown while the process was starting.
    missed_elections: u64,
}

impl<'a> ScrapeInterval<'a> {
    /// Returns the whole life of a process. It is empty if the start is unknown.
    pub(crate) fn since_start(at: Timestamp, sample: &'a MetricsSample) -> Self {
        let from = sample.started_at.map_or(at, |start| start.min(at));
        Self { from, to: at, before: None, after: sample, is_dated: false, missed_elections: 0 }
    }

    /// `elections` has the times at which polls have shown a new leader.
    pub(super) fn between(last: &'a Scrape, next: &'a Scrape, elections: &[Timestamp]) -> Self {
        let mut interval = Self::since_start(next.at, &next.sample);
        if !is_restart(last, next) {
            interval.before = Some(&last.sample);
        }
        // The start is on the clock of the member, which can be wrong.
        if interval.before.is_some() || interval.from < last.at || interval.from == next.at {
            interval.from = last.at;
        }
        if interval.is_from_start() {
            let missed = elections.iter().filter(|at| interval.from < **at && **at <= next.at);
            interval.missed_elections = missed.count() as u64;
        }
        interval.is_dated = time_between(interval.from, interval.to) <= MAX_DATED_SPAN;
        interval
    }

    pub(super) const fn start(&self) -> Timestamp {
        self.from
    }

    pub(super) const fn is_from_start(&self) -> bool {
        self.before.is_none()
    }

    /// Returns `None` if the scrapes lack the signal, or if a latency has no new call.
    pub(crate) fn period(&self, signal: &Signal, subject: &Subject) -> Option<Period> {
        if self.is_from_start() && signal.counter_start == CounterStart::RaftIndex {
            return None;
        }
        let period = match signal.measure {
            Measure::Level(_) | Measure::Poll(_) | Measure::Progress(_) => return None,
            Measure::Gauge(read) => Period::new(self.to, self.to, read(self.after)?),
            Measure::Rate(..) if self.from == self.to => return None,
            Measure::Rate(counter, factor) => {
                let seconds = time_between(self.from, self.to).as_secs_f64();
                // The start of a process is known only to the second.
                let seconds = if self.is_from_start() { seconds.max(1.0) } else { seconds };
                let own = self.own_calls(signal, subject).unwrap_or(0.0);
                let count = (self.increase(counter, subject)? - own).max(0.0);
                self.quotient(count, seconds / factor(self.after)?)
            }
            Measure::Ratio(part, whole) => {
                let part = self.increase(part, subject)?;
                let whole = self.increase(whole, subject)?;
                // etcd updates the two counters at different moments.
                self.quotient(part, if signal.unit == Unit::Share { whole.max(part) } else { whole })
            }
            Measure::Events(counter, _) => {
                let mut count = self.increase(counter, subject)?;
                if signal.counter_start == CounterStart::AfterElections {
                    count = count.max(float(self.missed_elections));
                }
                self.quotient(count, 1.0)
            }
            Measure::Latency(quantile, read) => {
                let all = read(self.after, subject)?;
                let new = match self.before.and_then(|sample| read(sample, subject)) {
                    Some(before) => all.since(before),
                    None => all.clone(),
                };
                let value = new.estimate(quantile)?;
                Period {
                    accuracy: value.accuracy,
                    buckets: Some(Box::new(new)),
                    ..self.quotient(value.number, 1.0)
                }
            }
        };
        if period.max.is_finite() { Some(period) } else { None }
    }

    fn quotient(&self, sum: f64, weight: f64) -> Period {
        let value = if weight > 0.0 { sum / weight } else { 0.0 };
        Period { sum, weight, is_dated: self.is_dated, ..Period::new(self.from, self.to, value) }
    }

    /// Their counter starts with etcdtop, so it says nothing about the time since the start of etcd.
    fn own_calls(&self, signal: &Signal, subject: &Subject) -> Option<f64> {
        let before = (signal.own_calls)(self.before?, subject)?;
        Some(float((signal.own_calls)(self.after, subject)?.saturating_sub(before)))
    }

    fn increase(&self, counter: Counter, subject: &Subject) -> Option<f64> {
        let now = counter(self.after, subject)?;
        let before = match self.before {
            Some(sample) => counter(sample, subject)?,
            None => 0,
        };
        Some(float(now.checked_sub(before).unwrap_or(now)))
    }
}

/// The start time also changes when the clock of the member is set. The CPU time does not.
fn is_restart(last: &Scrape, next: &Scrape) -> bool {
    let has_other_start = !last.sample.same_process(&next.sample);
    let (Some(before), Some(now)) = (last.sample.cpu_millis, next.sample.cpu_millis) else {
        return has_other_start;
    };
    let has_started_between = next.sample.started_at.is_some_and(|start| {
        time_between(start, last.at) <= SAME_START && time_between(next.at, start) <= SAME_START
    });
    now < before || (has_other_start && has_started_between)
}
