//! Appends the last writes of one WAL to the WAL of another cluster, whose etcd then applies them.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Seek, SeekFrom, Write};
use std::path::Path;

use prost::Message;

use super::records::{
    ENTRY, HARD_STATE, HardState, NORMAL_ENTRY, WalCursor, WalError, WalFileReader, WalRecord, wal_paths,
};
use super::request::{MEMBER_CHANGE, can_change_data};
use crate::model::{MemberId, RaftIndex};
use crate::os::files;
use crate::protobuf::find_bytes;

/// `raftpb.ConfChangeRemoveNode`.
const REMOVE_NODE: u64 = 1;
/// The field of an alarm in `InternalRaftRequest`.
const ALARM: u64 = 10;

/// `walpb.Record`.
#[derive(Message)]
struct NewRecord {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes, tag = "3")]
    data: Vec<u8>,
}

/// `raftpb.Entry`.
#[derive(Message)]
struct NewEntry {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes, tag = "4")]
    request: Vec<u8>,
}

/// `raftpb.ConfChange`.
#[derive(Message)]
struct ConfChange {
    #[prost(uint64, tag = "2")]
    kind: u64,
    #[prost(uint64, tag = "3")]
    member: u64,
}

/// Appends the entries of `source` after `applied` to `target`, a WAL that etcdutl has just made.
/// The removal of the member `removed` follows them, and all of them are committed.
///
/// That includes entries above the commit index of `source`. etcd stores that index only with the next
/// entry, so the last acknowledged writes are above it. The `skipped` entries become empty.
///
/// # Errors
/// Also fails if `source` lacks one of these entries.
pub fn append_writes(
    source: &Path,
    applied: RaftIndex,
    skipped: &[RaftIndex],
    target: &Path,
    removed: MemberId,
) -> Result<(), WalError> {
    let mut writer = WalWriter::open(target)?;
    let paths = wal_paths(source)?;
    let mut count = 0;
    let mut last_term = 0;
    let mut checksum = 0;
    for (i, path) in paths.iter().enumerate() {
        let mut reader = WalFileReader::open(path, WalCursor { offset: 0, checksum }, i + 1 == paths.len())?;
        while let Some(record) = reader.read_record()? {
            match record {
                WalRecord::Entry(header, entry) => {
                    let number = applied.behind(RaftIndex(header.index));
                    if number > count + 1 {
                        let missing = applied.0 + count + 1;
                        return Err(io::Error::other(format!("the WAL lacks entry {missing}")).into());
                    }
                    // In both files, an entry replaces earlier ones with the same or a higher index.
                    count = number;
                    last_term = header.term;
                    if skipped.contains(&RaftIndex(header.index)) {
                        writer.write_entry(number, NORMAL_ENTRY, &[])?;
                    } else if number > 0 {
                        writer.write_entry(number, NORMAL_ENTRY, request_to_apply(header.kind, entry))?;
                    }
                }
                // A snapshot from a new leader replaces the whole log.
                WalRecord::Snapshot(snapshot) if snapshot.term > last_term => count = 0,
                _ => {}
            }
        }
        checksum = reader.cursor.checksum;
    }
    let removal = ConfChange { kind: REMOVE_NODE, member: removed.0 };
    writer.write_entry(count + 1, MEMBER_CHANGE, &removal.encode_to_vec())?;
    Ok(writer.commit(count + 1)?)
}

/// Entries about the old members become empty. An alarm stays, because etcd refuses the puts after it.
fn request_to_apply(kind: u64, entry: &[u8]) -> &[u8] {
    let request = find_bytes(entry, 4).unwrap_or_default();
    if kind == NORMAL_ENTRY && (can_change_data(kind, request) || find_bytes(request, ALARM).is_some()) {
        return request;
    }
    &[]
}

/// Continues a WAL of one file, whose entries are all committed. The first new entry has the number 1.
struct WalWriter {
    file: BufWriter<File>,
    checksum: u32,
    start: HardState,
}

impl WalWriter {
    fn open(directory: &Path) -> Result<Self, WalError> {
        let path = wal_paths(directory)?.pop().ok_or(io::Error::from(ErrorKind::NotFound))?;
        let mut reader = WalFileReader::open(&path, WalCursor::default(), true)?;
        let mut start = HardState::default();
        while let Some(record) = reader.read_record()? {
            if let WalRecord::HardState(state) = record {
                start = state;
            }
        }
        let mut file = files::open_writable(&path)?;
        file.seek(SeekFrom::Start(reader.cursor.offset))?;
        Ok(Self { file: BufWriter::new(file), checksum: reader.cursor.checksum, start })
    }

    fn write_entry(&mut self, number: u64, kind: u64, request: &[u8]) -> io::Result<()> {
        let HardState { term, commit, .. } = self.start;
        let entry = NewEntry { kind, term, index: commit + number, request: request.to_vec() };
        self.write_record(ENTRY, entry.encode_to_vec())
    }

    fn commit(mut self, number: u64) -> io::Result<()> {
        let state = HardState { commit: self.start.commit + number, ..self.start };
        self.write_record(HARD_STATE, state.encode_to_vec())?;
        self.file.flush()
    }

    fn write_record(&mut self, kind: u64, data: Vec<u8>) -> io::Result<()> {
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let mut record = NewRecord { kind, checksum: self.checksum, data }.encode_to_vec();
        let length = record.len() as u64;
        let padding = length.next_multiple_of(8) - length;
        let header = if padding == 0 { length } else { length | (0x80 | padding) << 56 };
        record.resize(record.len().next_multiple_of(8), 0);
        self.file.write_all(&header.to_le_bytes())?;
        self.file.write_all(&record)
    }
}
