//! Given an update that is ready, finds a chain of dependent updates to assign in the same batch.
//! Includes only updates that the engine is likely to run rather than decline.

use crate::StateMachine;
use crate::id::ResourceId;
use crate::row::Action;
use crate::rules::Readiness;
use crate::rules::chain::{Follower, chain_member, check_follower, pending_references};
use crate::rules::create_update::apply_readiness;
use crate::rules::probe::compute_target_fingerprint;
use crate::state::State;
use crate::view::{Work, WorkView};

/// Maximum number of a resource's dependents to examine when choosing the next update of a chain.
const MAX_CANDIDATES: usize = 8;

impl StateMachine {
    /// Returns a chain of updates that can be assigned in one chunk after the ready update of
    /// `first`.
    ///
    /// Each update depends on the previous update, so they could not run in parallel anyway. The
    /// caller may take any prefix of the chain.
    pub fn updates_after(&self, first: ResourceId) -> impl Iterator<Item = WorkView> {
        let state = &self.state;
        let has_dependents = |id: &ResourceId| state.dependents_of(*id).next().is_some();
        let mut chain = Vec::new();
        if has_dependents(&first) && chain_member(state, first).is_some() {
            chain.push(first);
        }
        let is_spreading = !chain.is_empty() && has_new_inputs(state, first);
        std::iter::from_fn(move || {
            let candidates = state.dependents_of(*chain.last()?).take(MAX_CANDIDATES);
            let next = candidates
                .filter(|id| is_likely_to_run(state, *id, &chain, is_spreading))
                .max_by_key(has_dependents)?;
            chain.push(next);
            let target = self.resource_target(next)?;
            Some(self.work_view(Work::Apply(next), Action::Update, target, 0))
        })
    }
}

/// Returns whether any value that the resource references has changed since its object was last
/// created or updated. Edits to the definition itself are ignored.
fn has_new_inputs(state: &State, id: ResourceId) -> bool {
    state.resource(id).current.is_some_and(|current| {
        let row = &state.instance(current).row;
        row.fingerprint != compute_target_fingerprint(state, current, row.definition)
    })
}

/// Returns whether the update of `id` may be appended to `chain`, and the engine is unlikely to
/// decline the update.
///
/// The prediction depends on whether the inputs of `id` will change. `is_spreading` means that the
/// chain's first resource has new inputs. Every update in the chain is then assumed to change its
/// resource's attributes, but not its `get_resource` value.
fn is_likely_to_run(
    state: &State,
    id: ResourceId,
    chain: &[ResourceId],
    is_spreading: bool,
) -> bool {
    let expects_new_inputs =
        || is_spreading && pending_references(state, id).any(|it| it.attribute.is_some());
    let is_likely = match check_follower(state, id, chain) {
        Ok(Follower::FixedInputs) => !expects_new_inputs(),
        Ok(Follower::AnyInputs) => true,
        Ok(Follower::Conditional) => expects_new_inputs(),
        Err(_) => false,
    };
    is_likely
        && apply_readiness(state, id, |it| chain.contains(&it)) == Readiness::Now(Action::Update)
}
