//! Checks the keys of a completed mapping, and reports and removes duplicates.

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
        self.report_duplicate_keys(open, &duplicates)
    }

    /// Reports duplicate keys, given as the node indices of the first and a later occurrence.
    ///
    /// A duplicate with an identical value is removed with a warning. A conflicting duplicate is an
    /// error, but stays in the tree so that other problems can still be found.
    fn report_duplicate_keys(
        &mut self,
        open: &OpenCollection,
        duplicates: &[(u32, u32)],
    ) -> Result<(), SyntaxError> {
        let mut redundant = Vec::new();
        for (first, later) in duplicates {
            let node = |index: u32| NodeRef {
                tree: &self.tree,
                index,
            };
            let (first, key) = (node(*first), node(*later));
            let (line, position) = (first.position().line, key.position());
            let mut message = format!("duplicate key {:?}", key.raw_text());
            let value = node(later + 1);
            if value.content_eq(node(first.index() + 1)) {
                let end = value.index() + value.span();
                redundant.push(*later as usize..end as usize);
                message.push_str(" with the same value; remove one of the entries");
                self.add_warning(position, message);
            } else {
                if line != position.line {
                    message.push_str(&format!("; first defined on line {line}"));
                }
                self.add_error(position, message);
            }
        }
        self.remove_entries(open, &redundant)
    }

    /// Removes entries from the map that just ended. The node ranges must be in ascending order.
    fn remove_entries(
        &mut self,
        open: &OpenCollection,
        entries: &[Range<usize>],
    ) -> Result<(), SyntaxError> {
        let Some(start) = entries.first().map(|first| first.start) else {
            return Ok(());
        };
        self.detach_anchors(open)?;
        let rest = self.tree.nodes.split_off(start);
        let mut from = 0;
        for removed in entries {
            let retained = &rest[from..removed.start - start];
            self.tree.nodes.extend_from_slice(retained);
            from = removed.end - start;
        }
        self.tree.nodes.extend_from_slice(&rest[from..]);
        let children = self.tree.nodes[open.index].first;
        self.seal(open.index, children - entries.len() as u32);
        Ok(())
    }
}
