//! The history of each member: one sample per second for 15 minutes, and one per minute for a day.
//! It is filled from live views or from a recording.

pub(crate) mod maintenance;
pub mod past;
pub(crate) mod phases;
pub(super) mod sample;
pub mod scrapes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::metrics::LatencySummary;
use crate::model::metrics::linear_fit::LinearFit;
use crate::model::metrics::totals::{ClusterTotals, Scrape};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, MemberId, MemberState, MemberView, Revision};
use maintenance::MaintenancePeriods;
use past::PastHistory;
use phases::{MemberPhase, PhaseHistory};
use scrapes::{
    LatencyPoint, MAX_SCRAPE_AGE, MIN_SCRAPE_AGE, MIXIN_WINDOW, ScrapeHistory, ScrapeWindow, shift_time,
};

pub use sample::Sample;
pub use scrapes::COARSE_SPAN;

/// The samples are in the order of their time.
#[derive(Clone, Debug, Default)]
pub struct MemberHistory {
    fine: VecDeque<Sample>,
    coarse: VecDeque<Sample>,
}

/// One sample per second is kept for this long.
pub(crate) const FINE_SPAN: Duration = Duration::from_secs(15 * 60);
/// Samples in the fine ring are at least this far apart.
const FINE_STEP: Duration = Duration::from_millis(900);

/// An older sample does not count as current.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(5);
/// Leader changes are kept this long.
const LEADERS_SPAN: Duration = Duration::from_secs(3_600);
/// The distance of the samples in a brief history.
const BRIEF_STEP: Duration = Duration::from_secs(14);
const COARSE_STEP: Duration = Duration::from_secs(60);

impl MemberHistory {
    /// Returns the samples of the last 15 minutes.
    pub(crate) const fn fine(&self) -> &VecDeque<Sample> {
        &self.fine
    }

    /// Returns one sample per minute of the last day, with the highest lag and latency of that minute.
    pub(crate) const fn coarse(&self) -> &VecDeque<Sample> {
        &self.coarse
    }

    /// Returns the samples of both rings from a time on.
    /// One earlier sample of each ring gives the value at that time.
    pub fn since(&self, from: Timestamp) -> impl Iterator<Item = &Sample> {
        let first_fine = self.fine.front().map(|s| s.at);
        let coarse = samples_from(&self.coarse, from).take_while(move |s| Some(s.at) < first_fine);
        coarse.chain(samples_from(&self.fine, from))
    }

    fn push(&mut self, sample: Sample) {
        push_into(&mut self.fine, sample, FINE_STEP, FINE_SPAN);
        push_into(&mut self.coarse, sample, COARSE_STEP, COARSE_SPAN);
        // A short peak must stay visible in a chart of hours.
        if let Some(minute) = self.coarse.back_mut() {
            (minute.lag, minute.latency) = (minute.lag.max(sample.lag), minute.latency.max(sample.latency));
        }
    }

    /// Returns growth per second over `window`: the slope of the best-fitting line, so that neither one batch
    /// nor the last two samples decide. The result is `None` if less than a third of the window is known.
    #[allow(clippy::cast_precision_loss)] // rates for display and forecasts
    pub fn rate(&self, window: Duration, value: impl Fn(&Sample) -> Option<i128>) -> Option<f64> {
        let (newest, last) = self.fine.iter().rev().find_map(|s| Some((s.at, value(s)?)))?;
        let points: Vec<(f64, f64)> = self
            .fine
            .iter()
            .filter(|s| time_between(s.at, newest) <= window)
            .filter_map(|s| Some((s.at.duration_since(newest).as_secs_f64(), (value(s)? - last) as f64)))
            .collect();
        let span = Duration::try_from_secs_f64(-points.first()?.0).ok()?;
        if span.is_zero() || span < window / 3 {
            return None;
        }
        LinearFit::through(&points).map(|line| line.slope)
    }

    /// Returns the median of the last round trips. One slow response does not change it.
    pub(crate) fn ping(&self) -> Option<Duration> {
        let mut last: Vec<_> = self.fine.iter().rev().take(9).filter_map(|s| s.latency).collect();
        last.sort_unstable();
        last.get(last.len() / 2).copied()
    }
}

fn push_into(ring: &mut VecDeque<Sample>, sample: Sample, step: Duration, span: Duration) {
    if let Some(last) = ring.back() {
        if sample.at < last.at {
            // The clock was set back, so the existing samples lie in the future.
            ring.clear();
        } else if time_between(last.at, sample.at) < step {
            return;
        }
    }
    ring.push_back(sample);
    while ring.front().is_some_and(|s| time_between(s.at, sample.at) > span) {
        ring.pop_front();
    }
}

fn samples_from(ring: &VecDeque<Sample>, from: Timestamp) -> impl Iterator<Item = &Sample> {
    let first = ring.partition_point(|s| s.at < from).saturating_sub(1);
    ring.range(first..)
}

/// What the views of the last day have shown. Removed members are forgotten.
#[derive(Clone, Debug, Default)]
pub struct ClusterHistory {
    rings: BTreeMap<MemberId, MemberHistory>,
    scrapes: BTreeMap<MemberId, ScrapeHistory>,
    phases: PhaseHistory,
    totals: ClusterTotals,
    maintenance: MaintenancePeriods,
    started_at: Option<Timestamp>,
    latest: Option<Timestamp>,
    leader: Option<MemberId>,
    /// Each new leader within [`LEADERS_SPAN`], with its time.
    leader_changes: VecDeque<(Timestamp, MemberId)>,
    /// Time of the last view with an alarm, or with a member that was not healthy.
    trouble_at: Option<Timestamp>,
    is_brief: bool,
    /// Each member has the time of the last view in which it did not respond.
    silent_at: BTreeMap<MemberId, Timestamp>,
    /// Amount by which the host's clock was last set, and a time that separates old times from new ones.
    clock_set: Option<(SignedDuration, Timestamp)>,
    /// Charts show this where the rings have nothing.
    /// In a replay, it also has the times after the newest view.
    pub past: Option<Arc<PastHistory>>,
}

impl ClusterHistory {
    /// Returns a history without charts and with few samples, for hundreds of members that are scraped
    /// rarely.
    pub(crate) fn brief() -> Self {
        Self { is_brief: true, ..Self::default() }
    }

    /// The host's clock was set. All samples move with it, so that their age and the rates stay right.
    pub(crate) fn set_clock(&mut self, by: SignedDuration) {
        let Some(latest) = self.latest else { return };
        self.clock_set = Some((by, shift_time(latest, by / 2)));
        let samples = self.rings.values_mut().flat_map(|r| r.fine.iter_mut().chain(&mut r.coarse));
        let times = [&mut self.started_at, &mut self.latest, &mut self.trouble_at];
        let times = times.into_iter().flatten().chain(self.silent_at.values_mut());
        let others = times.chain(self.leader_changes.iter_mut().map(|(at, _)| at));
        for at in samples.map(|s| &mut s.at).chain(others) {
            *at = shift_time(*at, by);
        }
        self.scrapes.values_mut().for_each(|s| s.set_clock(by));
        self.phases.set_clock(by);
        self.totals.set_clock(by);
        self.maintenance.set_clock(by);
    }

    /// Returns the samples before a time, which is on a clock that was set ahead by `clock_ahead` since.
    #[must_use]
    pub fn before(&self, at: Timestamp, clock_ahead: SignedDuration) -> Self {
        let mut before = Self {
            // The recording of the last hour supplies them again.
            scrapes: BTreeMap::new(),
            ..self.clone()
        };
        before.set_clock(-clock_ahead);
        before.clock_set = None;
        for ring in before.rings.values_mut() {
            ring.fine.retain(|s| s.at < at);
            ring.coarse.retain(|s| s.at < at);
        }
        before.phases.forget_from(at);
        before.maintenance.forget_from(at);
        before.leader_changes.retain(|(t, _)| *t < at);
        before.started_at = before.started_at.filter(|t| *t < at);
        before.trouble_at = before.trouble_at.filter(|t| *t < at);
        before.silent_at.retain(|_, t| *t < at);
        (before.latest, before.leader) = (None, None);
        before
    }

    /// Corrects a time that may have been taken before the clock was set.
    fn on_this_clock(&self, at: Timestamp, now: Timestamp) -> Timestamp {
        match self.clock_set {
            Some((by, between)) if by.is_positive() && at < between || by.is_negative() && at > now => {
                shift_time(at, by)
            }
            _ => at,
        }
    }

    /// Corrects the start of each member's state if it was taken before the clock was set.
    pub(crate) fn correct_since(&self, view: Arc<ClusterEvidence>) -> Arc<ClusterEvidence> {
        if self.clock_set.is_none() {
            return view;
        }
        let mut view = Arc::unwrap_or_clone(view);
        let now = view.at;
        for m in &mut view.members {
            m.since = self.on_this_clock(m.since, now);
        }
        Arc::new(view)
    }

    /// Adds a sample for each member that responds. Old values of a silent member are not a new sample.
    pub fn push(&mut self, view: &ClusterEvidence) {
        self.latest = Some(view.at);
        self.started_at.get_or_insert(view.at);
        if !view.alarms.is_empty()
            || view.members.iter().any(|m| m.state.has_problem() && !m.state.is_healthy())
        {
            self.trouble_at = Some(view.at);
        }
        if let Some(leader) = view.leader
            && self.leader.replace(leader).is_some_and(|before| before != leader)
        {
            self.leader_changes.push_back((view.at, leader));
        }
        // After the clock was set back, changes in the future do not count.
        self.leader_changes.retain(|(t, _)| *t <= view.at && time_between(*t, view.at) <= LEADERS_SPAN);
        self.phases.push(view);
        if !self.is_brief {
            view.add_scrapes_to(&mut self.totals);
        }
        if let Some(stored) = &view.stored_totals {
            self.totals.prepend(stored);
        }
        for m in &view.members {
            let Some(id) = m.id else { continue };
            let is_unknown = matches!(m.state, MemberState::Connecting | MemberState::OutOfReach);
            if !m.state.is_responding() && !is_unknown {
                self.silent_at.insert(id, view.at);
            }
            if let (Some(sample), Some(at)) = (&m.metrics, m.metrics_at) {
                let at = self.on_this_clock(at, view.at);
                let scrapes = self.scrapes.entry(id).or_default();
                scrapes.is_irregular = view.is_from_prometheus;
                scrapes.push(at, sample, view);
                if self.is_brief {
                    scrapes.shorten();
                }
            }
            if let Some(sample) = Sample::from_member(view, m) {
                let at = self.on_this_clock(sample.at, view.at);
                let ring = self.rings.entry(id).or_default();
                if self.is_brief {
                    push_into(&mut ring.fine, Sample { at, ..sample }, BRIEF_STEP, FINE_SPAN);
                } else {
                    ring.push(Sample { at, ..sample });
                }
            }
        }
        // Without this, a cluster that replaces members often would use more and more memory.
        self.rings.retain(|id, _| view.member(*id).is_some());
        self.scrapes.retain(|id, _| view.member(*id).is_some());
        self.silent_at.retain(|id, _| view.member(*id).is_some());
    }

    /// Returns the members that have responded. Without one, it returns those that Prometheus knew last.
    pub(crate) fn member_ids(&self) -> Vec<MemberId> {
        match &self.past {
            Some(past) if self.rings.is_empty() => past.last_members.clone(),
            _ => self.rings.keys().copied().collect(),
        }
    }

    /// Returns the part of a list from Prometheus that is older than the first entry of our own, and than the
    /// newest view.
    fn older<'a, T>(&self, past: &'a [T], first: Option<Timestamp>, at: fn(&T) -> Timestamp) -> &'a [T] {
        let end = first.or(self.latest);
        &past[..past.partition_point(|entry| Some(at(entry)) < end)]
    }

    /// Returns the samples from Prometheus that are older than the ring of the member.
    pub(crate) fn past_samples(&self, id: MemberId) -> &[Sample] {
        let past = self.past.as_ref().and_then(|past| past.members.get(&id));
        let first = self.rings.get(&id).and_then(|ring| ring.coarse.front()).map(|sample| sample.at);
        past.map_or(&[], |past| self.older(&past.samples, first, |sample| sample.at))
    }

    /// Returns all samples of a member for a chart. One sample before `from` gives the value at that time.
    pub(crate) fn samples(&self, id: MemberId, from: Timestamp) -> impl Iterator<Item = &Sample> {
        let past = self.past_samples(id);
        let past = &past[past.partition_point(|sample| sample.at < from).saturating_sub(1)..];
        past.iter().chain(self.rings.get(&id).into_iter().flat_map(move |ring| ring.since(from)))
    }

    /// Returns all latencies of a member for a chart.
    pub(crate) fn latency_points(&self, id: MemberId) -> impl Iterator<Item = &LatencyPoint> {
        let own = self.scrapes.get(&id).map_or(&[][..], ScrapeHistory::points);
        let past = self.past.as_ref().and_then(|past| past.members.get(&id));
        let past =
            past.map(|past| self.older(&past.points, own.first().map(|point| point.at), |point| point.at));
        past.into_iter().flatten().chain(own)
    }

    /// Returns the most important phase of a member between two times.
    /// The result is `None` if nothing is known.
    pub(crate) fn worst_phase(&self, id: MemberId, from: Timestamp, to: Timestamp) -> Option<MemberPhase> {
        let past = self.past.as_ref().zip(self.latest).filter(|(_, latest)| from <= *latest);
        past.and_then(|(past, latest)| past.phases.worst(id, from, to.min(latest)))
            .max(self.phases.worst(id, from, to))
    }

    /// Returns the time that charts can show: since the first view, or since the first sample from
    /// Prometheus.
    pub(crate) fn chart_span(&self) -> Duration {
        let past = self.past.as_ref().and_then(|past| past.start()).zip(self.latest);
        past.map_or(Duration::ZERO, |(start, latest)| time_between(start, latest)).max(self.span())
    }

    /// Returns `None` for a member that has never responded.
    pub fn ring(&self, id: MemberId) -> Option<&MemberHistory> {
        self.rings.get(&id)
    }

    /// Returns all scrapes of a member, the oldest first.
    /// The old ones are far apart, and can be from earlier runs.
    pub(crate) fn all_scrapes(&self, id: MemberId) -> impl Iterator<Item = &Scrape> {
        let kept = self.scrapes.get(&id).map_or(&[][..], ScrapeHistory::kept);
        let older =
            self.totals.of(id).iter().take_while(|old| kept.first().is_some_and(|first| old.at < first.at));
        older.chain(kept)
    }

    /// Returns whether the last scrape of a member is recent enough to describe it at `now`.
    pub(crate) fn has_current_scrape(&self, m: &MemberView, now: Timestamp) -> bool {
        let max_age = match m.id.and_then(|id| self.scrapes.get(&id)) {
            _ if self.is_brief => MAX_SCRAPE_AGE,
            Some(scrapes) => scrapes.max_age(),
            None => MIN_SCRAPE_AGE,
        };
        m.metrics_at.is_some_and(|at| now.duration_since(at).unsigned_abs() <= max_age)
    }

    /// Returns `None` for a member that was never scraped.
    pub fn scrapes(&self, id: MemberId) -> Option<&ScrapeHistory> {
        self.scrapes.get(&id)
    }

    /// Returns the scrapes within `span` before the newest view. The result is `None` if there are too few.
    pub fn window(&self, id: MemberId, span: Duration) -> Option<ScrapeWindow<'_>> {
        self.scrapes.get(&id)?.window(self.latest?, span)
    }

    /// Records that an operation of etcdtop, in this process or another, has slowed the cluster down in this
    /// time.
    pub(crate) fn add_maintenance(&mut self, from: Timestamp, to: Timestamp) {
        self.maintenance.add(from, to);
    }

    /// Returns whether an operation slowed the cluster down at this time, or had ended seconds before.
    pub(crate) fn has_maintenance_at(&self, at: Timestamp) -> bool {
        self.maintenance.overlaps(at, at)
    }

    /// Returns [`Self::has_maintenance_at`] for the newest view.
    pub(crate) fn is_in_maintenance(&self) -> bool {
        self.latest.is_some_and(|now| self.has_maintenance_at(now))
    }

    /// Returns whether an operation slowed the cluster down between two times.
    pub(crate) fn has_maintenance_between(&self, from: Timestamp, to: Timestamp) -> bool {
        self.maintenance.overlaps(from, to)
    }

    /// Returns the latency of the WAL fsync within `span`.
    pub fn fsync(&self, id: MemberId, span: Duration) -> Option<LatencySummary> {
        self.window(id, span)?.spread(|s| s.wal_fsync.as_ref())
    }

    /// Returns the latency of the backend commit within `span`.
    pub fn commit(&self, id: MemberId, span: Duration) -> Option<LatencySummary> {
        self.window(id, span)?.spread(|s| s.backend_commit.as_ref())
    }

    /// Returns the round trip between two members.
    /// etcd measures it twice a minute, so the window is that of the mixin.
    pub fn rtt(&self, id: MemberId, to: MemberId) -> Option<LatencySummary> {
        self.window(id, MIXIN_WINDOW)?.spread(|s| s.rtt_to(to))
    }

    /// Returns whether the member was started or did not respond within `span`.
    /// Older measurements of its peers are then out of date.
    pub(crate) fn came_back(&self, m: &MemberView, span: Duration) -> bool {
        let (Some(began), Some(latest)) = (self.started_at, self.latest) else { return false };
        // The scrapes of earlier runs are measured too, so a restart between two runs counts.
        let first_scrapes = self.scrapes.keys().filter_map(|id| self.totals.of(*id).first());
        let began = first_scrapes.map(|scrape| scrape.at).fold(began, Timestamp::min);
        let silent_at = m.id.and_then(|id| self.silent_at.get(&id).copied());
        let started_at = m.metrics.as_ref().and_then(|x| x.started_at).filter(|at| *at > began);
        silent_at.max(started_at).is_some_and(|at| time_between(at, latest) < span)
    }

    /// Returns the time of the last view with an alarm, or with a member that was not healthy.
    pub(crate) const fn trouble_at(&self) -> Option<Timestamp> {
        self.trouble_at
    }

    /// Returns the time of the first view.
    pub const fn started_at(&self) -> Option<Timestamp> {
        self.started_at
    }

    /// Returns the time since the first view.
    pub fn span(&self) -> Duration {
        self.started_at.zip(self.latest).map_or(Duration::ZERO, |(a, b)| time_between(a, b))
    }

    /// Returns how long ago the cluster had this revision, at least, and whether that is exact.
    pub(crate) fn age_of(&self, revision: Revision) -> Option<(Duration, bool)> {
        let latest = self.latest?;
        let mut oldest: Option<(Duration, bool)> = None;
        for ring in self.rings.values() {
            let samples = ring.coarse.iter().chain(&ring.fine).filter(|s| s.revision.is_some());
            // The revision was written between two samples.
            let not_yet = samples.clone().filter(|s| s.revision < Some(revision)).map(|s| s.at).max();
            let seen = not_yet.or_else(|| samples.map(|s| s.at).min());
            if let Some(at) = seen {
                let age = time_between(at, latest);
                oldest = oldest.filter(|(known, _)| *known >= age).or(Some((age, not_yet.is_some())));
            }
        }
        oldest
    }

    /// Returns the changes per second over the last minute, from the responding member with the highest
    /// revision.
    pub(crate) fn revision_rate(&self) -> Option<f64> {
        self.revision_rate_over(Duration::from_secs(60))
    }

    /// Returns the rate for the Overview.
    /// In the first 20 s it covers the last seconds, which is too unsteady for a finding.
    pub(crate) fn early_revision_rate(&self) -> Option<f64> {
        self.revision_rate().or_else(|| self.revision_rate_over(Duration::from_secs(15)))
    }

    fn revision_rate_over(&self, window: Duration) -> Option<f64> {
        let latest = self.latest?;
        let newest = self.rings.values().filter_map(|ring| Some((ring, ring.fine.back()?)));
        let current = newest.filter(|(_, sample)| time_between(sample.at, latest) <= MAX_SAMPLE_AGE);
        let (ring, _) = current.max_by_key(|(_, sample)| sample.revision)?;
        ring.rate(window, |s| s.revision.map(|r| i128::from(r.0)))
    }

    /// Returns the new leaders of the last hour, each with the time of the first view that has shown it.
    pub(crate) fn leader_changes(&self) -> impl Iterator<Item = (Timestamp, MemberId)> {
        self.leader_changes.iter().copied()
    }
}

#[cfg(test)]
mod tests;
