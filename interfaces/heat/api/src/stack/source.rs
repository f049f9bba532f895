//! Handlers that return a stack's template, environment, files and export.

use anneal_client::RequestId;
use anneal_proto::v1;
use anneal_template::{Limits, document};
use axum::http::StatusCode;
use serde_json::{Value, json};
use tonic::{Code, Response, Status, Streaming};

pub use super::export::to_heat_format;
use super::{export, nested_template};
use crate::{
    call::{ApiResult, Call, JsonObject, json_response},
    failure::ApiError,
    nested::HeatStack,
};

/// Maximum number of attempts to read a document. An attempt fails if the stack changes during the
/// read.
const MAX_READ_ATTEMPTS: u32 = 5;

/// Handles `GET /stacks/{stack}/{id}/template`.
pub(crate) async fn template(call: Call) -> ApiResult {
    let stack = call.live_stack().await?;
    if stack.is_nested() {
        let export = export_revision(&call, &stack, 0).await?;
        let template = nested_template::find_template(&export, &stack.path);
        return match template {
            Some(template) => Ok(json_response(StatusCode::OK, &template)),
            None => {
                let group = call.load_details(stack).await?;
                Ok(json_response(
                    StatusCode::OK,
                    &nested_template::group_template(&group.members),
                ))
            }
        };
    }
    let template = root_template(&call, &stack).await?;
    Ok(json_response(StatusCode::OK, &template))
}

/// Returns the template of a root stack, in the language in which the template was submitted.
async fn root_template(call: &Call, stack: &HeatStack) -> Result<Value, ApiError> {
    let text =
        read_with_retries(|| async { call.member.stacks().template(stack.reference()).await });
    let text = text.await.map_err(ApiError::for_stack(&stack.name))?;
    document(&String::from_utf8_lossy(&text), &Limits::default()).map_err(parse_error)
}

/// Reads a chunked document, retrying if the stream is aborted because the stack changed. The retry
/// happens here because Heat clients do not retry.
async fn read_with_retries<Chunks>(open_stream: impl Fn() -> Chunks) -> Result<Vec<u8>, Status>
where
    Chunks: Future<Output = Result<Response<Streaming<v1::TextChunk>>, Status>>,
{
    for _ in 1..MAX_READ_ATTEMPTS {
        match collect_chunks(open_stream().await?.into_inner()).await {
            Err(status) if status.code() == Code::Unavailable => {}
            text => return text,
        }
    }
    collect_chunks(open_stream().await?.into_inner()).await
}

async fn collect_chunks(mut chunks: Streaming<v1::TextChunk>) -> Result<Vec<u8>, Status> {
    let mut text = Vec::new();
    while let Some(chunk) = chunks.message().await? {
        text.extend_from_slice(&chunk.data);
    }
    Ok(text)
}

fn parse_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("failed to parse the stored stack data: {error}"))
}

/// Handles `GET /stacks/{stack}/{id}/files`.
pub(crate) async fn files(call: Call) -> ApiResult {
    // A nested stack shares the files of its root stack.
    let stack = call.live_stack().await?;
    let files = export_revision(&call, &stack, 0).await?["files"].take();
    let files = if files.is_null() { json!({}) } else { files };
    Ok(json_response(StatusCode::OK, &files))
}

/// Handles `GET /stacks/{stack}/{id}/environment`. The response contains every section, including
/// empty sections.
pub(crate) async fn environment(call: Call) -> ApiResult {
    let stack = call.live_stack().await?;
    if stack.is_nested() {
        let stack = call.load_details(stack).await?;
        let sections = json!({ "parameters": parameter_values(&stack, |_| true) });
        return Ok(json_response(StatusCode::OK, &with_all_sections(sections)));
    }
    let mut export = export_revision(&call, &stack, 0).await?;
    let mut environment = export["environment"].take();
    if let Some(Value::Object(parameters)) = environment.get_mut("parameters") {
        // The export omits hidden parameters, so add their masked values.
        parameters.extend(parameter_values(&stack, |parameter| {
            parameter.hidden && parameter.given
        }));
    }
    Ok(json_response(
        StatusCode::OK,
        &with_all_sections(environment),
    ))
}

/// Returns the values of the parameters that match `predicate`. Hidden values are already masked.
fn parameter_values(
    stack: &v1::Stack,
    predicate: impl Fn(&v1::ParameterValue) -> bool,
) -> JsonObject {
    let selected = stack
        .parameters
        .iter()
        .filter(|parameter| predicate(parameter));
    let value = |parameter: &v1::ParameterValue| {
        serde_json::from_str(&parameter.json).unwrap_or(Value::Null)
    };
    selected
        .map(|parameter| (parameter.name.clone(), value(parameter)))
        .collect()
}

fn with_all_sections(mut sections: Value) -> Value {
    let mut environment = json!({
        "parameters": {},
        "parameter_defaults": {},
        "resource_registry": { "resources": {} },
        "event_sinks": [],
        "encrypted_param_names": [],
    });
    if let Value::Object(sections) = sections.take() {
        for (name, value) in sections.into_iter().filter(|(_, value)| !value.is_null()) {
            environment[name] = value;
        }
    }
    if environment["resource_registry"]["resources"].is_null() {
        environment["resource_registry"]["resources"] = json!({});
    }
    environment
}

/// Handles `GET /stacks/{stack}/{id}/export`.
pub(crate) async fn export(call: Call) -> ApiResult {
    Ok(json_response(
        StatusCode::OK,
        &export_with_secrets(&call).await?,
    ))
}

/// Handles `DELETE /stacks/{stack}/{id}/abandon`, which returns the export and then abandons the
/// stack.
pub(crate) async fn abandon(call: Call) -> ApiResult {
    let stack = call.root_stack().await?;
    let export = export_with_secrets(&call).await?;
    let request = v1::DeleteRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        // Abandon the stack only if its revision is unchanged. Otherwise, the export returned to
        // the client would be out of date.
        base_revision: Some(stack.revision),
        ..Default::default()
    };
    let abandoned = call.member.stacks().abandon(request).await;
    abandoned.map_err(ApiError::for_stack(&stack.name))?;
    Ok(json_response(StatusCode::OK, &export))
}

/// Exports the stack including secrets, which are needed to adopt the stack elsewhere. Callers who
/// may not read secrets get the export without them.
async fn export_with_secrets(call: &Call) -> Result<Value, ApiError> {
    let stack = call.root_stack().await?;
    let with_secrets = v1::StackRef {
        show_secrets: true,
        ..stack.reference()
    };
    let mut export = match fetch_export(call, &stack, with_secrets).await {
        Err(refused) if refused.status == StatusCode::FORBIDDEN => {
            export_revision(call, &stack, 0).await?
        }
        exported => exported?,
    };
    to_heat_format(&mut export);
    if stack.cloudformation {
        export["template"] = root_template(call, &stack).await?;
    }
    Ok(export)
}

/// Exports the stack at `revision`, without secrets. Revision 0 means the current revision.
///
/// # Errors
///
/// Returns an error if the revision is no longer retained or the caller may not read the stack.
pub(super) async fn export_revision(
    call: &Call,
    stack: &HeatStack,
    revision: u64,
) -> Result<Value, ApiError> {
    let request = v1::StackRef {
        revision,
        ..stack.reference()
    };
    fetch_export(call, stack, request).await
}

pub(super) async fn fetch_export(
    call: &Call,
    stack: &HeatStack,
    request: v1::StackRef,
) -> Result<Value, ApiError> {
    let text = read_with_retries(|| async { call.member.stacks().export(request.clone()).await });
    let text = text.await.map_err(ApiError::for_stack(&stack.name))?;
    let mut export: Value = serde_json::from_slice(&text).map_err(parse_error)?;
    if export.get("language").is_some() {
        return Err(ApiError::bad_request(format!(
            "Stack {} was applied from a Terraform configuration and has no template.",
            stack.name
        )));
    }
    export["id"] = stack.uid.as_str().into();
    if let Value::Object(resources) = export["resources"].take() {
        export["resources"] = export::nest(call.uids, stack, resources).into();
    }
    Ok(export)
}
