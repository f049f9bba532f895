//! Queries for the dependency graph in both directions. Sorting, cycle detection and rendering are
//! left to callers.

use crate::StateMachine;
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::rules::delete::{blocks_early_delete, deletes_before_create};

impl StateMachine {
    /// Returns the direct dependencies of a resource's desired definition.
    pub fn requires(&self, id: ResourceId) -> &[ResourceId] {
        match self.state.resources.get(&id) {
            Some(resource) => &resource.row.requires,
            None => &[],
        }
    }

    /// Returns the resources whose desired definitions depend directly on this resource.
    pub fn required_by(&self, id: ResourceId) -> impl Iterator<Item = ResourceId> {
        self.state.dependents_of(id)
    }

    /// Returns the direct dependents of an instance.
    pub fn dependent_instances(&self, id: InstanceId) -> impl Iterator<Item = InstanceId> {
        self.state.requirers_of(id)
    }

    /// Returns the dependents for which the assigned deletion of an instance must wait.
    ///
    /// An instance that is deleted before its replacement exists cannot wait for every dependent.
    /// Assigning the deletion detaches the others, unless they are too many for one log entry.
    pub fn dependents_blocking_delete(&self, id: InstanceId) -> impl Iterator<Item = InstanceId> {
        let state = &self.state;
        let is_early = state.has(Feature::EdgeRows)
            && state.instances.contains_key(&id)
            && deletes_before_create(state, id);
        let dependents = state.requirers_of(id);
        dependents.filter(move |dependent| !is_early || blocks_early_delete(state, *dependent))
    }

    /// Returns all instances in id order.
    pub fn instances(&self) -> impl Iterator<Item = InstanceId> {
        self.state.instances.keys()
    }
}
