//! Compares the properties of resources across a change that renames the resources they reference.

use serde_json::Value as Json;

use crate::body::{self, CALL, GET_RESOURCE};

/// Name of the template function that returns another resource's attribute.
const GET_ATTR: &str = "get_attr";

/// Returns the unevaluated properties of a resource body, with the target of each reference
/// replaced by `rename(target)`, unless that is `None`. Returns `None` if the body is corrupt.
pub fn properties_with_renames(
    body: &[u8],
    rename: &dyn Fn(&str) -> Option<String>,
) -> Option<Json> {
    let mut properties = body::properties(body)?;
    rename_references(&mut properties, rename);
    Some(properties)
}

fn rename_references(value: &mut Json, rename: &dyn Fn(&str) -> Option<String>) {
    let call = value.get_mut(CALL).and_then(Json::as_array_mut);
    let target = match call.map(Vec::as_mut_slice) {
        Some([function, target]) if *function == GET_RESOURCE => Some(target),
        Some([function, arguments]) if *function == GET_ATTR => arguments.get_mut(0),
        _ => None,
    };
    if let Some(Json::String(target)) = target
        && let Some(renamed) = rename(target)
    {
        *target = renamed;
    }
    match value {
        Json::Array(items) => {
            for item in items {
                rename_references(item, rename);
            }
        }
        Json::Object(entries) => {
            for entry in entries.values_mut() {
                rename_references(entry, rename);
            }
        }
        _ => {}
    }
}
