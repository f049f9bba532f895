//! Handles resources that reference an existing object through `external_id`. Such an object is
//! read by id and never modified.

use anneal_provider_core::{Applied, Failure, FailureEffect, Observed, TypeSchema};
use anneal_statemachine::command::{ActionResult, ErrorClass, Failure as Failed, ReportedObject};

use super::outcome::{self, ActionInputs};

/// Builds the action result for a resource with `external_id`. Creating or updating such a resource
/// only reads the object, and `response` is the outcome of that read.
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
                is_unproven: false,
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
        // Omit the physical id, because reporting the id would claim ownership of the object. The
        // object is managed elsewhere, and other resources may also reference it.
        ActionResult::Done(done) => ActionResult::Done(ReportedObject {
            physical_id: None,
            ..done
        }),
        other => other,
    }
}
