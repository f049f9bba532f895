//! Passes the reads of background scans through the [`Backoff`] of their stack, and records its
//! pauses in the log.

use std::time::Duration;

use anneal_statemachine::event::EventKind;
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::{command::CommandKind, record::RecordKind};
use anneal_store::replica::{AppliedChanges, ProposeError};

use super::{DriftCoordinator, PendingRead};
use crate::budget::PARTS_PER_TOKEN;
use crate::observe::ReadFailure;
use crate::observe::backoff::{Backoff, ReadResult};
use crate::observe::freshness::wall_ms;
use crate::observe::page::ReadTarget;

/// How often waiting objects are looked at while no response arrives, to notice a slow trial.
const TRIAL_POLL_INTERVAL: Duration = Duration::from_millis(500);

impl DriftCoordinator {
    /// Returns the stack's backoff, which starts from the recorded pauses.
    fn backoff(&mut self, stack: StackId) -> &mut Backoff<ReadTarget> {
        self.backoffs.entry(stack).or_insert_with(|| {
            self.replica.read(|state| {
                let Some(row) = state.stack(stack).map(|view| view.row) else {
                    return Backoff::new(&[], 0, 0);
                };
                let interval_ms = row.options.observe_interval_ms;
                Backoff::new(&row.check_pauses, interval_ms, wall_ms())
            })
        })
    }

    pub(super) fn start_gated_scan(&mut self, stack: StackId) {
        let interval_ms = self.replica.read(|state| {
            let view = state.stack(stack);
            view.map_or(0, |view| view.row.options.observe_interval_ms)
        });
        self.backoff(stack).start_scan(interval_ms);
    }

    /// Returns the targets that a scan may read now. The others wait for a trial of their login,
    /// and count as unanswered reads of the scan.
    pub(super) fn admit(&mut self, targets: Vec<ReadTarget>) -> Vec<ReadTarget> {
        let mut admitted = Vec::new();
        for target in targets {
            let Some(login) = &target.login else {
                admitted.push(target);
                continue;
            };
            let stack = target.stack;
            let instance = target.instance;
            let kind = target.kind();
            let id = login.id;
            if self.backoff(stack).admit(login, kind) || self.pending.contains_key(&instance) {
                admitted.push(target);
            } else if self.backoff(stack).hold(id, instance, kind, target) {
                self.verifications.start_read(stack, instance);
                self.gated_stacks.insert(stack);
            }
        }
        admitted
    }

    pub(super) fn end_gated_listing(&mut self, stack: StackId) {
        self.backoff(stack).end_listing(wall_ms());
        self.changed_backoffs.insert(stack);
    }

    /// Sends or skips the reads that have waited for a trial, and sends the trials. Returns how
    /// long the caller may sleep.
    pub(super) fn release_reads(&mut self) -> Duration {
        for stack in Vec::from_iter(self.gated_stacks.iter().copied()) {
            while self.release_reads_of(stack) {}
            if !self.backoffs.get(&stack).is_some_and(Backoff::has_waiting) {
                self.gated_stacks.remove(&stack);
            }
        }
        if self.gated_stacks.is_empty() {
            self.until_next_timeout()
        } else {
            TRIAL_POLL_INTERVAL
        }
    }

    /// Returns whether any object was released.
    fn release_reads_of(&mut self, stack: StackId) -> bool {
        let limit = self.free_parts() / PARTS_PER_TOKEN;
        let Some(backoff) = self.backoffs.get_mut(&stack) else {
            return false;
        };
        let released = backoff.release(wall_ms(), limit);
        let sent = Vec::from_iter(released.to_read.iter().map(|target| target.instance));
        if sent.is_empty() && released.skipped.is_empty() {
            return false;
        }
        self.request_scan_reads(stack, released.to_read);
        // Each object was counted when it began to wait, and again when its read was sent.
        for instance in sent {
            self.verifications.end_read(stack, instance, None);
        }
        for (target, message) in released.skipped {
            let failure = ReadFailure {
                resource: target.name,
                message,
                is_unhealthy: false,
            };
            self.freshness.fail(stack);
            self.verifications
                .end_read(stack, target.instance, Some(failure));
        }
        self.end_scan_if_answered(stack);
        true
    }

    /// Counts the end of `read` for its login.
    pub(super) fn end_login_read(
        &mut self,
        instance: InstanceId,
        read: &PendingRead,
        result: ReadResult<'_>,
    ) {
        // A late response must not bring back the backoff of a deleted stack.
        let exists = || self.replica.read(|state| state.stack(read.stack).is_some());
        let Some(login) = read.login else {
            return;
        };
        if !self.backoffs.contains_key(&read.stack) && !exists() {
            return;
        }
        let backoff = self.backoff(read.stack);
        let was_failing = backoff.is_failing(login);
        backoff.end_read(login, instance, result, wall_ms());
        if was_failing || backoff.is_failing(login) {
            self.changed_backoffs.insert(read.stack);
        }
    }

    /// Ends a trial that could not be sent.
    pub(super) fn abandon_trial(&mut self, target: &ReadTarget) {
        if let Some(login) = &target.login {
            let backoff = self.backoff(target.stack);
            backoff.end_read(login.id, target.instance, ReadResult::Inconclusive, 0);
        }
    }

    /// Removes the targets whose login is failing.
    pub(super) fn retain_working_logins(&self, targets: &mut Vec<ReadTarget>) {
        targets.retain(|target| {
            let known = self.backoffs.get(&target.stack).zip(target.login.as_ref());
            known.is_none_or(|(backoff, login)| !backoff.is_failing(login.id))
        });
    }

    /// Ends the pauses of the stacks that were applied, or whose secrets have changed. The state
    /// machine does the same with the recorded pauses.
    pub(super) fn end_pauses(&mut self, changes: &AppliedChanges) {
        let events = changes.events.iter();
        let applies =
            events.filter(|it| matches!(it.kind, EventKind::Revised | EventKind::Unchanged));
        let mut stacks = Vec::from_iter(applies.filter_map(|event| event.stack));
        let records = changes.records.iter();
        for secret in records.filter(|key| key.kind == RecordKind::Secret) {
            self.replica
                .read(|state| stacks.extend(state.stacks_after(&secret.namespace, "")));
        }
        for stack in stacks {
            if let Some(backoff) = self.backoffs.get_mut(&stack) {
                backoff.end_pauses();
                self.changed_backoffs.insert(stack);
            }
        }
    }

    /// Ends the pauses that the state machine has ended while this task missed its changes.
    pub(super) fn sync_pauses(&mut self) {
        self.replica.read(|state| {
            self.backoffs.retain(|id, backoff| {
                let Some(stack) = state.stack(*id) else {
                    return false;
                };
                let recorded = &stack.row.check_pauses;
                if !recorded.is_empty()
                    && recorded.iter().all(|pause| pause.until_ms == 0)
                    && !self.changed_backoffs.contains(id)
                {
                    backoff.end_pauses();
                }
                true
            });
        });
    }

    /// Records the pauses that have changed, and schedules a scan for the end of each.
    pub(super) async fn propose_pauses(&mut self) -> Result<(), ProposeError> {
        while let Some(stack) = self.changed_backoffs.pop_first() {
            let Some(backoff) = self.backoffs.get(&stack) else {
                continue;
            };
            let pauses = backoff.pauses();
            let wall_ms = wall_ms();
            if let Some(until_ms) = backoff.next_try_ms(wall_ms) {
                let at_ms = self.now_ms() + (until_ms - wall_ms);
                self.schedule.start_by(stack, at_ms);
            }
            let is_news = self.replica.read(|state| {
                (state.stack(stack)).is_some_and(|view| view.row.check_pauses != pauses)
            });
            if is_news {
                let command = CommandKind::RecordCheckPauses { stack, pauses };
                self.replica
                    .propose_until_applied(&self.leadership, command)
                    .await?;
            }
        }
        Ok(())
    }
}
