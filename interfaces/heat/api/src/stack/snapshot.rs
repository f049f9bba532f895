//! Handlers for stack snapshots. A snapshot saves a revision that the stack can later be restored
//! to, and the data of its volumes and servers (`snapshot_data.rs`).

use anneal_client::{RequestId, chunks};
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};
use tonic::Code;

use super::{
    snapshot_data::{self, SnapshotData},
    source::export_revision,
};
use crate::{
    advice,
    call::{ApiResult, Call, empty_response, json_response, wrapped_response},
    failure::ApiError,
    formatting::{HeatState, format_time, stack_reason},
    nested::HeatStack,
};

/// Handles `GET /stacks/{stack}/{id}/snapshots`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let stack = call.root_stack().await?;
    let mut snapshots = Vec::new();
    for snapshot in fetch_snapshots(&call, &stack).await? {
        snapshots.push(render_with_data(&call, &stack, &snapshot).await?);
    }
    wrapped_response("snapshots", snapshots)
}

/// Renders a snapshot as JSON, including an export of the stack at the revision that the snapshot
/// saved.
async fn render_with_data(
    call: &Call,
    stack: &HeatStack,
    snapshot: &v1::Snapshot,
) -> Result<Value, ApiError> {
    let data = SnapshotData::load(call, snapshot).await?;
    let (state, reason) = data.progress(call).await?;
    let mut export = export_revision(call, stack, snapshot.revision).await?;
    if let SnapshotData::Stack(data) = &data {
        snapshot_data::annotate(call, data, &mut export).await?;
    }
    export["action"] = "SNAPSHOT".into();
    export["status"] = state.status.as_str().into();
    Ok(render_snapshot(snapshot, &state, &reason, export))
}

/// If the stack's last action was a snapshot, sets `stack.state` from the progress of the volume
/// backups and server images, and returns the status reason. Returns `None` after any other action.
pub(super) async fn show_progress(
    call: &Call,
    stack: &mut HeatStack,
) -> Result<Option<String>, ApiError> {
    if stack.state.action != "SNAPSHOT" || stack.is_nested() || stack.namespace != call.project {
        return Ok(None);
    }
    let snapshots = match fetch_snapshots(call, stack).await {
        // The stack was deleted after it was read.
        Err(error) if error.status == StatusCode::NOT_FOUND => return Ok(None),
        snapshots => snapshots?,
    };
    let Some(newest) = snapshots.last() else {
        return Ok(None);
    };
    let data = SnapshotData::load(call, newest).await?;
    let (state, reason) = data.progress(call).await?;
    stack.state = state;
    Ok(Some(reason))
}

/// Handles `POST /stacks/{stack}/{id}/snapshots`.
pub(crate) async fn take(call: Call) -> ApiResult {
    let body = call.body()?;
    let name = body.get("name").and_then(Value::as_str).unwrap_or_default();
    let stack = call.root_stack().await?;
    let mut request = snapshot_request(&stack, name);
    let id = request.request_id.clone();
    // Create the hidden stack that holds the volume backups and server images first, so that a
    // recorded snapshot never refers to a stack that was not created.
    request.has_data = snapshot_data::save(&call, &stack, &id).await?;
    if let Err(status) = call.member.stacks().take_snapshot(request).await {
        let error = ApiError::from(status);
        if error.status.is_client_error() {
            snapshot_data::delete(&call, &id).await?;
        }
        return Err(error);
    }
    let taken = find_snapshot(&call, &stack, &id).await?;
    // Report the snapshot as in progress, because clients expect to poll for completion.
    let state = HeatState::new("SNAPSHOT", "IN_PROGRESS");
    let rendered = render_snapshot(&taken, &state, &stack_reason(&state, ""), Value::Null);
    Ok(json_response(StatusCode::OK, &rendered))
}

/// Handles `GET /stacks/{stack}/{id}/snapshots/{snapshot}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let (stack, snapshot) = requested_snapshot(&call).await?;
    wrapped_response(
        "snapshot",
        render_with_data(&call, &stack, &snapshot).await?,
    )
}

/// Fetches the stack and the snapshot named in the request path.
async fn requested_snapshot(call: &Call) -> Result<(HeatStack, v1::Snapshot), ApiError> {
    let stack = call.root_stack().await?;
    let snapshot = find_snapshot(call, &stack, call.path_param("snapshot")).await?;
    Ok((stack, snapshot))
}

async fn find_snapshot(call: &Call, stack: &HeatStack, id: &str) -> Result<v1::Snapshot, ApiError> {
    let all = fetch_snapshots(call, stack).await?;
    let found = all.into_iter().find(|snapshot| snapshot.id == id);
    found.ok_or_else(|| snapshot_not_found(id))
}

/// Handles `DELETE /stacks/{stack}/{id}/snapshots/{snapshot}`.
pub(crate) async fn delete(call: Call) -> ApiResult {
    let (stack, snapshot) = requested_snapshot(&call).await?;
    let request = snapshot_request(&stack, &snapshot.id);
    call.member.stacks().delete_snapshot(request).await?;
    snapshot_data::delete(&call, &snapshot.id).await?;
    empty_response(StatusCode::NO_CONTENT)
}

/// Deletes a snapshot as part of deleting its stack.
///
/// The snapshot's record is deleted before its volume backups and server images. Otherwise, if the
/// stack's deletion failed, the stack would still list a snapshot whose data is gone.
pub(super) async fn delete_with_stack(
    call: &Call,
    stack: &HeatStack,
    id: &str,
) -> Result<(), ApiError> {
    let request = snapshot_request(stack, id);
    match call.member.stacks().delete_snapshot(request).await {
        Err(status) if !matches!(status.code(), Code::NotFound | Code::InvalidArgument) => {
            Err(status.into())
        }
        // Delete the volume backups and server images even if the snapshot was not found. Deleting
        // the stack may already have removed the snapshot's record.
        _ => snapshot_data::delete(call, id).await,
    }
}

/// Handles `POST /stacks/{stack}/{id}/snapshots/{snapshot}/restore`.
pub(crate) async fn restore(call: Call) -> ApiResult {
    let (stack, snapshot) = requested_snapshot(&call).await?;
    match SnapshotData::load(&call, &snapshot).await? {
        SnapshotData::None => {
            // Heat deletes the resources that are newer than the snapshot. The `RestoreSnapshot`
            // RPC would hold those deletions, and Heat's API cannot approve them.
            let header = v1::SubmitHeader {
                request_id: RequestId::fresh().as_str().to_owned(),
                namespace: stack.namespace.clone(),
                name: stack.name.clone(),
                verb: v1::Verb::Rollback.into(),
                to_revision: Some(snapshot.revision),
                restores: true,
                ..Default::default()
            };
            let submission = chunks(header, Vec::new());
            call.member.stacks().submit(submission).await?;
        }
        SnapshotData::Stack(data) if data.state.status == "COMPLETE" => {
            snapshot_data::restore(&call, &stack, &snapshot, &data).await?;
        }
        incomplete => {
            let (HeatState { status, .. }, reason) = incomplete.progress(&call).await?;
            let text =
                format!("Restoring a snapshot with the status {status} is not supported: {reason}");
            return Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text));
        }
    }
    empty_response(StatusCode::ACCEPTED)
}

fn snapshot_request(stack: &HeatStack, snapshot: &str) -> v1::SnapshotRequest {
    v1::SnapshotRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        snapshot: snapshot.to_owned(),
        ..Default::default()
    }
}

/// Fetches the snapshots of `stack`, oldest first.
pub(super) async fn fetch_snapshots(
    call: &Call,
    stack: &HeatStack,
) -> Result<Vec<v1::Snapshot>, ApiError> {
    let all = call.member.stacks().snapshots(stack.reference()).await;
    let all = all.map_err(ApiError::for_stack(&stack.name))?;
    Ok(all.into_inner().snapshots)
}

fn snapshot_not_found(id: &str) -> ApiError {
    let text = format!("The Snapshot ({id}) could not be found.");
    ApiError::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
}

fn render_snapshot(snapshot: &v1::Snapshot, state: &HeatState, reason: &str, data: Value) -> Value {
    json!({
        "id": snapshot.id,
        "name": snapshot.name,
        "status": state.status,
        "status_reason": advice::for_heat(reason),
        "creation_time": format_time(snapshot.created_ms),
        "data": data,
    })
}
