//! Keeps an interrupted `create` command from counting as complete.
//!
//! The `read` command shows that an object exists, but not that the rest of the script has run. That
//! part may have been meant to fill the object with data.

use anneal_provider_core::{ActionKind, Failure, Observed, ReadRequest};
use anneal_statemachine::{StateMachine, id::InstanceId};
use anneal_store::replica::Replica;

use super::call::ProviderResponse;

/// Checks the `response` to the probe `read` of `instance`, and leaves a doubtful case to an operator.
pub(super) fn check(
    replica: &Replica,
    instance: InstanceId,
    read: ReadRequest<'_>,
    mut response: ProviderResponse,
) -> ProviderResponse {
    let is_lost_create = read.type_name == "Anneal::Command"
        && read.aim.is_some_and(|aim| aim.action == ActionKind::Create)
        && read.prior.physical_id.is_none();
    if is_lost_create
        && let ProviderResponse::Observed(Ok(Observed::Present(found))) = &mut response
    {
        let is_unfinished = !std::mem::take(&mut found.differences).is_empty();
        if replica.read(|state| needs_operator(state, instance, is_unfinished)) {
            return ProviderResponse::Observed(Err(Failure::cannot_tell(format!(
                "`create` was interrupted, so the object may be incomplete. Complete the object and \
                 run `anneal resource resolve --present={}`, or remove it and use `--absent`",
                found.made.physical_id
            ))));
        }
    }
    response
}

/// Even an `interruptible` command must not replace the only complete copy of the data.
fn needs_operator(state: &StateMachine, id: InstanceId, is_unfinished: bool) -> bool {
    let Some(new) = state.instance(id).filter(|new| new.wanted) else {
        return false;
    };
    if is_unfinished {
        return true;
    }
    let deposed = state.deposed(new.row.resource);
    deposed
        .filter(|old| old.row.seen_present && !old.row.consent.is_missing)
        .map(|old| old.id)
        .chain(state.removed_predecessors(id))
        .any(|old| state.is_stateful(old))
}
