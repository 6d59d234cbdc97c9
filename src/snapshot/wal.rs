//! Reads and checks the write-ahead log of a member.

pub(super) mod append;
pub(super) mod put;
pub(super) mod raft_log;
pub(super) mod records;
mod request;
pub(super) mod tail;
pub(super) mod v2_keys;
pub(super) mod writes;

use std::io;
use std::path::Path;

use crate::model::host::local_etcd::WalPosition;
use crate::model::{ClusterId, MemberId, RaftIndex, Term};
use crate::os::activity::Activity;
use crate::protobuf::find_bytes;
use records::{
    EntryHeader, NORMAL_ENTRY, WalCursor, WalError, WalFileReader, WalRecord, WalSnapshot,
    visit_intact_records, wal_paths,
};
use request::{can_change_data, v2_request};

/// Reads all `*.wal` files of a directory, and returns `None` if it has none.
/// An incomplete last write is no error, because etcd removes it when it starts.
pub fn read_wal(directory: &Path) -> Result<Option<WalPosition>, WalError> {
    Ok(read_files(directory)?.map(|reader| reader.position))
}

/// Returns the position that the intact records of a damaged WAL show. The real one can be later.
pub fn read_damaged_wal(directory: &Path) -> io::Result<WalPosition> {
    let mut reader = WalReader::new();
    for path in wal_paths(directory)? {
        visit_intact_records(&path, |record| reader.add_record(record))?;
    }
    Ok(reader.position)
}

/// Returns the ids of the cluster and of the member.
/// It reads only the first records of a file, so later damage does not matter.
pub fn read_wal_ids(directory: &Path) -> Option<(ClusterId, MemberId)> {
    wal_paths(directory).ok()?.iter().find_map(|path| {
        let mut reader = WalReader { stops_at_ids: true, ..WalReader::new() };
        reader.read_file(path, false).ok()?;
        let WalPosition { cluster_id, member_id, .. } = reader.position;
        (member_id.0 != 0).then_some((cluster_id, member_id))
    })
}

/// Returns whether a v2 request follows the last raft snapshot.
/// etcd replays the entries from there on when it starts.
pub fn has_v2_entries_to_replay(directory: &Path) -> Result<bool, WalError> {
    let reader = read_files(directory)?.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    Ok(reader.last_v2_entry > reader.position.last_snapshot.0)
}

fn read_files(directory: &Path) -> Result<Option<WalReader>, WalError> {
    let files = wal_paths(directory)?;
    let mut reader = WalReader::new();
    for (i, path) in files.iter().enumerate() {
        reader.read_file(path, i + 1 == files.len())?;
    }
    Ok((!files.is_empty()).then_some(reader))
}

struct WalReader {
    checksum: u32,
    position: WalPosition,
    /// Raft index, or 0 without such an entry.
    last_v2_entry: u64,
    stops_at_ids: bool,
}

impl WalReader {
    const fn new() -> Self {
        let position = WalPosition {
            cluster_id: ClusterId(0),
            member_id: MemberId(0),
            term: Term(0),
            last_index: RaftIndex(0),
            committed: RaftIndex(0),
            last_write: RaftIndex(0),
            last_snapshot: RaftIndex(0),
            is_complete: true,
        };
        Self { checksum: 0, position, last_v2_entry: 0, stops_at_ids: false }
    }

    fn read_file(&mut self, path: &Path, is_last: bool) -> Result<(), WalError> {
        let mut file = WalFileReader::open(path, WalCursor { offset: 0, checksum: self.checksum }, is_last)?;
        let activity = Activity::new("reading the WAL");
        while !(self.stops_at_ids && self.position.member_id.0 != 0) {
            let offset = file.cursor.offset;
            let Some(record) = file.read_record()? else { break };
            self.add_record(&record);
            activity.advance(file.cursor.offset - offset);
        }
        self.checksum = file.cursor.checksum;
        Ok(())
    }

    fn add_record(&mut self, record: &WalRecord<'_>) {
        match *record {
            WalRecord::Metadata(metadata) => {
                self.position.member_id = MemberId(metadata.member_id);
                self.position.cluster_id = ClusterId(metadata.cluster_id);
            }
            WalRecord::Entry(header, data) => self.add_entry(header, data),
            WalRecord::HardState(state) => self.position.committed = RaftIndex(state.commit),
            WalRecord::Snapshot(snapshot) => self.add_snapshot(snapshot),
            WalRecord::Checksum => {}
        }
    }

    /// An entry replaces earlier ones with the same or a higher index.
    fn add_entry(&mut self, header: EntryHeader, data: &[u8]) {
        let EntryHeader { kind, term, index } = header;
        let request = find_bytes(data, 4).unwrap_or_default();
        if kind == NORMAL_ENTRY && v2_request(request).is_some() {
            self.last_v2_entry = index;
        }
        let term = Term(term);
        let index = RaftIndex(index);
        let position = &mut self.position;
        let has_gap = index.0 > position.last_index.0.saturating_add(1);
        position.is_complete &= !has_gap;
        if can_change_data(kind, request) {
            position.last_write = index;
        } else if has_gap || position.last_write >= index {
            // The kind of the entry before this one is unknown.
            position.last_write = RaftIndex(index.0.saturating_sub(1));
        }
        position.term = term;
        position.last_index = index;
    }

    /// A snapshot from the leader takes the place of the entries that the member has missed.
    fn add_snapshot(&mut self, snapshot: WalSnapshot) {
        let WalSnapshot { index, term } = snapshot;
        let position = &mut self.position;
        position.last_snapshot = position.last_snapshot.max(RaftIndex(index));
        position.is_complete &= index == 0;
        if index > position.last_index.0 {
            position.term = Term(term);
            position.last_index = RaftIndex(index);
            position.last_write = RaftIndex(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proptest::prelude::*;

    use super::records::{CHECKSUM, ENTRY, HARD_STATE, METADATA};
    use super::*;
    use crate::protobuf::{bytes_field, varint_field};

    /// Returns a function that encodes one record after another.
    fn encoder() -> impl FnMut(u64, &[Vec<u8>]) -> Vec<u8> {
        let mut checksum = 0;
        move |kind: u64, data: &[Vec<u8>]| {
            let data = data.concat();
            checksum = crc32c::crc32c_append(checksum, &data);
            let mut record =
                [varint_field(1, kind), varint_field(2, checksum.into()), bytes_field(3, data)].concat();
            let (length, padding) = (record.len() as u64, record.len().next_multiple_of(8) - record.len());
            record.resize(record.len() + padding, 0);
            let flag = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
            [(length | flag).to_le_bytes().to_vec(), record].concat()
        }
    }

    /// Returns two files with two entries each. `tests/hosts/incidents.rs` reads the files of a real etcd.
    fn files() -> [Vec<u8>; 2] {
        let mut frame = encoder();
        [1, 3].map(|first| {
            let entry = |index| [varint_field(2, 7), varint_field(3, index), bytes_field(4, [b'x'; 2_000])];
            [
                frame(CHECKSUM, &[]),
                frame(METADATA, &[varint_field(1, 0xa), varint_field(2, 0xc)]),
                frame(ENTRY, &entry(first)),
                frame(HARD_STATE, &[varint_field(3, first)]),
                frame(ENTRY, &entry(first + 1)),
            ]
            .concat()
        })
    }

    fn read(files: &[Vec<u8>]) -> Result<(u64, u64), String> {
        let directory = tempfile::tempdir().unwrap();
        for (i, bytes) in files.iter().enumerate() {
            fs::write(directory.path().join(format!("{i}.wal")), bytes).unwrap();
        }
        let position = read_wal(directory.path()).map_err(|e| e.to_string())?.unwrap();
        Ok((position.last_index.0, position.committed.0))
    }

    #[test]
    fn position_is_that_of_the_last_records_also_without_old_files() {
        assert_eq!(read(&files()), Ok((4, 3)));
        assert_eq!(read(&files()[1..]), Ok((4, 3)));
    }

    #[test]
    fn changed_byte_is_damage_in_each_file() {
        for i in 0..2 {
            let mut files = files();
            files[i][1_000] ^= 1;
            let error = read(&files).unwrap_err();
            assert!(error.starts_with("wrong checksum") && error.ends_with(&format!("{i}.wal")), "{error}");
        }
    }

    #[test]
    fn entries_after_damage_are_counted() {
        // The first range has the length of the first record, and the second is inside of an entry.
        for damaged in [0..24, 1_000..1_001] {
            let [_, mut file] = files();
            file[damaged].fill(0xff);
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("0.wal"), file).unwrap();
            assert!(read_wal(directory.path()).is_err());
            assert_eq!(read_damaged_wal(directory.path()).unwrap().last_index, RaftIndex(4));
        }
    }

    #[test]
    fn appended_writes_are_committed_without_overwritten_entries_and_old_members() {
        let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut frame = encoder();
        let put = |key| [bytes_field(4, bytes_field(1, key)), bytes_field(100, "")].concat();
        let entries =
            [(0, 5, "applied"), (0, 6, "a"), (0, 7, "old"), (0, 8, "old"), (1, 7, "member"), (0, 8, "b")];
        let records = entries.map(|(kind, index, key)| {
            frame(ENTRY, &[varint_field(1, kind), varint_field(3, index), bytes_field(4, put(key))])
        });
        fs::write(source.path().join("0.wal"), records.concat()).unwrap();
        let append = |applied| {
            let start = encoder()(HARD_STATE, &[varint_field(1, 1), varint_field(3, 3)]);
            fs::write(target.path().join("0.wal"), start).unwrap();
            append::append_writes(source.path(), RaftIndex(applied), &[], target.path(), MemberId(9))
        };
        assert!(append(3).is_err(), "entry 4 is missing");
        append(5).unwrap();
        let mut tail = tail::WalTail::default();
        tail.read_new(target.path(), &[]).unwrap();
        assert_eq!((tail.log.last_index(), tail.log.committed()), (RaftIndex(7), RaftIndex(7)));
        for (index, request) in [(4, put("a")), (5, Vec::new()), (6, put("b"))] {
            let found = tail.log.entry(RaftIndex(index)).unwrap().request.unwrap();
            assert_eq!(found.raw(), request::describe_entry(NORMAL_ENTRY, &request));
        }
    }

    #[test]
    fn writes_that_a_later_leader_has_replaced_are_not_listed() {
        let (mut frame, directory) = (encoder(), tempfile::tempdir().unwrap());
        let mut put = |term, index, key| {
            let request = [bytes_field(4, bytes_field(1, key)), bytes_field(100, "")].concat();
            frame(ENTRY, &[varint_field(2, term), varint_field(3, index), bytes_field(4, request)])
        };
        let records =
            [put(2, 5, "applied"), put(2, 6, "a"), put(2, 7, "old"), put(2, 8, "old"), put(3, 7, "b")];
        let keys = |records: &[Vec<u8>]| {
            fs::write(directory.path().join("0.wal"), records.concat()).unwrap();
            let writes = writes::read_writes(directory.path(), RaftIndex(5)).unwrap();
            writes.into_iter().map(|(index, write)| (index.0, write.key)).collect::<Vec<_>>()
        };
        assert_eq!(keys(&records), [(6, b"a".to_vec()), (7, b"b".to_vec())]);
        let snapshot = frame(records::SNAPSHOT, &[varint_field(1, 5), varint_field(2, 4)]);
        assert_eq!(keys(&[records.concat(), snapshot]), []);
    }

    #[test]
    fn incomplete_write_is_damage_only_before_the_last_file() {
        let interruptions: [fn(&mut Vec<u8>); 2] =
            [|file| file.truncate(3_000), |file| file[3_000..].fill(0)];
        for interrupt in interruptions {
            let [mut first, mut last] = files();
            interrupt(&mut last);
            assert_eq!(read(&[first.clone(), last.clone()]), Ok((3, 3)));
            interrupt(&mut first);
            assert!(read(&[first, last]).is_err());
        }
    }

    #[test]
    fn put_is_gone_only_if_a_new_leader_has_overwritten_its_entry() {
        for (next_index, is_kept) in [(6, true), (5, false), (4, false)] {
            let (mut frame, directory) = (encoder(), tempfile::tempdir().unwrap());
            let request = bytes_field(4, [bytes_field(1, "key"), bytes_field(2, "value")].concat());
            let request = [request, bytes_field(100, "")].concat();
            let put = frame(ENTRY, &[varint_field(2, 2), varint_field(3, 5), bytes_field(4, request)]);
            let next = frame(ENTRY, &[varint_field(2, 3), varint_field(3, next_index)]);
            fs::write(directory.path().join("0.wal"), [put, next].concat()).unwrap();
            let mut tail = tail::WalTail::default();
            let put = tail.read_puts(directory.path(), |_| true).remove(0);
            assert_eq!(put.value.raw(), "value");
            assert_eq!(tail.log.entry(put.index).is_some_and(|entry| entry.term == put.term), is_kept);
        }
    }

    #[test]
    fn only_entries_that_surely_change_no_data_are_no_loss() {
        let v3 = |field| [bytes_field(100, ""), bytes_field(field, "")].concat();
        let v2 = |path| [bytes_field(2, "PUT"), bytes_field(3, path)].concat();
        let count = |kind, request, next_index| {
            let (mut frame, directory) = (encoder(), tempfile::tempdir().unwrap());
            let records = [
                frame(ENTRY, &[varint_field(1, kind), varint_field(3, 5), bytes_field(4, request)]),
                frame(ENTRY, &[varint_field(3, next_index)]),
                frame(HARD_STATE, &[varint_field(3, next_index)]),
            ];
            fs::write(directory.path().join("0.wal"), records.concat()).unwrap();
            read_wal(directory.path()).unwrap().unwrap().unapplied_entries(RaftIndex(4))
        };
        for request in [v3(10), v3(1012), v3(1301), v2("/0/version")] {
            assert_eq!(count(0, request, 6), 0);
        }
        for request in [v3(4), v3(5), v3(6), v3(8), v3(9), v3(1100), v3(77), v2("/1/key"), vec![0xff]] {
            assert_eq!(count(0, request, 6), 1);
        }
        assert_eq!(count(1, v3(4), 6), 0, "a new member");
        assert_eq!(count(0, v3(4), 5), 0, "an overwritten put");
        assert_eq!(count(0, v3(10), 9), 4, "missing entries");
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(64))]
        #[test]
        fn no_bytes_cause_a_panic(at in 0..120_usize, bytes in prop::collection::vec(any::<u8>(), 1..16)) {
            let mut files = files();
            files[1][at..at + bytes.len()].copy_from_slice(&bytes);
            let _ = read(&files);
        }
    }
}
