//! Detects a data loss: a new snapshot lacks data that the previous one of its cluster has.
//!
//! A data loss is another history, a revision that went back, or the loss of most keys without a lease.
//! For example, 199 keys that fall to 99 are a data loss, and 21 keys that fall to 3 are not.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::Revision;
use crate::model::keys::revisions::format_revision;
use crate::model::units::thousands;
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::bbolt::lookup::{last_entry, value};
use crate::snapshot::contents::changes::find_key;
use crate::snapshot::contents::history::{
    HistoryComparison, compare_history, current_revision, end_of, sample_writes,
};

/// A small cluster can lose half of its keys in ordinary work.
const MIN_LOST_KEYS: u64 = 100;

/// The evidence of a data loss. `before` is from the previous snapshot, and `after` from the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum DataLoss {
    /// The snapshots have different writes for one revision.
    History { before: Revision, after: Revision },
    /// The revision went back, and no lag explains that.
    Revision { before: Revision, after: Revision },
    /// Most keys without a lease are gone.
    Keys { before: u64, after: u64 },
}

impl DataLoss {
    /// Compares two numbers of keys without a lease.
    pub(super) const fn from_keys(before: u64, after: u64) -> Option<Self> {
        let lost = before.saturating_sub(after);
        let has_lost_half = lost > after && lost >= MIN_LOST_KEYS;
        // Of fewer than ten keys, all must be gone.
        let has_lost_nine_tenths = before > 0 && after <= before / 10;
        if has_lost_half || has_lost_nine_tenths { Some(Self::Keys { before, after }) } else { None }
    }
}

impl fmt::Display for DataLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::History { before, after } => write!(
                f,
                "the cluster has another history (revision {} before, {} after)",
                format_revision(before),
                format_revision(after)
            ),
            Self::Revision { before, after } => {
                write!(
                    f,
                    "the revision went back from {} to {}",
                    format_revision(before),
                    format_revision(after)
                )
            }
            Self::Keys { before, after } => {
                write!(f, "the keys without a lease fell from {} to {}", thousands(before), thousands(after))
            }
        }
    }
}

/// Returns whether a wipe or a restore lies between two snapshots, or they are of two clusters.
pub(super) fn has_other_history(old: &Snapshot, new: &Snapshot) -> bool {
    match compare_history(old, new) {
        Ok(HistoryComparison::DiffersAt(_)) => true,
        Ok(HistoryComparison::Same) => has_jumped_over(old, new),
        Ok(HistoryComparison::NoCommonRevision) => has_jumped_over(old, new) || lacks_old_key(old, new),
        Err(_) => false,
    }
}

/// No compaction changes a create revision, so an earlier snapshot must have the keys of its time.
fn lacks_old_key(old: &Snapshot, new: &Snapshot) -> bool {
    let end = current_revision(old);
    if end > current_revision(new) {
        return false;
    }
    let mut keys =
        sample_writes(new).into_iter().filter_map(|write| Some((write.key, write.put?.create_revision)));
    let Some((key, created)) = keys.find(|(_, created)| *created <= end) else { return false };
    let Ok(found) = find_key(old, &key, end) else { return false };
    found.last_value.is_none_or(|found| found.create_revision != created)
}

/// Returns whether a restore with `--bump-revision` has skipped the last write of `old`.
/// That looks like a compaction, except for the empty record that etcdutl writes at the new revision.
fn has_jumped_over(old: &Snapshot, new: &Snapshot) -> bool {
    let end = current_revision(old);
    let Ok(Some((last_write, _))) = last_entry(old, b"key", &end_of(end)) else { return false };
    value(new, b"key", &last_write) == Ok(None) && record_after(new, end).is_some_and(|r| r.is_empty())
}

/// Returns a record of the lowest revision above `revision`.
fn record_after(file: &Snapshot, revision: Revision) -> Option<Vec<u8>> {
    let mut low = revision.0;
    let mut high = i64::MAX;
    let mut found = None;
    while low < high {
        let middle = low.midpoint(high);
        match last_entry(file, b"key", &end_of(Revision(middle))).ok()? {
            Some((key, record)) if key > end_of(revision) => {
                found = Some(record);
                high = middle;
            }
            _ => low = middle + 1,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_loss_needs_nine_tenths_of_the_keys_or_more_than_half_and_100() {
        for (before, after, is_loss) in [
            (200, 100, false),
            (199, 99, true),
            (100, 11, false),
            (100, 10, true),
            (21, 3, false),
            (21, 2, true),
            (10, 1, true),
            (9, 1, false),
            (1, 0, true),
            (0, 0, false),
            (5, 900, false),
        ] {
            assert_eq!(DataLoss::from_keys(before, after).is_some(), is_loss, "{before} to {after}");
        }
    }
}
