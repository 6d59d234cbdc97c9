//! Compares the history of a snapshot with that of a member's db.
//!
//! etcd writes each revision once. A compaction removes records, the oldest first, and changes none.

use std::collections::{HashMap, HashSet};

use itertools::Itertools;

use crate::model::{PutSample, Revision, WriteSample};
use crate::snapshot::bbolt::damage::Damage;
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::bbolt::lookup::{
    compact_revision, entries_from_end, finished_compact_revision, last_entry, last_entry_with_reader,
};
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};

/// Two clusters can have some equal records, for example those that a script writes.
const MAX_COMPARED_RECORDS: usize = 200;

/// Whether two files have the same records for the revisions that both have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryComparison {
    Same,
    /// The files are of two clusters, or a restore lies between them.
    DiffersAt(Revision),
    /// One file is empty, or compactions have removed the revisions that both had.
    NoCommonRevision,
}

/// Returns 0 for a file without keys.
pub fn newest_revision(file: &Snapshot) -> Result<Revision, Damage> {
    let newest = entries_from_end(file, b"key", vec![u8::MAX]).next().transpose()?;
    Ok(Revision(newest.and_then(|(key, _)| RevisionKey::read(&key)).map_or(0, |at| at.main)))
}

/// Returns the revision that etcd would report. A compaction can remove the newest record, if that is a
/// deletion.
pub(crate) fn current_revision(file: &Snapshot) -> Revision {
    newest_revision(file).unwrap_or_default().max(compact_revision(file)).max(Revision(1))
}

/// Returns a key between the records of a revision and those of the next one.
pub(crate) fn end_of(revision: Revision) -> Vec<u8> {
    [&revision.0.to_be_bytes()[..], &[u8::MAX]].concat()
}

/// Returns at most 20 writes, the newest first.
/// The gaps between them grow, so that a member with a lag has some of them.
pub fn sample_writes(file: &Snapshot) -> Vec<WriteSample> {
    let newest = newest_revision(file).unwrap_or_default();
    let distances = (0..8).chain((0..12).map(|step| 8_i64 << (2 * step)));
    let revisions = distances.map(|distance| Revision(newest.0 - distance)).filter(|revision| revision.0 > 0);
    revisions.filter_map(|revision| last_write(file, revision)).dedup().collect()
}

fn last_write(file: &Snapshot, max_revision: Revision) -> Option<WriteSample> {
    let (at, record) = last_entry(file, b"key", &end_of(max_revision)).ok()??;
    let at = RevisionKey::read(&at)?;
    let kv = KeyValue::read(&record)?;
    // The record of `--bump-revision` has no key.
    if kv.key.is_empty() {
        return None;
    }
    let create_revision = Revision(kv.create_revision.cast_signed());
    let put = if at.tombstone { None } else { Some(PutSample::new(create_revision, kv.value)) };
    Some(WriteSample { key: kv.key.into(), revision: Revision(at.main), put })
}

/// Compares the newest records that both files can have.
///
/// The histories differ if a record has other bytes in the other file, or if it is missing there and no
/// compaction can have removed it.
pub fn compare_history(a: &Snapshot, b: &Snapshot) -> Result<HistoryComparison, Damage> {
    let revision_a = current_revision(a);
    let revision_b = current_revision(b);
    let (older, newer) = if revision_a <= revision_b { (a, b) } else { (b, a) };
    let end = revision_a.min(revision_b);
    let max_key = end_of(end);
    let compacted = compact_revision(older);
    let is_compacted_further = finished_compact_revision(newer) >= compacted;
    let mut compared = HashSet::new();
    let mut oldest_records = HashMap::new();
    let mut reader = older.reader();
    let mut result = HistoryComparison::NoCommonRevision;
    for (i, entry) in entries_from_end(newer, b"key", max_key).take(MAX_COMPARED_RECORDS).enumerate() {
        let (key, record) = entry?;
        let Some(at) = RevisionKey::read(&key) else { continue };
        // No later record replaces the first one, or those that a later compaction has kept.
        let was_live = i == 0 || is_compacted_further;
        // The empty record of `--bump-revision` belongs to no key.
        let is_put = !at.tombstone && !record.is_empty();
        let must_exist = at.main > compacted.0 || (was_live && is_put);
        let nearest = last_entry_with_reader(older, &mut reader, b"key", &key)?;
        if let Some((_, older_record)) = nearest.filter(|(found, _)| *found == key) {
            if older_record != record {
                return Ok(HistoryComparison::DiffersAt(Revision(at.main)));
            }
            result = HistoryComparison::Same;
        } else if must_exist {
            return Ok(HistoryComparison::DiffersAt(Revision(at.main)));
        }
        if let Some(kv) = KeyValue::read(&record).filter(|kv| !kv.key.is_empty()) {
            oldest_records.insert(kv.key.to_vec(), key.clone());
        }
        compared.insert(key);
    }
    // No compaction removes a record while it keeps an earlier one of the same key.
    for entry in entries_from_end(older, b"key", end_of(end)).take(MAX_COMPARED_RECORDS) {
        let (key, record) = entry?;
        let (Some(at), Some(kv)) = (RevisionKey::read(&key), KeyValue::read(&record)) else { continue };
        let newer_has_earlier_record = oldest_records.get(kv.key).is_some_and(|kept| *kept < key);
        if newer_has_earlier_record && !compared.contains(&key) {
            return Ok(HistoryComparison::DiffersAt(Revision(at.main)));
        }
    }
    Ok(result)
}
