//! Explains the status of a stack in Heat's words.

use anneal_proto::{codes, v1};

use crate::call::Call;
use crate::failure::ApiError;
use crate::formatting::{self, HeatState, resource_reason, resource_state, stack_reason};
use crate::nested::HeatStack;

/// Returns the `stack_status_reason`. For a failed stack, the reason describes the first failed
/// resource.
pub(super) async fn status_reason(call: &Call, stack: &HeatStack) -> Result<String, ApiError> {
    let state = &stack.state;
    if !state.has_failed() {
        return Ok(stack_reason(state, &stack.reason));
    }
    if stack
        .reason_details
        .first()
        .is_some_and(|first| first.code == codes::STACK_TIMED_OUT)
    {
        return Ok(formatting::TIMED_OUT.to_owned());
    }
    if stack.status == "paused" {
        return Ok(formatting::cancelled_reason(state));
    }
    if state.action == "CHECK"
        && !stack.is_nested()
        && let Some(findings) = check_findings(call, stack).await?
    {
        return Ok(stack_reason(state, &findings));
    }
    let failed = if stack.is_nested() {
        first_nested_failure(call, stack).await?
    } else {
        first_root_failure(call, stack).await?
    };
    Ok(match failed {
        Some(failed) => stack_reason(&failed.0, &failed.1),
        None => own_reason(stack),
    })
}

/// Returns what the stack's last check found, if its event is among the most recent events.
async fn check_findings(call: &Call, stack: &HeatStack) -> Result<Option<String>, ApiError> {
    let request = v1::ListEventsRequest {
        stack: Some(stack.reference()),
        newest_first: true,
        ..Default::default()
    };
    let page = call.member.events().list(request).await;
    let events = page
        .map_err(ApiError::for_stack(&stack.name))?
        .into_inner()
        .events;
    let checked = events.into_iter().find(|event| event.kind == "checked");
    Ok(checked.map(|event| event.text))
}

/// Derives the status reason from the stack itself, without fetching its resources.
pub(super) fn own_reason(stack: &HeatStack) -> String {
    let code = formatting::last_code(&stack.reason_details);
    formatting::coded_stack_reason(&stack.state, code, &stack.reason)
}

/// Returns the state and reason of the first failed resource in a nested stack.
async fn first_nested_failure(
    call: &Call,
    stack: &HeatStack,
) -> Result<Option<(HeatState, String)>, ApiError> {
    let children = call.list_children(stack, true).await?;
    let is_failed =
        |resource: &&v1::Resource| matches!(resource.change_phase(), "failed" | "on_hold");
    // A failed deletion or check has no failed phase.
    let has_failed_action = |resource: &&v1::Resource| resource_state(resource).has_failed();
    let found =
        (children.iter().find(is_failed)).or_else(|| children.iter().find(has_failed_action));
    Ok(found.map(|resource| failure_of(stack, resource)))
}

/// Returns the failed action of a resource and the reason for the failure.
fn failure_of(stack: &HeatStack, resource: &v1::Resource) -> (HeatState, String) {
    let state = resource_state(resource);
    // If the environment's `restricted_actions` forbids a change to a resource, the stack is
    // blocked although the resource has not failed. Report the stack's action as failed in that
    // case, such as `UPDATE_FAILED`.
    let state = if state.has_failed() {
        state
    } else {
        HeatState::new(&stack.state.action, "failed")
    };
    (state, resource_reason(&stack.path, resource))
}

/// Returns the state and reason of the first failed resource in a root stack.
async fn first_root_failure(
    call: &Call,
    stack: &HeatStack,
) -> Result<Option<(HeatState, String)>, ApiError> {
    // Take the name of the first failed resource from the stack's status reason, which avoids
    // listing all resources.
    let find = |code: &str| stack.reason_details.iter().find(|it| it.code == code);
    // For a held action, only the stack's own reason says how to continue.
    let on_hold = find(codes::RESOURCES_ON_HOLD).filter(|_| stack.held == 0);
    let failed = find(codes::RESOURCES_FAILED).or(on_hold);
    let Some(name) = failed.and_then(|failed| failed.argument("first")) else {
        return Ok(None);
    };
    let request = v1::ResourceRef {
        stack: Some(stack.reference()),
        name: name.to_owned(),
        ..Default::default()
    };
    match call.member.resources().show(request).await {
        Ok(resource) => Ok(Some(failure_of(stack, &resource.into_inner()))),
        Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
        Err(status) => Err(status.into()),
    }
}
