//! Reads the values of a signal from the history. Nothing here knows about limits or planned work.

use std::time::Duration;

use jiff::Timestamp;

use super::reading::{Judgement, Reading, Remark};
use crate::diagnose::finding::measurement::{Direction, Unit};
use crate::diagnose::history::interval::ScrapeInterval;
use crate::diagnose::history::series::{after, average, calls, increase, within};
use crate::diagnose::history::{ClusterHistory, Period, WHOLE_CLUSTER};
use crate::diagnose::signals::{Measure, Scope, Signal, Subject};
use crate::model::metrics::quantity::Quantity;
use crate::model::metrics::{NOW, RECENT};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberId, MemberView};

/// Everything that is known about one signal of one member.
pub(super) struct SignalSamples<'a> {
    pub(super) view: &'a ClusterEvidence,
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
        let periods = owner.map_or(&[][..], |id| history.periods_of(id, signal.name, subject));
        Self { view: evidence, history, member, signal, subject, periods, owner }
    }

    /// Returns the time that the value of now covers. etcd measures a round trip only every 30 s.
    pub(super) fn now_span(&self) -> Duration {
        let is_round_trip = self.signal.scope == Scope::Peer && self.signal.is_latency();
        if is_round_trip { 3 * NOW } else { NOW }
    }

    /// Returns the times between the last scrapes.
    pub(super) fn scrapes(&self, span: Duration) -> &'a [Period] {
        self.owner.map_or(&[], |id| self.history.scrape_window(self.view, id, span))
    }

    /// Returns the periods of the signal within [`Self::scrapes`].
    pub(super) fn window(&self, span: Duration) -> &'a [Period] {
        self.scrapes(span).first().map_or(&[], |first| after(self.periods, first.from))
    }

    pub(super) fn last_hour(&self) -> &'a [Period] {
        within(self.periods, RECENT, self.view.at)
    }

    /// Returns the whole life of the process as one period.
    pub(super) fn since_start(&self) -> Option<Period> {
        let interval = ScrapeInterval::since_start(self.member.metrics_at?, self.member.metrics.as_ref()?);
        interval.period(self.signal, self.subject)
    }

    /// Returns the rate, ratio or latency of now, from the periods that `is_counted` accepts.
    pub(super) fn combine(&self, is_counted: impl Fn(&&Period) -> bool) -> Option<Quantity> {
        let periods = self.window(self.now_span()).iter().filter(&is_counted);
        let number = match self.signal.measure {
            Measure::Latency(quantile, _) => return calls(periods).estimate(quantile),
            // The series of a method starts with its first call, and the time before it counts too.
            Measure::Rate(..) if self.signal.is_of_method() => {
                let seconds: f64 = self.scrapes(NOW).iter().filter(&is_counted).map(|p| p.weight).sum();
                increase(periods) / seconds
            }
            _ => average(periods)?,
        };
        number.is_finite().then(|| Quantity::exact(number))
    }

    /// A member that waits for its disk answers scrapes, but not `Status`.
    fn has_current_scrape(&self) -> bool {
        let m = self.member;
        let is_answering =
            m.state.is_responding() || m.state.can_be_measured() && m.metrics_at > Some(m.since);
        is_answering && self.history.has_current_scrape(m, self.view.at)
    }
}

/// Returns `None` if the signal has no value, now and in the last hour.
pub(super) fn measure(samples: &SignalSamples<'_>) -> Option<Reading> {
    let SignalSamples { view, member, signal, .. } = *samples;
    let mut reading = Reading::new(signal, member, samples.subject.clone());
    let level = match signal.measure {
        Measure::Level(read) => read(view, member),
        Measure::Poll(read) if member.state.is_responding() => read(member),
        Measure::Progress(_) if member.state.is_healthy() => {
            samples.history.rate(samples.owner?, signal.name)
        }
        Measure::Gauge(read) if samples.has_current_scrape() => read(member.metrics.as_ref()?),
        Measure::Poll(_) | Measure::Progress(_) | Measure::Gauge(_) => None,
        Measure::Rate(..) | Measure::Ratio(..) | Measure::Latency(..) | Measure::Events(..) => {
            if samples.has_current_scrape() && !signal.is_frozen(view, samples.subject) {
                measure_counter(&mut reading, samples);
            }
            None
        }
    };
    if let Some(level) = level.filter(|level| level.is_finite()) {
        reading.now = Some(Quantity::exact(level));
        reading.judgement = Judgement::Done;
    }
    reading.worst = worst(samples);
    // A command reads its host after its last view.
    if reading.worst.is_none() && !reading.is_since_start {
        reading.worst = reading.now.map(|now| (now, view.at));
    }
    reading.stall = stall(&reading, samples);
    (reading.now.is_some() || reading.worst.is_some() || reading.total.is_some()).then_some(reading)
}

fn measure_counter(reading: &mut Reading, samples: &SignalSamples<'_>) {
    let signal = samples.signal;
    let whole_life = samples.since_start();
    reading.judgement = Judgement::Done;
    reading.total = whole_life
        .as_ref()
        .map(|period| if signal.is_latency() { period.highest() } else { Quantity::exact(period.sum) });
    let has_only_total = match signal.measure {
        Measure::Events(..) => {
            let periods = samples.last_hour().iter();
            let dated = increase(periods.clone().filter(|period| period.is_dated));
            reading.now = reading.total.map(|_| Quantity::exact(events_of_last_hour(samples)));
            let all = increase(periods);
            // The total lacks the events of an earlier process.
            dated == 0.0 && all > 0.0 && reading.total.is_some_and(|total| total.number >= all)
        }
        // The slowest call since the start says nothing about now.
        Measure::Latency(quantile, _) => {
            reading.now = samples.combine(|_| true);
            quantile < 1.0 && (samples.periods.is_empty() || samples.scrapes(NOW).is_empty())
        }
        _ => {
            reading.now = samples.combine(|_| true);
            let periods = samples.window(NOW);
            reading.increase = (!periods.is_empty()).then(|| increase(periods));
            samples.scrapes(NOW).is_empty()
        }
    };
    if has_only_total && let Some(period) = whole_life {
        reading.now = Some(period.highest());
        reading.is_since_start = true;
    } else if let [only] = samples.scrapes(samples.now_span())
        && only.length() > NOW + NOW / 6
        && signal.unit != Unit::Events
    {
        reading.remark = Some(Remark::Covers(only.length()));
    }
}

/// Leaves out the events that may be older.
fn events_of_last_hour(samples: &SignalSamples<'_>) -> f64 {
    let periods = samples.last_hour().iter();
    increase(periods.filter(|period| period.is_dated || time_between(period.from, samples.view.at) <= RECENT))
}

fn worst(samples: &SignalSamples<'_>) -> Option<(Quantity, Timestamp)> {
    let own = samples.last_hour();
    if let Measure::Events(..) = samples.signal.measure {
        let last = own.iter().rfind(|period| period.sum > 0.0).or(own.last())?;
        let count = events_of_last_hour(samples);
        return (count > 0.0 || last.sum == 0.0).then(|| (Quantity::exact(count), last.to));
    }
    let past = samples.history.past_periods(samples.owner?, samples.signal.name, samples.subject);
    let old = past.partition_point(|period| time_between(period.from, samples.view.at) > RECENT);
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

/// etcd counts a call only when it ends. So the last finished calls are the only sign of a stall.
fn stall(reading: &Reading, samples: &SignalSamples<'_>) -> Option<Quantity> {
    let limit = samples.signal.stall?;
    let value = if !samples.signal.is_latency() {
        reading.now?
    } else if samples.history.has_current_scrape(samples.member, samples.view.at) {
        samples
            .window(NOW)
            .iter()
            .chain(samples.window(2 * NOW).last())
            .map(Period::highest)
            .reduce(Quantity::max)?
    } else {
        return None;
    };
    (value.number >= limit).then_some(value)
}
