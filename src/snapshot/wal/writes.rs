//! What the last entries of a WAL do to the data, for the operator who must decide about them.
//! The numbers are fields in `raft_internal.proto` and `rpc.proto` of etcd.

use std::io;
use std::path::Path;

use super::records::{NORMAL_ENTRY, read_requests};
use super::request::{can_change_data, messages, v2_request};
use crate::model::RaftIndex;
use crate::protobuf::find_bytes;

/// The effect of an entry. A transaction has the most harmful one of its operations, in either branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteKind {
    Other,
    LeaseGrant,
    Compaction,
    Put,
    LeaseRevocation,
    Delete,
    RangeDelete,
}

/// An entry of the v3 API that can change data. It has no value, which could be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalWrite {
    pub kind: WriteKind,
    /// The first key of the operation that decides the kind. Empty if it has none.
    pub key: Vec<u8>,
    pub deleted_ranges: Vec<DeletedRange>,
    /// The first key that it puts, or deletes alone. A transaction can have one beside its ranges.
    pub single_key: Option<Vec<u8>>,
}

/// The keys from `start` to before `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedRange {
    pub start: Vec<u8>,
    /// One zero byte means that the range has no end.
    pub end: Vec<u8>,
}

impl DeletedRange {
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start.as_slice() && (self.end == [0] || key < self.end.as_slice())
    }
}

/// Returns the writes after the entry `start`, in their order.
pub fn read_writes(directory: &Path, start: RaftIndex) -> io::Result<Vec<(RaftIndex, WalWrite)>> {
    Ok(read_requests(directory, start, WalWrite::from_request)?.requests)
}

impl WalWrite {
    fn from_request(request: &[u8]) -> Option<Self> {
        if !can_change_data(NORMAL_ENTRY, request) || v2_request(request).is_some() {
            return None;
        }
        let mut write =
            Self { kind: WriteKind::Other, key: Vec::new(), deleted_ranges: Vec::new(), single_key: None };
        for (number, body) in messages(request) {
            match number {
                4 => write.add(WriteKind::Put, body),
                5 => write.add_delete(body),
                6 => write.add_txn(body),
                7 => write.kind = WriteKind::Compaction,
                8 => write.kind = WriteKind::LeaseGrant,
                9 => write.kind = WriteKind::LeaseRevocation,
                _ => {}
            }
        }
        Some(write)
    }

    fn add(&mut self, kind: WriteKind, operation: &[u8]) {
        let key = find_bytes(operation, 1).unwrap_or_default();
        if kind != WriteKind::RangeDelete && self.single_key.is_none() {
            self.single_key = Some(key.to_vec());
        }
        if kind > self.kind {
            self.kind = kind;
            self.key = key.to_vec();
        }
    }

    fn add_delete(&mut self, delete: &[u8]) {
        let start = find_bytes(delete, 1).unwrap_or_default();
        let end = find_bytes(delete, 2).unwrap_or_default();
        if end.is_empty() || end.strip_prefix(start) == Some(&[0]) {
            return self.add(WriteKind::Delete, delete);
        }
        self.add(WriteKind::RangeDelete, delete);
        self.deleted_ranges.push(DeletedRange { start: start.to_vec(), end: end.to_vec() });
    }

    /// It does not recurse, because a client chooses how deep transactions are nested.
    fn add_txn(&mut self, txn: &[u8]) {
        const COMPARE: u64 = 1;
        let mut open = vec![txn];
        while let Some(txn) = open.pop() {
            let operations = messages(txn).filter(|(number, _)| *number != COMPARE);
            for (number, body) in operations.flat_map(|(_, operation)| messages(operation)) {
                match number {
                    2 => self.add(WriteKind::Put, body),
                    3 => self.add_delete(body),
                    4 => open.push(body),
                    _ => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protobuf::bytes_field;

    fn delete(start: &str, end: &str) -> Vec<u8> {
        [bytes_field(1, start), bytes_field(2, end)].concat()
    }

    fn read(field: u64, body: Vec<u8>) -> WalWrite {
        WalWrite::from_request(&[bytes_field(field, body), bytes_field(100, "")].concat()).unwrap()
    }

    #[test]
    fn delete_of_more_than_one_key_is_a_range_also_in_a_nested_transaction() {
        for (end, kind) in [
            ("", WriteKind::Delete),
            ("/a/\0", WriteKind::Delete),
            ("/a0", WriteKind::RangeDelete),
            ("\0", WriteKind::RangeDelete),
        ] {
            let put = bytes_field(2, bytes_field(2, bytes_field(1, "/put")));
            let on_failure = [put, bytes_field(3, bytes_field(3, delete("/a/", end)))].concat();
            let nested = bytes_field(2, bytes_field(4, &on_failure));
            for write in [read(5, delete("/a/", end)), read(6, on_failure), read(6, nested)] {
                assert_eq!((write.kind, write.key.as_slice()), (kind, &b"/a/"[..]), "{end:?}");
                let deletes = |key: &[u8]| write.deleted_ranges.iter().any(|range| range.contains(key));
                assert_eq!(deletes(b"/a/1"), kind == WriteKind::RangeDelete);
                assert_eq!((deletes(b"/a"), deletes(b"/b")), (false, end == "\0"));
            }
        }
    }

    #[test]
    fn comparison_over_a_range_is_no_delete() {
        let compare = bytes_field(1, [bytes_field(3, delete("/a/", "/a0")), bytes_field(64, "/a0")].concat());
        assert_eq!(read(6, compare).kind, WriteKind::Other);
    }
}
