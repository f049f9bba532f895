//! Queries that find instances by physical id. Engines use them before importing or deleting an
//! object.

use crate::StateMachine;
use crate::command::IdScope;
use crate::digest::Digest;
use crate::id::InstanceId;

impl StateMachine {
    /// Returns the instances of a type without host binding that hold `physical_id` in any scope.
    pub fn instances_with_id(
        &self,
        type_name: &str,
        physical_id: &str,
    ) -> impl Iterator<Item = InstanceId> + use<'_> {
        let index = &self.state.physical_ids;
        index.holders(type_name, None, physical_id, IdScope::default())
    }

    /// Returns the instances, in any namespace, that address the object whose physical id has the
    /// value digest `target`.
    pub fn instances_targeting(&self, target: Digest) -> impl Iterator<Item = InstanceId> {
        self.state.targets.instances(target)
    }

    /// Returns the namespace of an instance's stack.
    pub fn namespace_of(&self, instance: InstanceId) -> Option<&str> {
        let row = &self.state.instances.get(&instance)?.row;
        let stack = self.state.resource(row.resource).row.stack;
        Some(&self.state.stack(stack).row.namespace)
    }

    /// Returns the other instances that hold `physical_id` in a scope that overlaps `scope`,
    /// considering only those with the same type and host as `instance`. An instance without a
    /// scope comes first.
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
    /// deleted. If one exists, `instance` must be removed from the state without deleting the
    /// object.
    pub fn co_owner(&self, instance: InstanceId) -> Option<InstanceId> {
        let state = &self.state;
        let row = &state.instances.get(&instance)?.row;
        let physical_id = row.physical_id.as_ref()?;
        // If a replacement reports the same id and location as the instance it replaced, both refer
        // to the same object, even if the account has changed.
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
