//! Handlers for signals and resource metadata.
//!
//! Scripts on servers use URLs with a per-resource token, which grants no other access to the
//! stack.

use std::time::{Duration, UNIX_EPOCH};

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::{HeaderValue, StatusCode, header};
use serde_json::Value;

use crate::{
    call::{ApiResult, Call, JsonObject, empty_response, json_response, wrapped_response},
    failure::ApiError,
    nested::HeatStack,
    resource::requested_resource,
};

/// Body key that turns a signal request into a request to clear a hook.
const UNSET_HOOK: &str = "unset_hook";

/// Handles `POST /stacks/{stack}/{id}/resources/{resource}/signal`.
pub(crate) async fn signal(call: Call) -> ApiResult {
    let body = call.body()?;
    let stack = call.live_stack().await?;
    let name = stack.path.clone() + call.path_param("resource");
    let root_name = stack.root_name.clone();
    let request_id = RequestId::fresh().as_str().to_owned();
    let mut signals = call.member.signals();
    let hook = body.get(UNSET_HOOK).and_then(Value::as_str);
    let hook = hook.map(str::to_owned);
    let response = match &hook {
        Some(hook) => {
            let request = v1::ClearHookRequest {
                request_id,
                namespace: stack.namespace.clone(),
                stack: root_name,
                name: name.clone(),
                hook: hook.clone(),
            };
            signals.clear_hook(request).await
        }
        None => {
            let request = v1::SignalRequest {
                request_id,
                namespace: stack.namespace.clone(),
                stack: root_name,
                name: name.clone(),
                json: signal_payload(body),
                ..Default::default()
            };
            signals.send(request).await
        }
    };
    response.map_err(|status| match status.code() {
        tonic::Code::NotFound => ApiError::resource_not_found(&stack.name, &name),
        // The resource's type does not accept signals.
        tonic::Code::FailedPrecondition if hook.is_none() => ApiError::new(
            StatusCode::BAD_REQUEST,
            "ResourceActionNotSupported",
            status.message(),
        ),
        tonic::Code::FailedPrecondition => ApiError::new(
            StatusCode::BAD_REQUEST,
            "InvalidBreakPointHook",
            status.message(),
        ),
        _ => status.into(),
    })?;
    if hook.is_none() && is_suspended_policy(&call, &stack).await? {
        // Like Heat, return an error for a signal to a scaling policy in a suspended stack. Heat
        // also records an event in this case. The signal is deliberately sent before this check, so
        // that the cluster records such an event too.
        let text = "Signal resource during SUSPEND is not supported. Resume the stack first.";
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text));
    }
    empty_response(StatusCode::OK)
}

/// Returns whether the signal that was just sent went to a scaling policy in a suspended stack.
/// Such a signal is rejected.
///
/// `stack` was read before the signal was sent. The stack is read again, and counts as suspended
/// only if both reads agree.
async fn is_suspended_policy(call: &Call, stack: &HeatStack) -> Result<bool, ApiError> {
    let is_suspended = |stack: &HeatStack| stack.state.action == "SUSPEND";
    Ok(is_suspended(stack)
        && (requested_resource(call, stack).await?.r#type).ends_with("::ScalingPolicy")
        && is_suspended(&call.live_stack().await?))
}

fn signal_payload(body: JsonObject) -> String {
    if body.is_empty() {
        String::new()
    } else {
        Value::from(body).to_string()
    }
}

/// Handles `GET /stacks/{stack}/{id}/resources/{resource}/metadata`.
pub(crate) async fn metadata(call: Call) -> ApiResult {
    let stack = call.live_stack().await?;
    let name = call.path_param("resource");
    let resource_metadata = fetch_metadata(&call, &stack, &format!("{}{name}", stack.path)).await;
    let resource_metadata = resource_metadata.map_err(|status| match status.code() {
        tonic::Code::NotFound => ApiError::resource_not_found(&stack.name, name),
        _ => status.into(),
    })?;
    wrapped_response("metadata", resource_metadata)
}

/// Fetches a resource's metadata, which contains the signals that the resource has received. `name`
/// is the resource's full path.
async fn fetch_metadata(
    call: &Call,
    stack: &HeatStack,
    name: &str,
) -> Result<Value, tonic::Status> {
    let request = v1::MetadataRequest {
        stack: Some(v1::StackRef {
            name: stack.root_name.clone(),
            ..stack.reference()
        }),
        name: name.to_owned(),
        ..Default::default()
    };
    let reply = call.member.signals().metadata(request).await?;
    Ok(parse_metadata(&reply.into_inner()))
}

fn parse_metadata(reply: &v1::MetadataReply) -> Value {
    serde_json::from_str(&reply.json).unwrap_or_else(|_| JsonObject::new().into())
}

/// Handles `POST /v1/signal/{token}`, and `POST /v1/signal` with the token in a header.
pub(crate) async fn signal_by_token(call: Call) -> ApiResult {
    let request = v1::SignalRequest {
        token: call.token().to_owned(),
        json: signal_payload(call.body()?),
        ..Default::default()
    };
    call.member.signals().send(request).await?;
    empty_response(StatusCode::OK)
}

/// Handles `GET /v1/metadata/{token}`. Agents poll this endpoint and use `Last-Modified` to detect
/// changes.
pub(crate) async fn metadata_by_token(call: Call) -> ApiResult {
    let request = v1::MetadataRequest {
        token: call.token().to_owned(),
        ..Default::default()
    };
    let reply = call.member.signals().metadata(request).await?.into_inner();
    let mut response = json_response(StatusCode::OK, &parse_metadata(&reply));
    let changed = UNIX_EPOCH + Duration::from_millis(reply.changed_ms);
    if reply.changed_ms > 0
        && let Ok(changed) = HeaderValue::from_str(&httpdate::fmt_http_date(changed))
    {
        response
            .headers_mut()
            .insert(header::LAST_MODIFIED, changed);
    }
    Ok(response)
}
