//! What a stack was made from.

use anneal_client::RequestId;
use anneal_proto::v1;
use anneal_template::{Limits, document};
use axum::http::StatusCode;
use serde_json::{Value, json};
use tonic::{Code, Response, Status, Streaming};

use super::{export, inner};
use crate::{
    call::{Answer, Call, Object, answer},
    failure::Failure,
    nested::Stack,
};

/// At reading a text of a stack that keeps changing.
const ATTEMPTS: u32 = 5;

/// `GET S/template`.
pub(crate) async fn template(call: Call) -> Answer {
    let stack = call.living_stack().await?;
    if stack.is_nested() {
        let export = exported_at(&call, &stack, 0).await?;
        let template = inner::template(&export, &stack.path);
        return match template {
            Some(template) => Ok(answer(StatusCode::OK, &template)),
            None => {
                let group = call.with_inside(stack).await?;
                Ok(answer(StatusCode::OK, &inner::of_members(&group.members)))
            }
        };
    }
    let text = whole(|| async { call.member.stacks().template(stack.reference()).await });
    let text = text.await.map_err(Failure::of_stack(&stack.name))?;
    let template = document(&String::from_utf8_lossy(&text), &Limits::default());
    Ok(answer(StatusCode::OK, &template.map_err(unreadable)?))
}

/// A text that comes in chunks. The member gives up if the stack is changed meanwhile, and Heat's clients do not ask again.
async fn whole<Chunks>(ask: impl Fn() -> Chunks) -> Result<Vec<u8>, Status>
where
    Chunks: Future<Output = Result<Response<Streaming<v1::TextChunk>>, Status>>,
{
    for _ in 1..ATTEMPTS {
        match joined(ask().await?.into_inner()).await {
            Err(status) if status.code() == Code::Unavailable => {}
            text => return text,
        }
    }
    joined(ask().await?.into_inner()).await
}

async fn joined(mut chunks: Streaming<v1::TextChunk>) -> Result<Vec<u8>, Status> {
    let mut text = Vec::new();
    while let Some(chunk) = chunks.message().await? {
        text.extend_from_slice(&chunk.data);
    }
    Ok(text)
}

fn unreadable(why: impl std::fmt::Display) -> Failure {
    Failure::internal(format!("what is stored of the stack can't be read: {why}"))
}

/// `GET S/files`.
pub(crate) async fn files(call: Call) -> Answer {
    // A nested stack has those of the whole.
    let stack = call.living_stack().await?;
    let files = exported_at(&call, &stack, 0).await?["files"].take();
    let files = if files.is_null() { json!({}) } else { files };
    Ok(answer(StatusCode::OK, &files))
}

/// `GET S/environment`: all of its parts, also those with nothing in them.
pub(crate) async fn environment(call: Call) -> Answer {
    let stack = call.living_stack().await?;
    if stack.is_nested() {
        let stack = call.with_inside(stack).await?;
        let given = json!({ "parameters": given(&stack, |_| true) });
        return Ok(answer(StatusCode::OK, &with_all_sections(given)));
    }
    let mut export = exported_at(&call, &stack, 0).await?;
    let mut environment = export["environment"].take();
    if let Some(Value::Object(parameters)) = environment.get_mut("parameters") {
        // An export has none that are hidden.
        parameters.extend(given(&stack, |it| it.hidden && it.given));
    }
    Ok(answer(StatusCode::OK, &with_all_sections(environment)))
}

/// The values of some parameters, masked if they are hidden.
fn given(stack: &v1::Stack, is_wanted: impl Fn(&v1::ParameterValue) -> bool) -> Object {
    let wanted = stack.parameters.iter().filter(|it| is_wanted(it));
    let value = |it: &v1::ParameterValue| serde_json::from_str(&it.json).unwrap_or(Value::Null);
    wanted.map(|it| (it.name.clone(), value(it))).collect()
}

fn with_all_sections(mut given: Value) -> Value {
    let mut environment = json!({
        "parameters": {},
        "parameter_defaults": {},
        "resource_registry": { "resources": {} },
        "event_sinks": [],
    });
    if let Value::Object(given) = given.take() {
        for (name, value) in given.into_iter().filter(|(_, value)| !value.is_null()) {
            environment[name] = value;
        }
    }
    if environment["resource_registry"]["resources"].is_null() {
        environment["resource_registry"]["resources"] = json!({});
    }
    environment
}

/// `GET S/export`.
pub(crate) async fn export(call: Call) -> Answer {
    Ok(answer(StatusCode::OK, &exported(&call).await?))
}

/// `DELETE S/abandon`: the same once more, and then the stack is forgotten.
pub(crate) async fn abandon(call: Call) -> Answer {
    let stack = call.whole_stack().await?;
    let export = exported(&call).await?;
    let request = v1::DeleteRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        // What was exported is what is forgotten.
        base_revision: Some(stack.revision),
        ..Default::default()
    };
    let abandoned = call.member.stacks().abandon(request).await;
    abandoned.map_err(Failure::of_stack(&stack.name))?;
    Ok(answer(StatusCode::OK, &export))
}

/// The whole export, with what is secret: without that it would not become the same stack elsewhere. Who may not see secrets gets the
/// rest.
async fn exported(call: &Call) -> Result<Value, Failure> {
    let stack = call.whole_stack().await?;
    let with_secrets = v1::StackRef {
        show_secrets: true,
        ..stack.reference()
    };
    match exported_as(call, &stack, with_secrets).await {
        Err(refused) if refused.status == StatusCode::FORBIDDEN => {
            exported_at(call, &stack, 0).await
        }
        exported => exported,
    }
}

/// The same of what a stack declared at a revision; 0: now.
///
/// # Errors
/// That is not kept any more, or may not be seen.
pub(super) async fn exported_at(
    call: &Call,
    stack: &Stack,
    revision: u64,
) -> Result<Value, Failure> {
    let asked = v1::StackRef {
        revision,
        ..stack.reference()
    };
    exported_as(call, stack, asked).await
}

async fn exported_as(call: &Call, stack: &Stack, asked: v1::StackRef) -> Result<Value, Failure> {
    let text = whole(|| async { call.member.stacks().export(asked.clone()).await });
    let text = text.await.map_err(Failure::of_stack(&stack.name))?;
    let mut export: Value = serde_json::from_slice(&text).map_err(unreadable)?;
    export["id"] = stack.uid.as_str().into();
    if let Value::Object(resources) = export["resources"].take() {
        export["resources"] = export::nest(call.uids, stack, resources).into();
    }
    Ok(export)
}
