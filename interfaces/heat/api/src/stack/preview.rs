//! Handlers that preview a create or update without applying it.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::v1::{self, preview_item::Item};
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{
    change::stack_name,
    into_object,
    show::render_details,
    submission::{Submission, SubmitMode},
};
use crate::{
    call::{ApiResult, Call, JsonObject, json_response, wrapped_response},
    failure::ApiError,
    formatting::non_empty_or,
    nested::HeatStack,
};

/// The id that Heat reports for a stack that does not exist yet.
const NO_ID: &str = "None";
/// The categories in the response to an update preview.
const CHANGE_CATEGORIES: [&str; 5] = ["unchanged", "updated", "replaced", "added", "deleted"];

/// The planned resources of a root stack and its nested stacks.
struct Preview {
    resources: Vec<v1::PreviewResource>,
    /// For each resource type, an object that maps the type's attribute names to null. A preview
    /// has no attribute values.
    attributes: BTreeMap<String, JsonObject>,
}

/// Handles `POST /stacks/preview`.
pub(crate) async fn create(call: Call) -> ApiResult {
    let body = call.body()?;
    let name = stack_name(&body)?;
    let submission = Submission::from_body(&call, body, &name, SubmitMode::Create)?;
    let options = submission.header.options;
    let tags = submission.header.tags.clone().unwrap_or_default().tags;
    let (summary, preview) = fetch_preview(&call, submission).await?;
    let stack = v1::Stack {
        description: summary.description,
        parameters: summary.parameters,
        name,
        namespace: call.project.clone(),
        options,
        tags,
        action: "create".to_owned(),
        action_status: "complete".to_owned(),
        ..Default::default()
    };
    let mut stack = HeatStack::new(call.uids, stack);
    NO_ID.clone_into(&mut stack.uid);
    let mut rendered = render_details(&call, &stack, "");
    let resources = render_level(&call, &stack, "", &preview);
    rendered.insert("resources".to_owned(), resources.into());
    wrapped_response("stack", rendered)
}

/// Renders the resources directly below `path`. Each nested stack becomes a nested array.
fn render_level(call: &Call, root: &HeatStack, path: &str, preview: &Preview) -> Vec<Value> {
    let direct = preview.resources.iter().filter(|resource| {
        let direct = resource.name.strip_prefix(path);
        direct.is_some_and(|direct| !direct.contains('/'))
    });
    let rendered = direct.map(|resource| {
        if resource.nests {
            render_level(call, root, &format!("{}/", resource.name), preview).into()
        } else {
            render_resource(call, root, resource, preview).into()
        }
    });
    rendered.collect()
}

/// Handles `PUT /stacks/{stack}/{id}/preview`.
pub(crate) async fn replace(call: Call) -> ApiResult {
    update(call, SubmitMode::Replace).await
}

/// Handles `PATCH /stacks/{stack}/{id}/preview`.
pub(crate) async fn patch(call: Call) -> ApiResult {
    update(call, SubmitMode::Patch).await
}

async fn update(call: Call, mode: SubmitMode) -> ApiResult {
    let stack = call.root_stack().await?;
    let submission = Submission::from_body(&call, call.body()?, &stack.name, mode)?;
    let with_nested = call.bool_param("show_nested")?;
    let mut changes: JsonObject = CHANGE_CATEGORIES
        .iter()
        .map(|list| ((*list).to_owned(), json!([])))
        .collect();
    let (_, preview) = fetch_preview(&call, submission).await?;
    let names = preview.resources.iter();
    let parents: BTreeSet<&str> = names
        .filter_map(|it| Some(it.name.rsplit_once('/')?.0))
        .collect();
    let visible = preview
        .resources
        .iter()
        .filter(|resource| with_nested || !resource.name.contains('/'));
    for resource in visible {
        let list = match &*resource.action {
            // Whether this resource is replaced depends on a value that is not known yet. Heat has
            // no "maybe" category and assumes that unknown values change, so report a replacement.
            _ if resource.may_be_replaced => "replaced",
            // The template changes a nested stack into an ordinary resource of the same name.
            // Anneal plans this as deletes and a create, but Heat clients expect a replacement.
            "create" if !resource.nests && parents.contains(&*resource.name) => "replaced",
            "create" => "added",
            "update" | "take_back" => "updated",
            "replace" => "replaced",
            "delete" => "deleted",
            _ => "unchanged",
        };
        if let Some(Value::Array(list)) = changes.get_mut(list) {
            list.push(render_resource(&call, &stack, resource, &preview).into());
        }
    }
    Ok(json_response(
        StatusCode::OK,
        &json!({ "resource_changes": changes }),
    ))
}

async fn fetch_preview(
    call: &Call,
    mut submission: Submission,
) -> Result<(v1::PreviewSummary, Preview), ApiError> {
    submission.header.in_full = true;
    let name = submission.header.name.clone();
    let failure = ApiError::for_stack(&name);
    let items = call.member.stacks().preview(submission.chunks()).await;
    let mut items = items.map_err(&failure)?.into_inner();
    let (mut summary, mut resources) = (v1::PreviewSummary::default(), Vec::new());
    while let Some(item) = items.message().await.map_err(&failure)? {
        match item.item {
            Some(Item::Resource(resource)) => resources.push(resource),
            Some(Item::Summary(found)) => summary = found,
            Some(Item::Document(_)) | None => {}
        }
    }
    let types: BTreeSet<String> = resources.iter().map(|it| it.r#type.clone()).collect();
    let mut attributes = BTreeMap::new();
    for name in types.into_iter().filter(|name| !name.is_empty()) {
        let of_type = null_attributes(call, &name).await;
        attributes.insert(name, of_type.unwrap_or_default());
    }
    Ok((
        summary,
        Preview {
            resources,
            attributes,
        },
    ))
}

/// Returns an object that maps each attribute name of a resource type to null, for use in a
/// preview. Returns `None` if the type's schema is unavailable.
async fn null_attributes(call: &Call, type_name: &str) -> Option<JsonObject> {
    let request = v1::ProvidersRequest {
        r#type: type_name.to_owned(),
        ..Default::default()
    };
    let reply = call.member.cluster().providers(request).await.ok()?;
    let mut types = reply.into_inner().types.into_iter();
    let found = types.find(|entry| entry.r#type == type_name)?;
    let schema: Value = serde_json::from_str(&found.schema_json).ok()?;
    let attributes = schema["attributes"].as_array()?.iter();
    let names = attributes.filter_map(|attribute| attribute["name"].as_str());
    let names = names.filter(|name| *name != "show");
    Some(names.map(|name| (name.to_owned(), Value::Null)).collect())
}

/// Renders a previewed resource.
fn render_resource(
    call: &Call,
    root: &HeatStack,
    resource: &v1::PreviewResource,
    preview: &Preview,
) -> JsonObject {
    let mut stack = root.containing_stack(call.uids, &resource.name);
    let mut stack_name = stack.name.clone();
    let parent = resource.name.rsplit_once('/').map(|(parent, _)| parent);
    if root.uid == NO_ID {
        NO_ID.clone_into(&mut stack.uid);
        // Build the nested stack's name without the usual unique suffix, because the stack does not
        // exist yet.
        if let Some(parent) = parent {
            stack_name = format!("{}-{}", root.name, parent.replace('/', "-"));
        }
    }
    let name = stack
        .relative_name(&resource.name)
        .unwrap_or(&resource.name);
    let requires = |other: &&v1::PreviewResource| other.requires.contains(&resource.name);
    let dependents = preview.resources.iter().filter(requires);
    let required_by = stack.required_by(name, dependents.map(|other| &other.name));
    let properties = serde_json::from_str(&resource.values_json);
    let properties = properties.unwrap_or_else(|_| json!({}));
    let stack_identity = json!({
        "tenant": stack.namespace,
        "stack_name": stack_name,
        "stack_id": stack.uid,
        "path": "",
    });
    let mut resource_identity = stack_identity.clone();
    resource_identity["path"] = format!("/resources/{name}").into();
    let mut rendered = into_object(json!({
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": "",
        "resource_type": non_empty_or(&resource.declared_type, &resource.r#type),
        "resource_action": "INIT",
        "resource_status": "COMPLETE",
        "resource_status_reason": "",
        "creation_time": null,
        "updated_time": null,
        "required_by": required_by,
        "description": resource.description,
        "properties": properties,
        "attributes": preview.attributes.get(&resource.r#type).cloned().unwrap_or_default(),
        "metadata": {},
        "stack_name": stack_name,
        "stack_identity": stack_identity,
        "resource_identity": resource_identity,
    }));
    if let Some(parent) = parent.and_then(|path| path.rsplit('/').next()) {
        rendered.insert("parent_resource".to_owned(), parent.into());
    }
    rendered
}
