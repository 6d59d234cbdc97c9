//! Measures all signals.
//! Windows, totals, restarts of counters and planned work are handled here, once for all rows.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::intervals::{Interval, intervals_of, mark_defragmentations};
use super::reading::{RECENT, Reading};
use super::signal::{Counter, Measure, ReadHistogram, ReadSample, Scope, Signal, Subject, float};
use super::{load, resources};
use crate::diagnose::finding::{Layer, MemberKey};
use crate::model::metrics::{GrpcMethod, Histogram};
use crate::model::units::{age, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberView, MetricsSample, Severity};
use crate::poll::history::{ClusterHistory, Sample};

/// The value "now" covers this time.
pub(super) const NOW: Duration = Duration::from_secs(60);
/// Events often come in bursts.
/// A burst ends after this time without an event, or after a pause as long as the burst.
const MIN_QUIET: Duration = Duration::from_secs(120);
/// Calls and messages still fail for this long after a member has returned.
/// Good polls for this long end a problem.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// etcd smooths its round trips, so an outage stays in them for this long.
const ROUND_TRIP_MEMORY: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_secs(86_400);
/// A ratio or a median of fewer events says nothing.
const MIN_EVENTS: f64 = 10.0;
/// See [`Signal::compare_from`].
const FAR_ABOVE: f64 = 3.0;

/// Returns all signals, in the order from cause to effect.
pub fn all_signals() -> impl Iterator<Item = &'static Signal> {
    resources::SIGNALS.iter().chain(load::SIGNALS)
}

/// Returns the readings of all members, in the order of the signals.
/// A value that cannot be read has no reading.
pub fn measure(view: &ClusterEvidence, history: &ClusterHistory) -> Vec<Reading> {
    let mut intervals = view.members.iter().map(|m| current_intervals(view, history, m)).collect_vec();
    mark_defragmentations(&mut intervals);
    let meter = Meter::new(view, history, &intervals);
    all_signals().flat_map(|signal| meter.read_all(signal)).collect()
}

/// Like [`measure`], but the signals of scrapes keep the `known` readings.
pub(super) fn measure_between_scrapes(
    view: &ClusterEvidence,
    history: &ClusterHistory,
    known: &[Reading],
) -> Vec<Reading> {
    let no_intervals = vec![Vec::new(); view.members.len()];
    let meter = Meter::new(view, history, &no_intervals);
    let mut all = Vec::with_capacity(known.len());
    for signal in all_signals() {
        match signal.measure {
            Measure::Level(_) | Measure::Poll(_) => all.extend(meter.read_all(signal)),
            _ => all.extend(known.iter().filter(|reading| std::ptr::eq(reading.signal, signal)).cloned()),
        }
    }
    all
}

/// A member that waits for its disk answers scrapes, but not `Status`.
fn current_intervals<'a>(
    view: &ClusterView,
    history: &'a ClusterHistory,
    m: &MemberView,
) -> Vec<Interval<'a>> {
    match m.id {
        Some(id) if m.state.can_be_measured() && history.has_current_scrape(m, view.at) => {
            intervals_of(history, id)
        }
        _ => Vec::new(),
    }
}

struct Meter<'a> {
    view: &'a ClusterEvidence,
    history: &'a ClusterHistory,
    /// In the order of the members.
    intervals: &'a [Vec<Interval<'a>>],
    /// When the running processes have started.
    starts: Vec<Timestamp>,
    /// The times in which etcdtop has not watched a member, with its defragmentations and moves of the
    /// leader.
    undated_operations: Vec<(Timestamp, Timestamp, f64)>,
    /// The last start, alarm or outage that has ended.
    disturbed_at: Option<Timestamp>,
}

impl<'a> Meter<'a> {
    fn new(
        view: &'a ClusterEvidence,
        history: &'a ClusterHistory,
        intervals: &'a [Vec<Interval<'a>>],
    ) -> Self {
        let starts = intervals.iter().filter_map(|own| own.last()?.after.started_at).collect_vec();
        let moves = Subject::Method(GrpcMethod("Maintenance/MoveLeader".into()));
        let undated = intervals.iter().flatten().filter(|i| !i.is_dated);
        let undated_operations = undated
            .map(|i| (i.from, i.to, i.defragmentations() + i.increase(load::calls, &moves).unwrap_or(0.0)))
            .collect();
        let ended = history.trouble_at().filter(|at| *at < view.at);
        let disturbed_at = starts.iter().copied().max().max(ended);
        Self { view, history, intervals, starts, undated_operations, disturbed_at }
    }

    fn read_all(&self, signal: &'static Signal) -> Vec<Reading> {
        let mut readings = Vec::new();
        for (m, intervals) in self.view.members.iter().zip(self.intervals) {
            for subject in self.subjects(signal, m) {
                readings.extend(self.read(Reading::new(signal, m, subject), m, intervals));
            }
        }
        if signal.scope == Scope::Link {
            readings = readings.iter().map(|reading| lower_end(reading, &readings)).collect();
        }
        compare_members(&mut readings);
        if self.is_expected(signal) {
            for reading in &mut readings {
                (reading.severity, reading.comparison) = (None, None);
            }
        }
        readings
    }

    /// Returns whether a high value says nothing about etcd: an operation causes it, or it is that of a
    /// larger program.
    fn is_expected(&self, signal: &Signal) -> bool {
        let is_of_larger_program = self.view.installation().row().embedded_in.is_some()
            && matches!(signal.layer, Layer::Cpu | Layer::Memory)
            && !matches!(signal.measure, Measure::Level(_));
        let is_momentary = matches!(signal.measure, Measure::Level(_) | Measure::Gauge(_));
        let is_busy =
            self.history.is_in_maintenance() && !matches!(signal.layer, Layer::Process | Layer::Memory);
        is_of_larger_program || is_momentary && is_busy
    }

    fn subjects(&self, signal: &Signal, m: &MemberView) -> Vec<Subject> {
        let peers = self.view.members.iter().filter(|peer| peer.listed && peer.id != m.id);
        match signal.scope {
            Scope::Member | Scope::Cluster => vec![Subject::None],
            Scope::Link => peers.filter_map(|peer| peer.id.map(Subject::Peer)).collect(),
            Scope::Peer => peers
                .filter(|peer| self.is_stable(signal, m) && self.is_stable(signal, peer))
                .filter_map(|peer| peer.id.map(Subject::Peer))
                .collect(),
            Scope::Method => m
                .metrics
                .iter()
                .flat_map(|s| &s.methods)
                .map(|(method, _)| Subject::Method(method.clone()))
                .collect(),
        }
    }

    fn is_stable(&self, signal: &Signal, m: &MemberView) -> bool {
        let is_smoothed = matches!(signal.measure, Measure::Latency(..));
        m.state.is_responding() && !(is_smoothed && self.history.came_back(m, ROUND_TRIP_MEMORY))
    }

    fn read(&self, mut reading: Reading, m: &MemberView, intervals: &[Interval<'_>]) -> Option<Reading> {
        match reading.signal.measure {
            Measure::Level(read) => {
                reading.now = read(self.view, m)?;
                reading.peak = reading.now;
                judge(&mut reading, None);
            }
            Measure::Poll(_) if !m.state.can_be_measured() => return None,
            Measure::Poll(read) => self.poll(&mut reading, m, read)?,
            Measure::Gauge(read) => self.gauge(&mut reading, intervals, read)?,
            Measure::Rate(counter, factor) => {
                let factor = factor(intervals.last()?.after)?;
                self.quotient(&mut reading, intervals, counter, |i, _| Some(i.seconds() / factor))?;
            }
            Measure::Ratio(part, whole) => {
                self.quotient(&mut reading, intervals, part, |i, subject| i.increase(whole, subject))?;
            }
            Measure::Latency(quantile, read) => self.latency(&mut reading, intervals, quantile, read)?,
            Measure::Events(counter, per_restart) => {
                self.events(&mut reading, intervals, counter, per_restart)?;
            }
        }
        reading.now.is_finite().then_some(reading)
    }

    fn age(&self, at: Timestamp) -> Duration {
        time_between(at, self.view.at)
    }

    /// Returns the intervals within `span` that etcdtop has watched, without planned work.
    /// The last one counts if it is only a little longer.
    /// After a longer pause, as between two commands, its trouble may have ended long ago.
    fn watched<'i>(&self, intervals: &'i [Interval<'i>], span: Duration) -> Vec<&'i Interval<'i>> {
        let first =
            intervals.partition_point(|i| self.age(i.from) > span).min(intervals.len().saturating_sub(1));
        let unplanned = intervals[first..].iter().filter(|i| i.is_dated && !i.is_planned);
        unplanned
            .filter(|i| self.view.is_from_prometheus || time_between(i.from, i.to) <= span.max(MIN_QUIET))
            .collect()
    }

    /// Sets the worst value, and the start of the unusual ones.
    /// `values` are those of the last hour, the oldest first.
    fn add_history(&self, reading: &mut Reading, values: &[(f64, Timestamp)]) {
        let new = values.iter().rev().take_while(|(_, at)| self.age(*at) <= NOW);
        reading.peak = new.map(|(value, _)| *value).fold(0.0, f64::max);
        reading.worst = values.iter().copied().max_by(|a, b| a.0.total_cmp(&b.0));
        let limit = reading.signal.limits.levels().find(|(severity, _)| Some(*severity) == reading.severity);
        let mut high =
            values.iter().rev().filter(|(value, _)| limit.is_some_and(|(_, limit)| *value > limit));
        reading.since = high.next().map(|(_, last)| {
            high.fold(*last, |since, (_, at)| if time_between(*at, since) <= MIN_QUIET { *at } else { since })
        });
    }

    /// One late poll is a hiccup, so the second highest value of half a minute counts.
    fn poll(&self, reading: &mut Reading, m: &MemberView, read: ReadSample) -> Option<()> {
        let samples =
            self.history.ring(m.id?)?.fine().iter().filter(|s| !self.history.has_maintenance_at(s.at));
        let values = samples.filter_map(|s| Some((read(m, s)?, s.at))).collect_vec();
        let new = values.iter().rev().take_while(|(_, at)| self.age(*at) <= NOW / 2).map(|(value, _)| *value);
        let highest = new.k_largest_by(2, f64::total_cmp).collect_vec();
        reading.now = *highest.last()?;
        // The fleet keeps its second sample only after several polls. Until then the newest poll counts.
        if highest.len() < 2
            && let Some(newest) = Sample::from_member(self.view, m).and_then(|s| read(m, &s))
        {
            reading.now = reading.now.min(newest);
        }
        judge(reading, (highest.len() < 2).then_some(Doubt::OneValue));
        let last_high = values.iter().rfind(|(value, _)| reading.signal.limits.severity(*value).is_some());
        // The fleet keeps only some of its polls, so its newest one can be old.
        if last_high
            .zip(values.last())
            .is_some_and(|(high, last)| high.1 < last.1 && self.age(high.1) > SETTLE_TIME)
        {
            mark_over(reading);
        }
        self.add_history(reading, &values);
        Some(())
    }

    fn gauge(
        &self,
        reading: &mut Reading,
        intervals: &[Interval<'_>],
        read: fn(&MetricsSample) -> Option<f64>,
    ) -> Option<()> {
        let process = &intervals[intervals.iter().rposition(|i| i.before.is_none())?..];
        let values = process.iter().filter_map(|i| Some((read(i.after)?, i.to))).collect_vec();
        reading.now = read(process.last()?.after)?;
        judge(reading, None);
        self.add_history(reading, &values[values.partition_point(|(_, at)| self.age(*at) > RECENT)..]);
        // A value that was higher before goes up and down, as with compactions or the time of the day.
        let (first, first_at) = values[0];
        let is_highest = values.iter().all(|(value, _)| *value * 0.95 <= reading.now);
        if is_highest && is_far_above(reading, first) {
            let comparison =
                format!("up from {} in {}", reading.signal.unit.format(first), age(self.age(first_at)));
            (reading.severity, reading.comparison, reading.since) =
                (Some(Severity::Note), Some(comparison), Some(first_at));
        }
        Some(())
    }

    /// Measures a rate or a ratio.
    fn quotient(
        &self,
        reading: &mut Reading,
        intervals: &[Interval<'_>],
        counter: Counter,
        divisor: impl Fn(&Interval<'_>, &Subject) -> Option<f64>,
    ) -> Option<()> {
        let subject = reading.subject.clone();
        let parts = |i: &Interval<'_>| Some((i.increase(counter, &subject)?, divisor(i, &subject)?));
        let last = intervals.last()?;
        let (total, whole) =
            parts(&Interval { from: last.after.started_at.unwrap_or(last.to), before: None, ..*last })?;
        reading.total = Some(total);
        let window =
            self.watched(intervals, NOW).into_iter().filter_map(|i| Some((i, parts(i)?))).collect_vec();
        if window.is_empty() {
            // An average since the start can be from an outage of last month, so it has no severity.
            (reading.now, reading.is_since_start) = (total / whole, true);
            return Some(());
        }
        let (count, whole) =
            window.iter().fold((0.0, 0.0), |sum, (_, part)| (sum.0 + part.0, sum.1 + part.1));
        reading.now = if whole > 0.0 { count / whole } else { 0.0 };
        let busy = window.iter().filter(|(_, (count, _))| *count > 0.0).map(|(i, _)| *i).collect_vec();
        if count >= MIN_EVENTS {
            // An API server that starts reads all keys once. Such a burst can touch two intervals.
            judge(reading, (busy.len() < window.len().min(3)).then_some(Doubt::OneBurst));
        }
        let goes_on = busy.last().is_some_and(|i| {
            time_between(i.to, last.to) <= NOW / 2
                && self.disturbed_at.is_none_or(|at| time_between(at, i.from) > SETTLE_TIME)
        });
        if !goes_on && (reading.signal.layer == Layer::Network || reading.signal.layer >= Layer::Raft) {
            mark_over(reading);
        }
        let recent = self.watched(intervals, RECENT).into_iter().filter_map(|i| Some((parts(i)?, i.to)));
        let values = recent
            .filter(|((count, _), _)| *count >= MIN_EVENTS)
            .map(|((count, whole), at)| (count / whole.max(f64::EPSILON), at));
        self.add_history(reading, &values.collect_vec());
        Some(())
    }

    fn latency(
        &self,
        reading: &mut Reading,
        intervals: &[Interval<'_>],
        quantile: f64,
        read: ReadHistogram,
    ) -> Option<()> {
        let subject = reading.subject.clone();
        let all = read(intervals.last()?.after, &subject)?;
        reading.total = all.slowest_since(None);
        let mut new = Histogram::default();
        // etcd measures a round trip only four times a minute.
        let span = if reading.signal.scope == Scope::Peer { 5 * NOW } else { NOW };
        for interval in self.watched(intervals, span) {
            let Some(after) = read(interval.after, &subject) else { continue };
            let before = interval.before.and_then(|sample| read(sample, &subject));
            new.add(&before.map_or_else(|| after.clone(), |before| after.since(before)));
        }
        if let Some(third_slowest) = new.spread(NOW).and_then(|spread| spread.third_slowest) {
            // On a quiet cluster the p99 is one single stall, which is no trend.
            reading.now = new.quantile(quantile)?.as_secs_f64();
            reading.severity = reading.signal.limits.severity(reading.now.min(third_slowest.as_secs_f64()));
        } else {
            // The totals also contain old outages, so only their median counts.
            (reading.now, reading.is_since_start) = (all.quantile(0.5)?.as_secs_f64(), true);
            if float(all.count()) >= MIN_EVENTS {
                judge(reading, Some(Doubt::OneValue));
            }
        }
        let values = self.watched(intervals, RECENT).into_iter().filter_map(|i| {
            let before = i.before.and_then(|sample| read(sample, &subject));
            Some((read(i.after, &subject)?.slowest_since(before)?, i.to))
        });
        self.add_history(reading, &values.collect_vec());
        Some(())
    }

    /// An interval that lies only in part within the last hour counts with that part.
    fn events(
        &self,
        reading: &mut Reading,
        intervals: &[Interval<'_>],
        counter: Counter,
        per_restart: f64,
    ) -> Option<()> {
        let total = float(counter(intervals.last()?.after, &reading.subject)?);
        reading.total = Some(total);
        let mut counts = Vec::new();
        for i in intervals.iter().filter(|i| !i.is_planned && i.from < i.to) {
            let count =
                i.increase(counter, &reading.subject).unwrap_or(0.0) - self.planned_changes(i) * per_restart;
            if count > 0.0 {
                counts.push((i, count));
            }
        }
        let dated = counts
            .iter()
            .filter(|(i, _)| i.is_dated && self.age(i.to) <= RECENT)
            .map(|(i, _)| i.to)
            .collect_vec();
        reading.now = self.sum_within(&counts, RECENT).round();
        judge(reading, dated.is_empty().then_some(Doubt::OneValue));
        if self.sum_within(&counts, DAY) > reading.signal.limits.warning {
            reading.severity.get_or_insert(Severity::Note);
        }
        let mut lasted = Duration::ZERO;
        if let Some((first, last)) = dated.first().zip(dated.last()) {
            // An event is somewhere in its interval.
            reading.since = counts.iter().find(|(i, _)| self.age(i.to) <= RECENT).map(|(i, _)| i.from);
            reading.worst = Some((reading.now, *last));
            lasted = time_between(*first, *last);
        } else if !counts.is_empty() {
            (reading.now, reading.is_since_start) = (total, true);
        }
        if counts.last().is_some_and(|(i, _)| self.age(i.to) > lasted.max(MIN_QUIET)) {
            mark_over(reading);
        }
        Some(())
    }

    fn sum_within(&self, counts: &[(&Interval<'_>, f64)], span: Duration) -> f64 {
        counts.iter().map(|(i, count)| count * i.share_within(span, self.view.at)).sum::<f64>()
    }

    /// Counts the restarts, and the operations that etcdtop has not watched.
    fn planned_changes(&self, i: &Interval<'_>) -> f64 {
        // A member hands over its leadership before it stops, which can be minutes before its next start.
        let starts = self.starts.iter().filter(|at| **at >= i.from && time_between(i.to, **at) <= MIN_QUIET);
        let operations = self
            .undated_operations
            .iter()
            .filter(|(from, to, _)| !i.is_dated && *from < i.to && i.from < *to);
        float(starts.count() as u64) + operations.map(|(.., count)| count).sum::<f64>()
    }
}

/// Why a value may not describe the present.
#[derive(Clone, Copy)]
enum Doubt {
    /// The value was measured once, or at an unknown time. A warning needs twice the limit.
    OneValue,
    /// The events came in one short burst. The severity is a note or lower.
    OneBurst,
}

fn judge(reading: &mut Reading, doubt: Option<Doubt>) {
    let limits = reading.signal.limits;
    let severity = limits.severity(reading.now);
    let highest = match doubt {
        None => severity,
        Some(Doubt::OneValue) if reading.now > 2.0 * limits.warning => Some(Severity::Warning),
        Some(_) => Some(Severity::Note),
    };
    reading.severity = severity.min(highest);
}

fn mark_over(reading: &mut Reading) {
    reading.is_over = reading.severity.is_some();
    reading.severity = reading.severity.min(Some(Severity::Note));
}

/// Returns `reading` with the severity of the other end of its link, if that is lower.
fn lower_end(reading: &Reading, all: &[Reading]) -> Reading {
    let mut lower = reading.clone();
    if let (MemberKey::Id(own), Subject::Peer(peer)) = (&reading.member, &reading.subject)
        && let Some(other) =
            all.iter().find(|r| r.member == MemberKey::Id(*peer) && r.subject == Subject::Peer(*own))
    {
        lower.severity = reading.severity.min(other.severity);
    }
    lower
}

fn is_far_above(reading: &Reading, other: f64) -> bool {
    let is_large = reading.signal.compare_from.is_some_and(|from| reading.now >= from);
    reading.severity.is_none() && is_large && reading.now > FAR_ABOVE * other
}

/// Marks the reading of one signal that is far above those of at least two other members.
fn compare_members(readings: &mut [Reading]) {
    if readings.len() < 3 || readings[0].signal.compare_from.is_none() {
        return;
    }
    let mut sorted = readings.iter_mut().sorted_by(|a, b| b.now.total_cmp(&a.now));
    if let Some((highest, second)) = sorted.next_tuple()
        && is_far_above(highest, second.now)
    {
        highest.severity = Some(Severity::Note);
        highest.comparison = Some(format!("others at most {}", highest.signal.unit.format(second.now)));
    }
}
