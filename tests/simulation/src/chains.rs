//! The reference model's rules for batched updates. These rules read only the stored rows, so they
//! provide an independent check of the state machine.
//!
//! A *chunk* is a batch of actions that an engine runs in dependency order without contacting the
//! leader. A *follower* is an update that is not the first step of its chunk.

use anneal_statemachine::command::{ActionResult, Input};
use anneal_statemachine::digest::fingerprint;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::level::Feature;
use anneal_statemachine::row::{Action, InstanceRow, ObservedState};

use crate::invariants::{Violation, violated};
use crate::reference::ReferenceModel;

/// Returns whether the instance is assigned an update as part of a batch, and that update is not
/// the batch's first action. An engine runs such a batch (a chunk) in dependency order.
pub fn is_follower(row: &InstanceRow) -> bool {
    row.assignment.as_ref().is_some_and(|it| {
        it.action == Action::Update && it.chunk.is_some_and(|(_, position)| position > 0)
    })
}

/// Returns whether `result` lets the engine continue with the dependent actions in the same batch.
pub fn is_success(action: Action, result: &ActionResult) -> bool {
    match result {
        ActionResult::Done(done) => {
            !done.unhealthy && (action != Action::Update || done.signal_wait.is_none())
        }
        ActionResult::Gone => action == Action::Delete,
        _ => false,
    }
}

/// Returns why an engine must decline a batched update, or `None` if the update may run. The reason
/// is also a label in the coverage statistics.
///
/// A batched update is assigned before its `inputs` are final. If the assignment predicted the
/// inputs, the engine declines when the prediction was wrong. Without a prediction, the engine
/// declines when the object is already up to date.
pub fn decline_reason(
    model: &ReferenceModel,
    row: &InstanceRow,
    inputs: &[Input],
) -> Option<&'static str> {
    let effect = row.effect.as_ref().filter(|_| is_follower(row))?;
    let references = &model.definition(effect.definition)?.references;
    let used = fingerprint(effect.definition, references, inputs);
    match effect.target_fingerprint {
        Some(target) => (target != used).then_some("a follower has unexpected inputs"),
        None => (row.fingerprint == Some(used)).then_some("a follower needs no update"),
    }
}

/// Checks that the update of instance `id` was eligible for batching.
///
/// The last log entry queued this update behind other actions in a batch, which an engine runs in
/// dependency order. `before` and `after` are the states before and after that entry.
pub fn check_follower(
    before: &ReferenceModel,
    after: &ReferenceModel,
    id: InstanceId,
) -> Result<(), Violation> {
    let (old, new) = (before.instances[&id], after.instances[&id]);
    let assignment = new.assignment.as_ref().expect("a follower is assigned");
    let has_hooks = |row: &InstanceRow| before.resources[&row.resource].hooks.is_some();
    let is_covered = |required: &InstanceId| {
        let row = after.instances[required];
        let is_earlier = row.assignment.as_ref().is_some_and(|it| {
            (it.token, it.engine) == (assignment.token, assignment.engine)
                && it.chunk < assignment.chunk
        });
        before.settled[&row.resource] || (is_earlier && !has_hooks(row))
    };
    let has_target = (new.effect.as_ref()).is_some_and(|it| it.target_fingerprint.is_some());
    let is_needed = has_target && old.definition != assignment.definition;
    let laws = [
        (
            "followers need their feature level",
            before.level >= Feature::UpdatesFormChains.since(),
        ),
        (
            "a follower keeps its dependencies",
            old.requires == assignment.requires_after,
        ),
        (
            "a follower runs after its dependencies",
            new.requires.iter().all(is_covered),
        ),
        (
            "a follower is healthy",
            old.observed == ObservedState::Present { healthy: true },
        ),
        (
            "a follower passes no hook or hold",
            !has_hooks(old) && !before.is_held(id),
        ),
        (
            "a follower keeps the planned order",
            !before.apply_awaits_step(old.resource),
        ),
        (
            "no object is updated needlessly",
            is_needed || (old.traits.derived_id && !has_target),
        ),
    ];
    match laws.into_iter().find(|(_, holds)| !holds) {
        Some((law, _)) => violated(law, format!("i{id}: {old:?} became {new:?}")),
        None => Ok(()),
    }
}
