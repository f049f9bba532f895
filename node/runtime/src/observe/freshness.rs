//! Tracks when each stack last had a complete drift scan, so that a plan can report how current its
//! information is. The times exist only in the leader's memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use anneal_statemachine::id::StackId;

/// The scan times of each stack, in milliseconds since the Unix epoch. Clones share the times.
#[derive(Clone, Debug, Default)]
pub(super) struct Freshness(Arc<Mutex<BTreeMap<StackId, ScanTimes>>>);

#[derive(Clone, Copy, Debug, Default)]
struct ScanTimes {
    /// The start of the last complete scan.
    observed_ms: Option<u64>,
    /// When the running drift scan started. Reset to `None` if the scan skips an object, because an
    /// incomplete scan must not update `observed_ms`.
    started_ms: Option<u64>,
}

impl Freshness {
    fn stacks(&self) -> MutexGuard<'_, BTreeMap<StackId, ScanTimes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn observed_ms(&self, stack: StackId) -> Option<u64> {
        self.stacks().get(&stack)?.observed_ms
    }

    /// Records that the state of all of the stack's objects was confirmed at or after `at_ms`. The
    /// stored time never moves backwards.
    pub(super) fn record(&self, stack: StackId, at_ms: u64) {
        let mut stacks = self.stacks();
        let times = stacks.entry(stack).or_default();
        times.observed_ms = times.observed_ms.max(Some(at_ms));
    }

    pub(super) fn start_scan(&self, stack: StackId, now_ms: u64) {
        self.stacks().entry(stack).or_default().started_ms = Some(now_ms);
    }

    /// Records that the stack's running drift scan skipped an object, so that the scan does not
    /// count as complete.
    pub(super) fn miss_object(&self, stack: StackId) {
        self.stacks().entry(stack).or_default().started_ms = None;
    }

    pub(super) fn end_scan(&self, stack: StackId) {
        let mut stacks = self.stacks();
        let times = stacks.entry(stack).or_default();
        times.observed_ms = times.observed_ms.max(times.started_ms.take());
    }

    pub(super) fn remove(&self, stack: StackId) {
        self.stacks().remove(&stack);
    }
}

/// Returns the wall time in milliseconds since the Unix epoch.
pub(super) fn wall_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(elapsed.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_scan_counts_and_is_dated_by_its_start() {
        let (freshness, stack) = (Freshness::default(), StackId(1));
        freshness.start_scan(stack, 10);
        assert_eq!(freshness.observed_ms(stack), None);
        freshness.end_scan(stack);
        assert_eq!(freshness.observed_ms(stack), Some(10));
        freshness.start_scan(stack, 20);
        freshness.miss_object(stack);
        freshness.end_scan(stack);
        assert_eq!(freshness.observed_ms(stack), Some(10));
    }
}
