//! Finds a key in a damaged file.
//! The meta pages and the tree may be lost, so this looks for leaf pages at every position.
//!
//! Free pages are read too. They can only add old revisions, because etcd never changes a revision.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::changes::{KeySearchResult, stored_key};
use crate::model::Revision;
use crate::snapshot::bbolt::damage::SnapshotError;
use crate::snapshot::bbolt::file::{MAX_PAGE_SIZE, MAX_READ_SIZE, PAGE_SIZES, open_readable_part};
use crate::snapshot::bbolt::format::{BUCKET_HEADER_SIZE, ELEMENT_SIZE, PageHeader};
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};
use crate::snapshot::bbolt::tree::Leaf;

/// Free pages overlap other pages.
/// In a hostile file all of them do, so the search reads at most so many times the size of the file.
const MAX_READ_FACTOR: u64 = 8;

/// Returns the newest changes of a key that can be read, up to `max_revision`.
/// Newer ones may be lost, and a value may have wrong bytes.
pub fn rescue_key(path: &Path, key: &[u8], max_revision: Revision) -> Result<KeySearchResult, SnapshotError> {
    let file = open_readable_part(path)?;
    let length = file.metadata().map_err(|reason| SnapshotError::io(path, reason))?.len();
    let mut search = RescueSearch { key, max_revision, result: KeySearchResult::default() };
    let mut bytes_left = length.saturating_mul(MAX_READ_FACTOR);
    let step = 1 << PAGE_SIZES.start();
    for start in (0..length).step_by(MAX_READ_SIZE) {
        let chunk = read_readable(&file, start, MAX_READ_SIZE as u64, length);
        for (offset, bytes) in (start..).step_by(step).zip(chunk.chunks(step)) {
            let Some(size) = leaf_size(bytes, offset).filter(|size| *size <= bytes_left) else { continue };
            bytes_left -= size;
            search.add_leaf(&read_readable(&file, offset, size, length), true);
        }
    }
    let mut result = search.result;
    let last_write = result.last_value.as_ref().map(|value| value.mod_revision);
    result.delete_revision.take_if(|deleted| Some(*deleted) < last_write);
    Ok(result)
}

/// Returns zeros for the blocks that a failing disk cannot read. The file has `length` bytes.
fn read_readable(file: &File, offset: u64, size: u64, length: u64) -> Vec<u8> {
    const BLOCK: usize = 4096;
    let mut bytes = vec![0; usize::try_from(size.min(length - offset)).unwrap_or_default()];
    if file.read_exact_at(&mut bytes, offset).is_err() {
        for (at, block) in (offset..).step_by(BLOCK).zip(bytes.chunks_mut(BLOCK)) {
            let _ = file.read_exact_at(block, at);
        }
    }
    bytes
}

/// Returns the size in bytes of the leaf that starts at `offset`.
/// A page has its own number in its header, which gives the page size.
fn leaf_size(bytes: &[u8], offset: u64) -> Option<u64> {
    let header = PageHeader::read_leaf(bytes)?;
    let page_size =
        PAGE_SIZES.map(|bits| 1_u64 << bits).find(|size| header.id.0.checked_mul(*size) == Some(offset))?;
    Some(((u64::from(header.overflow) + 1) * page_size).min(MAX_PAGE_SIZE))
}

struct RescueSearch<'a> {
    key: &'a [u8],
    max_revision: Revision,
    result: KeySearchResult,
}

impl RescueSearch<'_> {
    fn add_leaf(&mut self, page: &[u8], can_have_buckets: bool) {
        let Some(header) = PageHeader::read(page) else { return };
        let mut used = 0;
        let leaf = Leaf { page, header };
        for element in leaf.elements().take(page.len() / ELEMENT_SIZE).flatten() {
            // The elements of a hostile page can all have the same bytes.
            used += element.key.len() + element.value.len();
            if used > 2 * page.len() {
                return;
            }
            if !element.is_bucket {
                self.add_change(element.key, element.value);
            } else if can_have_buckets && element.key == b"key" {
                // A small bucket has its page in its value.
                self.add_leaf(element.value.get(BUCKET_HEADER_SIZE..).unwrap_or_default(), false);
            }
        }
    }

    fn add_change(&mut self, key: &[u8], value: &[u8]) {
        let Some((change, kv)) = RevisionKey::read(key).zip(KeyValue::read(value)) else { return };
        let revision = Revision(change.main);
        let result = &mut self.result;
        if kv.key != self.key || revision > self.max_revision || !kv.is_of(change) {
            return;
        }
        if change.tombstone {
            result.delete_revision = result.delete_revision.max(Some(revision));
        } else if result.last_value.as_ref().is_none_or(|known| known.mod_revision < revision) {
            result.last_value = Some(stored_key(change, &kv));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::tests::{FILE, some_key, write_file};
    use crate::snapshot::{Snapshot, find_key};

    #[test]
    fn key_is_found_if_only_its_page_is_left() {
        let (key, newest) = (some_key(), Revision(i64::MAX));
        let (_directory, path) = write_file(FILE);
        let expected = find_key(&Snapshot::open(&path).unwrap(), &key, newest).unwrap().last_value.unwrap();
        let rescue = |bytes: &[u8], max_revision| {
            rescue_key(&write_file(bytes).1, &key, max_revision).unwrap().last_value
        };
        let mut bytes = FILE.to_vec();
        let has_key = |page: &[u8]| memchr::memmem::find(page, &key).is_some();
        let last = bytes.chunks(4096).rposition(has_key).unwrap();
        for page in bytes.chunks_mut(4096).filter(|page| !has_key(page)) {
            page.fill(0xff);
        }
        assert_eq!(rescue(&bytes, newest).as_ref(), Some(&expected));
        assert_eq!(rescue(&bytes[..(last + 1) * 4096 + 7], newest).as_ref(), Some(&expected));
        let before = Revision(expected.mod_revision.0 - 1);
        assert!(rescue(FILE, before).is_none_or(|found| found.mod_revision <= before));
        assert_eq!(rescue(&FILE[..2 * 4096], newest), None);
    }
}
