//! Converts the body of a create or update request into a submission.

use std::collections::HashMap;

use anneal_client::{RequestId, Text, chunks};
use anneal_proto::v1::{self, text_part::Kind};
use axum::http::StatusCode;
use futures_util::Stream;
use serde_json::{Value, json};

use crate::{
    call::{Call, JsonObject, parse_bool},
    failure::ApiError,
};

/// The request body field that holds the template. Also used as the template's file name in error
/// messages.
pub(crate) const TEMPLATE: &str = "template";
const ENVIRONMENT: &str = "environment";
/// Heat's default stack timeout, in milliseconds.
const DEFAULT_TIMEOUT_MS: u64 = 3_600_000;

/// Determines how a request treats the inputs that it omits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubmitMode {
    /// Create a new stack.
    Create,
    /// Full update (`PUT`): omitted inputs are removed.
    Replace,
    /// Partial update (`PATCH`): omitted inputs keep their values.
    Patch,
}

/// A request to create or change a stack.
#[derive(Clone)]
pub(crate) struct Submission {
    pub(crate) header: v1::SubmitHeader,
    texts: Vec<(Kind, Text)>,
}

impl Submission {
    /// Parses a request body into a submission for the stack `name`.
    ///
    /// # Errors
    ///
    /// Returns an error if the body is not a valid Heat request.
    pub(crate) fn from_body(
        call: &Call,
        mut body: JsonObject,
        name: &str,
        mode: SubmitMode,
    ) -> Result<Self, ApiError> {
        if body.contains_key("files_container") && !body["files_container"].is_null() {
            let text = "files_container is not supported: include the files in the request instead of \
             storing them in Swift";
            return Err(ApiError::bad_request(text));
        }
        let mut texts: Vec<(Kind, Text)> = take_document(&mut body, mode)?.into_iter().collect();
        let files = take_files(&mut body)?;
        let environments = take_environments(&mut body, &files)?;
        texts.extend(
            environments
                .into_iter()
                .map(|text| (Kind::Environment, text)),
        );
        texts.extend(files.into_iter().map(|text| (Kind::File, text)));
        let header = v1::SubmitHeader {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: call.project.clone(),
            name: name.to_owned(),
            verb: match mode {
                SubmitMode::Create => v1::Verb::Create,
                SubmitMode::Replace | SubmitMode::Patch => v1::Verb::Update,
            }
            .into(),
            options: Some(parse_options(&body, mode)?),
            tags: parse_tags(&body, mode)?,
            keep_absent: mode == SubmitMode::Patch,
            clear_parameters: string_list(&body, "clear_parameters")?,
            usual_timeout_ms: DEFAULT_TIMEOUT_MS,
            heat_groups: true,
            refresh: mode != SubmitMode::Create && wants_converge(&body),
            ..Default::default()
        };
        Ok(Self { header, texts })
    }

    /// Returns the submission that deletes a stack.
    pub(super) fn deletion(namespace: &str, name: &str) -> Self {
        let header = v1::SubmitHeader {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            verb: v1::Verb::Delete.into(),
            heat_groups: true,
            ..Default::default()
        };
        let texts = Vec::new();
        Self { header, texts }
    }

    /// Encodes the submission as a gRPC request stream.
    pub(crate) fn chunks(self) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
        chunks(self.header, self.texts)
    }
}

/// Extracts the template, or the exported stack to adopt, from the body.
fn take_document(
    body: &mut JsonObject,
    mode: SubmitMode,
) -> Result<Option<(Kind, Text)>, ApiError> {
    let adopted = body.remove("adopt_stack_data").and_then(into_source);
    if let Some(export) = adopted.filter(|_| mode == SubmitMode::Create) {
        return Ok(Some((Kind::Export, Text::new("adopt_stack_data", export))));
    }
    match body.remove(TEMPLATE).and_then(into_source) {
        Some(template) => Ok(Some((Kind::Template, Text::new(TEMPLATE, template)))),
        None if mode == SubmitMode::Patch => Ok(None),
        None if body.get("template_url").is_some_and(|url| !url.is_null()) => {
            Err(ApiError::bad_request(
                "template_url is not supported: include the template in the request",
            ))
        }
        None => Err(ApiError::bad_request("No template specified")),
    }
}

/// Converts a field that may be a string or inline JSON into a string. Returns `None` for null.
pub(crate) fn into_source(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

/// Extracts the `files` map from the body.
pub(crate) fn take_files(body: &mut JsonObject) -> Result<Vec<Text>, ApiError> {
    let files = match body.remove("files") {
        None | Some(Value::Null) => return Ok(Vec::new()),
        Some(Value::Object(files)) => files,
        Some(_) => {
            return Err(ApiError::bad_request(
                "files: expected a map of file names to contents",
            ));
        }
    };
    let texts = files.into_iter().map(|(name, content)| {
        let content = into_source(content).unwrap_or_default();
        Text::new(name, content)
    });
    Ok(texts.collect())
}

/// Extracts the environments from the body, in order of increasing precedence.
pub(crate) fn take_environments(
    body: &mut JsonObject,
    files: &[Text],
) -> Result<Vec<Text>, ApiError> {
    let parameters = match body.remove("parameters") {
        None | Some(Value::Null) => None,
        Some(Value::Object(values)) if values.is_empty() => None,
        Some(values @ Value::Object(_)) => {
            let values = json!({ "parameters": values }).to_string();
            Some(Text::new("parameters", values))
        }
        Some(_) => return Err(ApiError::bad_request("parameters: expected a map")),
    };
    let named = string_list(body, "environment_files")?;
    if named.is_empty() {
        let environment = body.remove(ENVIRONMENT).and_then(into_source);
        let environment = environment.filter(|text| !text.trim().is_empty());
        let environment = environment.map(|text| Text::new(ENVIRONMENT, text));
        return Ok(environment.into_iter().chain(parameters).collect());
    }
    let by_name: HashMap<&String, &Text> = files.iter().map(|file| (&file.name, file)).collect();
    let find = |name: &String| {
        let file = by_name.get(name).copied().cloned();
        file.ok_or_else(|| {
            let text =
                format!("environment_files: {name} was not found in the request's `files` map");
            ApiError::bad_request(text)
        })
    };
    let named = named.iter().map(find);
    parameters.into_iter().map(Ok).chain(named).collect()
}

/// Reads an optional list of strings from the body.
pub(super) fn string_list(body: &JsonObject, key: &str) -> Result<Vec<String>, ApiError> {
    let invalid = || ApiError::bad_request(format!("{key}: expected a list of names"));
    match body.get(key) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(names)) => {
            let name = |name: &Value| name.as_str().map(str::to_owned).ok_or_else(invalid);
            names.iter().map(name).collect()
        }
        Some(_) => Err(invalid()),
    }
}

/// Returns whether the request asks to compare the template with the real objects, and to repair
/// their drift.
pub(super) fn wants_converge(body: &JsonObject) -> bool {
    let flag = body.get("converge");
    flag.and_then(|flag| flag.as_bool().or_else(|| parse_bool(flag.as_str()?))) == Some(true)
}

/// Returns the stack's new tags, or `None` to keep the current tags.
fn parse_tags(body: &JsonObject, mode: SubmitMode) -> Result<Option<v1::Tags>, ApiError> {
    let tags = match body.get("tags") {
        None | Some(Value::Null) if mode == SubmitMode::Patch => return Ok(None),
        None | Some(Value::Null) => Vec::new(),
        Some(Value::String(text)) if text.is_empty() => Vec::new(),
        Some(Value::String(text)) => text.split(',').map(str::to_owned).collect(),
        Some(_) => string_list(body, "tags")?,
    };
    if mode == SubmitMode::Create && tags.is_empty() {
        return Ok(None);
    }
    Ok(Some(v1::Tags { tags }))
}

fn parse_options(body: &JsonObject, mode: SubmitMode) -> Result<v1::StackOptions, ApiError> {
    let field = |key: &str| body.get(key).filter(|value| !value.is_null());
    let on_failure = match field("disable_rollback") {
        None if mode == SubmitMode::Create => v1::OnFailure::Halt,
        None => v1::OnFailure::Unspecified,
        Some(value) => {
            let flag = value.as_bool().or_else(|| parse_bool(value.as_str()?));
            match flag {
                // With rollback disabled, a failure halts the stack as in Heat: running actions
                // finish, and no new actions start.
                Some(true) => v1::OnFailure::Halt,
                Some(false) => v1::OnFailure::Rollback,
                None => {
                    let text = format!(
                        "Unrecognized value \"{value}\" for \"disable_rollback\", acceptable values are: true, false"
                    );
                    return Err(ApiError::bad_request(text));
                }
            }
        }
    };
    let timeout_ms = match field("timeout_mins") {
        None => None,
        Some(value) => {
            let minutes = value.as_u64().or_else(|| value.as_str()?.parse().ok());
            let minutes = minutes.filter(|minutes| *minutes <= u64::from(u32::MAX));
            let minutes = minutes.ok_or_else(|| {
                let text = format!("Only integer is allowed by timeout_mins: {value}");
                ApiError::new(StatusCode::BAD_REQUEST, "HTTPBadRequest", text)
            })?;
            Some(minutes * 60_000)
        }
    };
    Ok(v1::StackOptions {
        on_failure: on_failure.into(),
        timeout_ms,
        ..Default::default()
    })
}
