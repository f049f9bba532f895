//! Starts, advances and completes the requested drift checks of whole stacks.

use std::collections::BTreeMap;
use std::time::Instant;

use anneal_statemachine::id::StackId;
use anneal_store::replica::ProposeError;

use super::{ActiveCheck, CheckRequester, DriftCoordinator, ENGINE_WAIT_TIMEOUT};
use crate::budget::PARTS_PER_TOKEN;
use crate::observe::{CheckMode, DriftReport, ReadFailure};

impl ActiveCheck {
    /// Returns whether all reads of the check have finished.
    pub(super) fn has_ended(&self) -> bool {
        self.listed && self.pending_reads == 0
    }
}

impl DriftCoordinator {
    pub(super) fn begin_check(
        &mut self,
        stack: StackId,
        mode: CheckMode,
        requester: CheckRequester,
    ) {
        self.last_check += 1;
        let check = ActiveCheck {
            stack,
            mode,
            started_ms: crate::observe::freshness::wall_ms(),
            is_partial: false,
            cursor: None,
            listed: false,
            waiting_for_engine: false,
            engine_deadline: Instant::now() + ENGINE_WAIT_TIMEOUT,
            pending_reads: 0,
            report: DriftReport::default(),
            vanished: BTreeMap::new(),
            requester,
        };
        self.checks.insert(self.last_check, check);
    }

    pub(super) fn advance_checks(&mut self) {
        let unlisted: Vec<u64> = self
            .checks
            .iter()
            .filter(|(_, check)| !check.listed)
            .map(|(id, _)| *id)
            .collect();
        for id in unlisted {
            while self.free_parts() >= PARTS_PER_TOKEN && self.request_next_page(id) {}
        }
    }

    /// Requests the reads for the next page of a check. Returns `false` if no pages remain or the
    /// check has to wait.
    fn request_next_page(&mut self, id: u64) -> bool {
        let Some(check) = self.checks.get(&id).filter(|check| !check.listed) else {
            return false;
        };
        let (stack, after) = (check.stack, check.cursor.clone());
        let may_wait = Instant::now() < check.engine_deadline;
        let mut page = self.page(stack, after.as_ref(), self.free_parts());
        self.narrow_to_peers(id, &mut page);
        let waits = may_wait
            && page
                .targets
                .iter()
                .any(|target| self.pick_engine(target).is_none());
        if let Some(check) = self.checks.get_mut(&id) {
            check.waiting_for_engine = waits;
        }
        if waits {
            return false;
        }
        // If any instance in `page` is already being read, postpone the whole page until that read
        // finishes.
        if page
            .targets
            .iter()
            .any(|target| self.pending.contains_key(&target.instance))
        {
            return false;
        }
        let pending = page.targets.len();
        let refused = self.request_reads(page.targets, Some(id));
        let Some(check) = self.checks.get_mut(&id) else {
            return false;
        };
        check.cursor = page.last.or(after);
        check.listed = page.ended;
        check.is_partial |= page.is_partial;
        check.pending_reads += pending - refused.len();
        check
            .report
            .failures
            .extend(refused.into_iter().map(|(target, message)| ReadFailure {
                resource: target.name,
                message,
                is_unhealthy: false,
            }));
        true
    }

    /// Completes every check that has no reads left in flight. The differences found by these
    /// checks have already been proposed.
    pub(super) async fn complete_checks(&mut self) -> Result<(), ProposeError> {
        let ended: Vec<u64> = self
            .checks
            .iter()
            .filter(|(_, check)| check.has_ended())
            .map(|(id, _)| *id)
            .collect();
        for id in ended {
            let Some(check) = self.checks.remove(&id) else {
                continue;
            };
            if check.mode != CheckMode::ReportOnly
                && !matches!(check.requester, CheckRequester::Peers(_))
                && !(check.is_partial && check.report.failures.is_empty())
            {
                let failures = &check.report.failures;
                if failures.is_empty() {
                    self.freshness.record(check.stack, check.started_ms);
                }
                self.verifications
                    .end_check(check.stack, check.started_ms, failures);
                self.propose_scan_results().await?;
            }
            match check.requester {
                // Ignore a send error, which means that the caller no longer waits for the report.
                CheckRequester::Caller(reply) => drop(reply.send(check.report)),
                CheckRequester::Peers(_) => {}
                CheckRequester::Stack(begun) => {
                    let found = check.report.summary();
                    self.propose_check_result(check.stack, begun, found).await?;
                }
            }
        }
        Ok(())
    }
}
