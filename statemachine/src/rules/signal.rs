//! Handles actions that complete only after an external signal.
//!
//! No engine is occupied during the wait. When a signal arrives or the wait times out, a new
//! provider call is scheduled: a delete if the waiting action is a delete, and otherwise an update.
//! This module does not interpret signal payloads.

use crate::command::{ErrorClass, SignalWait, StackAction};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject};
use crate::message::Message;
use crate::outcome::WaitReason;
use crate::row::{Action, AssignmentRow, RowKey, SignalWaitRow};
use crate::rules::Readiness;
use crate::rules::failure::FailedAttempt;
use crate::rules::settle::desired_fingerprint;
use crate::state::State;

fn current_signal_wait(state: &State, id: ResourceId) -> Option<&SignalWaitRow> {
    let current = state.resource(id).current?;
    state.instance(current).row.signal_wait.as_deref()
}

/// Returns whether the resource has received a signal that has not been processed yet.
pub(crate) fn is_signalled(state: &State, id: ResourceId) -> bool {
    current_signal_wait(state, id).is_some_and(|awaits| has_new_signal(state, awaits))
}

fn has_new_signal(state: &State, awaits: &SignalWaitRow) -> bool {
    let last = |source: &InstanceId| state.signals.get(source).map_or(0, |signals| signals.last);
    let mut sources = awaits.sources.iter();
    sources.any(|source| last(source) > awaits.processed_through)
}

/// If the instance's delete is waiting for a signal, returns the state of that wait.
pub(crate) fn delete_wait(state: &State, id: InstanceId) -> Option<&SignalWaitRow> {
    let awaits = state.instance(id).row.signal_wait.as_deref();
    awaits.filter(|awaits| awaits.action == Action::Delete)
}

/// Decides when to call the provider again for a delete that is waiting for an external signal. The
/// call is due now if a signal has arrived, and otherwise when the wait times out.
///
/// Returns `None` if the delete is not waiting. Also returns `None` if the delete has failed and no
/// new signal has arrived.
pub(crate) fn delete_signal_readiness(state: &State, id: InstanceId) -> Option<Readiness> {
    let awaits = delete_wait(state, id)?;
    if has_new_signal(state, awaits) {
        return Some(Readiness::Now(Action::Delete));
    }
    let from_ms = awaits.until_ms.unwrap_or(u64::MAX);
    let reason = WaitReason::Signal { until_ms: None };
    let has_failed = state.instance(id).retry_state.is_some();
    (!has_failed).then_some(Readiness::Later(Action::Delete, from_ms, reason))
}

/// If the resource is waiting for a signal, returns `Readiness::Later` with the time at which the
/// wait expires.
///
/// Returns `None` if the resource is not waiting, a signal has arrived, or its desired state has
/// changed.
pub(crate) fn signal_readiness(state: &State, id: ResourceId) -> Option<Readiness> {
    let awaits = current_signal_wait(state, id)?;
    if is_signalled(state, id) || desired_fingerprint(state, id) != Some(awaits.fingerprint) {
        return None;
    }
    let until_ms = awaits.until_ms;
    let reason = WaitReason::Signal { until_ms };
    Some(Readiness::Later(
        Action::Update,
        until_ms.unwrap_or(u64::MAX),
        reason,
    ))
}

impl ApplyContext<'_> {
    /// Removes the signals stored for `id`, which identifies an instance or a whole stack (see
    /// `StackId::inbox`).
    pub(crate) fn remove_signals(&mut self, id: InstanceId) {
        if let Some(signals) = self.state.signals.remove(&id) {
            let ids = signals.into_ids();
            ids.for_each(|signal| self.remove(RowKey::Signal(id, signal)));
        }
    }

    /// Re-evaluates the resources that are waiting for signals sent to `source`.
    pub(crate) fn wake_waiting(&mut self, source: InstanceId) {
        let all = (source, InstanceId(0))..=(source, InstanceId(u64::MAX));
        let waiting = self
            .state
            .signal_waiters
            .range(all)
            .map(|(_, waiting)| *waiting);
        let waiting = waiting.filter_map(|id| self.state.instances.get(&id));
        let owners: Vec<ResourceId> = waiting.map(|waiting| waiting.row.resource).collect();
        owners.into_iter().for_each(|id| self.enqueue(id));
    }

    /// Makes the instance wait for a signal after a create or update call.
    ///
    /// `fingerprint` identifies the desired state being applied. If the instance was already
    /// waiting with the same fingerprint, the timeout is not restarted.
    pub(crate) fn await_signal(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        fingerprint: Digest,
        requested: &SignalWait,
    ) {
        let before = self.state.instance(id).row.signal_wait.as_deref().cloned();
        let ongoing = before
            .as_ref()
            .filter(|before| before.fingerprint == fingerprint);
        let now_ms = self.stamp.state_ms;
        let until_ms = match ongoing {
            Some(before) => before.until_ms,
            None => requested.timeout_ms.map(|ms| now_ms.saturating_add(ms)),
        };
        if ongoing.is_none() {
            self.emit_instance(id, EventKind::AwaitsSignal, Message::SignalExpected);
            let action = match assignment.action {
                Action::Create => StackAction::Create,
                _ => StackAction::Update,
            };
            self.set_event_action(Some((action, None)));
        }
        let timed_out = ongoing.is_some() && until_ms.is_some_and(|end| assignment.since_ms >= end);
        let awaits = SignalWaitRow {
            fingerprint,
            sources: self.signal_sources(id, assignment.definition, requested.reads_inbox),
            // The provider has now seen all signals that arrived before this assignment. The
            // exception is the first call, which only starts the wait and processes no signals.
            processed_through: before.as_ref().map_or(0, |_| assignment.token.0),
            until_ms,
            action: before.map_or(assignment.action, |before| before.action),
        };
        self.set_signal_wait(id, Some(awaits));
        self.clear_retry_state(RetrySubject::Instance(id));
        let owner = RetrySubject::Resource(self.state.instance(id).row.resource);
        if timed_out {
            let message = Message::SignalOverdue;
            self.count_failure(owner, FailedAttempt::new(ErrorClass::Transient, message));
        } else {
            self.clear_retry_state(owner);
        }
    }

    /// Starts or continues waiting for the signal that completes a delete.
    ///
    /// A timeout does not fail the delete. It only triggers another provider call, which checks
    /// whether the signal can still arrive.
    pub(crate) fn await_delete_signal(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        requested: SignalWait,
    ) {
        if delete_wait(self.state, id).is_none() {
            self.emit_instance(id, EventKind::AwaitsSignal, Message::SignalExpected);
            self.set_event_action(Some((StackAction::Delete, None)));
        }
        let now_ms = self.stamp.state_ms;
        let awaits = SignalWaitRow {
            fingerprint: Digest::default(),
            sources: [id].into(),
            processed_through: assignment.token.0,
            until_ms: requested.timeout_ms.map(|ms| now_ms.saturating_add(ms)),
            action: Action::Delete,
        };
        self.set_signal_wait(id, Some(awaits));
        self.clear_retry_state(RetrySubject::Instance(id));
    }

    /// If the instance's delete is waiting for a signal, abandons that wait, so that a retry starts
    /// the delete from the beginning.
    pub(crate) fn reset_delete_wait(&mut self, id: InstanceId) {
        if delete_wait(self.state, id).is_some() {
            self.set_signal_wait(id, None);
        }
    }

    /// Returns the instances whose incoming signals can wake the waiting instance `id`.
    ///
    /// These are `id` itself and every instance that `definition` references with `get_resource`.
    /// If `reads_inbox` is set, signals sent to the whole stack count too.
    fn signal_sources(
        &self,
        id: InstanceId,
        definition: Digest,
        reads_inbox: bool,
    ) -> Box<[InstanceId]> {
        let resource = self.state.resource(self.state.instance(id).row.resource);
        let names = &self.state.stack(resource.row.stack).names;
        let references = &self.state.catalogue.definition(definition).references;
        let by_id = references
            .iter()
            .filter(|reference| reference.attribute.is_none());
        let others = by_id.filter_map(|reference| {
            let other = names.get(&reference.resource)?;
            self.state.resource(*other).current
        });
        let mut sources: Vec<InstanceId> = others.chain([id]).collect();
        sources.extend(reads_inbox.then(|| resource.row.stack.inbox()));
        sources.sort();
        sources.dedup();
        sources.into()
    }

    /// Ends the wait for a signal. Returns the action that started the wait, or `None` if the
    /// instance was not waiting.
    pub(crate) fn end_signal_wait(&mut self, id: InstanceId) -> Option<Action> {
        let awaits = self.state.instance(id).row.signal_wait.as_deref()?;
        let action = awaits.action;
        self.set_signal_wait(id, None);
        Some(action)
    }

    /// Ends the current wait, so that a retry waits for the full timeout again.
    pub(crate) fn reset_signal_wait(&mut self, id: ResourceId) {
        if let Some(current) = self.state.resource(id).current {
            self.end_signal_wait(current);
        }
    }

    /// Marks the signals that arrived before an assignment as processed.
    pub(crate) fn mark_signals_processed(&mut self, id: InstanceId, assignment: &AssignmentRow) {
        if let Some(awaits) = self.state.instance(id).row.signal_wait.as_deref() {
            let processed_through = assignment.token.0;
            let awaits = SignalWaitRow {
                processed_through,
                ..awaits.clone()
            };
            self.set_signal_wait(id, Some(awaits));
        }
    }

    fn set_signal_wait(&mut self, id: InstanceId, awaits: Option<SignalWaitRow>) {
        let sources = |awaits: Option<&SignalWaitRow>| -> Vec<InstanceId> {
            awaits.map_or_else(Vec::new, |awaits| awaits.sources.to_vec())
        };
        for source in sources(self.state.instance(id).row.signal_wait.as_deref()) {
            self.state.signal_waiters.remove(&(source, id));
        }
        for source in sources(awaits.as_ref()) {
            self.state.signal_waiters.insert((source, id));
        }
        self.edit_metadata(id, |row| {
            row.extras
                .edit(|extras| extras.signal_wait = awaits.map(Box::new));
        });
    }
}
