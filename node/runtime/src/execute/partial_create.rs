//! Keeps an interrupted `create` command from replacing the only complete object.
//!
//! The `read` command shows that an object exists, but not that the rest of the script has run. That
//! part may have been meant to copy the data of the object that is being replaced.

use anneal_provider_core::{ActionKind, Failure, Observed, ReadRequest};
use anneal_statemachine::{StateMachine, id::InstanceId};
use anneal_store::replica::Replica;

use super::call::ProviderResponse;

/// Checks the `response` to the probe `read` of `instance`, and leaves a doubtful case to an operator.
pub(super) fn check(
    replica: &Replica,
    instance: InstanceId,
    read: ReadRequest<'_>,
    response: ProviderResponse,
) -> ProviderResponse {
    let is_doubtful = read.type_name == "Anneal::Command"
        && read.aim.is_some_and(|aim| aim.action == ActionKind::Create)
        && read.prior.physical_id.is_none()
        && matches!(
            response,
            ProviderResponse::Observed(Ok(Observed::Present(_)))
        )
        && replica.read(|state| replaces_data(state, instance));
    if !is_doubtful {
        return response;
    }
    ProviderResponse::Observed(Err(Failure::cannot_tell(
        "`create` was interrupted, so the new object may be incomplete, and the old object is kept. \
         Complete or remove the new object, and run `anneal resource resolve`",
    )))
}

fn replaces_data(state: &StateMachine, id: InstanceId) -> bool {
    let Some(new) = state.instance(id).filter(|new| new.wanted) else {
        return false;
    };
    let deposed = state.deposed(new.row.resource);
    deposed
        .filter(|old| old.row.seen_present && !old.row.consent.is_missing)
        .map(|old| old.id)
        .chain(state.removed_predecessors(id))
        .any(|old| state.is_stateful(old))
}
