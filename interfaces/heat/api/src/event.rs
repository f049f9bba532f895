//! Handlers for stack and resource events. Heat clients poll these events to follow a change.

mod deleted;
mod fan_out;
mod nested;
mod read;
mod translate;

use std::collections::BTreeMap;

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use self::{
    read::Lookback,
    translate::{BASE_SLOT, HeatEvent, SLOTS_PER_EVENT, with_slot},
};
use crate::{
    address::link,
    advice,
    call::{ApiResult, Call, JsonObject, encode_segment, wrapped_response},
    failure::ApiError,
    formatting::{HeatState, format_time, non_empty_or, stack_reason},
    nested::HeatStack,
    resource,
    stack::into_object,
    uid,
};

/// Query parameters that filter an event list.
const FILTERS: [&str; 6] = [
    "resource_type",
    "resource_status",
    "resource_action",
    "resource_name",
    "physical_resource_id",
    "name",
];

/// The resource type reported for a stack's own events.
const STACK_TYPE: &str = "OS::Heat::Stack";

/// Selects the events to list.
enum EventScope {
    All,
    /// The events of a single resource, identified by its full path.
    Resource(String),
    /// The events of a resource that expands to a nested stack.
    NestedStack(String),
    /// The events of the stack itself, which use the stack's name as their resource name.
    Stack,
}

impl EventScope {
    fn for_resource(resource: &v1::Resource) -> Self {
        if resource.nests {
            Self::NestedStack(resource.name.clone())
        } else {
            Self::Resource(resource.name.clone())
        }
    }
}

/// Handles `GET /stacks/{stack}/{id}/events` and `GET
/// /stacks/{stack}/{id}/resources/{resource}/events`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let stack = call.stack().await?;
    let resource = call.path_param("resource");
    let scope = match resource {
        "" => EventScope::All,
        _ => resolve_scope(&call, &stack, resource).await?.0,
    };
    let depth = call.nested_depth()?;
    let ascending = call.is_ascending()?;
    let marker = match call.query("marker") {
        None => None,
        Some(id) => Some(call.uids.decode(id).ok_or_else(|| event_not_found(id))?),
    };
    let limit = call.usize_param("limit")?.filter(|limit| *limit > 0);
    let types = resource_types(&call, &stack, depth).await?;
    let is_selected = |event: &HeatEvent| {
        let is_after = marker.is_none_or(|marker| {
            if ascending {
                event.position > marker
            } else {
                event.position < marker
            }
        });
        is_after && matches_filters(&call, &stack, &types, event)
    };
    let lookback = match (ascending, marker, limit) {
        (true, Some(marker), _) => Some(Lookback::To(marker)),
        (false, _, Some(limit)) => Some(Lookback::Count(limit, marker, &is_selected)),
        _ => None,
    };
    let mut events = load_events(&call, &stack, &scope, depth, lookback).await?;
    if !ascending {
        events.reverse();
    }
    events.retain(is_selected);
    events.truncate(limit.unwrap_or(usize::MAX));
    if events.is_empty() && !resource.is_empty() && marker.is_none() {
        let text = format!("No events found for resource {resource}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, "HTTPNotFound", text));
    }
    let with_root = call.query("nested_depth").is_some();
    let rendered = events.iter().map(|event| {
        let mut rendered = render_event(
            &call,
            &stack.containing_stack(call.uids, &event.event.resource),
            event,
        );
        if let (true, Some(Value::Array(links))) = (with_root, rendered.get_mut("links")) {
            links.push(link("root_stack", &call.stack_url(&stack)));
        }
        Value::from(rendered)
    });
    wrapped_response("events", rendered.collect::<Vec<Value>>())
}

/// Determines which events to list for the resource `name`. Also returns the resource, unless it
/// has been deleted.
async fn resolve_scope(
    call: &Call,
    stack: &HeatStack,
    name: &str,
) -> Result<(EventScope, Option<v1::Resource>), ApiError> {
    let not_found = if stack.deleted_ms > 0 {
        None
    } else {
        match resource::requested_resource(call, stack).await {
            Ok(resource) => return Ok((EventScope::for_resource(&resource), Some(resource))),
            Err(not_found) => Some(not_found),
        }
    };
    match not_found {
        Some(failure) if failure.status == StatusCode::NOT_FOUND && name == stack.name => {
            Ok((EventScope::Stack, None))
        }
        Some(failure) if failure.status != StatusCode::NOT_FOUND => Err(failure),
        _ => Ok((
            EventScope::NestedStack(format!("{}{name}", stack.path)),
            None,
        )),
    }
}

/// Loads the events in `scope`, oldest first. `lookback` specifies how much history the caller
/// needs. More history may be loaded, because converting an event to Heat's format can depend on
/// earlier events.
async fn load_events(
    call: &Call,
    stack: &HeatStack,
    scope: &EventScope,
    depth: usize,
    lookback: Option<Lookback<'_>>,
) -> Result<Vec<HeatEvent>, ApiError> {
    let is_live_root_stack =
        matches!(scope, EventScope::All) && !stack.is_nested() && stack.deleted_ms == 0;
    if let Some(lookback) = lookback.filter(|_| is_live_root_stack)
        && let Some(newest) = read::fetch_recent(call, stack, lookback).await?
    {
        return nested::add_nested_events(call, stack, scope, depth, newest).await;
    }
    let resource = match scope {
        EventScope::Resource(name) => name,
        EventScope::All | EventScope::NestedStack(_) | EventScope::Stack => "",
    };
    let events = fan_out::expand_events(read::fetch_all(call, stack, resource).await?);
    if events.is_empty() && stack.deleted_ms > 0 && !stack.is_nested() {
        return Ok(vec![deletion_event(stack)]);
    }
    nested::add_nested_events(call, stack, scope, depth, events).await
}

/// Synthesizes the `DELETE_COMPLETE` event of a stack whose history has been discarded. Clients
/// wait for this event.
fn deletion_event(stack: &HeatStack) -> HeatEvent {
    let state = HeatState::new("delete", "complete");
    HeatEvent {
        position: uid::LAST_POSITION,
        reason: stack_reason(&state, ""),
        state,
        event: v1::Event {
            time_ms: stack.deleted_ms,
            ..Default::default()
        },
    }
}

/// Handles `GET /stacks/{stack}/{id}/resources/{resource}/events/{event}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let stack = call.stack().await?;
    let id = call.path_param("event");
    let position = call.uids.decode(id).ok_or_else(|| event_not_found(id))?;
    let name = call.path_param("resource");
    // A stack's own events use the stack's name as their resource name.
    let is_stack_event = name == stack.name;
    let (scope, resource) = if is_stack_event {
        (EventScope::All, None)
    } else {
        resolve_scope(&call, &stack, name).await?
    };
    let events = load_events(&call, &stack, &scope, 0, None).await?;
    let event = events.iter().find(|event| event.position == position);
    let event = event.ok_or_else(|| event_not_found(id))?;
    let mut rendered = render_event(&call, &stack, event);
    let type_name = if event.is_stack_event() {
        STACK_TYPE.to_owned()
    } else {
        resource
            .as_ref()
            .map_or_else(String::new, |found_resource| {
                non_empty_or(&found_resource.declared_type, &found_resource.r#type).to_owned()
            })
    };
    // Anneal does not store the properties that a resource had at the time of an event, so return
    // its current properties.
    let properties =
        resource.map(|found_resource| serde_json::from_str(&found_resource.properties_json));
    let properties = properties.and_then(Result::ok).unwrap_or_else(|| json!({}));
    rendered.insert("resource_type".to_owned(), type_name.into());
    rendered.insert("resource_properties".to_owned(), properties);
    wrapped_response("event", rendered)
}

fn event_not_found(id: &str) -> ApiError {
    let text = format!("The Event ({id}) could not be found.");
    ApiError::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
}

/// Returns the type of each resource by full path. The map is empty unless the request filters by
/// `resource_type`.
async fn resource_types(
    call: &Call,
    stack: &HeatStack,
    depth: usize,
) -> Result<BTreeMap<String, String>, ApiError> {
    let mut types = BTreeMap::new();
    let mut pending = vec![(stack.path.clone(), depth)];
    let filters_by_type = call.query("resource_type").is_some();
    while let Some((path, depth)) = pending.pop().filter(|_| filters_by_type) {
        for resource in call
            .try_list_children(stack, &path)
            .await?
            .unwrap_or_default()
        {
            if resource.nests && depth > 0 {
                pending.push((format!("{}/", resource.name), depth - 1));
            }
            types.insert(resource.name, resource.r#type);
        }
    }
    Ok(types)
}

fn matches_filters(
    call: &Call,
    stack: &HeatStack,
    types: &BTreeMap<String, String>,
    event: &HeatEvent,
) -> bool {
    let resource = &*event.event.resource;
    FILTERS.iter().all(|filter| {
        let mut values = call.query_values(filter).peekable();
        values.peek().is_none()
            || values.any(|value| match *filter {
                "resource_action" => value == event.state.action,
                "resource_status" => value == event.state.status || value == event.state.label(),
                "physical_resource_id" => value == event.event.physical_id,
                "resource_type" if event.is_stack_event() => value == STACK_TYPE,
                "resource_type" => types
                    .get(resource)
                    .is_some_and(|type_name| type_name == value),
                _ if event.is_stack_event() => {
                    value == stack.containing_stack(call.uids, resource).name
                }
                _ => value == resource.rsplit('/').next().unwrap_or_default(),
            })
    })
}

fn render_event(call: &Call, stack: &HeatStack, heat_event: &HeatEvent) -> JsonObject {
    let event = &heat_event.event;
    let address = call.stack_url(stack);
    let (name, physical_id) = if heat_event.is_stack_event() {
        (&*stack.name, Value::from(&*stack.uid))
    } else {
        (
            stack
                .relative_name(&event.resource)
                .unwrap_or(&event.resource),
            match event.physical_id.as_str() {
                "" => Value::Null,
                id => id.into(),
            },
        )
    };
    let id = call
        .uids
        .encode(heat_event.position.0, heat_event.position.1);
    let resource = format!("{address}/resources/{}", encode_segment(name));
    into_object(json!({
        "id": id,
        "event_time": format_time(event.time_ms),
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": physical_id,
        "resource_status": heat_event.state.label(),
        "resource_status_reason": advice::for_heat(&heat_event.reason),
        "links": [
            link("self", &format!("{resource}/events/{id}")),
            link("resource", &resource),
            link("stack", &address),
        ],
    }))
}
