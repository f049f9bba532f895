//! In-memory cache of recent log entries, so that replicating and applying them does not require
//! disk reads.
//!
//! The cache also holds every entry that is not durable yet. It performs no I/O and only tracks the
//! durable index.

use std::collections::VecDeque;

use crate::types::{Entry, EntryPayload};

/// Estimated memory overhead per entry in bytes, excluding the command.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// A contiguous run of the most recent log entries.
pub(super) struct EntryCache {
    entries: VecDeque<Entry>,
    bytes: usize,
    limit_bytes: usize,
    /// First index that is not known to be durable. Entries from this index on are never evicted.
    first_undurable: u64,
}

impl EntryCache {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            limit_bytes,
            first_undurable: 0,
        }
    }

    /// Returns the index of the oldest cached entry.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// Appends an entry, which must directly follow the last cached entry.
    pub(super) fn push(&mut self, entry: Entry) {
        if let Some(last) = self.entries.back() {
            assert_eq!(
                entry.log_id.index,
                last.log_id.index + 1,
                "log indexes must be contiguous"
            );
        }
        self.bytes += cost(&entry);
        self.entries.push_back(entry);
    }

    /// Marks entries up to and including `index` as durable, and evicts the oldest entries if the
    /// cache is over its limit.
    pub(super) fn mark_durable(&mut self, index: u64) {
        self.first_undurable = self.first_undurable.max(index + 1);
        self.shrink();
    }

    fn shrink(&mut self) {
        while self.bytes > self.limit_bytes {
            match self.entries.front() {
                Some(entry) if entry.log_id.index < self.first_undurable => self.drop_first(),
                _ => return,
            }
        }
    }

    fn drop_first(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= cost(&entry);
        }
    }

    /// Removes all entries from `index` on.
    pub(super) fn truncate_from(&mut self, index: u64) {
        while self
            .entries
            .back()
            .is_some_and(|entry| entry.log_id.index >= index)
        {
            let entry = self.entries.pop_back().expect("`back` returned an entry");
            self.bytes -= cost(&entry);
        }
        self.first_undurable = self.first_undurable.min(index);
    }

    /// Removes all entries up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while self.first().is_some_and(|first| first <= index) {
            self.drop_first();
        }
    }

    /// Returns the cached entries in `start..end`. Stops at `max_bytes`, but returns at least one
    /// entry if available.
    pub(super) fn range(&self, start: u64, end: u64, max_bytes: usize) -> Vec<Entry> {
        let Some(first) = self.first() else {
            return Vec::new();
        };
        let from = usize::try_from(start.saturating_sub(first)).unwrap_or(usize::MAX);
        let upto = usize::try_from(end.saturating_sub(first)).unwrap_or(usize::MAX);
        let upto = upto.min(self.entries.len());
        if from >= upto {
            return Vec::new();
        }
        let mut bytes = 0;
        let mut taken = Vec::with_capacity((upto - from).min(1024));
        for entry in self.entries.range(from..upto) {
            bytes += cost(entry);
            if bytes > max_bytes && !taken.is_empty() {
                break;
            }
            taken.push(entry.clone());
        }
        taken
    }
}

/// Returns the approximate memory usage of an entry in bytes.
pub(super) fn cost(entry: &Entry) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match &entry.payload {
            EntryPayload::Normal(proposal) => proposal.command.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::{LeadershipId, LogId, Proposal};

    fn entry(index: u64) -> Entry {
        Entry {
            log_id: LogId::new(
                LeadershipId {
                    term: 1,
                    node_id: 1,
                },
                index,
            ),
            payload: EntryPayload::Normal(Proposal {
                command: Bytes::from_static(&[0; 100]),
            }),
        }
    }

    fn indexes(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[test]
    fn entries_are_not_evicted_until_durable() {
        let mut cache = EntryCache::new(2 * cost(&entry(0)));
        (1..=5).for_each(|index| cache.push(entry(index)));
        assert_eq!(cache.first(), Some(1));
        cache.mark_durable(2);
        assert_eq!(cache.first(), Some(3));
        cache.mark_durable(5);
        assert_eq!(cache.first(), Some(4));
    }

    #[test]
    fn truncation_resets_durable_index() {
        let mut cache = EntryCache::new(0);
        (1..=3).for_each(|index| cache.push(entry(index)));
        cache.truncate_from(2);
        cache.mark_durable(1);
        cache.push(entry(2));
        assert_eq!(indexes(&cache.range(0, 9, usize::MAX)), [2]);
    }

    #[test]
    fn range_respects_byte_limit_but_returns_at_least_one_entry() {
        let mut cache = EntryCache::new(usize::MAX);
        (1..=5).for_each(|index| cache.push(entry(index)));
        assert_eq!(indexes(&cache.range(2, 5, usize::MAX)), [2, 3, 4]);
        assert_eq!(indexes(&cache.range(2, 5, 2 * cost(&entry(0)))), [2, 3]);
        assert_eq!(indexes(&cache.range(2, 5, 1)), [2]);
    }
}
