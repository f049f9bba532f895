//! Applies a listing's filters on the client.
//!
//! Services and their backends may ignore a filter and return every object. Callers adopt or delete
//! the listed objects, so the server's filtering cannot be trusted and serves only to save
//! bandwidth.

use reqwest::Url;
use serde_json::{Map, Value};

use crate::cloud::Service;

/// Query parameters that control paging or visibility instead of filtering by a field.
const NOT_FILTERS: [&str; 4] = ["limit", "marker", "is_public", "all_tenants"];

/// Parses a query string into decoded name-value pairs.
pub(crate) fn parameters(query: &str) -> Vec<(String, String)> {
    let mut url = Url::parse("query:").expect("a scheme alone is a URL");
    url.set_query(Some(query));
    url.query_pairs().into_owned().collect()
}

/// Removes the objects that do not match the filters in the URL query string `query`.
///
/// Each filter must name a top-level field. A repeated filter, as in `id=a&id=b`, accepts any of
/// its values. If the field is a map, the filter is a JSON object whose entries must all be in that
/// map.
pub(crate) fn retain_matching(service: Service, query: &str, objects: &mut Vec<Value>) {
    let mut filters = parameters(query);
    // Nova treats `name` as a regular expression, so skip that filter. Callers check the name or
    // ownership tag themselves.
    let is_pattern = |field: &str| service == Service::Compute && field == "name";
    filters.retain(|(field, _)| !NOT_FILTERS.contains(&field.as_str()) && !is_pattern(field));
    objects.retain(|object| {
        filters.iter().all(|(field, _)| {
            let mut alternatives = filters.iter().filter(|(other, _)| other == field);
            alternatives.any(|(_, wanted)| matches(&object[field], wanted))
        })
    });
}

fn matches(value: &Value, wanted: &str) -> bool {
    match value {
        Value::String(text) => text == wanted,
        Value::Bool(flag) => wanted.eq_ignore_ascii_case(&flag.to_string()),
        Value::Number(number) => number.to_string() == wanted,
        Value::Null => wanted.is_empty(),
        Value::Array(items) => items.iter().any(|item| matches(item, wanted)),
        Value::Object(map) => serde_json::from_str::<Map<String, Value>>(wanted)
            .is_ok_and(|wanted| wanted.iter().all(|(key, it)| map.get(key) == Some(it))),
    }
}
