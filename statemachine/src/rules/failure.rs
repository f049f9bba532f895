//! Failure handling: attempt limits per error class, exponential backoff, and the stack's
//! `on_failure` policy.
//!
//! Retries continue after a resource is marked as failed, because the cause may be temporary. The
//! exceptions are [`ErrorClass::Final`], and types that have their own [`RetryPolicy`].

use crate::command::{ConsentScope, ErrorClass, OnFailure, RetryPolicy, Settings, StackAction};
use crate::context::ApplyContext;
use crate::context::legacy::stored_failure;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::WaitReason;
use crate::permit::{GrantUpdate, rule_set};
use crate::readiness::Readiness;
use crate::row::{Action, RetryRow, RowKey, RowValue, StackActionResult, StopReason};
use crate::rules::legacy;
use crate::signal;
use crate::state::{RetryState, State};

/// Delay before the first retry of a resource that is marked as failed, in milliseconds. Gives a
/// watching client time to see the failure. The delay doubles with each further attempt.
const FAILED_BASE_MS: u64 = 30_000;

/// Shortest interval between polls, in milliseconds. Every poll writes two log entries.
const MIN_POLL_INTERVAL_MS: u64 = 100;

/// The details of a failed attempt, used to update the retry state.
pub(crate) struct FailedAttempt {
    pub(crate) class: ErrorClass,
    pub(crate) message: Message,
    pub(crate) retry_after_ms: Option<u64>,
    /// For a name conflict, the instance that holds the name.
    pub(crate) holder: Option<InstanceId>,
}

impl FailedAttempt {
    pub(crate) fn new(class: ErrorClass, message: Message) -> FailedAttempt {
        FailedAttempt {
            class,
            message,
            retry_after_ms: None,
            holder: None,
        }
    }
}

impl ApplyContext<'_> {
    /// Records a failed attempt and schedules the retry. Returns `true` if the subject is now
    /// marked as failed.
    pub(crate) fn count_failure(
        &mut self,
        subject: RetrySubject,
        mut failure: FailedAttempt,
    ) -> bool {
        if failure.class == ErrorClass::Pending {
            self.schedule_poll(subject, failure);
            return false;
        }
        let before = retry_state_of(self.state, subject);
        let keeps_retrying = self.state.has(Feature::RetryAfterFailure);
        let failed_before = keeps_retrying && before.is_some_and(|retry_state| retry_state.failed);
        let attempts = before
            .map_or(0, |retry_state| retry_state.attempts)
            .saturating_add(1);
        let policy = self.state.retry_policy(subject);
        let settings = &with_policy(&self.state.cluster.settings, policy);
        // Never give up on cleaning up the stray objects of an already deleted stack. Such a stack
        // cannot be looked up by name, so an operator could not request a retry.
        let max_attempts = attempt_limit(settings, failure.class);
        let failed =
            (attempts >= max_attempts || failed_before) && stack_owns_name(self.state, subject);
        let mut wait_ms = back_off_ms(settings, attempts).max(failure.retry_after_ms.unwrap_or(0));
        if failed && policy.is_some() && matches!(subject, RetrySubject::Resource(_)) {
            failure.class = ErrorClass::Final;
        }
        if failed && keeps_retrying {
            wait_ms = wait_ms.max(failed_back_off_ms(
                settings,
                attempts.saturating_sub(max_attempts),
            ));
        }
        let stored = stored_failure(self.state, &failure.message);
        let row = RetryRow {
            attempts,
            class: failure.class,
            not_before_ms: self.stamp.state_ms.saturating_add(wait_ms),
            failed,
            holder: failure.holder,
            message: stored.clone(),
        };
        let kind = if failed && !failed_before {
            EventKind::Failed
        } else {
            EventKind::Retrying
        };
        match subject {
            RetrySubject::Resource(id) => self.emit_resource(id, kind, failure.message),
            RetrySubject::Instance(id) => self.emit_instance(id, kind, failure.message),
        }
        if kind == EventKind::Failed {
            self.set_event_action(Some((
                attempted_action(self.state, subject),
                Some(StackActionResult::Failed),
            )));
        } else if !failed && self.state.has(Feature::RecoveredActions) {
            self.set_event_action(Some((attempted_action(self.state, subject), None)));
        }
        self.set_retry_state(subject, row);
        if failed && !failed_before {
            match subject {
                RetrySubject::Resource(id) => {
                    self.record_replacement_failure(id, &stored);
                    let stack = self.state.stack(self.state.resource(id).row.stack);
                    self.on_resource_failed(id, stack.row.has_gone_live());
                }
                RetrySubject::Instance(id)
                    if rule_set(self.state).is_undoable_removal(self.state, id) =>
                {
                    let owner = self.state.instance(id).row.resource;
                    legacy::spare_existing_objects(self, self.state.resource(owner).row.stack);
                    self.on_resource_failed(owner, false);
                }
                RetrySubject::Instance(_) => {}
            }
        }
        failed
    }

    /// Counts the loss of a worker as a failed attempt, because the call may have crashed the worker.
    /// A call that keeps doing so ends, since each retry would also interrupt the worker's other calls.
    pub(crate) fn count_lost_worker(&mut self, subject: RetrySubject, id: InstanceId) {
        let policy = self.state.retry_policy(subject);
        let limit = with_policy(&self.state.cluster.settings, policy).transient_attempts;
        let attempts = retry_state_of(self.state, subject).map_or(0, |before| before.attempts);
        let class = if attempts.saturating_add(1) >= limit {
            ErrorClass::Final
        } else {
            ErrorClass::Transient
        };
        self.count_failure(subject, FailedAttempt::new(class, Message::WorkerLost));
        // The probe of a type that cannot be read repeats the call, so it continues the same count.
        let repeats_call = self.state.instance(id).row.traits.by_id_only;
        if let Some(counted) = retry_state_of(self.state, subject).filter(|_| repeats_call) {
            let row = RetryRow {
                attempts: counted.attempts,
                class: counted.class,
                not_before_ms: counted.not_before_ms,
                failed: counted.failed,
                holder: None,
                message: stored_failure(self.state, &Message::WorkerLost),
            };
            self.set_retry_state(RetrySubject::Instance(id), row);
        }
    }

    /// Schedules the next provider call for an action that is polling an external condition. Resets
    /// the attempt count, so that occasional errors during days of polling do not add up to a
    /// failure.
    fn schedule_poll(&mut self, subject: RetrySubject, poll: FailedAttempt) {
        let wait_ms = poll.retry_after_ms.unwrap_or(0).max(MIN_POLL_INTERVAL_MS);
        let row = RetryRow {
            attempts: 0,
            class: poll.class,
            not_before_ms: self.stamp.state_ms.saturating_add(wait_ms),
            failed: false,
            holder: None,
            message: stored_failure(self.state, &poll.message),
        };
        // Emit an event only for the first poll, or the first after an error. An event for every
        // poll would push all other events out of the stack's history.
        if retry_state_of(self.state, subject).is_none_or(|before| before.attempts > 0) {
            let kind = EventKind::Retrying;
            match subject {
                RetrySubject::Resource(id) => self.emit_resource(id, kind, poll.message),
                RetrySubject::Instance(id) => self.emit_instance(id, kind, poll.message),
            }
        }
        self.set_retry_state(subject, row);
    }

    /// Makes resource `id` wait until the obsolete instance `holder` is deleted, because both need
    /// the same object name. This does not count as a failed attempt.
    pub(crate) fn wait_for_holder(&mut self, id: ResourceId, holder: InstanceId, message: Message) {
        let before = retry_state_of(self.state, RetrySubject::Resource(id));
        let row = RetryRow {
            attempts: before.map_or(0, |retry_state| retry_state.attempts),
            class: ErrorClass::Conflict,
            not_before_ms: 0,
            failed: false,
            holder: Some(holder),
            message: stored_failure(self.state, &message),
        };
        self.set_retry_state(RetrySubject::Resource(id), row);
    }

    fn set_retry_state(&mut self, subject: RetrySubject, row: RetryRow) {
        self.clear_retry_state(subject);
        let retry_state = Some(Box::new(RetryState::from_row(&row)));
        let owner = match subject {
            RetrySubject::Resource(id) => {
                if let Some(holder) = row.holder {
                    self.state.blocked.insert((holder, id));
                    self.wake_holder(holder);
                }
                self.state
                    .resource_mut(id)
                    .activity
                    .edit(|activity| activity.retry_state = retry_state);
                id
            }
            RetrySubject::Instance(id) => {
                self.state
                    .instance_mut(id)
                    .activity
                    .edit(|activity| activity.retry_state = retry_state);
                self.wake_unknown_requirers(id);
                self.state.instance(id).row.resource
            }
        };
        let stack = self.state.resource(owner).row.stack;
        self.state.stack_mut(stack).retrying.insert(subject);
        self.put(RowKey::Retry(subject), RowValue::Retry(row));
        self.enqueue(owner);
    }

    /// Clears the retry state of a resource or instance.
    pub(crate) fn clear_retry_state(&mut self, subject: RetrySubject) {
        let (before, owner) = match subject {
            RetrySubject::Resource(id) => (
                self.state
                    .resource_mut(id)
                    .activity
                    .edit(|activity| activity.retry_state.take()),
                id,
            ),
            RetrySubject::Instance(id) => {
                let instance = self.state.instance_mut(id);
                (
                    instance
                        .activity
                        .edit(|activity| activity.retry_state.take()),
                    instance.row.resource,
                )
            }
        };
        let Some(before) = before else {
            return;
        };
        match (subject, before.holder) {
            (RetrySubject::Resource(id), Some(holder)) => {
                self.state.blocked.remove(&(holder, id));
                self.wake_holder(holder);
            }
            (RetrySubject::Instance(id), _) => self.wake_unknown_requirers(id),
            _ => {}
        }
        let stack = self.state.resource(owner).row.stack;
        self.state.stack_mut(stack).retrying.remove(&subject);
        self.remove(RowKey::Retry(subject));
        self.enqueue(owner);
    }

    /// Ends the wait for a signal of an action that is retried.
    pub(crate) fn restart_wait(&mut self, subject: RetrySubject) {
        if let Some(waiting) = signal::ended_by_retry(self.state, subject) {
            self.end_signal_wait(waiting);
        }
    }

    /// Resets up to `limit` failures in a stack. Returns `true` if no failures remain.
    pub(crate) fn reset_failures(&mut self, stack: StackId, limit: usize) -> bool {
        if only_recovers_from_lost_workers(self.state, stack) {
            return true;
        }
        let batch: Vec<RetrySubject> = {
            let retrying = &self.state.stack(stack).retrying;
            retrying.iter().take(limit).copied().collect()
        };
        let remaining = limit - batch.len();
        let renews = self.state.stack(stack).row.permits.renews_failed;
        for subject in batch {
            if let RetrySubject::Resource(id) = subject {
                if renews {
                    self.update_grants(GrantUpdate::Retried(id));
                }
                self.replan_replacement(id);
            }
            self.restart_wait(subject);
            self.clear_retry_state(subject);
        }
        let fallbacks: Vec<ResourceId> = {
            let fallbacks = &self.state.stack(stack).fallbacks;
            fallbacks.iter().take(remaining).copied().collect()
        };
        for id in fallbacks {
            self.end_fallback(id, true);
            if renews {
                self.update_grants(GrantUpdate::Revised(id, ConsentScope::Submission, None));
            }
        }
        let stack = self.state.stack(stack);
        stack.retrying.is_empty() && stack.fallbacks.is_empty()
    }

    /// Applies the stack's `on_failure` policy after a resource has failed.
    fn on_resource_failed(&mut self, id: ResourceId, is_drift_repair: bool) {
        let stack = self.state.resource(id).row.stack;
        let row = &self.state.stack(stack).row;
        if row.stop.is_some() || row.deleting {
            return;
        }
        let stop = match row.options.on_failure {
            OnFailure::Continue => return,
            // Do not halt the stack for a failed drift repair, because that would block the repair
            // of all other resources.
            OnFailure::Halt if is_drift_repair && self.state.has(Feature::RetryAfterFailure) => {
                return;
            }
            OnFailure::Halt => StopReason::Halted,
            // Roll back only failed changes, and never roll back an automatic rollback.
            OnFailure::Rollback if is_drift_repair || row.rolling_back => return,
            OnFailure::Rollback => StopReason::RollbackDue,
        };
        let resource = self.state.resource(id).row.name.clone();
        self.stop_stack(stack, stop, Message::StoppedByFailure { resource });
    }
}

fn with_policy(settings: &Settings, policy: Option<RetryPolicy>) -> Settings {
    let mut settings = settings.clone();
    if let Some(policy) = policy {
        settings.transient_attempts = policy.attempts;
        settings.retry_base_ms = policy.delay_ms;
        settings.retry_max_ms = policy.max_delay_ms;
    }
    settings
}

fn attempt_limit(settings: &Settings, class: ErrorClass) -> u32 {
    match class {
        ErrorClass::Transient => settings.transient_attempts,
        ErrorClass::Quota => settings.quota_attempts,
        ErrorClass::Permanent => settings.permanent_attempts,
        ErrorClass::Conflict => settings.conflict_attempts,
        ErrorClass::Pending => u32::MAX,
        ErrorClass::Final => 1,
    }
}

/// Returns the retry delay, which doubles with each attempt up to `retry_max_ms`.
fn back_off_ms(settings: &Settings, attempts: u32) -> u64 {
    doubled(settings.retry_base_ms, attempts.saturating_sub(1)).min(settings.retry_max_ms)
}

/// Returns the retry delay for an action that is marked as failed. Such an action has reached its
/// attempt limit but is still retried slowly. `extra_attempts` counts the attempts beyond the
/// limit.
fn failed_back_off_ms(settings: &Settings, extra_attempts: u32) -> u64 {
    doubled(FAILED_BASE_MS, extra_attempts).min(settings.retry_max_ms.max(FAILED_BASE_MS))
}

fn doubled(base_ms: u64, times: u32) -> u64 {
    base_ms.saturating_mul(1 << times.min(32))
}

/// Returns whether and when an action that has already failed can be retried.
pub(crate) fn retry_readiness(
    state: &State,
    retry_state: &RetryState,
    action: Action,
) -> Readiness {
    let RetryState {
        attempts,
        not_before_ms,
        failed,
        ..
    } = *retry_state;
    if !failed {
        let reason = WaitReason::BackingOff {
            attempts,
            not_before_ms,
        };
        return Readiness::Later(action, not_before_ms, reason);
    }
    if retry_state.is_final() || !state.has(Feature::RetryAfterFailure) {
        return Readiness::Blocked(failed_without_retry(attempts));
    }
    let reason = WaitReason::Failed {
        attempts,
        retry_at_ms: Some(not_before_ms),
    };
    Readiness::Later(action, not_before_ms, reason)
}

/// Returns the wait reason for a failure with no scheduled retry.
pub(crate) fn failed_without_retry(attempts: u32) -> WaitReason {
    WaitReason::Failed {
        attempts,
        retry_at_ms: None,
    }
}

/// Returns the action that `subject` was attempting (create, update or delete), for use in the
/// failure event.
fn attempted_action(state: &State, subject: RetrySubject) -> StackAction {
    let current = match subject {
        RetrySubject::Instance(id) if !state.wanted(id) => return StackAction::Delete,
        RetrySubject::Instance(id) => Some(id),
        RetrySubject::Resource(id) => state.resource(id).current,
    };
    let was_created = |id: InstanceId| {
        let row = &state.instance(id).row;
        row.is_present()
            && row.unfinished_create == 0
            && !(row.tainted && state.has(Feature::UnprovenLeftovers))
    };
    if current.is_some_and(was_created) {
        StackAction::Update
    } else {
        StackAction::Create
    }
}

fn stack_owns_name(state: &State, subject: RetrySubject) -> bool {
    let owner = match subject {
        RetrySubject::Resource(id) => id,
        RetrySubject::Instance(id) => state.instance(id).row.resource,
    };
    state.stack(state.resource(owner).row.stack).row.owns_name
}

fn retry_state_of(state: &State, subject: RetrySubject) -> Option<RetryState> {
    match subject {
        RetrySubject::Resource(id) => state.resource(id).retry_state.as_deref().copied(),
        RetrySubject::Instance(id) => state.instance(id).retry_state.as_deref().copied(),
    }
}

/// Returns whether the stack's only failures are lost workers with attempts left. A program that
/// dies with its step submits its stack again at each start, which must not end the backoff.
fn only_recovers_from_lost_workers(state: &State, stack: StackId) -> bool {
    let is_recovering = |subject: &RetrySubject| {
        let instance = match *subject {
            RetrySubject::Resource(id) => state.resource(id).current,
            RetrySubject::Instance(id) => Some(id),
        };
        instance.is_some_and(|id| state.instance(id).row.had_lost_call && state.is_worker_call(id))
            && retry_state_of(state, *subject)
                .is_some_and(|retry| !retry.failed && retry.attempts > 0)
    };
    let stack = state.stack(stack);
    stack.fallbacks.is_empty() && stack.retrying.iter().all(is_recovering)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum() {
        let settings = Settings::default();
        let waits: Vec<u64> = (1..=10)
            .map(|attempts| back_off_ms(&settings, attempts))
            .collect();
        assert_eq!(waits[..4], [1000, 2000, 4000, 8000]);
        assert_eq!(waits[9], settings.retry_max_ms);
        assert_eq!(back_off_ms(&settings, u32::MAX), settings.retry_max_ms);
        let after_failure: Vec<u64> = (0..5)
            .map(|times| failed_back_off_ms(&settings, times))
            .collect();
        assert_eq!(after_failure, [30_000, 60_000, 120_000, 240_000, 300_000]);
    }
}
