//! Resources that stand for an object which exists already (`external_id`): it is read by its id, and nothing is ever done to
//! it. Knows nothing of assignments.

use anneal_provider::{Applied, Failure, Observed, TypeSchema, Verdict};
use anneal_statemachine::command::{ActionResult, Done, ErrorClass, Failure as Failed};

use super::verdict::{self, Used};

/// The end of a create or update, from the answer to that question.
pub(crate) fn of_answer(
    schema: &TypeSchema,
    used: Used,
    id: &str,
    answer: Result<Observed, Failure>,
) -> ActionResult {
    let answer = match answer {
        Ok(Observed::Present(found)) => Ok(Applied::Done(found.made)),
        Ok(Observed::Absent { because }) => {
            let because = because.map(|because| format!(": {because}"));
            return ActionResult::Failed(Failed {
                class: ErrorClass::Permanent,
                before_effect: true,
                left_something: false,
                message: format!(
                    "no {} is there under the id {id}, which external_id names{}",
                    schema.name,
                    because.unwrap_or_default()
                )
                .into(),
                retry_after_ms: None,
                physical_id: None,
                left: None,
            });
        }
        // A read has no effect, however it ends.
        Err(failure) => Err(Failure {
            verdict: Verdict::NothingDone,
            ..failure
        }),
    };
    match verdict::of_apply(schema, used, answer) {
        // Whoever has made the object is known by its id, and others may refer to it too.
        ActionResult::Done(done) => ActionResult::Done(Done {
            physical_id: None,
            ..done
        }),
        other => other,
    }
}
