//! Writes what the dashboard shows into a recording. Only the end waits for a disk, and only for a limited time.

mod file;
mod incident;

use std::path::PathBuf;
use std::time::Duration;

use color_eyre::eyre::Result;
use jiff::{SignedDuration, Timestamp};
use tokio::time::timeout;

use self::file::RecordingFile;
use self::incident::IncidentWatch;
use crate::dashboard::state::observation::keys::KeysEvent;
use crate::dashboard::state::update::replay;
use crate::dashboard::state::{Effect, Message, State};
use crate::diagnose::Notice;
use crate::keys::REPORT_SPAN;
use crate::model::keys::KeyReport;
use crate::recording::{RecentRecording, Recorder, RecordingEntry, RecordingMeta};

/// The program waits this long for the end of a recording that the user has started.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns what the dashboard already knows, with the time of each entry.
fn start_entries(state: &State) -> impl Iterator<Item = (Timestamp, RecordingEntry)> {
    let meta = RecordingEntry::Meta(Box::new(meta(state)));
    let entries = std::iter::once(meta).chain(replay::initial_entries(state.newest()));
    entries.map(|entry| (entry.at().unwrap_or(state.newest().data_time), entry))
}

fn write_start(recorder: &mut Recorder, state: &State) {
    start_entries(state).for_each(|(at, entry)| recorder.record(at, entry));
}

/// Returns whether the entry is a listing that looks the same on screen.
/// The free space changes all the time, and a listing is long.
fn is_known_listing(state: &State, entry: &RecordingEntry) -> bool {
    let RecordingEntry::Listed(listing, Ok(space)) = entry else { return false };
    let known = &state.newest().snapshots;
    let Some(Ok(old)) = &known.free_space else { return false };
    known.listing.as_ref() == Some(listing) && old.free.to_string() == space.free.to_string()
}

/// Writes the recording of the user, and the last hour in memory.
#[derive(Default)]
pub struct SessionRecorder {
    file: RecordingFile,
    recent: RecentRecording,
    incident: IncidentWatch,
    /// The clock of the host was set ahead by this much since the start.
    clock_ahead: SignedDuration,
    /// Writes were last recorded at this time. Their reports overlap, so most of them are skipped.
    writes_recorded_at: Option<Timestamp>,
}

impl SessionRecorder {
    /// `recorder` is a recording that was started already, if there is one.
    pub fn new(recorder: Option<Recorder>) -> Self {
        Self { file: recorder.map_or_default(RecordingFile::Open), ..Self::default() }
    }

    fn write(&mut self, state: &State, entry: &RecordingEntry, now: Timestamp) {
        if is_known_listing(state, entry) {
            return;
        }
        let at = entry.at().unwrap_or(now);
        if let Some(recorder) = self.file.recorder() {
            recorder.record(at, entry.clone());
        }
        let start = || start_entries(state).map(|(at, e)| (state.newest().recorded_time(at), e)).collect();
        let at = at.checked_sub(self.clock_ahead).unwrap_or(at);
        if let Err(reason) = self.recent.record(at, entry, start) {
            tracing::warn!("an entry is missing in the last hour: {reason}");
        }
    }

    /// Returns the last hour, whether the user records or not.
    pub(crate) const fn recent(&self) -> &RecentRecording {
        &self.recent
    }

    /// Returns whether a recording is about to start or to end.
    pub(crate) const fn is_busy(&self) -> bool {
        self.file.is_busy()
    }

    pub(crate) fn file(&self) -> Option<PathBuf> {
        let RecordingFile::Open(recorder) = &self.file else { return None };
        Some(recorder.path().to_owned())
    }

    /// Records messages before they change the state.
    pub(crate) fn record_messages(&mut self, state: &State, messages: &[Message]) {
        self.incident.note_verdict(state, &mut self.recent);
        let mut now = state.newest().data_time;
        for message in messages {
            match message {
                Message::Tick(at) => now = *at,
                Message::ClockSet(by) => {
                    if let Some(recorder) = self.file.recorder() {
                        recorder.adjust_clock(*by);
                    }
                    self.clock_ahead = self.clock_ahead.saturating_add(*by);
                }
                Message::Recorded(entry) => self.write(state, entry, now),
                Message::Keys(KeysEvent::Report(report)) => self.record_keys(state, report),
                _ => {}
            }
        }
    }

    fn record_keys(&mut self, state: &State, report: &KeyReport) {
        match report {
            KeyReport::Counts(counts) if !counts.level.parent.path.is_empty() => return,
            KeyReport::Writes(writes) => {
                let age = self.writes_recorded_at.map(|at| writes.at.duration_since(at).unsigned_abs());
                if age.is_some_and(|age| age < REPORT_SPAN) {
                    return;
                }
                self.writes_recorded_at = Some(writes.at);
            }
            _ => {}
        }
        self.write(state, &RecordingEntry::Keys(report.by_resource()), state.newest().data_time);
    }

    pub(crate) fn record_action(&mut self, state: &State, effect: &Effect) {
        if let Some(action) = replay::recorded_action(effect) {
            self.write(state, &action, state.newest().data_time);
        }
    }

    /// Starts a recording with the last hour, or ends it; [`Self::next`] returns the result.
    pub(crate) fn toggle(&mut self, state: &State) {
        self.file.toggle(state);
    }

    /// Writes what the dashboard already shows into a recording that was started before it.
    pub(crate) fn start(&mut self, state: &State) {
        if let Some(recorder) = self.file.recorder() {
            write_start(recorder, state);
        }
    }

    /// Waits until a recording has started, ended or failed.
    pub(crate) async fn next(&mut self, state: &State) -> Message {
        let event = self.file.next().await;
        // An open recording has only just started.
        if let Some(recorder) = self.file.recorder() {
            recorder.adjust_clock(self.clock_ahead);
            if self.recent.start_time().is_some() {
                recorder.record_past(self.recent.records());
            } else {
                write_start(recorder, state);
            }
        }
        Message::Recording(event)
    }

    /// Ends the recording of the user. Without one, it saves the last hour if a critical state was seen.
    /// Returns the lines for the user.
    pub(crate) async fn end(mut self, state: &State) -> Vec<String> {
        self.incident.note_verdict(state, &mut self.recent);
        let mut lines = Vec::new();
        match timeout(END_TIMEOUT, self.finish_recorder(state)).await {
            Ok(Ok(None)) => {}
            Ok(Ok(Some(line))) => return vec![line],
            Ok(Err(error)) => lines.push(error.to_string()),
            Err(_) => lines.push("the recording is incomplete: its disk is too slow or full".into()),
        }
        lines.extend(self.incident.save(state, &self.recent).await);
        lines
    }

    async fn finish_recorder(&mut self, state: &State) -> Result<Option<String>> {
        // The user has just pressed the key.
        while self.is_busy() {
            self.next(state).await;
        }
        std::mem::take(&mut self.file).finish(state.newest().data_time).await
    }
}

fn meta(state: &State) -> RecordingMeta {
    RecordingMeta {
        etcdtop: env!("CARGO_PKG_VERSION").into(),
        name: state.session.name.clone(),
        endpoints: state.session.endpoints.clone(),
        origin: state.session.origin.clone(),
        read_only: state.session.read_only.clone(),
        lab: state.session.lab,
        interval_ms: u64::try_from(state.newest().interval.as_millis()).unwrap_or(u64::MAX),
        notices: state.session.notices.iter().filter_map(Notice::recorded_line).map(String::from).collect(),
        snapshots: state.session.snapshot_path.clone(),
        proof_key: state.session.proof_key.clone(),
        ..RecordingMeta::default()
    }
}
