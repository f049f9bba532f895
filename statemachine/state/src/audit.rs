//! Tracks which log entries have an audit record, and evicts the oldest records.

use std::collections::BTreeSet;
use std::ops::Bound;

/// The `action` value of audit records for signals.
pub const SIGNAL: &str = "signal";
/// Maximum number of audit records to keep, excluding those for signals.
const REQUESTS: usize = 100_000;
/// Maximum number of audit records to keep for signals. The limit is separate, so that the holder
/// of a signal token cannot push other requests out of the audit log.
const SIGNALS: usize = 10_000;

/// The log indexes of the `Audit` rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditIndex {
    requests: BTreeSet<u64>,
    signals: BTreeSet<u64>,
}

impl AuditIndex {
    /// Adds a record. If the limit is exceeded, evicts the oldest record of the same kind and
    /// returns its index.
    pub fn insert(&mut self, index: u64, action: &str) -> Option<u64> {
        let (records, limit) = match action {
            SIGNAL => (&mut self.signals, SIGNALS),
            _ => (&mut self.requests, REQUESTS),
        };
        records.insert(index);
        (records.len() > limit).then(|| records.pop_first())?
    }

    /// Iterates over the log indexes of the records, newest first, starting below `index` if given.
    pub fn before(&self, index: Option<u64>) -> impl Iterator<Item = u64> {
        let newest_before = |index: Option<u64>| {
            let range = (
                Bound::Unbounded,
                index.map_or(Bound::Unbounded, Bound::Excluded),
            );
            let newest = |records: &BTreeSet<u64>| records.range(range).next_back().copied();
            newest(&self.requests).max(newest(&self.signals))
        };
        std::iter::successors(newest_before(index), move |&last| newest_before(Some(last)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_only_displace_older_signals() {
        let mut audit = AuditIndex::default();
        audit.insert(1, "delete");
        let flood = 2..2 + 2 * REQUESTS as u64;
        let expired: Vec<u64> = flood
            .filter_map(|index| audit.insert(index, SIGNAL))
            .collect();
        assert_eq!((expired[0], expired.len()), (2, 2 * REQUESTS - SIGNALS));
        assert_eq!(audit.before(None).last(), Some(1));
    }

    #[test]
    fn records_of_both_kinds_are_listed_in_log_order() {
        let mut audit = AuditIndex::default();
        for (index, action) in [(1, "create"), (2, SIGNAL), (4, "update"), (7, SIGNAL)] {
            audit.insert(index, action);
        }
        assert_eq!(audit.before(None).collect::<Vec<_>>(), [7, 4, 2, 1]);
        assert_eq!(audit.before(Some(4)).collect::<Vec<_>>(), [2, 1]);
    }
}
