//! One key as etcd stores it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{ClusterId, Revision};

/// A key and its value in one cluster. Without `Debug`, so that the contents of a cluster never reach a log.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyRecord {
    pub cluster: ClusterId,
    pub revision: Revision,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// A mark recognises a [`KeyRecord`] later without telling what is in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordMark {
    /// Revision that wrote the record.
    pub revision: Revision,
    /// Sixteen bits of a checksum over key and value: too few to find out either of them.
    pub checksum: u16,
}

impl RecordMark {
    pub fn new(record: &KeyRecord) -> Self {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&record.key), &record.value);
        Self { revision: record.revision, checksum: (checksum >> 16) as u16 }
    }
}

/// One committed write of a db.
/// Each member of the same cluster has it too, once it has reached that revision.
#[derive(Clone, PartialEq, Eq)]
pub struct WriteSample {
    pub key: Vec<u8>,
    pub revision: Revision,
    /// `None` for a delete.
    pub put: Option<PutSample>,
}

/// Enough of a put to compare it, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutSample {
    pub create_revision: Revision,
    /// CRC-32C of the value.
    pub checksum: u32,
}

impl PutSample {
    pub fn new(create_revision: Revision, value: &[u8]) -> Self {
        Self { create_revision, checksum: crc32c::crc32c(value) }
    }
}

/// Leaves out the key, so that it never reaches a log.
impl std::fmt::Debug for WriteSample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteSample").field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl WriteSample {
    /// Returns whether one history cannot have both writes.
    /// `newest` is the last put of the same key on a member that has passed the revision of this write.
    pub fn contradicts(&self, newest: &Self) -> bool {
        if newest.revision <= self.revision {
            return newest != self;
        }
        let created_at = newest.put.map(|put| put.create_revision);
        created_at <= Some(self.revision) && created_at != self.put.map(|put| put.create_revision)
    }
}

/// Equivalent of etcd's `mvccpb.KeyValue`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredKey {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub create_revision: Revision,
    pub mod_revision: Revision,
    /// Number of writes since the key was created, the first included.
    pub version: i64,
    /// 0 if the key has no lease.
    pub lease: i64,
}

/// Omits the value, so that it cannot reach a log.
impl fmt::Debug for StoredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredKey").field("key", &String::from_utf8_lossy(&self.key)).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(revision: i64, created_at: i64, value: &str) -> WriteSample {
        let put = Some(PutSample::new(Revision(created_at), value.as_bytes()));
        WriteSample { key: b"key".into(), revision: Revision(revision), put }
    }

    #[test]
    fn later_writes_contradict_only_by_the_creation_of_the_key() {
        let own_put = put(10, 5, "a");
        let own_delete = WriteSample { put: None, ..own_put.clone() };
        for (newest, contradicts_put, contradicts_delete) in [
            (put(10, 5, "a"), false, true),
            (put(10, 5, "b"), true, true),
            (put(9, 5, "a"), true, true),
            (put(20, 5, "b"), false, true),
            (put(20, 6, "a"), true, true),
            (put(20, 12, "a"), false, false),
        ] {
            assert_eq!(own_put.contradicts(&newest), contradicts_put, "{newest:?} {:?}", newest.put);
            assert_eq!(own_delete.contradicts(&newest), contradicts_delete, "{newest:?} {:?}", newest.put);
        }
    }
}
