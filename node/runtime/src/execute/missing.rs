//! Reads an object that was reported missing before it is updated.
//!
//! A successful update does not prove that the object exists: if no property has changed, many
//! providers make no request at all.

use anneal_provider_core::{Applied, CallContext, Failure, FailureEffect, Observed, ReadRequest};
use anneal_statemachine::row::Action;

use super::call::{ProviderResponse, query};
use super::request::ProviderRequest;

/// Returns the response that ends the update, or `None` if the provider call should proceed.
pub(super) async fn check(
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Option<ProviderResponse> {
    let assignment = &request.snapshot.assignment;
    if !request.snapshot.is_missing || assignment.action != Action::Update {
        return None;
    }
    let read = ReadRequest {
        type_name: &assignment.type_name,
        prior: request.prior(),
        aim: None,
    };
    let outcome = match query(ctx, request.provider.look(ctx, read)).await {
        Ok(Observed::Present(_)) => return None,
        Ok(Observed::Absent { .. }) => Ok(Applied::Gone),
        // The type cannot be read, so only an update can have reported the object missing.
        Err(failure) if failure.verdict == FailureEffect::CannotTell => return None,
        Err(failure) => Err(Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        }),
    };
    Some(ProviderResponse::Applied(outcome))
}
