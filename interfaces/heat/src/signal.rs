//! What the world outside tells a resource, and what it asks of it. Scripts on servers have a URL with a token of that one resource in
//! it, and know nothing else of the stack.

use std::time::{Duration, UNIX_EPOCH};

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::{HeaderValue, StatusCode, header};
use serde_json::Value;

use crate::{
    call::{Answer, Call, Object, answer, done, found},
    failure::Failure,
    nested::Stack,
};

/// What clears a hook, in place of a signal.
const UNSET_HOOK: &str = "unset_hook";

/// `POST S/resources/{resource}/signal`.
pub(crate) async fn signal(call: Call) -> Answer {
    let body = call.body()?;
    let stack = call.living_stack().await?;
    let name = stack.path.clone() + call.name("resource");
    let whole = stack.whole_name.clone();
    let request_id = RequestId::fresh().as_str().to_owned();
    let mut signals = call.member.signals();
    let hook = body.get(UNSET_HOOK).and_then(Value::as_str);
    let hook = hook.map(str::to_owned);
    let answer = match &hook {
        Some(hook) => {
            let request = v1::ClearHookRequest {
                request_id,
                namespace: stack.namespace.clone(),
                stack: whole,
                name: name.clone(),
                hook: hook.clone(),
            };
            signals.clear_hook(request).await
        }
        None => {
            let request = v1::SignalRequest {
                request_id,
                namespace: stack.namespace.clone(),
                stack: whole,
                name: name.clone(),
                json: json(body),
                ..Default::default()
            };
            signals.send(request).await
        }
    };
    answer.map_err(|status| match status.code() {
        tonic::Code::NotFound => Failure::no_resource(&stack.name, &name),
        // Its type takes none.
        tonic::Code::FailedPrecondition if hook.is_none() => Failure::new(
            StatusCode::BAD_REQUEST,
            "ResourceActionNotSupported",
            status.message(),
        ),
        tonic::Code::FailedPrecondition => Failure::new(
            StatusCode::BAD_REQUEST,
            "InvalidBreakPointHook",
            status.message(),
        ),
        _ => status.into(),
    })?;
    done(StatusCode::OK)
}

fn json(body: Object) -> String {
    match body.is_empty() {
        true => String::new(),
        false => Value::from(body).to_string(),
    }
}

/// `GET S/resources/{resource}/metadata`.
pub(crate) async fn metadata(call: Call) -> Answer {
    let stack = call.living_stack().await?;
    let name = call.name("resource");
    let told = told(&call, &stack, &format!("{}{name}", stack.path)).await;
    let told = told.map_err(|status| match status.code() {
        tonic::Code::NotFound => Failure::no_resource(&stack.name, name),
        _ => status.into(),
    })?;
    found("metadata", told)
}

/// What a resource was told. `name`: as the cluster has it.
pub(crate) async fn told(call: &Call, stack: &Stack, name: &str) -> Result<Value, tonic::Status> {
    let request = v1::MetadataRequest {
        stack: Some(v1::StackRef {
            name: stack.whole_name.clone(),
            ..stack.reference()
        }),
        name: name.to_owned(),
        ..Default::default()
    };
    let reply = call.member.signals().metadata(request).await?;
    Ok(read(&reply.into_inner()))
}

fn read(reply: &v1::MetadataReply) -> Value {
    serde_json::from_str(&reply.json).unwrap_or_else(|_| Object::new().into())
}

/// `POST /v1/signal/{token}`, and `/v1/signal` with the token in a header.
pub(crate) async fn signal_by_token(call: Call) -> Answer {
    let request = v1::SignalRequest {
        token: call.token().to_owned(),
        json: json(call.body()?),
        ..Default::default()
    };
    call.member.signals().send(request).await?;
    done(StatusCode::OK)
}

/// `GET /v1/metadata/{token}`. Agents ask often, and look whether it has changed.
pub(crate) async fn metadata_by_token(call: Call) -> Answer {
    let request = v1::MetadataRequest {
        token: call.token().to_owned(),
        ..Default::default()
    };
    let reply = call.member.signals().metadata(request).await?.into_inner();
    let mut answer = answer(StatusCode::OK, &read(&reply));
    let changed = UNIX_EPOCH + Duration::from_millis(reply.changed_ms);
    if reply.changed_ms > 0
        && let Ok(changed) = HeaderValue::from_str(&httpdate::fmt_http_date(changed))
    {
        answer.headers_mut().insert(header::LAST_MODIFIED, changed);
    }
    Ok(answer)
}
