//! Tags on Neutron objects.

use serde_json::{Value, json};

use super::{
    errors::{bad_request, error_response},
    touch,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{Table, items},
};

/// Handles `…/tags` and `…/tags/{tag}`.
pub(super) fn handle(
    table: &mut Table,
    request: &ApiRequest,
    id: &str,
    tag: Option<&str>,
) -> ApiResult {
    let Some(object) = table.get_mut(id) else {
        return Ok(ApiResponse::empty(404));
    };
    let has = |tag: &str| items(&object["tags"]).iter().any(|item| item == tag);
    let missing =
        |tag: &str| error_response(404, "TagNotFound", format!("Tag {tag} could not be found."));
    let response = match (request.method.as_str(), tag) {
        ("GET", None) => return ok_response("tags", object["tags"].clone()),
        ("GET", Some(tag)) if has(tag) => return Ok(ApiResponse::empty(204)),
        ("GET", Some(tag)) => return Err(missing(tag)),
        ("PUT", None) => {
            let Some(tags) = request.body["tags"].as_array() else {
                return Err(bad_request("Invalid tags body"));
            };
            let mut unique: Vec<Value> = Vec::new();
            for tag in tags {
                if !unique.contains(tag) {
                    unique.push(tag.clone());
                }
            }
            object["tags"] = unique.into();
            ApiResponse::new(200, json!({ "tags": object["tags"] }))
        }
        ("PUT", Some(tag)) => {
            if !has(tag)
                && let Some(tags) = object["tags"].as_array_mut()
            {
                tags.push(tag.into());
            }
            ApiResponse::empty(201)
        }
        ("DELETE", None) => {
            object["tags"] = json!([]);
            ApiResponse::empty(204)
        }
        ("DELETE", Some(tag)) if !has(tag) => return Err(missing(tag)),
        ("DELETE", Some(tag)) => {
            if let Some(tags) = object["tags"].as_array_mut() {
                tags.retain(|item| item != tag);
            }
            ApiResponse::empty(204)
        }
        _ => return Ok(ApiResponse::empty(405)),
    };
    touch(table, id);
    Ok(response)
}
