//! Keeps the drift of an object while a stack that only reports drift is adopted.
//!
//! An update follows every import, but an adoption has no plan that would show that update.

use anneal_provider_core::{
    ActionKind, Aim, Applied, CallContext, Failure, FailureEffect, Observed, ReadRequest,
};
use anneal_resource::ignore::remove_ignored;
use anneal_statemachine::row::Action;

use super::ProviderRequest;
use crate::execute::call::{ProviderResponse, query};

impl ProviderRequest {
    /// Returns the response that replaces the update, or `None` if the update may run.
    pub(crate) async fn keep_adopted_drift(&self, ctx: &CallContext) -> Option<ProviderResponse> {
        if !(self.snapshot.adopts_drift
            && self.prior_state.is_fresh_import
            && self.snapshot.assignment.action == Action::Update)
        {
            return None;
        }
        let request = ReadRequest {
            type_name: &self.definition.type_name,
            prior: self.prior(),
            aim: Some(Aim::new(ActionKind::Update, Some(&self.properties))),
        };
        let mut observed = match query(ctx, self.provider.read(ctx, request)).await {
            Ok(observed) => observed,
            Err(failure) => {
                return Some(ProviderResponse::Applied(Err(Failure {
                    verdict: FailureEffect::NothingDone,
                    ..failure
                })));
            }
        };
        let schema = self.registry.schema(request.type_name);
        remove_ignored(&self.snapshot.ignored, schema, &mut observed);
        let Observed::Present(found) = observed else {
            return None;
        };
        let property = found.differences.first()?.path.top().unwrap_or("its value");
        ctx.remark(&format!(
            "differs from the template in {property}: left unchanged, and treated as drift"
        ));
        Some(ProviderResponse::Applied(Ok(Applied::Done(found.made))))
    }
}
