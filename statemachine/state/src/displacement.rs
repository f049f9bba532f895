//! Queries about instances that may have to be deleted before their replacement is created.

use crate::State;
use anneal_model::id::{InstanceId, ResourceId};
use anneal_model::level::Feature;

/// Returns whether the instance might have to be deleted early to make room for a new object,
/// without waiting for its dependents.
///
/// Unlike `deletes_before_create`, this function does not check whether the resource is still
/// declared, so false positives are possible.
pub fn may_delete_before_create(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.cascade_delete
        || instance.row.may_delete_before_create()
        || name_claimant(state, id).is_some()
}

/// Returns a resource that cannot be created because `holder`'s object already uses the same name.
///
/// Only `holder`'s stack is searched, because only there can the conflict cause a deadlock: the
/// create waits for `holder` to be deleted, `holder` waits for its dependents, and the dependents
/// wait for the create. Dependents never wait for a resource in another stack.
pub fn name_claimant(state: &State, holder: InstanceId) -> Option<ResourceId> {
    if state.blocked.is_empty() || !state.has(Feature::NeededNamesAreFreed) {
        return None;
    }
    let all = (holder, ResourceId(0))..=(holder, ResourceId(u64::MAX));
    let stack_of = |id: ResourceId| state.resource(id).row.stack;
    let own_stack = stack_of(state.instance(holder).row.resource);
    let mut blocked = state.blocked.range(all).map(|(_, id)| *id);
    blocked.find(|id| stack_of(*id) == own_stack)
}
