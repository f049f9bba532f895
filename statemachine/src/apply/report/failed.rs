//! Handles failed actions and calls with an indeterminate result.

use crate::apply::report::late::unconfirmed_id;
use crate::command::{ErrorClass, Failure, ProbeResult, ReportedObject};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, RetrySubject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::permit::{GrantUpdate, needs_grant, rule_set};
use crate::row::{Action, AssignmentRow, ObservedState, is_plugin_type};
use crate::rules::failure::FailedAttempt;
use crate::state::State;

/// How long a provider call may still take effect after being aborted, in milliseconds. Requests
/// that the call has sent may still be in transit.
///
/// The period starts when the engine aborts the call or loses its lease, regardless of the call's
/// own deadline. A provider whose changes take longer to become visible declares the extra delay as
/// `lag` in its schema.
const ABORTED_CALL_GRACE_MS: u64 = 2_500;

impl ApplyContext<'_> {
    pub(super) fn on_failed(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        mut failure: Failure,
    ) {
        failure.class = classify(self.state, id, assignment, &failure);
        let is_final = failure.class == ErrorClass::Final;
        if is_final && assignment.action == Action::Create {
            self.update_grants(GrantUpdate::CreateFailed(
                self.state.instance(id).row.resource,
                assignment.token.0,
            ));
        }
        // After a failed delete that is not retried, the next plan reads the object.
        let needs_probe = !(is_final && assignment.action == Action::Delete);
        if !failure.before_effect && !failure.partially_applied && needs_probe {
            return self.on_uncertain_failure(
                id,
                assignment,
                to_failed_attempt(&failure),
                failure.physical_id,
            );
        }
        let counts = targets_desired_state(self.state, id, assignment);
        let owner = self.state.instance(id).row.resource;
        self.edit(id, |row| row.assignment = None);
        self.record_failure_id(id, failure.physical_id.as_ref());
        if let Some(partial) = failure.partial_object.clone() {
            self.store_attributes(id, partial.values, Some(partial.private));
        }
        match (assignment.action, failure.before_effect) {
            (Action::Create, true) => self.on_create_without_effect(id),
            (Action::Create, false) => self.taint(id, &failure),
            (Action::Update, true) => self.set_requires(id, assignment.requires_before.clone()),
            (Action::Update, false) => self.edit(id, |row| row.fingerprint = None),
            (Action::Delete, true) => self.on_delete_refused(id, assignment),
            (Action::Delete, false) | (Action::Probe, _) => {}
        }
        if is_final && assignment.action == Action::Delete && self.delete_later(id, assignment) {
            self.emit_instance(id, EventKind::Declined, Message::external(&failure.message));
        } else if assignment.action == Action::Delete && !self.state.wanted(id) {
            self.count_failure(RetrySubject::Instance(id), to_failed_attempt(&failure));
        } else if counts {
            self.count_failure(RetrySubject::Resource(owner), to_failed_attempt(&failure));
        }
    }

    /// Treats an object as intact if no call has begun to delete it, so that declaring its resource
    /// again keeps the object. In a Terraform configuration, the next plan makes that decision.
    fn on_delete_refused(&mut self, id: InstanceId, assignment: &AssignmentRow) {
        let owner = self.state.instance(id).row.resource;
        let stack = &self.state.stack(self.state.resource(owner).row.stack).row;
        if rule_set(self.state).is_intact_after_refusal(stack, assignment) {
            self.edit(id, |row| {
                row.delete_begun = false;
                row.effect = None;
            });
            self.reattach_requirers(id, &assignment.detached);
        }
    }

    /// Taints an instance whose create failed partway. If the physical id is unknown, a probe or an
    /// operator must find the object.
    ///
    /// Unless the provider returned an id with this failure, the stored id is cleared, because it
    /// comes from an earlier attempt and may identify a different object. Types that use a name as
    /// their id, such as a file path, keep the stored id.
    fn taint(&mut self, id: InstanceId, failure: &Failure) {
        if failure.physical_id.is_none() && !self.state.instance(id).row.traits.id_is_name {
            self.replace_physical_id(id, None);
        }
        self.edit(id, |row| {
            row.tainted = true;
            (row.consent.extras).edit(|extras| extras.is_unproven = failure.is_unproven);
            if row.physical_id.is_none() && !row.traits.derived_id {
                row.observed = ObservedState::Unknown;
                if let Some(effect) = &mut row.effect {
                    effect.in_doubt = true;
                    effect.seen_absent = false;
                }
            } else {
                row.observed = ObservedState::Present { healthy: false };
                row.seen_present = true;
                row.effect = None;
            }
        });
        self.update_grants(GrantUpdate::Tainted(self.state.instance(id).row.resource));
    }

    /// Handles a provider call that failed but may still have changed the object. The instance's
    /// state becomes `Unknown`. The attempt counts towards the retry limit if it targeted the
    /// current desired state.
    fn on_uncertain_failure(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        failure: FailedAttempt,
        physical_id: Option<Text>,
    ) {
        let counts = targets_desired_state(self.state, id, assignment);
        let owner = self.state.instance(id).row.resource;
        self.record_failure_id(id, physical_id.as_ref());
        self.set_unknown(id, false);
        self.emit_instance(id, EventKind::Unknown, failure.message.clone());
        if assignment.action == Action::Delete {
            self.count_failure(RetrySubject::Instance(id), failure);
        } else if counts {
            self.count_failure(RetrySubject::Resource(owner), failure);
        }
    }

    /// Handles a call with an indeterminate result. The call counts as a failed attempt, so that an
    /// action that always times out eventually fails.
    pub(super) fn on_indeterminate(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        message: Message,
        physical_id: Option<Text>,
    ) {
        let failure = FailedAttempt::new(ErrorClass::Transient, message);
        match assignment.action {
            Action::Probe => self.on_probe_failed(id, failure),
            _ => self.on_uncertain_failure(id, assignment, failure, physical_id),
        }
    }

    /// Handles a probe that reports a failure. A failure with an object is that of the lost update,
    /// whose response the probe has found.
    pub(super) fn on_probe_failure(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        failure: Failure,
    ) {
        let attempt = to_failed_attempt(&failure);
        let row = &self.state.instance(id).row;
        let owner = row.resource;
        let is_update = (row.effect.as_ref()).is_some_and(|lost| lost.action == Action::Update);
        let object = match failure.partial_object {
            Some(object) if is_update && is_plugin_call(self.state, id) => object,
            _ => return self.on_probe_failed(id, attempt),
        };
        let counts = targets_desired_state(self.state, id, assignment);
        let object = ReportedObject {
            values: object.values,
            private: Some(object.private),
            ..ReportedObject::default()
        };
        self.on_probed(id, assignment, ProbeResult::Differs(object));
        if counts {
            self.count_failure(RetrySubject::Resource(owner), attempt);
        }
    }

    pub(super) fn on_probe_failed(&mut self, id: InstanceId, failure: FailedAttempt) {
        self.edit(id, |row| row.assignment = None);
        self.count_failure(RetrySubject::Instance(id), failure);
    }

    /// Handles a create that had no effect because the object's name is already in use.
    pub(super) fn on_create_conflict(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        message: Text,
        physical_id: Option<Text>,
    ) {
        let counts = targets_desired_state(self.state, id, assignment);
        let owner = self.state.instance(id).row.resource;
        let holder =
            physical_id.and_then(|physical_id| self.holders().conflicting_holder(id, &physical_id));
        self.edit(id, |row| row.assignment = None);
        self.on_create_without_effect(id);
        if counts {
            self.on_name_conflict(owner, holder, Message::external(&message));
        }
    }

    /// Stores the physical id that a provider returned along with a failure.
    ///
    /// Does nothing if another instance has that id, or if this instance already has an id whose
    /// object is known to exist.
    fn record_failure_id(&mut self, id: InstanceId, physical_id: Option<&Text>) {
        let is_unconfirmed = self.state.instance(id).row.physical_id.is_none()
            || unconfirmed_id(self.state, id).is_some();
        if let Some(physical_id) = physical_id
            && is_unconfirmed
            && self.holders().other_holder(id, physical_id).is_none()
        {
            self.replace_physical_id(id, Some(physical_id.clone()));
        }
    }

    /// Returns the current state machine time plus a grace period. A provider call that has been
    /// aborted or declined may still take effect until this deadline, but not later.
    pub(crate) fn late_effect_deadline_ms(&self) -> u64 {
        self.stamp.state_ms.saturating_add(ABORTED_CALL_GRACE_MS)
    }

    /// Updates an instance after its action was lost or ended with an indeterminate result.
    pub(crate) fn set_unknown(&mut self, id: InstanceId, lost: bool) {
        let deadline_ms = self.late_effect_deadline_ms();
        self.edit(id, |row| {
            let action = row.assignment.as_ref().map(|assignment| assignment.action);
            match &mut row.assignment {
                Some(assignment) if lost => assignment.lost = true,
                assignment => *assignment = None,
            }
            row.had_lost_call = true;
            if action == Some(Action::Probe) {
                return;
            }
            if row.traits.derived_id {
                // The type has no external object, so no probe is needed. Treat the interrupted
                // action as not done, because repeating the action is safe.
                row.observed = match action {
                    Some(Action::Create) => ObservedState::Absent,
                    _ => ObservedState::Present { healthy: true },
                };
                if action == Some(Action::Update) {
                    row.fingerprint = None;
                }
                return;
            }
            row.observed = ObservedState::Unknown;
            if let Some(effect) = &mut row.effect {
                effect.in_doubt = true;
                effect.seen_absent = false;
                effect.not_after_ms = effect.not_after_ms.min(deadline_ms);
            }
        });
        if self.state.instance(id).row.is_absent() {
            // The instance has no object, so discard any id that the aborted call reported.
            self.set_physical_id(id, None);
            self.set_requires(id, Default::default());
        }
        self.record_target_fingerprint(id);
    }

    /// Stores the fingerprint (a digest of the inputs) that an interrupted create or update was
    /// trying to apply.
    ///
    /// The inputs include values from the instance's dependencies, so call this method before those
    /// dependencies change.
    fn record_target_fingerprint(&mut self, id: InstanceId) {
        let row = &self.state.instance(id).row;
        let Some(effect) = row
            .effect
            .as_ref()
            .filter(|effect| effect.target_fingerprint.is_none())
        else {
            return;
        };
        if effect.action == Action::Delete {
            return;
        }
        let target =
            crate::rules::probe::compute_target_fingerprint(self.state, id, effect.definition);
        if target.is_some() {
            self.edit_metadata(id, |row| {
                if let Some(effect) = &mut row.effect {
                    effect.target_fingerprint = target;
                }
            });
        }
    }
}

pub(super) fn to_failed_attempt(failure: &Failure) -> FailedAttempt {
    FailedAttempt {
        class: failure.class,
        message: Message::external(&failure.message),
        retry_after_ms: failure.retry_after_ms,
        holder: None,
    }
}

/// Returns the class that decides whether the failed action is retried.
///
/// A create that left an object behind is not repeated, unless the type makes repeated creates
/// safe. A template retries its other actions even if a plugin would end them.
fn classify(
    state: &State,
    id: InstanceId,
    assignment: &AssignmentRow,
    failure: &Failure,
) -> ErrorClass {
    let row = &state.instance(id).row;
    let stack = state.stack(state.resource(row.resource).row.stack);
    let has_created = failure.partially_applied && !failure.before_effect;
    match assignment.action {
        Action::Create
            if has_created && needs_grant(state, row.resource) && !row.traits.honours_keys =>
        {
            ErrorClass::Final
        }
        // The retry of an update that could not be repeated would find nothing to change, and succeed.
        Action::Update if failure.partially_applied && is_plugin_call(state, id) => failure.class,
        // A worker that cannot read its object also reports "no effect" if it cannot tell.
        Action::Update | Action::Delete
            if (!failure.before_effect || state.is_worker_call(id))
                && state.has(Feature::UnrepeatableCalls)
                && !is_plugin_type(state.type_name_of(id)) =>
        {
            failure.class
        }
        Action::Update | Action::Delete
            if failure.class == ErrorClass::Final
                && stack.row.semantics().retries_final_failures =>
        {
            ErrorClass::Transient
        }
        _ => failure.class,
    }
}

/// Returns whether the rules of [`Feature::UnfinishedCalls`] apply to the instance's calls.
fn is_plugin_call(state: &State, id: InstanceId) -> bool {
    state.has(Feature::UnfinishedCalls)
        && state.instance(id).row.traits.outlives_engine
        && is_plugin_type(state.type_name_of(id))
}

/// Returns whose failed attempt it is if the worker that runs the instance's action is lost.
/// Returns `None` for a built-in type, whose actions cannot be what stopped a member.
pub(crate) fn subject_of_worker_call(state: &State, id: InstanceId) -> Option<RetrySubject> {
    let row = &state.instance(id).row;
    let assignment = row.assignment.as_deref()?;
    if !state.is_worker_call(id) {
        return None;
    }
    match assignment.action {
        Action::Probe | Action::Delete => Some(RetrySubject::Instance(id)),
        Action::Create | Action::Update => targets_desired_state(state, id, assignment)
            .then_some(RetrySubject::Resource(row.resource)),
    }
}

/// Returns whether the assignment was applying the resource's current desired state. If the
/// desired state has changed since, a failure does not count towards the retry limit.
fn targets_desired_state(state: &State, id: InstanceId, assignment: &AssignmentRow) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    if !state.wanted(id) || resource.definition() != Some(assignment.definition) {
        return false;
    }
    let target = row
        .effect
        .as_ref()
        .and_then(|effect| effect.target_fingerprint);
    resource.unsettled > 0 || target.is_none() || target == state.desired_fingerprint(row.resource)
}
