//! Neutron listings: filtering, field selection and pagination.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    errors::{bad_request, error_response},
    fields::NeutronKind,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    table::{items, text, to_query_value},
};

/// Query parameters that are not filters.
const NON_FILTER_PARAMS: [&str; 6] = [
    "fields",
    "limit",
    "marker",
    "sort_key",
    "sort_dir",
    "page_reverse",
];

/// Returns a predicate for the request's `id`, `network_id` and `device_id` filters. The predicate
/// works on the stored objects, so a listing copies only the matches instead of the whole table.
pub(super) fn prefilter(request: &ApiRequest) -> impl Fn(&&Value) -> bool {
    let filters = ["id", "network_id", "device_id"].map(|field| {
        let given = request.query.iter().filter(|(name, _)| name == field);
        let wanted: BTreeSet<&str> = given.map(|(_, value)| value.as_str()).collect();
        (field, wanted)
    });
    let mut filters = Vec::from(filters);
    filters.retain(|(_, wanted)| !wanted.is_empty() && !wanted.contains(""));
    move |object| {
        let mut filters = filters.iter();
        filters.all(|(field, wanted)| object[field].as_str().is_none_or(|id| wanted.contains(id)))
    }
}

/// Filters, sorts and paginates `objects`, which must contain only objects that the caller can see.
pub(super) fn list(
    kind: &NeutronKind,
    request: &ApiRequest,
    url: &str,
    mut objects: Vec<Value>,
) -> ApiResult {
    let mut filters: Vec<(&str, Vec<&str>)> = Vec::new();
    for (name, value) in &request.query {
        if NON_FILTER_PARAMS.contains(&name.as_str())
            || value.is_empty() && name != "device_id" && name != "name"
        {
            continue;
        }
        if !kind.has_field(name) && !name.contains("tags") {
            return Err(bad_request(format!(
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
    sort(request, &mut objects);
    let mut body = json!({});
    paginate(kind, request, url, &mut objects, &mut body)?;
    let key = kind.list_key();
    body[key.as_str()] = objects
        .into_iter()
        .map(|object| select_fields(request, object))
        .collect();
    Ok(ApiResponse::new(200, body))
}

fn matches(object: &Value, name: &str, wanted: &[&str]) -> bool {
    let tags = || items(&object["tags"]);
    let mut requested = wanted.iter().flat_map(|item| item.split(','));
    match name {
        "tags" => requested.all(|tag| tags().iter().any(|item| item == tag)),
        "tags-any" => requested.any(|tag| tags().iter().any(|item| item == tag)),
        "not-tags" => !requested.all(|tag| tags().iter().any(|item| item == tag)),
        "not-tags-any" => !requested.any(|tag| tags().iter().any(|item| item == tag)),
        "fixed_ips" => wanted.iter().all(|item| {
            let (field, value) = item.split_once('=').unwrap_or((item, ""));
            items(&object[name]).iter().any(|ip| match field {
                "ip_address_substr" => text(&ip["ip_address"]).contains(value),
                _ => ip[field] == value,
            })
        }),
        _ => wanted.iter().any(|item| value_matches(&object[name], item)),
    }
}

fn value_matches(value: &Value, wanted: &str) -> bool {
    match value {
        Value::Bool(flag) => match wanted.to_lowercase().as_str() {
            "true" | "1" => *flag,
            "false" | "0" => !flag,
            _ => false,
        },
        Value::Array(values) => values.iter().any(|item| value_matches(item, wanted)),
        Value::Null => wanted == "null" || wanted.is_empty(),
        other => to_query_value(other) == wanted,
    }
}

fn sort(request: &ApiRequest, objects: &mut [Value]) {
    let values = |wanted: &str| -> Vec<&str> {
        let all = request.query.iter().filter(|(name, _)| name == wanted);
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
    if keys.is_empty()
        && (request.query_param("limit").is_some() || request.query_param("marker").is_some())
    {
        objects.sort_by(|a, b| text(&a["id"]).cmp(text(&b["id"])));
    }
}

/// Truncates `objects` to the requested page and adds pagination links to `body`.
fn paginate(
    kind: &NeutronKind,
    request: &ApiRequest,
    url: &str,
    objects: &mut Vec<Value>,
    body: &mut Value,
) -> Result<(), Box<ApiResponse>> {
    if let Some(marker) = request.query_param("marker") {
        match objects.iter().position(|object| object["id"] == marker) {
            Some(at) => drop(objects.drain(..=at)),
            None => objects.clear(),
        }
    }
    let Some(limit) = request.query_param("limit") else {
        return Ok(());
    };
    let limit: usize = limit.parse().map_err(|_| {
        let text =
            format!("Bad limit request: Limit must be an integer 0 or greater and not '{limit}'.");
        error_response(400, "BadRequest", text)
    })?;
    if limit == 0 {
        return Ok(());
    }
    let full = objects.len() >= limit;
    objects.truncate(limit);
    let link = |to: &str, object: &Value, more: &str| {
        let (path, rest) = (
            request.path.join("/"),
            request.query_with_marker(text(&object["id"])),
        );
        json!({ "rel": to, "href": format!("{url}/network/{path}?{rest}{more}") })
    };
    let mut links = Vec::new();
    if let (true, Some(last)) = (full, objects.last()) {
        links.push(link("next", last, ""));
    }
    if let Some(first) = objects.first() {
        links.push(link("previous", first, "&page_reverse=True"));
    }
    if !links.is_empty() {
        body[format!("{}_links", kind.list_key())] = links.into();
    }

    Ok(())
}

/// Retains only the fields named by the `fields` query parameter, if present.
pub(super) fn select_fields(request: &ApiRequest, object: Value) -> Value {
    let wanted: Vec<&str> = request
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
