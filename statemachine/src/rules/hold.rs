//! Tracks the actions that are held until an operator approves them.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::outcome::HoldReason;
use crate::permit::{
    GrantUpdate, Permit, awaits_plan_items, is_protected, is_shielded, is_spared_by_rollback,
    is_unproven_leftover, rule_set,
};
use crate::row::{Hold, ReportedDrift};
use crate::rules::cascade::cascade_source;
use crate::rules::current::is_type_change_due;
use crate::rules::repair_limit::is_recreation_unchosen;
use crate::state::State;

const FAILED_RECREATE: &str =
    "a failed create, whose cleanup would delete the missing object if that object still exists";

const UNPROVEN_LEFTOVER: &str =
    "a failed create, whose cleanup would delete an object that may have existed before";

const UNFINISHED_DELETION: &str = "an unfinished deletion; if the object is intact, keep it with \
    `anneal resource mark --healthy`";

/// Returns why an action on the instance needs approval, or `None` if no action is held.
pub(crate) fn hold_reason(state: &State, id: InstanceId) -> Option<HoldReason> {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let has_ended = || {
        resource
            .retry_state
            .as_ref()
            .is_some_and(|it| it.is_final())
    };
    if row.is_absent() && row.is_current() && state.wanted(id) && resource.unsettled == 0 {
        let is_held = Permit::to_create(state, row.resource).is_none() && !has_ended();
        return is_held.then_some(HoldReason::Creation);
    }
    if !row.is_present() || state.is_deletion_postponed(id) {
        return None;
    }
    let name = |resource: ResourceId| state.resource(resource).row.name.clone();
    let replacement = |reason: Text| {
        if is_shielded(state, id) {
            return HoldReason::Protected;
        }
        let trigger = rule_set(state)
            .automatic_trigger(state, row.resource)
            .map(name);
        HoldReason::Replacement { reason, trigger }
    };
    if !state.wanted(id) {
        let is_kept = rule_set(state).is_kept_without_hold(state, id);
        let is_held = !is_kept && Permit::to_delete(state, id).is_none();
        return is_held.then(|| match cascade_source(state, id) {
            _ if is_shielded(state, id) => HoldReason::Protected,
            None if row.tainted && resource.definition().is_none() => HoldReason::Deletion,
            _ if is_unproven_leftover(state, id) => replacement(UNPROVEN_LEFTOVER.into()),
            _ if row.tainted => replacement(FAILED_RECREATE.into()),
            _ if is_spared_by_rollback(state, id) => replacement(UNFINISHED_DELETION.into()),
            Some(source) => HoldReason::Cascade(name(source)),
            None => HoldReason::Deletion,
        });
    }
    if state.is_left_alone(id) {
        return None;
    }
    let lacks_permit = || Permit::to_replace(state, id).is_none();
    if is_type_change_due(state, row.resource) && lacks_permit() {
        return Some(replacement("a change of type".into()));
    }
    if row.drift == Some(ReportedDrift::Replaced)
        && !is_protected(state, row.resource)
        && lacks_permit()
    {
        return Some(replacement("an earlier request".into()));
    }
    Some(match row.consent.hold.as_deref()? {
        Hold::Replacement { reason, .. } => replacement(reason.clone()),
        Hold::MassVanish => HoldReason::MassVanish,
        Hold::RecurringDrift => HoldReason::RecurringDrift,
        Hold::EditedFile { path } => HoldReason::EditedFile { path: path.clone() },
        Hold::Missing if lacks_only_heal(state, id) => HoldReason::Vanished,
        Hold::Missing => HoldReason::Missing,
        Hold::Update { reason, .. } => HoldReason::Update {
            reason: reason.clone(),
        },
    })
}

/// Returns whether drift repair would recreate the missing object if a user had chosen `heal`.
fn lacks_only_heal(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    row.drift
        .is_some_and(|drift| is_recreation_unchosen(state, id, drift))
        && !row.consent.is_missing
        && !is_protected(state, row.resource)
}

impl ApplyContext<'_> {
    /// Makes an update or a replacement wait for an operator's approval.
    pub(crate) fn hold_change(&mut self, id: InstanceId, hold: Hold) {
        if self.state.instance(id).row.is_repair_held() {
            // The `hold` field is currently blocking a drift repair, and is about to be
            // overwritten. Clear the recorded drift, so that the repair does not run without
            // approval. The drift record is outdated anyway, because the provider has just found
            // the object.
            self.edit_metadata(id, |row| row.drift = None);
            self.track_drift(id, false);
        }
        self.set_hold(id, hold);
    }

    pub(crate) fn set_hold(&mut self, id: InstanceId, hold: Hold) {
        self.edit_metadata(id, |row| {
            row.consent
                .extras
                .edit(|extras| extras.hold = Some(Box::new(hold)));
        });
    }

    /// Clears the instance's "waiting for approval" state. The action is then reconsidered, and
    /// waits again if it still needs approval.
    pub(crate) fn release_hold(&mut self, id: InstanceId) {
        let row = &self.state.instance(id).row;
        let (owner, Some(hold)) = (row.resource, row.consent.hold.as_deref()) else {
            return;
        };
        let stack = self.state.resource(owner).row.stack;
        match hold {
            Hold::Replacement { .. }
            | Hold::Update { .. }
            | Hold::EditedFile { .. }
            | Hold::Missing => {}
            Hold::MassVanish => self.edit_stack(stack).consent.vanished.clear(),
            Hold::RecurringDrift => {
                let extras = &mut self.state.resource_mut(owner).row.extras;
                extras.edit(|extras| extras.repairs = None);
                self.touch_resource(owner);
            }
        }
        self.edit_metadata(id, |row| {
            row.consent.extras.edit(|extras| extras.hold = None);
        });
    }

    /// Retries an action that is waiting for approval. Called when the operator retries the
    /// resource or resubmits the stack.
    ///
    /// Does nothing if the action waits because many objects went missing at once. Those objects
    /// must be read again first; see `recheck_missing`.
    pub(crate) fn retry_held(&mut self, id: InstanceId) {
        if !is_retryable(self.state, id) {
            return;
        }
        if self.state.instance(id).row.consent.hold.as_deref() == Some(&Hold::Missing) {
            // The update runs again, and finds out whether the object is still missing.
            self.edit_metadata(id, |row| row.drift = None);
            self.track_drift(id, false);
        }
        self.release_hold(id);
    }

    /// Like `retry_held`, but for up to `limit` instances of the stack. Returns the number of
    /// instances processed, and whether more remain.
    pub(crate) fn retry_held_batch(&mut self, stack: StackId, limit: usize) -> (usize, bool) {
        let held = self.state.stack(stack).held.iter().copied();
        let renews = self.state.stack(stack).row.permits.renews_failed;
        let is_renewed = |state: &State, id: InstanceId| {
            let reason = hold_reason(state, id).filter(|_| renews);
            matches!(
                reason,
                Some(HoldReason::Creation | HoldReason::Update { .. })
            )
        };
        let mut retryable =
            held.filter(|id| is_retryable(self.state, *id) || is_renewed(self.state, *id));
        let batch: Vec<InstanceId> = retryable.by_ref().take(limit).collect();
        let has_more = retryable.next().is_some();
        for id in &batch {
            if is_renewed(self.state, *id) {
                self.update_grants(GrantUpdate::Retried(self.state.instance(*id).row.resource));
            }
            self.retry_held(*id);
        }
        (batch.len(), has_more)
    }

    /// Re-evaluates a stack's held actions after its options have changed.
    pub(crate) fn wake_held(&mut self, stack: StackId) {
        let held = self.state.stack(stack).held.iter();
        let owners: Vec<_> = held
            .map(|id| self.state.instance(*id).row.resource)
            .collect();
        self.enqueue_all(owners);
    }

    /// Re-evaluates a stack's pending deletions after its options have changed, because the new
    /// options may hold them.
    ///
    /// This cannot be left to a queued review. A member that restarts in the meantime would derive
    /// the holds from the new options, and so disagree with the other members.
    pub(crate) fn wake_unwanted(&mut self, stack: StackId) {
        let state = &*self.state;
        let stack = state.stack(stack);
        if stack.unwanted == 0 {
            return;
        }
        let is_unwanted = |instance| state.instance(instance).unwanted;
        let resources = stack.names.values().copied();
        let owners = resources.filter(|id| state.instances_of(*id).any(is_unwanted));
        let owners: Vec<_> = owners.collect();
        self.enqueue_all(owners);
    }

    /// Cancels an unapproved replacement if the resource's desired state has changed in the
    /// meantime. The new desired state may not need a replacement.
    pub(crate) fn release_outdated_hold(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let Some(current) = resource.current.filter(|_| !self.loading) else {
            return;
        };
        if let Some(Hold::Replacement { fingerprint, .. } | Hold::Update { fingerprint, .. }) =
            self.state.instance(current).row.consent.hold.as_deref()
            && resource.unsettled == 0
            && self.state.desired_fingerprint(id) != Some(*fingerprint)
        {
            self.release_hold(current);
        }
    }

    /// Adds the instance to its stack's set of instances that wait for approval, or removes it, as
    /// needed. Emits an `ApprovalRequired` event when the wait begins.
    pub(crate) fn update_held(&mut self, id: InstanceId) {
        let reason = hold_reason(self.state, id);
        let stack = self.state.stack_of(id);
        let held = &mut self.state.stack_mut(stack).held;
        match reason {
            None => drop(held.remove(&id)),
            Some(reason) => {
                if held.insert(id) && !self.loading && !awaits_plan_items(self.state, stack) {
                    self.emit_instance(id, EventKind::ApprovalRequired, reason.message());
                }
            }
        }
    }
}

fn is_retryable(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    row.consent.hold.as_deref().is_some_and(|hold| match hold {
        Hold::MassVanish => false,
        // A plan that does not show the repair must not start it.
        Hold::EditedFile { .. } => {
            !state
                .stack(state.stack_of(id))
                .row
                .semantics()
                .updates_need_plan
        }
        Hold::Missing => !state.resource(row.resource).settled,
        _ => true,
    })
}
