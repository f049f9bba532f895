//! Queue of stacks that were skipped because all engines were full. These stacks are served first
//! when capacity is available again.
//!
//! Round-robin alone would be unfair here. Each scheduling pass makes a full circuit of the stacks,
//! and so ends where it began. The same stack would always come first and get every slot that
//! becomes free.

use std::collections::{BTreeSet, VecDeque};

/// Stacks that had ready work but were skipped because all engines were full, longest waiting
/// first.
#[derive(Debug)]
pub(super) struct OverdueQueue<K> {
    queue: VecDeque<K>,
    queued: BTreeSet<K>,
    /// How many more stacks `next` may return in this scheduling pass. Set to the queue's length
    /// when the pass starts, so that a stack that is queued again waits for the next pass.
    remaining: usize,
}

impl<K> Default for OverdueQueue<K> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            queued: BTreeSet::new(),
            remaining: 0,
        }
    }
}

impl<K: Ord + Copy> OverdueQueue<K> {
    /// Starts a new scheduling pass.
    pub(super) fn start_selection(&mut self) {
        self.remaining = self.queue.len();
    }

    /// Removes and returns the longest-waiting stack. Each stack is returned at most once per
    /// scheduling pass.
    pub(super) fn next(&mut self) -> Option<K> {
        if self.remaining == 0 {
            return None;
        }
        self.remaining -= 1;
        let next = self.queue.pop_front()?;
        self.queued.remove(&next);
        Some(next)
    }

    /// Queues a stack whose work could not be assigned for lack of capacity.
    pub(super) fn enqueue(&mut self, key: K) {
        if self.queued.insert(key) {
            self.queue.push_back(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_waiting_stack_goes_first_once_per_selection() {
        let mut overdue = OverdueQueue::default();
        overdue.start_selection();
        assert_eq!(overdue.next(), None);
        overdue.enqueue(1);
        overdue.enqueue(2);
        overdue.enqueue(1);
        assert_eq!(overdue.next(), None, "not returned in the same selection");
        overdue.start_selection();
        assert_eq!(overdue.next(), Some(1));
        overdue.enqueue(1);
        assert_eq!(overdue.next(), Some(2));
        assert_eq!(overdue.next(), None);
        overdue.start_selection();
        assert_eq!(overdue.next(), Some(1), "stack 1 is still queued");
    }

    #[test]
    fn unserved_stack_stays_at_front() {
        let mut overdue = OverdueQueue::default();
        overdue.enqueue(1);
        overdue.enqueue(2);
        overdue.start_selection();
        assert_eq!(overdue.next(), Some(1));
        overdue.enqueue(1);
        overdue.start_selection();
        assert_eq!(overdue.next(), Some(2));
    }
}
