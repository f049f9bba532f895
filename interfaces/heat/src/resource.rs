//! The resources of a stack.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    address::link,
    call::{Answer, Call, Object, done, encode, found, truth},
    failure::Failure,
    nested::Stack,
    software,
    stack::show::object,
    words::{of_resource, or, resource_reason, time},
};

/// What a list can be narrowed down by.
const FILTERS: [&str; 6] = [
    "name",
    "type",
    "status",
    "action",
    "id",
    "physical_resource_id",
];
/// What else its query may say.
const SETTINGS: [&str; 4] = ["nested_depth", "with_detail", "limit", "marker"];
/// As deep as anybody means by a word such as `all`.
pub(crate) const DEEPEST: usize = 32;

/// `GET S/resources`.
pub(crate) async fn list(call: Call) -> Answer {
    let known = |name: &&str| FILTERS.contains(name) || SETTINGS.contains(name);
    if let Some(unknown) = call.asked().find(|name| !known(name)) {
        let text = format!("Invalid filter parameters {unknown}");
        return Err(Failure::bad_request(text));
    }
    let depth = call.depth()?;
    let with_detail = call.flag("with_detail")?;
    let mut open = vec![(call.stack().await?, depth)];
    let mut resources = Vec::new();
    while let Some((stack, depth)) = open.pop() {
        for resource in call.level(&stack, false).await? {
            if resource.nests && depth > 0 {
                open.push((stack.below(call.uids, &resource), depth - 1));
            }
            let mut shown = shown(&call, &stack, &resource);
            if !is_wanted(&call, &stack, &resource, &shown) {
                continue;
            }
            if with_detail {
                shown.insert("attributes".to_owned(), attributes(&resource).into());
            }
            resources.push(Value::from(shown));
        }
    }
    found("resources", resources)
}

impl Call {
    /// How many levels of nested stacks are asked for.
    ///
    /// # Errors
    /// It is no number.
    pub(crate) fn depth(&self) -> Result<usize, Failure> {
        // Heat takes a yes for all levels.
        match self
            .query("nested_depth")
            .and_then(|text| truth(text).filter(|_| text.len() > 1))
        {
            Some(true) => Ok(DEEPEST),
            Some(false) => Ok(0),
            None => Ok(self.number("nested_depth")?.unwrap_or(0).min(DEEPEST)),
        }
    }
}

/// What a resource tells of itself.
fn attributes(resource: &v1::Resource) -> Object {
    let attributes = resource.attributes.iter().map(|attribute| {
        let value = serde_json::from_str(&attribute.json).unwrap_or(Value::Null);
        (attribute.name.clone(), value)
    });
    attributes.collect()
}

fn is_wanted(call: &Call, stack: &Stack, resource: &v1::Resource, shown: &Object) -> bool {
    let state = match resource.nests {
        true => stack.below(call.uids, resource).state,
        false => of_resource(resource),
    };
    FILTERS.iter().all(|filter| {
        let mut values = call.all(filter).peekable();
        values.peek().is_none()
            || values.any(|value| match *filter {
                "name" => shown["resource_name"] == value,
                "type" => shown["resource_type"] == value,
                "action" => value == state.action,
                "status" => value == state.status || value == state.text(),
                _ => shown["physical_resource_id"] == value,
            })
    })
}

/// `GET S/resources/{resource}`.
pub(crate) async fn show(call: Call) -> Answer {
    let stack = call.stack().await?;
    let resource = named(&call, &stack).await?;
    let mut shown = shown(&call, &stack, &resource);
    let mut attributes = all_attributes(&call, &stack, &resource).await?;
    for name in call.all("with_attr") {
        if !attributes.contains_key(name) {
            let value = further_in(&call, &stack, &resource, name).await?;
            attributes.insert(name.to_owned(), value);
        }
    }
    shown.insert("attributes".to_owned(), attributes.into());
    found("resource", shown)
}

/// What a resource tells of itself; a nested template its outputs too, and a group what it has as a whole.
async fn all_attributes(
    call: &Call,
    stack: &Stack,
    resource: &v1::Resource,
) -> Result<Object, Failure> {
    let mut attributes = attributes(resource);
    if resource.nests {
        // These were asked of something further in.
        attributes.retain(|name, _| !name.contains('.'));
        let inside = call.with_inside(stack.below(call.uids, resource)).await?;
        attributes.extend(inside.outputs.iter().map(|output| {
            let value = serde_json::from_str(&output.json).unwrap_or(Value::Null);
            (output.name.clone(), value)
        }));
    }
    Ok(attributes)
}

/// An attribute of a resource in a nested one: `resource.1.output`. Null: there is none.
async fn further_in(
    call: &Call,
    stack: &Stack,
    resource: &v1::Resource,
    asked: &str,
) -> Result<Value, Failure> {
    let (mut stack, mut resource, mut asked) = (stack.clone(), resource.clone(), asked);
    while let Some(further) = asked.strip_prefix("resource.") {
        let Some((member, attribute)) = further.split_once('.').filter(|_| resource.nests) else {
            return Ok(Value::Null);
        };
        stack = stack.below(call.uids, &resource);
        resource = match called(call, &stack, member).await {
            Err(missing) if missing.status == StatusCode::NOT_FOUND => return Ok(Value::Null),
            found => found?,
        };
        asked = attribute;
    }
    let mut attributes = all_attributes(call, &stack, &resource).await?;
    Ok(attributes.remove(asked).unwrap_or_default())
}

/// The resource of the path.
///
/// # Errors
/// There is none.
pub(crate) async fn named(call: &Call, stack: &Stack) -> Result<v1::Resource, Failure> {
    called(call, stack, call.name("resource")).await
}

async fn called(call: &Call, stack: &Stack, own: &str) -> Result<v1::Resource, Failure> {
    let name = format!("{}{own}", stack.path);
    let request = v1::ResourceRef {
        stack: Some(stack.reference()),
        name: name.clone(),
        // An event tells them.
        properties: !call.name("event").is_empty(),
        desired: false,
    };
    let found = match call.member.resources().show(request).await {
        // How it stands for others, only a list tells.
        Ok(resource) if resource.get_ref().r#type != NESTED => return Ok(resource.into_inner()),
        Ok(resource) => Some(resource.into_inner()),
        Err(status) if status.code() == tonic::Code::NotFound => None,
        Err(status) => return Err(status.into()),
    };
    let level = call.level(stack, true).await?;
    let listed = level.into_iter().find(|resource| resource.name == name);
    let listed = listed.ok_or_else(|| Failure::no_resource(&stack.name, own))?;
    Ok(match found {
        None => listed,
        Some(found) => v1::Resource {
            r#type: listed.r#type,
            nests: listed.nests,
            last_action: listed.last_action,
            last_action_status: listed.last_action_status,
            failed: listed.failed,
            failure: listed.failure,
            failure_detail: listed.failure_detail,
            ..found
        },
    })
}

/// The name in the cluster of the resource that the path names, or whose object it names by its id.
async fn held(call: &Call, stack: &Stack) -> Result<String, Failure> {
    let missing = match named(call, stack).await {
        Err(missing) if missing.status == StatusCode::NOT_FOUND => missing,
        found => return found.map(|resource| resource.name),
    };
    let id = call.name("resource");
    let level = call.level(stack, true).await?;
    let found = level.into_iter().find(|resource| match resource.nests {
        true => stack.below(call.uids, resource).uid == id,
        false => resource.physical_id == id,
    });
    found.map(|resource| resource.name).ok_or(missing)
}

/// What stands for others, if something refers to it.
const NESTED: &str = "Anneal::Nested";

/// `PATCH S/resources/{resource}`: somebody says that it is not well, or well after all.
pub(crate) async fn mark(call: Call) -> Answer {
    let body = call.body()?;
    let unhealthy = body.get("mark_unhealthy");
    let unhealthy = unhealthy.and_then(|flag| flag.as_bool().or_else(|| truth(flag.as_str()?)));
    let unhealthy = unhealthy.ok_or_else(|| {
        Failure::bad_request("mark_unhealthy: expected true or false; nothing else can be changed")
    })?;
    let stack = call.living_stack().await?;
    let reason = body.get("resource_status_reason").and_then(Value::as_str);
    let request = v1::MarkHealthRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        stack: stack.whole_name.clone(),
        name: held(&call, &stack).await?,
        unhealthy,
        reason: reason.unwrap_or_default().to_owned(),
        with_next_change: true,
    };
    let marked = call.member.resources().mark_health(request).await;
    marked.map_err(Failure::of_stack(&stack.name))?;
    done(StatusCode::OK)
}

/// A resource as lists have it.
fn shown(call: &Call, stack: &Stack, resource: &v1::Resource) -> Object {
    let nested = resource.nests.then(|| stack.below(call.uids, resource));
    let state = match &nested {
        Some(nested) => nested.state.clone(),
        None => of_resource(resource),
    };
    let reason = match state.has_failed() {
        true => resource_reason(&stack.path, resource),
        false if state.action == "INIT" => String::new(),
        // Somebody has said so.
        false if state.action == "CHECK" && !resource.failure.is_empty() => {
            resource.failure.clone()
        }
        false => "state changed".to_owned(),
    };
    let name = stack.own_name(&resource.name).unwrap_or(&resource.name);
    let required_by = resource.required_by.iter();
    let required_by: Vec<&str> = required_by
        .filter_map(|name| stack.own_name(name))
        .collect();
    let address = call.address(stack);
    let own = format!("{address}/resources/{}", encode(name));
    let mut links = vec![link("self", &own), link("stack", &address)];
    links.extend(
        nested
            .as_ref()
            .map(|nested| link("nested", &call.address(nested))),
    );
    let physical_id = match &nested {
        Some(nested) => nested.uid.clone(),
        None => software::physical_id(call.uids, stack, resource),
    };
    let created_ms = match resource.created_ms {
        0 if resource.nests => stack.created_ms,
        created_ms => created_ms,
    };
    let mut shown = object(json!({
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": physical_id,
        "resource_type": or(&resource.declared_type, &resource.r#type),
        "resource_status": state.text(),
        "resource_status_reason": reason,
        "creation_time": time(created_ms),
        "updated_time": time(resource.updated_ms.max(created_ms)),
        "required_by": required_by,
        "description": resource.description,
        "links": links,
    }));
    if let Some(around) = stack.path.strip_suffix('/') {
        let around = around.rsplit('/').next().unwrap_or_default();
        shown.insert("parent_resource".to_owned(), around.into());
    }
    shown
}
