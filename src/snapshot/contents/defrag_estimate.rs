//! Estimates how many pages a bucket needs after a defragmentation.

use crate::snapshot::bbolt::format::{ELEMENT_SIZE, HEADER_SIZE};

/// A defragmentation writes all entries in order. bbolt then fills each leaf to nine tenths, with at least
/// two elements, and stores the first key of each leaf in a branch.
#[derive(Clone, Debug, Default)]
pub(crate) struct DefragEstimate {
    page_size: usize,
    /// The current leaf has this many bytes.
    size: usize,
    /// The current leaf has this many elements.
    elements: usize,
    leaves: u64,
    /// The finished leaves have this many pages, overflow pages included.
    leaf_pages: u64,
    branch_bytes: u64,
    /// The unfinished leaves of appended parts have this many bytes.
    unfinished_bytes: u64,
}

impl DefragEstimate {
    pub(crate) fn new(page_size: usize) -> Self {
        Self { page_size, size: HEADER_SIZE, ..Self::default() }
    }

    pub(crate) fn add_entry(&mut self, key_size: usize, value_size: usize) {
        let element = ELEMENT_SIZE + key_size + value_size;
        if self.elements >= 2 && self.size + element > self.page_size / 10 * 9 {
            self.finish_leaf();
        }
        if self.elements == 0 {
            self.branch_bytes += (ELEMENT_SIZE + key_size) as u64;
        }
        self.size += element;
        self.elements += 1;
    }

    fn finish_leaf(&mut self) {
        self.leaves += 1;
        self.leaf_pages += self.size.div_ceil(self.page_size) as u64;
        self.size = HEADER_SIZE;
        self.elements = 0;
    }

    pub(crate) fn append(&mut self, part: &Self) {
        self.leaves += part.leaves;
        self.leaf_pages += part.leaf_pages;
        self.branch_bytes += part.branch_bytes;
        self.unfinished_bytes += part.unfinished_bytes + (part.size - HEADER_SIZE) as u64;
    }

    /// Counts leaves and branches. A small bucket is stored inline and needs no page.
    pub(crate) fn pages(&self) -> u64 {
        let usable = (self.page_size / 10 * 9).max(1) as u64;
        let unfinished = self.unfinished_bytes + (self.size - HEADER_SIZE) as u64;
        if self.leaves == 0 && unfinished <= (self.page_size / 4) as u64 {
            return 0;
        }
        self.leaf_pages + unfinished.div_ceil(usable) + self.branch_bytes.div_ceil(usable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_are_filled_to_nine_tenths() {
        let mut estimate = DefragEstimate::new(4096);
        // With their headers, 36 elements of 100 bytes and the page header just fit in nine tenths of a page.
        for _ in 0..36 * 10 {
            estimate.add_entry(20, 64);
        }
        let unfinished = estimate.clone();
        estimate.finish_leaf();
        assert_eq!((estimate.leaves, unfinished.elements), (10, 36));
        // Two large values share a leaf with overflow pages.
        let mut large = DefragEstimate::new(4096);
        (0..4).for_each(|_| large.add_entry(18, 9_000));
        large.finish_leaf();
        assert_eq!((large.leaves, large.leaf_pages), (2, 10));
    }
}
