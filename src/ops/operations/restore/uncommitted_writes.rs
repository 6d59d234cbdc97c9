//! The writes of a WAL that may not be committed, in words.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use itertools::Itertools;

use crate::model::keys::prefix_end;
use crate::model::text::{list_first, printable_key, shortened};
use crate::model::units::quantity;
use crate::model::{Ordered, RaftIndex, Revision};
use crate::snapshot::{DeletedRange, Snapshot, WalWrite, WriteKind, visit_changes};

const MAX_KEY_LENGTH: usize = 60;

#[derive(Default)]
pub(super) struct UncommittedWrites {
    pub writes: Vec<(RaftIndex, WalWrite)>,
    /// The number of keys in the deleted ranges before these writes. `None` if it was not counted.
    pub deleted_keys: Option<u64>,
}

impl UncommittedWrites {
    pub fn range_deletes(&self) -> impl Iterator<Item = &(RaftIndex, WalWrite)> {
        self.writes.iter().filter(|(_, write)| write.kind == WriteKind::RangeDelete)
    }

    pub fn ranges(&self) -> Vec<&DeletedRange> {
        self.writes.iter().flat_map(|(_, write)| &write.deleted_ranges).collect()
    }

    /// Returns a text such as `a delete of the prefix /app/ (50 keys)`.
    pub fn describe_range_deletes(&self) -> String {
        let ranges = self.ranges().into_iter().map(describe_range).unique().collect_vec();
        let keys = match self.deleted_keys {
            Some(count) => format!(" ({})", quantity(count, "key")),
            None => String::new(),
        };
        let delete = format!("a delete of {}{keys}", list_first(&ranges));
        match self.range_deletes().find_map(|(_, write)| write.single_key.as_ref()) {
            Some(key) => format!("{delete}, in a transaction that also writes {}", describe_key(key)),
            None => delete,
        }
    }

    /// Returns a text such as `1 delete (/a), 40 puts (/b, /c, /d, ...)`.
    pub fn describe_other_writes(&self) -> String {
        let writes = self.writes.iter().map(|(_, write)| write);
        let mut groups = Vec::new();
        for (kind, writes) in &writes.ordered_by_key(|write| write.kind).rev().chunk_by(|write| write.kind) {
            let noun = match kind {
                WriteKind::RangeDelete => continue,
                WriteKind::Delete => "delete",
                WriteKind::LeaseRevocation => "lease revocation",
                WriteKind::Put => "put",
                WriteKind::Compaction => "compaction",
                WriteKind::LeaseGrant => "new lease",
                WriteKind::Other => "other write",
            };
            let writes = writes.collect_vec();
            let keys = writes.iter().map(|write| describe_key(&write.key)).filter(|key| !key.is_empty());
            let keys = keys.sorted().dedup().collect_vec();
            let count = quantity(writes.len() as u64, noun);
            groups.push(if keys.is_empty() { count } else { format!("{count} ({})", list_first(&keys)) });
        }
        groups.join(", ")
    }
}

fn describe_key(key: &[u8]) -> String {
    shortened(&printable_key(&String::from_utf8_lossy(key)), MAX_KEY_LENGTH)
}

fn describe_range(range: &DeletedRange) -> String {
    let start = describe_key(&range.start);
    if range.end == [0] && range.start == [0] {
        "all keys".into()
    } else if range.end == [0] {
        format!("all keys from {start} on")
    } else if range.end == prefix_end(&range.start) {
        format!("the prefix {start}")
    } else {
        format!("the keys from {start} to {}", describe_key(&range.end))
    }
}

/// Returns the number of keys that the ranges have at `revision`.
pub(super) fn count_keys(db: &Snapshot, ranges: &[&DeletedRange], revision: Revision) -> Option<u64> {
    let is_wanted =
        |key: &[u8], at: Revision| at <= revision && ranges.iter().any(|range| range.contains(key));
    // A range can have millions of keys, so only their hashes are kept.
    let hasher = RandomState::new();
    let mut live = HashSet::new();
    let visited = visit_changes(db, &is_wanted, &mut |key, change| {
        let hash = hasher.hash_one(key);
        if change.is_delete() {
            live.remove(&hash);
        } else {
            live.insert(hash);
        }
    });
    visited.ok()?;
    Some(live.len() as u64)
}
