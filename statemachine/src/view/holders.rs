//! Queries for other holders of a physical id. Engines check these before importing or deleting an
//! object.

use crate::StateMachine;
use crate::command::IdScope;
use crate::id::InstanceId;

impl StateMachine {
    /// Returns the other instances of `instance`'s type and host that hold `physical_id` in a scope
    /// that overlaps `scope`. An unscoped holder comes first.
    pub fn other_holders(
        &self,
        instance: InstanceId,
        physical_id: &str,
        scope: IdScope,
    ) -> impl Iterator<Item = InstanceId> + use<'_> {
        let exists = self.state.instances.contains_key(&instance);
        let holders = exists.then(|| self.state.other_holders(instance, physical_id, scope));
        holders.into_iter().flatten()
    }

    /// Returns another instance that refers to the same object as `instance` and is not being
    /// deleted. While a co-owner exists, `instance` must be forgotten without a delete call.
    pub fn co_owner(&self, instance: InstanceId) -> Option<InstanceId> {
        let state = &self.state;
        let row = &state.instances.get(&instance)?.row;
        let physical_id = row.physical_id.as_ref()?;
        // A replacement that reports its predecessor's id at the same location has kept the object,
        // even if the replacement changed the account.
        let same_resource = state.instances_of(row.resource).filter(|other| {
            let other_row = &state.instance(*other).row;
            *other != instance
                && row.id_scope.is_scoped()
                && other_row.id_scope.location == row.id_scope.location
                && other_row.host == row.host
                && other_row.physical_id == row.physical_id
        });
        let in_scope = state.other_holders(instance, physical_id, row.id_scope);
        let mut all = same_resource.chain(in_scope);
        all.find(|other| !state.instance(*other).row.delete_begun)
    }
}
