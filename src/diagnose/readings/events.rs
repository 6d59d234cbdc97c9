//! Judges a number of events, such as elections. The problem lasts while new ones come.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::excuses::Excuses;
use super::measure::SignalSamples;
use super::reading::{Reading, SignalProblem};
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{increase, window};
use crate::model::Severity;
use crate::model::metrics::quantity::Quantity;
use crate::model::metrics::{NOW, RECENT, SAME_START};
use crate::model::units::time_between;

const DAY: Duration = Duration::from_secs(86_400);
/// A member hands over its leadership before it stops, which can be this long before its next start.
const MAX_RESTART_TIME: Duration = Duration::from_secs(120);

/// The events of a period that nothing explains.
struct UnexplainedEvents<'a> {
    period: &'a Period,
    count: f64,
}

impl UnexplainedEvents<'_> {
    /// A period that lies only in part within `span` counts with that part.
    fn count_within(&self, span: Duration, now: Timestamp) -> f64 {
        let left = span.saturating_sub(time_between(self.period.to, now));
        self.count * (left.as_secs_f64() / self.period.length().as_secs_f64().max(1.0)).min(1.0)
    }

    /// Returns whether three or more events may still go on. Their gaps are unknown, so the average counts.
    fn may_go_on(&self, now: Timestamp) -> bool {
        let gap = self.period.length().as_secs_f64() / self.count;
        self.count >= 3.0
            && time_between(self.period.to, now).as_secs_f64() <= (2.0 * gap).max(NOW.as_secs_f64())
    }
}

/// `per_restart` is the number of events that a planned restart explains.
pub(super) fn judge_events(
    reading: &mut Reading,
    samples: &SignalSamples<'_>,
    excuses: &Excuses,
    per_restart: f64,
) {
    let now = samples.view.at;
    let limits = samples.signal.limits;
    let events = find_unexplained(samples, excuses, per_restart);
    let Some(last) = events.last() else { return };
    let may_go_on = samples.signal.has_separate_events && last.may_go_on(now);
    if !last.period.is_dated {
        let severity = limits.severity_of_one_value(count_within(&events, RECENT, now).round());
        let severity = match severity {
            None if count_within(&events, DAY, now) > limits.warning => Some(Severity::Note),
            _ if may_go_on => severity,
            _ => severity.min(Some(Severity::Note)),
        };
        if reading.number() > 0.0 {
            reading.problem = severity.map(SignalProblem::undated);
        }
        return;
    }
    let dated = events.iter().filter(|e| e.period.is_dated && time_between(e.period.to, now) <= RECENT);
    let mut life = Life::from_times(dated.map(|e| Episode { from: e.period.from, to: e.period.to }), NOW);
    let Some(severity) = limits.severity(weigh(samples, &events, &life).round()) else { return };
    // A few harmless events are no episode.
    life.episodes.retain(|episode| {
        samples.signal.has_separate_events
            || episode.to == last.period.to
            || count_in(samples, *episode) > limits.note
    });
    let Some(extent) = life.extent() else { return };
    let is_new = window(samples.periods, NOW).first().is_some_and(|first| first.to <= last.period.to);
    if !is_new && !may_go_on {
        life.mark_absent(now);
    }
    reading.problem =
        Some(SignalProblem { severity, life, peak: Some(Quantity::exact(count_in(samples, extent))) });
}

fn find_unexplained<'a>(
    samples: &SignalSamples<'a>,
    excuses: &Excuses,
    per_restart: f64,
) -> Vec<UnexplainedEvents<'a>> {
    let mut events = Vec::new();
    for period in samples.periods.iter().filter(|p| p.sum > 0.0 && !excuses.covers(samples, p)) {
        let operations = excuses.undated_operations.iter();
        let own =
            operations.filter(|work| !period.is_dated && work.from < period.to && period.from < work.to);
        events.push(UnexplainedEvents { period, count: (period.sum - increase(own) * per_restart).max(0.0) });
    }
    for start in excuses.planned_starts.iter().sorted() {
        let mut left = per_restart;
        for event in events.iter_mut().rev() {
            // The start time that a process reports can be some seconds too early.
            if time_between(*start, event.period.from) <= SAME_START
                && time_between(event.period.to, *start) <= MAX_RESTART_TIME
            {
                let explained = event.count.min(left);
                event.count -= explained;
                left -= explained;
            }
        }
    }
    events.retain(|event| event.count > 0.0);
    events
}

fn count_in(samples: &SignalSamples<'_>, time: Episode) -> f64 {
    increase(samples.periods.iter().filter(|period| time.from <= period.from && period.to <= time.to))
}

fn count_within(events: &[UnexplainedEvents<'_>], span: Duration, now: Timestamp) -> f64 {
    events.iter().map(|event| event.count_within(span, now)).sum()
}

/// Returns the events of the last hour. An earlier burst counts with at most a third of the limit, so one
/// more event does not bring its warning back.
fn weigh(samples: &SignalSamples<'_>, events: &[UnexplainedEvents<'_>], life: &Life) -> f64 {
    let now = samples.view.at;
    // The value leaves out the events that may be older.
    let old = events
        .iter()
        .rposition(|event| !event.period.is_dated && time_between(event.period.from, now) > RECENT);
    let events = &events[old.map_or(0, |index| index + 1)..];
    if samples.signal.has_separate_events {
        return count_within(events, RECENT, now);
    }
    let most = (samples.signal.limits.warning / 3.0).max(1.0);
    let mut sum = 0.0;
    let mut rest = events;
    for episode in life.episodes.iter().rev() {
        let (earlier, own) = rest.split_at(rest.partition_point(|event| event.period.from < episode.from));
        let count = count_within(own, RECENT, now);
        sum += if rest.len() == events.len() { count } else { count.min(most) };
        rest = earlier;
    }
    sum + count_within(rest, RECENT, now).min(most)
}
