//! Applies the explicit actions of a reviewed plan, such as tainting an instance or removing it
//! from the state. These actions take effect in the same log entry as the plan's change.

use crate::command::{Consent, PlannedActions, Policy};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId, RetrySubject, StackId, Text};
use crate::level::Feature;
use crate::outcome::Rejection;
use crate::row::{ObservedState, ReportedDrift};

impl ApplyContext<'_> {
    /// Rejects a plan that forgets, taints or restores a busy instance. An instance is busy if it
    /// has a running action or an unknown state.
    ///
    /// Applying only the rest of the plan would be unsafe. Without its `forget` action, for
    /// example, a removed resource's object would be deleted. A requested replacement could also be
    /// lost.
    pub(crate) fn check_planned_actions(&self, consent: &Consent) -> Result<(), Rejection> {
        let Some(actions) = consent.actions() else {
            return Ok(());
        };
        let ids = actions.forget.iter().chain(&actions.taint);
        let ids = ids.chain(&actions.restore);
        let mut instances = ids.filter_map(|id| self.state.instances.get(id));
        match instances.find(|it| !it.row.is_present() && !it.row.is_absent()) {
            Some(busy) => Err(Rejection::ActionInFlight {
                name: self.state.resource(busy.row.resource).row.name.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Applies the explicit actions listed in a reviewed plan, such as tainting an instance or
    /// removing it from the state. Actions on instances that no longer exist are ignored.
    pub(crate) fn apply_planned_actions(&mut self, stack: StackId, actions: &PlannedActions) {
        self.edit_stack(stack).consent.planned_at = self.index;
        if let Some(host) = &actions.host {
            self.move_to_host(stack, host);
        }
        self.wake_cascades(stack);
        // Track the instances whose deletion the plan cancels. `State::wanted` cannot identify them
        // yet, because their resource definitions are applied only after this method returns.
        let mut restored = Vec::new();
        if self.state.has(Feature::Configurations) {
            self.set_plan(stack, &actions.order, &actions.skip);
            restored = self.present_instances(stack, &actions.restore);
            restored.retain(|id| self.cancel_deletion(*id));
        }
        let is_restored = |id| restored.binary_search(&id).is_ok();
        self.cancel_planned_replacements(stack);
        for id in self.present_instances(stack, &actions.forget) {
            self.track_drift(id, false);
            self.retain_instance(id);
        }
        for id in self.present_instances(stack, &actions.vanished) {
            self.repair_drift(id, ReportedDrift::Vanished);
        }
        for id in self.present_instances(stack, &actions.update) {
            if self.state.wanted(id) || is_restored(id) {
                self.release_hold(id);
                self.edit(id, |row| row.fingerprint = None);
            }
        }
        for id in actions.destroy.iter().chain(&actions.replace) {
            if self.belongs_to(*id, stack) {
                self.approve_destruction(*id);
                self.release_hold(*id);
            }
        }
        for id in self.present_instances(stack, &actions.replace) {
            if self.state.wanted_unless_cascaded(id) || is_restored(id) {
                self.schedule_replacement(id);
            }
        }
        for id in self.present_instances(stack, &actions.taint) {
            if self.state.wanted_unless_cascaded(id) || is_restored(id) {
                self.edit_metadata(id, |row| {
                    row.consent.extras.edit(|extras| extras.approved_at = 0);
                });
                self.schedule_replacement(id);
            } else {
                self.approve_destruction(id);
            }
        }
    }

    /// Cancels the deletion of an instance and puts the instance back into use. Returns `false` if
    /// the instance cannot be restored, for example because its resource has a newer object.
    fn cancel_deletion(&mut self, id: InstanceId) -> bool {
        let row = &self.state.instance(id).row;
        if !row.is_restorable_by_plan() || self.has_successor(id) {
            return false;
        }
        if !row.is_current() {
            self.restore_instance(id);
        }
        self.cancel_cascade(id);
        self.clear_retry_state(RetrySubject::Instance(id));
        self.edit(id, |row| {
            row.delete_begun = false;
            row.effect = None;
            row.drift = None;
            row.observed = ObservedState::Present { healthy: true };
        });
        self.track_drift(id, false);
        true
    }

    fn has_successor(&self, id: InstanceId) -> bool {
        let current = self
            .state
            .resource(self.state.instance(id).row.resource)
            .current;
        current.is_some_and(|current| current != id && self.state.instance(current).row.may_exist())
    }

    /// Moves every resource of the stack that has a host placement to `host`.
    ///
    /// All resources are updated in one log entry. Batching is unnecessary, because a stack moves
    /// only after the permanent loss of a host.
    fn move_to_host(&mut self, stack: StackId, host: &Text) {
        let place = |policy: &mut Option<Box<Policy>>| {
            if let Some(policy) = policy
                && let Some(placed) = &mut policy.placement.host
            {
                placed.clone_from(host);
            }
        };
        let resources: Vec<ResourceId> = self.state.stack(stack).names.values().copied().collect();
        for id in resources {
            let row = &mut self.state.resource_mut(id).row;
            if let Some(desired) = &mut row.desired {
                desired.extras.edit(|extras| place(&mut extras.policy));
            }
            place(&mut row.last_policy);
            self.touch_resource(id);
            self.enqueue(id);
        }
    }

    /// Cancels the pending replacements of an earlier plan. Applies to replacements that were
    /// caused by changed values and have not started. Those instances are updated in place instead.
    ///
    /// Pending delete-first replacements must be cancelled too. `wanted` would exclude them, so the
    /// filter uses `wanted_unless_cascaded`.
    fn cancel_planned_replacements(&mut self, stack: StackId) {
        let drifted = self.state.stack(stack).drifted.iter().copied();
        let is_waiting = |id: &InstanceId| {
            let row = &self.state.instance(*id).row;
            row.has_planned_replacement()
                && row.is_present()
                && self.state.wanted_unless_cascaded(*id)
        };
        for id in drifted.filter(is_waiting).collect::<Vec<_>>() {
            self.edit(id, |row| {
                row.drift = None;
                row.observed = ObservedState::Present { healthy: true };
            });
            self.track_drift(id, false);
        }
    }

    fn present_instances(&self, stack: StackId, ids: &[InstanceId]) -> Vec<InstanceId> {
        let is_present = |id: &InstanceId| {
            self.belongs_to(*id, stack) && self.state.instance(*id).row.is_present()
        };
        let mut present: Vec<InstanceId> = ids.iter().copied().filter(is_present).collect();
        present.sort();
        present.dedup();
        present
    }
}
