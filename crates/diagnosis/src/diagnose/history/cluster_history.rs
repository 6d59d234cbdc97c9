//! The series of a cluster, and the events that its polls have shown.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use super::defragmentations::DefragmentationHistory;
use super::past::PastHistory;
use super::phases::{MemberPhase, PhaseHistory};
use super::series::{MAX_CURRENT_LENGTH, Period, after, average, window, within};
use super::shown::{SeriesKey, ShownValues};
use super::store::{Detail, SignalStore, WHOLE_CLUSTER};
use crate::diagnose::signals::{Measure, Subject, float, names, stored_signals};
use crate::diagnose::timeline::from_polls::WatchedEvents;
use crate::model::metrics::linear_fit::LinearFit;
use crate::model::metrics::{MAX_SCRAPE_AGE, NOW, RECENT};
use crate::model::units::{shift_time, time_between};
use crate::model::{
    Bytes, ClusterEvidence, ClusterView, MemberId, MemberView, Ordered, Revision, Sentence, Severity,
};

/// The main charts have a value at least every five seconds for this long.
pub const FINE_SPAN: Duration = Duration::from_mins(15);
/// An older scrape does not count as current, unless the scrape interval is long.
const MIN_SCRAPE_AGE: Duration = Duration::from_secs(20);
/// The same for a poll.
const MIN_POLL_AGE: Duration = Duration::from_secs(5);
/// The rate of an index over less time is too unsteady.
const MIN_RATE_SPAN: Duration = Duration::from_secs(3);
/// A view may be older than the end of a recovery, and still have its alarm.
const MAX_VIEW_DELAY: Duration = Duration::from_secs(2);

/// These signals have a chart, but no reading.
const ONLY_IN_CHARTS: [&str; 3] = [names::IN_USE, names::HOST_CPU, names::HOST_MEMORY];

/// The sizes of a db at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeSample {
    pub at: Timestamp,
    pub db_size: Bytes,
    pub in_use: Option<Bytes>,
}

/// The start of an operation of etcdtop.
#[derive(Clone, Debug)]
pub struct OperationStart {
    pub at: Timestamp,
    pub title: Sentence,
    pub is_running: bool,
}

/// What the views of the last day have shown. Removed members are forgotten.
#[derive(Clone, Debug, Default)]
pub struct ClusterHistory {
    store: SignalStore,
    pub shown: ShownValues,
    phases: PhaseHistory,
    /// The severity of each member's worst finding.
    problems: PhaseHistory,
    pub watched: WatchedEvents,
    pub defragmentations: DefragmentationHistory,
    /// The member that etcdtop defragments now. It is expected not to respond.
    pub(in crate::diagnose) defragmented_by_us: Option<MemberId>,
    /// When etcdtop has last recovered the cluster from NOSPACE.
    pub(in crate::diagnose) no_space_recovered_at: Option<Timestamp>,
    pub(in crate::diagnose) operation_starts: Vec<OperationStart>,
    started_at: Option<Timestamp>,
    latest: Option<Timestamp>,
    /// The time before the first view. In a replay, it also has the times after the newest view.
    pub past: Option<Arc<PastHistory>>,
}

impl ClusterHistory {
    /// Returns a history with few periods, for one of hundreds of clusters.
    pub(crate) fn brief() -> Self {
        Self { store: SignalStore::new(Detail::Brief), ..Self::default() }
    }

    /// Adds the new samples of a view. The old values of a member that does not respond are not new.
    pub fn push(&mut self, evidence: &ClusterEvidence) {
        self.latest = Some(evidence.at);
        self.started_at.get_or_insert(evidence.at);
        self.watched.push(evidence);
        self.phases.push(evidence, MemberPhase::from_member);
        self.defragmentations.push(evidence);
        let elections = self.watched.elections().map(|(at, _)| at).collect_vec();
        self.store.push(evidence, &elections);
        // Without this, a cluster that replaces members often would use more and more memory.
        self.store.members.retain(|id, _| *id == WHOLE_CLUSTER || evidence.member(*id).is_some());
    }

    /// Adds the severity of each member's worst finding in the newest view.
    pub(crate) fn add_problems(
        &mut self,
        view: &ClusterView,
        worst: impl Fn(&MemberView) -> Option<Severity>,
    ) {
        self.problems.push(view, |m| match worst(m)? {
            Severity::Critical => Some(MemberPhase::Critical),
            Severity::Warning | Severity::Note => Some(MemberPhase::Warning),
        });
    }

    /// Adds the values of now that the readings of the newest view have, for the charts.
    pub(crate) fn add_shown(
        &mut self,
        evidence: &ClusterEvidence,
        values: impl Iterator<Item = (SeriesKey, f64)>,
    ) {
        if self.store.detail == Detail::Brief {
            return;
        }
        let signals = stored_signals().filter(|signal| ONLY_IN_CHARTS.contains(&signal.name));
        let levels = signals.cartesian_product(&evidence.members).filter_map(|(signal, m)| {
            let level = match signal.measure {
                Measure::Level(read) => read(evidence, m)?,
                Measure::Poll(read) if m.state.is_responding() => read(m)?,
                _ => return None,
            };
            Some(((m.id?, signal.name), level))
        });
        let writes = self.write_rate().map(|rate| ((WHOLE_CLUSTER, names::WRITES), rate));
        self.shown.push(evidence.at, values.chain(levels).chain(writes));
    }

    /// The host's clock was set. All samples move with it, so that their age and the rates stay right.
    pub(crate) fn set_clock(&mut self, by: SignedDuration) {
        let Some(latest) = self.latest else { return };
        let times = itertools::chain!(&mut self.started_at, &mut self.latest);
        for at in times {
            *at = shift_time(*at, by);
        }
        self.store.set_clock(by, latest);
        self.shown.set_clock(by);
        self.phases.set_clock(by);
        self.problems.set_clock(by);
        self.watched.set_clock(by);
        self.defragmentations.set_clock(by);
    }

    /// Returns the samples before a time, which is on a clock that was set ahead by `clock_ahead` since.
    #[must_use]
    pub fn before(&self, at: Timestamp, clock_ahead: SignedDuration) -> Self {
        let mut before = self.clone();
        before.set_clock(-clock_ahead);
        before.store.clock_change = None;
        before.store.forget_from(at);
        before.shown.forget_from(at);
        before.phases.forget_from(at);
        before.problems.forget_from(at);
        before.watched.forget_from(at);
        before.defragmentations.forget_from(at);
        before.started_at.take_if(|t| *t >= at);
        Self { latest: None, ..before }
    }

    /// Corrects the start of each member's state if it was taken before the clock was set.
    pub(crate) fn correct_since(&self, evidence: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        if self.store.clock_change.is_none() {
            return evidence;
        }
        let mut evidence = Arc::unwrap_or_clone(evidence);
        for m in &mut evidence.view.members {
            m.since = self.store.on_this_clock(m.since, evidence.view.at);
        }
        Arc::new(evidence)
    }

    /// Returns the periods of a signal that has one value for each member, the oldest first.
    pub fn periods(&self, id: MemberId, name: &str) -> &[Period] {
        self.store.periods(id, name, &Subject::None)
    }

    /// Like [`Self::periods`], for one peer or method.
    pub fn periods_of(&self, id: MemberId, name: &str, subject: &Subject) -> &[Period] {
        self.store.periods(id, name, subject)
    }

    /// Returns the periods from Prometheus that are older than our own, and than the newest view.
    pub fn past_periods(&self, id: MemberId, name: &str, subject: &Subject) -> &[Period] {
        let Some(past) = &self.past else { return &[] };
        let own = self.periods_of(id, name, subject);
        let end = match own.iter().find(|period| Some(period.to) >= self.started_at) {
            Some(first_of_this_run) => Some(first_of_this_run.to),
            None => self.latest,
        };
        let periods = past.store.periods(id, name, subject);
        &periods[..periods.partition_point(|period| Some(period.to) < end)]
    }

    /// Returns the peers or methods for which a signal has periods.
    pub fn subjects(&self, id: MemberId, name: &str) -> BTreeSet<&Subject> {
        let past = self.past.iter().flat_map(|past| past.store.all_of(id, name));
        self.store.all_of(id, name).iter().chain(past).map(|(subject, _)| subject).collect()
    }

    /// Returns the members that have responded. Without one, it returns those that Prometheus knew last.
    pub fn member_ids(&self) -> Vec<MemberId> {
        let mut ids = self.store.members.keys().copied().collect_vec();
        ids.retain(|id| {
            [names::DB_SIZE, names::REVISION].iter().any(|name| !self.periods(*id, name).is_empty())
        });
        match &self.past {
            Some(past) if ids.is_empty() => past.last_members.clone(),
            _ => ids,
        }
    }

    /// Returns the most important phase of a member between two times.
    /// The result is `None` if nothing is known.
    pub fn worst_phase(&self, id: MemberId, from: Timestamp, to: Timestamp) -> Option<MemberPhase> {
        let mut worst = self.phases.worst(id, from, to).max(self.problems.worst(id, from, to));
        if let Some(past) = &self.past
            && let Some(latest) = self.latest
            && from <= latest
        {
            worst = worst.max(past.phases.worst(id, from, to.min(latest)));
        }
        let mut stalls =
            self.defragmentations.watched(id).filter(|known| known.is_dated() && known.is_noticeable());
        if stalls.any(|known| known.started_at() < to && from < known.to) {
            worst = worst.max(Some(MemberPhase::Defragmenting));
        }
        worst
    }

    /// Returns the time that charts can show: since the first view, or since the first sample from
    /// Prometheus.
    pub fn chart_span(&self) -> Duration {
        if let Some(start) = self.past.as_ref().and_then(|past| past.start())
            && let Some(latest) = self.latest
        {
            return time_between(start, latest).max(self.span());
        }
        self.span()
    }

    /// Returns the time between the last two scrapes of this run. The result is zero with only one.
    pub fn scrape_interval(&self, id: MemberId) -> Duration {
        match self.periods(id, names::SCRAPES).last() {
            Some(last) if last.length() <= self.span() + MIN_SCRAPE_AGE => last.length(),
            _ => Duration::ZERO,
        }
    }

    /// Returns whether the last scrape of a member is recent enough to describe it at `now`.
    pub(crate) fn has_current_scrape(&self, m: &MemberView, now: Timestamp) -> bool {
        m.metrics_at.is_some_and(|at| now.duration_since(at).unsigned_abs() <= self.max_scrape_age(m))
    }

    /// A scrape is current for three scrape intervals.
    fn max_scrape_age(&self, m: &MemberView) -> Duration {
        if self.store.detail == Detail::Brief {
            return MAX_SCRAPE_AGE;
        }
        let Some(id) = m.id else { return MIN_SCRAPE_AGE };
        (self.scrape_interval(id) * 3).clamp(MIN_SCRAPE_AGE, MAX_SCRAPE_AGE)
    }

    /// Returns the times between the last scrapes of a member, which cover about `span`.
    /// The result is empty after the first scrape, and after a long pause.
    pub fn scrape_window(&self, view: &ClusterView, id: MemberId, span: Duration) -> &[Period] {
        let scrapes = window(self.periods(id, names::SCRAPES), span);
        let Some(last) = scrapes.last() else { return &[] };
        let Some(scraped_at) = view.member(id).and_then(|m| m.metrics_at) else { return &[] };
        let ends_with_last_scrape = last.to >= self.store.on_this_clock(scraped_at, view.at);
        let is_long_pause = last.length() > MAX_CURRENT_LENGTH && !view.is_from_prometheus;
        if ends_with_last_scrape && !is_long_pause { scrapes } else { &[] }
    }

    /// Returns whether an operation of etcdtop loads the cluster in the newest view, or has ended seconds before.
    pub fn is_in_maintenance(&self) -> bool {
        self.latest.is_some_and(|now| self.watched.timeline.has_operation_at(now))
    }

    /// Returns the time since a recovery from NOSPACE, if that was in the last hour and the alarm is back.
    pub fn time_since_failed_recovery(&self, view: &ClusterView) -> Option<Duration> {
        let since = time_between(self.no_space_recovered_at?, view.at);
        if view.has_no_space() && (MAX_VIEW_DELAY..=RECENT).contains(&since) { Some(since) } else { None }
    }

    /// Returns the starts of the last processes of a member, the oldest first.
    pub(crate) fn starts(&self, id: MemberId) -> &[Timestamp] {
        self.store.members.get(&id).map_or(&[], |member| &member.starts)
    }

    /// Returns whether a time is within the first two scrapes of this run.
    pub fn is_at_start(&self, at: Timestamp) -> bool {
        self.started_at().is_none_or(|start| time_between(start, at).as_secs() < 10)
    }

    /// Returns the time of the first view.
    pub const fn started_at(&self) -> Option<Timestamp> {
        self.started_at
    }

    /// Returns the time since the first view.
    pub fn span(&self) -> Duration {
        self.started_at.zip(self.latest).map_or(Duration::ZERO, |(a, b)| time_between(a, b))
    }

    /// Returns the increase of an index per second, over [`NOW`]. `None` without a current poll.
    pub fn rate(&self, id: MemberId, name: &str) -> Option<f64> {
        let periods = window(self.periods(id, name), NOW);
        let first = periods.first()?;
        let last = periods.last()?;
        let is_stale = time_between(last.to, self.latest?) > MIN_POLL_AGE.max(2 * last.length());
        if is_stale || time_between(first.from, last.to) < MIN_RATE_SPAN {
            return None;
        }
        average(periods)
    }

    /// Returns the new revisions of the cluster per second.
    pub fn write_rate(&self) -> Option<f64> {
        self.rate(WHOLE_CLUSTER, names::WRITES)
    }

    /// Returns the growth of a level per second: the slope of the line that fits the last 15 minutes best.
    /// It starts again after a defragmentation. The result is `None` if less than five minutes are known.
    pub fn trend(&self, id: MemberId, name: &str) -> Option<f64> {
        let now = self.latest?;
        let mut periods = within(self.periods(id, name), FINE_SPAN, now);
        if let Some(at) = self.shrunk_at(id) {
            periods = after(periods, at);
        }
        if time_between(periods.first()?.from, periods.last()?.to) < FINE_SPAN / 3 {
            return None;
        }
        let points = periods.iter().map(|period| (period.to.duration_since(now).as_secs_f64(), period.last));
        Some(LinearFit::through(&points.collect_vec())?.slope)
    }

    /// Returns the last time at which the db file of a member has become smaller.
    fn shrunk_at(&self, id: MemberId) -> Option<Timestamp> {
        let mut pairs = self.periods(id, names::DB_SIZE).windows(2);
        pairs.rfind(|pair| pair[1].last < pair[0].max).map(|pair| pair[1].to)
    }

    /// Returns the median of the last response times. One slow response does not change it.
    pub fn ping(&self, id: MemberId) -> Option<Duration> {
        let newest = self.periods(id, names::RESPONSE_TIME).iter().rev().take(9);
        let times = newest.map(|period| period.last).ordered_by(f64::total_cmp).collect_vec();
        Duration::try_from_secs_f64(*times.get(times.len() / 2)?).ok()
    }

    /// Returns the sizes of a db in the last 15 minutes, the oldest first.
    pub fn sizes(&self, id: MemberId) -> impl DoubleEndedIterator<Item = SizeSample> {
        let in_use = self.periods(id, names::IN_USE);
        let sizes = within(self.periods(id, names::DB_SIZE), FINE_SPAN, self.latest.unwrap_or_default());
        sizes.iter().map(|size| {
            let index = in_use.binary_search_by_key(&size.to, |period| period.to).ok();
            let in_use = index.map(|index| Bytes::from_f64(in_use[index].last));
            SizeSample { at: size.to, db_size: Bytes::from_f64(size.last), in_use }
        })
    }

    /// Returns the largest free part of a db within 15 minutes, since the file was last larger than `size`.
    pub(crate) fn max_reclaimable(&self, id: MemberId, size: Bytes) -> Option<Bytes> {
        let sizes = within(self.periods(id, names::DB_SIZE), FINE_SPAN, self.latest?).iter().rev();
        let pairs = sizes.zip(self.periods(id, names::IN_USE).iter().rev());
        let same_file = pairs.take_while(|(old, in_use)| old.max <= size.as_f64() && old.to == in_use.to);
        same_file.map(|(old, in_use)| Bytes::from_f64(old.min - in_use.min)).max()
    }

    /// Returns how long ago the cluster had this revision, at least, and whether that is exact.
    pub fn age_of(&self, revision: Revision) -> Option<(Duration, bool)> {
        let latest = self.latest?;
        let revision = float(revision.0.unsigned_abs());
        let ages = self.store.members.keys().filter_map(|id| {
            let periods = self.periods(*id, names::REVISION);
            // The revision was written between two samples.
            Some(match periods.iter().rfind(|period| period.min < revision) {
                Some(not_yet) => (time_between(not_yet.to, latest), true),
                None => (time_between(periods.first()?.from, latest), false),
            })
        });
        ages.max()
    }
}
