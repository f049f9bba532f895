//! A slow, simple reference model. Every value that the state machine maintains incrementally is
//! recomputed here from a full dump of the rows.
//!
//! The model follows the design and shares no logic with the state machine. It must not call the
//! state machine's queries, and uses only the row types and digest functions.

mod cascade;
mod holds;
mod obstacles;
mod order;
mod permits;
mod queries;

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::access::{Revocation, Token};
use anneal_statemachine::command::{DeletionPolicy, Policy, TypeTraits};
use anneal_statemachine::digest::{Digest, fingerprint_with};
use anneal_statemachine::id::{InstanceId, ResourceId, RetrySubject, StackId, Text};
use anneal_statemachine::row::{
    DefinitionRow, EngineRow, IdSet, InstanceRow, ObservedState, Predecessor, ResourceRow,
    RetryRow, Role, RowChange, RowKey, RowValue, SignalWaitRow, StackRow, UnsettleCursor,
};

pub use queries::ExpectedStatus;

/// All persisted rows of a state machine.
pub type Rows = BTreeMap<RowKey, RowValue>;

/// Applies the row changes of a log entry to `rows`.
pub fn apply_row_changes(rows: &mut Rows, changes: &[RowChange]) {
    for change in changes {
        match &change.value {
            Some(value) => rows.insert(change.key.clone(), value.clone()),
            None => rows.remove(&change.key),
        };
    }
}

/// The expected phase of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The resource is blocked.
    Waiting,
    /// An action may start now.
    Ready,
    /// An action is running on the current instance.
    InFlight,
    /// The resource matches its desired state.
    Settled,
    /// The resource has exhausted its attempts or cannot be placed on a host.
    Failed,
    /// The resource is waiting for an operator, who must either specify whether the object exists
    /// or approve its replacement.
    OnHold,
    /// The resource is no longer declared but still has instances.
    Unwanted,
}

/// The reason why an action cannot start now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The whole stack is blocked.
    Stack(&'static str),
    /// No action of this kind is needed.
    NotNeeded,
    /// An action is already running on the instance.
    InFlight,
    /// The given number of dependencies are not up to date yet.
    UnsettledDependencies(usize),
    /// The action must wait for actions that are running on dependents. Holds the number of those
    /// dependents.
    DependentsInFlight(usize),
    /// Another instance still depends on this one.
    StillRequired,
    /// An earlier step of the stack's plan has not finished.
    EarlierStep,
    /// A later log entry must examine the instance first.
    Deferred,
    /// The replacement instance has not settled yet.
    SuccessorNotSettled,
    /// This old instance must be deleted before its replacement can be created.
    PredecessorFirst(InstanceId),
    /// The resource's current instance must be deleted first.
    DeleteFirst(InstanceId),
    /// The instance's state is unknown, so a provider must read (probe) the object first.
    ProbeFirst,
    /// The probe must wait until the given dependency, whose state is also unknown, has been
    /// probed.
    ProbeOrder(InstanceId),
    /// An earlier provider call got no response and may still take effect.
    LateEffect,
    /// The resource must run on the same host as its dependencies, but they are on different hosts.
    HostsDiffer,
    /// The new object's name is still used by the given old instance, which is waiting to be
    /// deleted.
    NameHeld(InstanceId),
    /// The retry backoff has not elapsed.
    BackingOff,
    /// The action has failed, and its next automatic retry is not due yet.
    FailedUntilRetry,
    /// The action has failed and is not retried automatically.
    Failed,
    /// Anneal cannot determine whether this instance's object exists, so an operator must decide.
    OnHold(InstanceId),
    /// The action is waiting for a signal and has not timed out.
    Signal,
    /// The resource is paused at a hook, which is a breakpoint that an operator must clear.
    Hook,
    /// The action needs an operator's approval.
    Held,
    /// The tainted object of a Terraform configuration stays until the next plan.
    Tainted,
}

/// A view of the cluster state, computed from the rows alone.
pub struct ReferenceModel<'a> {
    /// The time of the last command, on the state machine's clock.
    pub now_ms: u64,
    rows: &'a Rows,
    pub stacks: BTreeMap<StackId, &'a StackRow>,
    pub resources: BTreeMap<ResourceId, &'a ResourceRow>,
    /// Resource ids by stack and name.
    pub names: BTreeMap<(StackId, Text), ResourceId>,
    pub instances: BTreeMap<InstanceId, &'a InstanceRow>,
    /// Hosts that an operator has declared permanently lost (`ForgetHost`), and whose instances the
    /// state machine has not finished removing.
    pub forgetting: BTreeSet<Text>,
    /// The cluster's feature level.
    pub level: u32,
    /// Engines by member id.
    pub engines: BTreeMap<u64, &'a EngineRow>,
    /// Access tokens by id.
    pub tokens: BTreeMap<Text, &'a Token>,
    /// Revoked certificates by fingerprint.
    pub revoked: BTreeMap<Digest, &'a Revocation>,
    /// Log index of the last change to `tokens` or `revoked`.
    pub access_changed: u64,
    /// The current instance of each resource.
    pub current: BTreeMap<ResourceId, InstanceId>,
    /// The deposed instances of each resource: instances that are no longer current, for example
    /// after a replacement, but have not been deleted yet.
    pub deposed: BTreeMap<ResourceId, Vec<InstanceId>>,
    /// The direct dependents of each instance.
    pub dependents: BTreeMap<InstanceId, BTreeSet<InstanceId>>,
    /// Whether each resource is settled.
    pub settled: BTreeMap<ResourceId, bool>,
    default_policy: Policy,
}

impl<'a> ReferenceModel<'a> {
    /// Indexes the rows and computes which resources are settled.
    pub fn new(rows: &'a Rows, now_ms: u64) -> Self {
        let mut found = ReferenceModel {
            now_ms,
            rows,
            stacks: BTreeMap::new(),
            resources: BTreeMap::new(),
            names: BTreeMap::new(),
            instances: BTreeMap::new(),
            forgetting: BTreeSet::new(),
            level: 0,
            engines: BTreeMap::new(),
            tokens: BTreeMap::new(),
            revoked: BTreeMap::new(),
            access_changed: 0,
            current: BTreeMap::new(),
            deposed: BTreeMap::new(),
            dependents: BTreeMap::new(),
            settled: BTreeMap::new(),
            default_policy: Policy::default(),
        };
        for (key, value) in rows {
            match (key, value) {
                (RowKey::Stack(id), RowValue::Stack(row)) => {
                    found.stacks.insert(*id, row);
                }
                (RowKey::Resource(id), RowValue::Resource(row)) => {
                    found.resources.insert(*id, row);
                    found.names.insert((row.stack, row.name.clone()), *id);
                }
                (RowKey::Instance(id), RowValue::Instance(row)) => found.add_instance(*id, row),
                (RowKey::Cluster, RowValue::Cluster(row)) => {
                    found.forgetting.extend(row.forgetting.iter().cloned());
                    found.level = row.feature_level;
                    found.access_changed = row.access_changed;
                }
                (RowKey::Engine(member), RowValue::Engine(row)) => {
                    found.engines.insert(*member, row);
                }
                (RowKey::Token(id), RowValue::Token(token)) => {
                    found.tokens.insert(id.clone(), token);
                }
                (RowKey::RevokedCertificate(fingerprint), RowValue::RevokedCertificate(row)) => {
                    found.revoked.insert(*fingerprint, row);
                }
                _ => {}
            }
        }
        let all: Vec<ResourceId> = found.resources.keys().copied().collect();
        for resource in all {
            found.compute_settled(resource, &mut Vec::new());
        }
        found
    }

    pub fn add_instance(&mut self, id: InstanceId, row: &'a InstanceRow) {
        self.instances.insert(id, row);
        match row.role {
            Role::Current => {
                self.current.insert(row.resource, id);
            }
            Role::Deposed { .. } => self.deposed.entry(row.resource).or_default().push(id),
        }
        for upstream in &row.requires {
            self.dependents.entry(*upstream).or_default().insert(id);
        }
    }

    pub fn compute_settled(&mut self, resource: ResourceId, path: &mut Vec<ResourceId>) -> bool {
        if let Some(known) = self.settled.get(&resource) {
            return *known;
        }
        assert!(
            !path.contains(&resource),
            "the desired graph has a cycle: {path:?} leads back to r{resource}"
        );
        path.push(resource);
        let Some(row) = self.resources.get(&resource).copied() else {
            return false;
        };
        let mut settled = self.is_desired(resource);
        for upstream in &row.requires {
            self.compute_settled(*upstream, path);
            settled &= self.sees_as_settled(resource, *upstream);
        }
        path.pop();
        settled = settled
            && !self.is_at_hook(resource)
            && self.unsettling(resource).is_none()
            && match self.current.get(&resource) {
                None => false,
                Some(current) => {
                    let instance = self.instances[current];
                    let is_up_to_date = instance.observed
                        == (ObservedState::Present { healthy: true })
                        && instance.assignment.is_none()
                        && !instance.tainted
                        && instance.fingerprint.is_some()
                        && (instance.fingerprint == self.desired_fingerprint(resource)
                            || self.is_skipped(*current));
                    let is_left_alone = self.is_left_alone(*current)
                        && self.is_idle_and_present(*current)
                        && !self.is_cascade_deleted(*current);
                    (is_up_to_date || is_left_alone)
                        && !instance.delete_begun
                        && Some(to_set(&instance.requires)) == self.current_dependencies(resource)
                }
            };
        self.settled.insert(resource, settled);
        settled
    }

    /// Returns whether `resource` has been notified that its dependency `upstream` settled.
    ///
    /// If `upstream` has many dependents, the state machine notifies only some of them per log
    /// entry. Returns `false` only while `resource` is waiting for its turn.
    pub fn is_notified(&self, upstream: ResourceId, resource: ResourceId) -> bool {
        let mut cursors = self.stacks.values().flat_map(|stack| &stack.settling);
        cursors
            .find(|cursor| cursor.resource == upstream)
            .is_none_or(|cursor| resource <= cursor.through)
    }

    /// Returns how far the state machine has got in notifying dependents that `upstream` is no
    /// longer settled. Notifying all of them can take several log entries. Returns `None` if no
    /// such notification is in progress.
    pub fn unsettling(&self, upstream: ResourceId) -> Option<UnsettleCursor> {
        let mut all = self.stacks.values().flat_map(|stack| &stack.unsettling);
        all.find(|unsettling| unsettling.resource == upstream)
            .copied()
    }

    /// Returns whether `resource` currently considers its dependency `upstream` settled. That view
    /// can be stale, because the state machine may need several log entries to notify all
    /// dependents of a change.
    pub fn sees_as_settled(&self, resource: ResourceId, upstream: ResourceId) -> bool {
        match self.unsettling(upstream) {
            Some(cursor) => cursor.after < resource && resource <= cursor.through,
            None => {
                self.settled.get(&upstream) == Some(&true) && self.is_notified(upstream, resource)
            }
        }
    }

    /// Returns whether the resource has a desired definition.
    pub fn is_desired(&self, resource: ResourceId) -> bool {
        let desired = self
            .resources
            .get(&resource)
            .and_then(|row| row.desired.as_ref());
        desired.is_some_and(|desired| desired.definition.is_some())
    }

    /// Returns the current instances of all dependencies, or `None` if a dependency has no
    /// instance.
    pub fn current_dependencies(&self, resource: ResourceId) -> Option<BTreeSet<InstanceId>> {
        let mut all = BTreeSet::new();
        for upstream in &self.resources.get(&resource)?.requires {
            all.insert(*self.current.get(upstream)?);
        }
        Some(all)
    }

    pub fn definition(&self, digest: Digest) -> Option<&'a DefinitionRow> {
        match self.rows.get(&RowKey::Definition(digest)) {
            Some(RowValue::Definition(row)) => Some(row),
            _ => None,
        }
    }

    /// Returns the previous definition if the resource has fallen back to it after a failed
    /// replacement.
    pub fn fallback(&self, resource: ResourceId) -> Option<&'a Predecessor> {
        let predecessor = self.resources.get(&resource)?.predecessor.as_deref();
        predecessor.filter(|earlier| earlier.fallback_after.is_some())
    }

    /// Returns the digest of the definition that the resource should converge to, and the traits of
    /// its type.
    ///
    /// Normally this is the declared definition. After a failed replacement, the resource may have
    /// fallen back to its previous definition, which is then returned instead.
    pub fn target_definition(&self, resource: ResourceId) -> Option<(Digest, TypeTraits)> {
        let desired = self.resources.get(&resource)?.desired.as_ref()?;
        let definition = desired.definition?;
        Some(match self.fallback(resource) {
            Some(earlier) => (earlier.definition, earlier.traits),
            None => (definition, desired.traits),
        })
    }

    /// Computes the fingerprint that an up-to-date instance would have: a digest of the resource's
    /// target definition and the current values of the attributes that it references.
    pub fn desired_fingerprint(&self, resource: ResourceId) -> Option<Digest> {
        let row = self.resources.get(&resource)?;
        let (digest, _) = self.target_definition(resource)?;
        let definition = self.definition(digest)?;
        Some(fingerprint_with(
            digest,
            &definition.references,
            |name, attribute| {
                let upstream = self.names.get(&(row.stack, name.clone()))?;
                let instance = self.instances.get(self.current.get(upstream)?)?;
                instance
                    .outputs
                    .iter()
                    .find(|output| output.name.as_ref() == attribute)
                    .map(|output| output.digest)
            },
        ))
    }

    /// Returns the resource's policy, or its last policy if the resource is no longer declared.
    pub fn policy(&self, resource: ResourceId) -> &Policy {
        let Some(row) = self.resources.get(&resource) else {
            return &self.default_policy;
        };
        let policy = match &row.desired {
            Some(desired) if desired.definition.is_some() => desired.policy.as_deref(),
            _ => row.last_policy.as_deref(),
        };
        policy.unwrap_or(&self.default_policy)
    }

    /// Returns the retry state of a resource or instance.
    pub fn retry_state(&self, subject: RetrySubject) -> Option<&'a RetryRow> {
        match self.rows.get(&RowKey::Retry(subject)) {
            Some(RowValue::Retry(row)) => Some(row),
            _ => None,
        }
    }

    /// Returns whether the resource or instance is marked as failed because it has used up its
    /// attempts. A scheduled automatic retry does not clear this mark.
    pub fn has_failed(&self, subject: RetrySubject) -> bool {
        self.retry_state(subject).is_some_and(|retry| retry.failed)
    }

    /// Returns whether the instance is assigned to an engine that has not been lost.
    pub fn in_flight(&self, instance: InstanceId) -> bool {
        self.instances[&instance]
            .assignment
            .as_ref()
            .is_some_and(|assignment| !assignment.lost)
    }

    /// Returns whether the instance should be deleted. This is the case if the instance is tainted,
    /// replaced, partly deleted or no longer declared, or must be deleted so that a dependency can
    /// be replaced.
    pub fn is_obsolete(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        self.is_tainted(instance)
            || row.delete_begun
            || matches!(row.role, Role::Deposed { .. })
            || !self.is_desired(row.resource)
            || self.is_cascade_deleted(instance)
    }

    /// Returns whether the resource is paused at a hook, a breakpoint that an operator must clear.
    pub fn is_at_hook(&self, resource: ResourceId) -> bool {
        let hooks = self.resources[&resource].hooks.as_ref();
        hooks.is_some_and(|hooks| hooks.waiting_at.is_some())
    }

    fn signal_wait(&self, resource: ResourceId) -> Option<&'a SignalWaitRow> {
        self.instances[self.current.get(&resource)?]
            .signal_wait
            .as_deref()
    }

    /// Returns whether the resource has received a signal that its provider has not processed yet.
    pub fn has_new_signal(&self, resource: ResourceId) -> bool {
        let Some(awaits) = self.signal_wait(resource) else {
            return false;
        };
        self.rows.iter().any(|(key, value)| match (key, value) {
            (RowKey::Signal(source, _), RowValue::Signal(signal)) => {
                awaits.sources.contains(source) && signal.index > awaits.processed_through
            }
            _ => false,
        })
    }

    /// Returns `Some(deadline)` if the resource has nothing to do but wait for an external signal.
    ///
    /// `deadline` is a time on the state machine's clock, or `None` for an unlimited wait.
    pub fn awaits_signal(&self, resource: ResourceId) -> Option<Option<u64>> {
        let awaits = self.signal_wait(resource)?;
        let same = Some(awaits.fingerprint) == self.desired_fingerprint(resource);
        (same && !self.has_new_signal(resource)).then_some(awaits.until_ms)
    }

    /// Returns whether the resource or its stack is protected.
    pub fn is_protected(&self, resource: ResourceId) -> bool {
        let stack = self.stack_of(resource);
        stack.is_some_and(|stack| stack.options.protect) || self.is_protected_itself(resource)
    }

    pub fn stack_of(&self, resource: ResourceId) -> Option<&'a StackRow> {
        self.stacks
            .get(&self.resources.get(&resource)?.stack)
            .copied()
    }

    /// Returns whether the resource's objects are left in place instead of being deleted.
    pub fn is_retained(&self, resource: ResourceId) -> bool {
        let stack = self.stack_of(resource);
        self.policy(resource).deletion == DeletionPolicy::Retain
            || stack.is_some_and(|stack| stack.abandoning)
    }
}

/// Returns whether the state machine has unfinished bookkeeping for the stack. Either changes are
/// still queued, some resources have not yet been notified that a dependency became settled or
/// unsettled, or some instances or resources have yet to be examined.
pub fn has_pending_changes(stack: &StackRow) -> bool {
    !stack.queue.is_empty()
        || !stack.settling.is_empty()
        || !stack.unsettling.is_empty()
        || !stack.deferred_instances.is_empty()
        || !stack.deferred_resources.is_empty()
}

pub fn to_set(ids: &IdSet<InstanceId>) -> BTreeSet<InstanceId> {
    ids.iter().copied().collect()
}
