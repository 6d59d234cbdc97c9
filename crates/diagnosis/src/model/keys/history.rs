//! The changes of one key that etcd still has.

use serde::{Deserialize, Serialize};

use crate::model::{Bytes, Revision, UntrustedText};

/// Puts and deletes of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    pub key: UntrustedText,
    pub current_revision: Revision,
    /// 0 if nothing was compacted.
    pub compact_revision: Revision,
    /// etcd may have changes of the key before this revision that are not listed.
    /// It is `None` if the list is complete.
    pub incomplete_before: Option<Revision>,
    /// The oldest change comes first.
    pub changes: Vec<KeyChange>,
}

/// One put or delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    pub revision: Revision,
    /// `None` for a delete.
    pub put: Option<KeyVersion>,
}

/// State of a key after a put.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersion {
    /// Number of puts since the key was created, the first included.
    pub version: i64,
    pub create_revision: Revision,
    pub value_size: Bytes,
    /// The value if it is a short text.
    pub value: Option<UntrustedText>,
}

impl KeyChange {
    pub const fn kind(&self) -> &'static str {
        if self.put.is_some() { "put" } else { "delete" }
    }
}
