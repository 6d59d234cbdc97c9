//! Finds single entries of a snapshot. A search reads one page for each level of the tree.

use super::damage::Damage;
use super::file::{PageReader, Snapshot};
use super::format::{self, BUCKET_HEADER_SIZE, PageHeader, PageId, PageKind};
use super::mvcc::RevisionKey;
use crate::model::version::minor_release;
use crate::model::{RaftIndex, Revision};

pub(crate) type KeyAndValue = (Vec<u8>, Vec<u8>);

/// Returns the value of a key in a top-level bucket.
pub(crate) fn value(snapshot: &Snapshot, bucket: &[u8], key: &[u8]) -> Result<Option<Vec<u8>>, Damage> {
    let entry = last_entry(snapshot, bucket, key)?;
    Ok(entry.and_then(|(found, value)| (found == key).then_some(value)))
}

/// Returns the entry with the highest key that is not above `max_key`.
pub(crate) fn last_entry(
    snapshot: &Snapshot,
    bucket: &[u8],
    max_key: &[u8],
) -> Result<Option<KeyAndValue>, Damage> {
    last_entry_with_reader(snapshot, &mut snapshot.reader(), bucket, max_key)
}

/// Works like [`last_entry`].
/// Many searches are faster with one reader, because it keeps the upper pages of the tree.
pub(crate) fn last_entry_with_reader(
    snapshot: &Snapshot,
    reader: &mut PageReader<'_>,
    bucket: &[u8],
    max_key: &[u8],
) -> Result<Option<KeyAndValue>, Damage> {
    let entry = last_in_tree(reader, snapshot.meta().root, bucket)?;
    let Some((_, header)) = entry.filter(|(name, _)| name == bucket) else { return Ok(None) };
    match format::bucket_root(&header) {
        Some(PageId(0)) => Ok(last_in_leaf(&header[BUCKET_HEADER_SIZE..], max_key)),
        Some(root) => last_in_tree(reader, root, max_key),
        None => Ok(None),
    }
}

/// Returns the entries with keys up to `max_key`, the highest first.
/// It is for buckets whose keys have at most 32 bytes.
pub(crate) fn entries_from_end<'a>(
    snapshot: &'a Snapshot,
    bucket: &'a [u8],
    max_key: Vec<u8>,
) -> impl Iterator<Item = Result<KeyAndValue, Damage>> + 'a {
    let mut max_key = Some(max_key);
    let mut reader = snapshot.reader();
    std::iter::from_fn(move || {
        let entry = last_entry_with_reader(snapshot, &mut reader, bucket, &max_key.take()?).transpose()?;
        if let Ok((key, _)) = &entry {
            max_key = key.split_last().map(|(last, start)| match last.checked_sub(1) {
                Some(lower) => [start, &[lower], &[u8::MAX; 32]].concat(),
                None => start.to_vec(),
            });
        }
        Some(entry)
    })
}

fn last_in_tree(
    reader: &mut PageReader<'_>,
    root: PageId,
    max_key: &[u8],
) -> Result<Option<KeyAndValue>, Damage> {
    let mut id = root;
    for _ in 0..format::MAX_TREE_DEPTH {
        let (header, page) = reader.page(id)?;
        if header.kind() != Some(PageKind::Branch) {
            return Ok(last_in_leaf(page, max_key));
        }
        let mut children =
            (0..usize::from(header.count)).rev().filter_map(|i| format::branch_element(page, i));
        let Some(child) = children.find(|e| e.key <= max_key) else { return Ok(None) };
        id = child.child;
    }
    Ok(None)
}

fn last_in_leaf(page: &[u8], max_key: &[u8]) -> Option<KeyAndValue> {
    let header = PageHeader::read_leaf(page)?;
    let mut elements = (0..usize::from(header.count)).rev().filter_map(|i| format::leaf_element(page, i));
    elements.find(|e| e.key <= max_key).map(|e| (e.key.to_vec(), e.value.to_vec()))
}

/// Returns the release that etcd 3.6 and later write into the file.
/// It is empty for older releases and if it cannot be read.
pub(crate) fn storage_version(snapshot: &Snapshot) -> String {
    let version = value(snapshot, b"meta", b"storageVersion").ok().flatten().unwrap_or_default();
    String::from_utf8_lossy(&version).into_owned()
}

/// Returns the minor release that a restore of the file needs, such as `(3, 6)`, or `None` for etcd 3.5 and
/// older.
///
/// A new or upgraded cluster writes its storage version some seconds after its cluster version.
/// So the higher one counts.
pub fn needed_release(snapshot: &Snapshot) -> Option<(u32, u32)> {
    cluster_release(snapshot).filter(|release| *release >= (3, 6))
}

/// Works like [`needed_release`], also for older releases. `None` if the cluster has not stored its version.
pub fn cluster_release(snapshot: &Snapshot) -> Option<(u32, u32)> {
    let cluster = value(snapshot, b"cluster", b"clusterVersion").ok().flatten().unwrap_or_default();
    // A new cluster has the version 3.0 until all members have reported theirs.
    let cluster = minor_release(&String::from_utf8_lossy(&cluster)).filter(|release| *release > (3, 0));
    cluster.max(minor_release(&storage_version(snapshot)))
}

/// Returns 0 if nothing was compacted.
/// A compaction counts as soon as it is scheduled: a member completes it when it starts.
pub fn compact_revision(snapshot: &Snapshot) -> Revision {
    finished_compact_revision(snapshot).max(stored_revision(snapshot, b"scheduledCompactRev"))
}

/// Returns the revision up to which the file has no outdated records, or 0.
pub(crate) fn finished_compact_revision(snapshot: &Snapshot) -> Revision {
    stored_revision(snapshot, b"finishedCompactRev")
}

fn stored_revision(snapshot: &Snapshot, key: &[u8]) -> Revision {
    let Ok(Some(stored)) = value(snapshot, b"meta", key) else { return Revision(0) };
    Revision(RevisionKey::read(&stored).map_or(0, |revision| revision.main))
}

/// Returns the index of the last entry of the WAL that the file contains. etcd calls it the consistent index.
pub fn applied_index(snapshot: &Snapshot) -> Option<RaftIndex> {
    let bytes = value(snapshot, b"meta", b"consistent_index").ok()??;
    Some(RaftIndex(u64::from_be_bytes(bytes.try_into().ok()?)))
}
