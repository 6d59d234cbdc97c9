//! Turns entries into compressed records. Most views are stored as the difference from the previous one.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use jiff::Timestamp;
use serde_json::Value;

use super::delta::{diff, pack};
use super::entry::RecordingEntry;
use super::frame::{self, kind};
use crate::model::text::without_credentials;
use crate::model::units::time_between;
use crate::model::{ClusterView, MetricsSample};

/// To seek, a reader starts at the last full view before the wanted time.
const FULL_VIEW_INTERVAL: Duration = Duration::from_secs(60);

/// Why a recording cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("a cluster view of {0} bytes is too large")]
    ViewTooLarge(usize),
    #[error("an entry of {0} compressed bytes is too large")]
    EntryTooLarge(usize),
    #[error("the disk is too slow")]
    SlowDisk,
    #[error("internal error: the {thread} thread panicked")]
    Panic { thread: &'static str },
}

/// One compressed stream of records. They can be read only in the order in which they were encoded.
#[derive(Debug)]
pub struct Encoder {
    deflate: DeflateEncoder<Vec<u8>>,
    previous_view: Option<Value>,
    previous_metrics: Vec<Option<Arc<MetricsSample>>>,
    full_view_at: Option<Timestamp>,
    /// Last value of each of the [`STATE_KINDS`].
    states: BTreeMap<u8, Value>,
}

/// Kinds that describe a state and not an event. A record is only written when the state has changed.
const STATE_KINDS: [u8; 4] = [kind::PROGRESS, kind::JOURNAL, kind::LISTED, kind::COACH];

impl Default for Encoder {
    fn default() -> Self {
        let deflate = DeflateEncoder::new(Vec::new(), Compression::default());
        Self {
            deflate,
            previous_view: None,
            previous_metrics: Vec::new(),
            full_view_at: None,
            states: BTreeMap::new(),
        }
    }
}

impl Encoder {
    /// Returns `None` if the entry is skipped: its state has not changed, or it is too large.
    pub fn encode(&mut self, at: Timestamp, entry: &RecordingEntry) -> Result<Option<Vec<u8>>, RecordError> {
        let mut unchanged = Vec::new();
        let (kind, value) = if let RecordingEntry::View(view) = entry {
            let mut view = ClusterView::clone(view);
            unchanged = self.take_unchanged_metrics(&mut view);
            RecordingEntry::View(Arc::new(view.into())).to_json()?
        } else {
            entry.to_json()?
        };
        if STATE_KINDS.contains(&kind) && self.states.insert(kind, value.clone()).as_ref() == Some(&value) {
            return Ok(None);
        }
        let (kind, value) = match kind {
            kind::FULL_VIEW => self.view_or_delta(at, value, unchanged),
            _ => (kind, value),
        };
        let json = without_credentials(&serde_json::to_string(&value)?).into_owned().into_bytes();
        if frame::memory_of(&json) > frame::MAX_MEMORY {
            if matches!(kind, kind::FULL_VIEW | kind::DELTA) {
                return Err(RecordError::ViewTooLarge(json.len()));
            }
            tracing::warn!(kind, "skipped an entry of {} bytes: it is too large for a recording", json.len());
            return Ok(None);
        }
        if kind == kind::FULL_VIEW {
            self.deflate.reset(Vec::new())?;
        }
        let payload = self.compress(&json)?;
        frame::record(kind, at, &payload).map(Some).ok_or(RecordError::EntryTooLarge(payload.len()))
    }

    /// Metrics are most of a view, and change only with a scrape. Unchanged ones are removed from this view
    /// and from the previous one, so that they are not converted and compared again. Returns them packed,
    /// with the index of their member.
    fn take_unchanged_metrics(&mut self, view: &mut ClusterView) -> Vec<(String, Value)> {
        let metrics = view.members.iter().map(|m| m.metrics.clone()).collect();
        let previous = std::mem::replace(&mut self.previous_metrics, metrics);
        let mut unchanged = Vec::new();
        let Some(previous_view) = &mut self.previous_view else { return unchanged };
        for (i, (member, previous)) in view.members.iter_mut().zip(previous).enumerate() {
            if let (Some(current), Some(previous)) = (&member.metrics, &previous)
                && Arc::ptr_eq(current, previous)
                && let Some(Value::Object(packed)) = previous_view.pointer_mut(&format!("/members/{i}"))
                && let Some(metrics) = packed.remove("metrics")
            {
                member.metrics = None;
                unchanged.push((i.to_string(), metrics));
            }
        }
        unchanged
    }

    fn view_or_delta(&mut self, at: Timestamp, value: Value, unchanged: Vec<(String, Value)>) -> (u8, Value) {
        let mut packed = pack(value);
        // The time can go back if the clock is changed.
        let has_recent_full_view =
            self.full_view_at.is_some_and(|full| full <= at && time_between(full, at) < FULL_VIEW_INTERVAL);
        let previous = if has_recent_full_view { self.previous_view.as_ref() } else { None };
        // A view without a change is also written: it shows that the members were polled.
        let delta = previous.map(|previous| diff(previous, &packed).unwrap_or_else(|| serde_json::json!({})));
        for (index, metrics) in unchanged {
            packed["members"][index]["metrics"] = metrics;
        }
        let record = if let Some(delta) = delta {
            (kind::DELTA, delta)
        } else {
            self.full_view_at = Some(at);
            (kind::FULL_VIEW, packed.clone())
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
    #[cfg(test)]
    pub fn file<'a>(
        mut self,
        entries: impl IntoIterator<Item = &'a (Timestamp, RecordingEntry)>,
    ) -> Result<Arc<[u8]>, RecordError> {
        let mut bytes = frame::first_line();
        for (at, entry) in entries {
            bytes.extend(self.encode(*at, entry)?.unwrap_or_default());
        }
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn record_has_no_credentials() {
        let [first, second] = ["me:a", "you:b"].map(|credentials| {
            let mut view = healthy(1);
            view.members[0].peer_urls = vec![format!("http://{credentials}@m1:2380").into()];
            Encoder::default().encode(Timestamp::UNIX_EPOCH, &RecordingEntry::View(Arc::new(view))).unwrap()
        });
        assert_eq!(first, second);
    }

    #[test]
    fn shared_metrics_give_the_same_records_as_copies() {
        let (mut of_shared, mut of_copies, mut view) = (Encoder::default(), Encoder::default(), healthy(3));
        for i in 0..20 {
            view.at += Duration::from_secs(10);
            view.members[i % 2].metrics_mut().keys = Some(i as u64);
            if i == 9 {
                view.members.remove(0);
            }
            let mut copy = view.clone();
            for m in &mut copy.members {
                m.metrics = m.metrics.as_deref().cloned().map(Arc::new);
            }
            let [shared, copied] = [view.clone(), copy].map(|view| RecordingEntry::View(Arc::new(view)));
            assert_eq!(
                of_shared.encode(view.at, &shared).unwrap(),
                of_copies.encode(view.at, &copied).unwrap(),
                "{i}"
            );
        }
        assert_eq!(of_shared.take_unchanged_metrics(&mut view).len(), 2);
    }
}
