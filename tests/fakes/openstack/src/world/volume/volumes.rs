//! Cinder's volumes API.

use serde_json::{Value, json};

use super::{access, actions, links, listing, types};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, json_response, ok_response},
    table::{items, merge, python_repr, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::errors::{bad_request, error_response, invalid_field, no_route, validate_body},
    },
};

/// UUID of the volume service that hosts every volume.
const SERVICE_UUID: &str = "4f1cde0b-8ee5-4d1c-9d5c-6a3a2f0f9b7e";

pub(super) fn handle(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    let caller = &request.caller;
    match (request.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let volumes = &world.volumes.volumes;
            let show = |volume: &Value| match path {
                [] => json!({
                    "id": volume["id"], "name": volume["name"], "links": links(&world.url, "volumes", text(&volume["id"])),
                }),
                _ => render(&world.url, request, volume),
            };
            listing::paginate(
                request,
                &world.url,
                "volumes",
                listing::filter_objects(request, volumes.all()),
                show,
            )
        }
        ("POST", []) => {
            let spec = &request.body["volume"];
            if !spec.is_object() {
                return Err(bad_request("'volume' is a required property"));
            }
            let created = create(world, caller, spec)?;
            json_response(202, "volume", render_brief(&world.url, request, &created))
        }
        (method, [id, rest @ ..]) => {
            let volume = find(world, caller, id)?;
            match (method, rest) {
                ("GET", []) => ok_response("volume", render(&world.url, request, &volume)),
                ("PUT", []) => {
                    update(world, request, id)?;
                    let volume = find(world, caller, id)?;
                    ok_response("volume", render_brief(&world.url, request, &volume))
                }
                ("DELETE", []) => {
                    delete(world, request, &volume)?;
                    Ok(ApiResponse::empty(202))
                }
                ("POST", ["action"]) => actions::handle_action(world, request, &volume),
                (_, ["metadata", key @ ..]) => {
                    metadata(world, request, &volume, key.first().copied())
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

pub(super) fn find(world: &World, caller: &Caller, id: &str) -> Result<Value, Box<ApiResponse>> {
    let volume = world
        .volumes
        .volumes
        .get(id)
        .filter(|volume| caller.owns(volume));
    volume
        .cloned()
        .ok_or_else(|| error_response(404, format!("Volume {id} could not be found.")))
}

/// Renders a volume for create and update responses, which omit the `os-vol-*` attributes and image
/// metadata.
fn render_brief(url: &str, request: &ApiRequest, volume: &Value) -> Value {
    let mut rendered = render(url, request, volume);
    if let Some(fields) = rendered.as_object_mut() {
        fields.retain(|name, _| !name.starts_with("os-vol-") && name != "volume_image_metadata");
    }
    rendered
}

/// Renders a volume for the request's caller and microversion.
fn render(url: &str, request: &ApiRequest, volume: &Value) -> Value {
    let mut rendered = volume.clone();
    let project = volume["project_id"].clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.shift_remove("project_id");
        if volume["volume_image_metadata"].is_null() {
            fields.shift_remove("volume_image_metadata");
        }
    }
    merge(
        &mut rendered,
        &json!({
            "links": links(url, "volumes", text(&volume["id"])),
            "os-vol-tenant-attr:tenant_id": project,
        }),
    );
    if request.caller.admin {
        let admin_fields = json!({
            "os-vol-host-attr:host": "mini@fake#fake", "os-vol-mig-status-attr:migstat": null,
            "os-vol-mig-status-attr:name_id": null,
        });
        merge(&mut rendered, &admin_fields);
    }
    let newer = [
        (13, "group_id", Value::Null),
        (48, "shared_targets", json!(true)),
        (48, "service_uuid", json!(SERVICE_UUID)),
        (63, "volume_type_id", volume["volume_type_id"].clone()),
        (65, "consumes_quota", json!(true)),
    ];
    if request.caller.admin && request.version >= 61 {
        rendered["provider_id"] = Value::Null;
        rendered["cluster_name"] = Value::Null;
    }
    if let Some(fields) = rendered.as_object_mut() {
        fields.shift_remove("volume_type_id");
        if !request.caller.admin {
            fields.shift_remove("migration_status");
        }
    }
    for (since, name, value) in newer {
        if request.version >= since {
            rendered[name] = value;
        }
    }
    rendered
}

/// Creates a volume, which becomes `available` after a tick, or after two ticks if created from an
/// image.
pub(crate) fn create(
    world: &mut World,
    caller: &Caller,
    spec: &Value,
) -> Result<Value, Box<ApiResponse>> {
    let mut size = spec["size"]
        .as_u64()
        .or_else(|| text(&spec["size"]).parse().ok());
    let mut bootable = false;
    let mut image_metadata = Value::Null;
    if let Some(id) = spec["snapshot_id"].as_str() {
        let snapshot = world
            .volumes
            .snapshots
            .get(id)
            .filter(|snapshot| caller.owns(snapshot));
        let snapshot = snapshot
            .ok_or_else(|| error_response(404, format!("Snapshot {id} could not be found.")))?;
        let old = snapshot["size"].as_u64();
        if let Some(size) = size.filter(|size| Some(*size) < old) {
            return Err(bad_request(format!(
                "Invalid input received: Volume size '{size}'GB cannot be smaller than the snapshot size {}GB. They must be \
                 >= original snapshot size.",
                old.unwrap_or_default()
            )));
        }
        size = size.or(old);
        let source = world.volumes.volumes.get(text(&snapshot["volume_id"]));
        bootable = source.is_some_and(|source| source["bootable"] == "true");
    }
    if let Some(id) = spec["source_volid"].as_str() {
        let source = find(world, caller, id)?;
        bootable = source["bootable"] == "true";
        image_metadata = source["volume_image_metadata"].clone();
        size = size.or(source["size"].as_u64());
    }
    let image = spec["imageRef"].as_str().or(spec["image_id"].as_str());
    if let Some(id) = image {
        let Some(image) = world.images.0.get(id) else {
            return Err(bad_request(
                "Invalid image identifier or unable to access requested image.",
            ));
        };
        bootable = true;
        image_metadata = json!({
            "image_id": id, "image_name": image["name"], "checksum": image["checksum"],
            "container_format": image["container_format"], "disk_format": image["disk_format"], "min_disk": "0",
                        "min_ram": "0", "size": image["size"].to_string(),
        });
        for (name, value) in image.as_object().into_iter().flatten() {
            if name.starts_with("owner_specified.") {
                image_metadata[name.as_str()] = value.clone();
            }
        }
    }
    let Some(size) = size.filter(|size| *size > 0) else {
        let text = "The server could not comply with the request since it is either malformed or otherwise incorrect.";
        return Err(match &spec["size"] {
            Value::Null => bad_request(text),
            size => invalid_field(
                "size",
                size,
                &format!("{} is less than the minimum of 1", python_repr(size)),
            ),
        });
    };
    let kind = spec["volume_type"].as_str().unwrap_or(types::DEFAULT_TYPE);
    let named = |item: &&Value| item["id"] == kind || item["name"] == kind;
    let types = world.volumes.types.all();
    let found = types
        .filter(named)
        .find(|item| access::is_visible(caller, item));
    let Some(kind) = found.cloned() else {
        return Err(error_response(
            404,
            format!("Volume type with name {kind} could not be found."),
        ));
    };
    let zone = spec["availability_zone"].as_str().unwrap_or("nova");
    if zone != "nova" {
        return Err(bad_request(format!(
            "Availability zone '{zone}' is invalid."
        )));
    }
    let either = |a: &str, b: &str| match &spec[a] {
        Value::Null => spec[b].clone(),
        value => value.clone(),
    };
    let id = new_id();
    let volume = json!({
        "id": id,
        "name": either("name", "display_name"),
        "description": either("description", "display_description"),
        "status": "creating",
        "size": size,
        "volume_type": kind["name"],
        "volume_type_id": kind["id"],
        "availability_zone": zone,
        "bootable": (bootable && image.is_none()).to_string(),
        "encrypted": false,
        "multiattach": kind["extra_specs"]["multiattach"] == "<is> True",
        "snapshot_id": spec["snapshot_id"],
        "source_volid": spec["source_volid"],
        "consistencygroup_id": null,
        "replication_status": null,
        "migration_status": null,
        "metadata": spec["metadata"].as_object().map_or_else(|| json!({}), |all| all.clone().into()),
        "attachments": [],
        "user_id": caller.user,
        "project_id": caller.project,
        "created_at": now_in_micros(),
        "updated_at": null,
        "volume_image_metadata": null,
    });
    let created = world.volumes.volumes.add(volume);
    let ready = json!({
        "status": "available", "bootable": bootable.to_string(), "volume_image_metadata": image_metadata,
    });
    let ticks = if image.is_some() { 2 } else { 1 };
    if image.is_some() {
        let id = id.clone();
        world.schedule(1, move |world| {
            apply_changes(world, &id, &json!({ "status": "downloading" }))
        });
    }
    world.schedule(ticks, move |world| apply_changes(world, &id, &ready));
    Ok(created)
}

/// Applies `changes` to a volume and updates its timestamp.
pub(super) fn apply_changes(world: &mut World, id: &str, changes: &Value) {
    world.volumes.volumes.set(id, changes);
    world
        .volumes
        .volumes
        .set(id, &json!({ "updated_at": now_in_micros() }));
}

fn update(world: &mut World, request: &ApiRequest, id: &str) -> Result<(), Box<ApiResponse>> {
    let known = [
        "name",
        "description",
        "metadata",
        "display_name",
        "display_description",
    ];
    let spec = validate_body(&request.body, "volume", &[], &known)?;
    let mut changes = json!({});
    for (name, value) in spec.as_object().into_iter().flatten() {
        changes[name.trim_start_matches("display_")] = value.clone();
    }

    apply_changes(world, id, &changes);
    Ok(())
}

fn delete(world: &mut World, request: &ApiRequest, volume: &Value) -> Result<(), Box<ApiResponse>> {
    let id = text(&volume["id"]);
    let snapshots = world.volumes.snapshots.filter_by("volume_id", id);
    let snapshots: Vec<String> = snapshots.map(|item| text(&item["id"]).to_owned()).collect();
    let cascade = request
        .query_param("cascade")
        .is_some_and(|word| word.eq_ignore_ascii_case("true"));
    let idle = [
        "available",
        "error",
        "error_restoring",
        "error_extending",
        "error_managing",
    ];
    let free = idle.contains(&text(&volume["status"])) && items(&volume["attachments"]).is_empty();
    let forced = request
        .query_param("force")
        .is_some_and(|word| word.eq_ignore_ascii_case("true"));
    if !(free || forced) || !snapshots.is_empty() && !cascade {
        return Err(bad_request(
            "Invalid volume: Volume status must be available or error or error_restoring or error_extending or \
             error_managing and must not be migrating, attached, belong to a group, have snapshots, awaiting a transfer, \
             or be disassociated from snapshots after volume transfer.",
        ));
    }
    for snapshot in snapshots {
        world.volumes.snapshots.remove(&snapshot);
    }
    remove(world, id);
    Ok(())
}

/// Sets a volume's status to `deleting` and removes it one tick later.
pub(crate) fn remove(world: &mut World, id: &str) {
    apply_changes(world, id, &json!({ "status": "deleting" }));
    let id = id.to_owned();
    world.schedule(1, move |world| {
        world.volumes.volumes.remove(&id);
    });
}

/// Handles `…/metadata` and `…/metadata/{key}`.
fn metadata(
    world: &mut World,
    request: &ApiRequest,
    volume: &Value,
    key: Option<&str>,
) -> ApiResult {
    let mut all = volume["metadata"].clone();
    let missing = || {
        let text = format!(
            "Volume {} has no metadata with key {}.",
            text(&volume["id"]),
            key.unwrap_or_default()
        );
        error_response(404, text)
    };
    let response = match (request.method.as_str(), key) {
        ("GET", None) => return ok_response("metadata", all),
        ("GET", Some(key)) if !all[key].is_null() => {
            return ok_response("meta", json!({ key: all[key] }));
        }
        ("POST", None) => {
            merge(&mut all, &request.body["metadata"]);
            ok_response("metadata", all.clone())
        }
        ("PUT", None) => {
            all = request.body["metadata"].clone();
            ok_response("metadata", all.clone())
        }
        ("PUT", Some(key)) => {
            all[key] = request.body["meta"][key].clone();
            ok_response("meta", json!({ key: all[key] }))
        }
        ("DELETE", Some(key)) if !all[key].is_null() => {
            if let Some(all) = all.as_object_mut() {
                all.shift_remove(key);
            }
            Ok(ApiResponse::empty(200))
        }
        _ => return Err(missing()),
    };
    apply_changes(world, text(&volume["id"]), &json!({ "metadata": all }));
    response
}
