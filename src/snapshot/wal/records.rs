//! The records of a WAL file, read as `server/storage/wal/decoder.go` of etcd does.
//!
//! A file is a sequence of frames: 8 bytes with the length, a `walpb.Record`, and padding up to a multiple of
//! 8 bytes.
//! The checksum of a record is the CRC-32C of the data of all records so far, also of those in earlier files.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use itertools::Itertools;
use prost::Message;

use crate::model::RaftIndex;
use crate::os::files;
use crate::protobuf::{WireValue, fields, find_bytes};

pub(super) const METADATA: u64 = 1;
pub(super) const ENTRY: u64 = 2;
pub(super) const HARD_STATE: u64 = 3;
pub(super) const CHECKSUM: u64 = 4;
pub(super) const SNAPSHOT: u64 = 5;

/// `raftpb.EntryNormal`.
pub(super) const NORMAL_ENTRY: u64 = 0;
const SECTOR_SIZE: u64 = 512;
/// etcd limits a request to 1.5 MiB by default, and warns of a limit above 10 MiB.
const MAX_RECORD_SIZE: u64 = 128 << 20;

/// Why the write-ahead log cannot be read to its end.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    #[error("{problem} at byte {offset} of {file}")]
    Damaged { file: String, offset: u64, problem: &'static str },
    /// No proof of damage.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// `walpb.Record`.
pub(super) enum WalRecord<'a> {
    Metadata(WalMetadata),
    /// The bytes are the whole `raftpb.Entry`. prost would copy them.
    Entry(EntryHeader, &'a [u8]),
    HardState(HardState),
    Snapshot(WalSnapshot),
    Checksum,
}

/// `etcdserverpb.Metadata`.
#[derive(Clone, Copy, Message)]
pub(super) struct WalMetadata {
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
}

/// `raftpb.Entry` without its request (field 4), which can be large.
#[derive(Clone, Copy, Message)]
pub(super) struct EntryHeader {
    #[prost(uint64, tag = "1")]
    pub kind: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// `raftpb.HardState`.
#[derive(Clone, Copy, Message)]
pub(super) struct HardState {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// `walpb.Snapshot`.
#[derive(Clone, Copy, Message)]
pub(super) struct WalSnapshot {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// The place between two records of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WalCursor {
    pub offset: u64,
    /// Checksum of all records before the place.
    pub checksum: u32,
}

pub(super) struct WalFileReader<'a> {
    path: &'a Path,
    file: BufReader<File>,
    size: u64,
    /// Only the last file may end with an incomplete write.
    is_last: bool,
    frame: Vec<u8>,
    /// Only a valid record moves it.
    pub cursor: WalCursor,
}

impl<'a> WalFileReader<'a> {
    pub(super) fn open(path: &'a Path, cursor: WalCursor, is_last: bool) -> io::Result<Self> {
        let mut file = files::open(path)?;
        let size = file.metadata()?.len();
        file.seek(SeekFrom::Start(cursor.offset))?;
        let file = BufReader::with_capacity(64 << 10, file);
        Ok(Self { path, file, size, is_last, frame: Vec::new(), cursor })
    }

    /// Returns `None` after the last complete record. Do not call it again after that.
    pub(super) fn read_record(&mut self) -> Result<Option<WalRecord<'_>>, WalError> {
        let offset = self.cursor.offset;
        let mut header = [0; 8];
        if offset + 8 <= self.size {
            self.file.read_exact(&mut header)?;
        }
        // etcd allocates each file in advance, so zeros follow the last record.
        if header == [0; 8] {
            // Each file starts with a checksum and the metadata.
            return if offset == 0 { Err(self.damage("no record")) } else { Ok(None) };
        }
        let can_be_incomplete = self.is_last && offset > 0;
        let (length, padding) = decode_header(header);
        if length + padding > (self.size - offset - 8).min(MAX_RECORD_SIZE) {
            return if can_be_incomplete { Ok(None) } else { Err(self.damage("wrong length")) };
        }
        self.frame.clear();
        self.file.by_ref().take(length + padding).read_to_end(&mut self.frame)?;
        let message = usize::try_from(length).ok().and_then(|length| self.frame.get(..length));
        match message.ok_or("wrong length").and_then(|message| decode(message, self.cursor.checksum)) {
            Ok((record, checksum)) => {
                self.cursor = WalCursor { offset: offset + 8 + length + padding, checksum };
                Ok(Some(record))
            }
            Err(_) if can_be_incomplete && has_empty_sector(&self.frame, offset + 8) => Ok(None),
            Err(problem) => Err(self.damage(problem)),
        }
    }

    fn damage(&self, problem: &'static str) -> WalError {
        let file = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        WalError::Damaged { file, offset: self.cursor.offset, problem }
    }
}

/// Returns the length of the record, and that of its padding.
fn decode_header(header: [u8; 8]) -> (u64, u64) {
    let padding = if header[7] & 0x80 == 0 { 0 } else { u64::from(header[7] & 7) };
    (u64::from_le_bytes(header) & (u64::MAX >> 8), padding)
}

/// Continues after damage, and visits each record whose checksum follows from that of the record before it.
pub(super) fn visit_intact_records(path: &Path, mut visit: impl FnMut(&WalRecord<'_>)) -> io::Result<()> {
    let mut bytes = Vec::new();
    files::open(path)?.take(2 * MAX_RECORD_SIZE).read_to_end(&mut bytes)?;
    let mut rest = bytes.as_slice();
    let mut previous_checksum = 0;
    while let Some((header, after)) = rest.split_first_chunk() {
        rest = after;
        if *header == [0; 8] {
            continue;
        }
        let (length, _) = decode_header(*header);
        let Some(message) = usize::try_from(length).ok().and_then(|length| rest.get(..length)) else {
            continue;
        };
        let Some(Some((2, WireValue::Varint(checksum)))) = fields(message).nth(1) else { continue };
        if let Ok((record, _)) = decode(message, previous_checksum) {
            visit(&record);
            rest = rest.get(message.len().next_multiple_of(8)..).unwrap_or_default();
        }
        previous_checksum = u32::try_from(checksum).unwrap_or_default();
    }
    Ok(())
}

/// The result of [`read_requests`].
pub(super) struct WalRequests<T> {
    pub requests: Vec<(RaftIndex, T)>,
    /// The highest commit index that the WAL has stored.
    pub committed: u64,
}

impl<T> Default for WalRequests<T> {
    fn default() -> Self {
        Self { requests: Vec::new(), committed: 0 }
    }
}

/// Returns what `read` makes of the intact requests after the entry `start`.
/// Entries that a later leader has replaced are left out.
pub(super) fn read_requests<T>(
    directory: &Path,
    start: RaftIndex,
    read: fn(&[u8]) -> Option<T>,
) -> io::Result<WalRequests<T>> {
    let mut log = WalRequests::default();
    let mut last_term = 0;
    for path in wal_paths(directory)? {
        visit_intact_records(&path, |record| match *record {
            WalRecord::Entry(EntryHeader { kind, term, index }, entry) => {
                last_term = term;
                log.requests.truncate(log.requests.partition_point(|(earlier, _)| earlier.0 < index));
                if kind == NORMAL_ENTRY
                    && index > start.0
                    && let Some(request) = read(find_bytes(entry, 4).unwrap_or_default())
                {
                    log.requests.push((RaftIndex(index), request));
                }
            }
            WalRecord::HardState(state) => log.committed = log.committed.max(state.commit),
            // A snapshot from a new leader replaces the whole log.
            WalRecord::Snapshot(snapshot) if snapshot.term > last_term => log.requests.clear(),
            _ => {}
        })?;
    }
    Ok(log)
}

/// Returns the record and its checksum.
fn decode(message: &[u8], previous_checksum: u32) -> Result<(WalRecord<'_>, u32), &'static str> {
    const INVALID: &str = "invalid record";
    let mut kind = 0;
    let mut checksum = 0;
    for field in fields(message) {
        match field.ok_or(INVALID)? {
            (1, WireValue::Varint(value)) => kind = value,
            (2, WireValue::Varint(value)) => checksum = u32::try_from(value).map_err(|_| INVALID)?,
            _ => {}
        }
    }
    let data = find_bytes(message, 3).unwrap_or_default();
    // The files before the first one were removed, so its first checksum cannot be checked.
    let is_first = kind == CHECKSUM && previous_checksum == 0;
    if !is_first && crc32c::crc32c_append(previous_checksum, data) != checksum {
        return Err("wrong checksum");
    }
    let record = match kind {
        METADATA => WalMetadata::decode(data).map(WalRecord::Metadata),
        ENTRY => EntryHeader::decode(data).map(|header| WalRecord::Entry(header, data)),
        HARD_STATE => HardState::decode(data).map(WalRecord::HardState),
        SNAPSHOT => WalSnapshot::decode(data).map(WalRecord::Snapshot),
        CHECKSUM => Ok(WalRecord::Checksum),
        _ => return Err(INVALID),
    };
    Ok((record.map_err(|_| INVALID)?, checksum))
}

/// A disk writes whole sectors. If one is still empty, a crash has interrupted the write (`isTornEntry`).
fn has_empty_sector(frame: &[u8], offset: u64) -> bool {
    let sectors = (offset..).zip(frame).chunk_by(|(at, _)| at / SECTOR_SIZE);
    sectors.into_iter().any(|(_, mut sector)| sector.all(|(_, byte)| *byte == 0))
}

/// Returns the oldest file first.
pub(super) fn wal_paths(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = fs::read_dir(directory)?.map_ok(|entry| entry.path()).try_collect()?;
    paths.retain(|path| path.extension().is_some_and(|e| e == "wal") && path.is_file());
    paths.sort();
    Ok(paths)
}
