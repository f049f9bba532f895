//! Volume and snapshot listings, with filtering and pagination.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse},
    table::{text, to_query_value},
    world::compute::errors::{bad_request, error_response},
};

/// Query parameters that are not filters.
const NON_FILTER_PARAMS: [&str; 8] = [
    "all_tenants",
    "limit",
    "marker",
    "offset",
    "sort",
    "sort_key",
    "sort_dir",
    "with_count",
];

/// Returns the objects that match the request's filters, newest first.
pub(super) fn filter_objects<'a>(
    request: &ApiRequest,
    objects: impl DoubleEndedIterator<Item = &'a Value>,
) -> Vec<&'a Value> {
    let all_projects = request.caller.admin
        && request
            .query_param("all_tenants")
            .is_some_and(|word| word != "0");
    let is_visible =
        |object: &&Value| all_projects || object["project_id"] == request.caller.project.as_str();
    let matches = |object: &&Value| {
        request
            .query
            .iter()
            .all(|(name, wanted)| matches_filter(object, name, wanted))
    };
    objects.rev().filter(is_visible).filter(matches).collect()
}

fn matches_filter(object: &Value, name: &str, wanted: &str) -> bool {
    if NON_FILTER_PARAMS.contains(&name) {
        return true;
    }
    if name == "metadata" {
        let pairs = wanted.trim_matches(['{', '}']).split(',');
        let mut pairs = pairs.filter_map(|pair| pair.split_once(':'));
        let clean = |word: &str| word.trim().trim_matches(['\'', '"']).to_owned();
        return pairs.all(|(key, value)| object["metadata"][clean(key)] == clean(value));
    }
    if let Some(name) = name.strip_suffix('~') {
        return text(&object[name]).contains(wanted);
    }
    let name = if name == "display_name" { "name" } else { name };
    match &object[name] {
        Value::Bool(flag) => flag.to_string() == wanted.to_lowercase(),
        Value::Null => object.get(name).is_none(),
        other => to_query_value(other) == wanted,
    }
}

/// Builds the response for the requested page, with a link to the next page if this page is full.
pub(super) fn paginate(
    request: &ApiRequest,
    url: &str,
    plural: &str,
    objects: Vec<&Value>,
    show: impl Fn(&Value) -> Value,
) -> Result<ApiResponse, Box<ApiResponse>> {
    let count = objects.len();
    let number = |name: &str| match request.query_param(name).map(str::parse::<usize>) {
        None => Ok(None),
        Some(Ok(number)) => Ok(Some(number)),
        Some(Err(_)) => Err(bad_request(format!("{name} param must be an integer"))),
    };
    let mut start = number("offset")?.unwrap_or(0);
    if let Some(marker) = request.query_param("marker") {
        let at = objects.iter().position(|object| object["id"] == marker);
        start += 1 + at
            .ok_or_else(|| error_response(404, format!("Volume {marker} could not be found.")))?;
    }
    let limit = number("limit")?.unwrap_or(1000);
    let page: Vec<&Value> = objects.into_iter().skip(start).take(limit).collect();
    let mut body = json!({ plural: page.iter().map(|object| show(object)).collect::<Value>() });
    if let Some(last) = page.last()
        && page.len() == limit
    {
        let rest = request.query_with_marker(text(&last["id"]));
        let href = format!("{url}/volume/{}?{rest}", request.path.join("/"));
        body[format!("{plural}_links")] = json!([{ "rel": "next", "href": href }]);
    }
    if request.version >= 45
        && request
            .query_param("with_count")
            .is_some_and(|word| word.eq_ignore_ascii_case("true"))
    {
        body["count"] = count.into();
    }
    Ok(ApiResponse::new(200, body))
}
