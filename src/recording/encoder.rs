//! Turns entries into compressed records. Most views are stored as the difference from the previous one.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use jiff::Timestamp;
use serde_json::Value;

use super::anonymiser::Anonymiser;
use super::delta::{diff, pack};
use super::entry::RecordingEntry;
use super::frame::{self, kind};

/// To seek, a reader starts at the last full view before the wanted time.
pub const FULL_VIEW_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Encoder {
    deflate: DeflateEncoder<Vec<u8>>,
    /// The last view, packed.
    previous_view: Option<Value>,
    full_view_at: Option<Timestamp>,
    anonymiser: Option<Anonymiser>,
    /// The last value of each of the [`STATE_KINDS`].
    states: BTreeMap<u8, Value>,
}

/// Kinds that describe a state and not an event. A record is only written when the state has changed.
const STATE_KINDS: [u8; 4] = [kind::PROGRESS, kind::JOURNAL, kind::LISTED, kind::COACH];

impl Encoder {
    /// With an anonymiser, the records contain no names, addresses and ids.
    pub fn new(anonymiser: Option<Anonymiser>) -> Self {
        let deflate = DeflateEncoder::new(Vec::new(), Compression::default());
        Self { deflate, previous_view: None, full_view_at: None, anonymiser, states: BTreeMap::new() }
    }

    /// Returns `None` if the entry is skipped: its state has not changed, it is too large, or it cannot be anonymised.
    pub fn encode(&mut self, at: Timestamp, entry: &RecordingEntry) -> Result<Option<Vec<u8>>, String> {
        let json = match &mut self.anonymiser {
            Some(anonymiser) => anonymiser.entry(entry),
            None => entry.to_json().map(Some),
        };
        let Some((kind, value)) = json.map_err(|e| e.to_string())? else { return Ok(None) };
        if STATE_KINDS.contains(&kind) && self.states.insert(kind, value.clone()).as_ref() == Some(&value) {
            return Ok(None);
        }
        let (kind, value) =
            if kind == kind::FULL_VIEW { self.view_or_delta(at, value) } else { (kind, value) };
        let json = serde_json::to_vec(&value).map_err(|e| e.to_string())?;
        if frame::memory_of(&json) > frame::MAX_MEMORY {
            if matches!(kind, kind::FULL_VIEW | kind::DELTA) {
                return Err(format!("a cluster view of {} bytes is too large", json.len()));
            }
            tracing::warn!(kind, "skipped an entry of {} bytes: it is too large for a recording", json.len());
            return Ok(None);
        }
        if kind == kind::FULL_VIEW {
            self.deflate.reset(Vec::new()).map_err(|e| e.to_string())?;
        }
        let payload = self.compress(&json).map_err(|e| e.to_string())?;
        let record = frame::record(kind, at, &payload);
        record.map(Some).ok_or_else(|| format!("an entry of {} compressed bytes is too large", payload.len()))
    }

    fn view_or_delta(&mut self, at: Timestamp, value: Value) -> (u8, Value) {
        let packed = pack(value);
        // The time can go back if the clock is changed.
        let is_recent = |full: Timestamp| {
            let age = at.duration_since(full);
            !age.is_negative() && age.unsigned_abs() < FULL_VIEW_INTERVAL
        };
        let record = match &self.previous_view {
            Some(previous) if self.full_view_at.is_some_and(is_recent) => {
                // A view without a change is also written: it shows that the members were polled.
                (kind::DELTA, diff(previous, &packed).unwrap_or_else(|| serde_json::json!({})))
            }
            _ => {
                self.full_view_at = Some(at);
                (kind::FULL_VIEW, packed.clone())
            }
        };
        self.previous_view = Some(packed);
        record
    }

    /// Flushes the compressor, so that the record can be read as soon as it is written.
    pub(super) fn compress(&mut self, json: &[u8]) -> io::Result<Vec<u8>> {
        self.deflate.write_all(json)?;
        self.deflate.flush()?;
        Ok(std::mem::take(self.deflate.get_mut()))
    }

    /// Returns a whole recording.
    pub fn file<'a>(
        mut self,
        entries: impl IntoIterator<Item = &'a (Timestamp, RecordingEntry)>,
    ) -> Result<Arc<[u8]>, String> {
        let mut bytes = frame::first_line();
        for (at, entry) in entries {
            bytes.extend(self.encode(*at, entry)?.unwrap_or_default());
        }
        Ok(bytes.into())
    }
}
