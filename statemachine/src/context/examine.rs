//! Limits the number of instances that one log entry examines because of another instance's
//! deletion. `rules::deferred` continues the work.

use crate::context::ApplyContext;
use crate::id::InstanceId;
use crate::level::Feature;
use crate::state::Slot;

impl ApplyContext<'_> {
    /// Returns whether this entry examines the instance, and counts the instance if so.
    ///
    /// An instance cannot wait if it is part of a cascade or has scheduled work, because deferring
    /// the instance would have to undo both.
    pub(crate) fn admit_examination(&mut self, id: InstanceId) -> bool {
        let instance = self.state.instance(id);
        let is_admitted = self.examinations_left > 0
            || self.loading
            || instance.cascade_delete
            || instance.slot != Slot::None
            || !self.state.has(Feature::DeferredInstances);
        self.examinations_left = self.examinations_left.saturating_sub(1);
        is_admitted
    }

    /// Evaluates the instance's resource in this entry if the limit allows. Otherwise leaves the
    /// instance to a later entry, or skips it if `may_change` is `false`.
    pub(crate) fn examine(&mut self, id: InstanceId, may_change: bool) {
        let owner = self.state.instance(id).row.resource;
        if self.state.resource(owner).queued || self.admit_examination(id) {
            self.enqueue(owner);
        } else if may_change {
            self.defer_instance(id, false);
        }
    }

    /// Leaves the instance to a later entry, which also sets `cascade_replace` if `replace` is set.
    pub(crate) fn defer_instance(&mut self, id: InstanceId, replace: bool) {
        let stack = self.state.stack_of(id);
        let deferred = &mut self.edit_stack(stack).deferred_instances;
        *deferred.entry(id).or_default() |= replace;
        self.state.queues.insert(stack);
    }
}
