//! An index from each id to its direct dependents.
//!
//! Dependents are looked up very often. A single tree of all edges would cost several cache
//! misses per lookup, so each dependency has its own set, which is found by id.

use crate::collections::{Key, Table};
use std::collections::BTreeSet;
use std::fmt;

/// Number of dependents above which a sorted list becomes a tree. Bounds the number of elements
/// shifted by an insertion or removal.
const MAX_LIST_LEN: usize = 64;

#[derive(Clone)]
pub struct EdgeIndex<K>(Table<K, Dependents<K>>);

/// A nonempty set of ids.
#[derive(Clone)]
enum Dependents<K> {
    One(K),
    List(Vec<K>),
    #[expect(clippy::box_collection, reason = "keeps every slot of the table small")]
    Tree(Box<BTreeSet<K>>),
}

impl<K> Default for EdgeIndex<K> {
    fn default() -> Self {
        EdgeIndex(Table::default())
    }
}

impl<K: Key + Ord> EdgeIndex<K> {
    pub fn insert(&mut self, dependency: K, dependent: K) {
        let Some(dependents) = self.0.get_mut(&dependency) else {
            self.0.insert(dependency, Dependents::One(dependent));
            return;
        };
        match dependents {
            Dependents::One(other) if *other == dependent => {}
            Dependents::One(other) => {
                *dependents = Dependents::List(vec![dependent.min(*other), dependent.max(*other)]);
            }
            Dependents::List(list) => {
                if let Err(position) = list.binary_search(&dependent) {
                    list.insert(position, dependent);
                }
                if list.len() > MAX_LIST_LEN {
                    *dependents = Dependents::Tree(Box::new(list.drain(..).collect()));
                }
            }
            Dependents::Tree(tree) => {
                tree.insert(dependent);
            }
        }
    }

    pub fn remove(&mut self, dependency: K, dependent: K) {
        let was_last = match self.0.get_mut(&dependency) {
            None => false,
            Some(Dependents::One(other)) => *other == dependent,
            Some(Dependents::List(list)) => {
                list.retain(|other| *other != dependent);
                list.is_empty()
            }
            Some(Dependents::Tree(tree)) => tree.remove(&dependent) && tree.is_empty(),
        };
        if was_last {
            self.0.remove(&dependency);
        }
    }

    pub fn has_dependents(&self, dependency: K) -> bool {
        self.0.contains_key(&dependency)
    }

    /// Iterates over the dependents whose ids are at least `first`, in ascending order.
    #[inline]
    pub fn starting_at(&self, dependency: K, first: K) -> impl Iterator<Item = K> {
        let (list, tree): (&[K], _) = match self.0.get(&dependency) {
            None => (&[], Default::default()),
            Some(Dependents::One(id)) => (std::slice::from_ref(id), Default::default()),
            Some(Dependents::List(list)) => (list, Default::default()),
            Some(Dependents::Tree(tree)) => (&[], tree.range(first..)),
        };
        let skipped = list.partition_point(|id| *id < first);
        list[skipped..].iter().chain(tree).copied()
    }

    /// Iterates over all edges as `(dependency, dependent)`, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (K, K)> {
        self.0.keys().flat_map(|dependency| {
            let dependents = self.starting_at(dependency, K::from_number(0));
            dependents.map(move |dependent| (dependency, dependent))
        })
    }
}

// Prints only the edges, so that equal indexes print identically. Whether a set is stored as a list
// or a tree depends on how large it once was.
impl<K: Key + Ord + fmt::Debug> fmt::Debug for EdgeIndex<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::Id;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn index_behaves_like_ordered_set_of_edges(
            edits in prop::collection::vec((prop::bool::weighted(0.9), 0..2u64, 0..120u64), 0..400),
        ) {
            let (mut index, mut expected) = (EdgeIndex::default(), BTreeSet::new());
            let removals = edits.iter().map(|&(_, from, to)| (false, from, to));
            for (inserts, from, to) in edits.iter().copied().chain(removals) {
                let (from, to) = (Id(from), Id(to));
                if inserts {
                    index.insert(from, to);
                    expected.insert((from, to));
                } else {
                    index.remove(from, to);
                    expected.remove(&(from, to));
                }
                prop_assert!(index.iter().eq(expected.iter().copied()));
                let dependents = expected.iter().filter(|edge| edge.0 == from).map(|edge| edge.1);
                prop_assert_eq!(index.has_dependents(from), dependents.clone().count() > 0);
                prop_assert!(index.starting_at(from, to).eq(dependents.filter(|id| *id >= to)));
            }
        }
    }
}
