//! Completes the update of a read-only resource with the result that the applied plan read.

use anneal_provider_core::{Applied, Failure};
use anneal_resource::planned_result;
use anneal_statemachine::row::Action;

use super::{PreparedAction, ProviderRequest};
use crate::execute::call::ProviderResponse;

impl ProviderRequest {
    /// Ends the action without a provider call if a plan has already read its result. Another read
    /// could give the dependents values that the plan did not show.
    pub(super) fn finish_if_planned(self) -> PreparedAction {
        let is_update = self.snapshot.assignment.action == Action::Update;
        let Some(planned) = (self.snapshot.planned_result.as_ref()).filter(|_| is_update) else {
            return PreparedAction::Call(Box::new(self));
        };
        let applied = planned_result::decode(planned)
            .map(Applied::Done)
            .ok_or_else(|| Failure::refused("the planned result is damaged; plan and apply again"));
        PreparedAction::Finished(self.into_result(ProviderResponse::Applied(applied)))
    }
}
