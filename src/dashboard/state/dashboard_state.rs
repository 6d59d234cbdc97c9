//! The state of the dashboard. Only `update` changes it, and `ui` reads it.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use super::bindings::Keymap;
use super::evidence::Evidence;
use super::fleet::{Fleet, FleetAccess};
use super::frame::FrameLayout;
use super::keys::KeysState;
use super::list::Lists;
use super::message::{Effect, Screen};
use super::overlay::Overlay;
use super::replay::Replay;
use super::snapshot_folder::SnapshotFolder;
use super::toast::{Toast, ToastQueue};
use crate::config::ThemeName;
use crate::diagnose::FlapFilter;
use crate::model::coach::CoachView;
use crate::model::event::EventKind;
use crate::model::finding::FindingKey;
use crate::model::hashes::HashCheck;
use crate::model::ids::cluster_name;
use crate::model::revisions::RevisionRange;
use crate::model::units::age;
use crate::model::{ClusterId, ClusterView, Event, Finding, MemberId, Revision, Severity, Verdict};
use crate::ops::Plan;
use crate::ops::delete::DeleteTarget;
use crate::ops::operation::Operation;
use crate::ops::operation_history::{OperationHistory, PastOperation};
use crate::ops::other_operation::{LockStatus, OtherOperation};
use crate::poll::history::{COARSE_SPAN, ClusterHistory, FINE_SPAN};

/// The colours of the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColorDepth {
    Mono,
    /// The 16 colours of the terminal's own palette.
    Ansi16,
    Ansi256,
}

/// The characters that the terminal can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SymbolSet {
    Unicode,
    /// The Linux console has block elements and no braille.
    NoBraille,
    Ascii,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplayStyle {
    pub theme: ThemeName,
    pub colors: ColorDepth,
    pub symbols: SymbolSet,
}

impl Default for DisplayStyle {
    fn default() -> Self {
        Self { theme: ThemeName::Dark, colors: ColorDepth::Ansi256, symbols: SymbolSet::Unicode }
    }
}

/// Texts of the header that do not change during the session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionInfo {
    /// The name of the context. It is empty without one.
    pub name: String,
    /// The endpoints that the user gave, in short. It is empty if a context selects the cluster.
    pub endpoints: String,
    /// Where endpoints and certificates come from, such as `--endpoints` or `kubeadm, /etc/kubernetes/pki/etcd`.
    pub origin: String,
    /// Why changes are not possible, such as `--read-only`.
    pub read_only: Option<String>,
    pub lab: bool,
    /// The coach belongs to another etcdtop or to a recording, so no request is possible.
    pub follower: bool,
}

impl SessionInfo {
    /// See [`cluster_name`].
    pub fn cluster_name(&self, id: Option<ClusterId>) -> String {
        cluster_name(&self.name, id, &self.endpoints)
    }
}

#[derive(Clone, Debug, Default)]
pub struct OperationsState {
    /// The running operation, or the last one of this session. It runs from the moment of its confirmation.
    pub operation: Option<Operation>,
    /// The operation is confirmed, but its journal is not open yet. It can still be refused.
    pub is_starting: bool,
    pub history: OperationHistory,
    /// The cluster lock as it was read last. Recordings do not contain it.
    pub lock: LockStatus,
    pub snapshot_path: PathBuf,
    /// The test key, which proves that writes work.
    pub proof_key: String,
    /// Quit as soon as the operation has finished.
    pub quit_when_done: bool,
    pub follow_up: OperationFollowUp,
    /// Its dialog opens when the keys are measured.
    pub pending_deletion: Option<DeleteTarget>,
}

/// Whether members or the cluster fail. Other critical findings, such as slow disks or failing requests, can be a consequence of
/// the problem that an operation repairs.
pub fn is_outage(finding: &FindingKey) -> bool {
    ["member_not_serving", "unreachable", "quorum_lost", "no_leader", "alarm_corrupt"].contains(&finding.rule)
}

/// What the dashboard knows after the last operation, and about the next one.
#[derive(Clone, Debug, Default)]
pub struct OperationFollowUp {
    /// The result is not on the Overview any more: the user has read it, or a new critical finding has replaced it.
    pub is_read: bool,
    /// The critical findings that are not new since the end of the operation.
    pub known_findings: Vec<FindingKey>,
    /// When a recovery from NOSPACE ended. It is watched for some minutes.
    pub recovered_at: Option<Timestamp>,
    /// Whether the alarm was gone after the recovery.
    pub was_disarmed: bool,
    /// How long after a recovery NOSPACE was raised again, if it still is.
    pub alarm_returned_after: Option<Duration>,
    /// What a recovery would do now. `None` without NOSPACE.
    pub recovery_plan: Option<Box<Plan>>,
}

impl OperationsState {
    pub fn running(&self) -> Option<&Operation> {
        self.operation.as_ref().filter(|o| o.is_running())
    }

    /// The operation that another process runs on this cluster.
    pub fn elsewhere(&self) -> Option<OtherOperation> {
        // The lock and the journal are read with a delay, so they can still show the operation of this dashboard.
        let own = self.operation.as_ref().map(|o| &o.plan.id);
        OtherOperation::find(&self.history, &self.lock)
            .filter(|other| own.is_none() || other.plan.as_ref() != own)
    }

    /// Whether an operation of the journal still runs, here or in another etcdtop.
    pub fn is_running(&self, past: &PastOperation) -> bool {
        self.running().is_some_and(|o| o.plan.id == past.plan)
            || self.history.running_elsewhere().is_some_and(|(p, _)| p.plan == past.plan)
    }

    /// The operation that the header shows: the running one on every screen, and the last one until its result was read.
    pub fn on_screen(&self, screen: Screen) -> Option<&Operation> {
        let shows_result = matches!(screen, Screen::Overview | Screen::Operations) && !self.follow_up.is_read;
        self.operation.as_ref().filter(|o| o.is_running() || shows_result)
    }
}

/// The spans of the time axis, in the order of `z`.
pub(super) const CHART_SPANS: [Duration; 6] = [
    Duration::from_secs(60),
    Duration::from_secs(120),
    Duration::from_secs(300),
    FINE_SPAN,
    Duration::from_secs(2 * 3_600),
    COARSE_SPAN,
];
/// The poll intervals for `+` and `-`, in milliseconds.
const INTERVALS: [u64; 8] = [250, 500, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000];

#[derive(Clone, Debug)]
pub struct State {
    /// The view on screen: the newest one, or that of an earlier time.
    pub view: Arc<ClusterView>,
    /// The findings of `view`, worst first.
    pub findings: Vec<Finding>,
    /// When each of them began.
    pub findings_since: BTreeMap<FindingKey, Timestamp>,
    /// Notes about the settings from the start of the program. They do not depend on polls.
    pub notices: Vec<Finding>,
    /// The current key arrived together with several others, as in a paste.
    pub is_paste: bool,
    pub verdict: Verdict,
    /// While the display is paused or shows an earlier time of a live cluster: the state with the newest data.
    pub live: Option<Box<State>>,
    /// The finding whose chart `f` has opened.
    pub evidence: Option<Evidence>,
    /// Keeps findings from flapping.
    pub flap_filter: FlapFilter,
    /// When the first member reaches its quota, if the forecast is reliable.
    pub time_to_quota: Option<Duration>,
    pub hashes: Option<HashCheck>,
    /// Findings of the last minute. A finding that comes and goes gives only one event.
    pub recent: BTreeMap<FindingKey, (Timestamp, Finding)>,
    pub history: ClusterHistory,
    pub timeline: VecDeque<Event>,
    pub screen: Screen,
    pub lists: Lists,
    pub frame: FrameLayout,
    /// The span of the time axis that the user chose with `z`.
    pub(super) zoom: Option<Duration>,
    /// The round trips on screen, by member. Small changes are ignored, so that the cell is not redrawn every second.
    pub pings: BTreeMap<MemberId, Duration>,
    /// The first visible line of a screen that scrolls.
    pub scroll: u16,
    /// The selected revision on the Internals screen. `None`: the current one, which moves.
    pub mark: Option<Revision>,
    pub coach: Option<Box<CoachView>>,
    pub overlay: Option<Overlay>,
    pub toast: Option<Toast>,
    pub(super) toasts: ToastQueue,
    pub interval: Duration,
    pub mouse: bool,
    /// Whether the terminal shows the progress of an operation and a notification at its end.
    pub notifies: bool,
    pub operations: OperationsState,
    pub snapshot_folder: SnapshotFolder,
    pub keys: KeysState,
    /// The position in a recording, or in the last hour of a live cluster. `None`: the screen shows the newest data.
    pub replay: Option<Box<Replay>>,
    /// The contexts on screen, instead of a cluster.
    pub fleet: Option<Box<Fleet>>,
    pub fleet_access: FleetAccess,
    /// The file of the running recording.
    pub recording: Option<PathBuf>,
    pub style: DisplayStyle,
    pub access: SessionInfo,
    pub keymap: Arc<Keymap>,
    /// Ages on screen are computed with this time. It stands still while the display is paused.
    pub display_time: Timestamp,
    /// The current time, or the time of the recording in a replay.
    pub data_time: Timestamp,
    /// The current time, also in a replay. Messages at the bottom use it.
    pub wall_time: Timestamp,
    /// How far the host's clock was set ahead since the start (negative: back).
    pub clock_ahead: SignedDuration,
    /// The time zone of all times on screen.
    pub zone: TimeZone,
    /// Columns and rows of the terminal.
    pub size: (u16, u16),
    /// What `update` returns when the current message is handled.
    pub(super) effects: Vec<Effect>,
}

impl State {
    pub fn new(
        view: Arc<ClusterView>,
        access: SessionInfo,
        style: DisplayStyle,
        keymap: Keymap,
        interval: Duration,
    ) -> Self {
        let verdict = crate::model::verdict::assess_cluster(&view, &[]);
        Self {
            display_time: view.at,
            data_time: view.at,
            wall_time: view.at,
            clock_ahead: SignedDuration::ZERO,
            view,
            findings: Vec::new(),
            findings_since: BTreeMap::new(),
            notices: Vec::new(),
            is_paste: false,
            verdict,
            live: None,
            evidence: None,
            flap_filter: FlapFilter::default(),
            time_to_quota: None,
            hashes: None,
            recent: BTreeMap::new(),
            history: ClusterHistory::default(),
            timeline: VecDeque::new(),
            screen: Screen::Overview,
            lists: Lists::default(),
            frame: FrameLayout::default(),
            zoom: None,
            pings: BTreeMap::new(),
            scroll: 0,
            mark: None,
            coach: None,
            overlay: None,
            toast: None,
            toasts: ToastQueue::default(),
            interval,
            mouse: false,
            notifies: false,
            operations: OperationsState::default(),
            snapshot_folder: SnapshotFolder::default(),
            keys: KeysState::default(),
            replay: None,
            fleet: None,
            fleet_access: FleetAccess::default(),
            recording: None,
            style,
            access,
            keymap: Arc::new(keymap),
            zone: TimeZone::system(),
            size: (80, 24),
            effects: Vec::new(),
        }
    }

    /// Adds an event of etcdtop itself to the timeline.
    pub(super) fn add_event(&mut self, severity: Severity, kind: EventKind, line: String) {
        self.timeline.push_back(Event { at: self.data_time, severity, kind, member: None, line });
    }

    /// Adds an event and also shows it at the bottom.
    pub(super) fn announce(&mut self, severity: Severity, kind: EventKind, line: String) {
        self.show_message(line.clone(), severity > Severity::Note);
        self.add_event(severity, kind, line);
    }

    /// The next poll interval for `+` or `-`. `None`: this is the last one.
    pub(super) fn next_interval(&self, is_faster: bool) -> Option<Duration> {
        let mut intervals = INTERVALS.map(Duration::from_millis).into_iter();
        if is_faster {
            intervals.rfind(|i| *i < self.interval)
        } else {
            intervals.find(|i| *i > self.interval)
        }
    }

    /// Such as `500 ms` or `10 s`.
    pub fn format_interval(&self) -> String {
        let ms = self.interval.as_millis();
        if ms < 1_000 { format!("{ms} ms") } else { age(self.interval) }
    }

    /// The time since then, on screen.
    pub fn time_since(&self, at: Timestamp) -> Duration {
        Duration::try_from(self.display_time.duration_since(at)).unwrap_or_default()
    }

    pub fn format_time(&self, at: Timestamp, format: &str) -> String {
        at.to_zoned(self.zone.clone()).strftime(format).to_string()
    }

    pub fn add_notice(&mut self, line: &str) {
        let meaning = "Other users can read a key or a password, or this user cannot read a certificate.";
        let next = "etcdtop config show";
        self.notices.push(Finding::new("settings", None, Severity::Note, line.to_owned(), next, meaning));
        self.findings.clone_from(&self.notices);
    }

    /// The round trip on screen for a member.
    pub fn ping(&self, m: &crate::model::MemberView) -> Option<Duration> {
        let latency = m.latency?;
        Some(m.id.and_then(|id| self.pings.get(&id).copied()).unwrap_or(latency))
    }

    /// Whether the user has paused the display, or looks at an earlier time of a live cluster.
    pub const fn is_paused(&self) -> bool {
        self.live.is_some()
    }

    /// The state with the newest data, whatever is on screen.
    pub fn live_state(&self) -> &Self {
        self.live.as_deref().unwrap_or(self)
    }

    /// A time of this state on the clock of recordings, which does not change when the host's clock is set.
    pub fn recorded_time(&self, at: Timestamp) -> Timestamp {
        at.checked_sub(self.clock_ahead).unwrap_or(at)
    }

    /// The timeline, newest first, with times on the clock of recordings.
    pub(super) fn recorded_events(&self) -> impl Iterator<Item = (Timestamp, &Event)> {
        self.timeline.iter().rev().scan(self.clock_ahead, |ahead, event| {
            let at = event.at.checked_sub(*ahead).unwrap_or(event.at);
            if let EventKind::Clock(by) = event.kind {
                *ahead = ahead.saturating_sub(by);
            }
            Some((at, event))
        })
    }

    /// The operation that runs now, whatever is on screen. An operation in a recording does not run now.
    pub fn running_now(&self) -> Option<&Operation> {
        let is_recording = self.replay.is_some() && self.live.is_none();
        self.live_state().operations.running().filter(|_| !is_recording)
    }

    /// The newest view, whatever is on screen.
    pub fn newest(&self) -> Arc<ClusterView> {
        Arc::clone(&self.live_state().view)
    }

    /// The number of events since the time on screen.
    pub fn new_event_count(&self) -> usize {
        self.live_state().timeline.iter().rev().take_while(|e| e.at > self.display_time).count()
    }

    /// `None` until a member has reported its revision.
    pub fn revisions(&self) -> Option<RevisionRange> {
        // A compact revision of 0 is known too: nothing was compacted.
        let from_metrics =
            || self.view.members.iter().filter_map(|m| m.metrics.as_ref()?.compact_revision).max();
        Some(RevisionRange {
            compact_revision: self.view.compact_revision.or_else(from_metrics),
            current_revision: self.view.revision?,
        })
    }

    /// Until the user zooms, the time axis grows with the history up to 15 minutes. On the Storage screen it grows
    /// further, because sizes change slowly.
    pub fn chart_span(&self) -> Duration {
        self.zoom.unwrap_or_else(|| self.growing_span())
    }

    pub(super) fn growing_span(&self) -> Duration {
        // While the user looks back, the axis still ends now.
        let known = if self.replay.is_some() { self.live_state() } else { self }.history.span();
        let wanted = if self.screen == Screen::Storage { known } else { known.min(FINE_SPAN) };
        CHART_SPANS.into_iter().find(|span| wanted <= *span).unwrap_or(COARSE_SPAN)
    }

    /// Also limits the scroll position, so that one step back always has an effect.
    pub fn set_frame(&mut self, frame: FrameLayout) {
        self.frame = frame;
        let scroll = match &mut self.overlay {
            Some(overlay) => overlay.scroll_mut(),
            None => Some(&mut self.scroll),
        };
        if let Some(scroll) = scroll {
            *scroll = self.frame.max_scroll.min(*scroll);
        }
    }
}
