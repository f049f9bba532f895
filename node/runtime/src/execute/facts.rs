//! What the replica says about a duty at the moment before its call: whether it may begin, and with what.
//!
//! Reads memory only, under the replica's lock, and little of it. Knows nothing of rows, providers or leases.

use std::collections::BTreeSet;

use anneal_resource::values::Produced;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{Existing, Reference, TypeTraits};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::{Action, InstanceRow, Observed};
use anneal_statemachine::view::{AssignmentView, Dependencies};

use super::ledger::Duty;

/// Why a duty is not begun.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotBegun {
    /// The replica has no such assignment any more: there is nobody to answer.
    #[error("the assignment does not stand any more")]
    Over,
    /// Something else is wanted by now, or the stack starts nothing.
    #[error("something else is wanted by now, or nothing new may start")]
    Revoked,
    /// A dependency has changed since, or was never created.
    #[error("{0}, which it requires, is not what it was")]
    DependencyChanged(Text),
    /// An earlier step of the same chunk did not end well, or ends with a signal.
    #[error("instance {0}, which comes first in the same chunk, is not there yet")]
    Predecessor(InstanceId),
    /// Instances still require what is to be deleted.
    #[error("it is still required by instance {0}")]
    StillRequired(InstanceId),
    /// The lease or the call's time is over, or it was cancelled.
    #[error("its time was over before it was begun")]
    TooLate,
    /// This engine takes nothing new.
    #[error("the engine is draining")]
    Draining,
    /// The definition is not in the replica: it can't be carried out.
    #[error("the definition is not there")]
    NoDefinition,
    /// No provider of this engine has the type.
    #[error("no provider of this engine has the type {0}")]
    NoProvider(Text),
}

/// What an action needs to know from memory.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The assignment as it is now.
    pub(crate) assignment: AssignmentView,
    /// Where the stack is.
    pub(crate) namespace: Text,
    /// The stack's name.
    pub(crate) stack_name: Text,
    /// The trace that the stack's newest change is a part of.
    pub(crate) trace: Option<Text>,
    /// The stack's parameter values.
    pub(crate) parameters: Option<Digest>,
    /// The definition that the instance was last made from.
    pub(crate) made_from: Digest,
    /// What its resource should be by now, if anything.
    pub(crate) desired: Option<Digest>,
    /// The object that it takes over instead of being made.
    pub(crate) import: Option<Existing>,
    /// It waits for signals.
    pub(crate) awaits: Option<Awaits>,
    /// It must not be changed in place.
    pub(crate) no_update: bool,
    /// What its type can do.
    pub(crate) traits: TypeTraits,
    /// The instance never came to be as wanted: a create that failed, or was lost, has left it.
    pub(crate) half_made: bool,
    /// What a create was to follow in its chunk, if it was lost before anybody knew what that had come to.
    pub(crate) lost_behind: Option<Behind>,
    /// Where each reference's value is; none where nothing is there.
    pub(crate) sources: Vec<(Reference, Option<InstanceId>)>,
    /// The lost call that a look is about was made from the host of this engine, which can tell how it ended.
    pub(crate) is_told_here: bool,
}

/// What an action waits for.
#[derive(Clone, Debug)]
pub(crate) struct Awaits {
    /// Whose signals count.
    pub(crate) sources: Box<[InstanceId]>,
    /// It has waited for long enough.
    pub(crate) is_over: bool,
}

/// What a lost create followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Behind {
    /// One of these was never made: so the create was not called either.
    Nothing,
    /// These instances, which are there by now.
    These(Box<[InstanceId]>),
}

/// What has been done in the same chunk before.
#[derive(Debug, Default)]
pub(crate) struct Walked {
    /// Values of what was made.
    pub(crate) produced: Produced,
    /// Instances that came to be, and those that are gone.
    pub(crate) done: BTreeSet<InstanceId>,
}

/// Looks whether a duty may begin now.
pub(crate) fn gather(
    machine: &StateMachine,
    duty: &Duty,
    references: &[Reference],
    walked: &Walked,
) -> Result<Facts, NotBegun> {
    let instance = duty.assignment.instance;
    let assignment = machine.assignment(instance).ok_or(NotBegun::Over)?;
    if assignment.token != duty.assignment.token || assignment.engine != duty.assignment.engine {
        return Err(NotBegun::Over);
    }
    if assignment.revoked {
        return Err(NotBegun::Revoked);
    }
    match assignment.action {
        Action::Create | Action::Update => dependencies(machine, instance, walked)?,
        Action::Delete => nothing_stands_on(machine, instance, walked)?,
        Action::Look => {}
    }
    let row = machine.instance(instance).ok_or(NotBegun::Over)?.row;
    let stack = machine.stack(assignment.stack).ok_or(NotBegun::Over)?;
    let resource = machine.resource(row.resource).ok_or(NotBegun::Over)?;
    let current = resource.current.filter(|current| current.id == instance);
    let source = |reference: &Reference| {
        // While an update runs, it is built on old and new; the present one is what it is to use.
        let named = machine.resource_named(assignment.stack, &reference.resource);
        let named = named.and_then(|named| machine.resource(named));
        (
            reference.clone(),
            named.and_then(|named| Some(named.current?.id)),
        )
    };
    Ok(Facts {
        namespace: stack.row.namespace.clone(),
        stack_name: stack.row.name.clone(),
        trace: machine.trace(assignment.stack).cloned(),
        parameters: stack.row.parameters,
        made_from: row.definition,
        desired: resource.desired.and_then(|desired| desired.definition),
        import: current.and(resource.import).cloned(),
        awaits: row.awaits.as_deref().map(|awaits| Awaits {
            sources: awaits.sources.clone(),
            is_over: awaits
                .until_ms
                .is_some_and(|until_ms| assignment.since_ms >= until_ms),
        }),
        no_update: resource
            .policy
            .is_some_and(|policy| policy.restricted.update),
        traits: row.traits,
        half_made: row.condemned,
        lost_behind: lost_behind(machine, row),
        sources: references.iter().map(source).collect(),
        // Others are not given the look.
        is_told_here: assignment.action == Action::Look
            && row
                .effect
                .as_ref()
                .is_some_and(|effect| effect.host.is_some()),
        assignment: assignment.clone(),
    })
}

/// The aim of a create is known from the start, or once all that it requires has been seen. Without one it was lost in a chunk.
fn lost_behind(machine: &StateMachine, row: &InstanceRow) -> Option<Behind> {
    let effect = row.effect.as_ref()?;
    if effect.action != Action::Create || effect.aim.is_some() || row.seen_present {
        return None;
    }
    let required = row.requires.iter();
    let required = required.filter_map(|id| Some(machine.instance(*id)?.row));
    let required: Vec<&InstanceRow> = required.collect();
    // What has no outside counts as absent as soon as it is lost, though what followed may have been called with its value; made
    // again, it may have another.
    let never_made = |it: &&InstanceRow| {
        it.observed == Observed::Absent && !it.seen_present && !it.traits.derived_id
    };
    if !effect.in_doubt || required.iter().any(never_made) {
        return Some(Behind::Nothing);
    }
    let as_it_was = |it: &&InstanceRow| {
        matches!(it.observed, Observed::Present { .. }) && !(it.traits.derived_id && it.lost_once)
    };
    let all = required.iter().all(as_it_was);
    all.then(|| Behind::These(row.requires.clone()))
}

/// Checks that all dependencies are settled, or were created earlier in this chunk.
fn dependencies(
    machine: &StateMachine,
    instance: InstanceId,
    walked: &Walked,
) -> Result<(), NotBegun> {
    match machine.dependencies(instance).ok_or(NotBegun::Over)? {
        Dependencies::Settled => Ok(()),
        Dependencies::InChunk(first) => {
            match first.iter().find(|first| !walked.done.contains(first)) {
                Some(missing) => Err(NotBegun::Predecessor(*missing)),
                None => Ok(()),
            }
        }
        Dependencies::Changed(name) => Err(NotBegun::DependencyChanged(name)),
    }
}

/// Nothing was built on it but what was deleted in this chunk.
fn nothing_stands_on(
    machine: &StateMachine,
    instance: InstanceId,
    walked: &Walked,
) -> Result<(), NotBegun> {
    let mut upon = machine.built_upon(instance);
    match upon.find(|other| !walked.done.contains(other)) {
        Some(other) => Err(NotBegun::StillRequired(other)),
        None => Ok(()),
    }
}
