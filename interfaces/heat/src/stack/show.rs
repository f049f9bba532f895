//! A stack as Heat shows it.

use anneal_proto::{codes, v1};
use serde_json::{Value, json};

use super::output;
use crate::{
    address::link,
    call::{Answer, Call, Object, found},
    failure::Failure,
    nested::Stack,
    words::{self, State, of_resource, or, resource_reason, stack_reason, time},
};

/// What Heat says for `AWS::Region`.
const REGION: &str = "ap-southeast-1";

/// `GET S`.
pub(crate) async fn show(call: Call) -> Answer {
    let stack = call.with_inside(call.stack().await?).await?;
    let reason = reason(&call, &stack).await?;
    let resolve_outputs = match call.query("resolve_outputs") {
        Some(_) => call.flag("resolve_outputs")?,
        None => true,
    };
    let mut shown = whole(&call, &stack, &reason);
    if !resolve_outputs {
        shown.remove("outputs");
    }
    found("stack", shown)
}

/// What its state says, and of a failure what failed first.
async fn reason(call: &Call, stack: &Stack) -> Result<String, Failure> {
    let state = &stack.state;
    if !state.has_failed() {
        return Ok(stack_reason(state, &stack.reason));
    }
    if stack
        .reason_details
        .first()
        .is_some_and(|first| first.code == codes::STACK_TIMED_OUT)
    {
        return Ok(words::TIMED_OUT.to_owned());
    }
    if stack.status == "paused" {
        return Ok(words::cancelled(state));
    }
    let failed = match stack.is_nested() {
        true => failed_in(call, stack).await?,
        false => first_failed(call, stack).await?,
    };
    Ok(match failed {
        Some(failed) => stack_reason(&failed.0, &failed.1),
        None => own_reason(stack),
    })
}

/// Returns the reason that follows from the stack alone, without reading its resources.
fn own_reason(stack: &Stack) -> String {
    let code = words::last_code(&stack.reason_details);
    words::coded_stack_reason(&stack.state, code, &stack.reason)
}

/// The same of a nested stack.
async fn failed_in(call: &Call, stack: &Stack) -> Result<Option<(State, String)>, Failure> {
    let level = call.level(stack, true).await?;
    let is_failed = |resource: &&v1::Resource| matches!(&*resource.phase, "failed" | "on_hold");
    let found = level.iter().find(is_failed);
    Ok(found.map(|resource| failure_of(stack, resource)))
}

/// What was tried with a resource that has failed, and why it failed.
fn failure_of(stack: &Stack, resource: &v1::Resource) -> (State, String) {
    let state = of_resource(resource);
    // Of what must not be changed nothing was tried.
    let state = match state.has_failed() {
        true => state,
        false => State::new(&stack.state.action, "failed"),
    };
    (state, resource_reason(&stack.path, resource))
}

/// What was tried with the first resource that has failed, and why it failed.
async fn first_failed(call: &Call, stack: &Stack) -> Result<Option<(State, String)>, Failure> {
    if stack.counts.is_none_or(|counts| counts.failed == 0) {
        return Ok(None);
    }
    // The reason names the first ones.
    let mut details = stack.reason_details.iter();
    let failed = details.find(|detail| detail.code == codes::RESOURCES_FAILED);
    let Some(name) = failed.and_then(|failed| failed.argument("first")) else {
        return Ok(None);
    };
    let asked = v1::ResourceRef {
        stack: Some(stack.reference()),
        name: name.to_owned(),
        ..Default::default()
    };
    match call.member.resources().show(asked).await {
        Ok(resource) => Ok(Some(failure_of(stack, &resource.into_inner()))),
        Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
        Err(status) => Err(status.into()),
    }
}

/// A stack as lists have it.
pub(crate) fn summary(call: &Call, stack: &Stack) -> Object {
    summary_because(call, stack, &own_reason(stack))
}

fn summary_because(call: &Call, stack: &Stack, reason: &str) -> Object {
    let description = or(&stack.description, "No description");
    let shown = json!({
        "id": stack.uid,
        "links": [link("self", &call.address(stack))],
        "stack_name": stack.name,
        "description": description,
        "template_description": description,
        "creation_time": time(stack.created_ms),
        "updated_time": updated(stack),
        "deletion_time": time(stack.deleted_ms),
        "stack_status": stack.state.text(),
        "stack_status_reason": reason,
        "stack_owner": null,
        "parent": stack.parent,
        "stack_user_project_id": stack.namespace,
        "tags": stack.tags,
    });
    object(shown)
}

/// None before anything was done to it but to make it, and to delete it.
fn updated(stack: &Stack) -> Value {
    let acted_ms = match &*stack.action {
        "create" | "adopt" | "delete" => 0,
        _ => stack.action_ms,
    };
    match stack.revision {
        0 | 1 => time(acted_ms),
        _ => time(stack.updated_ms.max(acted_ms)),
    }
}

/// The whole of it.
pub(crate) fn whole(call: &Call, stack: &Stack, reason: &str) -> Object {
    let mut shown = summary_because(call, stack, reason);
    let options = stack.options.unwrap_or_default();
    let minutes = options
        .timeout_ms
        .filter(|ms| *ms > 0)
        .map(|ms| ms.div_ceil(60_000));
    let outputs: Vec<Value> = stack.outputs.iter().map(output::shown).collect();
    let more = json!({
        "disable_rollback": options.on_failure() != v1::OnFailure::Rollback,
        "timeout_mins": minutes,
        "capabilities": [],
        "notification_topics": [],
        "parameters": parameters(call, stack),
        "outputs": outputs,
    });
    shown.extend(object(more));
    shown
}

/// All as text, and what every template may refer to.
fn parameters(call: &Call, stack: &Stack) -> Object {
    let own = stack.parameters.iter().map(|parameter| {
        let value = match parameter.hidden {
            true => "******".to_owned(),
            false => words::parameter(&parameter.json),
        };
        (parameter.name.clone(), value.into())
    });
    let always = match stack.cloudformation {
        true => [
            ("AWS::StackId", call.arn(stack)),
            ("AWS::StackName", stack.name.clone()),
            ("AWS::Region", REGION.to_owned()),
        ],
        false => [
            ("OS::stack_id", stack.uid.clone()),
            ("OS::stack_name", stack.name.clone()),
            ("OS::project_id", stack.namespace.clone()),
        ],
    };
    let always = always.map(|(name, value)| (name.to_owned(), value.into()));
    always.into_iter().chain(own).collect()
}

/// The object that was written as one.
pub(crate) fn object(value: Value) -> Object {
    match value {
        Value::Object(object) => object,
        _ => Object::new(),
    }
}
