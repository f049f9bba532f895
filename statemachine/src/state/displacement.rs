//! Queries about instances that may have to be deleted before their replacement is created.

use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::state::State;

/// Returns whether an instance could be deleted before its replacement, regardless of the current
/// desired state.
pub(crate) fn may_delete_before_create(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.cascade_delete
        || instance.row.may_delete_before_create()
        || name_claimant(state, id).is_some()
}

/// Returns the first resource in the same stack that is waiting for `holder` to release its name.
/// Resources in other stacks are ignored, because the dependents of `holder` never wait for them.
pub(crate) fn name_claimant(state: &State, holder: InstanceId) -> Option<ResourceId> {
    if state.blocked.is_empty() || !state.has(Feature::NeededNamesAreFreed) {
        return None;
    }
    let all = (holder, ResourceId(0))..=(holder, ResourceId(u64::MAX));
    let stack_of = |id: ResourceId| state.resource(id).row.stack;
    let own_stack = stack_of(state.instance(holder).row.resource);
    let mut blocked = state.blocked.range(all).map(|(_, id)| *id);
    blocked.find(|id| stack_of(*id) == own_stack)
}
