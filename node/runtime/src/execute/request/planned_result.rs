//! Completes an update that changes no object with the values that the applied plan showed. A later
//! read could give the dependents other values.

use anneal_definition::body::TERRAFORM_PROPERTY;
use anneal_provider_core::{Applied, Failure, ObjectState};
use anneal_resource::planned_result;
use anneal_statemachine::row::Action;
use anneal_statemachine::view::UpdateAccess;
use bytes::Bytes;

use super::{PreparedAction, ProviderRequest};
use crate::execute::call::ProviderResponse;

impl ProviderRequest {
    /// Ends the update of a read-only resource without a provider call, if a plan has already read
    /// the result.
    pub(super) fn finish_if_planned(self) -> PreparedAction {
        let is_read =
            self.snapshot.assignment.action == Action::Update && self.snapshot.is_read_only;
        let Some(planned) = (self.snapshot.planned_result.as_ref()).filter(|_| is_read) else {
            return PreparedAction::Call(Box::new(self));
        };
        let applied = decode(planned).map(Applied::Done);
        PreparedAction::Finished(self.into_result(ProviderResponse::Applied(applied)))
    }

    /// Replaces the state that was read to verify an unchanged object of a Terraform configuration
    /// with the state that the plan used. The next plan finds any difference.
    pub(super) fn keep_planned_state(&self, applied: Applied) -> Result<Applied, Failure> {
        let snapshot = &self.snapshot;
        let is_verified = snapshot.assignment.update == Some(UpdateAccess::Verify)
            && self.properties.contains_key(TERRAFORM_PROPERTY);
        let read = match applied {
            Applied::Done(read) if is_verified => read,
            other => return Ok(other),
        };
        let (attributes, private) = match &snapshot.planned_result {
            Some(planned) if !snapshot.is_untainted => {
                let planned = decode(planned)?;
                (planned.attributes, planned.private)
            }
            // The plan found the object in its stored state, or did not read the object.
            None if snapshot.is_intact => {
                let stored = &self.prior_state;
                (stored.attributes.clone(), stored.private.clone())
            }
            _ => return Ok(Applied::Done(read)),
        };
        Ok(Applied::Done(ObjectState {
            attributes,
            private,
            ..read
        }))
    }
}

fn decode(planned: &Bytes) -> Result<ObjectState, Failure> {
    planned_result::decode(planned)
        .ok_or_else(|| Failure::refused("the planned result is damaged; plan and apply again"))
}
