//! An ordered set of ids that is usually tiny, but can hold every resource of a stack.

use std::collections::{BTreeSet, btree_set};
use std::iter::Chain;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::{fmt, slice};

/// Number of ids above which a sorted list becomes a tree. Bounds the number of ids that an
/// insertion, a removal or a clone copies.
const MAX_LIST_LEN: usize = 64;

/// A set of ids that takes two words. Clones of a large set share their ids until one is modified.
#[derive(Clone)]
pub struct IdSet<K>(Ids<K>);

#[derive(Clone)]
enum Ids<K> {
    List(Box<[K]>),
    Tree(Arc<BTreeSet<K>>),
}

type Iter<'a, K> = Chain<slice::Iter<'a, K>, btree_set::Range<'a, K>>;

impl<K> Default for IdSet<K> {
    fn default() -> Self {
        IdSet(Ids::List(Box::default()))
    }
}

impl<K: Copy + Ord> IdSet<K> {
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Ids::List(list) => list.len(),
            Ids::Tree(tree) => tree.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains(&self, id: &K) -> bool {
        match &self.0 {
            Ids::List(list) => list.binary_search(id).is_ok(),
            Ids::Tree(tree) => tree.contains(id),
        }
    }

    /// Iterates in ascending order.
    #[inline]
    pub fn iter(&self) -> Iter<'_, K> {
        match &self.0 {
            Ids::List(list) => list.iter().chain(btree_set::Range::default()),
            Ids::Tree(tree) => slice::Iter::default().chain(tree.range::<K, _>(..)),
        }
    }

    /// Iterates over the ids within `range`, in ascending order.
    pub fn range(&self, range: RangeInclusive<K>) -> Iter<'_, K> {
        match &self.0 {
            Ids::List(list) => {
                let start = list.partition_point(|id| id < range.start());
                let end = list.partition_point(|id| id <= range.end());
                list[start..end].iter().chain(btree_set::Range::default())
            }
            Ids::Tree(tree) => slice::Iter::default().chain(tree.range(range)),
        }
    }

    /// Iterates over the ids that are not in `other`, in ascending order.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = K> {
        let mut others = other.iter().peekable();
        self.iter().copied().filter(move |id| {
            while others.next_if(|other| *other < id).is_some() {}
            others.peek() != Some(&id)
        })
    }

    /// Returns `false` if the set already contains `id`.
    pub fn insert(&mut self, id: K) -> bool {
        if self.contains(&id) {
            return false;
        }
        match &mut self.0 {
            Ids::List(list) => *self = list.iter().copied().chain([id]).collect(),
            Ids::Tree(tree) => {
                Arc::make_mut(tree).insert(id);
            }
        }
        true
    }

    /// Returns `false` if the set does not contain `id`.
    pub fn remove(&mut self, id: &K) -> bool {
        if !self.contains(id) {
            return false;
        }
        match &mut self.0 {
            Ids::List(list) => *list = list.iter().copied().filter(|other| other != id).collect(),
            Ids::Tree(tree) => {
                Arc::make_mut(tree).remove(id);
            }
        }
        true
    }
}

impl<K: Ord> From<Vec<K>> for IdSet<K> {
    fn from(mut ids: Vec<K>) -> Self {
        ids.sort();
        ids.dedup();
        IdSet(if ids.len() > MAX_LIST_LEN {
            Ids::Tree(Arc::new(ids.into_iter().collect()))
        } else {
            Ids::List(ids.into())
        })
    }
}

impl<K: Ord, const N: usize> From<[K; N]> for IdSet<K> {
    fn from(ids: [K; N]) -> Self {
        Vec::from(ids).into()
    }
}

impl<K: Ord> FromIterator<K> for IdSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(ids: I) -> Self {
        Vec::from_iter(ids).into()
    }
}

impl<'a, K: Copy + Ord> IntoIterator for &'a IdSet<K> {
    type Item = &'a K;
    type IntoIter = Iter<'a, K>;

    #[inline]
    fn into_iter(self) -> Iter<'a, K> {
        self.iter()
    }
}

// Whether a set is a list or a tree depends on how large it once was, so neither comparing nor
// printing may reveal the difference.
impl<K: Copy + Ord> PartialEq for IdSet<K> {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Ids::List(list), Ids::List(other)) => list == other,
            _ => self.len() == other.len() && self.iter().eq(other),
        }
    }
}

impl<K: Copy + Ord> Eq for IdSet<K> {}

impl<K: Copy + Ord + fmt::Debug> fmt::Debug for IdSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn set_behaves_like_btree_set(
            edits in prop::collection::vec((prop::bool::weighted(0.8), 0..150u64), 0..300),
        ) {
            let (mut set, mut expected) = (IdSet::default(), BTreeSet::new());
            let removals = edits.iter().map(|&(_, id)| (false, id));
            for (inserts, id) in edits.iter().copied().chain(removals) {
                let before = set.clone();
                let (changed, should_change) = if inserts {
                    (set.insert(id), expected.insert(id))
                } else {
                    (set.remove(&id), expected.remove(&id))
                };
                prop_assert_eq!((changed, set != before), (should_change, should_change));
                let difference = set.difference(&before).chain(before.difference(&set));
                prop_assert!(difference.eq(changed.then_some(id)));
                prop_assert!(set.iter().eq(&expected));
                prop_assert!(set.range(id..=id + 9).eq(expected.range(id..=id + 9)));
                prop_assert_eq!(&set, &expected.iter().rev().copied().collect::<IdSet<u64>>());
            }
        }
    }
}
