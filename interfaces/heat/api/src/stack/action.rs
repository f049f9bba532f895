//! Stack actions: suspend, resume, check and cancel.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;

use crate::{
    call::{ApiResult, Call, empty_response},
    failure::ApiError,
    nested::HeatStack,
};

/// Handles `POST /stacks/{stack}/{id}/actions`.
pub(crate) async fn run_action(call: Call) -> ApiResult {
    let body = call.body()?;
    let mut names = body.keys();
    let (Some(action), None) = (names.next(), names.next()) else {
        let text = if body.is_empty() {
            "No action specified"
        } else {
            "Multiple actions specified"
        };
        return Err(ApiError::bad_request(text));
    };
    let stack = call.root_stack().await?;
    let (namespace, name) = (stack.namespace.clone(), stack.name.clone());
    let request_id = RequestId::fresh().as_str().to_owned();
    let verb = v1::StackVerbRequest {
        request_id: request_id.clone(),
        namespace: namespace.clone(),
        name: name.clone(),
        ..Default::default()
    };
    let cancel = |rollback| v1::CancelRequest {
        request_id,
        namespace,
        name: name.clone(),
        rollback,
        lets_finish: true,
        ..Default::default()
    };
    let mut stacks = call.member.stacks();
    let result = match action.as_str() {
        "suspend" => stacks.suspend(verb).await,
        "resume" => {
            ensure_resumable(&stack)?;
            stacks.resume(verb).await
        }
        "check" => stacks.begin_check(verb).await,
        "cancel_update" | "cancel_without_rollback" => {
            let rolls_back = action == "cancel_update";
            ensure_cancellable(&stack, rolls_back)?;
            stacks.cancel(cancel(rolls_back)).await
        }
        other => {
            let text = format!("Invalid action {other} specified");
            return Err(ApiError::bad_request(text));
        }
    };
    result.map_err(ApiError::for_stack(&stack.name))?;
    empty_response(StatusCode::OK)
}

/// Responds to a committed update. Only a new revision ends the pause that a cancellation has
/// begun, so an update that repeats the cancelled template resumes the stack.
pub(super) async fn accept_update(
    call: &Call,
    stack: &HeatStack,
    reply: &v1::SubmitReply,
) -> ApiResult {
    if stack.status == "paused" && !reply.changed {
        let request = v1::StackVerbRequest {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: stack.namespace.clone(),
            name: stack.root_name.clone(),
            ..Default::default()
        };
        let resumed = call.member.stacks().resume(request).await;
        resumed.map_err(ApiError::for_stack(&stack.name))?;
    }
    empty_response(StatusCode::ACCEPTED)
}

/// In Heat, resuming only undoes a suspension. Here it would also continue a cancelled change.
fn ensure_resumable(stack: &HeatStack) -> Result<(), ApiError> {
    if stack.status != "paused" || matches!(&*stack.state.action, "CREATE" | "SUSPEND" | "RESUME") {
        return Ok(());
    }
    let text =
        "Resuming a stack whose update was cancelled is not supported. Update the stack first.";
    Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}

/// Checks that the stack has an action in progress that can be cancelled. Only an update can be
/// cancelled with a rollback.
fn ensure_cancellable(stack: &HeatStack, rolls_back: bool) -> Result<(), ApiError> {
    let state = &stack.state;
    let is_cancellable = match &*state.action {
        "UPDATE" => true,
        "CREATE" | "ROLLBACK" => !rolls_back,
        _ => false,
    };
    if state.is_in_progress() && is_cancellable {
        return Ok(());
    }
    let text = format!(
        "Cancelling update when stack is ('{}', '{}') is not supported.",
        state.action, state.status
    );
    Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}
