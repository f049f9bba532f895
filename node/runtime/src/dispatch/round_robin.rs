//! Deficit round-robin scheduling across stacks that have ready work.
//!
//! The scheduler only counts items and knows nothing about resources or engines. A stack with a
//! million resources and a stack with ten get the same number of items per round, so the small
//! stack waits for at most one round.

use std::collections::BTreeMap;
use std::ops::Bound;

/// Number of items that each stack may take per round. Small enough that a round over a few stacks
/// fits into one batch.
pub const QUANTUM_ITEMS: i64 = 64;

/// Round-robin state. `K` identifies a stack.
#[derive(Debug)]
pub struct RoundRobin<K> {
    cursor: Option<K>,
    /// How many work items each stack was assigned beyond its quota. The excess is deducted from
    /// its later turns. A stack can exceed its quota because a chain of dependent actions is
    /// assigned as a whole. Stacks without an excess have no entry.
    deficits: BTreeMap<K, i64>,
}

impl<K> Default for RoundRobin<K> {
    fn default() -> Self {
        Self {
            cursor: None,
            deficits: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Copy> RoundRobin<K> {
    /// Returns the next stack to serve, and how many work items it may be assigned.
    ///
    /// `next_ready` receives a lower bound on the stack id, and must return the first stack in that
    /// range with ready work.
    ///
    /// A stack that exceeded its allowance in an earlier turn gets fewer items. These deficits are
    /// reset when no stack is ready.
    pub fn next(&mut self, mut next_ready: impl FnMut(Bound<K>) -> Option<K>) -> Option<(K, i64)> {
        loop {
            let beyond = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
            let key = match next_ready(beyond).or_else(|| next_ready(Bound::Unbounded)) {
                Some(key) => key,
                None => {
                    self.deficits.clear();
                    return None;
                }
            };
            self.cursor = Some(key);
            let credit = QUANTUM_ITEMS - self.deficits.remove(&key).unwrap_or(0);
            if credit > 0 {
                return Some((key, credit));
            }
            self.deficits.insert(key, -credit);
        }
    }

    /// Returns how many work items a stack may be assigned in an extra turn outside the round-robin
    /// order. Does not advance the round-robin position.
    pub fn out_of_turn(&mut self, key: K) -> i64 {
        let deficit = self.deficits.remove(&key).unwrap_or(0);
        (QUANTUM_ITEMS - deficit).max(1)
    }

    /// Records that a stack was assigned `items` work items, against an allowance of `credit`. Any
    /// excess is deducted from the stack's later turns.
    pub fn charge(&mut self, key: K, credit: i64, items: i64) {
        if items > credit {
            self.deficits.insert(key, items - credit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn next(turns: &mut RoundRobin<u32>, ready: &BTreeSet<u32>) -> Option<(u32, i64)> {
        turns.next(|beyond| ready.range((beyond, Bound::Unbounded)).next().copied())
    }

    #[test]
    fn each_ready_stack_gets_one_turn_per_round() {
        let ready = BTreeSet::from([1, 2, 3]);
        let mut turns = RoundRobin::default();
        let order: Vec<u32> = (0..6)
            .filter_map(|_| next(&mut turns, &ready))
            .map(|(key, _)| key)
            .collect();
        assert_eq!(order, [1, 2, 3, 1, 2, 3]);
    }

    #[test]
    fn stack_with_deficit_waits_until_others_catch_up() {
        let ready = BTreeSet::from([1, 2]);
        let mut turns = RoundRobin::default();
        let mut taken = BTreeMap::from([(1, 0), (2, 0)]);
        for _ in 0..400 {
            let (key, credit) = next(&mut turns, &ready).expect("both stacks stay ready");
            let items = if key == 1 { credit + 150 } else { credit };
            turns.charge(key, credit, items);
            *taken.get_mut(&key).expect("key is 1 or 2") += items;
        }
        let difference: i64 = taken[&1] - taken[&2];
        assert!(
            difference.abs() <= 300,
            "both stacks get a similar share: {taken:?}"
        );
    }

    #[test]
    fn only_ready_stack_is_served_despite_deficit() {
        let ready = BTreeSet::from([7]);
        let mut turns = RoundRobin::default();
        turns.charge(7, 0, 1_000);
        assert!(next(&mut turns, &ready).is_some());
    }

    #[test]
    fn deficits_are_cleared_when_no_stack_is_ready() {
        let mut turns = RoundRobin::<u32>::default();
        turns.charge(7, 0, 1_000);
        assert_eq!(next(&mut turns, &BTreeSet::new()), None);
        assert!(turns.deficits.is_empty());
    }
}
