//! Finds snapshots of different clusters that have the same cluster id.
//!
//! etcd computes the cluster id and the member ids from the peer URLs and the cluster token. Clusters that
//! start with the same ones also have the same names, Raft terms and revisions (seen with 3.4 to 3.7), and
//! endpoints and certificates can change. Only the data identifies a cluster: etcd writes each revision once,
//! and a compaction removes records but changes none. If two snapshots have different records of one
//! revision, they come from two clusters, or the cluster was restored in between.
//!
//! A compaction can leave two snapshots without a common revision.
//! Then the contexts that they were saved with decide.
//!
//! Example: the snapshots of one id and name have the histories A, B, A, B. So two clusters save in turn, and
//! retention keeps these files. A, B, A is one cluster that was wiped and then restored.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use itertools::Itertools;

use super::listing::SavedSnapshot;
use crate::model::text::printable;
use crate::model::{ClusterId, KeyRecord, MemberId, Ordered};
use crate::snapshot::bbolt::damage::Damage;
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::bbolt::lookup::last_entry;
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};
use crate::snapshot::contents::history::{
    HistoryComparison, compare_history, current_revision, end_of, newest_revision,
};
use crate::snapshot::contents::members::stored_members;

/// Does not unpack a compressed file, because that would take too long for each file of a directory.
fn open(path: &Path) -> Option<Snapshot> {
    Snapshot::open_cancellable(path, Arc::default()).ok()
}

/// Marks the snapshots that have the id of a running cluster, but not its data. Those that were saved under
/// none of `names` are also marked if the data proves nothing. `record` is from the cluster.
pub fn mark_other_clusters(
    saved: &mut [SavedSnapshot],
    cluster: ClusterId,
    names: &[&str],
    record: Option<&KeyRecord>,
) {
    for s in saved {
        let Some(metadata) = s.metadata.as_ref().filter(|m| m.cluster_id == Some(cluster)) else { continue };
        let has_same_data = match record {
            Some(record) if record.cluster == cluster && metadata.revision >= record.revision => {
                open(&s.path).and_then(|file| has_record(&file, record).ok())
            }
            _ => None,
        };
        s.is_of_other_cluster = match has_same_data {
            Some(is_same) => !is_same,
            None => !names.iter().any(|name| metadata.is_of_cluster(Some(cluster), name)),
        };
    }
}

/// Returns whether a snapshot without a metadata file is of a running cluster.
/// A snapshot has no cluster id, but it has the members.
pub fn is_of_cluster(snapshot: &Snapshot, members: &[MemberId], record: Option<&KeyRecord>) -> bool {
    let has_member =
        stored_members(snapshot).is_ok_and(|stored| stored.iter().any(|m| members.contains(&m.id)));
    if !has_member {
        return false;
    }
    match record {
        Some(record) if newest_revision(snapshot).is_ok_and(|newest| newest >= record.revision) => {
            has_record(snapshot, record) == Ok(true)
        }
        _ => true,
    }
}

/// Marks the snapshots of two clusters that save in turn, with the same id and name.
/// Returns a message for each such id, if they still did so at its last save.
pub fn mark_shared_ids(saved: &mut [SavedSnapshot]) -> Vec<String> {
    let alternating = find_alternating(saved, &open);
    for s in saved.iter_mut() {
        s.has_shared_id = alternating.contains(&s.path);
    }
    let mut messages = Vec::new();
    for snapshots in by_cluster(saved) {
        if let Some(newest) = snapshots.last().filter(|s| s.has_shared_id) {
            messages.push(format!(
                "two clusters with the same id save in turn, last to {}. Their snapshots are not removed. \
                 Give each cluster its own directory",
                printable(&newest.path.to_string_lossy()),
            ));
        }
    }
    messages
}

/// Returns the snapshots of each cluster id and name, the oldest first.
fn by_cluster(saved: &[SavedSnapshot]) -> impl Iterator<Item = Vec<&SavedSnapshot>> {
    let by_time = saved.iter().filter(|s| !s.is_damaged).ordered_by_key(|s| s.taken_at);
    by_time.filter_map(|s| Some((s.metadata.as_ref()?.cluster(), s))).into_group_map().into_values()
}

/// Returns the snapshots of histories that alternate in time.
pub(super) fn find_alternating(
    saved: &[SavedSnapshot],
    open: &dyn Fn(&Path) -> Option<Snapshot>,
) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for snapshots in by_cluster(saved) {
        let mut newest_of_each = Vec::new();
        let mut paths = Vec::new();
        let mut histories = Vec::new();
        for snapshot in snapshots {
            let Some(file) = open(&snapshot.path) else { continue };
            paths.push(&snapshot.path);
            histories.push(add_to_history(&mut newest_of_each, file));
        }
        found.extend(alternating_positions(&histories).into_iter().map(|at| paths[at].clone()));
    }
    found
}

/// Returns the number of the history that `file` continues, or else a new number.
/// `newest_of_each` has each number with its newest file, in the order of their saves.
fn add_to_history(newest_of_each: &mut Vec<(usize, Snapshot)>, file: Snapshot) -> usize {
    let mut continued = None;
    for (at, (_, newest)) in newest_of_each.iter().enumerate().rev() {
        let is_later = current_revision(newest) <= current_revision(&file);
        match compare_history(newest, &file) {
            Ok(HistoryComparison::Same) if is_later => {
                continued = Some(at);
                break;
            }
            // A compaction or a lag is no reason for a new history, and no proof of a return to an old one.
            Ok(HistoryComparison::Same) if at + 1 == newest_of_each.len() => continued = Some(at),
            Ok(HistoryComparison::NoCommonRevision) if is_later && at + 1 == newest_of_each.len() => {
                continued = Some(at);
            }
            _ => {}
        }
    }
    let number = match continued {
        Some(at) => newest_of_each.remove(at).0,
        None => newest_of_each.len(),
    };
    newest_of_each.push((number, file));
    number
}

/// Two histories alternate if each one comes back after the other: A, B, A, B.
/// One cluster that is wiped and then restored gives only A, B, A.
/// Returns their positions up to the last switch, so that retention goes on when one cluster has left.
fn alternating_positions(histories: &[usize]) -> Vec<usize> {
    let mut found = Vec::new();
    for [a, b] in histories.iter().unique().array_combinations() {
        let of_both = histories.iter().positions(|history| history == a || history == b).collect_vec();
        let starts = of_both.iter().dedup_by(|x, y| histories[**x] == histories[**y]).collect_vec();
        if let [_, _, _, .., last_switch] = starts[..] {
            found.extend(of_both.iter().filter(|at| *at <= last_switch));
        }
    }
    found
}

fn has_record(snapshot: &Snapshot, record: &KeyRecord) -> Result<bool, Damage> {
    let entry = last_entry(snapshot, b"key", &end_of(record.revision))?;
    let Some((key, value)) = entry else { return Ok(false) };
    let revision = RevisionKey::read(&key).filter(|revision| revision.main == record.revision.0);
    let (Some(revision), Some(kv)) = (revision, KeyValue::read(&value)) else { return Ok(false) };
    // A transaction can write several keys in one revision, so that this can be another of its keys.
    Ok(if kv.key == record.key { kv.value == record.value } else { revision.sub > 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Revision;

    const FILE: &[u8] = include_bytes!("../../../tests/data/snapshot-3.6.db");

    /// Two snapshots with the same cluster id.
    fn pair(directory: &std::path::Path) -> [SavedSnapshot; 2] {
        [("a.db", FILE), ("b.db", FILE)].map(|(name, bytes)| {
            let mut saved = crate::testing::listing().snapshots.remove(0);
            saved.path = directory.join(name);
            saved.metadata.as_mut().unwrap().cluster_name = "prod-eu1".into();
            std::fs::write(&saved.path, bytes).unwrap();
            saved.metadata.as_mut().unwrap().revision = crate::snapshot::verify_fast(&open(&saved)).revision;
            saved
        })
    }

    fn open(saved: &SavedSnapshot) -> Snapshot {
        Snapshot::open(&saved.path).unwrap()
    }

    fn newest(saved: &SavedSnapshot) -> (RevisionKey, KeyRecord) {
        let (at, value) = last_entry(&open(saved), b"key", &end_of(Revision(i64::MAX))).unwrap().unwrap();
        let (at, kv) = (RevisionKey::read(&at).unwrap(), KeyValue::read(&value).unwrap());
        let cluster = saved.metadata.as_ref().unwrap().cluster_id.unwrap();
        let record = KeyRecord {
            cluster,
            revision: Revision(at.main),
            key: kv.key.to_vec(),
            value: kv.value.to_vec(),
        };
        (at, record)
    }

    #[test]
    fn histories_alternate_only_if_both_come_back() {
        for (histories, expected) in [
            (&[0, 0, 1, 1][..], &[][..]),
            (&[0, 1, 0, 2, 0], &[]),
            (&[0, 0, 1, 0, 1], &[0, 1, 2, 3, 4]),
            (&[0, 1, 2, 1, 2, 2, 2], &[1, 2, 3, 4]),
        ] {
            assert_eq!(alternating_positions(histories), expected, "{histories:?}");
        }
    }

    #[test]
    fn snapshot_of_another_context_needs_proof_by_data() {
        let directory = tempfile::tempdir().unwrap();
        let mut saved = pair(directory.path());
        let (_, record) = newest(&saved[0]);
        for (record_of_cluster, is_other) in [(None, true), (Some(&record), false)] {
            mark_other_clusters(&mut saved, record.cluster, &["west"], record_of_cluster);
            assert_eq!(saved[0].is_of_other_cluster, is_other);
        }
    }

    #[test]
    fn snapshots_without_the_record_of_the_cluster_are_marked() {
        let directory = tempfile::tempdir().unwrap();
        let mut saved = pair(directory.path());
        let (_, record) = newest(&saved[0]);
        let mut marked = |record: KeyRecord| {
            saved[0].is_of_other_cluster = false;
            mark_other_clusters(&mut saved, record.cluster, &["prod-eu1"], Some(&record));
            saved[0].is_of_other_cluster
        };
        let other_value = KeyRecord { value: b"another".to_vec(), ..record.clone() };
        assert!(!marked(record.clone()));
        assert!(marked(other_value.clone()));
        assert!(
            !marked(KeyRecord { cluster: ClusterId(1), ..other_value.clone() }),
            "snapshots with another id need no mark"
        );
        let later = Revision(record.revision.0 + 1);
        assert!(
            !marked(KeyRecord { revision: later, ..other_value }),
            "the snapshot is older than the record"
        );
    }
}
