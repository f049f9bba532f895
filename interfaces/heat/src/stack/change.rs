//! Handlers that create, update and delete stacks. Each responds once the change is committed;
//! clients poll for progress.

use anneal_client::RequestId;
use anneal_proto::{codes, v1};
use axum::http::{HeaderValue, StatusCode, header};
use serde_json::json;

use super::{
    snapshot::{self, fetch_snapshots},
    submission::{Submission, SubmitMode},
};
use crate::{
    address::{link, stack_url},
    call::{ApiResult, Call, JsonObject, empty_response, json_response, parse_bool},
    failure::ApiError,
    nested::HeatStack,
};

/// Handles `POST /stacks`.
pub(crate) async fn create(call: Call) -> ApiResult {
    let body = call.body()?;
    let name = stack_name(&body)?;
    let submission = Submission::from_body(&call, body, &name, SubmitMode::Create)?;
    let created = call.member.stacks().submit(submission.chunks()).await;
    let created = created.map_err(ApiError::for_stack(&name))?.into_inner();
    let id = call.uids.stack_id(created.stack_id);
    let address = stack_url(&call.base, &name, &id);
    let body = json!({ "stack": { "id": id, "links": [link("self", &address)] } });
    let mut response = json_response(StatusCode::CREATED, &body);
    if let Ok(address) = HeaderValue::from_str(&address) {
        response.headers_mut().insert(header::LOCATION, address);
    }
    Ok(response)
}

/// Returns the `stack_name` field of a request body.
///
/// # Errors
///
/// Returns an error if the field is missing or empty.
pub(crate) fn stack_name(body: &crate::call::JsonObject) -> Result<String, ApiError> {
    let name = body.get("stack_name").and_then(|name| name.as_str());
    let name = name.filter(|name| !name.is_empty());
    name.map(str::to_owned)
        .ok_or_else(|| ApiError::bad_request("No stack name specified"))
}

/// Handles `PUT /stacks/{stack}/{id}`.
pub(crate) async fn replace(call: Call) -> ApiResult {
    update(call, SubmitMode::Replace).await
}

/// Handles `PATCH /stacks/{stack}/{id}`.
pub(crate) async fn patch(call: Call) -> ApiResult {
    update(call, SubmitMode::Patch).await
}

async fn update(call: Call, mode: SubmitMode) -> ApiResult {
    let stack = call.live_stack().await?;
    ensure_updatable(&stack)?;
    let body = call.body()?;
    ensure_can_converge(&stack, &body)?;
    if stack.is_nested() {
        return super::nested_update::update(&call, stack, mode).await;
    }
    ensure_nothing_is_broken(&call, &stack).await?;
    let submission = Submission::from_body(&call, body, &stack.name, mode)?;
    let updated = call.member.stacks().submit(submission.chunks()).await;
    updated.map_err(ApiError::for_stack(&stack.name))?;
    empty_response(StatusCode::ACCEPTED)
}

/// Rejects `converge`, which asks for drift repair, if the stack never repairs drift.
fn ensure_can_converge(stack: &HeatStack, body: &JsonObject) -> Result<(), ApiError> {
    let converge = body
        .get("converge")
        .and_then(|value| value.as_bool().or_else(|| parse_bool(value.as_str()?)));
    let policy = stack.options.as_ref().map(v1::StackOptions::drift);
    if converge != Some(true) || policy != Some(v1::DriftPolicy::Report) {
        return Ok(());
    }
    let text = format!(
        "converge is not supported, because the stack only reports drift. To replace a resource, \
         mark it unhealthy and update the stack. To repair all drift, run `anneal apply --stack {} \
         --refresh --drift heal`",
        stack.root_name
    );
    Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}

/// Rejects the update after a check that found an object missing or in an error status. In Heat,
/// that update replaces the object, whereas this stack would complete without a working object.
async fn ensure_nothing_is_broken(call: &Call, stack: &HeatStack) -> Result<(), ApiError> {
    if stack.state.action != "CHECK" || !stack.state.has_failed() {
        return Ok(());
    }
    let request = v1::ListResourcesRequest {
        stack: Some(stack.reference()),
        brief: true,
        drifted: true,
        ..Default::default()
    };
    let drifted = call.list_resources(stack, request).await?;
    let policy = stack.options.as_ref().map(v1::StackOptions::drift);
    let missing = drifted
        .iter()
        .find(|resource| resource.observed == "absent");
    let (path, problem) = if let (Some(missing), Some(v1::DriftPolicy::Report)) = (missing, policy)
    {
        (
            missing.name.clone(),
            "no longer exists, and the stack only reports drift",
        )
    } else if let Some(failed) = find_unmarked_failure(call, stack, &drifted).await? {
        (failed, "has an error status")
    } else {
        return Ok(());
    };
    let mut owner = stack.clone();
    let mut name = &*path;
    while let Some((parent, rest)) = name.split_once('/') {
        (owner, name) = (owner.child_named(call.uids, parent), rest);
    }
    let text = format!(
        "The last check found that {path} {problem}. To recreate or remove the resource, run \
         `openstack stack resource mark unhealthy {} {name}`, and update again. If the object has \
         recovered, check the stack again.",
        owner.uid
    );
    Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}

/// Returns a resource whose object has an error status, and that no user has marked for replacement.
/// A check stores only a summary of its failures, so the objects must be read again.
async fn find_unmarked_failure(
    call: &Call,
    stack: &HeatStack,
    drifted: &[v1::Resource],
) -> Result<Option<String>, ApiError> {
    let request = v1::StackVerbRequest {
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        ..Default::default()
    };
    let report = call.member.stacks().detect_drift(request).await;
    let report = report.map_err(ApiError::for_stack(&stack.name))?;
    let is_marked = |name: &str| {
        let named = drifted.iter().filter(|resource| resource.name == name);
        let mut reasons = named.flat_map(|resource| &resource.reason_details);
        reasons.any(|reason| reason.code == "replacement_deferred")
    };
    let mut failures = report.into_inner().failures.into_iter();
    let failed =
        failures.find(|failure| failure.code == codes::UNHEALTHY && !is_marked(&failure.resource));
    Ok(failed.map(|failure| failure.resource))
}

/// Rejects updates to a stack that is being deleted or is suspended.
fn ensure_updatable(stack: &HeatStack) -> Result<(), ApiError> {
    let status = match (&*stack.state.action, stack.suspended) {
        ("DELETE", _) => "deleting",
        (_, true) => "suspended",
        _ => return Ok(()),
    };
    let text = format!("Updating a stack when it is {status} is not supported.");
    Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}

/// Handles `DELETE /stacks/{stack}/{id}`. As in Heat, the data of the stack's snapshots is deleted
/// too.
pub(crate) async fn delete(call: Call) -> ApiResult {
    let stack = call.root_stack().await?;
    let snapshots = fetch_snapshots(&call, &stack).await?;
    let request = v1::DeleteRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        ..Default::default()
    };
    let deleted = call.member.stacks().delete(request).await;
    deleted.map_err(ApiError::for_stack(&stack.name))?;
    for snapshot in snapshots {
        snapshot::delete_with_stack(&call, &stack, &snapshot.id).await?;
    }
    empty_response(StatusCode::NO_CONTENT)
}
