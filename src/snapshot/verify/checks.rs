//! Reads a snapshot as `etcdutl snapshot status` does, and checks whether it is damaged.

use std::hash::RandomState;

use serde::{Deserialize, Serialize};

use super::leaf_summaries::LeafSummaries;
use super::live_keys::{LiveKeys, encode_change};
use crate::model::{Bytes, Revision};
use crate::os::activity::Activity;
use crate::snapshot::bbolt::damage::{Damage, IntegrityCheck, SnapshotError};
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::bbolt::format::{self, PageId, PageKind};
use crate::snapshot::bbolt::lookup::{last_entry, storage_version};
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};
use crate::snapshot::bbolt::tree::{Bucket, Leaf, LeafVisitor, TreeWalker};

/// How much [`verify_file`] checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyDepth {
    /// Checks every page in use and the free list. This includes all checks of etcdutl (`Tx.Check` of bbolt).
    Status,
    /// Also checks the SHA-256 and the older meta page.
    Full,
}

/// The output of `etcdutl snapshot status`, with the fields of all releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    /// The hash is a CRC-32C over the name, keys and values of each bucket.
    pub hash: u32,
    pub revision: Revision,
    /// Number of keys that exist at the newest revision: `totalKey` of etcdutl 3.6 and later.
    pub total_key: u64,
    /// All buckets have this many entries. It is `totalKey` of etcdutl up to 3.5.
    pub total_entries: u64,
    /// Size of all pages that were ever used.
    pub total_size: Bytes,
    /// The storage version is empty before etcd 3.6, as in etcdutl.
    pub version: String,
}

/// The result of a verification. The file has passed if `damages` is empty.
#[derive(Clone, Debug)]
pub struct VerifyReport {
    /// The status does not count the parts of the file that are damaged.
    pub status: SnapshotStatus,
    /// Keys with a lease come and go in large numbers, as the events of Kubernetes do.
    pub keys_without_lease: u64,
    /// The damages are sorted by page.
    pub damages: Vec<Damage>,
    /// `None` if the checksum was not checked, is missing or does not match.
    pub sha256: Option<[u8; 32]>,
}

/// Damage is not an error. It is part of the report.
pub fn verify_file(snapshot: &Snapshot, depth: VerifyDepth) -> Result<VerifyReport, SnapshotError> {
    let is_full = depth == VerifyDepth::Full;
    let walker = TreeWalker::with_all_checks(snapshot);
    let (status, sha256) = std::thread::scope(|scope| {
        // The checksum needs the bytes in file order, the tree needs the pages in key order: one thread for
        // each.
        let checksum = is_full.then(|| scope.spawn(|| check_trailer(&walker)));
        let status = read_status(&walker, None);
        (status, checksum.and_then(|thread| thread.join().ok().flatten()))
    });
    if is_full {
        check_other_meta(&walker);
    }
    finish_report(walker, status, sha256)
}

/// Makes all checks of a full verification, for a file whose SHA-256 was checked while it was written.
/// It reads only the pages without a summary.
pub fn verify_streamed(
    snapshot: &Snapshot,
    summaries: Option<&LeafSummaries>,
) -> Result<VerifyReport, SnapshotError> {
    let walker = TreeWalker::with_all_checks(snapshot);
    let status =
        read_status(&walker, summaries.filter(|s| s.page_size == snapshot.meta().page_size as usize));
    check_other_meta(&walker);
    finish_report(walker, status, None)
}

fn finish_report(
    walker: TreeWalker<'_>,
    (status, keys_without_lease): (SnapshotStatus, u64),
    sha256: Option<[u8; 32]>,
) -> Result<VerifyReport, SnapshotError> {
    let snapshot = walker.snapshot;
    check_freelist(&walker);
    let damages = walker.into_damages();
    if let Some(failed) = damages.iter().find(|d| d.check == IntegrityCheck::Read) {
        let reason = std::io::Error::other(failed.to_string());
        return Err(SnapshotError::io(snapshot.path(), reason));
    }
    Ok(VerifyReport { status, keys_without_lease, damages, sha256 })
}

#[derive(Clone, Debug)]
pub struct FastVerifyReport {
    pub revision: Revision,
    /// The damages are sorted by page.
    pub damages: Vec<Damage>,
}

/// Checks the meta pages, the buckets, all branches and the newest revision: about one page in a hundred, and
/// no values. This is enough for a file whose SHA-256 was checked while it was written: it shows that the
/// member sent a complete database.
pub fn verify_fast(snapshot: &Snapshot) -> FastVerifyReport {
    let walker = TreeWalker::with_all_checks(snapshot);
    let buckets = walker.buckets();
    for bucket in &buckets {
        walker.check_branches(bucket);
    }
    check_buckets(&walker, &buckets);
    check_other_meta(&walker);
    let newest = last_entry(snapshot, b"key", &[u8::MAX]);
    let mut revision = Revision(0);
    match newest.map(|entry| entry.map(|(key, _)| RevisionKey::read(&key))) {
        Ok(Some(Some(newest))) => revision = Revision(newest.main),
        Ok(Some(None)) => {
            let what = "the last key of the bucket \"key\" is not a revision";
            walker.add(Damage::new(IntegrityCheck::Revision, what));
        }
        // The bucket is empty.
        Ok(None) => {}
        Err(damage) => walker.add(damage),
    }
    FastVerifyReport { revision, damages: walker.into_damages() }
}

/// Also returns the number of keys without a lease.
fn read_status(walker: &TreeWalker<'_>, summaries: Option<&LeafSummaries>) -> (SnapshotStatus, u64) {
    let hasher = summaries.map_or_else(RandomState::new, |summaries| summaries.hasher.clone());
    let mut total = StatusPart::new(walker, &hasher);
    let buckets = walker.buckets();
    for bucket in &buckets {
        total.add_bytes(&bucket.name);
        let has_revisions = bucket.name == b"key";
        let summaries = if has_revisions { summaries } else { None };
        walker.visit_bucket(
            bucket,
            || StatusPart { has_revisions, summaries, ..StatusPart::new(walker, &hasher) },
            |part| total.append(part),
        );
    }
    check_buckets(walker, &buckets);
    let keys = total.keys.count();
    let status = SnapshotStatus {
        hash: total.crc,
        revision: Revision(total.revision),
        total_key: keys.all,
        total_entries: total.entries,
        total_size: walker.snapshot.used_size(),
        version: storage_version(walker.snapshot),
    };
    (status, keys.without_lease)
}

fn check_buckets(walker: &TreeWalker<'_>, buckets: &[Bucket]) {
    for name in ["key", "meta", "members", "cluster"] {
        if !buckets.iter().any(|b| b.name == name.as_bytes()) {
            let what = format!("the bucket {name:?} is missing: this is not the database of an etcd member");
            walker.add(Damage::new(IntegrityCheck::Buckets, what));
        }
    }
}

/// Reads one part of a bucket.
struct StatusPart<'w, 'a> {
    walker: &'w TreeWalker<'a>,
    hasher: &'w RandomState,
    /// Only the bucket `key` has revisions.
    has_revisions: bool,
    summaries: Option<&'w LeafSummaries>,
    /// Space for one summary.
    buffer: Vec<u8>,
    crc: u32,
    /// `crc` covers this many bytes.
    length: usize,
    entries: u64,
    revision: i64,
    keys: LiveKeys,
}

impl<'w, 'a> StatusPart<'w, 'a> {
    fn new(walker: &'w TreeWalker<'a>, hasher: &'w RandomState) -> Self {
        Self {
            walker,
            hasher,
            has_revisions: false,
            summaries: None,
            buffer: Vec::new(),
            crc: 0,
            length: 0,
            entries: 0,
            revision: 0,
            keys: LiveKeys::default(),
        }
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.length += bytes.len();
    }

    fn append(&mut self, next: Self) {
        self.crc = crc32c::crc32c_combine(self.crc, next.crc, next.length);
        self.length += next.length;
        self.entries += next.entries;
        self.revision = self.revision.max(next.revision);
        self.keys.append(next.keys);
    }

    fn add_change(&mut self, page: PageId, key: &[u8], value: &[u8]) {
        let Some(revision) = RevisionKey::read(key) else {
            self.walker.add_at(IntegrityCheck::Revision, page, "a key is not a revision");
            return;
        };
        self.revision = revision.main;
        let Some(kv) = KeyValue::read(value) else {
            let what = format!("the value of revision {} is not a key-value pair", revision.main);
            self.walker.add_at(IntegrityCheck::Value, page, what);
            return;
        };
        // `etcdutl snapshot restore --bump-revision` writes the first new revision without a key and a value,
        // and etcd keeps it.
        let is_bump = value.is_empty() && !revision.tombstone;
        if !is_bump && !kv.is_of(revision) {
            let what = format!("the value of revision {} has another revision, or no key", revision.main);
            self.walker.add_at(IntegrityCheck::Value, page, what);
        }
        self.keys.insert(encode_change(self.hasher, revision, &kv));
    }
}

impl LeafVisitor for StatusPart<'_, '_> {
    fn known_leaf(&mut self, page: PageId, is_in_range: impl Fn(&[u8]) -> bool) -> Option<u32> {
        let leaf = self.summaries?.get(page, &mut self.buffer)?;
        let is_in_file = page.0 + u64::from(leaf.overflow) < self.walker.snapshot.pages();
        if !(is_in_file && is_in_range(leaf.first_key) && is_in_range(leaf.last_key)) {
            return None;
        }
        self.revision = RevisionKey::read(leaf.last_key)?.main;
        self.crc = leaf.append_to_crc(self.crc);
        self.length += leaf.length;
        self.entries += leaf.changes().len() as u64;
        for change in leaf.changes() {
            self.keys.insert(change);
        }
        Some(leaf.overflow)
    }

    fn leaf(&mut self, leaf: &Leaf<'_>) {
        // Elements usually follow each other without gaps: one call hashes all of them.
        let mut unhashed = 0..0;
        for e in leaf.elements().flatten() {
            let value = if e.is_bucket { &[][..] } else { e.value };
            let end = e.key_offset + e.key.len() + value.len();
            if e.key_offset == unhashed.end {
                unhashed.end = end;
            } else {
                self.add_bytes(&leaf.page[unhashed]);
                unhashed = e.key_offset..end;
            }
            self.entries += 1;
            if self.has_revisions {
                self.add_change(leaf.header.id, e.key, value);
            }
        }
        self.add_bytes(&leaf.page[unhashed]);
    }
}

/// Returns the SHA-256 of the file if it matches the trailer.
fn check_trailer(walker: &TreeWalker<'_>) -> Option<[u8; 32]> {
    let expected = walker.snapshot.trailer()?;
    let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
    let activity = Activity::with_size("verifying the checksum", walker.snapshot.size().0);
    let read = walker.snapshot.read_all(|bytes: &[u8]| {
        digest.update(bytes);
        activity.advance(bytes.len() as u64);
    });
    if let Err(damage) = read {
        walker.add(damage);
        return None;
    }
    if digest.finish().as_ref() != expected {
        let what = "the SHA-256 at the end does not match the file: the file has changed since it was saved";
        walker.add(Damage::new(IntegrityCheck::Trailer, what));
        return None;
    }
    Some(*expected)
}

/// bbolt writes the two meta pages in turn, so that their transactions follow each other.
fn check_other_meta(walker: &TreeWalker<'_>) {
    let meta = walker.snapshot.meta();
    let page = PageId(1 - meta.txid % 2);
    let what = match walker.snapshot.other_meta {
        Ok(other) if other.page_size == meta.page_size && other.txid.abs_diff(meta.txid) <= 1 => return,
        Ok(other) => {
            format!("it is of transaction {}, the other meta page of transaction {}", other.txid, meta.txid)
        }
        Err(error) => error.to_string(),
    };
    walker.add_at(IntegrityCheck::Meta, page, what);
}

fn check_freelist(walker: &TreeWalker<'_>) {
    const CHECK: IntegrityCheck = IntegrityCheck::Freelist;
    let snapshot = walker.snapshot;
    let Some(id) = snapshot.meta().freelist else { return };
    let mut reader = snapshot.reader();
    let (header, page) = match reader.page(id) {
        Ok(read) => read,
        Err(damage) => return walker.add(damage),
    };
    if header.kind() != Some(PageKind::Freelist) {
        return walker.add_at(CHECK, id, "the meta page names it as the freelist, but it is another page");
    }
    for own in (id.0..=id.0 + u64::from(header.overflow)).map(PageId) {
        if !walker.visited.insert(own) {
            walker.add_at(CHECK, own, "the freelist overlaps a page in use");
        }
    }
    let Some(free_pages) = format::free_pages(page, header) else {
        return walker.add_at(CHECK, id, "the freelist is longer than its page");
    };
    for free in free_pages {
        if free.0 < 2 || free.0 >= snapshot.pages() {
            walker.add_at(CHECK, id, format!("it lists {free}, which does not exist or is a meta page"));
        } else if !walker.visited.insert(free) {
            walker.add_at(CHECK, free, "it is in the freelist, but also in use or listed twice");
        }
    }
    let lost = (2..snapshot.pages()).map(PageId).filter(|page| !walker.visited.contains(*page));
    for page in lost.take(10) {
        walker.add_at(CHECK, page, "it is neither in use nor in the freelist");
    }
}
