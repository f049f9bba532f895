//! Rebuilds the in-memory state from persisted rows. The loaded state behaves exactly like the
//! state that wrote the rows.

mod fill;

use crate::command::Stamp;
use crate::context::ApplyContext;
use crate::id::ResourceId;
use crate::row::{RowKey, RowValue};
use crate::state::{DeclaredCounts, State};

/// An inconsistency in the persisted rows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A row's value is of the wrong kind for its key.
    #[error("row {0:?} has a value of the wrong type")]
    WrongKind(RowKey),
    /// A row refers to a row that does not exist.
    #[error("row {0:?} references {1}, which does not exist")]
    Dangling(RowKey, String),
    /// Re-evaluating the loaded state changed this row. Rows are saved only after evaluation, so
    /// evaluating a valid state again changes nothing.
    #[error("the stored state is corrupt: row {0:?} is inconsistent with the other rows")]
    NotAtRest(RowKey),
}

/// Builds the state from rows in any order.
pub(crate) fn load(rows: impl IntoIterator<Item = (RowKey, RowValue)>) -> Result<State, LoadError> {
    let mut state = fill::fill(rows)?;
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
