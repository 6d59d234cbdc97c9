//! A recording on the dashboard. It can still be written: then the replay follows it, and a lab that is restarted.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use tokio::time::{Instant, sleep_until};

use crate::dashboard::DisplayOptions;
use crate::dashboard::display::Terminal;
use crate::dashboard::event_loop::{self, ExitReason, Source};
use crate::dashboard::state::fleet::FleetAccess;
use crate::dashboard::state::message::ReplayEvent;
use crate::dashboard::state::replay::Replay;
use crate::dashboard::state::replay_seeker::MAX_MEMORY;
use crate::dashboard::state::update::replay::{finish_seek, new_state};
use crate::dashboard::state::{Effect, Message, State, update};
use crate::dashboard::tasks::lab_follower::{LabFollower, NextRecording};
use crate::dashboard::tasks::replay_thread::{ReplayProgress, ReplayThread};
use crate::model::text::printable;
use crate::poll::past::PastHistory;
use crate::prometheus::PastRecording;
use crate::recording::{Cursor, Recording};

/// A recording that is still being written is read this often.
const GROWTH_INTERVAL: Duration = Duration::from_millis(200);
/// The replay checks this often whether a lab was restarted.
const LAB_INTERVAL: Duration = Duration::from_secs(1);
/// The replay moves at most this far at once, so that it continues where it was after the host was suspended.
const MAX_STEP: Duration = Duration::from_millis(500);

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
    pub const fn new(recording: Recording) -> Self {
        Self { recording, follow: false, lab: None, past: None, is_from_fleet: false }
    }

    pub fn from_prometheus(past: PastRecording) -> Self {
        Self { past: Some(past.history), ..Self::new(past.recording) }
    }
}

pub async fn show(
    terminal: &mut Terminal,
    display: DisplayOptions,
    options: ReplayOptions,
) -> Result<ExitReason> {
    let ReplayOptions { recording, follow, lab, past, is_from_fleet } = options;
    let OpenedRecording { recording, thread, mut state, notice } = open(recording, past, &display, follow)?;
    state.display.mouse = display.mouse;
    let now = Instant::now();
    let cursor = Cursor::default();
    let mut player = ReplayPlayer {
        recording,
        cursor,
        thread,
        display,
        lab,
        next_recording: None,
        moved_at: now,
        checked_at: now,
    };
    update(&mut state, Message::Tick(Timestamp::now()));
    if let Some(notice) = notice {
        state.show_error(notice);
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
    recording: Recording,
    thread: ReplayThread,
    state: State,
    notice: Option<String>,
}

fn open(
    recording: Recording,
    past: Option<Arc<PastHistory>>,
    display: &DisplayOptions,
    follow: bool,
) -> Result<OpenedRecording> {
    let follow = follow && !recording.is_complete();
    let (keymap, style) = (display.keymap.clone(), display.style);
    let meta = recording.meta().clone();
    let from = recording.start_time();
    let notices = if follow { recording.lost_data() } else { recording.notices() };
    let notice = notices.first().cloned();
    let first_state = move || {
        let mut state = new_state(&meta, from, notices.clone(), style, keymap.clone());
        state.shown.history.past.clone_from(&past);
        state
    };
    let mut state = first_state();
    state.replay = Some(Box::new(Replay {
        name: printable(&recording.path().display().to_string()).into_owned(),
        length: recording.length(),
        clock: from,
        gaps: recording.gaps().collect(),
        follows: follow,
        ..Replay::default()
    }));
    let thread = ReplayThread::start(recording.clone(), MAX_MEMORY, first_state)?;
    Ok(OpenedRecording { recording, thread, state, notice })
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

    /// Reads the entries that were recorded since the last call. Returns `None` if nothing on screen changes.
    fn read_growth(&mut self, state: &mut State) -> Result<Option<Vec<Message>>> {
        // The lab is checked before the file is read, so that the file has everything that an ended process wrote.
        let is_lab_over = self.lab.as_ref().is_some_and(LabFollower::is_over);
        let grown = self.recording.read_new()?;
        let Some(replay) = &mut state.replay else { return Ok(None) };
        let is_at_end = replay.at_end() && replay.player.playing && replay.seeking.is_none();
        if grown {
            self.thread.grown();
            let (length, gaps) = (self.recording.length(), self.recording.gaps().collect());
            let mut messages = vec![Message::Replay(ReplayEvent::Grown(length, gaps))];
            if is_at_end {
                messages.extend(self.messages_until(length));
                self.moved_at = Instant::now();
            }
            return Ok(Some(messages));
        }
        let text = match (self.recording.is_complete(), &self.lab) {
            (true, None) => "the recording has ended",
            (true, Some(_)) => "the lab has ended: the replay continues when the lab restarts",
            (false, Some(_)) if is_lab_over => {
                self.lab = None;
                "the lab was killed"
            }
            (false, _) => return Ok(None),
        };
        replay.follows = false;
        replay.player.playing &= !is_at_end;
        state.show_message(text);
        Ok(Some(Vec::new()))
    }

    /// Checks whether the lab was restarted, and shows its new recording as soon as the user is at the end of this one.
    /// Returns `None` if nothing on screen changes.
    fn follow_lab(&mut self, state: &mut State) -> Option<Vec<Message>> {
        let replay = state.replay.as_ref()?;
        let (is_at_end, is_seeking) = (replay.at_end(), replay.seeking.is_some());
        let mut changed = None;
        if self.next_recording.is_none() {
            let text = match self.lab.as_mut()?.next() {
                NextRecording::Nothing => None,
                NextRecording::Gone => {
                    self.lab = None;
                    Some("the lab has ended")
                }
                NextRecording::Restarted(file) => {
                    self.next_recording = Some(file);
                    let text = "the lab was restarted: the replay continues there after this recording";
                    (!is_at_end).then_some(text)
                }
            };
            changed = text.map(|text| {
                state.show_message(text);
                Vec::new()
            });
        }
        if !is_at_end || is_seeking {
            return changed;
        }
        let Some(file) = self.next_recording.take() else { return changed };
        let opened =
            Recording::open(&file).map_err(Into::into).and_then(|r| open(r, None, &self.display, true));
        match opened {
            Ok(next) => Some(self.change_to(next, state)),
            Err(error) => {
                // The lab was restarted once more.
                tracing::info!("{}: {error}", file.display());
                changed
            }
        }
    }

    /// Shows another recording. Screen, filter and theme stay as the user has them.
    fn change_to(&mut self, next: OpenedRecording, state: &mut State) -> Vec<Message> {
        let State { session, replay, shown, .. } = next.state;
        (state.session, state.replay, state.shown) = (session, replay, shown);
        // The selections belong to the other cluster.
        state.lists.selected.clear();
        state.mark = None;
        (self.recording, self.thread, self.cursor) = (next.recording, next.thread, Cursor::default());
        self.moved_at = Instant::now();
        state.show_message("the lab was restarted: this is the new recording");
        self.messages_until(self.recording.length())
    }
}

impl Source for ReplayPlayer {
    async fn next(&mut self, state: &mut State) -> Result<Vec<Message>> {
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
                            finish_seek(state, *found, at, clock);
                            Ok(Vec::new())
                        }
                        None => Err(eyre!("reading the recording stopped after an internal error")),
                    };
                }
                () = sleep_until(self.checked_at + interval), if is_following || self.lab.is_some() => {
                    self.checked_at = Instant::now();
                    let changed =
                        if is_following { self.read_growth(state)? } else { self.follow_lab(state) };
                    if let Some(messages) = changed {
                        return Ok(messages);
                    }
                }
            }
        }
    }

    fn start(&mut self, effect: Effect, _state: &mut State) -> Option<ExitReason> {
        match effect {
            Effect::Seek(to) => self.thread.seek(to),
            Effect::Fleet => return Some(ExitReason::Fleet(None)),
            // Everything else needs a cluster.
            _ => {}
        }
        None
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
