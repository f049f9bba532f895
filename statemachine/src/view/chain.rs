//! Finds the updates that are worth assigning together with a ready update.

use crate::StateMachine;
use crate::id::ResourceId;
use crate::row::Action;
use crate::rules::Readiness;
use crate::rules::chain::{Follower, chain_member, check_follower, pending_references};
use crate::rules::create_update::apply_readiness;
use crate::rules::probe::compute_target_fingerprint;
use crate::state::State;
use crate::view::{Work, WorkView};

/// Maximum number of a resource's dependents that are considered for the next link.
const MAX_CANDIDATES: usize = 8;

impl StateMachine {
    /// Returns the updates that can follow the ready update of `first` in a chunk. Each depends on
    /// the previous update, so every prefix is a valid chunk, and no concurrency is lost.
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

/// Returns whether the values that the resource's applied definition references have changed.
fn has_new_inputs(state: &State, id: ResourceId) -> bool {
    state.resource(id).current.is_some_and(|current| {
        let row = &state.instance(current).row;
        row.fingerprint != compute_target_fingerprint(state, current, row.definition)
    })
}

/// Returns whether `id` may follow `chain`, and its engine will probably not decline. If new values
/// have reached the start of the chain (`is_spreading`), they are expected to change the attributes
/// of every link, but no reference id.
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
