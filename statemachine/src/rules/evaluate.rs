//! Runs the convergence rules on every resource that a log entry affected, until the state reaches
//! a fixed point.
//!
//! The order matters. A modified resource is first unsettled, along with its transitive dependents
//! ([`unsettle`](super::unsettle)). Only then are resources evaluated, from settled dependencies to
//! their dependents ([`notify`](super::notify)). As a result, no rule reads a value that is about
//! to change. Notifications that exceed the entry's budget are saved in the stack's row
//! ([`propagation`](super::propagation)).

use crate::context::ApplyContext;
use crate::id::{ResourceId, RetrySubject};

impl ApplyContext<'_> {
    /// Unsettles, evaluates and notifies resources until no work remains or the entry's
    /// notification budget is exhausted.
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
        while self.update_current_instance(id) {}
        self.reach_hook(id);
        self.try_settle(id);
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
            || self.state.dependents_of(id).next().is_some()
        {
            return;
        }
        assert!(
            resource.row.requires.is_empty(),
            "what is not desired requires nothing"
        );
        self.clear_retry_state(RetrySubject::Resource(id));
        // Drop the pending unsettle notification, since no dependents remain.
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
