//! A hash table for lookup only: it has no iteration, so hash order cannot leak into the output. No
//! other module of this crate uses hash tables.

use std::borrow::Borrow;
use std::collections::hash_map::{Entry, HashMap};
use std::hash::Hash;

/// A `HashMap` that cannot be iterated, so that its random order cannot affect the compiler's
/// output.
#[derive(Debug)]
pub struct LookupTable<K, V>(HashMap<K, V>);

impl<K: Eq + Hash, V> LookupTable<K, V> {
    pub fn with_capacity(capacity: usize) -> Self {
        Self(HashMap::with_capacity(capacity))
    }

    /// Inserts the value unless the key is present. Returns whether the key was new.
    pub fn insert_new(&mut self, key: K, value: V) -> bool {
        match self.0.entry(key) {
            Entry::Occupied(_) => false,
            Entry::Vacant(vacant) => {
                vacant.insert(value);
                true
            }
        }
    }

    /// Returns the value for `key`, inserting the default if the key is absent.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.0.entry(key).or_default()
    }

    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }
}

impl<K: Eq + Hash, V> FromIterator<(K, V)> for LookupTable<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self(HashMap::from_iter(pairs))
    }
}
