//! Indexes stacks by the time at which their work can start. The dispatcher can then skip stacks
//! with nothing due, such as workflows that sleep for days.

use crate::Stack;
use anneal_model::id::StackId;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

/// Maximum number of stacks with due work that `candidates` collects and sorts by id.
///
/// Above this limit, `candidates` scans all stacks in id order instead. With so many stacks due,
/// the scan soon finds a match.
const MAX_SORTED_STACKS: usize = 256;

#[derive(Clone, Debug, Default)]
pub struct Schedule {
    /// Stacks with ready or scheduled work.
    pub active: BTreeSet<StackId>,
    /// Stacks with ready work.
    ready: BTreeSet<StackId>,
    /// Stacks with scheduled work, by the earliest start time.
    pub timed: BTreeSet<(u64, StackId)>,
}

/// A stack's key in the [`Schedule`]: whether any work can start now, and the earliest start time
/// of its scheduled work.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ScheduleKey {
    has_ready: bool,
    earliest_ms: Option<u64>,
}

impl ScheduleKey {
    pub fn of(stack: &Stack) -> ScheduleKey {
        ScheduleKey {
            has_ready: !stack.ready.is_empty(),
            earliest_ms: stack.later.first().map(|(from_ms, _)| *from_ms),
        }
    }
}

impl Schedule {
    pub fn update(&mut self, id: StackId, before: ScheduleKey, after: ScheduleKey) {
        if before == after {
            return;
        }
        if after == ScheduleKey::default() {
            self.active.remove(&id)
        } else {
            self.active.insert(id)
        };
        if after.has_ready {
            self.ready.insert(id)
        } else {
            self.ready.remove(&id)
        };
        if let Some(from_ms) = before.earliest_ms {
            self.timed.remove(&(from_ms, id));
        }
        self.timed.extend(after.earliest_ms.map(|ms| (ms, id)));
    }

    /// Iterates in id order over the `stacks` that may have work to start at `now_ms`. Only ids in
    /// the range `within` are considered.
    ///
    /// The result can contain false positives, so the caller must check each stack.
    pub fn candidates<'a>(
        &'a self,
        stacks: &'a BTreeSet<StackId>,
        within: (Bound<StackId>, Bound<StackId>),
        now_ms: u64,
    ) -> impl Iterator<Item = StackId> {
        let due = self.timed.range(..=(now_ms, StackId(u64::MAX)));
        let due = due.take(MAX_SORTED_STACKS + 1).map(|(_, id)| *id);
        let (scanned, mut due) =
            if self.ready.len() < stacks.len() && due.clone().count() <= MAX_SORTED_STACKS {
                (&self.ready, due.filter(|id| within.contains(id)).collect())
            } else {
                (stacks, BTreeSet::new())
            };
        let mut scanned = scanned.range(within).peekable();
        let merged = std::iter::from_fn(move || {
            let next = *scanned
                .peek()
                .copied()
                .into_iter()
                .chain(due.first())
                .min()?;
            scanned.next_if_eq(&&next);
            due.remove(&next);
            Some(next)
        });
        merged.filter(|id| stacks.contains(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleeping_stacks_are_not_candidates_until_due() {
        let mut schedule = Schedule::default();
        for id in 0..1_000 {
            let key = ScheduleKey {
                has_ready: id == 5 || id == 999,
                earliest_ms: Some(1_000 - id),
            };
            schedule.update(StackId(id), ScheduleKey::default(), key);
        }
        let candidates = |from, now_ms| -> Vec<u64> {
            let within = (Bound::Included(StackId(from)), Bound::Unbounded);
            let found = schedule.candidates(&schedule.active, within, now_ms);
            found.map(|id| id.0).collect()
        };
        assert_eq!(candidates(0, 0), [5, 999]);
        assert_eq!(candidates(0, 3), [5, 997, 998, 999]);
        assert_eq!(candidates(998, 3), [998, 999]);
        assert_eq!(candidates(0, 1_000).len(), 1_000);
    }
}
