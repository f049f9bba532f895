//! The in-memory state of staged changes that are waiting to be committed or applied.

use crate::{ChangeComparison, DenseMap};
use anneal_model::command::PlanItem;
use anneal_model::id::Text;
use anneal_model::row::{DesiredRow, StageRow, StagedRow};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Debug)]
pub struct Stage {
    pub row: StageRow,
    /// The unapplied resource changes, grouped by database row.
    ///
    /// Changes are numbered consecutively across all rows. A row's key is the number of its first
    /// change, even after that change has been removed.
    rows: BTreeMap<u32, RemainingItems>,
    /// The position of each unapplied resource change, by resource name.
    pub names: DenseMap<Text, u32>,
    /// Number of unapplied changes that add or update a resource, as opposed to removing it.
    sets: u64,
    /// Names of the resources that an unapplied change declares as protected.
    pub protected: BTreeSet<Text>,
    /// Caches how the change affects the stack's resource counts and protected resources. Covers
    /// the parts received so far. Not persisted, and recomputed after a restart.
    pub comparison: Option<ChangeComparison>,
}

/// The unapplied items of one part of a large change. Each part is stored as one row, and its items
/// are applied from front to back.
#[derive(Clone, Debug)]
struct RemainingItems {
    /// The position of `items[0]` within the whole staged change.
    from: u32,
    items: VecDeque<StagedRow>,
}

impl RemainingItems {
    fn get(&self, position: u32) -> Option<&StagedRow> {
        let offset = position.checked_sub(self.from)?;
        self.items.get(offset as usize)
    }

    fn after(&self, position: Option<u32>) -> impl Iterator<Item = (u32, &StagedRow)> {
        let first = position.map_or(self.from, |position| (position + 1).max(self.from));
        let skipped = (first - self.from) as usize;
        (first..).zip(self.items.iter().skip(skipped))
    }
}

impl Stage {
    pub fn new(row: StageRow) -> Stage {
        Stage {
            row,
            rows: BTreeMap::new(),
            names: DenseMap::default(),
            sets: 0,
            protected: BTreeSet::new(),
            comparison: None,
        }
    }

    /// Returns the number of remaining items as `(additions and updates, removals)`.
    pub fn size(&self) -> (u64, u64) {
        (self.sets, self.names.len() as u64 - self.sets)
    }

    /// Merges the resource counts for a newly received part of the change into `self.comparison`.
    ///
    /// If the counts for earlier parts are missing or refer to another revision of the stack,
    /// `self.comparison` becomes `None`. The commit then recomputes the counts from all parts.
    pub fn add_comparison(&mut self, part: ChangeComparison) {
        self.comparison = match self.comparison.take() {
            None if self.row.parts == 1 => Some(part),
            before => before.and_then(|before| before.merge(part)),
        };
    }

    /// Marks the staged change as committed, so that it no longer expires. Also drops `comparison`,
    /// which was needed only to validate the commit.
    pub fn commit(&mut self) {
        self.row.expires_ms = None;
        self.comparison = None;
    }

    /// Returns the item at `position`. Panics if that item has already been removed.
    pub fn item(&self, position: u32) -> &StagedRow {
        let row = self.rows.range(..=position).next_back();
        row.and_then(|(_, remaining)| remaining.get(position))
            .expect("the position refers to a remaining item")
    }

    /// Iterates over the remaining items of the change's plan.
    pub fn plan_items(&self) -> impl Iterator<Item = &PlanItem> {
        let items = self.rows.values().flat_map(|remaining| &remaining.items);
        items.filter_map(|item| item.plan.as_deref())
    }

    /// Iterates over the remaining resource changes after `position`, in the order in which they
    /// are applied.
    pub fn after(&self, position: Option<u32>) -> impl Iterator<Item = (u32, &StagedRow)> {
        let row = position.and_then(|position| self.rows.range(..=position).next_back());
        let from = row.map_or(0, |(first, _)| *first);
        let rows = self.rows.range(from..);
        let items = rows.flat_map(move |(_, remaining)| remaining.after(position));
        items.filter(|(_, item)| item.plan.is_none())
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds the resource changes of one database row, skipping those before position `row.done`.
    /// `first` is the position of `items[0]` within the whole staged change.
    pub fn add(&mut self, first: u32, items: Box<[StagedRow]>) {
        let mut items = VecDeque::from(items.into_vec());
        let done = self.row.done.saturating_sub(first).min(items.len() as u32);
        items.drain(..done as usize);
        if items.is_empty() {
            return;
        }
        let from = first + done;
        for (position, item) in (from..).zip(&items).filter(|(_, item)| item.plan.is_none()) {
            if item.desired.as_ref().is_some_and(DesiredRow::is_protected) {
                self.protected.insert(item.name.clone());
            }
            self.sets += u64::from(item.desired.is_some());
            self.names.insert(item.name.clone(), position);
        }
        self.rows.insert(first, RemainingItems { from, items });
    }

    /// Removes and returns the next resource change.
    ///
    /// If the change was the last in its database row, also returns that row's key.
    pub fn take(&mut self) -> Option<(StagedRow, Option<u32>)> {
        let mut row = self.rows.first_entry()?;
        let remaining = row.get_mut();
        let item = remaining.items.pop_front()?;
        remaining.from += 1;
        self.row.done = remaining.from;
        let finished_row = remaining.items.is_empty().then(|| row.remove_entry().0);
        if item.plan.is_none() {
            self.names.remove(&item.name);
            self.sets -= u64::from(item.desired.is_some());
            self.protected.remove(&item.name);
        }
        Some((item, finished_row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stage(done: u32) -> Stage {
        let mut stage = Stage::new(StageRow {
            parts: 2,
            items: 5,
            done,
            expires_ms: None,
        });
        for (first, names) in [(0, &["a", "b", "c"][..]), (3, &["d", "e"])] {
            let items = names.iter().map(|name| StagedRow {
                name: (*name).into(),
                desired: None,
                plan: None,
            });
            if done < first + names.len() as u32 {
                stage.add(first, items.collect());
            }
        }
        stage
    }

    fn after(stage: &Stage, position: Option<u32>) -> Vec<(u32, &str)> {
        let items = stage.after(position);
        items
            .map(|(position, item)| (position, &*item.name))
            .collect()
    }

    #[test]
    fn take_returns_items_in_order_and_reports_emptied_rows() {
        let mut stage = stage(0);
        let taken = std::iter::from_fn(|| {
            let (item, finished_row) = stage.take()?;
            Some((item.name.to_string(), finished_row))
        });
        let taken: Vec<_> = taken.collect();
        let expected = [
            ("a", None),
            ("b", None),
            ("c", Some(0)),
            ("d", None),
            ("e", Some(3)),
        ];
        let expected = expected.map(|(name, finished_row)| (name.to_owned(), finished_row));
        assert_eq!(taken, expected);
        assert!(stage.is_empty() && stage.names.is_empty());
    }

    #[test]
    fn remaining_items_are_found_by_position_after_restart() {
        let mut taken = stage(0);
        for done in 0..5 {
            let loaded = stage(done);
            let all = [(0, "a"), (1, "b"), (2, "c"), (3, "d"), (4, "e")];
            for stage in [&taken, &loaded] {
                assert_eq!(after(stage, None), all[done as usize..]);
                for (position, name) in &all[done as usize..] {
                    assert_eq!(&*stage.item(*position).name, *name);
                    let remaining = &all[*position as usize + 1..];
                    assert_eq!(after(stage, Some(*position)), remaining);
                }
                assert_eq!(stage.names.len(), 5 - done as usize);
            }
            taken.take();
        }
    }
}
