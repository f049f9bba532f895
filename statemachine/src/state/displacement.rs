//! Queries about instances that may have to be deleted before their replacement is created.

use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::state::State;

/// Returns whether the instance might have to be deleted early to make room for a new object,
/// without waiting for its dependents.
///
/// This is a conservative form of `deletes_before_create`, which also checks whether the resource
/// is still declared.
pub(crate) fn may_delete_before_create(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.cascade_delete
        || instance.row.may_delete_before_create()
        || name_claimant(state, id).is_some()
}

/// Returns a resource whose create is blocked because the object of `holder` has the name that it
/// needs.
///
/// Only the same stack is searched. Within a stack, the dependents of `holder` may be waiting for
/// the blocked resource, which would deadlock. They never wait for a resource of another stack.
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
