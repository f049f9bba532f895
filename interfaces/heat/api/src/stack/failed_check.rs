//! As in Heat, the update after a failed check replaces the objects that have an error status.
//!
//! No in-place update repairs such an object, so the API marks its resource unhealthy on the caller's
//! behalf. A missing object needs no mark, because every update recreates it.

use anneal_client::RequestId;
use anneal_proto::{codes, v1};
use tonic::{Code, Status};

use crate::{call::Call, failure::ApiError, nested::HeatStack};

const MARK_REASON: &str = "The object has an error status.";
const UNMARK_REASON: &str = "The update that would have replaced the object was rejected.";

/// If the stack's last action is a failed check, marks the objects with an error status for
/// replacement by the next update. Returns the names of the newly marked resources.
///
/// # Errors
///
/// Returns an error if the objects cannot be read or marked.
pub(super) async fn mark_broken(call: &Call, stack: &HeatStack) -> Result<Vec<String>, ApiError> {
    let mut marked = Vec::new();
    if stack.state.action != "CHECK" || !stack.state.has_failed() {
        return Ok(marked);
    }
    for name in find_unmarked_failures(call, stack).await? {
        match mark(call, stack, &name, true).await {
            Ok(()) => marked.push(name),
            // The object is protected, for example. The update may be meant to change that.
            Err(status) if status.code() == Code::FailedPrecondition => {}
            Err(status) => {
                unmark(call, stack, marked).await;
                return Err(ApiError::for_stack(&stack.name)(status));
            }
        }
    }
    Ok(marked)
}

/// Removes the marks of an update that failed, so that a later update spares an object that has
/// recovered by then.
pub(super) async fn unmark(call: &Call, stack: &HeatStack, names: Vec<String>) {
    for name in names {
        // The caller needs the update's error. A mark that remains shows as `CHECK_FAILED`.
        drop(mark(call, stack, &name, false).await);
    }
}

async fn mark(call: &Call, stack: &HeatStack, name: &str, unhealthy: bool) -> Result<(), Status> {
    let reason = if unhealthy {
        MARK_REASON
    } else {
        UNMARK_REASON
    };
    let request = v1::MarkHealthRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        stack: stack.name.clone(),
        name: name.to_owned(),
        unhealthy,
        reason: reason.to_owned(),
        with_next_change: true,
    };
    call.member.resources().mark_health(request).await.map(drop)
}

/// Returns the resources whose objects have an error status, and that no user has marked. A check
/// stores only a summary of its failures, so the objects must be read again.
async fn find_unmarked_failures(call: &Call, stack: &HeatStack) -> Result<Vec<String>, ApiError> {
    let request = v1::ListResourcesRequest {
        stack: Some(stack.reference()),
        brief: true,
        drifted: true,
        ..Default::default()
    };
    let drifted = call.list_resources(stack, request).await?;
    let is_marked = |name: &str| {
        let named = drifted.iter().filter(|resource| resource.name == name);
        let mut reasons = named.flat_map(|resource| &resource.reason_details);
        reasons.any(|reason| reason.code == "replacement_deferred")
    };
    let request = v1::StackVerbRequest {
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        ..Default::default()
    };
    let report = call.member.stacks().detect_drift(request).await;
    let report = report.map_err(ApiError::for_stack(&stack.name))?;
    let failures = report.into_inner().failures.into_iter();
    let failed = failures
        .filter(|failure| failure.code == codes::UNHEALTHY && !is_marked(&failure.resource));
    Ok(failed.map(|failure| failure.resource).collect())
}
