//! Resolves the duplicate keys of a completed mapping. As in Heat, the last value wins.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anneal_definition::lookup::LookupTable;

use super::{MAX_KEYS_FOR_LINEAR_SCAN, OpenCollection, TreeBuilder};
use crate::tree::{NodeRef, SyntaxError};

impl<'l> TreeBuilder<'l> {
    /// Checks the map that just ended for duplicate keys.
    pub(super) fn check_keys(&mut self, open: &OpenCollection) -> Result<(), SyntaxError> {
        let map = NodeRef {
            tree: &self.tree,
            index: open.index as u32,
        };
        let Some(entries) = map.entries() else {
            return Ok(());
        };
        let mut duplicates = Vec::new();
        if map.len() <= MAX_KEYS_FOR_LINEAR_SCAN {
            let mut seen = [("", 0); MAX_KEYS_FOR_LINEAR_SCAN];
            for (count, entry) in entries.enumerate() {
                let (name, key) = (entry.name(), entry.key.index());
                let first = seen[..count].iter().find(|(seen, _)| *seen == name);
                duplicates.extend(first.map(|(_, first)| (*first, key)));
                seen[count] = (name, key);
            }
        } else {
            let mut seen = LookupTable::with_capacity(map.len());
            for entry in entries {
                let (name, key) = (entry.name(), entry.key.index());
                if !seen.insert_new(name, key) {
                    duplicates.extend(seen.get(name).map(|first| (*first, key)));
                }
            }
        }
        if duplicates.is_empty() {
            return Ok(());
        }
        self.warn_about_duplicates(&duplicates);
        self.remove_duplicates(open, &duplicates)
    }

    /// Reports duplicate keys, given as the node indices of the first and a later occurrence.
    fn warn_about_duplicates(&mut self, duplicates: &[(u32, u32)]) {
        let mut latest = BTreeMap::new();
        for (first, later) in duplicates {
            let earlier = latest.insert(*first, *later).unwrap_or(*first);
            let node = |index: u32| NodeRef {
                tree: &self.tree,
                index,
            };
            let (name, position) = (node(*later).raw_text(), node(*later).position());
            let message = if node(later + 1).content_eq(node(earlier + 1)) {
                format!("duplicate key {name:?} with the same value; remove one of the entries")
            } else {
                format!(
                    "duplicate key {name:?}; the earlier value on line {} is ignored",
                    node(earlier).position().line
                )
            };
            self.add_warning(position, message);
        }
    }

    /// Moves the last entry for each duplicate key to the position of the first entry, as a Python
    /// dictionary does, and removes the other entries.
    fn remove_duplicates(
        &mut self,
        open: &OpenCollection,
        duplicates: &[(u32, u32)],
    ) -> Result<(), SyntaxError> {
        self.detach_anchors(open)?;
        let last: BTreeMap<u32, u32> = duplicates.iter().copied().collect();
        let later: BTreeSet<u32> = duplicates.iter().map(|(_, later)| *later).collect();
        let node = |index: u32| NodeRef {
            tree: &self.tree,
            index,
        };
        let start = open.index + 1;
        let keys = node(open.index as u32).entries().into_iter().flatten();
        let retained: Vec<Range<usize>> = keys
            .map(|entry| entry.key.index())
            .filter(|key| !later.contains(key))
            .map(|key| last.get(&key).copied().unwrap_or(key))
            .map(|key| key as usize - start..(key + 1 + node(key + 1).span()) as usize - start)
            .collect();
        let content = self.tree.nodes.split_off(start);
        let count = retained.len() as u32;
        for range in retained {
            self.tree.nodes.extend_from_slice(&content[range]);
        }
        self.seal(open.index, count);
        Ok(())
    }
}
