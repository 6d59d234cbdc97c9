//! Earlier times of a live cluster, from the recording of the last hour, and before that from Prometheus.

use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;

use super::past_reader::{PastSource, RecordingReceiver};
use super::prometheus_thread::receive;
use super::replay_thread::{ReplayProgress, ReplayThread};
use crate::dashboard::state::message::ReplayEvent;
use crate::dashboard::state::update::replay::{back_to_live, finish_seek, start_of_last_hour};
use crate::dashboard::state::{Message, State};
use crate::model::units::time_between;
use crate::poll::history::FINE_SPAN;
use crate::prometheus::PastRecording;
use crate::recording::{RecentRecording, Recording};

/// The states that are stored to make jumps fast use at most this many bytes.
const MAX_MEMORY: usize = 16 << 20;
/// Prometheus is asked for this much before and after a time, so that the next steps need no request. Rules need [`FINE_SPAN`] more.
const PAST_MARGIN: Duration = Duration::from_secs(4 * 60);

/// A thread of its own reads this copy of the last hour, or this part of the past.
struct OpenRecording {
    thread: ReplayThread,
    start: Timestamp,
    /// Start of the times that the recording serves. They last until `end`.
    first: Timestamp,
    end: Timestamp,
}

impl OpenRecording {
    fn new(recording: Recording, first: Timestamp, state: State) -> Result<Self> {
        let (start, end) = (recording.start_time(), recording.time_at(recording.length()));
        let thread = ReplayThread::start(recording, MAX_MEMORY, move || state.clone())?;
        Ok(Self { thread, start, first, end })
    }
}

pub(crate) enum LookBackProgress {
    /// `None` when the thread has ended.
    Replay(Option<ReplayProgress>),
    Read(Result<Box<PastRecording>, String>),
}

/// Uses no memory while the screen shows the current time.
#[derive(Default)]
pub(crate) struct LookBack {
    opened: Option<OpenRecording>,
    /// Set once the cluster was found in Prometheus.
    pub(crate) source: Option<PastSource>,
    reading: Option<RecordingReceiver>,
    /// The part that is being read serves the times between these two.
    requested: [Timestamp; 2],
    target: Timestamp,
}

impl LookBack {
    /// Starts to seek a time, which is on the clock of the recording. [`Self::next`] returns the state at that time.
    pub(crate) fn seek(&mut self, at: Timestamp, recent: &RecentRecording, state: &mut State) {
        self.target = at;
        if self.reading.is_some() && self.requested[0] <= at && at <= self.requested[1] {
            return;
        }
        self.reading = None;
        if let Some(opened) = self.opened.take().filter(|opened| opened.first <= at && at <= opened.end) {
            return self.show(Ok(opened), state);
        }
        let own_start = recent.start_time().unwrap_or(Timestamp::MAX);
        let Some(source) = self.source.clone().filter(|_| at < own_start) else {
            let first = if self.source.is_some() { own_start } else { Timestamp::MIN };
            let open = |recording: Recording| {
                let start = start_of_last_hour(state, &recording);
                OpenRecording::new(recording, first, start)
            };
            return self.show(recent.open().map_err(Into::into).and_then(open), state);
        };
        let from = at.checked_sub(PAST_MARGIN).unwrap_or(at);
        let to = at.checked_add(PAST_MARGIN).unwrap_or(at).min(own_start);
        self.requested = [from, to];
        self.reading = Some(source.read(to, vec![time_between(from, to) + FINE_SPAN], false));
        state.show_message("reading that time from Prometheus ...");
    }

    fn show(&mut self, opened: Result<OpenRecording>, state: &mut State) {
        match opened {
            Ok(opened) => {
                opened.thread.seek(time_between(opened.start, self.target));
                self.opened = Some(opened);
            }
            Err(reason) => {
                back_to_live(state);
                state.show_error(format!("earlier times cannot be shown: {reason}"));
            }
        }
    }

    /// Frees its memory when the screen shows the current time again.
    pub(crate) fn close_unused(&mut self, state: &State) {
        if state.replay.is_none() {
            (self.opened, self.reading) = (None, None);
        }
    }

    /// Never returns while the screen shows the current time.
    pub(crate) async fn next(&mut self) -> LookBackProgress {
        match &mut self.opened {
            Some(opened) => LookBackProgress::Replay(opened.thread.next().await),
            None => LookBackProgress::Read(receive(&mut self.reading).await.map(Box::new)),
        }
    }

    /// Shows the state that was found, or how far the thread has read.
    pub(crate) fn apply(&mut self, progress: LookBackProgress, state: &mut State) -> Vec<Message> {
        let progress = match progress {
            LookBackProgress::Replay(progress) => progress,
            LookBackProgress::Read(past) => {
                state.toasts.current = None;
                let open = |past: Box<PastRecording>| {
                    let start = start_of_last_hour(state, &past.recording);
                    OpenRecording::new(past.recording, self.requested[0], start)
                };
                self.show(past.map_err(|reason| eyre!(reason)).and_then(open), state);
                return Vec::new();
            }
        };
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
                state.show_error("earlier times cannot be shown: internal error");
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
