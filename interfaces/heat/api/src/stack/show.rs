//! Renders stacks in Heat's format.

use anneal_proto::{codes, v1};
use serde_json::{Value, json};

use super::{output, snapshot};
use crate::{
    address::link,
    advice,
    call::{ApiResult, Call, JsonObject, wrapped_response},
    failure::ApiError,
    formatting::{
        self, HeatState, format_time, non_empty_or, resource_reason, resource_state, stack_reason,
    },
    nested::HeatStack,
};

/// The fixed value that Heat reports for `AWS::Region`.
const REGION: &str = "ap-southeast-1";

/// Handles `GET /stacks/{stack}/{id}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let mut stack = call.load_details(call.stack().await?).await?;
    let reason = match snapshot::show_progress(&call, &mut stack).await? {
        Some(reason) => reason,
        None => status_reason(&call, &stack).await?,
    };
    let resolve_outputs = match call.query("resolve_outputs") {
        Some(_) => call.bool_param("resolve_outputs")?,
        None => true,
    };
    let mut rendered = render_details(&call, &stack, &reason);
    if !resolve_outputs {
        rendered.remove("outputs");
    }
    wrapped_response("stack", rendered)
}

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
fn own_reason(stack: &HeatStack) -> String {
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
    let found = children.iter().find(is_failed);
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

/// Renders a stack in the format of Heat's stack list.
pub(crate) async fn render_summary(call: &Call, stack: &HeatStack) -> JsonObject {
    // The stack may have been deleted since it was listed.
    let reason = status_reason(call, stack).await;
    render_summary_with_reason(call, stack, &reason.unwrap_or_else(|_| own_reason(stack)))
}

fn render_summary_with_reason(call: &Call, stack: &HeatStack, reason: &str) -> JsonObject {
    let description = non_empty_or(&stack.description, "No description");
    let rendered = json!({
        "id": stack.uid,
        "links": [link("self", &call.stack_url(stack))],
        "stack_name": stack.name,
        "description": description,
        "template_description": description,
        "creation_time": format_time(stack.created_ms),
        "updated_time": updated_time(stack),
        "deletion_time": format_time(stack.deleted_ms),
        "stack_status": stack.state.label(),
        "stack_status_reason": advice::for_heat(reason),
        "stack_owner": null,
        "parent": stack.parent,
        "stack_user_project_id": stack.namespace,
        "tags": stack.tags,
    });
    into_object(rendered)
}

/// Returns the `updated_time`, which is null if the stack has only been created or deleted.
fn updated_time(stack: &HeatStack) -> Value {
    let acted_ms = match &*stack.action {
        "create" | "adopt" | "delete" => 0,
        _ => stack.action_ms,
    };
    match stack.revision {
        0 | 1 => format_time(acted_ms),
        _ => format_time(stack.updated_ms.max(acted_ms)),
    }
}

/// Renders a stack with all details, including parameters and outputs.
pub(crate) fn render_details(call: &Call, stack: &HeatStack, reason: &str) -> JsonObject {
    let mut rendered = render_summary_with_reason(call, stack, reason);
    let options = stack.options.unwrap_or_default();
    let minutes = options
        .timeout_ms
        .filter(|ms| *ms > 0)
        .map(|ms| ms.div_ceil(60_000));
    let outputs: Vec<Value> = stack.outputs.iter().map(output::render_output).collect();
    let details = json!({
        "disable_rollback": options.on_failure() != v1::OnFailure::Rollback,
        "timeout_mins": minutes,
        "capabilities": [],
        "notification_topics": [],
        "parameters": parameters(call, stack),
        "outputs": outputs,
    });
    rendered.extend(into_object(details));
    rendered
}

/// Returns the stack's parameters as strings, together with the pseudo parameters.
fn parameters(call: &Call, stack: &HeatStack) -> JsonObject {
    let declared = stack.parameters.iter().map(|parameter| {
        let value = if parameter.hidden {
            anneal_mask::MASK.to_owned()
        } else {
            formatting::format_parameter(&parameter.json)
        };
        (parameter.name.clone(), value.into())
    });
    let pseudo = if stack.cloudformation {
        [
            ("AWS::StackId", call.arn(stack)),
            ("AWS::StackName", stack.name.clone()),
            ("AWS::Region", REGION.to_owned()),
        ]
    } else {
        [
            ("OS::stack_id", stack.uid.clone()),
            ("OS::stack_name", stack.name.clone()),
            ("OS::project_id", stack.namespace.clone()),
        ]
    };
    let pseudo = pseudo.map(|(name, value)| (name.to_owned(), value.into()));
    pseudo.into_iter().chain(declared).collect()
}

/// Converts a JSON value into an object. Other values yield an empty object.
pub(crate) fn into_object(value: Value) -> JsonObject {
    match value {
        Value::Object(object) => object,
        _ => JsonObject::new(),
    }
}
