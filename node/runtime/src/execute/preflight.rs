//! Checks, immediately before a provider call, that an assignment may still start, and captures the
//! state that the call needs.
//!
//! This code runs under the replica's lock and reads only a small amount of in-memory state. It
//! knows nothing about storage, providers or leases.

use std::collections::BTreeSet;
use std::time::Duration;

use anneal_provider_core::IgnoredPaths;
use anneal_resource::{ignore::ignored_paths, quoted, values::ChunkValues};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    DriftPolicy, ExistingObject, Reference, StackAction, TypeTraits,
};
use anneal_statemachine::digest::{Digest, Input, fingerprint};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::{Action, InstanceRow, ObservedState};
use anneal_statemachine::view::{AssignmentView, Dependencies, UpdateAccess};
use bytes::Bytes;

use super::ledger::AssignedAction;

/// Maximum time that an update may wait for its turn in a sequence of updates that were assigned
/// together. After this time, the update must be assigned again.
///
/// The limit has two reasons. Waiting uses up the update's timeout. The update also builds on
/// earlier results that may not have been checked against the stack's newest revision yet.
const MAX_FOLLOWER_WAIT: Duration = Duration::from_secs(1);
/// Lowers `MAX_FOLLOWER_WAIT` for updates with short timeouts: an update waits for at most `timeout
/// / FOLLOWER_WAIT_DIVISOR`.
const FOLLOWER_WAIT_DIVISOR: u32 = 50;

/// Returns whether an update has waited too long for its turn in a sequence of updates. The timeout
/// runs from the time of assignment, so such an update needs a new assignment to get its full
/// timeout.
pub(crate) fn has_waited_too_long(assignment: &AssignmentView, waited: Duration) -> bool {
    let timeout =
        Duration::from_millis(assignment.not_after_ms.saturating_sub(assignment.since_ms));
    assignment.is_update_follower()
        && waited > MAX_FOLLOWER_WAIT.min(timeout / FOLLOWER_WAIT_DIVISOR)
}

/// The reason why an assigned action was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DeclineReason {
    /// The replica no longer contains the assignment, so no result is reported.
    #[error("the assignment is no longer active")]
    AssignmentEnded,
    #[error("the desired state has changed, or the stack is not starting new actions")]
    Revoked,
    /// The named dependency has changed since the action was assigned, or was never created.
    #[error("dependency {0} has changed")]
    DependencyChanged(Text),
    /// The action was assigned as part of a sequence (a chunk), and an earlier action in that
    /// sequence did not succeed or is waiting for a signal.
    #[error("this action must wait for instance {0}, which is not ready")]
    Predecessor(InstanceId),
    /// The action was assigned as part of a chunk, in which an earlier call is taking long.
    #[error("an earlier call of the batch is slow, so this action is scheduled again later")]
    SlowPredecessor,
    /// The update was assigned before its dependencies had finished. Their results now differ from
    /// the expected values, or make the update unnecessary.
    #[error("the update was scheduled in advance, but its dependencies returned unexpected values")]
    UnexpectedInputs,
    /// Another instance still depends on the instance to be deleted.
    #[error("still required by instance {0}")]
    StillRequired(InstanceId),
    /// The lease expired, the deadline passed, or the call was cancelled.
    #[error("the action expired before it could start")]
    Expired,
    #[error("the engine is not in the namespace's pool")]
    OutsidePool,
    #[error("the engine is draining")]
    Draining,
    #[error("the resource definition is missing from this replica")]
    NoDefinition,
    #[error("this engine has no provider for type {0}")]
    NoProvider(Text),
}

/// Snapshot of the in-memory state that an action needs, taken just before its call.
#[derive(Clone, Debug)]
pub(crate) struct ActionSnapshot {
    pub(crate) assignment: AssignmentView,
    pub(crate) namespace: Text,
    pub(crate) sandbox: anneal_provider_core::Sandbox,
    pub(crate) max_storage_bytes: Option<u64>,
    pub(crate) stack_name: Text,
    /// Trace context of the stack's most recent change.
    pub(crate) trace: Option<Text>,
    /// Digest of the stack's parameter values.
    pub(crate) parameters: Option<Digest>,
    /// The credentials of the user who is deleting the stack.
    pub(crate) caller_credentials: Option<Text>,
    /// The definition that was last applied to the instance.
    pub(crate) applied_definition: Digest,
    pub(crate) applied_fingerprint: Option<Digest>,
    /// The resource's current desired definition, or `None` if the resource is no longer declared.
    pub(crate) desired: Option<Digest>,
    /// An existing object to import instead of creating a new object.
    pub(crate) import: Option<ExistingObject>,
    /// What the applied plan read from this read-only resource or unchanged object.
    pub(crate) planned_result: Option<Bytes>,
    pub(crate) is_read_only: bool,
    /// Present if the instance is waiting for signals.
    pub(crate) signal_wait: Option<AwaitedSignals>,
    /// Whether the instance has stored attributes, not counting the value that `get_resource`
    /// returns.
    pub(crate) has_attributes: bool,
    /// Whether in-place updates are forbidden for this resource.
    pub(crate) no_update: bool,
    /// The resource's `ignore_changes`.
    pub(crate) ignored: IgnoredPaths,
    /// Whether the object is healthy and still in the state that Anneal last applied. An update can
    /// be skipped only if this is true and no property has changed.
    pub(crate) is_intact: bool,
    /// Whether an applied plan or the operator has approved the object's replacement.
    pub(crate) is_approved: bool,
    /// Set for an update that only the repair of a dependency has caused.
    pub(crate) follows_repair: Option<FollowedRepair>,
    /// Whether the stack is adopting an object whose drift is only reported.
    pub(crate) adopts_drift: bool,
    /// Capabilities of the resource type.
    pub(crate) traits: TypeTraits,
    /// Whether the instance's create failed or was interrupted, so that its object may be
    /// incomplete.
    pub(crate) tainted: bool,
    /// Whether nothing proves that the object is the instance's, as after an operator's answer.
    pub(crate) is_unproven: bool,
    /// Whether an operator has marked the object as healthy since its last action.
    pub(crate) is_untainted: bool,
    /// Whether the object was reported missing, and an attempt to recreate it has failed.
    pub(crate) is_missing: bool,
    /// For a probe after an interrupted create, whether the engine may have reached that create.
    /// Set only if the create was queued behind its dependencies in a chunk, and its inputs were
    /// not recorded.
    pub(crate) lost_predecessors: Option<LostPredecessors>,
    /// The instance that provides each referenced value, or `None` if the referenced resource has
    /// no instance. In the order of the definition's references.
    pub(crate) sources: Vec<(Reference, Option<InstanceId>)>,
    /// Those among the instance and its `sources` whose public attributes quote a secret.
    pub(crate) quoting: BTreeSet<InstanceId>,
    /// Whether this action checks the outcome of an interrupted call that ran on this host. Such a
    /// call can keep running after its engine dies, so only an engine on the same host can learn
    /// the outcome.
    pub(crate) probes_local_call: bool,
}

impl ActionSnapshot {
    /// Returns whether the action should run, given the actual values of its references (`inputs`).
    ///
    /// Always true, except for an update that was assigned before its dependencies finished. If
    /// that assignment specifies the expected inputs, the update runs only if `inputs` matches.
    /// Otherwise, the update runs only if the definition or inputs changed since the last apply.
    pub(crate) fn accepts_inputs(&self, references: &[Reference], inputs: &[Input]) -> bool {
        if !self.assignment.is_update_follower() {
            return true;
        }
        let used = fingerprint(self.assignment.definition, references, inputs);
        match self.assignment.target_fingerprint {
            Some(target) => target == used,
            None => self.applied_fingerprint != Some(used),
        }
    }

    /// Returns whether the action continues a delete that is waiting for signals.
    pub(crate) fn continues_delete(&self) -> bool {
        self.assignment.action == Action::Delete
            && self.signal_wait.as_ref().is_some_and(|it| it.is_delete)
    }
}

/// What an update may do that follows the repair of a dependency.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowedRepair {
    pub(crate) may_replace: bool,
}

/// The signals that an instance is waiting for.
#[derive(Clone, Debug)]
pub(crate) struct AwaitedSignals {
    /// The `Anneal::Wait` instances that compete for signals sent to the stack as a whole. Each
    /// such signal must reach only one instance.
    pub(crate) inbox_readers: Vec<InstanceId>,
    /// The instances that collect the awaited signals. The collected signals are passed to the
    /// provider.
    pub(crate) sources: Box<[InstanceId]>,
    pub(crate) timed_out: bool,
    /// Whether the action that waits for the signals is a delete.
    pub(crate) is_delete: bool,
}

/// Whether an engine may have reached a create before being interrupted.
///
/// Applies to a create in a chunk, a sequence of actions that run in dependency order. The state of
/// the resource's dependencies shows how far the engine got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LostPredecessors {
    /// The interrupted create cannot have started, for example because a dependency was never
    /// created.
    NeverCreated,
    /// All dependencies exist, so the engine may have gone on to start the create. Holds the
    /// instance ids of the dependencies.
    Present(Box<[InstanceId]>),
}

/// The results of the steps completed so far in a chunk.
#[derive(Debug, Default)]
pub(crate) struct ChunkProgress {
    /// Attribute values from the actions that have finished so far. Later actions in the sequence
    /// resolve their references from these values.
    pub(crate) produced: ChunkValues,
    /// Instances that were successfully applied or deleted.
    pub(crate) done: BTreeSet<InstanceId>,
}

/// Checks that `action` may start now, and returns a snapshot of the state that it needs.
pub(crate) fn check_and_snapshot(
    machine: &StateMachine,
    action: &AssignedAction,
    references: &[Reference],
    progress: &ChunkProgress,
) -> Result<ActionSnapshot, DeclineReason> {
    let instance = action.assignment.instance;
    let assignment = machine
        .assignment(instance)
        .ok_or(DeclineReason::AssignmentEnded)?;
    if assignment.token != action.assignment.token || assignment.engine != action.assignment.engine
    {
        return Err(DeclineReason::AssignmentEnded);
    }
    if assignment.revoked {
        return Err(DeclineReason::Revoked);
    }
    match assignment.action {
        Action::Create | Action::Update => check_dependencies(machine, instance, progress)?,
        Action::Delete => check_no_dependents(machine, instance, progress)?,
        Action::Probe => {}
    }
    let row = machine
        .instance(instance)
        .ok_or(DeclineReason::AssignmentEnded)?
        .row;
    let stack = machine
        .stack(assignment.stack)
        .ok_or(DeclineReason::AssignmentEnded)?;
    let resource = machine
        .resource(row.resource)
        .ok_or(DeclineReason::AssignmentEnded)?;
    let policy = anneal_policy::Policy::of(machine, &stack.row.namespace);
    if policy.pool.is_some()
        && let Some(engine) = machine.engine(assignment.engine.member)
        && !policy.allows_engine(&engine.row.labels)
    {
        return Err(DeclineReason::OutsidePool);
    }
    let current = resource.current.filter(|current| current.id == instance);
    let source = |reference: &Reference| {
        // Look up the referenced resource by name, and use its current instance. The stored
        // dependency list cannot be used: during an update, it contains both the old and the new
        // instance of a replaced resource.
        let named = machine.resource_named(assignment.stack, &reference.resource);
        let current = named.and_then(|named| machine.resource_brief(named)?.current());
        (reference.clone(), current)
    };
    let sources = Vec::from_iter(references.iter().map(source));
    let quoting = (sources.iter().filter_map(|(_, id)| *id).chain([instance]))
        .filter(|id| {
            machine
                .instance(*id)
                .is_some_and(|it| quoted::exist(it.row))
        })
        .collect();
    let follows_repair = assignment.update == Some(UpdateAccess::Modify)
        && !resource.policy.is_some_and(|policy| policy.read_only)
        && machine.follows_repair(row.resource);
    Ok(ActionSnapshot {
        follows_repair: follows_repair.then(|| FollowedRepair {
            may_replace: machine.may_repair_by_replacing(instance),
        }),
        namespace: stack.row.namespace.clone(),
        max_storage_bytes: policy.max_storage_bytes,
        sandbox: anneal_resource::sandbox::of_row(machine, stack.row),
        stack_name: stack.row.name.clone(),
        trace: machine.trace(assignment.stack).cloned(),
        parameters: stack.row.parameters,
        caller_credentials: (stack.row.caller_credentials.clone()).filter(|_| {
            stack.row.deleting && matches!(assignment.action, Action::Delete | Action::Probe)
        }),
        applied_definition: row.definition,
        applied_fingerprint: row.fingerprint,
        desired: resource.desired.and_then(|desired| desired.definition),
        import: current.and(resource.import).cloned(),
        planned_result: current.and(resource.planned_result).cloned(),
        is_read_only: resource.policy.is_some_and(|policy| policy.read_only),
        signal_wait: row.signal_wait.as_deref().map(|awaits| AwaitedSignals {
            inbox_readers: super::signals::inbox_readers(machine, &awaits.sources),
            sources: awaits.sources.clone(),
            is_delete: awaits.action == Action::Delete,
            timed_out: awaits
                .until_ms
                .is_some_and(|until_ms| assignment.since_ms >= until_ms),
        }),
        has_attributes: row.outputs.iter().any(|output| output.name.is_some()),
        no_update: resource
            .policy
            .is_some_and(|policy| policy.restricted.update),
        ignored: ignored_paths(resource.policy),
        is_intact: row.fingerprint.is_some()
            && row.observed == ObservedState::Present { healthy: true }
            && row.signal_wait.is_none(),
        is_approved: machine.is_replacement_approved(instance),
        adopts_drift: (stack.row.last_action).is_some_and(|last| last.action == StackAction::Adopt)
            && stack.row.semantics().adopts_drift
            && machine.drift_policy(instance) == Some(DriftPolicy::Report),
        traits: row.traits,
        tainted: row.tainted,
        is_unproven: row.consent.is_unproven,
        is_untainted: row.marked_healthy,
        is_missing: row.consent.is_missing,
        lost_predecessors: predecessors_of_lost_create(machine, row),
        sources,
        quoting,
        // A recorded `effect.host` is always this engine's host, because the probe is assigned only
        // to engines on the recorded host.
        probes_local_call: assignment.action == Action::Probe
            && row
                .effect
                .as_ref()
                .is_some_and(|effect| effect.host.is_some()),
        assignment: assignment.clone(),
    })
}

/// Infers from an instance's dependencies whether the engine may have reached the instance's create
/// before being interrupted.
///
/// Applies only to a create that was queued behind its dependencies in a chunk. Such a create is
/// recognized by its missing `target_fingerprint`, a digest of the inputs. The digest cannot be
/// computed until all dependencies have been observed.
fn predecessors_of_lost_create(
    machine: &StateMachine,
    row: &InstanceRow,
) -> Option<LostPredecessors> {
    let effect = row.effect.as_ref()?;
    if effect.action != Action::Create || effect.target_fingerprint.is_some() || row.seen_present {
        return None;
    }
    let required = row.requires.iter();
    let required = required.filter_map(|id| Some(machine.instance(*id)?.row));
    let required: Vec<&InstanceRow> = required.collect();
    // A create starts only after its dependencies exist. If a dependency was never created, the
    // interrupted create cannot have started.
    //
    // This does not hold for a dependency without an external object (`derived_id`). Its value may
    // have been computed, used and then lost with the engine, which looks as if it was never
    // created. Creating that dependency again may also give a different value.
    let never_created = |it: &&InstanceRow| {
        it.observed == ObservedState::Absent && !it.seen_present && !it.traits.derived_id
    };
    if !effect.in_doubt || required.iter().any(never_created) {
        return Some(LostPredecessors::NeverCreated);
    }
    let is_unchanged = |it: &&InstanceRow| {
        matches!(it.observed, ObservedState::Present { .. })
            && !(it.traits.derived_id && it.had_lost_call)
    };
    let all = required.iter().all(is_unchanged);
    all.then(|| LostPredecessors::Present(row.requires.iter().copied().collect()))
}

/// Checks that each dependency is either up to date, or was applied by an earlier step in
/// `progress`.
fn check_dependencies(
    machine: &StateMachine,
    instance: InstanceId,
    progress: &ChunkProgress,
) -> Result<(), DeclineReason> {
    match machine
        .dependencies(instance)
        .ok_or(DeclineReason::AssignmentEnded)?
    {
        Dependencies::Settled => Ok(()),
        Dependencies::InChunk(first) => {
            match first.iter().find(|first| !progress.done.contains(first)) {
                Some(missing) => Err(DeclineReason::Predecessor(*missing)),
                None => Ok(()),
            }
        }
        Dependencies::Changed(name) => Err(DeclineReason::DependencyChanged(name)),
    }
}

/// Checks that `instance` can be deleted because no dependent is in the way. Dependents listed
/// in `progress.done` are ignored, because this engine has just deleted them.
fn check_no_dependents(
    machine: &StateMachine,
    instance: InstanceId,
    progress: &ChunkProgress,
) -> Result<(), DeclineReason> {
    let mut dependents = machine.dependents_blocking_delete(instance);
    match dependents.find(|other| !progress.done.contains(other)) {
        Some(other) => Err(DeclineReason::StillRequired(other)),
        None => Ok(()),
    }
}
