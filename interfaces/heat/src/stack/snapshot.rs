//! Snapshots of a stack: what it declared at a time, to go back to.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::source::exported_at;
use crate::{
    call::{Answer, Call, answer, done, found},
    failure::Failure,
    nested::Stack,
    words::time,
};

/// `GET S/snapshots`.
pub(crate) async fn list(call: Call) -> Answer {
    let stack = call.whole_stack().await?;
    let mut snapshots = Vec::new();
    for snapshot in all(&call).await? {
        snapshots.push(with_data(&call, &stack, &snapshot).await?);
    }
    found("snapshots", snapshots)
}

/// A snapshot with what it keeps.
async fn with_data(call: &Call, stack: &Stack, snapshot: &v1::Snapshot) -> Result<Value, Failure> {
    let mut shown = shown(snapshot);
    shown["data"] = exported_at(call, stack, snapshot.revision).await?;
    shown["data"]["action"] = "SNAPSHOT".into();
    shown["data"]["status"] = "COMPLETE".into();
    Ok(shown)
}

/// `POST S/snapshots`.
pub(crate) async fn take(call: Call) -> Answer {
    let body = call.body()?;
    let name = body.get("name").and_then(Value::as_str).unwrap_or_default();
    let request = request(&call, name).await?;
    let id = request.request_id.clone();
    call.member.stacks().take_snapshot(request).await?;
    let taken = all(&call).await?;
    let taken = taken.iter().find(|snapshot| snapshot.id == id);
    let taken = taken.ok_or_else(|| missing(&id))?;
    let mut shown = shown(taken);
    // Clients look how it goes on.
    shown["data"] = Value::Null;
    shown["status"] = "IN_PROGRESS".into();
    shown["status_reason"] = "Stack SNAPSHOT started".into();
    Ok(answer(StatusCode::OK, &shown))
}

/// `GET S/snapshots/{id}`.
pub(crate) async fn show(call: Call) -> Answer {
    let stack = call.whole_stack().await?;
    let snapshot = named(&call).await?;
    found("snapshot", with_data(&call, &stack, &snapshot).await?)
}

/// The snapshot of the path.
async fn named(call: &Call) -> Result<v1::Snapshot, Failure> {
    let id = call.name("snapshot");
    let all = all(call).await?.into_iter();
    let found = all.into_iter().find(|snapshot| snapshot.id == id);
    found.ok_or_else(|| missing(id))
}

/// `DELETE S/snapshots/{id}`.
pub(crate) async fn delete(call: Call) -> Answer {
    let request = request(&call, &named(&call).await?.id).await?;
    call.member.stacks().delete_snapshot(request).await?;
    done(StatusCode::NO_CONTENT)
}

/// `POST S/snapshots/{id}/restore`.
pub(crate) async fn restore(call: Call) -> Answer {
    let request = request(&call, &named(&call).await?.id).await?;
    call.member.stacks().restore_snapshot(request).await?;
    done(StatusCode::ACCEPTED)
}

async fn request(call: &Call, snapshot: &str) -> Result<v1::SnapshotRequest, Failure> {
    let stack = call.whole_stack().await?;
    Ok(v1::SnapshotRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        snapshot: snapshot.to_owned(),
        ..Default::default()
    })
}

async fn all(call: &Call) -> Result<Vec<v1::Snapshot>, Failure> {
    let stack = call.whole_stack().await?;
    let all = call.member.stacks().snapshots(stack.reference()).await;
    let all = all.map_err(Failure::of_stack(&stack.name))?;
    Ok(all.into_inner().snapshots)
}

fn missing(id: &str) -> Failure {
    let text = format!("The Snapshot ({id}) could not be found.");
    Failure::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
}

fn shown(snapshot: &v1::Snapshot) -> Value {
    json!({
        "id": snapshot.id,
        "name": snapshot.name,
        "status": "COMPLETE",
        "status_reason": "Stack SNAPSHOT completed successfully",
        "creation_time": time(snapshot.created_ms),
    })
}
