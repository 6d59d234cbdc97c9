//! Reads recordings: first the headers of all records, then the entries from any position.
//!
//! A recording is one full view from time to time, with deltas and other entries between them. The records
//! after a full view share one compressed stream. So after a damaged record, the reader skips to the next
//! full view. A file can be hostile: the reader limits its memory, and escapes all texts.
//!
//! Example: a file has a full view, deltas 1 to 3, and a second full view. Delta 2 has a wrong checksum.
//! The replay shows delta 1, and then the second full view.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flate2::{Decompress, FlushDecompress, Status};
use itertools::{Either, Itertools};
use jiff::Timestamp;
use serde_json::Value;
use thiserror::Error;

use super::delta::{apply, unpack};
use super::entry::{RecordingEntry, RecordingMeta};
use super::frame::{
    HEADER_SIZE, MAX_FIRST_LINE, MAX_MEMORY, RecordHeader, VERSION, is_valid, kind, memory_of,
    read_first_line,
};
use crate::model::text::{is_dangerous, printable};
use crate::model::units::time_between;
use crate::os::files;

/// Two views that are further apart than this, and than five times the usual interval, have a gap between
/// them: etcdtop or the host was stopped.
const MIN_GAP: Duration = Duration::from_secs(15);
/// At most this many bytes are checked for the next full view after damages.
/// A hostile file can have a long record's header at each byte.
const MAX_CHECKED: usize = 512 << 20;
/// No etcd cluster has nearly as many members. The dashboard keeps a day of history for each one.
const MAX_MEMBERS: usize = 100;

#[derive(Debug, Error)]
pub enum RecordingError {
    #[error("{} cannot be read: {reason}", path.display())]
    Io { path: PathBuf, reason: io::Error },
    #[error("{} is not a recording of etcdtop: create one with `etcdtop record FILE`", .0.display())]
    Foreign(PathBuf),
    #[error(
        "{} has format version {}.{}, and this etcdtop reads versions up to {}.x: use a newer etcdtop",
        path.display(), version.0, version.1, VERSION.0
    )]
    Newer { path: PathBuf, version: (u16, u16) },
    #[error("{} has no recorded poll, so there is nothing to show", .0.display())]
    Empty(PathBuf),
}

/// The header of a record with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordInfo {
    offset: u64,
    /// The payload has this many bytes.
    length: u32,
    pub kind: u8,
    /// Time on the clock of the host that wrote the record.
    pub at: Timestamp,
    /// Time from the start of the recording. It never goes back, even if the clock did.
    pub from_start: Duration,
}

#[derive(Debug)]
enum RecordingBytes {
    File(File),
    Bytes(Arc<[u8]>),
}

impl RecordingBytes {
    /// Fills the buffer, except at the end of the file.
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        match self {
            Self::File(file) => {
                let mut read = 0;
                while read < buffer.len() {
                    match file.read_at(&mut buffer[read..], at + read as u64) {
                        Ok(0) => break,
                        Ok(n) => read += n,
                        Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                        Err(e) => return Err(e),
                    }
                }
                Ok(read)
            }
            Self::Bytes(bytes) => {
                let from = usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
                io::Read::read(&mut &bytes[from..], buffer)
            }
        }
    }
}

/// Clones share the file.
#[derive(Clone, Debug)]
pub struct Recording {
    source: Arc<RecordingBytes>,
    records: Vec<RecordInfo>,
    /// The last record ends at this offset.
    end: u64,
    /// Number of bytes that were skipped because no valid record has them.
    damaged: u64,
    is_complete: bool,
    version: (u16, u16),
    meta: RecordingMeta,
    known_gaps: Option<Vec<(Duration, Duration)>>,
}

impl Recording {
    /// Checks all records, and skips damaged ones.
    /// Fails unless the file has a cluster view and a known major version.
    pub fn open(path: &Path) -> Result<Self, RecordingError> {
        let file =
            files::open(path).map_err(|reason| RecordingError::Io { path: path.to_owned(), reason })?;
        Self::read(path.to_owned(), RecordingBytes::File(file))
    }

    /// Opens a recording in memory.
    pub fn from_bytes(name: &str, bytes: Arc<[u8]>) -> Result<Self, RecordingError> {
        Self::read(name.into(), RecordingBytes::Bytes(bytes))
    }

    fn read(path: PathBuf, source: RecordingBytes) -> Result<Self, RecordingError> {
        let mut start = [0; MAX_FIRST_LINE];
        let n =
            source.read(&mut start, 0).map_err(|reason| RecordingError::Io { path: path.clone(), reason })?;
        let Some((version, end)) = read_first_line(&start[..n]) else {
            // A recorder creates the file before it writes the first line.
            return Err(if n == 0 { RecordingError::Empty(path) } else { RecordingError::Foreign(path) });
        };
        if version.0 > VERSION.0 {
            return Err(RecordingError::Newer { path, version });
        }
        let mut recording = Self {
            source: Arc::new(source),
            records: Vec::new(),
            end: end as u64,
            damaged: 0,
            is_complete: false,
            version,
            meta: RecordingMeta::default(),
            known_gaps: None,
        };
        recording.read_records().map_err(|reason| RecordingError::Io { path: path.clone(), reason })?;
        let first_view = recording.records.iter().position(|r| r.kind == kind::FULL_VIEW);
        let Some(first_view) = first_view else { return Err(RecordingError::Empty(path)) };
        recording.meta = recording.read_meta(first_view);
        Ok(recording)
    }

    /// Returns the last description before the record with the index `end`.
    fn read_meta(&self, end: usize) -> RecordingMeta {
        let mut last = RecordingMeta::default();
        let mut cursor = Cursor::default();
        while let Some((_, entry)) = cursor.next_before(self, end) {
            if let RecordingEntry::Meta(meta) = entry {
                last = *meta;
            }
        }
        last
    }

    fn read_records(&mut self) -> io::Result<()> {
        let mut buffer = Vec::new();
        let mut checked = 0;
        loop {
            if let Some(header) = self.record_at(self.end, &mut buffer)? {
                self.add_record(header);
            } else if let Some(offset) = self.next_full_view(&mut buffer, &mut checked)? {
                self.damaged += offset - self.end;
                self.end = offset;
            } else {
                return Ok(());
            }
        }
    }

    fn add_record(&mut self, header: RecordHeader) {
        let from_start = match self.records.last() {
            // If the clock was set back, no time has passed.
            Some(last) => last.from_start.saturating_add(time_between(last.at, header.at)),
            None => Duration::ZERO,
        };
        let RecordHeader { length, kind, at } = header;
        self.is_complete = kind == kind::END;
        self.records.push(RecordInfo { offset: self.end, length, kind, at, from_start });
        self.end += header.total_size() as u64;
    }

    /// Reads the record at an offset into the buffer. Returns `None` if there is no valid record.
    fn record_at(&self, offset: u64, buffer: &mut Vec<u8>) -> io::Result<Option<RecordHeader>> {
        buffer.resize(HEADER_SIZE, 0);
        let n = self.source.read(buffer, offset)?;
        let Some(header) = RecordHeader::read(&buffer[..n]) else { return Ok(None) };
        // A damaged length can be very large: the file must have the last byte before memory is allocated for
        // the record.
        let mut last = [0];
        if self.source.read(&mut last, offset + header.total_size() as u64 - 1)? == 0 {
            return Ok(None);
        }
        let mut record = vec![0; header.total_size()];
        record[..HEADER_SIZE].copy_from_slice(buffer);
        *buffer = record;
        let n = self.source.read(&mut buffer[HEADER_SIZE..], offset + HEADER_SIZE as u64)?;
        if n + HEADER_SIZE != header.total_size() || !is_valid(buffer) {
            return Ok(None);
        }
        Ok(Some(header))
    }

    /// Finds the next full view after a damage. The records before it need the damaged one.
    fn next_full_view(&self, buffer: &mut Vec<u8>, checked: &mut usize) -> io::Result<Option<u64>> {
        let mut window = vec![0; 64 << 10];
        let mut from = self.end + 1;
        loop {
            let n = self.source.read(&mut window, from)?;
            if n < HEADER_SIZE {
                return Ok(None);
            }
            for i in 0..=n - HEADER_SIZE {
                if !self.may_start_full_view(&window[i..]) {
                    continue;
                }
                let offset = from + i as u64;
                if self.record_at(offset, buffer)?.is_some() {
                    return Ok(Some(offset));
                }
                *checked += buffer.len();
                if *checked > MAX_CHECKED {
                    return Ok(None);
                }
            }
            // The windows overlap, so that no header is missed at a border.
            from += (n - HEADER_SIZE + 1) as u64;
        }
    }

    fn may_start_full_view(&self, bytes: &[u8]) -> bool {
        let Some(header) = RecordHeader::read(bytes) else { return false };
        // An earlier time shows that these bytes are not a header.
        header.kind == kind::FULL_VIEW && self.records.last().is_none_or(|last| header.at >= last.at)
    }

    /// Returns the default if the first record is damaged.
    pub const fn meta(&self) -> &RecordingMeta {
        &self.meta
    }

    /// Returns the valid records, in the order of the file.
    pub(crate) fn records(&self) -> &[RecordInfo] {
        &self.records
    }

    /// Returns the time of the first record.
    pub fn start_time(&self) -> Timestamp {
        self.records.first().map_or(Timestamp::UNIX_EPOCH, |r| r.at)
    }

    /// Returns the time from the first record to the last one, gaps included.
    pub fn length(&self) -> Duration {
        self.records.last().map_or(Duration::ZERO, |r| r.from_start)
    }

    /// Returns the time on the clock of the host that recorded it.
    pub(crate) fn time_at(&self, from_start: Duration) -> Timestamp {
        let Some(last) = self.records.get(self.index_at(from_start).saturating_sub(1)) else {
            return self.start_time();
        };
        last.at.checked_add(from_start.saturating_sub(last.from_start)).unwrap_or(last.at)
    }

    /// Returns the index of the first record after this time.
    pub fn index_at(&self, from_start: Duration) -> usize {
        self.records.partition_point(|r| r.from_start <= from_start)
    }

    /// Returns the time of the first view since the start. A replay cannot show anything before it.
    pub(crate) fn first_view(&self) -> Duration {
        self.records.iter().find(|r| r.kind == kind::FULL_VIEW).map_or(Duration::ZERO, |r| r.from_start)
    }

    /// Returns false if etcdtop was killed, or is still recording.
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns messages for the user about missing parts.
    pub fn notices(&self) -> Vec<String> {
        let mut notices = self.meta.lost.clone();
        if self.version.1 > VERSION.1 {
            let (major, minor) = self.version;
            notices.push(format!(
                "it has format version {major}.{minor}: entries that this etcdtop does not know are skipped"
            ));
        }
        if self.damaged > 0 {
            notices.push(format!("{} bytes are damaged and were skipped", self.damaged));
        }
        let bytes = self.trailing_bytes();
        if bytes > 0 {
            notices.push(format!("it is incomplete: its last {bytes} bytes are only a part of a record"));
        } else if !self.is_complete {
            notices.push("it is incomplete: etcdtop was killed, or is still recording".into());
        }
        notices
    }

    fn trailing_bytes(&self) -> u64 {
        let size = match &*self.source {
            RecordingBytes::File(file) => file.metadata().map_or(self.end, |m| m.len()),
            RecordingBytes::Bytes(bytes) => bytes.len() as u64,
        };
        size.saturating_sub(self.end)
    }

    /// Sets the result of [`Self::gaps`], for views whose distance changes on purpose.
    #[must_use]
    pub(crate) fn with_gaps(self, gaps: Vec<(Duration, Duration)>) -> Self {
        Self { known_gaps: Some(gaps), ..self }
    }

    /// Returns the start and the length of each time without views.
    pub fn gaps(&self) -> impl Iterator<Item = (Duration, Duration)> + '_ {
        match &self.known_gaps {
            Some(gaps) => Either::Left(gaps.iter().copied()),
            None => Either::Right(self.long_intervals()),
        }
    }

    fn long_intervals(&self) -> impl Iterator<Item = (Duration, Duration)> + '_ {
        let mut usual_interval = Duration::MAX;
        let views = self.records.iter().filter(|r| matches!(r.kind, kind::FULL_VIEW | kind::DELTA));
        views.tuple_windows().filter_map(move |(a, b)| {
            let interval = b.from_start.saturating_sub(a.from_start);
            if interval > MIN_GAP && interval / 5 > usual_interval {
                return Some((a.from_start, interval));
            }
            usual_interval = interval;
            None
        })
    }

    fn payload(&self, record: &RecordInfo) -> Option<Vec<u8>> {
        let mut bytes = vec![0; record.length as usize];
        let n = self.source.read(&mut bytes, record.offset + HEADER_SIZE as u64).ok()?;
        if n == bytes.len() { Some(bytes) } else { None }
    }
}

/// A position in one [`Recording`], with the state that is needed to decode the next record.
#[derive(Debug)]
pub struct Cursor {
    next: usize,
    inflate: Decompress,
    /// The packed view is `None` until a full view was read, and after a damaged one.
    /// No delta can be applied then.
    view: Option<Value>,
    memory: EntryMemory,
}

enum DecodedRecord {
    /// A full view or a delta. The cursor now has the whole view.
    View,
    Other(Value),
}

impl Default for Cursor {
    fn default() -> Self {
        Self { next: 0, inflate: Decompress::new(false), view: None, memory: EntryMemory::default() }
    }
}

impl Cursor {
    /// Returns the index of the next record.
    pub const fn at(&self) -> usize {
        self.next
    }

    /// Returns an upper bound for the memory of the view and of the last entry of each other kind.
    pub fn memory(&self) -> usize {
        self.memory.total()
    }

    /// Moves to a record. Starts at the last full view before it and applies all changes since.
    pub fn seek(&mut self, recording: &Recording, to: usize) {
        let mut earlier = recording.records.iter().take(to + 1);
        let full_view = earlier.rposition(|r| r.kind == kind::FULL_VIEW).unwrap_or_default();
        if to < self.next || full_view > self.next {
            self.next = full_view;
            // The compressed stream starts at a full view, or at the start of the file.
            self.inflate.reset(false);
            self.view = None;
        }
        while self.step(recording, to).is_some() {}
    }

    /// Returns the next entry and skips unknown ones. The result is `None` at the end.
    pub fn next(&mut self, recording: &Recording) -> Option<(RecordInfo, RecordingEntry)> {
        self.next_before(recording, usize::MAX)
    }

    /// Works like [`Self::next`], but stops before the record with the index `end`.
    pub(crate) fn next_before(
        &mut self,
        recording: &Recording,
        end: usize,
    ) -> Option<(RecordInfo, RecordingEntry)> {
        loop {
            let (record, decoded) = self.step(recording, end)?;
            let value = match decoded {
                DecodedRecord::Other(value) => value,
                DecodedRecord::View => match &self.view {
                    Some(view) if member_count(view) <= MAX_MEMBERS => unpack(view),
                    _ => continue,
                },
            };
            match RecordingEntry::from_json(record.kind, value) {
                Ok(Some(entry)) => return Some((record, entry)),
                // A later version has written it.
                Ok(None) => {}
                Err(e) => tracing::warn!(kind = record.kind, "skipped a record that cannot be read: {e}"),
            }
        }
    }

    /// Reads the next record that is not damaged.
    fn step(&mut self, recording: &Recording, end: usize) -> Option<(RecordInfo, DecodedRecord)> {
        while self.next < end {
            let record = *recording.records.get(self.next)?;
            self.next += 1;
            if let Some(decoded) = self.read_record(recording, &record) {
                return Some((record, decoded));
            }
        }
        None
    }

    /// Returns `None` for a damaged record, and for a delta without a view to which it applies.
    fn read_record(&mut self, recording: &Recording, record: &RecordInfo) -> Option<DecodedRecord> {
        match record.kind {
            kind::FULL_VIEW => {
                self.inflate.reset(false);
                self.view = None;
                self.view = Some(self.decode(recording, record)?);
                Some(DecodedRecord::View)
            }
            kind::DELTA => {
                let Some(patch) = self.decode(recording, record) else {
                    // The following deltas need this one.
                    self.view = None;
                    return None;
                };
                apply(self.view.as_mut()?, patch);
                Some(DecodedRecord::View)
            }
            _ => self.decode(recording, record).map(DecodedRecord::Other),
        }
    }

    fn decode(&mut self, recording: &Recording, record: &RecordInfo) -> Option<Value> {
        let text = self.decompress(&recording.payload(record)?)?;
        if !self.memory.fits(record.kind, record.length, &text) {
            return None;
        }
        let mut value = serde_json::from_slice(&text).ok()?;
        escape(&mut value);
        Some(value)
    }

    fn decompress(&mut self, payload: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity((payload.len() * 6 + 64).min(MAX_MEMORY));
        let start = self.inflate.total_in();
        let mut read = 0;
        loop {
            let status =
                self.inflate.decompress_vec(payload.get(read..)?, &mut out, FlushDecompress::Sync).ok()?;
            read = usize::try_from(self.inflate.total_in() - start).ok()?;
            // With space left, the decompressor has stopped: at the end of the payload, or at an end mark
            // that etcdtop never writes.
            let has_space_left = out.len() < out.capacity();
            if has_space_left && read == payload.len() {
                return Some(out);
            }
            if has_space_left && status != Status::Ok {
                return None;
            }
            if out.len() > MAX_MEMORY {
                return None;
            }
            out.reserve(out.capacity().max(64));
        }
    }
}

/// Escapes control characters in all texts and field names.
/// A hostile recording could otherwise control the terminal.
fn escape(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Cow::Owned(safe) = printable(text) {
                *text = safe;
            }
        }
        Value::Array(list) => list.iter_mut().for_each(escape),
        Value::Object(map) => {
            if map.keys().any(|name| name.contains(is_dangerous)) {
                let old = std::mem::take(map);
                map.extend(old.into_iter().map(|(name, v)| (printable(&name).into_owned(), v)));
            }
            map.values_mut().for_each(escape);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Limits the memory of the entries: a hostile file can be a thousand times larger in memory.
#[derive(Debug, Default)]
struct EntryMemory {
    view: usize,
    others: BTreeMap<u8, usize>,
}

impl EntryMemory {
    fn total(&self) -> usize {
        self.view + self.others.values().sum::<usize>()
    }

    /// Checks the limits for a record, and for the view with all its changes.
    /// `length` is the length of the payload.
    fn fits(&mut self, kind: u8, length: u32, text: &[u8]) -> bool {
        let memory = memory_of(text);
        match kind {
            kind::FULL_VIEW => self.view = memory,
            kind::DELTA => self.view += memory,
            _ => {
                let fits = memory <= MAX_MEMORY && text.len() <= max_text(length);
                if fits {
                    self.others.insert(kind, memory);
                }
                return fits;
            }
        }
        self.view <= MAX_MEMORY
    }
}

/// The dashboard keeps the texts of all events.
/// etcdtop writes records of up to 75 times their payload; a hostile one can have 1,000 times.
const fn max_text(payload: u32) -> usize {
    (8 << 10) + 200 * payload as usize
}

fn member_count(view: &Value) -> usize {
    match &view["members"] {
        Value::Array(list) => list.len(),
        // A packed list also has its length.
        Value::Object(packed) => packed.len().saturating_sub(1),
        _ => 0,
    }
}
