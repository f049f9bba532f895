//! Rebuilds the in-memory state from persisted rows. The loaded state behaves exactly like the
//! state that wrote the rows.

use crate::command::Stamp;
use crate::context::ApplyContext;
use crate::id::ResourceId;
use crate::row::{RowKey, RowValue};
use crate::state::load::{LoadError, fill};
use crate::state::{DeclaredCounts, State};

/// Builds the state from rows in any order.
pub(crate) fn load(rows: impl IntoIterator<Item = (RowKey, RowValue)>) -> Result<State, LoadError> {
    let mut state = fill(rows)?;
    let mut context = ApplyContext::new(&mut state, 0, Stamp::default());
    context.loading = true;
    let all: Vec<ResourceId> = context.state.resources.keys().collect();
    for id in all {
        context.enqueue(id);
    }
    context.apply_rules();
    context.take_stacks_to_check();
    let applied = context.finish(Default::default());
    if let Some(change) = applied.rows.into_iter().next() {
        return Err(LoadError::NotAtRest(change.key));
    }
    let declared = state.stacks.values().map(|stack| {
        let converged = state.is_revision_settled(stack) && stack.unwanted == 0;
        (state.count_declared(stack, stack.declared), converged)
    });
    let declared: Vec<(DeclaredCounts, bool)> = declared.collect();
    for (stack, (declared, converged)) in state.stacks.values_mut().zip(declared) {
        stack.declared = declared;
        stack.converged = converged;
    }
    Ok(state)
}
