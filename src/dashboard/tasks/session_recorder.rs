//! Writes what the dashboard shows into a recording. Only the end waits for a disk, and only for a limited time.

use std::path::{Path, PathBuf};
use std::time::Duration;

use color_eyre::eyre::{OptionExt, Result, eyre};
use jiff::{SignedDuration, Timestamp};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::runtime::join;
use crate::config::state_directory;
use crate::dashboard::state::message::RecordingEvent;
use crate::dashboard::state::observation::keys::KeysEvent;
use crate::dashboard::state::update::replay;
use crate::dashboard::state::{Effect, Message, State};
use crate::diagnose::Notice;
use crate::keys::REPORT_SPAN;
use crate::model::keys::KeyReport;
use crate::model::text::shell_quoted;
use crate::model::{Bytes, Severity, VerdictKind};
use crate::os::blocking::run_with_timeout;
use crate::os::{PathRule, files};
use crate::recording::autosave::IncidentCoverage;
use crate::recording::encoder::Encoder;
use crate::recording::recorder::RecordedSize;
use crate::recording::{
    RecentRecording, RecordError, Recorder, RecordingEntry, RecordingMeta, autosave, file_name, frame,
};

/// The program waits this long for the end of a recording that the user has started.
const END_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for the automatic one, whose process goes on after that.
const AUTOSAVE_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Returns the path for a new recording in the state directory.
fn new_path(state: &State) -> Result<PathBuf> {
    let directory = state_directory()
        .ok_or_eyre("no directory for recordings: set XDG_STATE_HOME or HOME, or use --record FILE")?;
    let cluster = state.session.cluster_name(state.newest().evidence().cluster_id);
    Ok(directory.join("recordings").join(file_name(&cluster, state.newest().data_time, &state.display.zone)))
}

/// Creates a recording that the user starts with a key.
fn create_with_directory(path: &Path) -> Result<Recorder> {
    let directory = files::directory_of(path);
    files::create_private_directory(directory, PathRule::Own)
        .map_err(|e| eyre!("{}: {e}", directory.display()))?;
    Ok(Recorder::create(path)?)
}

/// Writes the recording of the user, and the last hour in memory.
#[derive(Default)]
pub struct SessionRecorder {
    recorder: Option<Recorder>,
    recent: RecentRecording,
    /// A typo in an endpoint is no incident, and must not replace the recording of one.
    has_had_response: bool,
    was_critical: bool,
    /// The cluster has had a verdict that is not critical.
    has_worked: bool,
    coverage: IncidentCoverage,
    /// The clock of the host was set ahead by this much since the start.
    clock_ahead: SignedDuration,
    /// Writes were last recorded at this time. Their reports overlap, so most of them are skipped.
    writes_recorded_at: Option<Timestamp>,
    starting: Option<JoinHandle<Result<Recorder>>>,
    ending: Option<(PathBuf, JoinHandle<Result<RecordedSize, RecordError>>)>,
}

impl SessionRecorder {
    /// `recorder` is a recording that was started already, if there is one.
    pub fn new(recorder: Option<Recorder>) -> Self {
        Self { recorder, ..Self::default() }
    }

    fn write(&mut self, state: &State, entry: &RecordingEntry, now: Timestamp) {
        if is_known_listing(state, entry) {
            return;
        }
        let at = entry.at().unwrap_or(now);
        if let Some(recorder) = &mut self.recorder {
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
        self.starting.is_some() || self.ending.is_some()
    }

    pub(crate) fn file(&self) -> Option<PathBuf> {
        self.recorder.as_ref().map(|r| r.path().to_owned())
    }

    /// Records messages before they change the state.
    pub(crate) fn record_messages(&mut self, state: &State, messages: &[Message]) {
        self.note_verdict(state);
        let mut now = state.newest().data_time;
        for message in messages {
            match message {
                Message::Tick(at) => now = *at,
                Message::ClockSet(by) => {
                    if let Some(recorder) = &mut self.recorder {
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

    fn note_verdict(&mut self, state: &State) {
        let newest = state.newest();
        self.has_had_response |= newest.evidence().has_ever_responded();
        let is_critical = newest.verdict().kind.severity() == Severity::Critical && !state.session.lab;
        self.has_worked |= !is_critical && newest.verdict().kind != VerdictKind::Connecting;
        self.coverage.has_start |= is_critical && self.has_worked;
        self.coverage.has_end = !is_critical;
        // The hours of a long outage must not displace its start.
        if is_critical != std::mem::replace(&mut self.was_critical, is_critical) {
            self.recent.mark_incident(newest.recorded_time(newest.evidence().at));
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
        if let Some(recorder) = self.recorder.take() {
            let at = state.newest().data_time;
            self.ending = Some((recorder.path().to_owned(), spawn_blocking(move || recorder.finish(at))));
        } else if !self.is_busy() {
            let path = new_path(state);
            self.starting = Some(spawn_blocking(move || create_with_directory(&path?)));
        }
    }

    /// Writes what the dashboard already shows into a recording that was started before it.
    pub(crate) fn start(&mut self, state: &State) {
        if let Some(recorder) = &mut self.recorder {
            write_start(recorder, state);
        }
    }

    /// Waits until a recording has started, ended or failed.
    pub(crate) async fn next(&mut self, state: &State) -> Message {
        let event = tokio::select! {
            reason = async { Some(self.recorder.as_mut()?.failed().await) }, if self.recorder.is_some() => {
                let path = self.file().unwrap_or_default();
                // Its thread has ended, or waits for a disk that hangs.
                if let Some(recorder) = self.recorder.take() {
                    spawn_blocking(move || drop(recorder));
                }
                RecordingEvent::Failed(path, reason.map_or_default(|error| error.to_string()))
            }
            started = join(&mut self.starting) => match started {
                Ok(Ok(mut recorder)) => {
                    let path = recorder.path().to_owned();
                    recorder.adjust_clock(self.clock_ahead);
                    if self.recent.start_time().is_some() {
                        recorder.record_past(self.recent.records());
                    } else {
                        write_start(&mut recorder, state);
                    }
                    self.recorder = Some(recorder);
                    RecordingEvent::Started(path)
                }
                Ok(Err(reason)) => RecordingEvent::Refused(reason.to_string()),
                Err(_) => RecordingEvent::Refused("internal error".into()),
            },
            ended = async { Some((&mut self.ending.as_mut()?.1).await) }, if self.ending.is_some() => {
                let path = self.ending.take().map_or_default(|(path, _)| path);
                match ended {
                    Some(Ok(Ok(written))) => RecordingEvent::Ended(path, written.views, Bytes(written.bytes)),
                    Some(Ok(Err(reason))) => RecordingEvent::Failed(path, reason.to_string()),
                    _ => RecordingEvent::Failed(path, "internal error".into()),
                }
            }
        };
        Message::Recording(event)
    }

    /// Ends the recording of the user. Without one, it saves the last hour if a critical state was seen.
    /// Returns the lines for the user.
    pub(crate) async fn end(mut self, state: &State) -> Vec<String> {
        self.note_verdict(state);
        let mut lines = Vec::new();
        match timeout(END_TIMEOUT, self.finish_recorder(state)).await {
            Ok(Ok(None)) => {}
            Ok(Ok(Some(line))) => return vec![line],
            Ok(Err(error)) => lines.push(error.to_string()),
            Err(_) => lines.push("the recording is incomplete: its disk is too slow or full".into()),
        }
        if self.recent.has_incident() && self.has_had_response {
            let saved = self.save_last_hour(state).await;
            lines.push(saved.unwrap_or_else(|error| format!("the incident was not saved: {error}")));
        }
        lines
    }

    async fn finish_recorder(&mut self, state: &State) -> Result<Option<String>> {
        // The user has just pressed the key.
        while self.is_busy() {
            self.next(state).await;
        }
        let Some(recorder) = self.recorder.take() else { return Ok(None) };
        let path = recorder.path().to_owned();
        let at = state.newest().data_time;
        match spawn_blocking(move || recorder.finish(at)).await? {
            Ok(written) => Ok(Some(written.describe(&path).to_string())),
            Err(reason) => Err(eyre!("the recording ended: {} cannot be written: {reason}", path.display())),
        }
    }

    async fn save_last_hour(&self, state: &State) -> Result<String> {
        let at = state.newest().recorded_time(state.newest().data_time);
        let end = Encoder::default().encode(at, &RecordingEntry::End)?.unwrap_or_default();
        let recording = [frame::first_line(), self.recent.records(), end].concat();
        let path = autosave::marked_path(&new_path(state)?, self.coverage, &recording);
        let name = path.display().to_string();
        let command = format!("etcdtop replay {} --events", shell_quoted(&name));
        match run_with_timeout(AUTOSAVE_TIMEOUT, move || autosave::save(&path, &recording)).await {
            Some(Ok(())) => Ok(format!("the incident was saved. Print its timeline: {command}")),
            Some(Err(reason)) => Err(eyre!("{name} cannot be written: {reason}")),
            None => Ok(format!(
                "the incident is saved when its disk responds. Then print its timeline: {command}"
            )),
        }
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
