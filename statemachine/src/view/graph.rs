//! Queries for the dependency graph in both directions. Sorting, cycle detection and rendering are
//! left to callers.

use crate::StateMachine;
use crate::id::{InstanceId, ResourceId};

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

    /// Returns all instances in id order.
    pub fn instances(&self) -> impl Iterator<Item = InstanceId> {
        self.state.instances.keys()
    }
}
