//! Renders stacks in Heat's format.

use anneal_proto::v1;
use serde_json::{Value, json};

use super::reason::{own_reason, status_reason};
use super::{into_object, output, snapshot};
use crate::{
    address::link,
    advice,
    call::{ApiResult, Call, JsonObject, wrapped_response},
    formatting::{self, format_time, non_empty_or},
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
