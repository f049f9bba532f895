//! An ordered map for indexes that have an entry per resource.
//!
//! The nodes of a `BTreeMap` have a fixed size, and stay half empty when keys arrive in order. This
//! map stores its entries in short sorted vectors that are sized to fit.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// The size at which a run (one sorted vector of the map) is split in two. This bounds the number
/// of entries that an insertion must shift.
const MAX_RUN_ENTRIES: usize = 64;

/// The number of entries by which a full vector grows. Doubling the capacity, as `Vec` does by
/// default, would waste as much memory as the `BTreeMap` that this type replaces.
const GROWTH_ENTRIES: usize = 8;

/// A short vector that holds a contiguous key range of the map, sorted by key.
type Run<K, V> = Vec<(K, V)>;

#[derive(Clone)]
pub struct DenseMap<K, V> {
    /// The map's entries, split into nonempty sorted vectors (runs). Each run is indexed by an
    /// upper bound on its keys. Removing entries does not lower that bound.
    runs: BTreeMap<K, Run<K, V>>,
    /// The entries whose keys are greater than every key in `runs`, in sorted order.
    tail: Run<K, V>,
    len: usize,
}

impl<K, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        DenseMap {
            runs: BTreeMap::new(),
            tail: Vec::new(),
            len: 0,
        }
    }
}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(run: &[(K, V)], key: &Q) -> Result<usize, usize> {
    run.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

impl<K: Ord + Clone, V> DenseMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.run_from(key)?[0].1)
    }

    /// Finds the sorted vector (run) that contains `key`, and returns its entries from `key`
    /// onwards.
    fn run_from<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&[(K, V)]>
    where
        K: Borrow<Q>,
    {
        let found = self.runs.range((Included(key), Unbounded)).next();
        let run = found.map_or(&self.tail, |(_, run)| run);
        Some(&run[search(run, key).ok()?..])
    }

    pub fn cursor(&self) -> Cursor<'_, K, V> {
        Cursor {
            map: self,
            following: &[],
        }
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Inserts a value and returns the previous value, if any.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let found = self.runs.range_mut(&key..).next();
        let run = found.map_or(&mut self.tail, |(_, run)| run);
        let position = match search(run, &key) {
            Ok(position) => return Some(std::mem::replace(&mut run[position].1, value)),
            Err(position) => position,
        };
        if run.len() == run.capacity() {
            run.reserve_exact(GROWTH_ENTRIES);
        }
        run.insert(position, (key, value));
        self.len += 1;
        if run.len() == MAX_RUN_ENTRIES {
            let lower: Run<K, V> = run.drain(..MAX_RUN_ENTRIES / 2).collect();
            run.shrink_to_fit();
            self.runs.insert(lower[lower.len() - 1].0.clone(), lower);
        }
        None
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (bound, run) = self.runs.range_mut(key..).next().unzip();
        let run = run.unwrap_or(&mut self.tail);
        let (_, value) = run.remove(search(run, key).ok()?);
        self.len -= 1;
        if run.len() <= run.capacity() / 4 {
            run.shrink_to_fit();
        }
        if let Some(bound) = bound.filter(|_| run.is_empty()).cloned() {
            self.runs.remove(&bound);
        }
        Some(value)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        self.len = self.len.checked_sub(1)?;
        let Some(mut run) = self.runs.first_entry() else {
            return Some(self.tail.remove(0));
        };
        let first = run.get_mut().remove(0);
        if run.get().is_empty() {
            run.remove();
        }
        Some(first)
    }

    /// Iterates over the entries from `start` on, in key order.
    pub fn iter_from<'a, Q: Ord + ?Sized>(
        &'a self,
        start: Bound<&Q>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let bounded = self.runs.range((start, Unbounded)).map(|(_, run)| run);
        let mut runs = bounded.chain([&self.tail]);
        let first = runs.next().expect("the tail is always present");
        let skipped = first.partition_point(|(key, _)| match start {
            Included(start) => key.borrow() < start,
            Excluded(start) => key.borrow() <= start,
            Unbounded => false,
        });
        let entries = first[skipped..].iter().chain(runs.flatten());
        entries.map(|(key, value)| (key, value))
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter_from::<K>(Unbounded).map(|(_, value)| value)
    }
}

/// Speeds up a series of lookups by remembering the position of the previous match.
///
/// Keys may come in any order. A key that closely follows the previous key is found without a tree
/// search, which is typical for the members of a group.
pub struct Cursor<'m, K, V> {
    map: &'m DenseMap<K, V>,
    /// The entries just after the previous lookup's result. `get` searches this slice before the
    /// whole map.
    following: &'m [(K, V)],
}

impl<'m, K: Ord + Clone, V> Cursor<'m, K, V> {
    pub fn get(&mut self, key: &K) -> Option<&'m V> {
        let found = self.nearby(key).or_else(|| self.map.run_from(key))?;
        self.following = &found[1..];
        Some(&found[0].1)
    }

    fn nearby(&self, key: &K) -> Option<&'m [(K, V)]> {
        if self.following.last()?.0 < *key {
            return None;
        }
        let at = self.following.iter().position(|(other, _)| other >= key)?;
        (self.following[at].0 == *key).then(|| &self.following[at..])
    }
}

// Prints only the entries, so that equal maps print identically. How the entries are divided into
// vectors depends on the order of insertion.
impl<K: Ord + Clone + fmt::Debug, V: fmt::Debug> fmt::Debug for DenseMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.iter_from::<K>(Unbounded);
        f.debug_map().entries(entries).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        // Each step acts on a whole range of keys, so that the map's internal vectors fill up and
        // split, or become empty.
        #[test]
        fn dense_map_behaves_like_btree_map(
            steps in prop::collection::vec((0..4u8, 0..400u32, 0..150u32, 1..3usize), 0..20),
        ) {
            let (mut dense, mut tree) = (DenseMap::default(), BTreeMap::new());
            for (value, (kind, first, span, stride)) in steps.into_iter().enumerate() {
                for key in (first..first + span).step_by(stride) {
                    prop_assert_eq!(dense.get(&key), tree.get(&key));
                    for start in [Included(&key), Excluded(&key)] {
                        let expected = tree.range((start, Unbounded)).take(2);
                        prop_assert!(dense.iter_from(start).take(2).eq(expected));
                    }
                    match kind {
                        0 => prop_assert_eq!(dense.remove(&key), tree.remove(&key)),
                        1 => prop_assert_eq!(dense.pop_first(), tree.pop_first()),
                        _ => prop_assert_eq!(dense.insert(key, value), tree.insert(key, value)),
                    }
                }
                let mut cursor = dense.cursor();
                for key in (0..550).step_by(stride).chain([first, first, span]) {
                    prop_assert_eq!(cursor.get(&key), tree.get(&key));
                }
                prop_assert_eq!(dense.len(), tree.len());
                prop_assert!(dense.iter_from(Unbounded).eq(&tree));
                prop_assert!(dense.runs.values().all(|run| !run.is_empty()));
            }
        }
    }

    #[test]
    fn little_capacity_is_unused_in_any_insertion_order() {
        // Multiplying by these factors, with wrapping, inserts the keys in ascending, descending
        // and pseudorandom order.
        for factor in [1, u64::MAX, 0x9e37_79b9_7f4a_7c15] {
            let mut map = DenseMap::default();
            for number in 0..10_000u64 {
                map.insert(number.wrapping_mul(factor), ());
            }
            let runs = || map.runs.values().chain([&map.tail]);
            assert!(runs().all(|run| run.len() < MAX_RUN_ENTRIES));
            assert!(runs().map(Vec::capacity).sum::<usize>() < 11_500);
        }
    }
}
