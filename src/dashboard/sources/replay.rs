//! A recording on the dashboard.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use tokio::time::Instant;

use crate::dashboard::display::{DisplayOptions, Terminal};
use crate::dashboard::event_loop::{self, ExitReason, Reply, Source};
use crate::dashboard::state::message::ReplayEvent;
use crate::dashboard::state::panes::fleet::FleetAccess;
use crate::dashboard::state::panes::replay::Replay;
use crate::dashboard::state::replay_seeker::MAX_MEMORY;
use crate::dashboard::state::update::replay::new_state;
use crate::dashboard::state::{DashboardMode, Effect, Message, State, ToastKind, update};
use crate::dashboard::tasks::replay_thread::{ReplayProgress, ReplayThread};
use crate::diagnose::history::past::PastHistory;
use crate::prometheus::PastRecording;
use crate::recording::{Cursor, Recording};

/// The replay moves at most this far at once, so that it continues where it was after the host was suspended.
const MAX_STEP: Duration = Duration::from_millis(500);

/// The recording of a replay, and where the replay starts.
pub struct ReplayOptions {
    pub recording: Recording,
    /// A recording from Prometheus has this history, so that charts can show more than a day.
    pub past: Option<Arc<PastHistory>>,
    /// If set, the replay is paused at its end, and the user can return to the fleet.
    pub is_from_fleet: bool,
}

impl ReplayOptions {
    /// Plays from the start.
    pub const fn new(recording: Recording) -> Self {
        Self { recording, past: None, is_from_fleet: false }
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
    let ReplayOptions { recording, past, is_from_fleet } = options;
    let (start, notices) = (recording.start_time(), recording.notices());
    let notice = notices.first().cloned();
    let mut state = new_state(recording.meta(), start, notices, display.style, display.keymap);
    state.shown.diagnoser.set_past(past);
    let thread = ReplayThread::start(recording.clone(), MAX_MEMORY, state.clone())?;
    state.mode = DashboardMode::Replay(Box::new(Replay {
        length: recording.length(),
        clock: start,
        gaps: recording.gaps().collect(),
        ..Replay::default()
    }));
    state.display.mouse = display.mouse;
    let mut player = ReplayPlayer { recording, cursor: Cursor::default(), thread, moved_at: Instant::now() };
    update(&mut state, Message::Tick(Timestamp::now()));
    if let Some(notice) = notice {
        update(&mut state, Message::Toast(ToastKind::Error, notice));
    }
    let first_view = player.recording.first_view();
    for message in player.messages_until(first_view) {
        update(&mut state, message);
    }
    if is_from_fleet && let DashboardMode::Replay(replay) = &mut state.mode {
        replay.player.playing = false;
        replay.seeking = Some(replay.length);
        player.thread.seek(replay.length);
        state.session.fleet_access = FleetAccess::OpenedFromFleet;
    }
    event_loop::run(terminal, &mut state, &mut player).await
}

struct ReplayPlayer {
    recording: Recording,
    cursor: Cursor,
    thread: ReplayThread,
    /// The replay last moved at this time.
    moved_at: Instant,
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
}

impl Source for ReplayPlayer {
    async fn next(&mut self, _state: &State) -> Result<Vec<Message>> {
        let event = match self.thread.next().await {
            Some(ReplayProgress::Read(until, marks)) => ReplayEvent::Read(until, marks),
            Some(ReplayProgress::Found { found, at, clock, next }) => {
                self.cursor.seek(&self.recording, next);
                self.moved_at = Instant::now();
                ReplayEvent::Found(found, at, clock)
            }
            None => return Err(eyre!("reading the recording stopped after an internal error")),
        };
        Ok(vec![Message::Replay(event)])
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
        let mut player = match &state.mode {
            DashboardMode::Replay(replay) if replay.player.playing && replay.seeking.is_none() => {
                replay.player
            }
            _ => return Vec::new(),
        };
        player.advance(elapsed, self.recording.length());
        self.messages_until(player.at)
    }

    /// Returns the next record, or the next second on the clock of the recording.
    fn next_advance(&self, state: &State) -> Option<Instant> {
        let DashboardMode::Replay(replay) = &state.mode else { return None };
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
