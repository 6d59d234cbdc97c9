//! The series of all signals. Polls, scrapes, this host, earlier runs and Prometheus all feed this store.
//!
//! A level is stored as it is. An index or a counter is stored as its increase since the last sample.
//! Old periods are joined to longer ones, and [`Detail::resolution`] says when.
//!
//! Example: the dashboard keeps each sample of a main chart for 2 minutes. Then it keeps one period for 5 s,
//! after 15 minutes one for a minute, and after 2 hours one for 10 minutes. After a day, it forgets the period.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::interval::ScrapeInterval;
use super::series::{MAX_CURRENT_LENGTH, Period, PeriodSeries, Repeats, Resolution};
use crate::diagnose::signals::{
    CounterStart, Measure, ReadIndex, Scope, Signal, Subject, float, stored_signals,
};
use crate::model::metrics::NOW;
use crate::model::metrics::totals::Scrape;
use crate::model::units::{shift_time, time_between};
use crate::model::{Alarm, ClusterEvidence, ClusterView, MemberId, MemberState, MemberView};

/// The owner of the series that belong to no member.
pub const WHOLE_CLUSTER: MemberId = Alarm::WHOLE_CLUSTER;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const THIN_OUT_INTERVAL: Duration = Duration::from_secs(10);
const ARCHIVE_THIN_OUT_INTERVAL: Duration = Duration::from_secs(3_600);
const POLL_STEP: Duration = Duration::from_millis(900);
const LEVEL_STEP: Duration = Duration::from_secs(5);
/// A hostile server can invent new methods for each scrape.
const MAX_SUBJECTS: usize = 128;
const MAX_STARTS: usize = 8;

/// How much a store keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Detail {
    /// 15 minutes without charts, and the events of an hour, for one of hundreds of clusters.
    Brief,
    #[default]
    Live,
    /// A replay can show any time of it, so the main charts keep all samples.
    Archive,
}

impl Detail {
    const fn resolution(self, signal: &Signal) -> Resolution {
        // Each pair is an age and the length of the periods up to that age, in seconds.
        let steps: &[_] = match (self, signal.is_detailed) {
            (Self::Brief, _) if matches!(signal.measure, Measure::Events(..)) => &[(70, 15), (HOUR, 60)],
            (Self::Brief, _) => &[(70, 15), (900, 180)],
            (Self::Live, true) => &[(120, 0), (900, 5), (2 * HOUR, 60), (DAY, 600)],
            (Self::Archive, true) => &[(i64::MAX, 0)],
            (Self::Archive, false) => &[(HOUR, 60), (DAY, 600), (i64::MAX, HOUR)],
            (Self::Live, false) => &[(100, 0), (300, 15), (HOUR, 60), (DAY, HOUR), (8 * DAY, 12 * HOUR)],
        };
        if signal.is_detailed {
            return Resolution { steps, repeats: Repeats::Keep };
        }
        let repeats = match signal.measure {
            Measure::Level(_) | Measure::Poll(_) | Measure::Gauge(_) => Repeats::Join,
            _ => Repeats::JoinZeros,
        };
        Resolution { steps, repeats }
    }
}

/// The series of one member, and the samples with which the next ones are compared.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberSeries {
    /// By the name of the signal.
    series: BTreeMap<&'static str, Vec<(Subject, PeriodSeries)>>,
    last_indexes: BTreeMap<&'static str, (Timestamp, u64)>,
    last_scrape: Option<Scrape>,
    /// Kept until the scrapes of earlier runs are read.
    first_scrape: Option<Scrape>,
    has_earlier_runs: bool,
    /// The starts of its last processes.
    pub(super) starts: Vec<Timestamp>,
}

impl MemberSeries {
    fn series_mut(&mut self, name: &'static str, subject: Subject) -> &mut PeriodSeries {
        let list = self.series.entry(name).or_default();
        if let Some(index) = list.iter().position(|(other, _)| *other == subject) {
            return &mut list[index].1;
        }
        list.truncate(MAX_SUBJECTS - 1);
        list.reserve_exact(1);
        let index = list.len();
        list.push((subject, PeriodSeries::default()));
        &mut list[index].1
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut PeriodSeries> {
        self.series.values_mut().flatten().map(|(_, series)| series)
    }

    fn add_level(&mut self, signal: &Signal, at: Timestamp, value: Option<f64>, step: Duration) {
        if let Some(value) = value.filter(|value| value.is_finite()) {
            self.series_mut(signal.name, Subject::None).push(Period::new(at, at, value), step);
        }
    }

    /// An index continues after a restart. It falls only after a restore.
    fn add_index(&mut self, signal: &Signal, at: Timestamp, index: u64, step: Duration) {
        if let Some(&(from, before)) = self.last_indexes.get(signal.name) {
            let time = at.duration_since(from);
            if time.unsigned_abs() < step {
                return;
            }
            if time.is_positive() && before <= index {
                let sum = float(index - before);
                let weight = time.as_secs_f64();
                let period = Period { sum, weight, ..Period::new(from, at, sum / weight) };
                self.add_period(signal, Subject::None, period);
            }
        }
        self.last_indexes.insert(signal.name, (at, index));
    }

    fn add_scrape(&mut self, scrape: Scrape, m: &MemberView, view: &ClusterView, elections: &[Timestamp]) {
        if self.last_scrape.as_ref().is_some_and(|last| last.at == scrape.at) {
            return;
        }
        // After the clock was set back, the last scrape lies in the future.
        let last = self.last_scrape.take().filter(|last| last.at < scrape.at);
        let interval = match &last {
            Some(last) => ScrapeInterval::between(last, &scrape, elections),
            None => ScrapeInterval::since_start(scrape.at, &scrape.sample),
        };
        // After an interruption, the series have the earlier events of this process already.
        let is_known_process = last.is_none() && self.is_last_start(scrape.sample.started_at);
        if interval.is_from_start() {
            self.add_start(scrape.sample.started_at);
        }
        for signal in stored_signals().filter(|signal| signal.is_scraped()) {
            if signal.counter_start == CounterStart::AfterElections
                && let Some(last) = &last
            {
                let while_down = elections.iter().filter(|at| last.at < **at && **at <= interval.start());
                for at in while_down {
                    self.add_period(signal, Subject::None, Period::new(*at, *at, 1.0));
                }
            }
            for subject in signal.subjects(view, m, Some(&scrape.sample)) {
                let Some(mut period) = interval.period(signal, &subject) else { continue };
                let is_kept = match signal.measure {
                    Measure::Events(..) => period.from < period.to && !is_known_process,
                    // The total of a process that has just started is recent.
                    _ if signal.is_slowest_call() && last.is_none() => {
                        period.is_dated = period.length() <= NOW;
                        period.from < period.to && period.length() <= MAX_CURRENT_LENGTH && !is_known_process
                    }
                    // Prometheus supplies an old week with hours between the samples.
                    _ => period.is_dated || (view.is_from_prometheus && last.is_some()),
                };
                if is_kept && !signal.is_frozen(view, &subject) {
                    self.add_period(signal, subject, period);
                }
            }
        }
        if !self.has_earlier_runs && self.first_scrape.is_none() {
            self.first_scrape = Some(scrape.clone());
        }
        self.last_scrape = Some(scrape);
    }

    fn add_period(&mut self, signal: &Signal, subject: Subject, period: Period) {
        self.series_mut(signal.name, subject).push(period, Duration::ZERO);
    }

    fn is_last_start(&self, start: Option<Timestamp>) -> bool {
        start.is_some_and(|start| self.starts.last() == Some(&start))
    }

    fn add_start(&mut self, start: Option<Timestamp>) {
        let Some(start) = start else { return };
        if self.starts.last() != Some(&start) {
            self.starts.drain(..self.starts.len().saturating_sub(MAX_STARTS));
            self.starts.push(start);
        }
    }

    fn add_poll(&mut self, m: &MemberView, at: Timestamp, step: Duration) {
        for signal in stored_signals() {
            match signal.measure {
                Measure::Poll(read) => self.add_level(signal, at, read(m), step),
                Measure::Progress(read) if signal.scope == Scope::Member => {
                    if let Some(index) = read(m) {
                        self.add_index(signal, at, index, step);
                    }
                }
                _ => {}
            }
        }
    }

    /// Puts the scrapes of earlier runs before those of this run.
    fn add_earlier_runs(&mut self, stored: &[Scrape], m: &MemberView, view: &ClusterView) {
        self.has_earlier_runs = true;
        let first = self.first_scrape.take();
        let end = first.as_ref().map_or(view.at, |first| first.at);
        let mut earlier = Self::default();
        for scrape in stored.iter().filter(|scrape| scrape.at < end).cloned().chain(first) {
            earlier.add_scrape(scrape, m, view, &[]);
        }
        for (name, list) in earlier.series {
            for (subject, series) in list {
                self.series_mut(name, subject).prepend(series);
            }
        }
        if self.last_scrape.is_none() {
            self.last_scrape = earlier.last_scrape;
            self.starts = earlier.starts;
        }
    }
}

/// The series of all members.
#[derive(Clone, Debug, Default)]
pub(super) struct SignalStore {
    pub(super) detail: Detail,
    pub(super) members: BTreeMap<MemberId, MemberSeries>,
    thinned_at: Timestamp,
    pub(super) clock_change: Option<ClockChange>,
}

/// The last time that the clock of the host was set.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockChange {
    by: SignedDuration,
    /// A time in the middle of the jump. After a jump ahead, all earlier times are on the old clock.
    middle: Timestamp,
}

impl SignalStore {
    pub(super) fn new(detail: Detail) -> Self {
        Self { detail, ..Self::default() }
    }

    /// Returns the series of a signal: one, or one for each peer or method.
    pub(super) fn all_of(&self, id: MemberId, name: &str) -> &[(Subject, PeriodSeries)] {
        self.members.get(&id).and_then(|member| member.series.get(name)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn periods(&self, id: MemberId, name: &str, subject: &Subject) -> &[Period] {
        let found = self.all_of(id, name).iter().find(|(other, _)| other == subject);
        found.map_or(&[], |(_, series)| series.periods())
    }

    /// Adds the new samples of a view. `elections` has the times at which polls have shown a new leader.
    pub(super) fn push(&mut self, evidence: &ClusterEvidence, elections: &[Timestamp]) {
        if evidence.at.duration_since(self.thinned_at).unsigned_abs() >= THIN_OUT_INTERVAL {
            self.thin_out(evidence.at);
        }
        for m in &evidence.members {
            self.add_member(evidence, m, elections);
        }
        for signal in stored_signals().filter(|signal| signal.scope == Scope::Cluster) {
            if let Measure::Progress(read) = signal.measure {
                self.add_cluster_index(evidence, signal, read);
            }
        }
    }

    const fn poll_step(&self) -> Duration {
        if matches!(self.detail, Detail::Brief) { LEVEL_STEP } else { POLL_STEP }
    }

    fn polled_at(&self, view: &ClusterView, m: &MemberView) -> Timestamp {
        self.on_this_clock(m.status_at.unwrap_or(view.at), view.at)
    }

    fn add_member(&mut self, evidence: &ClusterEvidence, m: &MemberView, elections: &[Timestamp]) {
        let Some(id) = m.id else { return };
        let polled_at = self.polled_at(evidence, m);
        let scraped_at = m.metrics_at.map(|at| self.on_this_clock(at, evidence.at));
        let step = self.poll_step();
        let member = self.members.entry(id).or_default();
        for signal in stored_signals() {
            if let Measure::Level(read) = signal.measure {
                member.add_level(signal, evidence.at, read(evidence, m), LEVEL_STEP);
            }
        }
        // The view keeps the last response of a member that does not respond.
        if m.state.is_responding() {
            member.add_poll(m, polled_at, step);
        }
        if let (Some(sample), Some(at)) = (&m.metrics, scraped_at) {
            member.add_scrape(Scrape { at, sample: Arc::clone(sample) }, m, evidence, elections);
        }
        if !member.has_earlier_runs
            && let Some(stored) = &evidence.stored_totals
        {
            member.add_earlier_runs(stored.of(id), m, evidence);
        }
    }

    /// A member that catches up would look like a burst, so only the highest index counts.
    fn add_cluster_index(&mut self, view: &ClusterView, signal: &Signal, read: ReadIndex) {
        let healthy = view.members.iter().filter(|m| m.state.is_healthy());
        let highest = healthy.filter_map(|m| Some((read(m)?, self.polled_at(view, m)))).max();
        let step = self.poll_step();
        let cluster = self.members.entry(WHOLE_CLUSTER).or_default();
        // The first member that responds can have a lag.
        let is_starting = cluster.last_indexes.is_empty()
            && !view.is_from_prometheus
            && view.has_member_in(MemberState::Connecting);
        match highest {
            Some((index, at)) if !is_starting => cluster.add_index(signal, at, index, step),
            // A restore can raise the revision by a billion.
            _ => cluster.last_indexes.clear(),
        }
    }

    fn thin_out(&mut self, now: Timestamp) {
        // A week from Prometheus arrives at once, and nothing reads it meanwhile.
        if self.detail == Detail::Archive && time_between(self.thinned_at, now) < ARCHIVE_THIN_OUT_INTERVAL {
            return;
        }
        self.thinned_at = now;
        for member in self.members.values_mut() {
            for signal in stored_signals() {
                let Some(list) = member.series.get_mut(signal.name) else { continue };
                list.retain_mut(|(_, series)| {
                    series.thin_out(now, self.detail.resolution(signal));
                    !series.periods().is_empty()
                });
            }
        }
    }

    /// The next samples are not compared with the last ones.
    pub(super) fn interrupt(&mut self) {
        for member in self.members.values_mut() {
            member.last_scrape = None;
            member.last_indexes.clear();
        }
    }

    pub(super) fn forget_from(&mut self, at: Timestamp) {
        self.interrupt();
        for member in self.members.values_mut() {
            member.starts.retain(|start| *start < at);
            member.all_mut().for_each(|series| series.forget_from(at));
        }
    }

    /// `latest` is the time of the last view, on the old clock.
    pub(super) fn set_clock(&mut self, by: SignedDuration, latest: Timestamp) {
        self.clock_change = Some(ClockChange { by, middle: shift_time(latest, by / 2) });
        for member in self.members.values_mut() {
            member.all_mut().for_each(|series| series.set_clock(by));
            let scrapes = member.last_scrape.iter_mut().chain(&mut member.first_scrape);
            let indexes = member.last_indexes.values_mut().map(|(at, _)| at);
            for at in scrapes.map(|scrape| &mut scrape.at).chain(indexes).chain(&mut member.starts) {
                *at = shift_time(*at, by);
            }
        }
    }

    /// Corrects a time that may have been taken before the clock was set.
    pub(super) fn on_this_clock(&self, at: Timestamp, now: Timestamp) -> Timestamp {
        let Some(ClockChange { by, middle }) = self.clock_change else { return at };
        let is_on_old_clock = if by.is_positive() { at < middle } else { at > now };
        if is_on_old_clock { shift_time(at, by) } else { at }
    }
}
