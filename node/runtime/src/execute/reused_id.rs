//! Handles a create that returns the id of an object whose deletion is still running.
//!
//! The deletion may have taken effect before the create, which then made a new object, or it may
//! yet remove what the create returned. The state machine cannot tell, and would drop the result.
//! The engine therefore waits for the deletion, and reads the object.

use anneal_provider_core::{
    ActionKind, Aim, Applied, ApplyRequest, CallContext, Failure, FailureClass, Observed, Prior,
    ReadRequest,
};
use anneal_statemachine::{StateMachine, command::ActionResult, id::InstanceId, row::Action};
use anneal_store::replica::Replica;

use super::call::{ProviderOperation, ProviderResponse, query, wait_for_abort};
use super::id_scope::Scopes;
use super::outcome;
use super::request::ProviderRequest;

const UNCONFIRMED: &str = "another object with the same id was deleted during the create";

/// Returns the response to report. If the deletion has removed the new object, returns the
/// result that has the create repeated, which does not count as a failed attempt.
pub(super) async fn confirm(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    scopes: &Scopes,
    response: ProviderResponse,
) -> Result<ProviderResponse, ActionResult> {
    let (
        ProviderOperation::Apply(ApplyRequest::Create {
            type_name,
            properties,
        }),
        ProviderResponse::Applied(Ok(Applied::Done(object))),
    ) = (request.operation(), &response)
    else {
        return Ok(response);
    };
    // If the id is a name, the state machine settles the dispute with probes.
    let traits = request.snapshot.traits;
    if !traits.can_probe || traits.id_is_name || scopes.is_shared() {
        return Ok(response);
    }
    let instance = request.snapshot.assignment.instance;
    let holder = replica.read(|state| {
        let mut holders = state.other_holders(instance, &object.physical_id, scopes.own());
        holders.find(|holder| is_being_deleted(state, *holder))
    });
    match holder {
        Some(holder) if await_deletion(replica, ctx, holder).await => {}
        _ => return Ok(response),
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
    match query(ctx, request.provider.read(ctx, read)).await {
        // The old object is gone, so this one is new, even if it differs from the declaration.
        Ok(Observed::Present(_)) => Ok(response),
        Ok(Observed::Absent { .. }) => Err(outcome::declined(format!(
            "{UNCONFIRMED}, so it is repeated"
        ))),
        Err(failure) => {
            let message = format!("{UNCONFIRMED}, and the read failed: {failure}");
            let failure = Failure::unknown_outcome(FailureClass::Transient, message);
            Ok(ProviderResponse::Applied(Err(failure)))
        }
    }
}

fn is_being_deleted(state: &StateMachine, id: InstanceId) -> bool {
    let running = state.instance(id).and_then(|it| it.row.in_flight());
    running.is_some_and(|assignment| assignment.action == Action::Delete)
}

/// Returns whether the running deletion of `holder` succeeds before the call must stop.
async fn await_deletion(replica: &Replica, ctx: &CallContext, holder: InstanceId) -> bool {
    anneal_telemetry::info!(
        instance = ctx.instance_id,
        %holder,
        "waiting for the deletion of an object with the same id"
    );
    let mut applied = replica.applied();
    let ended = async {
        while replica.read(|state| is_being_deleted(state, holder))
            && applied.changed().await.is_ok()
        {}
    };
    ctx.report_waiting(true);
    tokio::select! {
        () = ended => {}
        () = ctx.cancel.cancelled() => {}
        _ = wait_for_abort(ctx) => {}
    }
    ctx.report_waiting(false);
    replica.read(|state| state.instance(holder).is_none())
}
