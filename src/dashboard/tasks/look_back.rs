//! Earlier times of a live cluster, from the recording of the last hour.

use std::future::pending;

use color_eyre::Result;
use jiff::Timestamp;

use super::replay_thread::{ReplayProgress, ReplayThread};
use crate::dashboard::state::message::ReplayEvent;
use crate::dashboard::state::update::replay::{back_to_live, finish_seek, start_of_last_hour};
use crate::dashboard::state::{Message, State};
use crate::model::units::time_between;
use crate::recording::RecentRecording;

/// The states that are stored to make jumps fast use at most this many bytes.
const MAX_MEMORY: usize = 16 << 20;

/// A thread of its own reads this copy of the last hour.
struct OpenRecording {
    thread: ReplayThread,
    start: Timestamp,
    end: Timestamp,
}

impl OpenRecording {
    fn open(recent: &RecentRecording, state: &State) -> Result<Self> {
        let recording = recent.open()?;
        let (start, end) = (recording.start_time(), recording.time_at(recording.length()));
        let first = start_of_last_hour(state, &recording);
        let thread = ReplayThread::start(recording, MAX_MEMORY, move || first.clone())?;
        Ok(Self { thread, start, end })
    }
}

/// Uses no memory while the screen shows the current time.
#[derive(Default)]
pub(crate) struct LookBack {
    opened: Option<OpenRecording>,
}

impl LookBack {
    /// Starts to seek a time, which is on the clock of the recording. [`Self::next`] returns the state at that time.
    pub(crate) fn seek(&mut self, at: Timestamp, recent: &RecentRecording, state: &mut State) {
        let opened = match self.opened.take().filter(|opened| at <= opened.end) {
            Some(opened) => Ok(opened),
            None => OpenRecording::open(recent, state),
        };
        match opened {
            Ok(opened) => {
                opened.thread.seek(time_between(opened.start, at));
                self.opened = Some(opened);
            }
            Err(reason) => {
                back_to_live(state);
                state.show_message(format!("earlier times cannot be shown: {reason}"), true);
            }
        }
    }

    /// Frees its memory when the screen shows the current time again.
    pub(crate) fn close_unused(&mut self, state: &State) {
        if state.replay.is_none() {
            self.opened = None;
        }
    }

    /// Never returns while the screen shows the current time. Returns `None` when the thread has ended.
    pub(crate) async fn next(&mut self) -> Option<ReplayProgress> {
        match &mut self.opened {
            Some(opened) => opened.thread.next().await,
            None => pending().await,
        }
    }

    /// Shows the state that was found, or how far the thread has read.
    pub(crate) fn apply(&self, progress: Option<ReplayProgress>, state: &mut State) -> Vec<Message> {
        let (Some(opened), Some(replay)) = (&self.opened, &state.replay) else { return Vec::new() };
        let start = replay.start();
        let position = |at| time_between(start, at);
        match progress {
            Some(ReplayProgress::Read(until, _)) => {
                let until = opened.start.checked_add(until).unwrap_or(opened.end);
                return vec![Message::Replay(ReplayEvent::Read(position(until), Vec::new()))];
            }
            Some(ReplayProgress::Found { found, clock, .. }) => {
                finish_seek(state, *found, position(clock), clock);
            }
            None => {
                back_to_live(state);
                state.show_message("earlier times cannot be shown: internal error", true);
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
