//! The values of a signal over time, for its chart.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use jiff::Timestamp;

use super::intervals::{Interval, intervals_of};
use super::reading::Reading;
use super::signal::{Measure, Scope, Signal, Subject};
use crate::diagnose::finding::MemberKey;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberView};
use crate::poll::history::{ClusterHistory, FINE_SPAN};

/// The last 15 minutes of the signals that the history of polls and scrapes does not have.
#[derive(Clone, Debug, Default)]
pub struct LevelHistory(HashMap<(&'static str, MemberKey), VecDeque<(Timestamp, f64)>>);

impl LevelHistory {
    /// Each point has the highest value of this time.
    pub const STEP: Duration = Duration::from_secs(10);

    /// Adds the readings of a view.
    pub fn push(&mut self, at: Timestamp, readings: &[Reading]) {
        self.0.retain(|_, points| {
            points.drain(..points.partition_point(|(old, _)| time_between(*old, at) > FINE_SPAN));
            points.back().is_some_and(|(last, _)| *last <= at)
        });
        for reading in readings.iter().filter(|r| matches!(r.signal.measure, Measure::Level(_))) {
            let points = self.0.entry((reading.signal.name, reading.member.clone())).or_default();
            match points.back_mut() {
                Some((last, value)) if time_between(*last, at) < Self::STEP => {
                    *value = value.max(reading.now);
                }
                _ => points.push_back((at, reading.now)),
            }
        }
    }

    /// Returns no points for the signals of [`counted_series`].
    pub fn series(&self, signal: &Signal, m: &MemberView) -> impl Iterator<Item = (Timestamp, f64)> {
        self.0.get(&(signal.name, MemberKey::of(m))).into_iter().flatten().copied()
    }
}

/// Returns the values of polls and scrapes since `from`, the oldest first.
///
/// The value between two scrapes is repeated at each `step`. Events are those between the scrapes.
pub fn counted_series(
    signal: &Signal,
    m: &MemberView,
    (view, history): (&ClusterEvidence, &ClusterHistory),
    from: Timestamp,
    step: Duration,
) -> Vec<(Timestamp, f64)> {
    let Some(id) = m.id else { return Vec::new() };
    if let Measure::Poll(read) = signal.measure {
        return history.samples(id, from).filter_map(|sample| Some((sample.at, read(m, sample)?))).collect();
    }
    let mut points = Vec::new();
    for interval in
        intervals_of(history, id).iter().filter(|i| i.is_dated && i.before.is_some() && i.to >= from)
    {
        let subjects = match signal.scope {
            Scope::Member | Scope::Cluster => vec![Subject::None],
            Scope::Peer | Scope::Link => {
                view.members.iter().filter_map(|m| m.id.map(Subject::Peer)).collect()
            }
            Scope::Method => {
                interval.after.methods.iter().map(|(name, _)| Subject::Method(name.clone())).collect()
            }
        };
        let values = subjects.iter().filter_map(|subject| value_in(interval, signal, subject));
        let Some(value) = values.filter(|value| value.is_finite()).reduce(|a, b| signal.combine(a, b)) else {
            continue;
        };
        let times = std::iter::successors(Some(interval.from), |at| at.checked_add(step).ok());
        points.extend(times.take_while(|at| *at < interval.to).map(|at| (at, value)));
    }
    points
}

fn value_in(interval: &Interval<'_>, signal: &Signal, subject: &Subject) -> Option<f64> {
    match signal.measure {
        Measure::Level(_) | Measure::Poll(_) => None,
        Measure::Gauge(read) => read(interval.after),
        Measure::Events(counter, _) => interval.increase(counter, subject),
        Measure::Rate(counter, factor) => {
            Some(interval.increase(counter, subject)? * factor(interval.after)? / interval.seconds())
        }
        Measure::Ratio(part, whole) => {
            Some(interval.increase(part, subject)? / interval.increase(whole, subject)?.max(1.0))
        }
        Measure::Latency(quantile, read) => {
            let new = read(interval.after, subject)?.since(read(interval.before?, subject)?);
            Some(new.quantile(quantile)?.as_secs_f64())
        }
    }
}
