//! Fake Barbican: secrets with text payloads and metadata, and containers.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    table::{merge, text},
    time::new_id,
    world::World,
};

/// Fields that are stored with an object, but are not part of its representation.
const INTERNAL_FIELDS: [&str; 6] = [
    "id",
    "metadata",
    "payload",
    "payload_content_encoding",
    "payload_content_type",
    "project_id",
];

/// The page size of a listing without a `limit`.
const DEFAULT_LIMIT: usize = 10;

fn error(status: u16, title: &str, description: &str) -> Box<ApiResponse> {
    let body = json!({ "code": status, "title": title, "description": description });
    Box::new(ApiResponse::new(status, body))
}

fn shown(object: &Value) -> Value {
    let mut fields = object.as_object().cloned().unwrap_or_default();
    fields.retain(|name, _| !INTERNAL_FIELDS.contains(&name.as_str()));
    fields.into()
}

pub(crate) fn handle(world: &mut World, request: &ApiRequest) -> ApiResult {
    let caller = world.identity.authenticate(&world.url, request)?;
    let (method, path) = request.route();
    let (plural, ref_field, missing, rest) = match path.as_slice() {
        ["v1", "secrets", rest @ ..] => ("secrets", "secret_ref", "Secret not found.", rest),
        ["v1", "containers", rest @ ..] => (
            "containers",
            "container_ref",
            "Secrets container not found.",
            rest,
        ),
        _ => return Err(error(404, "Not Found", "")),
    };
    let is_visible = |it: &Value| caller.owns(it) && it[ref_field].is_string();
    let Some((id, rest)) = rest.split_first() else {
        if method == "GET" {
            return list(
                request,
                plural,
                world.keys.all().filter(|it| is_visible(it)),
            );
        }
        let id = new_id();
        let url = format!("{}/key-manager/v1/{plural}/{id}", world.url);
        let mut object = match plural {
            "secrets" => secret(&request.body)?,
            _ => json!({ "consumers": [] }),
        };
        merge(&mut object, &request.body);
        let identity = json!({
            "id": id, ref_field: url, "project_id": caller.project, "creator_id": caller.user, "status": "ACTIVE",
        });
        merge(&mut object, &identity);
        world.keys.add(object);
        return json_response(201, ref_field, url);
    };
    let object = world.keys.get_mut(id).filter(|it| is_visible(it));
    let object = object.ok_or_else(|| error(404, "Not Found", missing))?;
    match (method, rest) {
        ("GET", []) => Ok(ApiResponse::new(200, shown(object))),
        ("GET", ["payload"]) => Ok(ApiResponse::new(
            200,
            text(&object["payload"]).trim().into(),
        )),
        ("GET", ["metadata"]) => ok_response("metadata", object["metadata"].clone()),
        ("POST", ["metadata"]) | ("PUT", ["metadata", _]) => {
            let entry = &mut object["metadata"][text(&request.body["key"])];
            if method == "POST" && !entry.is_null() {
                return Err(error(
                    409,
                    "Conflict",
                    "Conflict. Key in request is already in use.",
                ));
            }
            *entry = request.body["value"].clone();
            Ok(ApiResponse::new(201, request.body.clone()))
        }
        ("DELETE", []) => {
            world.keys.remove(id);
            Ok(ApiResponse::empty(204))
        }
        _ => Ok(ApiResponse::empty(405)),
    }
}

/// Returns the default and derived fields of a new Barbican secret. Fails if the request has a
/// payload but no content type.
fn secret(body: &Value) -> Result<Value, Box<ApiResponse>> {
    let mut secret = json!({ "metadata": {}, "mode": null, "algorithm": null, "bit_length": null });
    if body["payload"].is_string() {
        let content_type = body["payload_content_type"].as_str();
        let missing = || error(400, "Bad Request", "payload_content_type must be supplied.");
        secret["content_types"] = json!({ "default": content_type.ok_or_else(missing)? });
    }
    Ok(secret)
}

fn list<'a>(
    request: &ApiRequest,
    key: &str,
    objects: impl Iterator<Item = &'a Value>,
) -> ApiResult {
    let number = |name| request.query_param(name)?.parse::<usize>().ok();
    // Barbican URL-decodes the `name` filter twice for secrets, so a literal `+` becomes a space.
    let name = request.query_param("name").map(|name| match key {
        "secrets" => name.replace('+', " "),
        _ => name.to_owned(),
    });
    let named = objects.filter(|it| name.as_deref().is_none_or(|name| it["name"] == name));
    let all: Vec<Value> = named.map(shown).collect();
    let offset = number("offset").unwrap_or_default();
    let limit = number("limit").unwrap_or(DEFAULT_LIMIT);
    let page: Vec<&Value> = all.iter().skip(offset).take(limit).collect();
    let mut body = json!({ key: page, "total": all.len() });
    if offset + limit < all.len() {
        body["next"] = format!("?limit={limit}&offset={}", offset + limit).into();
    }
    Ok(ApiResponse::new(200, body))
}
