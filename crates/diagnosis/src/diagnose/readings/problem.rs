//! Turns the periods in which a signal was high into a problem with a start, an end and a peak.

use super::measure::SignalSamples;
use super::reading::SignalProblem;
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::after;
use crate::diagnose::signals::Measure;
use crate::model::Severity;
use crate::model::metrics::NOW;
use crate::model::metrics::quantity::Quantity;
use crate::model::units::time_between;

/// Only the newest run of `high` periods counts. An earlier high value may have been a hiccup.
pub(super) fn lasting_problem(
    samples: &SignalSamples<'_>,
    high: &[&Period],
    severity: Severity,
) -> SignalProblem {
    let newest_run = high.chunk_by(|a, b| time_between(a.to, b.from) <= samples.now_span()).next_back();
    let mut problem = problem_of_periods(samples, newest_run.unwrap_or_default(), severity);
    if has_only_earlier_counts(samples, &problem)
        && let Some(scrape) = samples.scrapes(NOW).last()
    {
        problem.life.mark_quiet_if_overdue(scrape.to);
    }
    problem
}

/// Returns whether the value of now is high only because it covers earlier scrapes.
fn has_only_earlier_counts(samples: &SignalSamples<'_>, problem: &SignalProblem) -> bool {
    let signal = samples.signal;
    let is_counter = matches!(signal.measure, Measure::Rate(..) | Measure::Ratio(..) | Measure::Latency(..));
    // Stalls and round trips are rare samples, so a pause says nothing.
    if !is_counter || signal.is_slowest_call() || signal.is_round_trip() || !samples.member.state.is_healthy()
    {
        return false;
    }
    let Some(last_at) = problem.life.last_at() else { return false };
    let later = after(samples.periods, last_at);
    let limit = signal.limits.of(problem.severity.min(Severity::Warning));
    // etcd counts a call when it ends, so only a fast call shows that the slow ones are over.
    later.iter().all(|period| period.max <= limit) && later.iter().any(|period| period.weight > 0.0)
}

/// The peak is that of the current episodes.
pub(super) fn problem_of_periods(
    samples: &SignalSamples<'_>,
    high: &[&Period],
    severity: Severity,
) -> SignalProblem {
    let times = high.iter().map(|period| Episode { from: period.from, to: period.to });
    let life = Life::from_times(times, samples.now_span());
    let start = life.extent().map(|extent| extent.from);
    let current = high.iter().filter(|period| Some(period.from) >= start);
    let peak = current.map(|period| period.highest()).reduce(Quantity::max);
    SignalProblem { severity, life, peak }
}
