//! Limits the number of instances and resources that one log entry examines because of a deletion
//! or a step of a plan. [`deferred`](super::deferred) continues the work.

use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::rules::delete::blocks_early_delete;
use crate::rules::order::is_deleted_first;
use crate::state::Slot;
use crate::state::displacement::may_delete_before_create;
use crate::state::phase::Phase;

impl ApplyContext<'_> {
    /// Counts one examination, and returns whether this entry's limit allows it.
    fn take_examination(&mut self) -> bool {
        let is_allowed = self.examinations_left > 0
            || self.loading
            || !self.state.has(Feature::DeferredInstances);
        self.examinations_left = self.examinations_left.saturating_sub(1);
        is_allowed
    }

    /// Returns whether this entry examines the instance, and counts the instance if so.
    ///
    /// An instance cannot wait if it is part of a cascade or has scheduled work, because deferring
    /// the instance would have to undo both. A deletion that a plan orders does not depend on a
    /// cascade.
    pub(crate) fn admit_examination(&mut self, id: InstanceId) -> bool {
        let is_allowed = self.take_examination();
        let instance = self.state.instance(id);
        is_allowed
            || instance.slot != Slot::None
            || (instance.cascade_delete && !is_deleted_first(self.state, id))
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

    /// Like `examine`, after a change to what the instance's deletion waits for. `may_start` is
    /// `false` if the deletion is known to be blocked.
    pub(crate) fn examine_deletion(&mut self, id: InstanceId, may_start: bool) {
        let instance = self.state.instance(id);
        let owner = instance.row.resource;
        if may_start || instance.slot != Slot::None {
            self.examine(id, true);
        } else if self.take_examination() {
            self.enqueue(owner);
        }
    }

    /// Like `examine_deletion`, for a create or an update that is in a step of a plan.
    pub(crate) fn examine_apply(&mut self, id: ResourceId, may_start: bool) {
        let resource = self.state.resource(id);
        let (stack, is_settled) = (resource.row.stack, resource.settled);
        // Waiting for a step takes precedence over a retry, and so changes the phase.
        let is_active = resource.slot != Slot::None || resource.phase == Some(Phase::Failed);
        if resource.queued || self.take_examination() || is_active {
            self.enqueue(id);
        } else if may_start && !is_settled {
            self.edit_stack(stack).deferred_resources.insert(id);
            self.state.queues.insert(stack);
        }
    }

    /// Examines the instance's dependencies whose early deletion may depend on the instance.
    pub(crate) fn wake_early_deletions(&mut self, id: InstanceId) {
        let state = &*self.state;
        let is_early = |required: &InstanceId| {
            state.instances.contains_key(required) && may_delete_before_create(state, *required)
        };
        let requires = state.instance(id).row.requires.iter().copied();
        let early: Vec<InstanceId> = requires.filter(is_early).collect();
        // Many dependents may each wake the same few dependencies. Counting those wakes would use up
        // the limit, and block the stack for no gain.
        let is_long = early.len() > state.max_inline_edges();
        let may_start = is_long && !blocks_early_delete(state, id);
        for required in early {
            if is_long {
                self.examine_deletion(required, may_start);
            } else {
                self.enqueue(self.state.instance(required).row.resource);
            }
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
