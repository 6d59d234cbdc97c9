//! A recording on the dashboard. It can still be written: then the replay follows it, and a lab that is restarted.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use tokio::time::{Instant, sleep_until};

use crate::dashboard::DisplayOptions;
use crate::dashboard::display::Terminal;
use crate::dashboard::event_loop::{self, ExitReason, Reply, Source};
use crate::dashboard::state::fleet::FleetAccess;
use crate::dashboard::state::message::ReplayEvent;
use crate::dashboard::state::replay::Replay;
use crate::dashboard::state::replay_seeker::MAX_MEMORY;
use crate::dashboard::state::update::replay::new_state;
use crate::dashboard::state::{Effect, Message, State, ToastKind, update};
use crate::dashboard::tasks::lab_follower::{LabFollower, NextRecording};
use crate::dashboard::tasks::replay_thread::{ReplayProgress, ReplayThread};
use crate::poll::past::PastHistory;
use crate::prometheus::PastRecording;
use crate::recording::{Cursor, Recording};

/// A recording that is still being written is read this often.
const GROWTH_INTERVAL: Duration = Duration::from_millis(200);
/// The replay checks this often whether a lab was restarted.
const LAB_INTERVAL: Duration = Duration::from_secs(1);
/// The replay moves at most this far at once, so that it continues where it was after the host was suspended.
const MAX_STEP: Duration = Duration::from_millis(500);

/// The recording of a replay, and where the replay starts.
pub struct ReplayOptions {
    pub recording: Recording,
    /// If set, the replay starts at the end and continues as more is recorded.
    pub follow: bool,
    /// The follower finds the recording of a lab after it was restarted.
    pub lab: Option<LabFollower>,
    /// A recording from Prometheus has this history, so that charts can show more than a day.
    pub past: Option<Arc<PastHistory>>,
    /// If set, the replay is paused at its end, and the user can return to the fleet.
    pub is_from_fleet: bool,
}

impl ReplayOptions {
    /// Plays from the start.
    pub const fn new(recording: Recording) -> Self {
        Self { recording, follow: false, lab: None, past: None, is_from_fleet: false }
    }

    /// Plays from the start, with the history for charts of more than a day.
    pub fn from_prometheus(past: PastRecording) -> Self {
        Self { past: Some(past.history), ..Self::new(past.recording) }
    }
}

pub async fn show(
    terminal: &mut Terminal<'_>,
    display: DisplayOptions,
    options: ReplayOptions,
) -> Result<ExitReason> {
    let OpenedRecording { thread, mut state, notice } = open(&options, &display)?;
    let ReplayOptions { recording, lab, is_from_fleet, .. } = options;
    state.display.mouse = display.mouse;
    let mut player = ReplayPlayer {
        recording,
        cursor: Cursor::default(),
        thread,
        display,
        lab,
        next_recording: None,
        moved_at: Instant::now(),
        checked_at: Instant::now(),
    };
    update(&mut state, Message::Tick(Timestamp::now()));
    if let Some(notice) = notice {
        update(&mut state, Message::Toast(ToastKind::Error, notice));
    }
    let first_view = player.recording.first_view();
    for message in player.messages_until(first_view) {
        update(&mut state, message);
    }
    if let Some(replay) = state.replay.as_mut().filter(|r| r.follows || is_from_fleet) {
        replay.player.playing = replay.follows;
        replay.seeking = Some(replay.length);
        player.thread.seek(replay.length);
    }
    if is_from_fleet {
        state.session.fleet_access = FleetAccess::OpenedFromFleet;
    }
    event_loop::run(terminal, &mut state, &mut player).await
}

struct OpenedRecording {
    thread: ReplayThread,
    state: State,
    notice: Option<String>,
}

fn open(options: &ReplayOptions, display: &DisplayOptions) -> Result<OpenedRecording> {
    let recording = &options.recording;
    let follow = options.follow && !recording.is_complete();
    let from = recording.start_time();
    let notices = if follow { recording.lost_data() } else { recording.notices() };
    let notice = notices.first().cloned();
    let mut state = new_state(recording.meta(), from, notices, display.style, display.keymap.clone());
    state.shown.history.past.clone_from(&options.past);
    let thread = ReplayThread::start(recording.clone(), MAX_MEMORY, state.clone())?;
    state.replay = Some(Box::new(Replay {
        length: recording.length(),
        clock: from,
        gaps: recording.gaps().collect(),
        follows: follow,
        ..Replay::default()
    }));
    Ok(OpenedRecording { thread, state, notice })
}

struct ReplayPlayer {
    recording: Recording,
    cursor: Cursor,
    thread: ReplayThread,
    display: DisplayOptions,
    lab: Option<LabFollower>,
    /// Recording of the restarted lab, shown when the user reaches the end of the current one.
    next_recording: Option<PathBuf>,
    /// The replay last moved at this time.
    moved_at: Instant,
    /// The file or the lab was last checked at this time.
    checked_at: Instant,
}

impl ReplayPlayer {
    /// Returns the messages up to this position of the recording.
    fn messages_until(&mut self, at: Duration) -> Vec<Message> {
        let end = self.recording.index_at(at);
        let mut messages = Vec::new();
        while let Some((record, entry)) = self.cursor.next_before(&self.recording, end) {
            messages.push(Message::Replay(ReplayEvent::Entry(record.at, Box::new(entry))));
        }
        messages.push(Message::Replay(ReplayEvent::Time(at, self.recording.time_at(at))));
        messages
    }

    /// Reads the entries that were recorded since the last call.
    fn read_growth(&mut self, state: &State) -> Result<Vec<Message>> {
        // The lab is checked before the file is read, so that the file has everything that an ended process wrote.
        let is_lab_over = self.lab.as_ref().is_some_and(LabFollower::is_over);
        if self.recording.read_new()? {
            self.thread.grown();
            let length = self.recording.length();
            let gaps = self.recording.gaps().collect();
            let mut messages = vec![Message::Replay(ReplayEvent::Grown(length, gaps))];
            if state.replay.as_deref().is_some_and(Replay::is_playing_at_end) {
                messages.extend(self.messages_until(length));
                self.moved_at = Instant::now();
            }
            return Ok(messages);
        }
        let text = match (self.recording.is_complete(), &self.lab) {
            (true, None) => "the recording has ended",
            (true, Some(_)) => "the lab has ended: the replay continues when the lab restarts",
            (false, Some(_)) if is_lab_over => {
                self.lab = None;
                "the lab was killed"
            }
            (false, _) => return Ok(Vec::new()),
        };
        Ok(vec![Message::Replay(ReplayEvent::Complete), Message::Toast(ToastKind::Info, text.into())])
    }

    /// Checks whether the lab was restarted, and shows its new recording as soon as the user is at the end of this one.
    fn follow_lab(&mut self, state: &State) -> Vec<Message> {
        let (Some(replay), Some(lab)) = (&state.replay, &mut self.lab) else { return Vec::new() };
        if self.next_recording.is_none() {
            match lab.next() {
                NextRecording::Nothing => {}
                NextRecording::Gone => {
                    self.lab = None;
                    return vec![Message::Toast(ToastKind::Info, "the lab has ended".into())];
                }
                NextRecording::Restarted(file) => {
                    self.next_recording = Some(file);
                    if !replay.at_end() {
                        let text = "the lab was restarted: the replay continues there after this recording";
                        return vec![Message::Toast(ToastKind::Info, text.into())];
                    }
                }
            }
        }
        if replay.at_end()
            && replay.seeking.is_none()
            && let Some(file) = self.next_recording.take()
        {
            match self.change_to(&file) {
                Ok(messages) => return messages,
                // The lab was restarted once more.
                Err(error) => tracing::info!("{}: {error}", file.display()),
            }
        }
        Vec::new()
    }

    /// Follows another recording from its end.
    fn change_to(&mut self, file: &Path) -> Result<Vec<Message>> {
        let options = ReplayOptions { follow: true, ..ReplayOptions::new(Recording::open(file)?) };
        let opened = open(&options, &self.display)?;
        self.recording = options.recording;
        self.thread = opened.thread;
        self.cursor = Cursor::default();
        self.moved_at = Instant::now();
        let mut messages = vec![Message::Replay(ReplayEvent::Restarted(Box::new(opened.state)))];
        messages.extend(self.messages_until(self.recording.length()));
        Ok(messages)
    }
}

impl Source for ReplayPlayer {
    async fn next(&mut self, state: &State) -> Result<Vec<Message>> {
        loop {
            let is_following = state.replay.as_ref().is_some_and(|r| r.follows);
            let interval = if is_following { GROWTH_INTERVAL } else { LAB_INTERVAL };
            tokio::select! {
                biased;
                progress = self.thread.next() => {
                    return match progress {
                        Some(ReplayProgress::Read(until, marks)) => {
                            Ok(vec![Message::Replay(ReplayEvent::Read(until, marks))])
                        }
                        Some(ReplayProgress::Found { found, at, clock, next }) => {
                            self.cursor.seek(&self.recording, next);
                            self.moved_at = Instant::now();
                            Ok(vec![Message::Replay(ReplayEvent::Found(found, at, clock))])
                        }
                        None => Err(eyre!("reading the recording stopped after an internal error")),
                    };
                }
                () = sleep_until(self.checked_at + interval), if is_following || self.lab.is_some() => {
                    self.checked_at = Instant::now();
                    let messages = if is_following { self.read_growth(state)? } else { self.follow_lab(state) };
                    if !messages.is_empty() {
                        return Ok(messages);
                    }
                }
            }
        }
    }

    fn start(&mut self, effect: Effect, _state: &State) -> Reply {
        match effect {
            Effect::Seek(to) => self.thread.seek(to),
            Effect::Fleet => return Reply::Exit(ExitReason::Fleet(None)),
            // Everything else needs a cluster.
            _ => {}
        }
        Reply::Nothing
    }

    /// Moves the replay by the time that has passed.
    fn advance(&mut self, state: &State) -> Vec<Message> {
        let elapsed = self.moved_at.elapsed().min(MAX_STEP);
        self.moved_at = Instant::now();
        let Some(replay) = state.replay.as_ref().filter(|r| r.player.playing && r.seeking.is_none()) else {
            return Vec::new();
        };
        let mut player = replay.player;
        player.advance(elapsed, self.recording.length());
        self.messages_until(player.at)
    }

    /// Returns the next record, or the next second on the clock of the recording.
    fn next_advance(&self, state: &State) -> Option<Instant> {
        let replay = state.replay.as_ref()?;
        if replay.seeking.is_some() || replay.player.at >= self.recording.length() {
            return None;
        }
        let record = self.recording.records().get(self.cursor.at());
        let record = record.map_or(self.recording.length(), |r| r.from_start);
        let into_second = Duration::from_nanos(u64::try_from(replay.clock.subsec_nanosecond()).unwrap_or(0));
        let second = replay.player.at + Duration::from_secs(1).saturating_sub(into_second);
        let wait = replay.player.until(record.min(second).max(replay.player.at))?;
        Some(self.moved_at + wait)
    }

    fn on_continue(&mut self) {
        self.moved_at = Instant::now();
    }
}
