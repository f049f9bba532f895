//! A paged map for sequentially allocated ids that are never reused. Adjacent ids are adjacent in
//! memory, and a lookup takes nearly constant time.
//!
//! A hash map would have nondeterministic iteration order, and a single vector would grow without
//! bound. A page is freed when its last id is removed.

mod directory;

use directory::Directory;

/// Maximum size of a page in bytes, chosen so that allocators waste no space.
const PAGE_BYTES: usize = 16 << 10;

/// A sequentially allocated id.
pub trait Key: Copy {
    fn number(self) -> u64;
    fn from_number(number: u64) -> Self;
}

#[derive(Clone, Debug)]
pub struct Table<K, V> {
    pages: Directory<Page<V>>,
    ids: std::marker::PhantomData<K>,
}

#[derive(Clone, Debug)]
struct Page<V> {
    slots: Box<[Option<V>]>,
    used: usize,
}

impl<V> Page<V> {
    /// Number of ids per page.
    const IDS: usize = PAGE_BYTES / size_of::<Option<V>>();

    fn new() -> Page<V> {
        const { assert!(Self::IDS > 0, "a page holds at least one") }
        Page {
            slots: std::iter::repeat_with(|| None).take(Self::IDS).collect(),
            used: 0,
        }
    }

    /// Returns the page number and the slot index for an id.
    fn locate<K: Key>(id: K) -> (u64, usize) {
        let (number, ids) = (id.number(), Self::IDS as u64);
        (number / ids, (number % ids) as usize)
    }

    fn id_at<K: Key>(page: u64, slot: usize) -> K {
        K::from_number(page * Self::IDS as u64 + slot as u64)
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Table {
            pages: Directory::default(),
            ids: std::marker::PhantomData,
        }
    }
}

impl<K: Key, V> Table<K, V> {
    #[inline]
    pub fn get(&self, id: &K) -> Option<&V> {
        let (page, slot) = Page::<V>::locate(*id);
        self.pages.get(page)?.slots[slot].as_ref()
    }

    #[inline]
    pub fn get_mut(&mut self, id: &K) -> Option<&mut V> {
        let (page, slot) = Page::<V>::locate(*id);
        self.pages.get_mut(page)?.slots[slot].as_mut()
    }

    pub fn contains_key(&self, id: &K) -> bool {
        self.get(id).is_some()
    }

    /// Inserts a value and returns the previous value, if any.
    pub fn insert(&mut self, id: K, value: V) -> Option<V> {
        let (page, slot) = Page::<V>::locate(id);
        let page = self.pages.get_or_insert_with(page, Page::new);
        let before = page.slots[slot].replace(value);
        page.used += usize::from(before.is_none());
        before
    }

    pub fn remove(&mut self, id: &K) -> Option<V> {
        let (number, slot) = Page::<V>::locate(*id);
        let page = self.pages.get_mut(number)?;
        let before = page.slots[slot].take()?;
        page.used -= 1;
        if page.used == 0 {
            self.pages.remove(number);
        }
        Some(before)
    }

    /// Iterates over the entries in id order.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.pages.iter().flat_map(|(page, content)| {
            let slots = content.slots.iter().enumerate();
            slots.filter_map(move |(slot, value)| {
                Some((Page::<V>::id_at(page, slot), value.as_ref()?))
            })
        })
    }

    /// Iterates mutably over the entries in id order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.pages.iter_mut().flat_map(|(page, content)| {
            let slots = content.slots.iter_mut().enumerate();
            slots.filter_map(move |(slot, value)| {
                Some((Page::<V>::id_at(page, slot), value.as_mut()?))
            })
        })
    }

    /// Iterates over the ids in ascending order.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.iter().map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::Id;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// A value large enough that a page holds only a few entries.
    type Wide = [u8; 255];

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u64, Wide),
        Remove(u64),
        Change(u64, Wide),
    }

    fn step() -> impl Strategy<Value = Step> {
        // Ids that span four adjacent pages and a distant page.
        let id = prop_oneof![0..200u64, (1u64 << 40)..(1u64 << 40) + 3];
        (id, any::<u8>(), 0..3u8).prop_map(|(id, value, kind)| match kind {
            0 => Step::Insert(id, [value; 255]),
            1 => Step::Remove(id),
            _ => Step::Change(id, [value; 255]),
        })
    }

    proptest! {
        #[test]
        fn table_behaves_like_btree_map(steps in prop::collection::vec(step(), 0..300)) {
            let mut table = Table::<Id, Wide>::default();
            let mut map = BTreeMap::new();
            for step in steps {
                match step {
                    Step::Insert(id, value) => {
                        let before = table.insert(Id(id), value);
                        prop_assert_eq!(before, map.insert(Id(id), value));
                    }
                    Step::Remove(id) => {
                        let before = table.remove(&Id(id));
                        prop_assert_eq!(before, map.remove(&Id(id)));
                    }
                    Step::Change(id, value) => {
                        let actual = table.get_mut(&Id(id)).map(|stored| *stored = value);
                        let expected = map.get_mut(&Id(id)).map(|stored| *stored = value);
                        prop_assert_eq!(actual, expected);
                    }
                }
            }
            let all: Vec<_> = table.iter().map(|(id, value)| (id, *value)).collect();
            let expected: Vec<_> = map.iter().map(|(id, value)| (*id, *value)).collect();
            prop_assert_eq!(&all, &expected);
            let all: Vec<_> = table.iter_mut().map(|(id, value)| (id, *value)).collect();
            prop_assert_eq!(&all, &expected);
            prop_assert!(table.keys().eq(map.keys().copied()));
            prop_assert!(map.keys().all(|id| table.contains_key(id)));
            let pages: std::collections::BTreeSet<u64> =
                map.keys().map(|id| Page::<Wide>::locate(*id).0).collect();
            prop_assert!(table.pages.iter().map(|(page, _)| page).eq(pages), "an empty page is kept");
        }
    }
}
