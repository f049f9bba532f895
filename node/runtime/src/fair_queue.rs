//! A round-robin queue. Items with the same key stay in order, and a key with many items cannot
//! starve other keys.

use std::collections::{BTreeMap, VecDeque};

/// A set of per-key FIFO queues, served in round-robin order.
#[derive(Debug)]
pub(crate) struct FairQueue<K, T> {
    /// The items of each key. A key is removed when its queue becomes empty.
    queues: BTreeMap<K, VecDeque<T>>,
    /// The keys of `queues`, in the order in which they are served.
    rotation: VecDeque<K>,
    len: usize,
}

impl<K, T> Default for FairQueue<K, T> {
    fn default() -> Self {
        Self {
            queues: BTreeMap::new(),
            rotation: VecDeque::new(),
            len: 0,
        }
    }
}

impl<K: Ord + Copy, T> FairQueue<K, T> {
    /// Returns the total number of queued items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn push_back(&mut self, key: K, item: T) {
        self.queue_for_push(key).push_back(item);
    }

    /// Inserts an item before all other items with the same key.
    pub(crate) fn push_front(&mut self, key: K, item: T) {
        self.queue_for_push(key).push_front(item);
    }

    /// Returns the item that [`Self::pop`] would remove next.
    pub(crate) fn peek(&self) -> Option<&T> {
        let key = self.rotation.front()?;
        self.queues.get(key)?.front()
    }

    /// Picks the next key in round-robin order, and pops the front of that key's queue.
    pub(crate) fn pop(&mut self) -> Option<(K, T)> {
        let key = self.rotation.pop_front()?;
        let queue = self.queues.get_mut(&key)?;
        let item = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&key);
        } else {
            self.rotation.push_back(key);
        }
        self.len -= 1;
        Some((key, item))
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the queue for `key` and increments the length. The caller must push exactly one
    /// item.
    fn queue_for_push(&mut self, key: K) -> &mut VecDeque<T> {
        self.len += 1;
        self.queues.entry(key).or_insert_with(|| {
            self.rotation.push_back(key);
            VecDeque::new()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_alternate_and_keep_fifo_order() {
        let mut queues = FairQueue::default();
        for item in 0..4 {
            queues.push_back('a', item);
        }
        queues.push_back('b', 10);
        queues.push_back('b', 11);
        queues.push_front('b', 9);
        let mut order = Vec::new();
        while let Some(next) = queues.peek().copied() {
            let (_, item) = queues.pop().expect("peek returned an item");
            assert_eq!(next, item);
            order.push(item);
        }
        assert_eq!(order, [0, 9, 1, 10, 2, 11, 3]);
        assert!(queues.is_empty() && queues.pop().is_none());
    }

    #[test]
    fn refilled_key_goes_to_back_of_rotation() {
        let mut queues = FairQueue::default();
        queues.push_back('a', 1);
        queues.push_back('b', 2);
        assert_eq!(queues.pop(), Some(('a', 1)));
        queues.push_back('a', 3);
        assert_eq!(queues.pop(), Some(('b', 2)));
        assert_eq!(queues.len(), 1);
    }
}
