//! Lets the updates along a dependency chain run as one chunk.
//!
//! A *follower* is an update that is assigned before its dependencies have settled. Only the plain
//! case is handled here. In any other case the follower is withdrawn, and the ordinary rules assign
//! the update again once its dependencies have settled.
//!
//! - No update in a chain changes the dependencies of its instance, so no cycle can form.
//! - A follower with an external object has a new definition, so its update is certainly needed.
//!   The target fingerprint assumes that the referenced values stay the same, and the engine
//!   declines otherwise. A probe therefore knows exactly what a lost call was applying.
//! - A follower without an external object may use new values, and has no target fingerprint. The
//!   engine declines if nothing has changed. The result can be discarded at no cost.
//! - A follower never starts a replacement, so consent is decided with settled inputs.

use crate::command::{ActionResult, Reference};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::outcome::ChunkRejection;
use crate::row::{Action, AssignmentRow, InstanceRow, ObservedState};
use crate::rules::cause::{automatic_trigger, stack_consent};
use crate::rules::order::apply_order_wait;
use crate::rules::settle::dependency_instances;
use crate::state::State;

/// The condition under which a follower runs. A follower is an update that is assigned in the same
/// chunk as its dependency's update, which may change the values that the follower references.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Follower {
    /// The definition has changed, so an update is needed. The engine declines the update if
    /// earlier updates in the chain change the values that it references.
    FixedInputs,
    /// The definition has changed and the type has no external object. The update runs whether or
    /// not earlier updates change the values that it references.
    AnyInputs,
    /// The definition is unchanged, so the update is needed only if an earlier update in the chain
    /// changes a referenced value.
    Conditional,
}

impl AssignmentRow {
    pub(crate) fn is_update_follower(&self) -> bool {
        self.action == Action::Update && self.chunk.is_some_and(|(_, position)| position > 0)
    }
}

/// Returns the resource's current instance if its update is simple enough to be batched with the
/// updates of its dependencies or dependents.
pub(crate) fn chain_member(state: &State, id: ResourceId) -> Option<&InstanceRow> {
    let resource = state.resource(id);
    let (current, definition) = (resource.current?, resource.definition()?);
    let (row, traits) = (&state.instance(current).row, resource.traits());
    let type_name = |digest| &state.catalogue.definition(digest).type_name;
    let is_member = state.has(Feature::UpdatesFormChains)
        && traits == row.traits
        && traits.is_chunkable()
        && !(traits.replace_only || traits.outlives_engine || traits.is_reference())
        && row.assignment.is_none()
        && row.effect.is_none()
        && is_undisturbed(state, current)
        && type_name(row.definition) == type_name(definition)
        && row.requires[..] == dependency_instances(state, id)[..]
        && automatic_trigger(state, id).is_none();
    is_member.then_some(row)
}

/// Returns whether the instance needs at most an ordinary in-place update: its object is healthy,
/// and no drift, replacement, retry, hook, signal or approval is pending.
fn is_undisturbed(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    row.observed == ObservedState::Present { healthy: true }
        && row.fingerprint.is_some()
        && row.drift.is_none()
        && row.signal_wait.is_none()
        && row.consent.hold.is_none()
        && !row.cascade_replace
        && state.wanted(id)
        && !resource.has_deposed()
        && resource.retry_state.is_none()
        && resource.fallback().is_none()
        && resource.row.hooks.is_none()
        && !(resource.policy()).is_some_and(|policy| policy.reacts_to_submission())
        && apply_order_wait(state, row.resource).is_none()
}

/// Returns the references from the desired definition of `id` to unsettled resources.
pub(crate) fn pending_references(
    state: &State,
    id: ResourceId,
) -> impl Iterator<Item = &Reference> {
    let resource = state.resource(id);
    let names = &state.stack(resource.row.stack).names;
    let definition = resource.definition().into_iter();
    definition
        .flat_map(|digest| state.catalogue.definition(digest).references.iter())
        .filter(|it| (names.get(&it.resource)).is_some_and(|id| !state.resource(*id).settled))
}

/// Checks whether the update of `id` may be appended to the updates in `chain`, to run in the same
/// chunk. The caller must also use `apply_readiness` to check that all dependencies outside `chain`
/// are settled.
pub(crate) fn check_follower(
    state: &State,
    id: ResourceId,
    chain: &[ResourceId],
) -> Result<Follower, ChunkRejection> {
    let resource = state.resource(id);
    let is_required = |last| resource.row.requires.binary_search(last).is_ok();
    if resource.unsettled as usize > chain.len() || !chain.last().is_some_and(is_required) {
        return Err(ChunkRejection::Dependency);
    }
    let row = chain_member(state, id).ok_or(ChunkRejection::NotACreate)?;
    let is_edited = resource.definition() != Some(row.definition);
    let takes_new_values = row.traits.derived_id && pending_references(state, id).next().is_some();
    match (is_edited, takes_new_values) {
        (true, false) => Ok(Follower::FixedInputs),
        (true, true) => Ok(Follower::AnyInputs),
        // Exclude stacks with an applied plan. The plan may have skipped this instance, and changed
        // inputs must then not cause an update.
        (false, true) if stack_consent(state, id).plan.is_none() => Ok(Follower::Conditional),
        (false, _) => Err(ChunkRejection::NotACreate),
    }
}

/// Returns whether the instance has a queued update in a chain that must no longer start. This is
/// the case if, since the assignment, the stack got a new plan or drift, or the instance or a
/// still-running dependency has changed.
pub(crate) fn is_outdated_follower(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let Some(flight) = row.in_flight().filter(|it| it.is_update_follower()) else {
        return false;
    };
    let is_outdated = |id: &InstanceId| {
        let row = &state.instance(*id).row;
        row.in_flight().is_some_and(|flight| {
            state.resource(row.resource).definition() != Some(flight.definition)
                || !is_undisturbed(state, *id)
        })
    };
    let consent = stack_consent(state, row.resource);
    consent.planned_at.max(consent.drifted_at) > flight.token.0
        || is_outdated(&id)
        || row.requires.iter().any(is_outdated)
}

/// Returns whether `result` should be discarded and the assignment undone. Applies only to a
/// follower: an update that was assigned before its dependencies had settled.
pub(crate) fn withdraws_follower(state: &State, id: InstanceId, result: &ActionResult) -> bool {
    let row = &state.instance(id).row;
    if !(row.assignment.as_ref()).is_some_and(|it| it.is_update_follower()) {
        return false;
    }
    match result {
        ActionResult::Declined { .. } | ActionResult::NeedsReplace { .. } => true,
        // Discard a result that was computed from new inputs if a dependency has not settled yet.
        // The result inherits its consent from the changes to those inputs, so these must be
        // recorded first.
        ActionResult::Done(_) => {
            state.resource(row.resource).unsettled > 0
                && (row.effect.as_ref()).is_some_and(|it| it.target_fingerprint.is_none())
        }
        _ => false,
    }
}

impl ApplyContext<'_> {
    /// Removes the assignment of a chained update that had no effect. If still needed, the update
    /// is assigned again once its dependencies settle. This is routine, so no event is emitted.
    pub(crate) fn withdraw_follower(&mut self, id: InstanceId) {
        self.edit(id, |row| {
            row.assignment = None;
            row.effect = None;
        });
    }
}
