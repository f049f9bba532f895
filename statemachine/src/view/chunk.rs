//! Decides which actions may be assigned to an engine together, as a chunk. The dispatcher and the
//! state machine use the same checks.

use crate::command::DeletionPolicy;
use crate::id::{InstanceId, ResourceId};
use crate::outcome::ChunkRejection;
use crate::readiness::Readiness;
use crate::row::Action;
use crate::rules::create_update::apply_readiness;
use crate::rules::delete::delete_readiness;
use crate::state::State;
use std::collections::BTreeSet;

/// A batch of creates and deletes that the dispatcher is assembling for one engine.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    creates: BTreeSet<ResourceId>,
    deletes: BTreeSet<InstanceId>,
}

impl Chunk {
    /// Appends a create to the batch without validating it. Unless the batch is empty, the caller
    /// must first check that the create may be added, for example with `creates_after`.
    pub fn add_create(&mut self, resource: ResourceId) {
        self.creates.insert(resource);
    }

    /// Appends a delete to the batch without validating it. Unless the batch is empty, the caller
    /// must first check that the delete may be added, for example with `deletes_after`.
    pub fn add_delete(&mut self, instance: InstanceId) {
        self.deletes.insert(instance);
    }

    /// Returns the number of actions in the chunk.
    pub fn len(&self) -> usize {
        self.creates.len() + self.deletes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn has_create(&self, resource: ResourceId) -> bool {
        self.creates.contains(&resource)
    }

    pub fn has_delete(&self, instance: InstanceId) -> bool {
        self.deletes.contains(&instance)
    }

    pub(crate) fn accepts_create(&self, state: &State, resource: ResourceId) -> bool {
        let mut required = state.resource(resource).row.requires.iter();
        // Call `check_chunk_follower` first, because it rejects most calls in constant time. The
        // other checks scan all dependencies of `resource`. This method runs once per dependency,
        // so scanning on every call would take quadratic time.
        check_chunk_follower(state, resource, &self.creates).is_ok()
            && !has_pending_hooks(state, resource)
            && !required.any(|id| self.creates.contains(id) && has_pending_hooks(state, *id))
            && apply_readiness(state, resource, |required| self.creates.contains(&required))
                == Readiness::Now(Action::Create)
    }

    pub(crate) fn accepts_delete(&self, state: &State, instance: InstanceId) -> bool {
        let owner_of = |id: InstanceId| state.instance(id).row.resource;
        let has_hooks = |id: &InstanceId| has_pending_hooks(state, owner_of(*id));
        !has_hooks(&instance)
            && !is_retained(state, owner_of(instance))
            && state.instance(instance).row.traits.is_chunkable()
            && delete_readiness(state, instance, |requirer| {
                self.deletes.contains(&requirer) && !has_hooks(&requirer)
            }) == Readiness::Now(Action::Delete)
    }
}

/// Returns whether a resource has `deletion_policy: retain`.
///
/// Such a resource must never join a batch of deletes, because the engine would delete its object.
/// Its instance is instead removed from the state once its dependents are gone.
pub(crate) fn is_retained(state: &State, id: ResourceId) -> bool {
    let policy = state.resource(id).policy();
    policy.is_some_and(|policy| policy.deletion == DeletionPolicy::Retain)
}

/// Returns whether a resource has hooks (breakpoints) that an operator has yet to clear. Such a
/// resource is never batched, because pausing at a hook would block the rest of the batch.
fn has_pending_hooks(state: &State, id: ResourceId) -> bool {
    state.resource(id).row.hooks.is_some()
}

/// Checks whether the create of resource `id` may be appended to a batch that contains `creates`.
/// One engine runs the batch in order, so dependencies in `creates` need not exist yet.
///
/// Only resources without instances qualify. For updates, see [`crate::rules::chain`].
pub(crate) fn check_chunk_follower(
    state: &State,
    id: ResourceId,
    creates: &BTreeSet<ResourceId>,
) -> Result<(), ChunkRejection> {
    let resource = state.resource(id);
    if resource.current.is_some() || resource.has_deposed() {
        return Err(ChunkRejection::NotACreate);
    }
    if !resource.traits().is_chunkable() {
        return Err(ChunkRejection::CannotProbe);
    }
    // Every unsettled dependency must be in the batch, so reject early if the batch is too small to
    // contain them all. This avoids scanning a long dependency list each time the batch grows.
    if resource.unsettled as usize > creates.len() {
        return Err(ChunkRejection::Dependency);
    }
    let is_satisfied =
        |required: &ResourceId| state.sees_as_settled(*required, id) || creates.contains(required);
    if resource.row.requires.iter().all(is_satisfied) {
        Ok(())
    } else {
        Err(ChunkRejection::Dependency)
    }
}
