//! Append-only buffers for the changes of a log entry. Sorting once at the end of the entry is
//! cheaper than maintaining an ordered map.

use crate::row::{RowChange, RowKey, RowValue};

/// The ids of modified rows.
#[derive(Default)]
pub(super) struct DirtyIds<T>(Vec<T>);

impl<T: Ord> DirtyIds<T> {
    pub(super) fn insert(&mut self, id: T) {
        if self.0.last() != Some(&id) {
            self.0.push(id);
        }
    }

    /// Returns the distinct ids in ascending order.
    pub(super) fn into_sorted(mut self) -> Vec<T> {
        self.0.sort_unstable();
        self.0.dedup();
        self.0
    }
}

/// Row writes and deletions.
#[derive(Default)]
pub(super) struct PendingRows {
    /// Each row key, with the index of its value in `values`. The values are stored separately
    /// because they are large, and sorting would have to move them.
    keys: Vec<(RowKey, usize)>,
    values: Vec<Option<RowValue>>,
}

impl PendingRows {
    pub(super) fn insert(&mut self, key: RowKey, value: Option<RowValue>) {
        self.keys.push((key, self.values.len()));
        self.values.push(value);
    }

    /// Returns the last change of each row, in key order. The state digest depends on that order.
    pub(super) fn into_changes(mut self) -> Vec<RowChange> {
        self.keys.sort_by(|first, second| first.0.cmp(&second.0));
        let mut changes: Vec<RowChange> = Vec::with_capacity(self.keys.len());
        for (key, position) in self.keys {
            let value = self.values[position].take();
            match changes.last_mut() {
                Some(last) if last.key == key => last.value = value,
                _ => changes.push(RowChange { key, value }),
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn buffers_behave_like_ordered_collections(
            writes in prop::collection::vec((0..20u64, any::<Option<u8>>()), 0..100),
        ) {
            let (mut ids, mut rows) = (DirtyIds::default(), PendingRows::default());
            let mut expected = BTreeMap::new();
            for (id, byte) in writes {
                let value = byte.map(|byte| RowValue::Blob(vec![byte].into()));
                ids.insert(id);
                rows.insert(RowKey::Audit(id), value.clone());
                expected.insert(id, RowChange { key: RowKey::Audit(id), value });
            }
            prop_assert!(ids.into_sorted().iter().eq(expected.keys()));
            prop_assert!(rows.into_changes().iter().eq(expected.values()));
        }
    }
}
