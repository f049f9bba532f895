//! Reads an object that was reported missing before it is updated or created again.
//!
//! A successful update does not prove that the object exists: if no property has changed, many
//! providers make no request at all. And a typo in a user's `read` makes an existing object look
//! missing. A plan cannot try the corrected `read`, because its author may not run commands.

use anneal_provider_core::{
    Applied, CallContext, Failure, FailureClass, FailureEffect, Observed, Prior, ReadRequest,
};
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::row::Action;

use super::call::{ProviderResponse, query};
use super::executor::Executor;
use super::predecessor::Predecessor;
use super::prior_state::PriorState;
use super::request::ProviderRequest;

/// Returns the response that ends the action, or `None` if the provider call should proceed.
pub(super) async fn check(
    shared: &Executor,
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Option<ProviderResponse> {
    let outcome = match request.snapshot.assignment.action {
        Action::Update if request.snapshot.is_missing => before_update(ctx, request).await,
        Action::Create => before_create(shared, ctx, request).await,
        _ => return None,
    };
    let outcome = outcome.map_err(|failure| Failure {
        verdict: FailureEffect::NothingDone,
        ..failure
    });
    outcome.transpose().map(ProviderResponse::Applied)
}

async fn before_update(
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Result<Option<Applied>, Failure> {
    let prior = request.prior();
    let edited = request.with_edited_read(prior.private);
    let private = edited.as_deref().unwrap_or(prior.private);
    match look(ctx, request, Prior { private, ..prior }).await {
        Ok(Observed::Present(_)) => Ok(None),
        Ok(Observed::Absent { .. }) => Ok(Some(Applied::Gone)),
        // The type cannot be read, so only an update can have reported the object missing.
        Err(failure) if failure.verdict == FailureEffect::CannotTell => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Reports a conflict if a corrected `read` finds the object that the create should replace. The
/// state machine then puts that object back into use.
async fn before_create(
    shared: &Executor,
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Result<Option<Applied>, Failure> {
    // Only users' own ways of reading have typos, and other creates need not lock the state.
    if request.provider.delete_editor().is_none() {
        return Ok(None);
    }
    let instance = request.snapshot.assignment.instance;
    let Some(missing) = (shared.replica).read(|state| missing_predecessor(state, instance)) else {
        return Ok(None);
    };
    let stored = PriorState::load(&shared.replica.rows().newest(), missing.id)?;
    let Some(private) = &request.with_edited_read(&stored.private) else {
        return Ok(None);
    };
    let prior = Prior {
        private,
        ..missing.prior(&stored)
    };
    match look(&missing.context(shared, ctx), request, prior).await {
        Ok(Observed::Absent { .. }) => Ok(None),
        Ok(Observed::Present(_)) => Ok(Some(Applied::Conflict {
            physical_id: missing.physical_id.to_string(),
            message: "the edited `read` finds the object that seemed to be missing".to_owned(),
        })),
        Err(failure) if failure.class == FailureClass::Aborted => Err(failure),
        // Some reads fail precisely because the object is missing, which is also the last known fact.
        Err(failure) => {
            ctx.remark(&format!(
                "warning: the edited `read` could not confirm that the object is missing: {}",
                failure.message
            ));
            Ok(None)
        }
    }
}

async fn look(
    ctx: &CallContext,
    request: &ProviderRequest,
    prior: Prior<'_>,
) -> Result<Observed, Failure> {
    let read = ReadRequest {
        type_name: &request.snapshot.assignment.type_name,
        prior,
        aim: None,
    };
    query(ctx, request.provider.look(ctx, read)).await
}

/// Returns the last earlier instance of the resource whose object was reported missing.
fn missing_predecessor(state: &StateMachine, instance: InstanceId) -> Option<Predecessor> {
    let resource = state.instance(instance)?.row.resource;
    let deposed = state.deposed(resource);
    Predecessor::of(deposed.filter(|it| it.row.consent.is_missing).last()?)
}
