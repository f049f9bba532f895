//! Cinder's volume types API.

use serde_json::{Value, json};

use super::{Volumes, access};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{merge, text},
    time::new_id,
    world::{
        World,
        compute::errors::{bad_request, error_response, no_route},
    },
};

/// Volume type used when a request specifies none.
pub(super) const DEFAULT_TYPE: &str = "fake";

impl Volumes {
    pub(crate) fn add_type(&mut self, name: &str, specs: Value) -> Value {
        let description = (name == "__DEFAULT__").then_some("Default Volume Type");
        self.types.add(json!({
            "id": new_id(), "name": name, "is_public": true, "description": description, "extra_specs": specs,
            "qos_specs_id": null, "projects": [],
        }))
    }
}

fn render(request: &ApiRequest, kind: &Value) -> Value {
    let mut rendered = without_fields(kind.clone(), &["projects"]);
    rendered["os-volume-type-access:is_public"] = kind["is_public"].clone();
    if let (false, Some(fields)) = (request.caller.admin, rendered.as_object_mut()) {
        fields.insert("extra_specs".to_owned(), json!({}));
        fields.shift_remove("qos_specs_id");
    }
    rendered
}

/// Removes the given fields from a JSON response object.
fn without_fields(mut rendered: Value, names: &[&str]) -> Value {
    if let Some(fields) = rendered.as_object_mut() {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
    rendered
}

pub(super) fn handle(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    let types = &mut world.volumes.types;
    if request.method != "GET" && !request.caller.admin {
        let action = match (request.method.as_str(), path) {
            (_, [_, _, ..]) => "types_extra_specs:create",
            ("POST", _) => "type_create",
            ("PUT", _) => "type_update",
            _ => "type_delete",
        };
        let text = format!("Policy doesn't allow volume_extension:{action} to be performed.");
        return Err(error_response(403, text));
    }
    let missing = |id: &str| error_response(404, format!("Volume type {id} could not be found."));
    match (request.method.as_str(), path) {
        ("GET", []) => {
            let wanted = match request
                .query_param("is_public")
                .filter(|_| request.caller.admin)
            {
                None => Some(true),
                Some(word) => word.to_lowercase().parse().ok(),
            };
            let is_match = |kind: &&Value| match wanted {
                Some(wanted) if request.caller.admin => kind["is_public"] == wanted,
                _ => access::is_visible(&request.caller, kind),
            };
            // Ignore the pagination parameter `marker` and always return the full list, like a
            // service without pagination support. A client that requests the next page must notice
            // that it received the same page again.
            let found = types.all().rev().filter(is_match);
            ok_response(
                "volume_types",
                found.map(|kind| render(request, kind)).collect::<Value>(),
            )
        }
        ("GET", ["default"]) => ok_response(
            "volume_type",
            types.filter_by("name", DEFAULT_TYPE).next().map(|kind| {
                without_fields(
                    render(request, kind),
                    &["qos_specs_id", "os-volume-type-access:is_public"],
                )
            }),
        ),
        ("POST", []) => {
            let spec = &request.body["volume_type"];
            let name = text(&spec["name"]);
            if name.is_empty() {
                return Err(bad_request("Volume type name can not be empty."));
            }
            if types.all().any(|kind| kind["name"] == name) {
                return Err(error_response(
                    409,
                    format!("Volume Type {name} already exists."),
                ));
            }
            let specs = spec["extra_specs"].as_object().cloned().unwrap_or_default();
            let mut created = world.volumes.add_type(name, specs.into());
            created["description"] = spec["description"].clone();
            if spec["os-volume-type-access:is_public"] == false {
                created["is_public"] = false.into();
            }
            let created = world.volumes.types.add(created);
            ok_response(
                "volume_type",
                without_fields(render(request, &created), &["qos_specs_id"]),
            )
        }
        (method, [id, rest @ ..]) => {
            let found = types
                .get(id)
                .filter(|kind| access::is_visible(&request.caller, kind));
            let Some(mut kind) = found.cloned() else {
                return Err(missing(id));
            };
            match (method, rest) {
                ("GET", []) => ok_response("volume_type", render(request, &kind)),
                ("PUT", []) => {
                    for name in ["name", "description", "is_public"] {
                        if let Some(value) = request.body["volume_type"].get(name) {
                            kind[name] = value.clone();
                        }
                    }
                    let changed = render(request, &types.add(kind));
                    ok_response(
                        "volume_type",
                        without_fields(
                            changed,
                            &["qos_specs_id", "os-volume-type-access:is_public"],
                        ),
                    )
                }
                ("DELETE", []) => {
                    if world
                        .volumes
                        .volumes
                        .all()
                        .any(|volume| volume["volume_type_id"] == *id)
                    {
                        return Err(bad_request("Target volume type is still in use."));
                    }
                    world.volumes.types.remove(id);
                    Ok(ApiResponse::empty(202))
                }
                (_, ["encryption", encryption_id @ ..]) => super::qos::handle_encryption(
                    world,
                    request,
                    id,
                    encryption_id.first().copied(),
                ),
                ("GET", ["os-volume-type-access"]) => access::list(request, &kind),
                ("POST", ["action"]) => access::handle_action(types, request, &kind),
                ("GET", ["extra_specs"]) => ok_response("extra_specs", kind["extra_specs"].clone()),
                ("POST", ["extra_specs"]) => {
                    merge(&mut kind["extra_specs"], &request.body["extra_specs"]);
                    types.add(kind);
                    ok_response("extra_specs", request.body["extra_specs"].clone())
                }
                ("GET", ["extra_specs", key]) if !kind["extra_specs"][*key].is_null() => Ok(
                    ApiResponse::new(200, json!({ *key: kind["extra_specs"][*key] })),
                ),
                ("PUT", ["extra_specs", key]) => {
                    kind["extra_specs"][*key] = request.body[*key].clone();
                    types.add(kind);
                    Ok(ApiResponse::new(200, request.body.clone()))
                }
                ("DELETE", ["extra_specs", key]) if !kind["extra_specs"][*key].is_null() => {
                    if let Some(specs) = kind["extra_specs"].as_object_mut() {
                        specs.shift_remove(*key);
                    }
                    types.add(kind);
                    Ok(ApiResponse::empty(202))
                }
                (_, ["extra_specs", key]) => {
                    let text = format!("Volume Type {id} has no extra specs with key {key}.");
                    Err(error_response(404, text))
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}
