//! Reads the values of a signal from the history. Nothing here knows about limits or planned work.
//!
//! The value of now is the newest level, the rate, ratio or latency of the last 30 s, or the number of events in the
//! last hour. A value from `/metrics` needs a current scrape. A counter without two scrapes has only its total since
//! the start of etcd, and the reading says so. The worst value is that of the last hour.
//!
//! Example: after its first scrape, `diagnose` has the p99 of all fsyncs since etcd started, shown as `~4.0 ms`.
//! After the second scrape, it has the p99 of the fsyncs between the two.

use std::time::Duration;

use jiff::Timestamp;

use super::reading::{Judgement, Reading, Remark};
use crate::diagnose::finding::measurement::{Direction, Unit};
use crate::diagnose::history::interval::ScrapeInterval;
use crate::diagnose::history::series::{after, average, calls, increase, within};
use crate::diagnose::history::{ClusterHistory, Period, WHOLE_CLUSTER};
use crate::diagnose::signals::{Measure, Signal, Subject};
use crate::model::metrics::quantity::Quantity;
use crate::model::metrics::{NOW, RECENT};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberId, MemberView};

/// Scrapes come a little late. The sentence about a longer period says how long it is.
const MAX_LENGTH_WITHOUT_REMARK: Duration = Duration::from_secs(NOW.as_secs() + 5);

/// Everything that is known about one signal of one member.
pub(super) struct SignalSamples<'a> {
    pub(super) evidence: &'a ClusterEvidence,
    pub(super) history: &'a ClusterHistory,
    pub(super) member: &'a MemberView,
    pub(super) signal: &'static Signal,
    pub(super) subject: &'a Subject,
    pub(super) periods: &'a [Period],
    /// The owner of the series. A member that has never responded can lack an id, and has no series.
    owner: Option<MemberId>,
}

impl<'a> SignalSamples<'a> {
    pub(super) fn new(
        evidence: &'a ClusterEvidence,
        history: &'a ClusterHistory,
        member: &'a MemberView,
        signal: &'static Signal,
        subject: &'a Subject,
    ) -> Self {
        let owner = if signal.has_one_series() { Some(WHOLE_CLUSTER) } else { member.id };
        let periods = match owner {
            Some(id) => history.periods_of(id, signal.name, subject),
            None => &[],
        };
        Self { evidence, history, member, signal, subject, periods, owner }
    }

    /// Returns the time that the value of now covers. etcd measures a round trip only every 30 s.
    pub(super) fn now_span(&self) -> Duration {
        if self.signal.is_round_trip() { 3 * NOW } else { NOW }
    }

    /// Returns the times between the last scrapes.
    pub(super) fn scrapes(&self, span: Duration) -> &'a [Period] {
        self.owner.map_or(&[], |id| self.history.scrape_window(self.evidence, id, span))
    }

    /// Returns the periods of the signal within [`Self::scrapes`].
    pub(super) fn window(&self, span: Duration) -> &'a [Period] {
        self.scrapes(span).first().map_or(&[], |first| after(self.periods, first.from))
    }

    pub(super) fn last_hour(&self) -> &'a [Period] {
        within(self.periods, RECENT, self.evidence.at)
    }

    /// Returns the whole life of the process as one period.
    pub(super) fn since_start(&self) -> Option<Period> {
        let interval = ScrapeInterval::since_start(self.member.metrics_at?, self.member.metrics.as_ref()?);
        interval.period(self.signal, self.subject)
    }

    /// Returns the rate, ratio or latency of now, from the periods that `is_counted` accepts.
    pub(super) fn value_of_now(&self, is_counted: impl Fn(&Period) -> bool) -> Option<Quantity> {
        let periods = self.window(self.now_span()).iter().filter(|period| is_counted(period));
        let number = match self.signal.measure {
            Measure::Latency(quantile, _) => return calls(periods).estimate(quantile),
            // The series of a method starts with its first call, and the time before it counts too.
            Measure::Rate(..) if self.signal.is_of_method() => {
                let scrapes = self.scrapes(NOW).iter().filter(|period| is_counted(period));
                increase(periods) / scrapes.map(|period| period.weight).sum::<f64>()
            }
            _ => average(periods)?,
        };
        if number.is_finite() { Some(Quantity::exact(number)) } else { None }
    }

    /// A member that waits for its disk answers scrapes, but not `Status`.
    fn has_current_scrape(&self) -> bool {
        let m = self.member;
        let is_answering =
            m.state.is_responding() || (m.state.can_be_measured() && m.metrics_at > Some(m.since));
        is_answering && self.history.has_current_scrape(m, self.evidence.at)
    }
}

/// Returns `None` if the signal has no value, now and in the last hour.
pub(super) fn measure(samples: &SignalSamples<'_>) -> Option<Reading> {
    let SignalSamples { evidence, member, signal, .. } = *samples;
    let mut reading = Reading::new(signal, member, samples.subject.clone());
    match signal.measure {
        Measure::Level(read) => set_level(&mut reading, read(evidence, member)),
        Measure::Poll(read) => {
            if member.state.is_responding() {
                set_level(&mut reading, read(member));
            }
        }
        Measure::Progress(_) => {
            if member.state.is_healthy() {
                set_level(&mut reading, samples.history.rate(samples.owner?, signal.name));
            }
        }
        Measure::Gauge(read) => {
            if samples.has_current_scrape() {
                set_level(&mut reading, read(member.metrics.as_ref()?));
            }
        }
        Measure::Rate(..) | Measure::Ratio(..) | Measure::Latency(..) | Measure::Events(..) => {
            if samples.has_current_scrape() && !signal.is_frozen(evidence, samples.subject) {
                measure_counter(&mut reading, samples);
            }
        }
    }
    reading.worst = worst(samples);
    // A command reads its host after its last view, so the history lacks that value.
    if reading.worst.is_none() && !reading.is_since_start {
        reading.worst = reading.now.map(|now| (now, evidence.at));
    }
    reading.stall = stall(&reading, samples);
    if reading.now.is_none() && reading.worst.is_none() && reading.total.is_none() {
        return None;
    }
    Some(reading)
}

fn set_level(reading: &mut Reading, level: Option<f64>) {
    if let Some(level) = level
        && level.is_finite()
    {
        reading.now = Some(Quantity::exact(level));
        reading.judgement = Judgement::Done;
    }
}

fn measure_counter(reading: &mut Reading, samples: &SignalSamples<'_>) {
    let signal = samples.signal;
    let whole_life = samples.since_start();
    reading.judgement = Judgement::Done;
    if let Some(period) = &whole_life {
        reading.total =
            Some(if signal.is_latency() { period.highest() } else { Quantity::exact(period.sum) });
    }
    match signal.measure {
        Measure::Events(..) => {
            if whole_life.is_some() {
                reading.now = Some(Quantity::exact(events_of_last_hour(samples)));
            }
        }
        Measure::Latency(..) => reading.now = samples.value_of_now(|_| true),
        _ => {
            reading.now = samples.value_of_now(|_| true);
            let periods = samples.window(NOW);
            if !periods.is_empty() {
                reading.increase = Some(increase(periods));
            }
        }
    }
    if let Some(whole_life) = whole_life
        && has_only_total(samples, &whole_life)
    {
        reading.now = Some(whole_life.highest());
        reading.is_since_start = true;
    } else if let [only] = samples.scrapes(samples.now_span())
        && only.length() > MAX_LENGTH_WITHOUT_REMARK
        && signal.unit != Unit::Events
    {
        reading.remark = Some(Remark::Covers(only.length()));
    }
}

/// Returns whether the total since the start must stand in for the value of now.
fn has_only_total(samples: &SignalSamples<'_>, whole_life: &Period) -> bool {
    match samples.signal.measure {
        Measure::Events(..) => {
            let all = increase(samples.last_hour());
            let dated = increase(samples.last_hour().iter().filter(|period| period.is_dated));
            // A smaller total lacks the events of an earlier process.
            dated == 0.0 && all > 0.0 && whole_life.sum >= all
        }
        // The slowest call since the start says nothing about now.
        Measure::Latency(..) if samples.signal.is_slowest_call() => false,
        Measure::Latency(..) => samples.periods.is_empty() || samples.scrapes(NOW).is_empty(),
        _ => samples.scrapes(NOW).is_empty(),
    }
}

/// Leaves out the events that may be older.
fn events_of_last_hour(samples: &SignalSamples<'_>) -> f64 {
    let periods = samples.last_hour().iter();
    increase(
        periods.filter(|period| period.is_dated || time_between(period.from, samples.evidence.at) <= RECENT),
    )
}

fn worst(samples: &SignalSamples<'_>) -> Option<(Quantity, Timestamp)> {
    let own = samples.last_hour();
    if let Measure::Events(..) = samples.signal.measure {
        return events_with_last_time(samples);
    }
    let past = samples.history.past_periods(samples.owner?, samples.signal.name, samples.subject);
    let old = past.partition_point(|period| time_between(period.from, samples.evidence.at) > RECENT);
    let periods = past[old..].iter().chain(own);
    match samples.signal.direction {
        Direction::HigherIsWorse => {
            let highest = periods.reduce(|a, b| if b.highest() >= a.highest() { b } else { a })?;
            Some((highest.highest(), highest.to))
        }
        Direction::LowerIsWorse => {
            let lowest = periods.min_by(|a, b| a.min.total_cmp(&b.min))?;
            Some((Quantity::exact(lowest.min), lowest.to))
        }
    }
}

/// Returns the number of events in the last hour, and the time of the last one.
fn events_with_last_time(samples: &SignalSamples<'_>) -> Option<(Quantity, Timestamp)> {
    let periods = samples.last_hour();
    let count = events_of_last_hour(samples);
    match periods.iter().rfind(|period| period.sum > 0.0) {
        Some(last) if count > 0.0 => Some((Quantity::exact(count), last.to)),
        // There were events, but all of them may be older than an hour.
        Some(_) => None,
        None => Some((Quantity::exact(count), periods.last()?.to)),
    }
}

/// Returns the value that is high enough to explain why the member does not respond.
fn stall(reading: &Reading, samples: &SignalSamples<'_>) -> Option<Quantity> {
    let limit = samples.signal.stall?;
    let value = if samples.signal.is_latency() { highest_recent_latency(samples)? } else { reading.now? };
    if value.number >= limit { Some(value) } else { None }
}

/// etcd counts a call only when it ends. So the last finished calls are the only sign of a stall.
fn highest_recent_latency(samples: &SignalSamples<'_>) -> Option<Quantity> {
    if !samples.history.has_current_scrape(samples.member, samples.evidence.at) {
        return None;
    }
    let last_finished = samples.window(2 * NOW).last();
    samples.window(NOW).iter().chain(last_finished).map(Period::highest).reduce(Quantity::max)
}
