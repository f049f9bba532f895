//! Builds batches of updates. A batch starts with an update that is ready to run, and each further
//! update depends on the update before it.
//!
//! The later updates are assigned before their inputs are final, so the engine may have to decline
//! them. Updates that are likely to be declined are left out.

use crate::StateMachine;
use crate::id::ResourceId;
use crate::readiness::Readiness;
use crate::row::Action;
use crate::rules::chain::{Follower, chain_member, check_follower, pending_references};
use crate::rules::create_update::apply_readiness;
use crate::rules::probe::compute_target_fingerprint;
use crate::state::State;
use crate::view::{Work, WorkView};

/// Maximum number of dependents to examine when choosing the next update for a batch.
const MAX_CANDIDATES: usize = 8;

impl StateMachine {
    /// Returns further updates that one engine can run in the same batch as the update of `first`.
    ///
    /// Each update depends on the previous update, so batching them loses no parallelism. The
    /// caller may take any prefix of the sequence.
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

/// Returns whether the update of `id` may be appended to the batch `chain` and will probably run.
///
/// The engine may decline the update, depending on how the earlier updates affect its inputs. This
/// function has to predict that effect.
///
/// `is_spreading` means that the inputs of the batch's first resource have changed. The prediction
/// is then that every update changes its resource's attributes, but not its `get_resource` value.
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
