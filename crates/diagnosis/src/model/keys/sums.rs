//! Sums by name in limited memory. A cluster can have millions of keys, and only the largest sums matter.

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;

use itertools::Itertools;

use super::group::{KeyGroup, MAX_PATH, prefixes};
use crate::model::Ordered;

/// A value that is summed by group, such as a count or a size. Sums saturate.
pub trait Summable: Clone + Default {
    /// Whether a sum grows in small steps over a long time. A new name then needs time to overtake old ones.
    const GROWS_OVER_TIME: bool = false;

    fn add(&mut self, other: &Self);

    #[must_use]
    fn without(self, part: &Self) -> Self;

    /// Decides the order of rows, and which sums are kept.
    fn weight(&self) -> u64;
}

impl Summable for u64 {
    fn add(&mut self, other: &Self) {
        *self = self.saturating_add(*other);
    }

    fn without(self, part: &Self) -> Self {
        self.saturating_sub(*part)
    }

    fn weight(&self) -> u64 {
        *self
    }
}

/// Returns 0.0 if `whole` is 0.
#[allow(clippy::cast_precision_loss)] // for thresholds and percentages
pub fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// Sums by name, of which the smaller half is dropped when they are too many.
/// So a sum is never too high, and a large one is nearly exact.
#[derive(Clone, Debug)]
pub struct LargestSums<K, T> {
    /// Each sum is stored with the value that `dropped_weight` had when its name was inserted.
    sums: HashMap<K, (T, u64)>,
    /// A new name can have had at most this weight, as in the Space-Saving algorithm.
    /// It only decides which names stay.
    dropped_weight: u64,
    capacity: usize,
    is_exact: bool,
}

impl<K: Hash + Eq + Clone, T: Summable> LargestSums<K, T> {
    /// Keeps at most `capacity` names.
    pub fn new(capacity: usize) -> Self {
        Self { sums: HashMap::new(), dropped_weight: 0, capacity, is_exact: true }
    }

    /// Adds to the sum of `name`. A new name can displace others.
    pub fn add<Q>(&mut self, name: &Q, value: &T)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        if let Some((sum, _)) = self.sums.get_mut(name) {
            return sum.add(value);
        }
        if self.sums.len() >= self.capacity {
            let rank = |(sum, earlier): &(T, u64)| sum.weight().saturating_add(*earlier);
            let mut largest = self.sums.drain().sorted_unstable_by_key(|(_, entry)| Reverse(rank(entry)));
            self.sums.extend(largest.by_ref().take(self.capacity / 2));
            if T::GROWS_OVER_TIME {
                self.dropped_weight = largest.next().map_or(0, |(_, entry)| rank(&entry));
            }
            self.is_exact = false;
        }
        self.sums.insert(name.to_owned(), (value.clone(), self.dropped_weight));
    }

    pub fn append(&mut self, other: &Self) {
        self.is_exact &= other.is_exact;
        for (name, (sum, _)) in &other.sums {
            self.add(name, sum);
        }
    }

    /// The largest sum comes first.
    pub fn into_sorted(self) -> std::vec::IntoIter<(K, T)>
    where
        K: Ord,
    {
        self.sums
            .into_iter()
            .map(|(name, (sum, _))| (name, sum))
            .ordered_by(|a, b| (b.1.weight(), &a.0).cmp(&(a.1.weight(), &b.0)))
    }
}

/// Resources, longer prefixes and keys have separate limits, so that many keys or namespaces do not displace
/// a resource.
#[derive(Clone, Debug)]
pub struct GroupSums<T> {
    pub total: T,
    resources: LargestSums<Vec<u8>, T>,
    prefixes: LargestSums<Vec<u8>, T>,
    keys: LargestSums<Vec<u8>, T>,
}

impl<T: Summable> GroupSums<T> {
    /// `max_prefixes` applies to the resources, and again to the longer prefixes.
    pub fn new(max_prefixes: usize, max_keys: usize) -> Self {
        let [resources, prefixes, keys] = [max_prefixes, max_prefixes, max_keys].map(LargestSums::new);
        Self { total: T::default(), resources, prefixes, keys }
    }

    /// Adds to the total, and to each group that contains the key.
    pub fn add(&mut self, key: &[u8], value: &T) {
        self.total.add(value);
        for (depth, prefix) in prefixes(&key[..key.len().min(MAX_PATH)]).enumerate() {
            let sums = if depth == 0 { &mut self.resources } else { &mut self.prefixes };
            sums.add(prefix, value);
        }

        if key.len() <= MAX_PATH {
            self.keys.add(key, value);
        }
    }

    pub fn append(&mut self, other: &Self) {
        self.total.add(&other.total);
        self.resources.append(&other.resources);
        self.prefixes.append(&other.prefixes);
        self.keys.append(&other.keys);
    }

    /// Returns whether no resource or prefix was dropped, so that their sums are exact.
    pub const fn has_all_prefixes(&self) -> bool {
        self.resources.is_exact && self.prefixes.is_exact
    }

    /// Returns whether no key was dropped for lack of capacity.
    pub const fn has_all_keys(&self) -> bool {
        self.keys.is_exact
    }

    /// Returns resources, longer prefixes, then keys; of each kind the largest first.
    pub fn into_groups(self) -> Vec<(KeyGroup, T)> {
        let prefixes = self.resources.into_sorted().chain(self.prefixes.into_sorted());
        let keys = self.keys.into_sorted().map(|(path, sum)| (KeyGroup::key(path), sum));
        prefixes.map(|(path, sum)| (KeyGroup::prefix(path), sum)).chain(keys).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::keys::WriteCounts;

    #[test]
    fn late_hot_key_is_found_among_many_others_in_limited_memory() {
        let mut sums = GroupSums::new(100, 100);
        let writes = |updates| WriteCounts { updates, ..WriteCounts::default() };
        for i in 0..60 {
            sums.add(format!("/registry/leases/a/{i}").as_bytes(), &writes(30));
        }
        sums.add(b"/registry/secrets/a/b", &writes(1));
        for i in 0..20_000 {
            sums.add(format!("/registry/events/ns-{i}/e").as_bytes(), &writes(1));
            if i >= 10_000 && i % 10 == 0 {
                sums.add(b"/registry/pods/shop/hot", &writes(1));
            }
        }
        assert_eq!(sums.total.updates, 22_801);
        assert!(!sums.has_all_prefixes());
        let groups = sums.into_groups();
        assert!(groups.len() <= 204, "{}", groups.len());
        assert!(groups.contains(&(KeyGroup::prefix("/registry/secrets/"), writes(1))));
        let (hottest, count) = groups.iter().find(|(group, _)| !group.is_prefix).unwrap();
        assert_eq!(hottest.label(), "pods/shop/hot");
        assert!((999..=1_000).contains(&count.updates), "{count:?}");
    }
}
