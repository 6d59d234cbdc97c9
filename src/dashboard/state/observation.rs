//! Everything that the dashboard knows about a cluster at one time.

mod entries;
pub(crate) mod keys;
pub(crate) mod operations;
pub(crate) mod snapshot_directory;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::diagnose::history::ClusterHistory;
use crate::diagnose::readings::Reading;
use crate::diagnose::{Diagnoser, Diagnosis, Finding, Input, Interruption};
use crate::lab::view::{CoachView, ScenarioState};
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::cluster::event::EventKind;
use crate::model::cluster::hashes::HashCheck;
use crate::model::keys::leases::LeaseList;
use crate::model::keys::revisions::RevisionRange;
use crate::model::units::{age, time_between};
use crate::model::{
    Bytes, ClusterEvidence, ClusterView, Event, MemberId, MemberView, Sentence, Severity, Verdict,
};
use crate::ops::newest_snapshot;
use crate::snapshot::SavedSnapshot;
pub(crate) use entries::{MAX_EVENTS, MIN_CLOCK_JUMP, describe_end, new_actions};
use keys::KeyData;
use operations::OperationsState;
use snapshot_directory::SnapshotDirectory;

/// `+` and `-` select these poll intervals, in milliseconds.
const INTERVALS: [u64; 8] = [250, 500, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000];

/// Every value that a poll, an event or the clock changes belongs here.
/// To show another time, the dashboard replaces the whole struct.
#[derive(Clone, Debug)]
pub struct Observation {
    pub diagnosis: Diagnosis,
    pub diagnoser: Diagnoser,
    pub(super) interruption: Option<Interruption>,
    /// From all sources, in the order of their ends.
    pub defragmentations: Vec<Defragmentation>,
    /// The first member reaches its quota after this time. It is `None` without a reliable forecast.
    pub time_to_quota: Option<Duration>,
    /// The largest db size of this cluster since etcdtop was started. The scale of the bars depends on it.
    pub largest_db: Bytes,
    /// Each member keeps its number, which selects its colour. A new member gets the lowest free one.
    pub member_numbers: BTreeMap<MemberId, usize>,
    pub hashes: Option<HashCheck>,
    pub events: VecDeque<Event>,
    /// The new events that the footer has not shown as a message yet.
    pub(super) announcements: Vec<(Severity, String)>,
    /// Number of the first events that come from Prometheus.
    pub(super) past_event_count: usize,
    /// Round trips that ignore small changes, so that their cells are not redrawn every second.
    pub pings: BTreeMap<MemberId, Duration>,
    pub interval: Duration,
    pub operations: OperationsState,
    pub snapshots: SnapshotDirectory,
    pub keys: KeyData,
    /// The leases are read only for the Internals screen, and are not recorded.
    pub leases: Option<LeaseResult>,
    pub coach: Option<Box<CoachView>>,
    /// Ages on screen are computed with this time.
    pub display_time: Timestamp,
    /// New events get this time. In a replay, it is the time of the recording.
    pub data_time: Timestamp,
    /// The host's clock was set ahead by this much since the start. It is negative if the clock was set back.
    pub clock_ahead: SignedDuration,
}

impl Observation {
    pub(super) fn new(evidence: Arc<ClusterEvidence>, interval: Duration) -> Self {
        let at = evidence.at;
        let mut diagnoser = Diagnoser::showing(evidence);
        Self {
            diagnosis: diagnoser.observe(&Input::default()),
            diagnoser,
            interruption: None,
            defragmentations: Vec::new(),
            time_to_quota: None,
            largest_db: Bytes(0),
            member_numbers: BTreeMap::new(),
            hashes: None,
            events: VecDeque::new(),
            announcements: Vec::new(),
            past_event_count: 0,
            pings: BTreeMap::new(),
            interval,
            operations: OperationsState::default(),
            snapshots: SnapshotDirectory::default(),
            keys: KeyData::default(),
            leases: None,
            coach: None,
            display_time: at,
            data_time: at,
            clock_ahead: SignedDuration::ZERO,
        }
    }

    pub const fn evidence(&self) -> &Arc<ClusterEvidence> {
        self.diagnosis.evidence()
    }

    pub const fn verdict(&self) -> &Verdict {
        self.diagnosis.verdict()
    }

    pub fn findings(&self) -> &[Finding] {
        self.diagnosis.findings()
    }

    pub const fn history(&self) -> &ClusterHistory {
        self.diagnoser.history()
    }

    pub(crate) fn newest_snapshot(&self) -> Option<&SavedSnapshot> {
        newest_snapshot(&self.operations.history, self.snapshots.saved(), self.evidence().cluster_id?)
    }

    /// Returns the reading of a signal on a member. Of several peers or methods, it is the highest now.
    pub(crate) fn reading(&self, m: &MemberView, signal: &str) -> Option<&Reading> {
        let own = self.diagnosis.signals().iter().filter(|r| r.signal.name == signal && r.is_shown_at(m));
        own.max_by(|a, b| a.number().total_cmp(&b.number()))
    }

    /// Updates [`Self::largest_db`] with a view that is not shown yet.
    pub(super) fn track_largest_db(&mut self, view: &ClusterView) {
        let is_other_cluster =
            view.cluster_id.zip(self.evidence().cluster_id).is_some_and(|(new, old)| new != old);
        let largest = view.members.iter().filter_map(MemberView::db_size).max().unwrap_or_default();
        self.largest_db = if is_other_cluster { largest } else { largest.max(self.largest_db) };
    }

    /// Updates [`Self::member_numbers`] with a view that is not shown yet.
    pub(super) fn number_members(&mut self, view: &ClusterView) {
        let numbers = &mut self.member_numbers;
        numbers.retain(|id, _| view.member_count() == 0 || view.member(*id).is_some());
        for id in view.members.iter().filter_map(|m| m.id) {
            let free =
                (0..numbers.len()).find(|n| !numbers.values().any(|used| used == n)).unwrap_or(numbers.len());
            numbers.entry(id).or_insert(free);
        }
    }

    /// Adds an event of etcdtop itself.
    pub(super) fn add_event(&mut self, severity: Severity, kind: EventKind, line: impl Into<Sentence>) {
        let line = line.into();
        self.events.push_back(Event::new(self.data_time, severity, kind, None, line));
    }

    /// Adds an event that is also shown as a message.
    pub(super) fn announce(&mut self, severity: Severity, kind: EventKind, line: impl Into<Sentence>) {
        let line = line.into();
        self.announcements.push((severity, line.to_string()));
        self.add_event(severity, kind, line);
    }

    pub(crate) fn state_label(&self, m: &MemberView) -> &'static str {
        if self.evidence().is_gap() { "no data" } else { m.state.label() }
    }

    pub(super) fn shorter_interval(&self) -> Option<Duration> {
        INTERVALS.into_iter().map(Duration::from_millis).rfind(|i| *i < self.interval)
    }

    /// Returns the coach if it has a pane. A lab without a lesson leaves all rows to the screens.
    pub(crate) fn lesson(&self) -> Option<&CoachView> {
        self.coach.as_deref().filter(|coach| coach.state != ScenarioState::Sandbox)
    }

    pub(super) fn longer_interval(&self) -> Option<Duration> {
        INTERVALS.into_iter().map(Duration::from_millis).find(|i| *i > self.interval)
    }

    /// Formats the poll interval, such as `500 ms` or `10 s`.
    pub(crate) fn format_interval(&self) -> String {
        let ms = self.interval.as_millis();
        if ms < 1_000 { format!("{ms} ms") } else { age(self.interval) }
    }

    /// Returns the age of `at` as the screen shows it.
    pub(crate) fn time_since(&self, at: Timestamp) -> Duration {
        time_between(at, self.display_time)
    }

    /// Returns the round trip that the screen shows for a member.
    pub(crate) fn ping(&self, m: &MemberView) -> Option<Duration> {
        let latency = m.latency?;
        Some(m.id.and_then(|id| self.pings.get(&id).copied()).unwrap_or(latency))
    }

    /// Converts a time of this observation to the clock of recordings, which does not change when the host's
    /// clock is set.
    pub(crate) fn recorded_time(&self, at: Timestamp) -> Timestamp {
        at.checked_sub(self.clock_ahead).unwrap_or(at)
    }

    /// Returns the timeline, newest first, with times on the clock of recordings.
    pub(super) fn recorded_events(&self) -> impl Iterator<Item = (Timestamp, &Event)> {
        self.events.iter().rev().scan(self.clock_ahead, |ahead, event| {
            let at = event.at.checked_sub(*ahead).unwrap_or(event.at);
            if let EventKind::Clock(by) = event.kind {
                *ahead = ahead.saturating_sub(by);
            }
            Some((at, event))
        })
    }

    /// Returns `None` until a member has reported its revision.
    pub fn revisions(&self) -> Option<RevisionRange> {
        // A compact revision of 0 is known too: nothing was compacted.
        let from_metrics =
            self.evidence().members.iter().filter_map(|m| m.metrics.as_ref()?.compact_revision).max();
        let current_revision = self.evidence().revision?;
        // A scrape can be newer than the last poll.
        let compact_revision =
            self.evidence().compact_revision.or(from_metrics).map(|r| r.min(current_revision));
        Some(RevisionRange { compact_revision, current_revision })
    }
}

pub type LeaseResult = Result<LeaseList, LeaseError>;

/// Why the leases are unknown. The texts are safe to print.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LeaseError {
    #[error("this host cannot reach the leader {0}. Add its endpoint")]
    LeaderOutOfReach(String),
    #[error("the authentication failed. Check --user")]
    Authentication,
    #[error("no leader responds. Only the leader knows the times")]
    NoLeader,
    #[error("permission denied. The user needs a role that may read all keys")]
    PermissionDenied,
    #[error("there are too many to list, more than 300,000")]
    TooMany,
    /// The text of any other error of the call, because the state does not use the module `etcd`.
    #[error("{0}")]
    Call(String),
}
