//! Keeps a `create_before_destroy` replacement from deleting its own new object.
//!
//! Some creates overwrite the object that has their name, and return its id. The deposed instance
//! and its successor then refer to a single object. Equal ids alone prove nothing, because some
//! providers give many objects the same id, so the old object is read and compared.

use anneal_provider_core::{
    Applied, CallContext, Failure, FailureEffect, Observed, ReadRequest, is_hosted, own_id,
};
use anneal_statemachine::{StateMachine, id::InstanceId, row::Action};
use anneal_store::replica::Replica;
use serde_json::Value as Json;

use super::call::{ProviderResponse, query};
use super::request::ProviderRequest;

/// Returns the response that ends a deletion, or `None` if the provider call should proceed.
pub(super) async fn check(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Option<ProviderResponse> {
    let assignment = &request.snapshot.assignment;
    if assignment.action != Action::Delete || !is_hosted(&assignment.type_name) {
        return None;
    }
    let successor = replica.read(|state| successor_with_same_id(state, assignment.instance))?;
    let outcome = match is_same_object(replica, ctx, request, successor).await {
        Ok(false) => return None,
        Ok(true) => {
            ctx.remark("the object is kept, because its replacement is the same object");
            Ok(Applied::Deleted)
        }
        Err(failure) => Err(Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        }),
    };
    Some(ProviderResponse::Applied(outcome))
}

/// Returns the instance that has replaced `id`, if the provider gave both instances the same id.
///
/// Templates are excluded. A template replaces objects when their provider moves to another region,
/// where an equal object is a different object.
fn successor_with_same_id(state: &StateMachine, id: InstanceId) -> Option<InstanceId> {
    let old = state.instance(id)?.row;
    let resource = state.resource(old.resource)?;
    let new = resource.current.filter(|current| current.id != id)?;
    let stack = state.stack(state.assignment(id)?.stack)?;
    let old_id = own_id(old.physical_id.as_deref()?).filter(|old_id| !old_id.is_empty())?;
    let is_match = stack.row.is_configuration()
        && !new.row.delete_begun
        && own_id(new.row.physical_id.as_deref()?) == Some(old_id);
    is_match.then_some(new.id)
}

async fn is_same_object(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    successor: InstanceId,
) -> Result<bool, Failure> {
    let provider = &request.provider;
    let read = ReadRequest {
        type_name: &request.snapshot.assignment.type_name,
        prior: request.prior(),
        aim: None,
    };
    let Observed::Present(found) = query(ctx, provider.look(ctx, read)).await? else {
        return Ok(false);
    };
    let new = replica.rows().newest().private(successor)?;
    let new = new.and_then(|private| provider.handed_on(&private));
    let Some((old, new)) = provider.handed_on(&found.made.private).zip(new) else {
        return Ok(false);
    };
    let key = |state: &Json| provider.identity(state.to_string().as_bytes());
    Ok(old["attributes"] == new["attributes"] || (!key(&old).is_empty() && key(&old) == key(&new)))
}
