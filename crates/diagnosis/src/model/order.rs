//! Stable sorts by a key or a comparison.
//!
//! The standard library compiles 5 KB of code for each closure that it sorts by. These methods share one
//! copy. They are slower, so a list that can have a million items uses the standard library.

use std::cmp::Ordering;
use std::vec::IntoIter;

pub trait Order<T> {
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Calls `key` only once for each item.
    fn order_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sort_positions(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        rearrange(sources, &mut |a, b| self.swap(a, b));
    }

    fn order_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<K> = self.iter().map(key).collect();
        let sources = sort_positions(self.len(), &mut |a, b| keys[a].cmp(&keys[b]));
        rearrange(sources, &mut |a, b| self.swap(a, b));
    }
}

pub trait Ordered: Iterator + Sized {
    fn ordered_by(self, compare: impl FnMut(&Self::Item, &Self::Item) -> Ordering) -> IntoIter<Self::Item> {
        let mut items: Vec<_> = self.collect();
        items.order_by(compare);
        items.into_iter()
    }

    fn ordered_by_key<K: Ord>(self, mut key: impl FnMut(&Self::Item) -> K) -> IntoIter<Self::Item> {
        self.ordered_by(|a, b| key(a).cmp(&key(b)))
    }

    fn ordered_by_cached_key<K: Ord>(self, key: impl FnMut(&Self::Item) -> K) -> IntoIter<Self::Item> {
        let mut items: Vec<_> = self.collect();
        items.order_by_cached_key(key);
        items.into_iter()
    }
}

impl<I: Iterator> Ordered for I {}

/// Returns the indexes of the items in sorted order.
fn sort_positions(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..count).collect();
    #[expect(clippy::disallowed_methods, reason = "the shared copy")]
    positions.sort_by(|a, b| compare(*a, *b));
    positions
}

/// Moves the items along each cycle of `sources`. A position that has its item becomes its own source.
fn rearrange(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut position = start;
        while sources[position] != start {
            let source = std::mem::replace(&mut sources[position], position);
            swap(position, source);
            position = source;
        }
        sources[position] = position;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn order_is_that_of_the_stable_sort(items: Vec<(u8, u16)>) {
            let key = |item: &(u8, u16)| item.0 % 8;
            let mut expected = items.clone();
            expected.sort_by_key(key);
            prop_assert_eq!(&Vec::from_iter(items.iter().copied().ordered_by_key(key)), &expected);
            prop_assert_eq!(&Vec::from_iter(items.into_iter().ordered_by_cached_key(key)), &expected);
        }
    }
}
