//! Tracks when each stack last had a complete drift scan, so that a plan can report how current its
//! information is.
//!
//! The leader's memory has the latest results. The log has them up to a minute later, and lets the
//! plans of Terraform configurations rely on the scans of an earlier leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::row::StackRow;
use anneal_store::{cluster_id::id_at_creation, replica::Replica};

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
    /// Whether a read has failed since the last complete scan. The log may not show that yet.
    has_failed: bool,
}

impl Freshness {
    fn stacks(&self) -> MutexGuard<'_, BTreeMap<StackId, ScanTimes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the start of the last complete scan, by this leader or according to the log.
    pub(super) fn observed_ms(&self, replica: &Replica, stack: StackId) -> Option<u64> {
        let cluster_id = &replica.addressee().cluster_id;
        let recorded = replica.read(|state| {
            let row = state.stack(stack)?.row;
            if !row.semantics().plans_rely_on_drift_checks {
                return None;
            }
            recorded_ms(cluster_id, stack, row)
        });
        self.latest_ms(stack, recorded, wall_ms())
    }

    /// Ignores a time in the future, whose age is unknown because a clock was wrong.
    fn latest_ms(&self, stack: StackId, recorded_ms: Option<u64>, now_ms: u64) -> Option<u64> {
        let times = self.stacks().get(&stack).copied().unwrap_or_default();
        let known = times.observed_ms.into_iter().chain(recorded_ms);
        known.filter(|ms| *ms <= now_ms && !times.has_failed).max()
    }

    /// Records that the state of all of the stack's objects was confirmed at or after `at_ms`.
    pub(super) fn record(&self, stack: StackId, at_ms: u64) {
        let mut stacks = self.stacks();
        let times = stacks.entry(stack).or_default();
        (times.observed_ms, times.has_failed) = (Some(at_ms), false);
    }

    /// Records that an object could not be read. Until the next complete scan, plans must read all
    /// objects themselves.
    pub(super) fn fail(&self, stack: StackId) {
        let failed = ScanTimes {
            has_failed: true,
            ..ScanTimes::default()
        };
        self.stacks().insert(stack, failed);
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
        let started_ms = self.stacks().entry(stack).or_default().started_ms.take();
        if let Some(started_ms) = started_ms {
            self.record(stack, started_ms);
        }
    }

    pub(super) fn remove(&self, stack: StackId) {
        self.stacks().remove(&stack);
    }
}

/// Returns when all objects of `stack` were last known, according to its row. The objects of a new
/// stack are known, unless the stack was created before the cluster was recovered.
fn recorded_ms(cluster_id: &str, stack: StackId, row: &StackRow) -> Option<u64> {
    // Like the id of an instance, the id of a stack tells in which cluster it was allocated.
    let is_native = id_at_creation(cluster_id, InstanceId(stack.0)) == cluster_id;
    let created_ms = if is_native { row.created_wall_ms } else { 0 };
    let known_ms = row.verification.verified_ms.max(created_ms);
    (known_ms > 0 && row.verification.unreadable == 0).then_some(known_ms)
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
        assert_eq!(freshness.latest_ms(stack, None, 99), None);
        freshness.end_scan(stack);
        assert_eq!(freshness.latest_ms(stack, None, 99), Some(10));
        freshness.start_scan(stack, 20);
        freshness.miss_object(stack);
        freshness.end_scan(stack);
        assert_eq!(freshness.latest_ms(stack, None, 99), Some(10));
    }

    #[test]
    fn recorded_time_counts_unless_it_is_in_the_future_or_a_read_has_failed() {
        let (freshness, stack) = (Freshness::default(), StackId(1));
        assert_eq!(freshness.latest_ms(stack, Some(50), 99), Some(50));
        assert_eq!(freshness.latest_ms(stack, Some(50), 49), None);
        freshness.start_scan(stack, 60);
        freshness.fail(stack);
        freshness.end_scan(stack);
        assert_eq!(freshness.latest_ms(stack, Some(50), 99), None);
        freshness.start_scan(stack, 70);
        freshness.end_scan(stack);
        assert_eq!(freshness.latest_ms(stack, Some(50), 99), Some(70));
        assert_eq!(freshness.latest_ms(stack, Some(80), 99), Some(80));
    }

    #[test]
    fn row_proves_nothing_after_a_recovery_or_a_failed_scan() {
        let recovered = anneal_store::cluster_id::successor_id("c0ffee", 1000);
        let mut row = StackRow::new("default".into(), "web".into(), 7, 10);
        assert_eq!(recorded_ms("c0ffee", StackId(7), &row), Some(10));
        assert_eq!(recorded_ms(&recovered, StackId(7), &row), None);
        assert_eq!(recorded_ms(&recovered, StackId(1007), &row), Some(10));
        row.verification.verified_ms = 20;
        assert_eq!(recorded_ms(&recovered, StackId(7), &row), Some(20));
        row.verification.unreadable = 1;
        assert_eq!(recorded_ms("c0ffee", StackId(7), &row), None);
    }
}
