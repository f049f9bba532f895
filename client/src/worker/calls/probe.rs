//! Answers the cluster's requests to read an object, and recovers calls whose outcome was lost.

use std::sync::Arc;

use anneal_proto::worker::v1::{
    self as proto,
    answer::Answer,
    call::Action,
    failure::{Class, Effect},
};
use serde_json::Value;

use super::{CachedCall, CallExecutor, deadline_of, failure, step_input, success, unknown_outcome};
use crate::worker::{
    Context, Failed,
    history::{Finding, History},
    step::{StepFunctions, WhenLost},
};

const NOT_REPEATED: &str = "the create was interrupted and may have had an effect, so it was not \
    repeated: check that, and apply again or use `anneal resource resolve`. If the step is safe to \
    repeat, declare `Step::repeat_when_lost`";

impl CallExecutor {
    /// Handles the cluster's request to read an object's current state.
    ///
    /// The cluster also reads an object when the result of an operation was lost. If this worker
    /// ran that operation, `previous` holds the cached result. A successful result is returned
    /// without reading the object.
    pub(super) async fn read(
        self: Arc<Self>,
        call: proto::Call,
        ctx: Context,
        previous: Option<CachedCall>,
    ) -> Answer {
        let mut is_repeatable = false;
        if let Some(previous) = previous {
            let previous_ctx = previous.ctx.clone();
            match previous.wait().await {
                // Neither `read` nor another attempt can safely settle such a create.
                Answer::Failure(failed) if is_final(&failed) && call.lost() == Action::Create => {
                    return cannot_tell(failed.message);
                }
                Answer::Failure(failed) if is_final(&failed) => {
                    self.cache().keep_late_failure(&call, failed);
                }
                Answer::Failure(failed) => {
                    is_repeatable = failed.effect() == Effect::None || previous_ctx.has_used_key();
                }
                result => return result,
            }
        }
        let step = match self.step(&call) {
            Ok(step) => step,
            Err(unknown) => return failure(unknown, Effect::None),
        };
        let given = step_input(&call);
        let found = match &step.read {
            Some(read) => {
                let reading = read(ctx.clone(), given);
                match self.run_with_deadline(deadline_of(&call), reading).await {
                    Ok(Ok(Some(found))) => Some(found),
                    Ok(Ok(None)) => return Answer::Absent(proto::Absent {}),
                    Ok(Err(failed)) => return failure(failed, Effect::Unknown),
                    Err(abort) => return unknown_outcome(abort),
                }
            }
            None => None,
        };
        if call.lost() != Action::Create {
            return existing_object(step, &call, found);
        }
        let history = match (self.history)(&call).await {
            Ok(history) => history,
            Err(error) => {
                let reason = format!("cannot read the events of the interrupted create: {error}");
                return failure(Failed::try_again(reason), Effect::None);
            }
        };
        let finding = history.finding(&call.key);
        // An older object does not show that the create has finished. That no longer matters once
        // the resource is removed.
        if let Some(found) = found.filter(|_| finding != Finding::Present || history.is_removed) {
            return Answer::Made(proto::Made {
                may_be_adopted: step.spares_existing() && finding != Finding::Absent,
                ..success(step, found)
            });
        }
        if let Some(answer) = answer_without_repetition(step, &call, &history, is_repeatable) {
            return answer;
        }
        // Repeat the create within the probe. After the answer "absent", it would get a new key.
        let create = proto::Call {
            action: Action::Create.into(),
            ..call
        };
        let (_, repeated) = Arc::clone(&self).run_once(create, ctx);
        match repeated.await {
            // The outcome of the first attempt is still unknown, so the next probe tries again.
            Answer::Failure(failed) => Answer::Failure(proto::Failure {
                effect: Effect::None.into(),
                left: None,
                ..failed
            }),
            answer => answer,
        }
    }
}

/// Returns the answer for an interrupted create that `read` has not settled, or `None` if the create
/// is to be repeated. `is_repeatable` says whether this worker has seen that a repetition is safe.
fn answer_without_repetition(
    step: &StepFunctions,
    call: &proto::Call,
    history: &History,
    is_repeatable: bool,
) -> Option<Answer> {
    let is_safe = is_repeatable || step.when_lost == WhenLost::Repeat;
    let hold = || {
        let message = "the outcome of the interrupted call is unknown; an operator must resolve it";
        Some(cannot_tell(message.to_owned()))
    };
    if step.when_lost == WhenLost::Hold {
        return hold();
    }
    // A repeated create of a removed resource only recovers the result for `undo`.
    if history.is_removed && step.undo.is_none() {
        return Some(Answer::Absent(proto::Absent {}));
    }
    if call.properties_json.is_empty() || (history.is_removed && !is_safe) {
        return hold();
    }
    if is_safe || history.is_requested_again(&call.key) {
        return None;
    }
    // Failing the probe keeps the outcome unknown, so the create keeps its key.
    let failed = Failed::give_up(NOT_REPEATED).until_requested();
    Some(failure(failed, Effect::None))
}

/// Describes an object that has been created. Without `read`, `found` is `None`.
fn existing_object(step: &StepFunctions, call: &proto::Call, found: Option<Value>) -> Answer {
    let given = step_input(call);
    let mut found = success(step, found.unwrap_or(given.result));
    let arguments = given.arguments.as_object();
    if call.lost() == Action::Update
        && let Some(property) = arguments.and_then(|all| all.keys().next())
    {
        // An update was interrupted, and may not have taken effect. To make the cluster repeat the
        // update, pretend that a property has drifted. Any property will do, so use the first.
        found.differences.push(proto::Difference {
            property: property.clone(),
            ..proto::Difference::default()
        });
    }
    Answer::Made(found)
}

/// Returns whether a failed call must not run again until a user asks for that.
fn is_final(failed: &proto::Failure) -> bool {
    failed.class() == Class::Permanent && (failed.effect() == Effect::None || failed.needs_request)
}

fn cannot_tell(message: String) -> Answer {
    Answer::Failure(proto::Failure {
        message,
        class: Class::Permanent.into(),
        cannot_tell: true,
        ..proto::Failure::default()
    })
}
