//! Reads a recording in a second thread, to find its events and the state at any position.

use std::time::Duration;

use super::dashboard_state::State;
use super::message::{Message, ReplayEvent};
use super::panes::replay::ReplayMarker;
use super::update::update;
use crate::model::{Event, Severity};
use crate::recording::{Cursor, Recording, RecordingEntry};

/// Number of stored states, each with several hundred kilobytes. A seek applies the entries again from the
/// nearest one.
const CHECKPOINTS: usize = 64;
/// All stored states together use at most this many bytes.
/// Each has the listing of the snapshots, which can be long.
pub(crate) const MAX_MEMORY: usize = 512 << 20;
/// The history of a member over a day needs this many bytes.
const MEMBER_HISTORY: usize = 1 << 20;
/// Two stored states are at least this many entries apart. Applying them takes a few milliseconds.
const MIN_CHECKPOINT_DISTANCE: usize = 32;

/// Applies the entries of a recording to a state, and stores some of the states for seeks.
#[derive(Debug)]
pub struct ReplaySeeker {
    cursor: Cursor,
    state: State,
    last: Option<Event>,
    checkpoints: Vec<(usize, State)>,
    memory: usize,
    max_memory: usize,
    interval: usize,
    /// Seeks use this second cursor, so that reading ahead can go on.
    back: Cursor,
}

impl ReplaySeeker {
    /// `state` is the state at the start of the recording.
    pub fn new(recording: &Recording, state: State) -> Self {
        Self {
            cursor: Cursor::default(),
            state,
            last: None,
            checkpoints: Vec::new(),
            memory: 0,
            max_memory: MAX_MEMORY,
            interval: (recording.records().len() / CHECKPOINTS).max(MIN_CHECKPOINT_DISTANCE),
            back: Cursor::default(),
        }
    }

    /// With less memory for stored states, a seek takes longer.
    #[must_use]
    pub(crate) fn with_max_memory(self, max_memory: usize) -> Self {
        Self { max_memory, ..self }
    }

    /// Returns the index of the next record.
    pub const fn at(&self) -> usize {
        self.cursor.at()
    }

    /// Applies the next entry and returns its events. The result is `None` at the end.
    pub fn step(&mut self, recording: &Recording) -> Option<Vec<ReplayMarker>> {
        let (record, entry) = self.cursor.next(recording)?;
        let mut marks = Vec::new();
        let at = record.from_start;
        if let RecordingEntry::Started(operation) = &entry
            && operation.is_running()
        {
            let line = format!("{} begins", operation.plan.title);
            marks.push(ReplayMarker { at, severity: Severity::Note, line });
        }
        update(&mut self.state, Message::Replay(ReplayEvent::Entry(record.at, Box::new(entry))));
        let newest_first = self.state.shown.events.iter().rev();
        let fresh: Vec<_> = newest_first.take_while(|e| self.last.as_ref() != Some(*e)).cloned().collect();
        for event in fresh.into_iter().rev() {
            marks.push(ReplayMarker { at, severity: event.severity, line: event.line.to_string() });
        }
        self.last = self.state.shown.events.back().cloned();
        if self.checkpoints.last().is_none_or(|(at, _)| self.cursor.at() >= at + self.interval) {
            self.add_checkpoint();
        }
        Some(marks)
    }

    fn add_checkpoint(&mut self) {
        self.checkpoints.push((self.cursor.at(), self.state.clone()));
        self.memory += self.cursor.memory() + self.state.shown.evidence().members.len() * MEMBER_HISTORY;
        if self.memory > self.max_memory {
            self.memory /= 2;
            self.checkpoints = self.checkpoints.drain(..).step_by(2).collect();
            self.interval *= 2;
        }
    }

    /// Returns the state at a position, and the index of the next record. `wanted` is called now and then,
    /// and can cancel. Returns `None` if it was cancelled or if the position was not read yet.
    pub fn state_at(
        &mut self,
        recording: &Recording,
        at: Duration,
        mut wanted: impl FnMut() -> bool,
    ) -> Option<(State, usize)> {
        let target = recording.index_at(at.max(recording.first_view()));
        if target > self.cursor.at() {
            return None;
        }
        if target == self.cursor.at() {
            return Some((self.state.clone(), target));
        }
        // Before the first view there is only the stored start.
        let (kept, state) = self.checkpoints.iter().rev().find(|(kept, _)| *kept <= target)?;
        self.back.seek(recording, *kept);
        let mut state = state.clone();
        let mut taken = 0;
        while let Some((record, entry)) = self.back.next_before(recording, target) {
            update(&mut state, Message::Replay(ReplayEvent::Entry(record.at, Box::new(entry))));
            taken += 1;
            if taken % 4 == 0 && !wanted() {
                return None;
            }
        }
        Some((state, target))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::ThemeName;
    use crate::dashboard::state::Keymap;
    use crate::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo, SymbolSet};
    use crate::model::ClusterEvidence;
    use crate::recording::encoder::Encoder;
    use crate::recording::{RecordingMeta, UserAction};
    use crate::snapshot::DirectoryError;
    use crate::testing::{listing, test_time};

    /// Without the limit, a replay needed 1.2 GB for the listing of 45,000 snapshots in a file of 124 KB.
    #[test]
    fn fewer_large_states_are_stored() {
        let stored_states = |snapshots: usize| {
            let mut listing = listing();
            let snapshot = listing.snapshots.remove(0);
            listing.snapshots = vec![snapshot; snapshots];
            for (i, snapshot) in listing.snapshots.iter_mut().enumerate() {
                snapshot.path = format!("/snapshots/{i:032x}.db").into();
            }
            let at = test_time();
            // Without members, only the listing needs memory.
            let view = Arc::new(ClusterEvidence::empty(at));
            let meta = RecordingMeta { interval_ms: 1_000, ..RecordingMeta::default() };
            let mut entries = vec![
                (at, RecordingEntry::Meta(Box::new(meta))),
                (at, RecordingEntry::View(Arc::clone(&view))),
            ];
            entries
                .push((at, RecordingEntry::Listed(Ok(listing), Err(DirectoryError::Other("full".into())))));
            let action = RecordingEntry::UserAction(UserAction::Stop);
            entries.extend(std::iter::repeat_n((at, action), 64 * MIN_CHECKPOINT_DISTANCE));
            let recording =
                Recording::from_bytes("test", Encoder::default().file(&entries).unwrap()).unwrap();
            let style =
                DisplayStyle { theme: ThemeName::Mono, symbols: SymbolSet::Ascii, ..DisplayStyle::default() };
            let interval = Duration::from_secs(1);
            let state = State::new(view, SessionInfo::default(), style, Keymap::default(), interval);
            let mut seeker = ReplaySeeker::new(&recording, state);
            seeker.max_memory /= 50;
            while seeker.step(&recording).is_some() {}
            assert_eq!(seeker.state.shown.snapshots.saved().len(), snapshots);
            seeker.checkpoints.len()
        };
        assert!(stored_states(1) >= 64);
        assert!((1..40).contains(&stored_states(100)));
    }
}
