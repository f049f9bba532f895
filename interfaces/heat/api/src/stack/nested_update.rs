//! Handles updates of nested stacks.
//!
//! The cluster stores a nested stack as part of its root stack. This module therefore computes the
//! difference between the request and the current nested stack, and submits that difference as an
//! update of the root stack.

use anneal_client::Text;
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_template::{Limits, document, override_file};
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{
    nested_template::{find_template, group_template},
    source::export_revision,
    submission::{
        Submission, SubmitMode, TEMPLATE, into_source, string_list, take_environments, take_files,
        wants_converge,
    },
};
use crate::{
    call::{ApiResult, Call, JsonObject},
    failure::ApiError,
    nested::HeatStack,
};

/// Handles `PUT` and `PATCH /stacks/{stack}/{id}` for a nested stack.
pub(super) async fn update(call: &Call, stack: HeatStack, mode: SubmitMode) -> ApiResult {
    let mut body = call.body()?;
    let converges = wants_converge(&body);
    let source = body.remove(TEMPLATE).and_then(into_source);
    if source.is_none() && (mode != SubmitMode::Patch || has_value(&body, "template_url")) {
        return Err(ApiError::bad_request("No template specified"));
    }
    let template = source.as_deref().map(parse).transpose()?;
    let export = export_revision(call, &stack, 0).await?;
    let mut files = take_files(&mut body)?;
    let parameters = take_parameters(&mut body, &files)?;
    check_files(&files, &export)?;
    let change = match find_template(&export, &stack.path) {
        Some(current) => {
            let mut change = json!({ "parameters": parameters });
            if let Some(source) = source.filter(|_| template != Some(current)) {
                let name = override_file(stack.path.trim_end_matches('/'));
                change[TEMPLATE] = name.as_str().into();
                files.push(Text::new(name, source));
            }
            change
        }
        None if !parameters.is_empty() => {
            return Err(unsupported(
                "Cannot set parameters on a nested stack that represents a resource group",
            ));
        }
        None => {
            let current = group_template(&call.load_details(stack.clone()).await?.members);
            let wanted = template.as_ref().unwrap_or(&current);
            json!({ "members": changed_members(&current["resources"], &wanted["resources"])? })
        }
    };
    let files = files.into_iter().map(|file| {
        let content = String::from_utf8_lossy(&file.data).into_owned();
        (file.name, Value::from(content))
    });
    let body = JsonObject::from_iter([("files".to_owned(), files.collect::<JsonObject>().into())]);
    let mut submission = Submission::from_body(call, body, &stack.root_name, SubmitMode::Patch)?;
    // A nested stack is updated by patching its root stack. The patch was computed against the
    // root's revision `stack.revision`, so the cluster must reject the patch if the root has
    // changed since.
    submission.header.base_revision = Some(stack.revision);
    submission.header.refresh = converges;
    submission.header.nested_update = Some(v1::NestedUpdate {
        path: stack.path.trim_end_matches('/').to_owned(),
        json: change.to_string(),
    });
    let updated = call.member.stacks().submit(submission.chunks()).await;
    let updated = updated.map_err(ApiError::for_stack(&stack.name))?;
    super::action::accept_update(call, &stack, updated.get_ref()).await
}

fn has_value(body: &JsonObject, key: &str) -> bool {
    body.get(key).is_some_and(|value| !value.is_null())
}

fn parse(source: &str) -> Result<Value, ApiError> {
    document(source, &Limits::default())
        .map_err(|error| ApiError::bad_request(format!("Error parsing the request: {error}")))
}

fn unsupported(reason: &str) -> ApiError {
    let text = format!("{reason}; update the root stack instead.");
    ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text)
}

/// Returns the parameter values that the request sets. A cleared parameter is null.
fn take_parameters(body: &mut JsonObject, files: &[Text]) -> Result<JsonObject, ApiError> {
    let cleared = string_list(body, "clear_parameters")?.into_iter();
    let mut parameters: JsonObject = cleared.map(|name| (name, Value::Null)).collect();
    for environment in take_environments(body, files)? {
        let Value::Object(sections) = parse(&String::from_utf8_lossy(&environment.data))? else {
            return Err(ApiError::bad_request("environment: expected a map"));
        };
        for (name, section) in sections {
            match section {
                Value::Object(values) if name == "parameters" => parameters.extend(values),
                section if is_empty(&section) => {}
                _ => {
                    let reason =
                        format!("A nested stack cannot set the environment section {name:?}");
                    return Err(unsupported(&reason));
                }
            }
        }
    }
    // Ignore masked values. A client that reads the parameters and sends them back has received
    // only the mask for hidden parameters, and the mask must not overwrite their values.
    parameters.retain(|_, value| *value != MASK);
    Ok(parameters)
}

fn is_empty(section: &Value) -> bool {
    match section {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.values().all(|it| it.is_object() && is_empty(it)),
        _ => false,
    }
}

/// Fails if an update of a nested stack would change any of the root stack's files. Nested stacks
/// share those files, so the change would also affect other resources.
fn check_files(files: &[Text], export: &Value) -> Result<(), ApiError> {
    let differs = |file: &&Text| {
        let stored = export["files"][&file.name].as_str();
        stored.is_some_and(|stored| stored.as_bytes() != file.data)
    };
    files.iter().find(differs).map_or(Ok(()), |file| {
        let name = &file.name;
        let reason = format!("A nested stack cannot change the root stack's file {name:?}");
        Err(unsupported(&reason))
    })
}

/// Returns the fields that differ between `current` and `wanted`, for each resource of a resource
/// group.
///
/// Unchanged fields must not be submitted. The stored definition may compute such a field from
/// another resource, and the submitted value would overwrite that reference.
fn changed_members(current: &Value, wanted: &Value) -> Result<JsonObject, ApiError> {
    let (current, wanted) = (entries(current), entries(wanted));
    if current.len() != wanted.len() || wanted.keys().any(|name| !current.contains_key(name)) {
        return Err(unsupported(
            "An update of a group's nested stack cannot add or remove members",
        ));
    }
    let mut changes = JsonObject::new();
    for (name, member) in &wanted {
        if !member["type"].is_string() {
            let text = format!("resources.{name}: the type is missing");
            return Err(ApiError::bad_request(text));
        }
        let mut change = differences(&current[name], member);
        if change.contains_key("properties") {
            let changed = differences(&current[name]["properties"], &member["properties"]);
            change["properties"] = changed.into();
        }
        let is_known = |key: &&String| ["type", "properties", "metadata"].contains(&key.as_str());
        if let Some(key) = change.keys().find(|key| !is_known(key)) {
            return Err(unsupported(&format!("Member {name} cannot set {key:?}")));
        }
        if json!(change).to_string().contains(MASK) {
            return Err(ApiError::bad_request(format!(
                "resources.{name}: a changed value contains {MASK}, the placeholder for a hidden \
                 value; specify the actual value"
            )));
        }
        if !change.is_empty() {
            changes.insert(name.clone(), change.into());
        }
    }
    Ok(changes)
}

fn entries(value: &Value) -> JsonObject {
    value.as_object().cloned().unwrap_or_default()
}

/// Returns the entries of the map `wanted` that differ from `current`. A removed entry is null.
fn differences(current: &Value, wanted: &Value) -> JsonObject {
    let keys = entries(current).into_iter().chain(entries(wanted));
    keys.filter(|(key, _)| current[key] != wanted[key])
        .map(|(key, _)| (key.clone(), wanted[key].clone()))
        .collect()
}
