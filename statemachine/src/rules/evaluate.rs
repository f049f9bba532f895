//! Runs the convergence rules on every resource that a log entry affected, until the state reaches
//! a fixed point.
//!
//! The order matters. First, a modified resource and its transitive dependents are marked as
//! unsettled ([`unsettle`](super::unsettle)). Then resources are evaluated in dependency order
//! ([`notify`](super::notify)). This ensures that no rule reads a value that is about to change.
//! Notifications beyond the per-entry limit are saved in the stack's row for later entries
//! ([`propagation`](super::propagation)).

use crate::context::ApplyContext;
use crate::hook;
use crate::id::{ResourceId, RetrySubject};
use crate::permit::GrantUpdate;
use crate::rollout;
use crate::rules::delete::delete_readiness;

impl ApplyContext<'_> {
    /// Evaluates the queued resources and propagates their changes to dependents. Stops when no
    /// work remains, or when the budget for this log entry (`notifications_left`) is used up.
    pub(crate) fn apply_rules(&mut self) {
        loop {
            while self.unsettle_next() {}
            while let Some(id) = self.to_evaluate.pop_front() {
                let Some(resource) = self.state.resources.get_mut(&id) else {
                    continue;
                };
                resource.queued = false;
                self.evaluate_resource(id);
                while self.unsettle_next() {}
            }
            if !self.notify_next() && !self.retain_next() {
                return;
            }
        }
    }

    fn evaluate_resource(&mut self, id: ResourceId) {
        self.clear_resolved_conflict(id);
        self.update_grants(GrantUpdate::Evaluated(id));
        while self.update_current_instance(id) {}
        self.release_outdated_hold(id);
        let is_deletable = |id| delete_readiness(self.state, id, |_| false).is_schedulable();
        if !self.loading
            && let Some(change) = hook::before_action(self.state, id, is_deletable)
        {
            self.change_hooks(change);
        }
        self.try_settle(id);
        self.enqueue_all(rollout::retired_members(self.state, id));
        self.update_slots(id);
        self.queue_retention(id);
        self.update_phase(id);
        self.collect_resource(id);
    }

    /// Removes a resource that has no desired state, no instances and no dependents.
    fn collect_resource(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        if resource.desired().is_some()
            || resource.current.is_some()
            || resource.has_deposed()
            || resource.queued
            || self.state.dependents.has_dependents(id)
        {
            return;
        }
        assert!(
            resource.row.requires.is_empty(),
            "what is not desired requires nothing"
        );
        self.clear_retry_state(RetrySubject::Resource(id));
        // Remove any leftover entry in `state.unsettling`. The resource has no dependents, so no
        // notification is sent.
        self.flush_unsettle_notifications(id);
        let resource = self
            .state
            .resources
            .remove(&id)
            .expect("the resource exists");
        self.touch_resource(id);
        let stack = self.state.stack_mut(resource.row.stack);
        stack.names.remove(&resource.row.name);
        self.schedule_stack_check(resource.row.stack);
    }
}
