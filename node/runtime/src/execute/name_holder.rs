//! Frees a name for a create that a provider has refused without naming the object in the way.
//!
//! After a rename, the old object may hold the name while its deletion waits for the new object.
//! Someone else may hold the name instead, so only `delete_first` deletes the old object early.

use anneal_provider_core::{Applied, FailureEffect, is_hosted};
use anneal_statemachine::view::AssignmentView;
use anneal_statemachine::{StateMachine, command::ReplacementPolicy, id::Text, row::Action};
use anneal_store::replica::Replica;

use super::call::ProviderResponse;

/// A removed resource whose dependents now refer to the resource that is being created.
struct Predecessor {
    name: Text,
    physical_id: Text,
    is_deleted_first: bool,
}

/// Turns a refused create into a conflict with its predecessor, or adds advice to its message.
/// Returns any other response unchanged.
pub(super) fn identify(
    replica: &Replica,
    assignment: &AssignmentView,
    mut response: ProviderResponse,
) -> ProviderResponse {
    let message = match &mut response {
        ProviderResponse::Applied(Ok(Applied::Conflict {
            physical_id,
            message,
        })) if physical_id.is_empty() => message,
        // The plugin protocol has no error codes, so any refusal may be a conflict.
        ProviderResponse::Applied(Err(failure))
            if is_hosted(&assignment.type_name)
                && assignment.action == Action::Create
                && failure.verdict == FailureEffect::NothingDone
                && failure.is_final() =>
        {
            &mut failure.message
        }
        _ => return response,
    };
    match replica.read(|state| predecessor(state, assignment)) {
        Some(old) if old.is_deleted_first => {
            return ProviderResponse::Applied(Ok(Applied::Conflict {
                physical_id: old.physical_id.to_string(),
                message: std::mem::take(message),
            }));
        }
        Some(old) => message.push_str(&format!(
            ". If the removed resource {} holds the name, keep its object with `moved`, or set \
             `replacement_policy: delete_first` on the new resource",
            old.name
        )),
        None => {}
    }
    response
}

fn predecessor(state: &StateMachine, assignment: &AssignmentView) -> Option<Predecessor> {
    // The plan of a Terraform configuration orders its own deletions.
    let semantics = state.stack(assignment.stack)?.row.semantics();
    if semantics.plan_orders_actions {
        return None;
    }
    let policy = state.resource(assignment.resource)?.policy;
    let removed = state.removed_predecessors(assignment.instance);
    removed.into_iter().find_map(|old| {
        let row = state.instance(old)?.row;
        Some(Predecessor {
            name: state.resource(row.resource)?.name.clone(),
            physical_id: row.physical_id.clone()?,
            is_deleted_first: policy
                .is_some_and(|it| it.replacement == ReplacementPolicy::DeleteFirst),
        })
    })
}
