//! What happened to a stack, in Heat's words. Clients follow a change by these.

mod each;
mod gone;
mod nested;
mod read;
mod told;

use std::collections::BTreeMap;

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use self::{
    read::Back,
    told::{OWN, SLOTS, Told, beside},
};
use crate::{
    address::link,
    call::{Answer, Call, Object, encode, found},
    failure::Failure,
    nested::Stack,
    resource,
    stack::show::object,
    uid,
    words::{State, or, stack_reason, time},
};

/// What a list can be narrowed down by.
const FILTERS: [&str; 6] = [
    "resource_type",
    "resource_status",
    "resource_action",
    "resource_name",
    "physical_resource_id",
    "name",
];

/// The type of a stack among resources.
const STACK: &str = "OS::Heat::Stack";

/// Whose events are asked for.
enum Of {
    All,
    /// Of one resource, by its name in the cluster.
    Resource(String),
    /// Of one that stands for others.
    Nest(String),
}

impl Of {
    fn read(resource: &v1::Resource) -> Self {
        match resource.nests {
            true => Self::Nest(resource.name.clone()),
            false => Self::Resource(resource.name.clone()),
        }
    }
}

/// `GET S/events`, `GET S/resources/{resource}/events`.
pub(crate) async fn list(call: Call) -> Answer {
    let stack = call.stack().await?;
    let resource = call.name("resource");
    let of = match resource {
        "" => Of::All,
        _ => named(&call, &stack, resource).await?.0,
    };
    let depth = call.depth()?;
    let ascending = call.ascends()?;
    let marker = match call.query("marker") {
        None => None,
        Some(id) => Some(call.uids.read(id).ok_or_else(|| no_event(id))?),
    };
    let limit = call.number("limit")?.filter(|limit| *limit > 0);
    let types = types(&call, &stack, depth).await?;
    let is_wanted = |event: &Told| {
        let is_after = marker.is_none_or(|marker| match ascending {
            true => event.place > marker,
            false => event.place < marker,
        });
        is_after && is_wanted(&call, &stack, &types, event)
    };
    let back = match (ascending, marker, limit) {
        (true, Some(marker), _) => Some(Back::To(marker)),
        (false, _, Some(limit)) => Some(Back::Count(limit, marker, &is_wanted)),
        _ => None,
    };
    let mut events = told(&call, &stack, &of, depth, back).await?;
    if !ascending {
        events.reverse();
    }
    events.retain(is_wanted);
    events.truncate(limit.unwrap_or(usize::MAX));
    if events.is_empty() && !resource.is_empty() && marker.is_none() {
        let text = format!("No events found for resource {resource}");
        return Err(Failure::new(StatusCode::NOT_FOUND, "HTTPNotFound", text));
    }
    let with_root = call.query("nested_depth").is_some();
    let shown = events.iter().map(|event| {
        let mut shown = shown(
            &call,
            &stack.around(call.uids, &event.event.resource),
            event,
        );
        if let (true, Some(Value::Array(links))) = (with_root, shown.get_mut("links")) {
            links.push(link("root_stack", &call.address(&stack)));
        }
        Value::from(shown)
    });
    found("events", shown.collect::<Vec<Value>>())
}

/// Whose events are meant by the name of a resource, which may have gone since; and the resource.
async fn named(
    call: &Call,
    stack: &Stack,
    name: &str,
) -> Result<(Of, Option<v1::Resource>), Failure> {
    let missing = match stack.deleted_ms > 0 {
        true => None,
        false => match resource::named(call, stack).await {
            Ok(resource) => return Ok((Of::read(&resource), Some(resource))),
            Err(missing) => Some(missing),
        },
    };
    match missing {
        Some(failure) if failure.status != StatusCode::NOT_FOUND => Err(failure),
        _ => Ok((Of::Nest(format!("{}{name}", stack.path)), None)),
    }
}

/// The events that are asked for, oldest first; not all that are earlier than `back` says, if later ones can be told without them.
async fn told(
    call: &Call,
    stack: &Stack,
    of: &Of,
    depth: usize,
    back: Option<Back<'_>>,
) -> Result<Vec<Told>, Failure> {
    let is_whole = matches!(of, Of::All) && !stack.is_nested() && stack.deleted_ms == 0;
    if let Some(back) = back.filter(|_| is_whole)
        && let Some(newest) = read::newest(call, stack, back).await?
    {
        return nested::told(call, stack, of, depth, newest).await;
    }
    let resource = match of {
        Of::Resource(name) => name,
        Of::All | Of::Nest(_) => "",
    };
    let events = each::told(read::all(call, stack, resource).await?);
    if events.is_empty() && stack.deleted_ms > 0 && !stack.is_nested() {
        return Ok(vec![end(stack)]);
    }
    nested::told(call, stack, of, depth, events).await
}

/// The last that is told of a stack, when the rest of its history is forgotten: programs wait for this.
fn end(stack: &Stack) -> Told {
    let state = State::new("delete", "complete");
    Told {
        place: uid::LAST,
        reason: stack_reason(&state, ""),
        state,
        event: v1::Event {
            time_ms: stack.deleted_ms,
            ..Default::default()
        },
    }
}

/// `GET S/resources/{resource}/events/{event}`.
pub(crate) async fn show(call: Call) -> Answer {
    let stack = call.stack().await?;
    let id = call.name("event");
    let place = call.uids.read(id).ok_or_else(|| no_event(id))?;
    let name = call.name("resource");
    // The events of a stack stand under its own name.
    let is_of_stack = name == stack.name;
    let (of, resource) = match is_of_stack {
        true => (Of::All, None),
        false => named(&call, &stack, name).await?,
    };
    let events = told(&call, &stack, &of, 0, None).await?;
    let event = events.iter().find(|event| event.place == place);
    let event = event.ok_or_else(|| no_event(id))?;
    let mut shown = shown(&call, &stack, event);
    let type_name = match event.is_of_stack() {
        true => STACK.to_owned(),
        false => resource.as_ref().map_or_else(String::new, |it| {
            or(&it.declared_type, &it.r#type).to_owned()
        }),
    };
    // They are those of now: what they were is not kept.
    let properties = resource.map(|it| serde_json::from_str(&it.properties_json));
    let properties = properties.and_then(Result::ok).unwrap_or_else(|| json!({}));
    shown.insert("resource_type".to_owned(), type_name.into());
    shown.insert("resource_properties".to_owned(), properties);
    found("event", shown)
}

fn no_event(id: &str) -> Failure {
    let text = format!("The Event ({id}) could not be found.");
    Failure::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
}

/// The types of resources by their names in the cluster, if a list is to be narrowed down by them.
async fn types(
    call: &Call,
    stack: &Stack,
    depth: usize,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut types = BTreeMap::new();
    let mut open = vec![(stack.path.clone(), depth)];
    let is_asked = call.query("resource_type").is_some();
    while let Some((path, depth)) = open.pop().filter(|_| is_asked) {
        for resource in call.level_if_there(stack, &path).await?.unwrap_or_default() {
            if resource.nests && depth > 0 {
                open.push((format!("{}/", resource.name), depth - 1));
            }
            types.insert(resource.name, resource.r#type);
        }
    }
    Ok(types)
}

fn is_wanted(call: &Call, stack: &Stack, types: &BTreeMap<String, String>, event: &Told) -> bool {
    let resource = &*event.event.resource;
    FILTERS.iter().all(|filter| {
        let mut values = call.all(filter).peekable();
        values.peek().is_none()
            || values.any(|value| match *filter {
                "resource_action" => value == event.state.action,
                "resource_status" => value == event.state.status || value == event.state.text(),
                "physical_resource_id" => value == event.event.physical_id,
                "resource_type" if event.is_of_stack() => value == STACK,
                "resource_type" => types.get(resource).is_some_and(|it| it == value),
                _ if event.is_of_stack() => value == stack.around(call.uids, resource).name,
                _ => value == resource.rsplit('/').next().unwrap_or_default(),
            })
    })
}

fn shown(call: &Call, stack: &Stack, told: &Told) -> Object {
    let event = &told.event;
    let address = call.address(stack);
    let (name, physical_id) = match told.is_of_stack() {
        true => (&*stack.name, Value::from(&*stack.uid)),
        false => (
            stack.own_name(&event.resource).unwrap_or(&event.resource),
            match event.physical_id.as_str() {
                "" => Value::Null,
                id => id.into(),
            },
        ),
    };
    let id = call.uids.write(told.place.0, told.place.1);
    let resource = format!("{address}/resources/{}", encode(name));
    object(json!({
        "id": id,
        "event_time": time(event.time_ms),
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": physical_id,
        "resource_status": told.state.text(),
        "resource_status_reason": told.reason,
        "links": [
            link("self", &format!("{resource}/events/{id}")),
            link("resource", &resource),
            link("stack", &address),
        ],
    }))
}
