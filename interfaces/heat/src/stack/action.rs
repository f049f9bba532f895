//! What is asked of a stack as it is.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;

use crate::{
    call::{Answer, Call, done},
    failure::Failure,
    nested::Stack,
};

/// `POST S/actions`.
pub(crate) async fn act(call: Call) -> Answer {
    let body = call.body()?;
    let mut names = body.keys();
    let (Some(action), None) = (names.next(), names.next()) else {
        let text = match body.is_empty() {
            true => "No action specified",
            false => "Multiple actions specified",
        };
        return Err(Failure::bad_request(text));
    };
    let stack = call.whole_stack().await?;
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
        lets_finish: !rollback,
        ..Default::default()
    };
    let mut stacks = call.member.stacks();
    let answer = match action.as_str() {
        "suspend" => stacks.suspend(verb).await,
        "resume" => stacks.resume(verb).await,
        "check" => stacks.begin_check(verb).await,
        "cancel_update" | "cancel_without_rollback" => {
            let rolls_back = action == "cancel_update";
            may_cancel(&stack, rolls_back)?;
            stacks.cancel(cancel(rolls_back)).await
        }
        other => {
            let text = format!("Invalid action {other} specified");
            return Err(Failure::bad_request(text));
        }
    };
    answer.map_err(Failure::of_stack(&stack.name))?;
    done(StatusCode::OK)
}

/// Only what is going on can be cancelled. A new stack has nothing to go back to.
fn may_cancel(stack: &Stack, rolls_back: bool) -> Result<(), Failure> {
    let state = &stack.state;
    let may = match &*state.action {
        "UPDATE" => true,
        "CREATE" | "ROLLBACK" => !rolls_back,
        _ => false,
    };
    if state.is_in_progress() && may {
        return Ok(());
    }
    let text = format!(
        "Cancelling update when stack is ('{}', '{}') is not supported.",
        state.action, state.status
    );
    Err(Failure::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}
