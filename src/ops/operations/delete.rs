//! Deletes a key or a prefix. Journals and recordings store these types.
//!
//! A deletion removes only keys that were last written at or before the revision of its plan. So a later
//! snapshot contains every deleted value, and the deletion can be sent again or resumed at any time.

pub(crate) mod call;
pub(in crate::ops) mod plan;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::etcd::lease::KEY as LOCK_KEY;
use crate::model::keys::{KUBERNETES_ROOTS, KeyGroup, successor};
use crate::model::{Bytes, ClusterEvidence, ConnectionFlags, Revision};
use crate::ops::key_range::KeyTarget;

/// etcd applies nothing else during a batch, and a watcher gets it as one message.
const MAX_BATCH_KEYS: u64 = 1_000;
/// etcd tells the size of a value only with the value. Keys that the plan has not read can have 1.5 MiB each.
const MAX_UNREAD_BATCH_KEYS: u64 = 100;
/// The worst case of such a batch. A batch cannot be larger than its db, so a db up to this size gets long batches.
const MAX_UNREAD_BYTES: Bytes = Bytes(MAX_UNREAD_BATCH_KEYS * (3 << 19));
/// Each member reads the values of a batch to compare their revisions.
const MAX_BATCH_BYTES: u64 = 4 << 20;

/// A deletion, and the snapshot before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRequest {
    pub target: KeyTarget,
    /// `None` until the keys are measured. A plan needs it.
    pub size: Option<DeleteSize>,
    /// The snapshot is saved there. Without a directory the plan has no snapshot.
    pub directory: Option<PathBuf>,
    /// Whether an interrupted operation may have deleted some of the keys.
    pub is_resumed: bool,
}

/// Why etcdtop does not delete these keys, or write test keys there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRangeError {
    #[error("the key is empty: name a key or a prefix")]
    Empty,
    #[error("the {0} can cover all data of a cluster: use a longer prefix")]
    AllData(KeyTarget),
    #[error(
        "the {0} can cover several resources of Kubernetes: write the whole resource, with a slash at its end"
    )]
    SeveralResources(KeyTarget),
    #[error("the {0} covers the cluster lock of etcdtop, which the deletion needs: name other keys")]
    ClusterLock(KeyTarget),
    #[error("the {prefix} is longer than {max_bytes} bytes: use another --prefix")]
    TestPrefixTooLong { prefix: KeyTarget, max_bytes: usize },
    #[error("the {0} overlaps with the keys of Kubernetes or with the cluster lock: use another --prefix")]
    TestPrefixReserved(KeyTarget),
}

/// The keys of a target at one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSize {
    pub revision: Revision,
    pub keys: u64,
    /// A prefix without a slash at its end would have this many keys with one.
    pub below_slash: u64,
    /// The sample consists of the first keys.
    pub sample_keys: u64,
    /// Names and values, without old revisions.
    pub sample_bytes: Bytes,
    /// Size of the largest key of the sample, with its value.
    pub largest: Bytes,
    /// The sample has an object of Kubernetes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_kubernetes_objects: bool,
    /// The part of the db that is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_use: Option<Bytes>,
}

impl DeleteSize {
    /// Returns whether the sample has all keys.
    pub(crate) const fn is_exact(&self) -> bool {
        self.sample_keys >= self.keys
    }

    fn batch_keys(&self) -> u64 {
        let is_bounded = self.is_exact() || self.in_use.is_some_and(|size| size <= MAX_UNREAD_BYTES);
        let max_keys = if is_bounded { MAX_BATCH_KEYS } else { MAX_UNREAD_BATCH_KEYS };
        (MAX_BATCH_BYTES / self.largest.0.max(1)).clamp(1, max_keys)
    }
}

impl KeyTarget {
    /// Returns `key` and `range_end` of a range within the target that has these two keys.
    /// A transaction has both twice, and etcd refuses one above 1.5 MiB.
    /// So long names are cut, and the range can have more keys.
    pub(in crate::ops) fn range_of(&self, first: &[u8], last: &[u8]) -> (Vec<u8>, Vec<u8>) {
        const MAX_ADDED_BYTES: usize = 64 << 10;
        let length = self.key.len() + MAX_ADDED_BYTES;
        let end = match last.get(..length) {
            Some(cut) => Self { key: cut.into(), is_prefix: true }.end(),
            None => successor(last),
        };
        (first[..length.min(first.len())].into(), end)
    }

    fn lacks_slash(&self) -> bool {
        self.is_prefix && !self.key.ends_with(b"/")
    }

    /// Refuses what is almost always a mistake, such as an empty variable in a script.
    pub fn check(&self) -> Result<(), KeyRangeError> {
        if self.key.is_empty() {
            Err(KeyRangeError::Empty)
        } else if self.is_prefix && KUBERNETES_ROOTS.iter().any(|root| self.contains(root.as_bytes())) {
            Err(KeyRangeError::AllData(self.clone()))
        } else if self.is_prefix && self.kubernetes_path().is_some_and(|path| !path.contains(&b'/')) {
            Err(KeyRangeError::SeveralResources(self.clone()))
        } else if self.contains(LOCK_KEY.as_bytes()) {
            Err(KeyRangeError::ClusterLock(self.clone()))
        } else {
            Ok(())
        }
    }

    /// Returns the `etcdctl del` for these keys, or a shell comment if there is none.
    pub fn etcdctl(&self, flags: &ConnectionFlags) -> String {
        // A shell would cut the key there, and etcdctl would delete a shorter prefix.
        if self.key.contains(&0) {
            return "# etcdctl cannot take a key with a zero byte".into();
        }
        let key = KeyGroup::key(&self.key[..]).shell_quoted();
        flags.etcdctl(&format!("del {}-- {key}", if self.is_prefix { "--prefix " } else { "" }))
    }
}

/// Returns the commands that free the space of deleted keys.
/// `deleted_at` is the revision of the last batch, if it is known.
pub(in crate::ops) fn reclaim_commands(evidence: &ClusterEvidence, deleted_at: Option<Revision>) -> String {
    if evidence.has_no_space() {
        return evidence.connection.etcdtop("recover nospace");
    }
    let range = match deleted_at {
        Some(at) => format!("--revision {}", at.0),
        None => "--keep 0".into(),
    };
    format!(
        "{} && {}",
        evidence.connection.etcdtop(&format!("compact {range}")),
        evidence.connection.etcdtop("defrag")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_is_long_only_if_its_size_has_a_bound() {
        let base = crate::testing::delete_request(b"/a/").size.unwrap();
        for (sample_keys, largest, in_use_mib, expected) in [
            (base.keys, 100, None, 1_000),
            (base.keys, 1 << 20, None, 4),
            (64, 100, None, 100),
            (64, 100, Some(150), 1_000),
            (64, 100, Some(151), 100),
            (64, 1 << 20, Some(150), 4),
        ] {
            let in_use = in_use_mib.map(|mib| Bytes(mib << 20));
            let size = DeleteSize { sample_keys, largest: Bytes(largest), in_use, ..base };
            assert_eq!(size.batch_keys(), expected, "{size:?}");
        }
    }

    #[test]
    fn binary_key_is_escaped_for_terminal_and_shell() {
        let prefix = |key: &[u8]| KeyTarget { key: key.into(), is_prefix: true };
        let target = prefix(b"-\xff\x1b\"'$(id)");
        assert_eq!(target.to_string(), r#"prefix "-\xff\x1b\x22\'$(id)""#);
        let script =
            format!("etcdctl() {{ printf '%s|' \"$@\"; }}; {}", target.etcdctl(&ConnectionFlags::default()));
        let read = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
        assert_eq!(read.stdout, b"del|--prefix|--|-\xff\x1b\"'$(id)|");
        assert!(prefix(b"a\0b").etcdctl(&ConnectionFlags::default()).starts_with('#'));
    }
}
