//! A compact hash table that finds a template's resources by name.

use anneal_definition::excerpt::SourceEntry;

use crate::compile::blocks::digest::Seed;

const VACANT: u32 = u32::MAX;

/// Maps resource names to their indices in a template, using linear probing. With a million names,
/// a `LookupTable` takes three times the memory, and its cache misses dominate the time to
/// submit a small change.
pub(super) struct NameTable {
    seed: Seed,
    /// The hash and the index of each entry. At least half of the slots are [`VACANT`].
    slots: Vec<(u32, u32)>,
    pub(super) has_duplicates: bool,
}

impl NameTable {
    pub(super) fn new(
        entries: &[SourceEntry<'_>],
        indices: impl Iterator<Item = usize>,
        seed: Seed,
    ) -> Self {
        // Hash all names before inserting any. With no hashing between insertions, the CPU can
        // fetch several table slots from memory in parallel.
        let hashed = indices.map(|at| (seed.hash(entries[at].name) as u32, at as u32));
        let hashed = Vec::from_iter(hashed);
        let mut table = Self {
            seed,
            slots: vec![(0, VACANT); (2 * hashed.len()).next_power_of_two()],
            has_duplicates: false,
        };
        for (hash, index) in hashed {
            let slot = table.slot(entries, hash, entries[index as usize].name);
            table.has_duplicates |= table.slots[slot].1 != VACANT;
            table.slots[slot] = (hash, index);
        }
        table
    }

    /// Looks up a name among the entries from which the table was built.
    pub(super) fn get(&self, entries: &[SourceEntry<'_>], name: &str) -> Option<u32> {
        let slot = self.slot(entries, self.seed.hash(name) as u32, name);
        Some(self.slots[slot].1).filter(|index| *index != VACANT)
    }

    /// Returns the slot that holds `name`, or the vacant slot for `name`.
    fn slot(&self, entries: &[SourceEntry<'_>], hash: u32, name: &str) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = hash as usize & mask;
        loop {
            let (found, index) = self.slots[slot];
            if index == VACANT || (found == hash && entries[index as usize].name == name) {
                return slot;
            }
            slot = (slot + 1) & mask;
        }
    }
}
