//! One key with its value.

use std::fmt;

use super::Revision;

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
