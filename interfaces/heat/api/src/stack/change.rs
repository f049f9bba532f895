//! Handlers that create, update and delete stacks. Each responds once the change is committed;
//! clients poll for progress.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::{HeaderValue, StatusCode, header};
use serde_json::json;

use super::{
    failed_check,
    snapshot::{self, fetch_snapshots},
    submission::{Submission, SubmitMode},
};
use crate::{
    address::{link, stack_url},
    call::{ApiResult, Call, empty_response, json_response},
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
    if stack.is_nested() {
        return super::nested_update::update(&call, stack, mode).await;
    }
    let submission = Submission::from_body(&call, call.body()?, &stack.name, mode)?;
    let marked = failed_check::mark_broken(&call, &stack).await?;
    let updated = call.member.stacks().submit(submission.chunks()).await;
    if updated.is_err() {
        failed_check::unmark(&call, &stack, marked).await;
    }
    let updated = updated.map_err(ApiError::for_stack(&stack.name))?;
    super::action::accept_update(&call, &stack, updated.get_ref()).await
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
    let mut stacks = call.member.stacks();
    // Only a submission says that it comes from this API, and so releases a failed create's leftover.
    let deleted = if stack.held > 0 && stack.language.is_empty() {
        let submission = Submission::deletion(&stack.namespace, &stack.name);
        stacks.submit(submission.chunks()).await.map(drop)
    } else {
        let request = v1::DeleteRequest {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            ..Default::default()
        };
        stacks.delete(request).await.map(drop)
    };
    deleted.map_err(ApiError::for_stack(&stack.name))?;
    for snapshot in snapshots {
        snapshot::delete_with_stack(&call, &stack, &snapshot.id).await?;
    }
    empty_response(StatusCode::NO_CONTENT)
}
