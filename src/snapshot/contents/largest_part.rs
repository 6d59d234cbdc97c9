//! Estimates what takes the most space in a snapshot. It reads a sample of the leaves, so that time and
//! memory do not depend on the size of the file.

use std::time::Instant;

use crate::model::keys::{KeyGroup, LargestSums, share, top_prefix};
use crate::snapshot::bbolt::file::{PageReader, Snapshot};
use crate::snapshot::bbolt::format::{self, PageId, PageKind};
use crate::snapshot::bbolt::tree::{Leaf, TreeWalker};

/// With fewer leaves, the result would be a guess.
const MIN_SAMPLES: u64 = 100;
const MAX_SAMPLES: u64 = 4_000;
const MAX_PREFIXES: usize = 1_000;
/// Positions in a tree go from 0, its first leaf, to below this number.
const POSITIONS: u64 = 1 << 32;
/// [`POSITIONS`] divided by the golden ratio. Any number of such steps covers the tree evenly.
const POSITION_STEP: u64 = 2_654_435_769;

#[derive(Debug, PartialEq, Eq)]
pub enum DbPart {
    /// A Kubernetes resource, or the first part of other keys. Old revisions are included.
    Prefix(KeyGroup),
    KeysWithoutPrefix,
    /// Pages without keys. Usually a compaction has freed them.
    OtherPages,
}

/// Returns the largest parts, each with its share of the db size from 0 to 1. Returns `None` if a page is
/// damaged, or if too few pages were read before `deadline`.
pub fn estimate_largest_parts(snapshot: &Snapshot, deadline: Instant) -> Option<Vec<(DbPart, f64)>> {
    let root = TreeWalker::new(snapshot).bucket(b"key")?.root_page();
    // A bucket without a page of its own is almost empty.
    let Some(root) = root else { return Some(vec![(DbPart::OtherPages, 1.0)]) };
    let mut reader = snapshot.reader();
    let mut sums = LargestSums::<Vec<u8>, u64>::new(MAX_PREFIXES);
    let mut samples = 0;
    let mut total = 0_u64;
    while samples < MAX_SAMPLES && Instant::now() < deadline {
        let (id, leaves) = find_leaf(&mut reader, root, samples * POSITION_STEP % POSITIONS)?;
        let (header, page) = reader.page(id).ok()?;
        let leaf = Leaf { page, header };
        let content: u64 = leaf.changes().map(|(_, kv)| (kv.key.len() + kv.value.len()) as u64).sum();
        for (_, kv) in leaf.changes() {
            // The changes of a page also share its unused rest.
            let size = (kv.key.len() + kv.value.len()) as u64 * page.len() as u64 / content.max(1);
            let size = size.saturating_mul(leaves);
            sums.add(top_prefix(kv.key).unwrap_or_default(), &size);
            total = total.saturating_add(size);
        }
        samples += 1;
    }
    if samples < MIN_SAMPLES {
        return None;
    }
    let whole = total.max(snapshot.used_size().0.saturating_mul(samples));
    if total < whole / 2 {
        return Some(vec![(DbPart::OtherPages, share(whole - total, whole))]);
    }
    let parts = sums.into_sorted().map(|(prefix, size)| {
        let part = if prefix.is_empty() {
            DbPart::KeysWithoutPrefix
        } else {
            DbPart::Prefix(KeyGroup::prefix(prefix))
        };
        (part, share(size, whole))
    });
    Some(parts.collect())
}

/// Returns the leaf at a position, and the number of leaves that it stands for (Knuth's estimate of a tree).
fn find_leaf(reader: &mut PageReader<'_>, root: PageId, mut position: u64) -> Option<(PageId, u64)> {
    let mut id = root;
    let mut leaves = 1_u64;
    for _ in 0..format::MAX_TREE_DEPTH {
        let (header, page) = reader.page(id).ok()?;
        if header.kind() == Some(PageKind::Leaf) {
            return Some((id, leaves));
        }
        position *= u64::from(header.count);
        id = format::branch_element(page, usize::try_from(position / POSITIONS).ok()?)?.child;
        position %= POSITIONS;
        leaves = leaves.checked_mul(header.count.into())?;
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::snapshot::tests::{FILE, write_file};

    #[test]
    fn nothing_is_estimated_after_the_deadline() {
        let (_directory, path) = write_file(FILE);
        let snapshot = Snapshot::open(&path).unwrap();
        assert!(estimate_largest_parts(&snapshot, Instant::now() + Duration::from_secs(60)).is_some());
        assert_eq!(estimate_largest_parts(&snapshot, Instant::now()), None);
    }
}
