//! The last hour of a live dashboard, as a recording in memory.

use std::collections::VecDeque;
use std::time::Duration;

use jiff::Timestamp;

use super::encoder::{Encoder, RecordError};
use super::entry::RecordingEntry;
use super::frame;
use super::reader::{Recording, RecordingError};
use crate::model::units::time_between;

/// At least this time is kept, if [`MAX_BYTES`] allows it.
pub const SPAN: Duration = Duration::from_hours(1);
/// An hour of three members with `/metrics`, polled once a second, needs 1.1 MB.
pub const MAX_BYTES: usize = 1_500_000;
/// The oldest data is dropped in parts of this length, or of a tenth of the memory.
const PART_SPAN: Duration = Duration::from_mins(5);

/// The first record of each part is a full view, so that a reader can start there.
#[derive(Debug)]
struct RecordingPart {
    /// Counts all parts, also those that were dropped.
    number: u64,
    started_at: Timestamp,
    /// Records that hold all data from before this part. They are read only if the part before it is missing.
    start: Vec<u8>,
    records: Vec<u8>,
    /// Whether a critical state has started or ended in this part, or near it.
    has_incident: bool,
}

impl RecordingPart {
    fn age(&self, now: Timestamp) -> Duration {
        now.duration_since(self.started_at).unsigned_abs()
    }

    fn is_full(&self, now: Timestamp) -> bool {
        self.records.len() > MAX_BYTES / 10 || self.age(now) >= PART_SPAN
    }

    fn size(&self) -> usize {
        self.start.capacity() + self.records.capacity()
    }
}

/// The newest entries, compressed, within [`SPAN`] and [`MAX_BYTES`].
#[derive(Debug, Default)]
pub struct RecentRecording {
    encoder: Encoder,
    parts: VecDeque<RecordingPart>,
    /// Older parts with an incident, within another [`MAX_BYTES`]. The user may come back only the next morning.
    incidents: VecDeque<RecordingPart>,
    incident_at: Option<Timestamp>,
}

impl RecentRecording {
    /// Adds an entry, and drops the oldest part if there is too much data.
    /// A new part calls `start` for the data that the dashboard had before this entry.
    pub fn record(
        &mut self,
        at: Timestamp,
        entry: &RecordingEntry,
        start: impl FnOnce() -> Vec<(Timestamp, RecordingEntry)>,
    ) -> Result<(), RecordError> {
        if matches!(entry, RecordingEntry::View(_)) && self.parts.back().is_none_or(|part| part.is_full(at)) {
            if let Some(last) = self.parts.back_mut() {
                last.records.shrink_to_fit();
            }
            let mut encoder = Encoder::default();
            let mut bytes = Vec::new();
            for (at, entry) in start() {
                bytes.extend(encoder.encode(at, &entry)?.unwrap_or_default());
            }
            bytes.shrink_to_fit();
            let has_incident =
                self.incident_at.is_some_and(|incident| time_between(incident, at) < PART_SPAN);
            let number = self.parts.back().map_or(0, |last| last.number + 1);
            self.parts.push_back(RecordingPart {
                number,
                started_at: at,
                start: bytes,
                records: Vec::new(),
                has_incident,
            });
            // The first view of a new encoder is a full one.
            self.encoder = Encoder::default();
        }
        // Before the first view there is nothing to show.
        let Some(part) = self.parts.back_mut() else { return Ok(()) };
        part.records.extend(self.encoder.encode(at, entry)?.unwrap_or_default());
        while self.parts.get(1).is_some_and(|second| second.age(at) >= SPAN || self.size() > MAX_BYTES) {
            self.incidents.extend(self.parts.pop_front().filter(|part| part.has_incident));
            while self.incidents.iter().map(RecordingPart::size).sum::<usize>() > MAX_BYTES {
                self.incidents.pop_front();
            }
        }
        Ok(())
    }

    /// Keeps the minutes before and after this time, which is that of the newest view.
    pub(crate) fn mark_incident(&mut self, at: Timestamp) {
        self.incident_at = Some(at);
        for part in self.parts.iter_mut().rev().take(2) {
            part.has_incident = true;
        }
    }

    pub(crate) const fn has_incident(&self) -> bool {
        self.incident_at.is_some()
    }

    /// Returns the records for a file: the earlier incidents, and then the last hour.
    pub(crate) fn records(&self) -> Vec<u8> {
        join_parts(self.incidents.iter().chain(&self.parts))
    }

    /// Returns the time of the oldest view.
    pub fn start_time(&self) -> Option<Timestamp> {
        self.parts.front().map(|part| part.started_at)
    }

    /// Returns the memory of all parts.
    pub fn size(&self) -> usize {
        self.parts.iter().map(RecordingPart::size).sum()
    }

    /// Copies all parts into one recording.
    /// Fails before the first view.
    pub fn open(&self) -> Result<Recording, RecordingError> {
        let bytes = [frame::first_line(), join_parts(self.parts.iter())].concat();
        Recording::from_bytes("the last hour", bytes.into())
    }
}

fn join_parts<'a>(parts: impl Iterator<Item = &'a RecordingPart>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut next_number = None;
    for part in parts {
        if next_number != Some(part.number) {
            bytes.extend_from_slice(&part.start);
        }
        next_number = Some(part.number + 1);
        bytes.extend_from_slice(&part.records);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jiff::SignedDuration;

    use super::*;
    use crate::recording::{Cursor, RecordingMeta};
    use crate::testing::{healthy, test_time};

    fn at(second: i64) -> Timestamp {
        test_time().checked_add(SignedDuration::from_secs(second)).unwrap()
    }

    fn view(second: i64, members: usize) -> RecordingEntry {
        let mut view = healthy(members);
        view.at = at(second);
        RecordingEntry::View(Arc::new(view))
    }

    fn record(recent: &mut RecentRecording, second: i64, entry: &RecordingEntry) {
        let meta = RecordingMeta { name: format!("known at {second}"), ..RecordingMeta::default() };
        let start = || vec![(at(second), RecordingEntry::Meta(Box::new(meta)))];
        recent.record(at(second), entry, start).unwrap();
    }

    #[test]
    fn incident_is_saved_also_hours_later() {
        let mut recent = RecentRecording::default();
        for minute in 0..180 {
            record(&mut recent, minute * 60, &view(minute * 60, 3));
            if minute == 22 {
                recent.mark_incident(at(minute * 60));
            }
        }
        let saved =
            Recording::from_bytes("test", [frame::first_line(), recent.records()].concat().into()).unwrap();
        let mut cursor = Cursor::default();
        let minutes: Vec<_> = std::iter::from_fn(|| cursor.next(&saved))
            .filter_map(|(_, entry)| Some(entry.at()?.duration_since(test_time()).as_mins()))
            .collect();
        assert_eq!(minutes, (15..30).chain(115..180).collect::<Vec<_>>());
        assert_eq!(recent.open().unwrap().start_time(), at(115 * 60));
    }

    #[test]
    #[ignore = "make test-all: slow"]
    fn last_hour_is_kept_with_what_was_known_at_its_start() {
        let mut recent = RecentRecording::default();
        assert!(recent.open().is_err(), "no view yet");
        for second in 0..3 * 3_600 {
            record(&mut recent, second, &view(second, 3));
        }
        let recording = recent.open().unwrap();
        let length = recording.length();
        assert!(length >= SPAN && length < SPAN + PART_SPAN + PART_SPAN, "{length:?}");
        let start = 3 * 3_600 - 1 - i64::try_from(length.as_secs()).unwrap();
        assert_eq!(recording.meta().name, format!("known at {start}"));
        // No view is missing.
        let mut cursor = Cursor::default();
        let views: Vec<_> = std::iter::from_fn(|| cursor.next(&recording))
            .filter_map(|(_, entry)| entry.at())
            .map(|at| at.duration_since(test_time()).as_secs())
            .collect();
        assert_eq!(views, (start..3 * 3_600).collect::<Vec<_>>());
    }

    #[test]
    #[ignore = "make test-all: slow"]
    fn long_entries_between_two_full_views_do_not_exceed_the_memory() {
        let mut recent = RecentRecording::default();
        // These lines do not compress well, and give 250 kB each second.
        let lines = (0..30_000_u64).map(|i| format!("{:x}", i.wrapping_mul(0x9E37_79B9_7F4A_7C15)));
        let entry = RecordingEntry::Verified("a.db".into(), lines.collect());
        for second in 0..12 {
            record(&mut recent, second, &view(second, 3));
            record(&mut recent, second, &entry);
            assert!(recent.size() <= MAX_BYTES * 5 / 4, "{} at {second}", recent.size());
        }
        let recording = recent.open().unwrap();
        assert_eq!(recording.time_at(recording.length()), at(11));
    }

    #[test]
    #[ignore = "make test-all: slow"]
    fn memory_is_limited_and_oldest_views_are_dropped() {
        let mut recent = RecentRecording::default();
        for second in 0..1_500 {
            let mut wide = healthy(60);
            wide.at = at(second);
            for (i, m) in wide.members.iter_mut().enumerate() {
                // These values do not compress well.
                let noise = (second.unsigned_abs() * 7_919 + i as u64 * 104_729).wrapping_mul(0x9E37_79B9);
                let status = m.status.as_mut().unwrap();
                status.raft_index.0 = noise;
                status.raft_applied_index.0 = noise.rotate_left(17);
            }
            record(&mut recent, second, &RecordingEntry::View(Arc::new(wide)));
            assert!(recent.size() <= MAX_BYTES * 5 / 4, "{} at {second}", recent.size());
        }
        let recording = recent.open().unwrap();
        assert!(recording.length() < Duration::from_secs(1_400), "{:?}", recording.length());
        assert_eq!(recording.time_at(recording.length()), at(1_499));
    }
}
