//! Lists: filters by any field, chosen fields, pages.

use serde_json::{Value, json};

use super::{
    fields::Kind,
    refusal::{bad, refused},
};
use crate::{
    call::{Answer, Call, Outcome},
    table::{items, text, written},
};

/// What a query says that is no filter.
const MANNERS: [&str; 6] = [
    "fields",
    "limit",
    "marker",
    "sort_key",
    "sort_dir",
    "page_reverse",
];

/// The objects that the query asks for, of those that the caller may see.
pub(super) fn list(kind: &Kind, call: &Call, url: &str, mut objects: Vec<Value>) -> Outcome {
    let mut filters: Vec<(&str, Vec<&str>)> = Vec::new();
    for (name, value) in &call.query {
        if MANNERS.contains(&name.as_str())
            || value.is_empty() && name != "device_id" && name != "name"
        {
            continue;
        }
        if !kind.has(name) && !name.contains("tags") {
            return Err(bad(format!(
                "['{name}'] is invalid attribute for filtering"
            )));
        }
        match filters.iter_mut().find(|(known, _)| known == name) {
            Some((_, values)) => values.push(value),
            None => filters.push((name, vec![value])),
        }
    }
    objects.retain(|object| {
        filters
            .iter()
            .all(|(name, wanted)| matches(object, name, wanted))
    });
    sort(call, &mut objects);
    let mut body = json!({});
    page(kind, call, url, &mut objects, &mut body)?;
    let key = kind.key();
    body[key.as_str()] = objects
        .into_iter()
        .map(|object| chosen(call, object))
        .collect();
    Ok(Answer::new(200, body))
}

fn matches(object: &Value, name: &str, wanted: &[&str]) -> bool {
    let tags = || items(&object["tags"]);
    let mut asked = wanted.iter().flat_map(|one| one.split(','));
    match name {
        "tags" => asked.all(|tag| tags().iter().any(|one| one == tag)),
        "tags-any" => asked.any(|tag| tags().iter().any(|one| one == tag)),
        "not-tags" => !asked.all(|tag| tags().iter().any(|one| one == tag)),
        "not-tags-any" => !asked.any(|tag| tags().iter().any(|one| one == tag)),
        "fixed_ips" => wanted.iter().all(|one| {
            let (field, value) = one.split_once('=').unwrap_or((one, ""));
            items(&object[name]).iter().any(|ip| match field {
                "ip_address_substr" => text(&ip["ip_address"]).contains(value),
                _ => ip[field] == value,
            })
        }),
        _ => wanted.iter().any(|one| is(&object[name], one)),
    }
}

fn is(value: &Value, wanted: &str) -> bool {
    match value {
        Value::Bool(flag) => match wanted.to_lowercase().as_str() {
            "true" | "1" => *flag,
            "false" | "0" => !flag,
            _ => false,
        },
        Value::Array(values) => values.iter().any(|one| is(one, wanted)),
        Value::Null => wanted == "null" || wanted.is_empty(),
        other => written(other) == wanted,
    }
}

fn sort(call: &Call, objects: &mut [Value]) {
    let values = |wanted: &str| -> Vec<&str> {
        let all = call.query.iter().filter(|(name, _)| name == wanted);
        all.map(|(_, value)| value.as_str()).collect()
    };
    let (keys, directions) = (values("sort_key"), values("sort_dir"));
    for (at, key) in keys.iter().enumerate().rev() {
        objects.sort_by_key(|object| match &object[*key] {
            Value::Number(number) => (number.as_u64(), String::new()),
            other => (None, text(other).to_owned()),
        });
        if directions.get(at) == Some(&"desc") {
            objects.reverse();
        }
    }
    if keys.is_empty() && (call.asked("limit").is_some() || call.asked("marker").is_some()) {
        objects.sort_by(|a, b| text(&a["id"]).cmp(text(&b["id"])));
    }
}

/// Cuts the list to the page that was asked for, and says where the next one is.
fn page(
    kind: &Kind,
    call: &Call,
    url: &str,
    objects: &mut Vec<Value>,
    body: &mut Value,
) -> Result<(), Box<Answer>> {
    if let Some(marker) = call.asked("marker") {
        match objects.iter().position(|object| object["id"] == marker) {
            Some(at) => drop(objects.drain(..=at)),
            None => objects.clear(),
        }
    }
    let Some(limit) = call.asked("limit") else {
        return Ok(());
    };
    let limit: usize = limit.parse().map_err(|_| {
        let text =
            format!("Bad limit request: Limit must be an integer 0 or greater and not '{limit}'.");
        refused(400, "BadRequest", text)
    })?;
    if limit == 0 {
        return Ok(());
    }
    let full = objects.len() >= limit;
    objects.truncate(limit);
    let link = |to: &str, object: &Value, more: &str| {
        let (place, rest) = (call.path.join("/"), call.query_after(text(&object["id"])));
        json!({ "rel": to, "href": format!("{url}/network/{place}?{rest}{more}") })
    };
    let mut links = Vec::new();
    if let (true, Some(last)) = (full, objects.last()) {
        links.push(link("next", last, ""));
    }
    if let Some(first) = objects.first() {
        links.push(link("previous", first, "&page_reverse=True"));
    }
    if !links.is_empty() {
        body[format!("{}_links", kind.key())] = links.into();
    }

    Ok(())
}

/// Only the fields that were asked for.
pub(super) fn chosen(call: &Call, object: Value) -> Value {
    let wanted: Vec<&str> = call
        .query
        .iter()
        .filter(|(name, value)| name == "fields" && !value.is_empty())
        .map(|(_, value)| value.as_str())
        .collect();
    match object {
        Value::Object(mut fields) if !wanted.is_empty() => {
            fields.retain(|name, _| wanted.contains(&name.as_str()));
            Value::Object(fields)
        }
        object => object,
    }
}
