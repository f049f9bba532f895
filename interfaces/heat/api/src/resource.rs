//! Handlers for the resources of a stack.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    address::link,
    advice,
    call::{
        ApiResult, Call, JsonObject, empty_response, encode_segment, parse_bool, wrapped_response,
    },
    failure::ApiError,
    formatting::{
        format_time, is_retrying, non_empty_or, resource_reason, resource_state, retry_reason,
    },
    nested::HeatStack,
    software,
    stack::into_object,
};

/// Query parameters that filter a resource list.
const FILTERS: [&str; 6] = [
    "name",
    "type",
    "status",
    "action",
    "id",
    "physical_resource_id",
];
/// The other query parameters that a resource list accepts.
const OTHER_PARAMS: [&str; 4] = ["nested_depth", "with_detail", "limit", "marker"];
/// Number of hexadecimal digits that make the name of a scaling group's member unique.
const MEMBER_SUFFIX_LENGTH: usize = 8;
/// Maximum `nested_depth`, also used when the client requests all levels.
pub(crate) const MAX_NESTED_DEPTH: usize = 32;

/// Handles `GET /stacks/{stack}/{id}/resources`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let is_known = |name: &&str| FILTERS.contains(name) || OTHER_PARAMS.contains(name);
    if let Some(unknown) = call.query_keys().find(|name| !is_known(name)) {
        let text = format!("Invalid filter parameters {unknown}");
        return Err(ApiError::bad_request(text));
    }
    let depth = call.nested_depth()?;
    let with_detail = call.bool_param("with_detail")?;
    let mut pending = vec![(call.stack().await?, depth)];
    let mut resources = Vec::new();
    while let Some((stack, depth)) = pending.pop() {
        for resource in call.list_children(&stack, false).await? {
            if resource.nests && depth > 0 {
                pending.push((stack.child(call.uids, &resource), depth - 1));
            }
            let mut rendered = render_resource(&call, &stack, &resource);
            if !matches_filters(&call, &stack, &resource, &rendered) {
                continue;
            }
            if with_detail {
                let attributes = shown_attributes(own_attributes(&resource));
                rendered.insert("attributes".to_owned(), attributes.into());
            }
            resources.push(Value::from(rendered));
        }
    }
    wrapped_response("resources", resources)
}

impl Call {
    /// Parses the `nested_depth` query parameter.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is neither a number nor a boolean.
    pub(crate) fn nested_depth(&self) -> Result<usize, ApiError> {
        // Heat also accepts a boolean for `nested_depth`, where `true` means all levels. `1` and
        // `0` are read as numbers.
        match self
            .query("nested_depth")
            .and_then(|text| parse_bool(text).filter(|_| text.len() > 1))
        {
            Some(true) => Ok(MAX_NESTED_DEPTH),
            Some(false) => Ok(0),
            None => Ok(self
                .usize_param("nested_depth")?
                .unwrap_or(0)
                .min(MAX_NESTED_DEPTH)),
        }
    }
}

/// Returns a resource's attributes as a JSON object.
fn own_attributes(resource: &v1::Resource) -> JsonObject {
    let attributes = resource.attributes.iter().map(|attribute| {
        let value = serde_json::from_str(&attribute.json).unwrap_or(Value::Null);
        (attribute.name.clone(), value)
    });
    attributes.collect()
}

/// Returns what Heat reports as a resource's `attributes`: the fields of the cloud object, which are
/// in the attribute `show`, or else all other attributes.
fn shown_attributes(mut attributes: JsonObject) -> JsonObject {
    match attributes.shift_remove("show") {
        Some(Value::Object(fields)) => fields,
        _ => attributes,
    }
}

fn matches_filters(
    call: &Call,
    stack: &HeatStack,
    resource: &v1::Resource,
    rendered: &JsonObject,
) -> bool {
    let state = if resource.nests {
        stack.child(call.uids, resource).state
    } else {
        resource_state(resource)
    };
    FILTERS.iter().all(|filter| {
        let mut values = call.query_values(filter).peekable();
        values.peek().is_none()
            || values.any(|value| match *filter {
                "name" => rendered["resource_name"] == value,
                "type" => rendered["resource_type"] == value,
                "action" => value == state.action,
                "status" => value == state.status || value == state.label(),
                _ => rendered["physical_resource_id"] == value,
            })
    })
}

/// Handles `GET /stacks/{stack}/{id}/resources/{resource}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let stack = call.stack().await?;
    let resource = requested_resource(&call, &stack).await?;
    let mut rendered = render_resource(&call, &stack, &resource);
    let mut attributes = all_attributes(&call, &stack, &resource).await?;
    if !resource.nests {
        attributes = shown_attributes(attributes);
    }
    for name in call.query_values("with_attr") {
        if !attributes.contains_key(name) {
            let value = nested_attribute(&call, &stack, &resource, name).await?;
            attributes.insert(name.to_owned(), value);
        }
    }
    rendered.insert("attributes".to_owned(), attributes.into());
    wrapped_response("resource", rendered)
}

/// Returns a resource's attributes, including the outputs of a nested template or the aggregate
/// attributes of a group.
async fn all_attributes(
    call: &Call,
    stack: &HeatStack,
    resource: &v1::Resource,
) -> Result<JsonObject, ApiError> {
    let mut attributes = own_attributes(resource);
    if resource.nests {
        // Omit names with a dot, which are attributes of the resources inside the nested stack.
        attributes.retain(|name, _| !name.contains('.'));
        let nested = call.load_details(stack.child(call.uids, resource)).await?;
        attributes.extend(nested.outputs.iter().map(|output| {
            let value = serde_json::from_str(&output.json).unwrap_or(Value::Null);
            (output.name.clone(), value)
        }));
    }
    Ok(attributes)
}

/// Resolves an attribute path into a nested stack, such as `resource.1.output`. Returns null if the
/// attribute does not exist.
async fn nested_attribute(
    call: &Call,
    stack: &HeatStack,
    resource: &v1::Resource,
    attribute_path: &str,
) -> Result<Value, ApiError> {
    let (mut stack, mut resource, mut attribute_path) =
        (stack.clone(), resource.clone(), attribute_path);
    while let Some(rest) = attribute_path.strip_prefix("resource.") {
        let Some((member, attribute)) = rest.split_once('.').filter(|_| resource.nests) else {
            return Ok(Value::Null);
        };
        stack = stack.child(call.uids, &resource);
        resource = match fetch_resource(call, &stack, member).await {
            Err(missing) if missing.status == StatusCode::NOT_FOUND => return Ok(Value::Null),
            found => found?,
        };
        attribute_path = attribute;
    }
    let mut attributes = all_attributes(call, &stack, &resource).await?;
    Ok(attributes.remove(attribute_path).unwrap_or_default())
}

/// Fetches the resource named in the request path.
///
/// # Errors
///
/// Returns an error if the resource does not exist.
pub(crate) async fn requested_resource(
    call: &Call,
    stack: &HeatStack,
) -> Result<v1::Resource, ApiError> {
    fetch_resource(call, stack, call.path_param("resource")).await
}

async fn fetch_resource(
    call: &Call,
    stack: &HeatStack,
    local_name: &str,
) -> Result<v1::Resource, ApiError> {
    let name = format!("{}{local_name}", stack.path);
    let request = v1::ResourceRef {
        stack: Some(stack.reference()),
        name: name.clone(),
        // Fetch the resource's properties only if the request shows a single event. No other
        // response includes them.
        properties: !call.path_param("event").is_empty(),
        desired: false,
    };
    let found = match call.member.resources().show(request).await {
        // The reply is complete for an ordinary resource. For a nested stack, the declared type and
        // the overall status are missing, so continue below and take both from the parent's
        // resource list.
        Ok(resource) if resource.get_ref().r#type != NESTED_TYPE => {
            return Ok(resource.into_inner());
        }
        Ok(resource) => Some(resource.into_inner()),
        Err(status) if status.code() == tonic::Code::NotFound => None,
        Err(status) => return Err(status.into()),
    };
    let children = call.list_children(stack, true).await?;
    let listed = children.into_iter().find(|resource| resource.name == name);
    let listed = listed.ok_or_else(|| ApiError::resource_not_found(&stack.name, local_name))?;
    Ok(match found {
        None => listed,
        Some(found) => v1::Resource {
            r#type: listed.r#type,
            nests: listed.nests,
            generation: listed.generation,
            last_action: listed.last_action,
            last_action_status: listed.last_action_status,
            failed: listed.failed,
            failure: listed.failure,
            failure_detail: listed.failure_detail,
            ..found
        },
    })
}

/// Returns the resource that the request identifies by name or by physical id. A member of a scaling
/// group can also be identified by the number in its name.
async fn find_resource(call: &Call, stack: &HeatStack) -> Result<v1::Resource, ApiError> {
    let missing = match requested_resource(call, stack).await {
        Err(missing) if missing.status == StatusCode::NOT_FOUND => missing,
        found => return found,
    };
    let id = call.path_param("resource");
    let children = call.list_children(stack, true).await?;
    let has_id = |resource: &v1::Resource| {
        if resource.nests {
            stack.child(call.uids, resource).uid == id
        } else {
            resource.physical_id == id
        }
    };
    let has_number = |resource: &v1::Resource| {
        let parts = stack
            .relative_name(&resource.name)
            .and_then(|it| it.split_once('-'));
        parts.is_some_and(|(number, suffix)| {
            stack.is_nested()
                && number == id
                && number.parse::<u64>().is_ok()
                && suffix.len() == MEMBER_SUFFIX_LENGTH
                && suffix.bytes().all(|digit| digit.is_ascii_hexdigit())
        })
    };
    let found = children.into_iter().find(|it| has_id(it) || has_number(it));
    found.ok_or(missing)
}

/// Type of the placeholder resource for a nested stack.
///
/// The cluster merges a nested stack's resources into the root stack. The placeholder is added only
/// if the template references the nested stack itself.
const NESTED_TYPE: &str = "Anneal::Nested";

/// Handles `PATCH /stacks/{stack}/{id}/resources/{resource}`, which marks a resource as unhealthy
/// or healthy. Marking a create with an unknown outcome as unhealthy gives up on its object.
pub(crate) async fn mark_health(call: Call) -> ApiResult {
    let body = call.body()?;
    let unhealthy = body.get("mark_unhealthy");
    let unhealthy =
        unhealthy.and_then(|flag| flag.as_bool().or_else(|| parse_bool(flag.as_str()?)));
    let unhealthy = unhealthy.ok_or_else(|| {
        ApiError::bad_request(
            "mark_unhealthy: expected true or false; other fields cannot be updated",
        )
    })?;
    let stack = call.live_stack().await?;
    let reason = body.get("resource_status_reason").and_then(Value::as_str);
    let resource = find_resource(&call, &stack).await?;
    if let Some(instance) = unresolved_create(&resource).filter(|_| unhealthy) {
        let request = v1::ResolveRequest {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: stack.namespace.clone(),
            stack: stack.root_name.clone(),
            name: resource.name,
            verdict: Some(v1::resolve_request::Verdict::Absent(true)),
            instance,
            tainted: None,
            allows_equal_id: false,
        };
        let result = call.member.resources().resolve(request).await;
        result.map_err(ApiError::for_stack(&stack.name))?;
        return empty_response(StatusCode::OK);
    }
    let request = v1::MarkHealthRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        stack: stack.root_name.clone(),
        name: resource.name,
        unhealthy,
        reason: reason.unwrap_or_default().to_owned(),
        with_next_change: true,
    };
    let result = call.member.resources().mark_health(request).await;
    result.map_err(ApiError::for_stack(&stack.name))?;
    empty_response(StatusCode::OK)
}

/// Returns the instance of `resource` whose create waits for someone to state its outcome. An
/// instance with a physical id does not count, because its object must be deleted, not forgotten.
fn unresolved_create(resource: &v1::Resource) -> Option<u64> {
    let deposed = resource.deposed.iter();
    let mut instances = deposed
        .map(|old| (old.instance, &old.physical_id, &old.reason_details))
        .chain([(
            resource.instance,
            &resource.physical_id,
            &resource.reason_details,
        )]);
    let is_on_hold =
        |reason: &v1::CodedMessage| matches!(&*reason.code, "on_hold" | "resolve_required");
    let found = instances.find(|(_, id, reasons)| id.is_empty() && reasons.iter().any(is_on_hold));
    found.map(|(instance, ..)| instance)
}

/// Renders a resource in the format of Heat's resource list.
fn render_resource(call: &Call, stack: &HeatStack, resource: &v1::Resource) -> JsonObject {
    let nested = resource.nests.then(|| stack.child(call.uids, resource));
    let state = match &nested {
        Some(nested) => nested.state.clone(),
        None => resource_state(resource),
    };
    let reason = match state.has_failed() {
        true => resource_reason(&stack.path, resource),
        false if is_retrying(resource) => retry_reason(&resource.failure),
        false if state.action == "INIT" => String::new(),
        // A user marked the resource as healthy. Despite its name, `failure` then holds the reason
        // that the user gave.
        false if state.action == "CHECK" && !resource.failure.is_empty() => {
            resource.failure.clone()
        }
        false => "state changed".to_owned(),
    };
    let name = stack
        .relative_name(&resource.name)
        .unwrap_or(&resource.name);
    let required_by = stack.required_by(name, resource.required_by.iter());
    let address = call.stack_url(stack);
    let self_url = format!("{address}/resources/{}", encode_segment(name));
    let mut links = vec![link("self", &self_url), link("stack", &address)];
    links.extend(
        nested
            .as_ref()
            .map(|nested| link("nested", &call.stack_url(nested))),
    );
    let physical_id = match &nested {
        Some(nested) => nested.uid.clone(),
        None => software::physical_id(call.uids, stack, resource),
    };
    let created_ms = match resource.created_ms {
        0 if resource.nests => stack.created_ms,
        created_ms => created_ms,
    };
    let mut rendered = into_object(json!({
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": physical_id,
        "resource_type": non_empty_or(&resource.declared_type, &resource.r#type),
        "resource_status": state.label(),
        "resource_status_reason": advice::for_heat(&reason),
        "creation_time": format_time(created_ms),
        "updated_time": format_time(resource.updated_ms.max(created_ms)),
        "required_by": required_by,
        "description": resource.description,
        "links": links,
    }));
    if let Some(parent) = stack.path.strip_suffix('/') {
        let parent = parent.rsplit('/').next().unwrap_or_default();
        rendered.insert("parent_resource".to_owned(), parent.into());
    }
    rendered
}
