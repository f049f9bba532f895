//! Handlers for stack snapshots. A snapshot saves a revision that the stack can later be restored
//! to.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::source::export_revision;
use crate::{
    call::{ApiResult, Call, empty_response, json_response, wrapped_response},
    failure::ApiError,
    formatting::format_time,
    nested::HeatStack,
};

/// Handles `GET /stacks/{stack}/{id}/snapshots`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let stack = call.root_stack().await?;
    let mut snapshots = Vec::new();
    for snapshot in fetch_snapshots(&call).await? {
        snapshots.push(render_with_data(&call, &stack, &snapshot).await?);
    }
    wrapped_response("snapshots", snapshots)
}

/// Renders a snapshot together with the export of its revision.
async fn render_with_data(
    call: &Call,
    stack: &HeatStack,
    snapshot: &v1::Snapshot,
) -> Result<Value, ApiError> {
    let mut rendered = render_snapshot(snapshot);
    rendered["data"] = export_revision(call, stack, snapshot.revision).await?;
    rendered["data"]["action"] = "SNAPSHOT".into();
    rendered["data"]["status"] = "COMPLETE".into();
    Ok(rendered)
}

/// Handles `POST /stacks/{stack}/{id}/snapshots`.
pub(crate) async fn take(call: Call) -> ApiResult {
    let body = call.body()?;
    let name = body.get("name").and_then(Value::as_str).unwrap_or_default();
    let request = snapshot_request(&call, name).await?;
    let id = request.request_id.clone();
    call.member.stacks().take_snapshot(request).await?;
    let taken = fetch_snapshots(&call).await?;
    let taken = taken.iter().find(|snapshot| snapshot.id == id);
    let taken = taken.ok_or_else(|| snapshot_not_found(&id))?;
    let mut rendered = render_snapshot(taken);
    // Report the snapshot as in progress, because clients expect to poll for completion.
    rendered["data"] = Value::Null;
    rendered["status"] = "IN_PROGRESS".into();
    rendered["status_reason"] = "Stack SNAPSHOT started".into();
    Ok(json_response(StatusCode::OK, &rendered))
}

/// Handles `GET /stacks/{stack}/{id}/snapshots/{snapshot}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let stack = call.root_stack().await?;
    let snapshot = requested_snapshot(&call).await?;
    wrapped_response(
        "snapshot",
        render_with_data(&call, &stack, &snapshot).await?,
    )
}

/// Fetches the snapshot named in the request path.
async fn requested_snapshot(call: &Call) -> Result<v1::Snapshot, ApiError> {
    let id = call.path_param("snapshot");
    let all = fetch_snapshots(call).await?.into_iter();
    let found = all.into_iter().find(|snapshot| snapshot.id == id);
    found.ok_or_else(|| snapshot_not_found(id))
}

/// Handles `DELETE /stacks/{stack}/{id}/snapshots/{snapshot}`.
pub(crate) async fn delete(call: Call) -> ApiResult {
    let request = snapshot_request(&call, &requested_snapshot(&call).await?.id).await?;
    call.member.stacks().delete_snapshot(request).await?;
    empty_response(StatusCode::NO_CONTENT)
}

/// Handles `POST /stacks/{stack}/{id}/snapshots/{snapshot}/restore`.
pub(crate) async fn restore(call: Call) -> ApiResult {
    let request = snapshot_request(&call, &requested_snapshot(&call).await?.id).await?;
    call.member.stacks().restore_snapshot(request).await?;
    empty_response(StatusCode::ACCEPTED)
}

async fn snapshot_request(call: &Call, snapshot: &str) -> Result<v1::SnapshotRequest, ApiError> {
    let stack = call.root_stack().await?;
    Ok(v1::SnapshotRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        snapshot: snapshot.to_owned(),
        ..Default::default()
    })
}

async fn fetch_snapshots(call: &Call) -> Result<Vec<v1::Snapshot>, ApiError> {
    let stack = call.root_stack().await?;
    let all = call.member.stacks().snapshots(stack.reference()).await;
    let all = all.map_err(ApiError::for_stack(&stack.name))?;
    Ok(all.into_inner().snapshots)
}

fn snapshot_not_found(id: &str) -> ApiError {
    let text = format!("The Snapshot ({id}) could not be found.");
    ApiError::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
}

fn render_snapshot(snapshot: &v1::Snapshot) -> Value {
    json!({
        "id": snapshot.id,
        "name": snapshot.name,
        "status": "COMPLETE",
        "status_reason": "Stack SNAPSHOT completed successfully",
        "creation_time": format_time(snapshot.created_ms),
    })
}
