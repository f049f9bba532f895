//! Decides which results of drift scans are recorded in the log. Performs no I/O.
//!
//! A change between working and failing is recorded at once. The times of successful scans are
//! batched, so that an idle cluster writes at most one entry per minute.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use anneal_statemachine::{
    command::ScanResult,
    id::{InstanceId, StackId},
};

use super::ReadFailure;

const BATCH_INTERVAL_MS: u64 = 60_000;
/// Number of consecutive failed scans before a stack is reported. One scan can fail because an
/// engine restarts.
const FAILED_SCANS_TO_REPORT: u32 = 2;
const MAX_REASON_CHARS: usize = 500;

#[derive(Debug, Default)]
struct Scan {
    started_ms: u64,
    /// The objects whose answers end the scan, or `None` until all objects have been listed. The
    /// scan does not wait for later reads: if reads take longer than the interval, some read is
    /// always unanswered.
    awaited: Option<BTreeSet<InstanceId>>,
    is_partial: bool,
    unreadable: u64,
    reason: String,
}

#[derive(Debug, Default)]
struct StackScans {
    running: Option<Scan>,
    /// Whether the latest scan has yet to request a read for some object.
    is_listing: bool,
    /// The number of unanswered reads of each object.
    pending_reads: BTreeMap<InstanceId, usize>,
    failed_scans: u32,
}

/// The background scans of all stacks.
#[derive(Debug, Default)]
pub(super) struct Verifications {
    stacks: BTreeMap<StackId, StackScans>,
    /// The results of finished scans that [`Self::take_due`] has not examined yet, and whether a
    /// user asked for the scan.
    finished: Vec<(ScanResult, bool)>,
    batch: BTreeMap<StackId, ScanResult>,
    batch_due_ms: Option<u64>,
}

impl Verifications {
    pub(super) fn start_scan(&mut self, stack: StackId, wall_ms: u64) {
        // A failure is reported without waiting for the slow reads of its scan.
        let previous = self.stacks.entry(stack).or_default().running.as_ref();
        if previous.is_some_and(|scan| scan.unreadable > 0) {
            self.finish(stack);
        }
        let scans = self.stacks.entry(stack).or_default();
        let started = || Scan {
            started_ms: wall_ms,
            ..Scan::default()
        };
        scans.running.get_or_insert_with(started);
        scans.is_listing = true;
    }

    /// Keeps the running scan from counting as a success, because it has left out an object.
    pub(super) fn skip_object(&mut self, stack: StackId) {
        if let Some(scan) = &mut self.stacks.entry(stack).or_default().running {
            scan.is_partial = true;
        }
    }

    pub(super) fn start_read(&mut self, stack: StackId, instance: InstanceId) {
        let scans = self.stacks.entry(stack).or_default();
        *scans.pending_reads.entry(instance).or_default() += 1;
    }

    pub(super) fn end_read(
        &mut self,
        stack: StackId,
        instance: InstanceId,
        failure: Option<ReadFailure>,
    ) {
        let Some(scans) = self.stacks.get_mut(&stack) else {
            return;
        };
        if let Entry::Occupied(mut reads) = scans.pending_reads.entry(instance) {
            *reads.get_mut() -= 1;
            if *reads.get() == 0 {
                reads.remove();
                if let Some(awaited) = scans.running.as_mut().and_then(|it| it.awaited.as_mut()) {
                    awaited.remove(&instance);
                }
            }
        }
        if let Some((scan, failure)) = scans.running.as_mut().zip(failure) {
            if scan.unreadable == 0 {
                scan.reason = describe(&failure);
            }
            scan.unreadable += 1;
        }
        self.finish_if_complete(stack);
    }

    pub(super) fn end_listing(&mut self, stack: StackId) {
        let Some(scans) = self.stacks.get_mut(&stack) else {
            return;
        };
        scans.is_listing = false;
        if let Some(scan) = &mut scans.running {
            let unanswered = || scans.pending_reads.keys().copied().collect();
            scan.awaited.get_or_insert_with(unanswered);
        }
        self.finish_if_complete(stack);
    }

    /// Returns whether a scan has reads that are not sent or not answered yet.
    pub(super) fn is_scanning(&self, stack: StackId) -> bool {
        self.stacks
            .get(&stack)
            .is_some_and(|scans| scans.is_listing || !scans.pending_reads.is_empty())
    }

    /// Records the result of a check that a user asked for.
    pub(super) fn end_check(&mut self, stack: StackId, started_ms: u64, failures: &[ReadFailure]) {
        let result = ScanResult {
            stack,
            started_ms,
            unreadable: failures.len() as u64,
            reason: failures.first().map(describe).unwrap_or_default().into(),
        };
        self.finished.push((result, true));
    }

    pub(super) fn remove(&mut self, stack: StackId) {
        self.stacks.remove(&stack);
        self.batch.remove(&stack);
    }

    fn finish_if_complete(&mut self, stack: StackId) {
        let scan = self.stacks.get(&stack).and_then(|it| it.running.as_ref());
        let awaited = scan.and_then(|scan| scan.awaited.as_ref());
        if awaited.is_some_and(BTreeSet::is_empty) {
            self.finish(stack);
        }
    }

    fn finish(&mut self, stack: StackId) {
        let scans = self.stacks.entry(stack).or_default();
        let Some(scan) = scans
            .running
            .take()
            .filter(|scan| scan.unreadable > 0 || !scan.is_partial)
        else {
            return;
        };
        scans.failed_scans = if scan.unreadable == 0 {
            0
        } else {
            scans.failed_scans + 1
        };
        if (1..FAILED_SCANS_TO_REPORT).contains(&scans.failed_scans) {
            return;
        }
        let result = ScanResult {
            stack,
            started_ms: scan.started_ms,
            unreadable: scan.unreadable,
            reason: scan.reason.into(),
        };
        self.finished.push((result, false));
    }

    /// Returns the results to record now. `recorded` returns a stack's stored number of unreadable
    /// objects, and `now_ms` is monotonic.
    pub(super) fn take_due(
        &mut self,
        now_ms: u64,
        recorded: impl Fn(StackId) -> u64,
    ) -> Vec<ScanResult> {
        let mut due = Vec::new();
        for (result, is_requested) in std::mem::take(&mut self.finished) {
            let before = recorded(result.stack);
            let batched = self.batch.remove(&result.stack);
            if is_requested || (before == 0) != (result.unreadable == 0) {
                // The last success before a failure tells how long the objects have been unverified.
                due.extend(batched.filter(|batched| batched.unreadable < result.unreadable));
                due.push(result);
            } else if result.unreadable == 0 || result.unreadable != before {
                self.batch.insert(result.stack, result);
                self.batch_due_ms.get_or_insert(now_ms + BATCH_INTERVAL_MS);
            }
        }
        if self
            .batch_due_ms
            .take_if(|due_ms| *due_ms <= now_ms)
            .is_some()
        {
            due.extend(std::mem::take(&mut self.batch).into_values());
        }
        due
    }

    pub(super) fn batch_due_ms(&self) -> Option<u64> {
        self.batch_due_ms
    }
}

fn describe(failure: &ReadFailure) -> String {
    let message: String = failure.message.chars().take(MAX_REASON_CHARS).collect();
    format!("cannot read {}: {message}", failure.resource)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STACK: StackId = StackId(1);
    const BUCKET: InstanceId = InstanceId(2);
    const QUEUE: InstanceId = InstanceId(3);

    fn scan(verifications: &mut Verifications, wall_ms: u64, error: Option<&str>) {
        verifications.start_scan(STACK, wall_ms);
        verifications.start_read(STACK, BUCKET);
        verifications.end_listing(STACK);
        let failure = error.map(|message| ReadFailure {
            resource: "bucket".into(),
            message: message.into(),
            is_unhealthy: false,
        });
        verifications.end_read(STACK, BUCKET, failure);
    }

    #[test]
    fn second_failed_scan_and_recovery_are_recorded_at_once() {
        let mut verifications = Verifications::default();
        scan(&mut verifications, 1, Some("token expired"));
        assert_eq!(verifications.take_due(0, |_| 0), []);
        scan(&mut verifications, 2, Some("token expired"));
        let due = verifications.take_due(0, |_| 0);
        assert_eq!(&*due[0].reason, "cannot read bucket: token expired");
        scan(&mut verifications, 3, Some("token expired"));
        assert_eq!(verifications.take_due(BATCH_INTERVAL_MS, |_| 1), []);
        scan(&mut verifications, 4, None);
        let due = verifications.take_due(0, |_| 1);
        assert_eq!((due[0].started_ms, due[0].unreadable), (4, 0));
    }

    #[test]
    fn scan_that_skips_an_object_does_not_end_a_failure() {
        let mut verifications = Verifications::default();
        verifications.start_scan(STACK, 1);
        verifications.skip_object(STACK);
        verifications.end_listing(STACK);
        assert_eq!(verifications.take_due(0, |_| 1), []);
    }

    #[test]
    fn successful_scans_are_batched() {
        let mut verifications = Verifications::default();
        for now_ms in [0, 1_000] {
            scan(&mut verifications, now_ms, None);
            assert_eq!(verifications.take_due(now_ms, |_| 0), []);
        }
        let due = verifications.take_due(BATCH_INTERVAL_MS, |_| 0);
        assert_eq!((due.len(), due[0].started_ms), (1, 1_000));
        assert_eq!(verifications.batch_due_ms(), None);
    }

    #[test]
    fn scan_with_an_unanswered_read_verifies_nothing() {
        let mut verifications = Verifications::default();
        verifications.start_scan(STACK, 1);
        verifications.start_read(STACK, QUEUE);
        verifications.end_listing(STACK);
        scan(&mut verifications, 2, None);
        assert_eq!(verifications.take_due(0, |_| 1), []);
    }

    #[test]
    fn scan_succeeds_although_the_reads_of_the_next_scan_overlap_its_own() {
        let mut verifications = Verifications::default();
        verifications.start_scan(STACK, 1);
        verifications.start_read(STACK, BUCKET);
        verifications.start_read(STACK, QUEUE);
        verifications.end_listing(STACK);
        verifications.end_read(STACK, BUCKET, None);

        verifications.start_scan(STACK, 2);
        verifications.start_read(STACK, BUCKET);
        verifications.end_listing(STACK);
        verifications.end_read(STACK, QUEUE, None);
        let due = verifications.take_due(0, |_| 2);
        assert_eq!((due[0].started_ms, due[0].unreadable), (1, 0));
        assert!(verifications.is_scanning(STACK));
    }

    #[test]
    fn scan_lasts_until_its_last_read_is_answered() {
        let (mut scans, stack) = (Verifications::default(), StackId(1));
        scans.start_scan(stack, 10);
        scans.start_read(stack, BUCKET);
        scans.end_listing(stack);
        assert!(scans.is_scanning(stack));
        scans.end_read(stack, BUCKET, None);
        assert!(!scans.is_scanning(stack));
    }
}
