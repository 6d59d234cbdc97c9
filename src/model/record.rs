//! One key as etcd stores it.

use serde::{Deserialize, Serialize};

use super::ids::{ClusterId, Revision};

/// A record has no `Debug`, so that the contents of a cluster never reach a log.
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
    /// This revision wrote the record.
    pub revision: Revision,
    /// These sixteen bits of a checksum over key and value are too few to find out either of them.
    pub checksum: u16,
}

impl RecordMark {
    pub fn new(record: &KeyRecord) -> Self {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&record.key), &record.value);
        Self { revision: record.revision, checksum: (checksum >> 16) as u16 }
    }
}
