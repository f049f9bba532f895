//! Handles resources that reference an existing object through `external_id`. Such an object is
//! read by id and never modified.

use anneal_provider::{Applied, Failure, FailureEffect, Observed, TypeSchema};
use anneal_statemachine::command::{ActionResult, ErrorClass, Failure as Failed, ReportedObject};

use super::outcome::{self, ActionInputs};

/// Converts the response from reading the referenced object into the result of a create or update.
pub(crate) fn result_from_read(
    schema: &TypeSchema,
    used: ActionInputs,
    id: &str,
    response: Result<Observed, Failure>,
) -> ActionResult {
    let response = match response {
        Ok(Observed::Present(found)) => Ok(Applied::Done(found.made)),
        Ok(Observed::Absent { because }) => {
            let because = because.map(|because| format!(": {because}"));
            return ActionResult::Failed(Failed {
                class: ErrorClass::Permanent,
                before_effect: true,
                partially_applied: false,
                message: format!(
                    "no {} exists with the external_id {id}{}",
                    schema.name,
                    because.unwrap_or_default()
                )
                .into(),
                retry_after_ms: None,
                physical_id: None,
                partial_object: None,
            });
        }
        // The object was only read, so report that nothing was changed, whatever the provider
        // claims.
        Err(failure) => Err(Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        }),
    };
    match outcome::from_apply(schema, used, response) {
        // Do not claim the physical id: it belongs to the object's owner, and other resources may
        // also reference the object.
        ActionResult::Done(done) => ActionResult::Done(ReportedObject {
            physical_id: None,
            ..done
        }),
        other => other,
    }
}
