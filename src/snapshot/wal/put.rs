//! The puts in a WAL. The numbers are fields in `raft_internal.proto` and `rpc.proto` of etcd.

use serde::{Deserialize, Serialize};

use super::records::{NORMAL_ENTRY, WalRecord};
use super::request::{integer, messages};
use crate::model::{MemberId, RaftIndex, Revision, Term, UntrustedText};
use crate::protobuf::find_bytes;

/// Key, value and entry are cut at this size.
const MAX_SIZE: usize = 128;

/// A put as a WAL file stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalPut {
    /// The record starts at this byte of its file.
    pub offset: u64,
    pub term: Term,
    pub index: RaftIndex,
    pub key: UntrustedText,
    pub value: UntrustedText,
    /// In bytes. `value` has only the start of a long value.
    pub value_size: u64,
    /// Encoded `raftpb.Entry`.
    pub bytes: Vec<u8>,
    pub condition: PutCondition,
    request_id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PutCondition {
    /// The put is not part of a transaction.
    Always,
    /// The only comparison of the transaction: the key has this `mod_revision`.
    ModRevision(Revision),
    Other,
}

impl WalPut {
    /// Of a transaction, it returns the first operation on success, if that is a put.
    pub(super) fn from_record(record: &WalRecord<'_>, offset: u64) -> Option<Self> {
        let WalRecord::Entry(header, data) = record else { return None };
        if header.kind != NORMAL_ENTRY {
            return None;
        }
        let request = find_bytes(data, 4)?;
        // A v2 request has no header.
        let request_id = integer(find_bytes(request, 100)?, 1);
        let txn = find_bytes(request, 6);
        let put = match txn {
            Some(txn) => find_bytes(find_bytes(txn, 2)?, 2)?,
            None => find_bytes(request, 4)?,
        };
        let key = find_bytes(put, 1)?;
        let value = find_bytes(put, 2).unwrap_or_default();
        Some(Self {
            offset,
            term: Term(header.term),
            index: RaftIndex(header.index),
            key: String::from_utf8_lossy(cut(key)).into_owned().into(),
            value: String::from_utf8_lossy(cut(value)).into_owned().into(),
            value_size: value.len() as u64,
            bytes: cut(data).to_vec(),
            condition: txn.map_or(PutCondition::Always, |txn| read_condition(txn, key)),
            request_id,
        })
    }

    /// Returns whether the client has sent the put to this member.
    /// A request id starts with the last two bytes of the member id (`pkg/idutil` of etcd).
    pub const fn is_received_by(&self, member: MemberId) -> bool {
        self.request_id >> 48 == member.0 & 0xffff
    }
}

fn read_condition(txn: &[u8], key: &[u8]) -> PutCondition {
    const EQUAL: u64 = 0;
    const MOD: u64 = 2;
    let compares: Vec<_> = messages(txn).filter(|(number, _)| *number == 1).collect();
    let [(_, compare)] = compares[..] else { return PutCondition::Other };
    if integer(compare, 1) != EQUAL || integer(compare, 2) != MOD || find_bytes(compare, 3) != Some(key) {
        return PutCondition::Other;
    }
    PutCondition::ModRevision(Revision(integer(compare, 6).cast_signed()))
}

fn cut(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(MAX_SIZE)]
}
