//! Queries about instances that may have to be deleted before their replacement is created.

use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::state::State;

/// Whether an instance may be one that goes first, whatever is declared now.
pub(crate) fn may_make_way(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.yields || instance.row.may_make_way() || needs_name_of(state, id).is_some()
}

/// The first resource of the same stack that can't be made because this instance holds its name. Others would not keep what requires
/// the instance from letting go of it.
pub(crate) fn needs_name_of(state: &State, holder: InstanceId) -> Option<ResourceId> {
    if !state.has(Feature::NeededNamesAreFreed) {
        return None;
    }
    let all = (holder, ResourceId(0))..=(holder, ResourceId(u64::MAX));
    let stack_of = |id: ResourceId| state.resource(id).row.stack;
    let own = stack_of(state.instance(holder).row.resource);
    let mut blocked = state.blocked.range(all).map(|(_, id)| *id);
    blocked.find(|id| stack_of(*id) == own)
}
