//! Spreads the consequences of a deletion, or of a finished step of a plan, over several log entries.
//!
//! A delete-first replacement can draw any number of dependents into a cascade, and a deletion can
//! free any number of dependencies. An entry examines a limited number of these instances, and
//! lists the others in the stack's row. A listed instance is neither part of a cascade nor ready
//! for deletion until a later entry examines it. That follows from the rows, so a restart in
//! between finds the same instances to delete. A step of a plan can also release any number of
//! creates and updates. Their resources are listed too, and keep waiting until they are examined.
//!
//! While instances are listed, no object can go too early: no action starts in the stack, engines
//! decline assignments that they have not started, and no retained instance is forgotten. An
//! examined instance gets its permit by the usual rules.

use crate::context::ApplyContext;
use crate::id::{ResourceId, StackId};

impl ApplyContext<'_> {
    /// Postpones forgetting the resource's retained instances until the stack has no deferred
    /// instances. Returns `true` if postponed.
    pub(crate) fn defer_retention(&mut self, id: ResourceId) -> bool {
        let stack = self.state.resource(id).row.stack;
        let stack = self.state.stack_mut(stack);
        let must_defer = !stack.row.deferred_instances.is_empty();
        if must_defer {
            stack.deferred_retentions.insert(id);
        }
        must_defer
    }

    /// Examines instances and resources that earlier entries have left. Returns `true` if the
    /// stack's queued changes may continue.
    pub(crate) fn resume_deferred(&mut self, id: StackId) -> bool {
        if !self.state.stack(id).row.has_deferrals() {
            return true;
        }
        while self.examinations_left > 0
            && let Some((instance, replace)) = self.edit_stack(id).deferred_instances.pop_first()
        {
            self.examinations_left -= 1;
            let found = self.state.instances.get(&instance);
            if let Some(owner) = found.map(|found| found.row.resource) {
                self.enqueue(owner);
                if replace {
                    self.set_cascade_replace(instance, true);
                }
            }
        }
        while self.examinations_left > 0
            && let Some(resource) = self.edit_stack(id).deferred_resources.pop_first()
        {
            self.examinations_left -= 1;
            self.enqueue(resource);
        }
        let stack = self.state.stack_mut(id);
        if stack.row.deferred_instances.is_empty() {
            self.retaining.append(&mut stack.deferred_retentions);
        }
        self.apply_rules();
        self.update_queue_membership(id);
        !self.state.stack(id).row.has_deferrals()
            && self.unsettling.is_empty()
            && self.settling.is_empty()
    }
}
