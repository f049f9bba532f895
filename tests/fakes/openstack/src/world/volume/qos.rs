//! QoS specs, their associations with volume types, and volume type encryption.

use serde_json::{Value, json};

use super::links;
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{merge, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::errors::{bad_request, error_response, no_route},
    },
};

/// Returns the key-value pairs of a QoS spec, excluding `name` and `consumer`.
fn spec_values(spec: &Value) -> Value {
    let mut keys = spec.clone();
    if let Some(keys) = keys.as_object_mut() {
        keys.retain(|name, _| name != "name" && name != "consumer");
    }
    keys
}

fn forbidden(action: &str) -> Box<ApiResponse> {
    error_response(
        403,
        format!("Policy doesn't allow volume_extension:{action} to be performed."),
    )
}

pub(super) fn handle_specs(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    if !request.caller.admin {
        return Err(forbidden("qos_specs_manage"));
    }
    let (url, volumes) = (world.url.clone(), &mut world.volumes);
    let spec = &request.body["qos_specs"];
    let (id, rest) = match (request.method.as_str(), path) {
        ("GET", []) => return ok_response("qos_specs", volumes.specs.list()),
        ("POST", []) => {
            let name = text(&spec["name"]);
            if volumes.specs.filter_by("name", name).next().is_some() {
                return Err(error_response(
                    409,
                    format!("QoS Specs {name} already exists."),
                ));
            }
            let consumer = spec["consumer"].as_str().unwrap_or("back-end");
            let created = volumes.specs.add(json!({
                "id": new_id(), "name": name, "consumer": consumer, "specs": spec_values(spec),
            }));
            let links = links(&url, "qos-specs", text(&created["id"]));
            return Ok(ApiResponse::new(
                200,
                json!({ "qos_specs": created, "links": links }),
            ));
        }
        (_, [id, rest @ ..]) => (*id, rest),
        _ => return Err(no_route()),
    };
    let Some(mut specs) = volumes.specs.get(id).cloned() else {
        return Err(error_response(404, format!("No such QoS spec {id}.")));
    };
    let kind = request.query_param("vol_type_id").unwrap_or_default();
    match (request.method.as_str(), rest) {
        ("GET", []) => {
            let links = links(&url, "qos-specs", id);
            Ok(ApiResponse::new(
                200,
                json!({ "qos_specs": specs, "links": links }),
            ))
        }
        ("PUT", []) => {
            merge(&mut specs["specs"], &spec_values(spec));
            if !spec["consumer"].is_null() {
                specs["consumer"] = spec["consumer"].clone();
            }
            volumes.specs.add(specs);
            ok_response("qos_specs", spec.clone())
        }
        ("PUT", ["delete_keys"]) => {
            for key in crate::table::items(&request.body["keys"]) {
                let keys = specs["specs"].as_object_mut();
                if keys.and_then(|keys| keys.shift_remove(text(key))).is_none() {
                    let message = format!("QoS spec {id} has no spec with key {}.", text(key));
                    return Err(error_response(404, message));
                }
            }
            volumes.specs.add(specs);
            Ok(ApiResponse::empty(202))
        }
        ("DELETE", []) if volumes.types.filter_by("qos_specs_id", id).next().is_some() => {
            Err(bad_request("Qos specs still in use."))
        }
        ("DELETE", []) => {
            volumes.specs.remove(id);
            Ok(ApiResponse::empty(202))
        }
        ("GET", ["associations"]) => {
            let association = |kind: &Value| json!({ "association_type": "volume_type", "name": kind["name"], "id": kind["id"] });
            let associated = volumes.types.filter_by("qos_specs_id", id).map(association);
            ok_response("qos_associations", associated.collect::<Value>())
        }
        ("GET", [action @ ("associate" | "disassociate")]) => {
            let associated = if *action == "associate" {
                json!(id)
            } else {
                Value::Null
            };
            volumes
                .types
                .set(kind, &json!({ "qos_specs_id": associated }));
            Ok(ApiResponse::empty(202))
        }
        _ => Err(no_route()),
    }
}

/// Handles requests for a volume type's encryption settings. Each type has at most one encryption
/// spec.
pub(super) fn handle_encryption(
    world: &mut World,
    request: &ApiRequest,
    kind: &str,
    encryption_id: Option<&str>,
) -> ApiResult {
    let table = &mut world.volumes.encryptions;
    let existing = table.get(kind).cloned();
    let missing = || {
        let message = format!("Volume type encryption for type {kind} does not exist.");
        error_response(404, message)
    };
    let spec = &request.body["encryption"];
    match (request.method.as_str(), existing) {
        ("GET", existing) => {
            let mut rendered = existing.unwrap_or_else(|| json!({}));
            rendered
                .as_object_mut()
                .map(|fields| fields.shift_remove("id"));
            Ok(ApiResponse::new(200, rendered))
        }
        ("POST", Some(_)) => {
            let message = format!("Volume type encryption for type {kind} already exists.");
            Err(bad_request(message))
        }
        ("POST", None) => {
            let encryption_id = new_id();
            let mut created = json!({
                "id": kind, "encryption_id": encryption_id, "cipher": null, "key_size": null, "provider": null,
                "control_location": "front-end", "volume_type_id": kind, "deleted_at": null, "deleted": false,
                "created_at": now_in_micros(), "updated_at": null,
            });
            merge(&mut created, spec);
            table.add(created);
            let mut body = spec.clone();
            merge(
                &mut body,
                &json!({ "volume_type_id": kind, "encryption_id": encryption_id }),
            );
            Ok(ApiResponse::new(200, json!({ "encryption": body })))
        }
        (method, Some(existing))
            if encryption_id
                .is_some_and(|encryption_id| existing["encryption_id"] == encryption_id) =>
        {
            match method {
                "PUT" => {
                    table.set(kind, spec);
                    ok_response("encryption", spec.clone())
                }
                _ => {
                    table.remove(kind);
                    Ok(ApiResponse::empty(202))
                }
            }
        }
        _ => Err(missing()),
    }
}
