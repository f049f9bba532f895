//! Handles a create that returns the id of an object whose deletion is still running.
//!
//! The deletion may have taken effect before the create, which then made a new object, or it may
//! yet remove what the create returned. The state machine cannot tell, and would drop the result.
//! The engine therefore waits for the deletion, and reads the object.

use anneal_provider_core::{
    ActionKind, Aim, Applied, ApplyRequest, CallContext, Failure, FailureClass, Observed, Prior,
    ReadRequest,
};
use anneal_statemachine::{StateMachine, id::InstanceId, row::Action};
use anneal_store::replica::Replica;

use super::call::{ProviderOperation, ProviderResponse, query, wait_for_abort};
use super::id_scope::Scopes;
use super::request::ProviderRequest;

const UNCONFIRMED: &str = "another object with the same id was deleted during the create";

/// Returns a failure if the new object may not have survived the deletion of its id's last holder.
/// Otherwise, returns `response`.
pub(super) async fn confirm(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    scopes: &Scopes,
    response: ProviderResponse,
) -> ProviderResponse {
    let (
        ProviderOperation::Apply(ApplyRequest::Create {
            type_name,
            properties,
        }),
        ProviderResponse::Applied(Ok(Applied::Done(object))),
    ) = (request.operation(), &response)
    else {
        return response;
    };
    // If the id is a name, the state machine settles the dispute with probes.
    let traits = request.snapshot.traits;
    if !traits.can_probe || traits.id_is_name || scopes.is_shared() {
        return response;
    }
    let instance = request.snapshot.assignment.instance;
    let holder = replica.read(|state| {
        let mut holders = state.other_holders(instance, &object.physical_id, scopes.own());
        holders.find(|holder| is_being_deleted(state, *holder))
    });
    match holder {
        Some(holder) if await_deletion(replica, ctx, holder).await => {}
        _ => return response,
    }
    let read = ReadRequest {
        type_name,
        prior: Prior {
            properties: Some(properties),
            attributes: Some(&object.attributes),
            physical_id: Some(&object.physical_id),
            private: &object.private,
        },
        aim: Some(Aim::new(ActionKind::Create, Some(properties))),
    };
    let failure = match query(ctx, request.provider.read(ctx, read)).await {
        Ok(Observed::Present(found)) if found.as_aimed => return response,
        Ok(_) => Failure::nothing_done(FailureClass::Transient, UNCONFIRMED),
        Err(failure) => Failure::unknown_outcome(
            FailureClass::Transient,
            format!("{UNCONFIRMED}, and the read failed: {failure}"),
        ),
    };
    ProviderResponse::Applied(Err(failure))
}

fn is_being_deleted(state: &StateMachine, id: InstanceId) -> bool {
    let running = state.instance(id).and_then(|it| it.row.in_flight());
    running.is_some_and(|assignment| assignment.action == Action::Delete)
}

/// Returns whether the running deletion of `holder` succeeds before the call must stop.
async fn await_deletion(replica: &Replica, ctx: &CallContext, holder: InstanceId) -> bool {
    let mut applied = replica.applied();
    let ended = async {
        while replica.read(|state| is_being_deleted(state, holder))
            && applied.changed().await.is_ok()
        {}
    };
    tokio::select! {
        () = ended => {}
        () = ctx.cancel.cancelled() => {}
        _ = wait_for_abort(ctx) => {}
    }
    replica.read(|state| state.instance(holder).is_none())
}
