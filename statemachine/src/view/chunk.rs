//! Decides which actions may be assigned to an engine together, as a chunk. The dispatcher and the
//! state machine use the same checks.

use crate::command::DeletionPolicy;
use crate::id::{InstanceId, ResourceId};
use crate::outcome::ChunkRejection;
use crate::row::Action;
use crate::rules::Readiness;
use crate::rules::create_update::apply_readiness;
use crate::rules::delete::delete_readiness;
use crate::state::State;
use std::collections::BTreeSet;

/// A chunk that the dispatcher is assembling.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    creates: BTreeSet<ResourceId>,
    deletes: BTreeSet<InstanceId>,
}

impl Chunk {
    /// Appends a create without validating it. For any action but the first, the caller must have
    /// checked that the create may join this chunk, as `creates_after` does.
    pub fn add_create(&mut self, resource: ResourceId) {
        self.creates.insert(resource);
    }

    /// Appends a delete. Unless the chunk is empty, the delete must be allowed to follow the
    /// earlier actions.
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
        // Keep `check_chunk_follower` first. This method is called once per dependency of
        // `resource`, and the later checks scan all dependencies. The first check rejects most
        // calls in constant time, which avoids a quadratic total.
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
/// Its instance must not be batched with the deletes of its dependents, because the engine would
/// delete the object. Instead, the instance is removed from the state once the dependents are gone.
pub(crate) fn is_retained(state: &State, id: ResourceId) -> bool {
    let policy = state.resource(id).policy();
    policy.is_some_and(|policy| policy.deletion == DeletionPolicy::Retain)
}

/// Returns whether a resource has hooks that have not been cleared. Such a resource is not batched,
/// because pausing at a hook would block the rest of its chunk.
fn has_pending_hooks(state: &State, id: ResourceId) -> bool {
    state.resource(id).row.hooks.is_some()
}

/// Checks whether resource `id` may be created in the same chunk as `creates`, without waiting for
/// those dependencies to settle first.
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
    // Every unsettled dependency must be in the chunk. Compare the counts first, to avoid
    // rescanning a long dependency list each time the chunk grows.
    if resource.unsettled as usize > creates.len() {
        return Err(ChunkRejection::Dependency);
    }
    let is_satisfied =
        |required: &ResourceId| state.sees_as_settled(*required, id) || creates.contains(required);
    match resource.row.requires.iter().all(is_satisfied) {
        true => Ok(()),
        false => Err(ChunkRejection::Dependency),
    }
}
