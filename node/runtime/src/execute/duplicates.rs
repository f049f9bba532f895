//! Accounts for the duplicates that a create request leaves if it completes after its timeout.
//!
//! A drift check reports duplicates but does not delete them, because they may be in use by then.
//! Deleting the instance deletes its duplicates too.

use anneal_provider_core::{
    Applied, ApplyRequest, CallContext, Duplicate, Failure, FailureClass, FailureEffect, Observed,
    Prior, PropertyDifference, PropertyPath, Provider, ReadRequest,
};
use anneal_statemachine::id::InstanceId;
use anneal_store::replica::Replica;

use super::call::{self, ProviderOperation, ProviderResponse};

/// The path under which a drift check reports duplicates.
const DRIFT_PATH: &str = "duplicates";

/// Searches for the duplicates of one instance.
pub(crate) struct DuplicateSearch<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) provider: &'a dyn Provider,
    pub(crate) ctx: &'a CallContext,
    pub(crate) instance: InstanceId,
}

impl DuplicateSearch<'_> {
    /// Returns the duplicates that no instance tracks.
    async fn find(&self, request: ReadRequest<'_>) -> Result<Vec<Duplicate>, Failure> {
        let scope = self.replica.read(|machine| {
            let row = machine.instance(self.instance)?.row;
            // Only a lost call can lead to a second create, so other instances need no search. An
            // instance with another `origin` cleans up a duplicate, and shares its ownership tag
            // with the object that must stay.
            (row.had_lost_call && row.origin == self.instance).then_some(row.id_scope)
        });
        let Some(scope) = scope else {
            return Ok(Vec::new());
        };
        let mut found = call::query(self.ctx, self.provider.duplicates(self.ctx, request)).await?;
        self.replica.read(|machine| {
            found.retain(|duplicate| {
                let id = &duplicate.physical_id;
                machine
                    .other_holders(self.instance, id, scope)
                    .next()
                    .is_none()
            });
        });
        Ok(found)
    }

    /// Adds the instance's duplicates to the differences that a drift check has observed.
    pub(crate) async fn add_to_drift(
        &self,
        request: ReadRequest<'_>,
        mut observed: Observed,
    ) -> Result<Observed, Failure> {
        let Observed::Present(found) = &mut observed else {
            return Ok(observed);
        };
        let duplicates = match self.find(request).await {
            Ok(duplicates) => duplicates,
            Err(failure) if found.differences.is_empty() => return Err(failure),
            // Report the drift that is already known. The next check repeats the search.
            Err(_) => Vec::new(),
        };
        if !duplicates.is_empty() {
            found.as_aimed = false;
            found.differences.push(PropertyDifference {
                path: PropertyPath::property(DRIFT_PATH),
                desired: serde_json::json!([]),
                found: (duplicates.into_iter().map(|found| found.physical_id)).collect(),
            });
        }
        Ok(observed)
    }

    /// Deletes the duplicates of the object in `prior`. Runs before that object is deleted, so that
    /// the instance stays in the state for as long as a duplicate exists.
    pub(super) async fn delete_all(
        &self,
        type_name: &str,
        prior: Prior<'_>,
    ) -> Result<(), Failure> {
        let request = ReadRequest {
            type_name,
            prior,
            aim: None,
        };
        let duplicates = match self.find(request).await {
            // A search that can never succeed must not make the object undeletable.
            Err(failure) if failure.class == FailureClass::Permanent => {
                self.ctx
                    .remark(&format!("cannot search for duplicates: {failure}"));
                return Ok(());
            }
            found => found.map_err(without_effect)?,
        };
        for duplicate in duplicates {
            let id = &duplicate.physical_id;
            if duplicate.is_proven {
                self.delete(type_name, prior, id).await?;
                self.ctx
                    .remark(&format!("the duplicate {id} was deleted too"));
            } else {
                self.ctx.remark(&format!(
                    "{id} may be a duplicate, but was left in place because its owner is uncertain"
                ));
            }
        }
        Ok(())
    }

    async fn delete(&self, type_name: &str, own: Prior<'_>, id: &str) -> Result<(), Failure> {
        // With the same key, the external system would take the next delete for a repetition.
        let ctx = CallContext {
            idempotency_key: format!("{}-{id}", self.ctx.idempotency_key),
            ..self.ctx.clone()
        };
        let delete = ProviderOperation::Apply(ApplyRequest::Delete {
            type_name,
            prior: Prior {
                physical_id: Some(id),
                attributes: None,
                ..own
            },
            half_made: true,
        });
        let failure = match call::call(self.provider, &ctx, delete).await {
            ProviderResponse::Applied(Ok(Applied::Deleted | Applied::Gone)) => return Ok(()),
            ProviderResponse::Applied(Err(failure)) => without_effect(failure),
            _ => Failure::refused("the provider did not confirm the deletion"),
        };
        Err(Failure {
            message: format!("cannot delete the duplicate {id}: {failure}"),
            ..failure
        })
    }
}

/// Marks a failure as not having affected the instance's own object.
fn without_effect(failure: Failure) -> Failure {
    Failure {
        verdict: FailureEffect::NothingDone,
        ..failure
    }
}
