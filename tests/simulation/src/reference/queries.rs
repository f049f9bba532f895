//! Queries on the reference model: hosts, batches of actions, revision history and stack status.

use std::collections::BTreeSet;

use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, ResourceId, RetrySubject, Revision, StackId, Text};
use anneal_statemachine::row::{EngineRow, InstanceRow, LeaseState, ObservedState, Role, RowKey};

use super::*;

/// Queries about where an action may run, and which actions may be batched into a chunk.
impl ReferenceModel<'_> {
    /// Returns whether the resource's type is bound to a host.
    pub fn is_host_bound(&self, resource: ResourceId) -> bool {
        self.target_definition(resource)
            .is_some_and(|(_, traits)| traits.host_bound)
    }

    /// Returns the hosts of the resource's dependencies.
    fn dependency_hosts(&self, resource: ResourceId) -> BTreeSet<Text> {
        let upstream = &self.resources[&resource].requires;
        let instances = upstream
            .iter()
            .filter_map(|upstream| self.current.get(upstream));
        instances
            .filter_map(|instance| self.instances[instance].host.clone())
            .collect()
    }

    fn current_host(&self, resource: ResourceId) -> Option<Text> {
        let instance = self.instances[self.current.get(&resource)?];
        instance
            .host
            .clone()
            .filter(|_| instance.observed != ObservedState::Absent)
    }

    /// Returns whether a host-bound resource cannot be placed because its dependencies are on
    /// different hosts.
    pub fn hosts_differ(&self, resource: ResourceId) -> bool {
        self.is_host_bound(resource)
            && self.current_host(resource).is_none()
            && self.dependency_hosts(resource).len() > 1
    }

    /// Returns the host on which the resource must be created or updated, or `None` for any host.
    pub fn host_for(&self, resource: ResourceId) -> Option<Text> {
        if !self.is_host_bound(resource) {
            return None;
        }
        self.current_host(resource)
            .or_else(|| self.dependency_hosts(resource).into_iter().next())
    }

    /// Returns the only host that can determine the outcome of the instance's interrupted provider
    /// call, or `None` if no such restriction applies.
    ///
    /// Some calls keep running after their engine dies. Only the host that started such a call can
    /// find out how it ended.
    pub fn pinned_host(&self, instance: InstanceId) -> Option<Text> {
        let row = self.instances[&instance];
        let is_lost = row.observed == ObservedState::Unknown && !self.in_flight(instance);
        let effect = row.effect.as_ref().filter(|_| is_lost)?;
        effect.host.clone()
    }

    /// Returns whether the resource's create may be batched into a chunk. An engine runs all
    /// actions of a chunk without contacting the leader.
    ///
    /// The resource must have no instances and must not be paused at a hook. In addition, either
    /// its provider can read an object's state, or its type has no external object.
    pub fn is_chunkable(&self, resource: ResourceId) -> bool {
        !self.current.contains_key(&resource)
            && !self.deposed.contains_key(&resource)
            && !self.is_at_hook(resource)
            && self
                .target_definition(resource)
                .is_some_and(|(_, traits)| traits.can_probe || traits.derived_id)
    }

    /// Returns whether the engine offers the resource's type.
    pub fn engine_offers(&self, engine: &EngineRow, resource: ResourceId) -> bool {
        let goal = self.target_definition(resource);
        let definition = goal.and_then(|(digest, _)| self.definition(digest));
        definition.is_some_and(|definition| engine.offers.contains(&definition.type_name))
    }

    /// Returns whether the instance can be appended to `chunk`, an ordered batch of deletes. The
    /// instance must be waiting only for its dependents to be deleted, and all those dependents
    /// must already be in the batch.
    pub fn can_join_delete_chunk(
        &self,
        instance: InstanceId,
        chunk: &BTreeSet<InstanceId>,
    ) -> bool {
        let row = self.instances[&instance];
        let downstream = self.dependents.get(&instance).cloned().unwrap_or_default();
        self.delete_obstacle(instance) == Some(Obstacle::StillRequired)
            && !self.is_retained(row.resource)
            && downstream.iter().all(|a| chunk.contains(a))
            && !matches!(
                row.role,
                Role::Deposed {
                    before_successor: true,
                    ..
                }
            )
            && (row.role == Role::Current
                || !self.is_desired(row.resource)
                || self.settled[&row.resource])
            && self
                .retry_obstacle(RetrySubject::Instance(instance))
                .is_none()
    }
}

/// Revision history and housekeeping queries.
impl ReferenceModel<'_> {
    /// Returns whether all revisions after `to` are still stored, so that the stack can be rolled
    /// back to `to`.
    pub fn can_roll_back_to(&self, stack: StackId, to: Revision) -> bool {
        let newest = self.stacks[&stack].revision;
        (to.0 + 1..=newest.0).all(|n| {
            self.rows
                .contains_key(&RowKey::Revision(stack, Revision(n)))
        })
    }

    /// Returns the stack and revision of each undo row (rollback data) that is still stored
    /// although its revision has expired.
    pub fn expired_undo_records(&self) -> impl Iterator<Item = (StackId, Revision)> {
        self.rows.keys().filter_map(|key| match key {
            RowKey::Undo(stack, revision, _)
                if !self.rows.contains_key(&RowKey::Revision(*stack, *revision)) =>
            {
                Some((*stack, *revision))
            }
            _ => None,
        })
    }

    /// Returns whether the leader should propose an `Advance` entry.
    ///
    /// Some work does not fit into a single log entry, and each `Advance` does the next portion.
    /// Such work includes applying queued stack changes, removing a lost host's instances, and
    /// deleting expired rollback data.
    pub fn wants_advance(&self) -> bool {
        self.stacks.values().any(|row| has_pending_changes(row))
            || !self.forgetting.is_empty()
            || self.expired_undo_records().next().is_some()
    }

    /// Returns whether the host has an engine that has not expired.
    pub fn live_or_draining(&self, host: &str) -> bool {
        self.engines
            .values()
            .any(|engine| *engine.host == *host && engine.lease != LeaseState::Expired)
    }
}

/// The expected status of a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedStatus {
    /// The stack has no drift and no instances left to delete.
    Converged,
    /// The stack is being deleted.
    Deleting,
    /// An operator has paused the stack.
    Paused,
    /// An action is running or can still start.
    Converging,
    /// The stack cannot make progress.
    Failed,
}

/// Stack status queries.
impl ReferenceModel<'_> {
    /// Returns the stack's status, using the same precedence as the API.
    pub fn status(&self, stack: StackId) -> ExpectedStatus {
        let row = self.stacks[&stack];
        if self.is_converged(stack) && !self.has_lost_host(stack) {
            ExpectedStatus::Converged
        } else if row.deleting {
            ExpectedStatus::Deleting
        } else if row.paused {
            ExpectedStatus::Paused
        } else if self.can_progress(stack) {
            ExpectedStatus::Converging
        } else {
            ExpectedStatus::Failed
        }
    }

    /// Returns whether an instance of the stack is tied to a host on which no engine is running.
    /// Returns `false` if no engine is running anywhere in the cluster.
    fn has_lost_host(&self, stack: StackId) -> bool {
        let live = |engine: &&&EngineRow| engine.lease != LeaseState::Expired;
        let hosts: BTreeSet<&Text> = self
            .engines
            .values()
            .filter(live)
            .map(|it| &it.host)
            .collect();
        let mut used_hosts = self
            .instances_of_stack(stack)
            .filter_map(|id| self.instances[&id].host.clone().or(self.pinned_host(id)));
        !hosts.is_empty() && used_hosts.any(|host| !hosts.contains(&host))
    }

    pub fn resources_of(&self, stack: StackId) -> impl Iterator<Item = ResourceId> {
        self.resources
            .iter()
            .filter(move |(_, row)| row.stack == stack)
            .map(|(id, _)| *id)
    }

    pub fn instances_of_stack(&self, stack: StackId) -> impl Iterator<Item = InstanceId> {
        let in_stack = move |row: &InstanceRow| self.resources[&row.resource].stack == stack;
        self.instances
            .iter()
            .filter(move |(_, row)| in_stack(row))
            .map(|(id, _)| *id)
    }

    /// Returns whether all desired resources are settled and no obsolete instances remain.
    pub fn is_converged(&self, stack: StackId) -> bool {
        let row = self.stacks[&stack];
        !has_pending_changes(row)
            && !row.deleting
            && self.resources_of(stack).all(|id| {
                !self.is_desired(id) || (self.settled[&id] && self.fallback(id).is_none())
            })
            && self
                .instances_of_stack(stack)
                .all(|id| !self.is_obsolete(id) || self.is_deletion_postponed(id))
    }

    /// Returns whether an action is running, or can start now or after a delay.
    pub fn can_progress(&self, stack: StackId) -> bool {
        // A stack that is being deleted is still making progress while its rollback data is removed
        // in the background.
        if self.stacks[&stack].deleting && self.expired_undo_records().any(|(of, _)| of == stack) {
            return true;
        }
        if self.instances_of_stack(stack).any(|id| self.in_flight(id)) {
            return true;
        }
        match self.stack_obstacle(self.stacks[&stack]) {
            Some(Obstacle::Stack("queue" | "rollback due")) => return true,
            Some(_) => return false,
            None => {}
        }
        let can_apply = self.resources_of(stack).any(|id| {
            let type_name = self.target_definition(id).map(|(definition, _)| definition);
            let host = self
                .host_for(id)
                .or_else(|| self.policy(id).placement.host.clone());
            let obstacle = self.apply_obstacle(id);
            let resumes = obstacle == Some(Obstacle::Hook) || self.has_new_signal(id);
            let failed = self.has_failed(RetrySubject::Resource(id)) && !resumes;
            let possible = self.is_temporary(&obstacle) && !self.hosts_differ(id) && !failed;
            possible && self.is_reachable(type_name, host)
        });
        let can_probe_or_delete = self.instances_of_stack(stack).any(|id| {
            let row = self.instances[&id];
            if self.has_failed(RetrySubject::Instance(id)) {
                return false;
            }
            [self.probe_obstacle(id), self.delete_obstacle(id)]
                .iter()
                .any(|obstacle| {
                    let host = self.pinned_host(id).or(row.host.clone());
                    self.is_temporary(obstacle) && self.is_reachable(Some(row.definition), host)
                })
        });
        can_apply || can_probe_or_delete
    }

    fn is_temporary(&self, obstacle: &Option<Obstacle>) -> bool {
        matches!(
            obstacle,
            None | Some(
                Obstacle::BackingOff | Obstacle::LateEffect | Obstacle::Signal | Obstacle::Hook
            )
        )
    }

    fn is_reachable(&self, definition: Option<Digest>, host: Option<Text>) -> bool {
        let Some(definition) = definition.and_then(|digest| self.definition(digest)) else {
            return false;
        };
        self.engines.is_empty()
            || self.engines.values().any(|engine| {
                engine.lease != LeaseState::Expired
                    && engine.offers.contains(&definition.type_name)
                    && host.as_ref().is_none_or(|host| *host == engine.host)
            })
    }
}
