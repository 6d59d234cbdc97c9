//! Counts the keys that exist after their last change, in about 10 bytes for each key.
//! A hash map needs up to 58 while it grows.

use std::hash::{BuildHasher, RandomState};

use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};

/// Sorting a list needs as much memory again, so there are several.
const LISTS: usize = 16;
const MIN_GROWTH: usize = 1_024;

const EXISTS: u64 = 1;
const HAS_NO_LEASE: u64 = 2;
const FLAGS: u64 = EXISTS | HAS_NO_LEASE;

/// Returns the hash of the key, with its state after the change in the last two bits.
pub(super) fn encode_change(hasher: &RandomState, revision: RevisionKey, kv: &KeyValue<'_>) -> u64 {
    let hash = hasher.hash_one(kv.key) & !FLAGS;
    if revision.tombstone {
        hash
    } else if kv.lease != 0 || kv.key.is_empty() {
        // The record of `--bump-revision` has no key. etcdutl counts it, but no client can delete it.
        hash | EXISTS
    } else {
        hash | EXISTS | HAS_NO_LEASE
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct LiveKeyCount {
    pub(super) all: u64,
    pub(super) without_lease: u64,
}

/// Changes from [`encode_change`]. Of the changes of one key, the last one counts.
#[derive(Default)]
pub(crate) struct LiveKeys([Vec<u64>; LISTS]);

impl LiveKeys {
    pub(crate) fn insert(&mut self, change: u64) {
        let list = &mut self.0[usize::from(change.to_be_bytes()[0]) % LISTS];
        if list.len() == list.capacity() {
            keep_last_changes(list);
            list.reserve_exact(MIN_GROWTH.max(list.len() / 4));
        }
        list.push(change);
    }

    pub(crate) fn append(&mut self, later: Self) {
        for entry in later.0.into_iter().flatten() {
            self.insert(entry);
        }
    }

    pub(super) fn count(mut self) -> LiveKeyCount {
        self.0.iter_mut().for_each(keep_last_changes);
        LiveKeyCount { all: self.count_with(EXISTS), without_lease: self.count_with(HAS_NO_LEASE) }
    }

    fn count_with(&self, flag: u64) -> u64 {
        self.0.iter().flatten().filter(|change| *change & flag != 0).count() as u64
    }
}

fn keep_last_changes(list: &mut Vec<u64>) {
    // The sort is stable, so the changes of a key stay in their order.
    #[expect(clippy::disallowed_methods, reason = "the list can have millions of items")]
    list.sort_by_key(|entry| entry & !FLAGS);
    list.dedup_by(|later, kept| {
        let is_same_key = *later & !FLAGS == *kept & !FLAGS;
        if is_same_key {
            *kept = *later;
        }
        is_same_key
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_change_counts_and_a_key_needs_ten_bytes() {
        let mut all = LiveKeys::default();
        for divisor in [2, 1, 5] {
            let mut part = LiveKeys::default();
            for key in 0..100_000_u64 {
                part.insert(key.wrapping_mul(0x9e37_79b9_7f4a_7c15) << 2 | u64::from(key % divisor == 0));
            }
            all.append(part);
        }
        assert!(all.0.iter().map(|list| list.capacity() * 8).sum::<usize>() <= 1_000_000);
        assert_eq!(all.count().all, 20_000);
    }
}
