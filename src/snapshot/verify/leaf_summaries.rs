//! Verifies the leaves of a snapshot while it streams, so that a save does not read the file back.
//!
//! The stream has the pages in the order of the file. Only the complete file says which of them are in use,
//! and in which order. So each flawless leaf with revisions gets a summary, which the walk through the tree
//! later uses in place of the page. The walk reads all other pages from the file, and it alone reports
//! damage.
//!
//! The summaries need about 2% of the size of the snapshot.
//! They are kept in a file without a name, and memory has 4 bytes for each page.

use std::fs::File;
use std::hash::RandomState;
use std::io::{BufWriter, Write};
use std::os::unix::fs::FileExt;

use bytes::Buf;

use super::live_keys::encode_change;
use crate::os::Directory;
use crate::snapshot::bbolt::file::ZEROS;
use crate::snapshot::bbolt::format::{ELEMENT_SIZE, HEADER_SIZE, MetaPage, PageHeader, PageId, leaf_element};
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};
use crate::snapshot::bbolt::tree::Leaf;

/// CRC-32C is linear: appending bytes to `crc` gives `append_zeros(crc) ^ append_zeros(0) ^ crc32c(bytes)`.
/// For the size of a page, this is much faster than `crc32c_combine`.
fn append_zeros(mut crc: u32, length: usize) -> u32 {
    for done in (0..length).step_by(ZEROS.len()) {
        crc = crc32c::crc32c_append(crc, &ZEROS[..ZEROS.len().min(length - done)]);
    }
    crc
}

/// Receives the bytes of a snapshot in order.
#[derive(Debug)]
pub struct LeafScanner {
    file: BufWriter<File>,
    hasher: RandomState,
    /// The size is in bytes. It is 0 before the first block, and if the first meta page is not valid.
    page_size: usize,
    /// The summary of page `n` is between the bytes `offsets[n]` and `offsets[n + 1]` of `file`.
    offsets: Vec<u32>,
    /// The pages after this point get no summary.
    has_ended: bool,
}

impl LeafScanner {
    /// Returns `None` if the directory cannot have a temporary file.
    pub fn new(directory: &Directory) -> Option<Self> {
        let file = BufWriter::with_capacity(64 << 10, directory.create_unnamed().ok()?);
        Some(Self { file, hasher: RandomState::new(), page_size: 0, offsets: vec![0], has_ended: false })
    }

    /// Each block but the last must have whole pages.
    /// A leaf that continues in the next block gets no summary.
    pub fn add_block(&mut self, block: &[u8]) {
        if self.page_size == 0 && !self.has_ended {
            let page_size = MetaPage::read(block).map_or(0, |meta| meta.page_size as usize);
            self.page_size = page_size;
            self.has_ended = page_size < 1024;
        }
        if self.has_ended {
            return;
        }
        let mut summary = Vec::new();
        let mut next_leaf = 0;
        for start in (0..block.len()).step_by(self.page_size) {
            summary.clear();
            let id = PageId(self.offsets.len() as u64 - 1);
            if start >= next_leaf
                && let Some(leaf) = self.leaf_at(&block[start..], id)
            {
                next_leaf = start + leaf.page.len();
                if summarize(&leaf, &self.hasher, &mut summary).is_none() {
                    summary.clear();
                }
            }
            if self.store(&summary).is_none() {
                self.has_ended = true;
                return;
            }
        }
        self.has_ended = !block.len().is_multiple_of(self.page_size);
    }

    fn store(&mut self, summary: &[u8]) -> Option<()> {
        let end = self.offsets.last()?.checked_add(u32::try_from(summary.len()).ok()?)?;
        self.file.write_all(summary).ok()?;
        self.offsets.push(end);
        Some(())
    }

    fn leaf_at<'a>(&self, bytes: &'a [u8], id: PageId) -> Option<Leaf<'a>> {
        let header = PageHeader::read_leaf(bytes).filter(|h| h.id == id)?;
        let size = (header.overflow as usize).checked_add(1)?.checked_mul(self.page_size)?;
        Some(Leaf { page: bytes.get(..size)?, header })
    }

    /// Returns `None` if the summaries could not be written.
    pub fn finish(self) -> Option<LeafSummaries> {
        let Self { file, hasher, page_size, offsets, .. } = self;
        Some(LeafSummaries { file: file.into_inner().ok()?, hasher, page_size, offsets })
    }
}

/// Writes what [`LeafSummary::read`] reads.
/// Returns `None` if the leaf is not exactly as etcd writes those of the bucket `key`.
fn summarize(leaf: &Leaf<'_>, hasher: &RandomState, summary: &mut Vec<u8>) -> Option<()> {
    let count = usize::from(leaf.header.count);
    let first = leaf.elements().next()??;
    let last = leaf_element(leaf.page, count - 1)?;
    let start = HEADER_SIZE + count * ELEMENT_SIZE;
    let data = leaf.page.get(start..last.key_offset + last.key.len() + last.value.len())?;
    let crc = crc32c::crc32c(data) ^ append_zeros(0, data.len());
    for number in [crc, u32::try_from(data.len()).ok()?, leaf.header.overflow] {
        summary.extend(number.to_le_bytes());
    }
    for key in [first.key, last.key] {
        summary.push(u8::try_from(key.len()).ok()?);
        summary.extend(key);
    }
    let mut end = start;
    let mut previous_key = &[][..];
    for element in leaf.elements() {
        let e = element.filter(|e| !e.is_bucket && e.key_offset == end && previous_key < e.key)?;
        let revision = RevisionKey::read(e.key)?;
        let kv = KeyValue::read(e.value).filter(|kv| kv.is_of(revision))?;
        summary.extend(encode_change(hasher, revision, &kv).to_le_bytes());
        end = end + e.key.len() + e.value.len();
        previous_key = e.key;
    }
    Some(())
}

/// The result of a [`LeafScanner`], with which a verification skips the leaves that it has seen.
#[derive(Debug)]
pub struct LeafSummaries {
    file: File,
    pub(crate) hasher: RandomState,
    /// The size is in bytes.
    pub(crate) page_size: usize,
    offsets: Vec<u32>,
}

impl LeafSummaries {
    /// Returns `None` if the page has no summary, or if that cannot be read.
    pub(crate) fn get<'a>(&self, page: PageId, buffer: &'a mut Vec<u8>) -> Option<LeafSummary<'a>> {
        let [start, end, ..] = *self.offsets.get(usize::try_from(page.0).ok()?..)? else { return None };
        buffer.resize((end - start) as usize, 0);
        self.file.read_exact_at(buffer, start.into()).ok()?;
        LeafSummary::read(buffer)
    }
}

pub(crate) struct LeafSummary<'a> {
    crc: u32,
    /// The keys and values have this many bytes.
    pub(crate) length: usize,
    pub(crate) overflow: u32,
    pub(crate) first_key: &'a [u8],
    pub(crate) last_key: &'a [u8],
    changes: &'a [[u8; 8]],
}

impl<'a> LeafSummary<'a> {
    fn read(mut bytes: &'a [u8]) -> Option<Self> {
        let crc = bytes.try_get_u32_le().ok()?;
        let length = bytes.try_get_u32_le().ok()? as usize;
        let overflow = bytes.try_get_u32_le().ok()?;
        let first_length = bytes.try_get_u8().ok()?;
        let first_key = bytes.split_off(..usize::from(first_length))?;
        let last_length = bytes.try_get_u8().ok()?;
        let last_key = bytes.split_off(..usize::from(last_length))?;
        Some(Self { crc, length, overflow, first_key, last_key, changes: bytes.as_chunks().0 })
    }

    /// Returns what `crc32c_append` returns for the keys and values of the leaf.
    pub(super) fn append_to_crc(&self, crc: u32) -> u32 {
        append_zeros(crc, self.length) ^ self.crc
    }

    /// Returns each change as [`encode_change`] does.
    pub(crate) fn changes(&self) -> impl ExactSizeIterator<Item = u64> {
        self.changes.iter().map(|bytes| u64::from_le_bytes(*bytes))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::snapshot::tests::{FILE, write_file};
    use crate::snapshot::{Snapshot, TRAILER_SIZE, VerifyDepth, verify_file, verify_streamed};

    fn scan(bytes: &[u8], block_size: usize) -> Option<LeafSummaries> {
        let mut scanner = LeafScanner::new(&Directory::open(&std::env::temp_dir()).unwrap()).unwrap();
        bytes.chunks(block_size).for_each(|block| scanner.add_block(block));
        scanner.finish()
    }

    #[test]
    fn leaves_with_a_summary_are_not_read_back() {
        let (_directory, path) = write_file(FILE);
        let expected = verify_file(&Snapshot::open(&path).unwrap(), VerifyDepth::Full).unwrap().status;
        let summaries = scan(FILE, 1 << 20).unwrap();
        let mut bytes = FILE.to_vec();
        for (id, page) in (0..).zip(bytes.chunks_mut(4096)) {
            if summaries.get(PageId(id), &mut Vec::new()).is_some() {
                page.fill(0);
            }
        }
        assert!(bytes != FILE);
        std::fs::write(&path, bytes).unwrap();
        let report = verify_streamed(&Snapshot::open(&path).unwrap(), Some(&summaries)).unwrap();
        assert_eq!((report.status, report.damages), (expected, Vec::new()));
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(32))]
        #[test]
        fn result_is_that_of_a_verification_of_the_file(
            changes in prop::collection::vec((2..FILE.len() / 4096, prop_oneof![0..64_usize, 0..4096_usize], any::<u8>()), 0..6),
            pages_per_block in 1..24_usize,
        ) {
            let mut bytes = FILE[..FILE.len() - TRAILER_SIZE].to_vec();
            for (page, at, byte) in changes {
                bytes[page * 4096 + at] = byte;
            }
            let (_directory, path) = write_file(&bytes);
            let snapshot = Snapshot::open(&path).unwrap();
            let expected = verify_file(&snapshot, VerifyDepth::Full).unwrap();
            let report = verify_streamed(&snapshot, scan(&bytes, pages_per_block * 4096).as_ref()).unwrap();
            // With several threads, the details of a damage depend on which one reaches a page first.
            prop_assert_eq!(report.damages.is_empty(), expected.damages.is_empty());
            prop_assert!(!expected.damages.is_empty() || report.status == expected.status);
        }
    }
}
