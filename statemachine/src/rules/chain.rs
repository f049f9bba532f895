//! Batches the updates along a dependency chain, so that one engine runs them in order.
//!
//! If B depends on A, B's update can be assigned together with A's, before A has finished. B's
//! update is then called a *follower*. Only simple in-place updates can be followers. Any other
//! update is withdrawn from the batch, and assigned again once its dependencies are up to date.
//!
//! These restrictions make batching safe:
//!
//! - A batched update never changes an instance's dependencies, so no cycle can form.
//! - A follower that changes an external object must have an edited definition, so the update is
//!   certainly needed. Its inputs are fixed at assignment, and the engine declines the update if
//!   they change. After a crash, a probe thus knows exactly which values to expect.
//! - A follower that exists only in Anneal's state may use new inputs, because its result is safe
//!   to discard. It has no target fingerprint. The engine declines the update if nothing changed.
//! - A follower never starts a replacement, so approval is always decided with final inputs.

use crate::command::{ActionResult, Reference};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::outcome::ChunkRejection;
use crate::permit::rule_set;
use crate::row::{InstanceRow, ObservedState};
use crate::rules::order::apply_order_wait;
use crate::rules::settle::dependency_instances;
use crate::state::State;

/// How a batched update handles changes to its inputs. A *follower* is an update that runs after a
/// dependency's update in the same batch, so its inputs may change after it is assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Follower {
    /// Run the update only if its inputs are still the same as at assignment. Otherwise, the engine
    /// declines the update. Used for a resource whose definition has changed.
    FixedInputs,
    /// Run the update with the latest inputs. Used for an edited resource that exists only in
    /// Anneal's state, so the result is safe to discard.
    AnyInputs,
    /// The resource's definition is unchanged. The update is needed only if an earlier update in
    /// the same batch changes a value that the resource references.
    Conditional,
}

/// Returns the resource's current instance if its update is simple enough to be batched with the
/// updates of its dependencies or dependents.
pub(crate) fn chain_member(state: &State, id: ResourceId) -> Option<&InstanceRow> {
    let resource = state.resource(id);
    let (current, definition) = (resource.current?, resource.definition()?);
    let (row, traits) = (&state.instance(current).row, resource.traits());
    let is_member = state.has(Feature::UpdatesFormChains)
        && traits == row.traits
        && traits.is_chunkable()
        && !(traits.replace_only || traits.outlives_engine || traits.is_reference())
        && row.assignment.is_none()
        && row.effect.is_none()
        && is_undisturbed(state, current)
        && state.type_name(row.definition) == state.type_name(definition)
        && row.requires == dependency_instances(state, id)
        && rule_set(state).automatic_trigger(state, id).is_none();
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

/// Checks whether the update of `id` can be appended to `chain`, a batch of updates that one engine
/// runs in order.
///
/// Dependencies outside `chain` must already be up to date. The caller checks that with
/// `apply_readiness`.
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
    let semantics = || state.stack(resource.row.stack).row.semantics();
    match (is_edited, takes_new_values) {
        (true, false) => Ok(Follower::FixedInputs),
        (true, true) => Ok(Follower::AnyInputs),
        // A `Conditional` update runs whenever its inputs change. That is unsafe if the stack has
        // an applied plan, because the plan may have excluded this instance from updates.
        (false, true) if !semantics().updates_need_plan => Ok(Follower::Conditional),
        (false, _) => Err(ChunkRejection::NotACreate),
    }
}

/// Returns whether an update that is queued behind others in a batch has become outdated and must
/// not start.
///
/// The update is outdated if the stack has received a new plan or has drifted since the assignment.
/// A change to the instance, or to any dependency with an unfinished action, has the same effect.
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
    let consent = &state
        .stack(state.resource(row.resource).row.stack)
        .row
        .consent;
    consent.planned_at.max(consent.drifted_at) > flight.token.0
        || is_outdated(&id)
        || row.requires.iter().any(is_outdated)
}

/// Returns whether to discard the `result` of a batched update, so that the update is assigned
/// again later.
///
/// This happens if the update was declined, needs a replacement, or may have used inputs that are
/// not final. Never applies to the first update of a batch.
pub(crate) fn withdraws_follower(state: &State, id: InstanceId, result: &ActionResult) -> bool {
    let row = &state.instance(id).row;
    if !(row.assignment.as_ref()).is_some_and(|it| it.is_update_follower()) {
        return false;
    }
    match result {
        ActionResult::Declined { .. }
        | ActionResult::NeedsReplace { .. }
        | ActionResult::NeedsPermit { .. } => true,
        // Discard a result that may be based on new values from an unfinished dependency. The
        // dependency's change must be recorded first, because this update inherits its origin (user
        // edit or automatic change).
        ActionResult::Done(_) => {
            state.resource(row.resource).unsettled > 0
                && (row.effect.as_ref()).is_some_and(|it| it.target_fingerprint.is_none())
        }
        _ => false,
    }
}

impl ApplyContext<'_> {
    /// Cancels the assignment of a batched update. The update must have had no effect.
    ///
    /// If still needed, the update is assigned again once its dependencies are up to date. This is
    /// routine, so no event is emitted.
    pub(crate) fn withdraw_follower(&mut self, id: InstanceId) {
        self.edit(id, |row| {
            row.assignment = None;
            row.effect = None;
        });
    }
}
