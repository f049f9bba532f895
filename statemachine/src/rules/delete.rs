//! Decides whether an obsolete instance can be deleted now, or why it must wait. Deletion is
//! irreversible, and dependents are deleted first.

use crate::command::{DeletionPolicy, Hook};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::hook::{awaits_enclosing_update, hook_readiness};
use crate::id::{InstanceId, ResourceId};
use crate::message::Message;
use crate::outcome::{StackBlocker, WaitReason};
use crate::permit::{Evidence, Forget, GrantUpdate, Permit, rule_set};
use crate::readiness::Readiness;
use crate::rollout::awaits_enclosing_rollout;
use crate::row::{Action, Role};
use crate::rules::failure::{failed_without_retry, retry_readiness};
use crate::rules::hold::hold_reason;
use crate::rules::order::delete_order_wait;
use crate::signal::delete_signal_readiness;
use crate::state::State;
use crate::state::displacement::name_claimant;

/// Returns whether the instance's deletion may start.
///
/// Dependents normally block the deletion. `covered` returns `true` for dependents to ignore
/// because they are deleted earlier in the same batch.
pub(crate) fn delete_readiness(
    state: &State,
    id: InstanceId,
    covered: impl Fn(InstanceId) -> bool,
) -> Readiness {
    let instance = state.instance(id);
    if let Some(flight) = instance.row.in_flight() {
        return Readiness::Blocked(WaitReason::InFlight {
            action: flight.action,
            engine: flight.engine,
        });
    }
    if state.wanted(id) || !instance.row.is_present() || state.is_deletion_postponed(id) {
        return Readiness::Idle;
    }
    if let Some(reason) = hold_reason(state, id) {
        return Readiness::Blocked(WaitReason::Held(reason));
    }
    if Permit::to_delete(state, id).is_none() {
        // The object is missing, or is tainted and stays until the next plan.
        return Readiness::Blocked(match instance.row.role {
            Role::Current => failed_without_retry(1),
            Role::Deposed { .. } => WaitReason::SuccessorNotSettled,
        });
    }
    if state.deferral(id).is_some() {
        return Readiness::Blocked(WaitReason::Stack(StackBlocker::ChangePending));
    }
    if let Some(wait) = delete_order_wait(state, id).or_else(|| delete_blocker(state, id, covered))
    {
        return Readiness::Blocked(wait);
    }
    let resource = instance.row.resource;
    if instance.row.is_current()
        && state.resource(resource).definition().is_none()
        && let Some(at_hook) = hook_readiness(state, resource, Action::Delete)
    {
        return at_hook;
    }
    if let Some(readiness) = delete_signal_readiness(state, id) {
        return readiness;
    }
    let Some(retry_state) = &instance.retry_state else {
        return Readiness::Now(Action::Delete);
    };
    retry_readiness(state, retry_state, Action::Delete)
}

/// Returns the reason an obsolete instance cannot be deleted yet, if any.
fn delete_blocker(
    state: &State,
    id: InstanceId,
    covered: impl Fn(InstanceId) -> bool,
) -> Option<WaitReason> {
    let row = &state.instance(id).row;
    let still_required = |requirer: InstanceId| {
        let owner = state.instance(requirer).row.resource;
        WaitReason::StillRequired {
            first: state.resource(owner).row.name.clone(),
        }
    };
    let desired = state.resource(row.resource).definition().is_some();
    if deletes_before_create(state, id) {
        return state
            .requirers_of(id)
            .find(|requirer| !covered(*requirer) && blocks_early_delete(state, *requirer))
            .map(still_required);
    }
    if !desired && awaits_enclosing_update(state, row.resource) {
        return Some(WaitReason::Hook(Hook::PreUpdate));
    }
    if !desired && !row.tainted && awaits_enclosing_rollout(state, row.resource) {
        return Some(WaitReason::SuccessorNotSettled);
    }
    if let Role::Deposed { .. } = row.role
        && desired
        && !row.tainted
        && !state.resource(row.resource).settled
    {
        return Some(WaitReason::SuccessorNotSettled);
    }
    state
        .requirers_of(id)
        .find(|requirer| !covered(*requirer))
        .map(still_required)
}

/// Returns whether an instance is deleted even though other instances still depend on it.
///
/// The replacement cannot be created until this instance is gone, and the dependents wait for the
/// replacement, so waiting for the dependents would deadlock. This applies to:
///
/// - the old instance in a `delete_first` replacement
/// - the current instance of a desired resource, if tainted or partially deleted
/// - an instance of a removed resource that holds a name that another resource needs
/// - an instance that the stack's plan deletes first ([`order`](super::order))
/// - an instance whose deletion cascades from any of these ([`cascade`](super::cascade))
pub(crate) fn deletes_before_create(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.cascade_delete
        || match state.resource(instance.row.resource).definition() {
            // The resource is in the template, so an assigned delete may still be called off if the
            // engine has not started it. The object would then survive. Return `false` in that
            // case, so that the object stays linked to its dependents.
            Some(_) => {
                instance.row.may_delete_before_create()
                    && !instance.row.is_delete_revocable()
                    && !state.wanted(id)
            }
            None => name_claimant(state, id).is_some(),
        }
}

/// Returns whether the dependent `requirer` delays the deletion in a delete-first replacement.
///
/// A dependent does so if it has a running action, is `Unknown`, or is about to be deleted. A
/// dependent with `cascade_delete` set blocks until it is gone, even if deleting it has failed or
/// needs approval.
pub(crate) fn blocks_early_delete(state: &State, requirer: InstanceId) -> bool {
    let instance = state.instance(requirer);
    instance.cascade_delete
        || instance.row.in_flight().is_some()
        || instance.row.is_unknown()
        || (!state.wanted(requirer) && instance.slot.is_awaited())
}

/// Returns whether the resource's deletion policy keeps the instance's object from being deleted.
///
/// In a template, partially created (tainted) and orphaned objects are deleted even with
/// `deletion_policy: retain`, because they were never in use. The `destroy = false` of a Terraform
/// configuration has no such exception.
pub(crate) fn is_retained(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let keeps_tainted = || rule_set(state).retains_tainted(&state.stack(resource.row.stack).row);
    (resource.policy()).is_some_and(|policy| policy.deletion == DeletionPolicy::Retain)
        && (!row.tainted || keeps_tainted())
}

/// Returns an obsolete instance that can now be removed from the state with its object left in
/// place.
fn instance_to_retain(state: &State, id: ResourceId) -> Option<Permit<Forget>> {
    let row = &state.resource(id).row;
    if state.stack(row.stack).abandons(&row.name) {
        // Abandoning a stack leaves all its objects in place, so an instance need not wait for its
        // dependents to be removed first.
        let is_abandoned = |id: &InstanceId| {
            let row = &state.instance(*id).row;
            rule_set(state).can_abandon(row) && !state.wanted(*id)
        };
        let abandoned = state.instances_of(id).find(is_abandoned)?;
        return Permit::to_forget(state, abandoned, Evidence::Abandoned);
    }
    let policy = state.resource(id).policy()?;
    if policy.deletion != DeletionPolicy::Retain {
        return None;
    }
    // A tainted instance that waits for the next plan must not hide the instances after it.
    let is_candidate = |id: &InstanceId| {
        is_retained(state, *id)
            && (!state.instance(*id).row.tainted || Permit::to_delete(state, *id).is_some())
    };
    let mut instances = state.instances_of(id).filter(is_candidate);
    let retained = instances.find(|instance| {
        let readiness = delete_readiness(state, *instance, |_| false);
        matches!(
            readiness,
            Readiness::Now(_)
                | Readiness::Later(..)
                | Readiness::Blocked(WaitReason::Failed { .. })
        )
    })?;
    Permit::to_delete(state, retained).map(Into::into)
}

impl ApplyContext<'_> {
    /// Removes the next retained instance from the state, and leaves its object in place, as
    /// `deletion_policy: retain` requires. Returns `false` if no such instance is ready.
    ///
    /// The removal cannot be undone. Call this method only after all other rules have run, because
    /// those rules determine which deletions must happen first.
    pub(crate) fn retain_next(&mut self) -> bool {
        while let Some(id) = self.retaining.pop_first() {
            if !self.state.resources.contains_key(&id) || self.defer_retention(id) {
                continue;
            }
            if let Some(permit) = instance_to_retain(self.state, id) {
                self.retain_instance(permit);
                return true;
            }
        }
        false
    }

    pub(crate) fn retain_instance(&mut self, permit: Permit<Forget>) {
        let Forget(instance) = *permit.action();
        self.update_grants(GrantUpdate::Retaining(instance));
        self.emit_instance(instance, EventKind::Forgotten, Message::Retained);
        let row = &self.state.instance(instance).row;
        let (retained_id, is_unknown) = (row.physical_id.clone(), row.is_unknown());
        self.forget(permit);
        if is_unknown {
            // The interrupted call may still report its object, which must not be deleted as a stray.
            self.drop_tombstone(instance);
        } else if let Some(tombstone) = self.state.tombstones.get_mut(&instance) {
            tombstone.retained = retained_id;
            self.touch_tombstone(instance);
        }
    }

    /// Lets the objects of the instance's resource be deleted, if that resource has been removed.
    pub(crate) fn stop_retaining(&mut self, instance: InstanceId) {
        let id = self.state.instance(instance).row.resource;
        let resource = self.state.resource_mut(id);
        if resource.definition().is_none()
            && let Some(policy) = &mut resource.row.last_policy
        {
            policy.deletion = DeletionPolicy::Delete;
            self.touch_resource(id);
            self.enqueue(id);
        }
    }

    /// Queues the resource for `retain_next` if it has an obsolete instance whose object must be
    /// left in place.
    pub(crate) fn queue_retention(&mut self, id: ResourceId) {
        if instance_to_retain(self.state, id).is_some() {
            self.retaining.insert(id);
        }
    }

    /// Updates the stack's count of obsolete instances.
    pub(crate) fn count_unwanted(&mut self, id: InstanceId, unwanted: bool) {
        let instance = self.state.instance_mut(id);
        if instance.unwanted == unwanted {
            return;
        }
        instance.unwanted = unwanted;
        let owner: ResourceId = instance.row.resource;
        let stack = self.state.resource(owner).row.stack;
        let count = &mut self.state.stack_mut(stack).unwanted;
        if unwanted {
            *count += 1
        } else {
            *count -= 1
        }
        self.schedule_stack_check(stack);
        self.wake_blocked(id);
    }
}
