//! Judges a number of events, such as elections. The problem lasts while new ones come.
//!
//! The rule:
//! 1. Events in an excused period do not count, nor do those that a planned restart or operation explains.
//! 2. The rest of the last hour is compared with the limits. Earlier bursts count less (see [`weigh`]).
//! 3. The problem lasts while the last 30 s have an event. Separate events, such as elections, can last longer
//!    (see [`UnexplainedEvents::may_go_on`]).
//! 4. If etcdtop has not watched the last event, its time is unknown. The result is then at most a note,
//!    unless separate events may still go on.
//!
//! Example: a restart explains one election. A rolling restart of three members with three elections is
//! no problem. The same elections without restarts are compared with the limits.

use std::time::Duration;

use jiff::Timestamp;

use super::excuses::{Excuse, Excuses};
use super::measure::SignalSamples;
use super::reading::{Reading, SignalProblem};
use crate::diagnose::finding::life::{Episode, Life};
use crate::diagnose::history::Period;
use crate::diagnose::history::series::{increase, window};
use crate::diagnose::signals::{Subject, float};
use crate::diagnose::timeline::entry::{Entry, EntryKind, Work};
use crate::diagnose::timeline::windows::Effect;
use crate::model::metrics::quantity::Quantity;
use crate::model::metrics::{NOW, RECENT};
use crate::model::units::time_between;
use crate::model::{MemberKey, Severity, TimeSpan};

const DAY: Duration = Duration::from_hours(24);
/// A link has two streams and a pipeline. Each of them can fail on its own while the peer stops.
const LOSSES_PER_RESTART: f64 = 3.0;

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
    excuses: &Excuses<'_>,
    per_restart: f64,
) {
    let events = find_unexplained(samples, excuses, per_restart);
    let Some(last) = events.last() else { return };
    if last.period.is_dated {
        reading.problem = dated_problem(samples, &events);
    } else if reading.number() > 0.0 {
        reading.problem = undated_severity(samples, &events).map(SignalProblem::undated);
    }
}

fn may_go_on(samples: &SignalSamples<'_>, last: &UnexplainedEvents<'_>) -> bool {
    samples.signal.has_separate_events && last.may_go_on(samples.evidence.at)
}

fn undated_severity(samples: &SignalSamples<'_>, events: &[UnexplainedEvents<'_>]) -> Option<Severity> {
    let now = samples.evidence.at;
    let limits = samples.signal.limits;
    let Some(severity) = limits.severity_of_one_value(count_within(events, RECENT, now).round()) else {
        // All events of a day may have been in its last hour.
        let has_many_today = count_within(events, DAY, now) > limits.warning;
        return if has_many_today { Some(Severity::Note) } else { None };
    };
    if may_go_on(samples, events.last()?) { Some(severity) } else { Some(Severity::Note) }
}

fn dated_problem(samples: &SignalSamples<'_>, events: &[UnexplainedEvents<'_>]) -> Option<SignalProblem> {
    let now = samples.evidence.at;
    let limits = samples.signal.limits;
    let last = events.last()?;
    let dated = events.iter().filter(|e| e.period.is_dated && time_between(e.period.to, now) <= RECENT);
    let mut life = Life::from_times(dated.map(|e| Episode { from: e.period.from, to: e.period.to }), NOW);
    let severity = limits.severity(weigh(samples, events, &life).round())?;
    // A few harmless events are no episode.
    if !samples.signal.has_separate_events {
        life.episodes
            .retain(|episode| episode.to == last.period.to || count_in(samples, *episode) > limits.note);
    }
    let peak = Quantity::exact(count_in(samples, life.extent()?));
    let is_new = window(samples.periods, NOW).first().is_some_and(|first| first.to <= last.period.to);
    if !is_new && !may_go_on(samples, last) {
        life.mark_absent(now);
    }
    Some(SignalProblem { severity, life, peak: Some(peak) })
}

fn find_unexplained<'a>(
    samples: &SignalSamples<'a>,
    excuses: &Excuses<'_>,
    per_restart: f64,
) -> Vec<UnexplainedEvents<'a>> {
    let mut events = Vec::new();
    for period in samples.periods.iter().filter(|period| period.sum > 0.0) {
        let operations = match excuses.find(samples, period) {
            None if period.is_dated => 0.0,
            None => count_operations(excuses, period),
            // One operation can cause a whole burst, but only one election.
            Some(Excuse::Possible(_)) if samples.signal.has_separate_events => {
                count_operations(excuses, period).max(1.0)
            }
            Some(_) => continue,
        };
        events.push(UnexplainedEvents { period, count: (period.sum - operations * per_restart).max(0.0) });
    }
    for restart in excuses.timeline.causes(Effect::Disturbance) {
        subtract_restart(&mut events, restart.reach, per_restart);
    }
    if samples.signal.is_of_link()
        && let Subject::Peer(peer) = samples.subject
    {
        for restart in excuses.timeline.causes(Effect::LostPeer(&MemberKey::Id(*peer))) {
            subtract_restart(&mut events, restart.reach, LOSSES_PER_RESTART);
        }
    }
    events.retain(|event| event.count > 0.0);
    events
}

fn count_operations(excuses: &Excuses<'_>, period: &Period) -> f64 {
    let is_inside = |entry: &&Entry| {
        matches!(entry.kind, EntryKind::Operation(Work::Defragmentation | Work::LeaderMove))
            && entry.time.earliest < period.to
            && period.from < entry.time.latest
    };
    float(excuses.timeline.entries().iter().filter(is_inside).map(|entry| entry.count).sum())
}

/// Subtracts up to `per_restart` events within the reach of a restart, the newest first.
fn subtract_restart(events: &mut [UnexplainedEvents<'_>], reach: TimeSpan, per_restart: f64) {
    let mut left = per_restart;
    for event in events.iter_mut().rev().filter(|event| reach.overlaps(event.period.time())) {
        let explained = event.count.min(left);
        event.count -= explained;
        left -= explained;
    }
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
    let now = samples.evidence.at;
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
        let is_newest_burst = rest.len() == events.len();
        sum += if is_newest_burst { count } else { count.min(most) };
        rest = earlier;
    }
    sum + count_within(rest, RECENT, now).min(most)
}
