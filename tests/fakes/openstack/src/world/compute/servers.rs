//! Creates, updates and deletes servers.

use serde_json::{Value, json};

use super::{
    boot,
    errors::{bad_request, error_response, invalid_field, no_route, validate_body},
    server::Server,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{items, python_repr, text},
    time::{new_id, new_short_id, now},
    world::{World, volume},
};

/// Fields accepted in a create request, as `(name, first microversion, last microversion)`.
const CREATE_FIELDS: &[(&str, u32, u32)] = &[
    ("name", 1, u32::MAX),
    ("flavorRef", 1, u32::MAX),
    ("imageRef", 1, u32::MAX),
    ("networks", 1, u32::MAX),
    ("metadata", 1, u32::MAX),
    ("adminPass", 1, u32::MAX),
    ("key_name", 1, u32::MAX),
    ("security_groups", 1, u32::MAX),
    ("availability_zone", 1, u32::MAX),
    ("user_data", 1, u32::MAX),
    ("config_drive", 1, u32::MAX),
    ("min_count", 1, u32::MAX),
    ("max_count", 1, u32::MAX),
    ("return_reservation_id", 1, u32::MAX),
    ("block_device_mapping", 1, u32::MAX),
    ("block_device_mapping_v2", 1, u32::MAX),
    ("OS-DCF:diskConfig", 1, u32::MAX),
    ("accessIPv4", 1, u32::MAX),
    ("accessIPv6", 1, u32::MAX),
    ("personality", 1, 56),
    ("description", 19, u32::MAX),
    ("tags", 52, u32::MAX),
    ("trusted_image_certificates", 63, u32::MAX),
    ("host", 74, u32::MAX),
    ("hypervisor_hostname", 74, u32::MAX),
    ("hostname", 90, u32::MAX),
];

/// Validates a create request against its microversion and returns the `server` object.
fn validate_create(request: &ApiRequest) -> Result<&Value, Box<ApiResponse>> {
    let supported = CREATE_FIELDS
        .iter()
        .filter(|(_, from, to)| (*from..=*to).contains(&request.version));
    let known: Vec<&str> = supported.map(|(name, ..)| *name).collect();
    let needed = ["name", "flavorRef", "networks"];
    let needed = if request.version >= 37 {
        &needed
    } else {
        &needed[..2]
    };
    let spec = validate_body(&request.body, "server", needed, &known)?;
    check_name(&spec["name"])?;
    for (name, value) in spec["metadata"].as_object().into_iter().flatten() {
        if !value.is_string() {
            return Err(invalid_field(
                name,
                value,
                &format!("{} is not of type 'string'", python_repr(value)),
            ));
        }
    }
    let data = text(&spec["user_data"]);
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "+/=\n".contains(character);
    if !data.chars().all(is_allowed) {
        return Err(invalid_field(
            "user_data",
            &spec["user_data"],
            &format!("'{data}' is not a 'base64'"),
        ));
    }
    if spec["availability_zone"]
        .as_str()
        .is_some_and(|zone| zone.split(':').next() != Some("nova"))
    {
        return Err(bad_request(
            "The requested availability zone is not available",
        ));
    }
    Ok(spec)
}

fn check_name(name: &Value) -> Result<(), Box<ApiResponse>> {
    let name = text(name);
    let problem = match name.chars().count() {
        0 => "'' should be non-empty".to_owned(),
        256.. => format!("'{name}' is too long"),
        _ if name.trim() != name => format!("'{name}' does not match any of the regexes"),
        _ => return Ok(()),
    };
    Err(invalid_field("name", &name.into(), &problem))
}

pub(super) fn create(world: &mut World, request: &ApiRequest) -> ApiResult {
    let spec = validate_create(request)?;

    let flavor = text(&spec["flavorRef"]);
    let flavor = flavor.rsplit('/').next().unwrap_or_default();
    let Some(flavor) = world.compute.flavors.get(flavor).cloned() else {
        return Err(bad_request(format!("Flavor {flavor} could not be found.")));
    };
    let image = text(&spec["imageRef"]);
    let image = image.rsplit('/').next().filter(|id| !id.is_empty());
    if image.is_some_and(|id| world.images.0.get(id).is_none()) {
        return Err(bad_request("Can not find requested image"));
    }
    let key = spec["key_name"].as_str();
    if key.is_some_and(|name| !world.compute.has_key(&request.caller.user, name)) {
        return Err(bad_request("Invalid key_name provided."));
    }
    let plan = boot::plan_build(world, request, spec, image.is_some())?;
    let hints = ["os:scheduler_hints", "OS-SCH-HNT:scheduler_hints"];
    let hints = hints
        .iter()
        .map(|name| &request.body[*name])
        .find(|hints| hints.is_object());
    let hints = hints.cloned().unwrap_or_else(|| json!({}));
    let count = |name: &str| {
        spec[name]
            .as_u64()
            .or_else(|| text(&spec[name]).parse().ok())
    };
    let max_count = count("max_count")
        .or(count("min_count"))
        .unwrap_or(1)
        .max(1);
    if count("min_count").is_some_and(|min_count| min_count > max_count) {
        return Err(bad_request("min_count must be <= max_count"));
    }
    let mut first = String::new();
    for number in 1..=max_count {
        let name = match max_count {
            1 => spec["name"].clone(),
            _ => format!("{}-{number}", text(&spec["name"])).into(),
        };
        let time = now();
        let server = Server {
            id: new_id(),
            project: request.caller.project.clone(),
            user: request.caller.user.clone(),
            description: match request.version {
                19.. => spec["description"].clone(),
                _ => name.clone(),
            },
            name,
            state: "building",
            task: Some("scheduling"),
            flavor: flavor.clone(),
            image: image.map(str::to_owned),
            spec: with_default_hostname(spec),

            hints: hints.clone(),
            metadata: spec["metadata"]
                .as_object()
                .map_or_else(|| json!({}), |all| all.clone().into()),
            tags: spec["tags"]
                .as_array()
                .map_or_else(|| json!([]), |all| all.clone().into()),
            created: time.clone(),
            updated: time,
            ..Server::default()
        };
        let id = server.id.clone();
        if let Some(group) = hints["group"].as_str() {
            world.compute.join_group(group, &id)?;
        }
        world.compute.servers.insert(id.clone(), server);
        let plan = plan.clone();
        if first.is_empty() {
            first.clone_from(&id);
        }
        world.schedule(1, move |world| boot::prepare(world, &id, plan));
    }
    if spec["return_reservation_id"] == true {
        let id = format!("r-{}", &first[..8]);
        return Ok(ApiResponse::new(202, json!({ "reservation_id": id })));
    }
    let server = world
        .compute
        .servers
        .get(&first)
        .cloned()
        .unwrap_or_default();
    let groups = items(&spec["security_groups"]);
    let groups = match groups {
        [] => json!([{ "name": "default" }]),
        groups => json!(groups),
    };
    let password = spec["adminPass"]
        .as_str()
        .map_or_else(|| new_short_id()[..12].to_owned(), str::to_owned);
    let body = json!({
        "id": first,
        "links": server.links(&world.url),
        "OS-DCF:diskConfig": server.disk_config(),
        "security_groups": groups,
        "adminPass": password,
    });
    let location = format!("{}/compute/v2.1/servers/{first}", world.url);
    Ok(ApiResponse::new(202, json!({ "server": body })).with_header("location", location))
}

/// Returns the request body with a default `hostname` derived from the server's name. Renaming the
/// server later does not change the hostname.
fn with_default_hostname(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if spec["hostname"].is_null() {
        let name = text(&spec["name"]).to_lowercase().replace([' ', '_'], "-");
        let is_allowed =
            |character: &char| character.is_ascii_alphanumeric() || ".-".contains(*character);
        let name: String = name.chars().filter(is_allowed).collect();
        spec["hostname"] = name.trim_matches(['.', '-']).into();
    }
    spec
}

pub(super) fn update(world: &mut World, request: &ApiRequest, id: &str) -> ApiResult {
    let known: &[&str] = match request.version {
        90.. => &[
            "name",
            "OS-DCF:diskConfig",
            "accessIPv4",
            "accessIPv6",
            "description",
            "hostname",
        ],
        19.. => &[
            "name",
            "OS-DCF:diskConfig",
            "accessIPv4",
            "accessIPv6",
            "description",
        ],
        _ => &["name", "OS-DCF:diskConfig", "accessIPv4", "accessIPv6"],
    };
    let spec = validate_body(&request.body, "server", &[], known)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(no_route());
    };
    for (name, value) in spec.as_object().into_iter().flatten() {
        match name.as_str() {
            "name" => {
                check_name(value)?;
                server.name = value.clone();
            }
            "description" => server.description = value.clone(),
            _ => server.spec[name.as_str()] = value.clone(),
        }
    }
    server.updated = now();
    let server = server.clone();
    ok_response("server", server.render(world, request))
}

/// Deletes a server. If soft deletion is enabled and the server has ever been launched, it is
/// soft-deleted instead.
pub(super) fn delete(world: &mut World, id: &str) -> ApiResult {
    let soft_delete = world.compute.soft_delete;
    let server = world.compute.servers.get_mut(id);
    let Some(server) = server.filter(|server| soft_delete && server.launched.is_some()) else {
        return hard_delete(world, id);
    };
    if server.locked {
        return Err(error_response(409, format!("Instance {id} is locked")));
    }
    server.task = Some("soft-deleting");
    let id = id.to_owned();
    world.schedule(1, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some("soft-deleting")) {
            server.set_state("soft-delete", None);
        }
    });
    Ok(ApiResponse::empty(204))
}

/// Starts the permanent deletion of a server and of the ports and volumes that it owns. The
/// deletion completes after one tick, the fake's delay for an asynchronous step.
pub(super) fn hard_delete(world: &mut World, id: &str) -> ApiResult {
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(no_route());
    };
    if server.locked {
        return Err(error_response(409, format!("Instance {id} is locked")));
    }
    server.task = Some("deleting");
    let id = id.to_owned();
    world.schedule(1, move |world| finish_delete(world, &id));
    Ok(ApiResponse::empty(204))
}

fn finish_delete(world: &mut World, id: &str) {
    let Some(server) = world.compute.servers.shift_remove(id) else {
        return;
    };
    release(world, &server);
    world.compute.leave_groups(id);
}

/// Detaches a server's ports and volumes. Ports created by Nova and volumes with
/// `delete_on_termination` are deleted.
pub(super) fn release(world: &mut World, server: &Server) {
    world.network.release_ports(&server.id, &server.own_ports);
    for disk in &server.disks {
        volume::detach(world, &disk.volume, &disk.attachment);
        if disk.delete_on_termination {
            volume::remove(world, &disk.volume);
        }
    }
}

/// Handles `…/metadata` and `…/metadata/{key}`.
pub(super) fn metadata(
    world: &mut World,
    request: &ApiRequest,
    id: &str,
    key: Option<&str>,
) -> ApiResult {
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(no_route());
    };
    let all = &mut server.metadata;
    let response = match (request.method.as_str(), key) {
        ("GET", None) => return ok_response("metadata", all.clone()),
        ("POST" | "PUT", None) => {
            let Some(spec) = request.body["metadata"].as_object() else {
                return Err(bad_request("'metadata' is a required property"));
            };
            if request.method == "PUT" {
                *all = json!({});
            }
            for (key, value) in spec {
                all[key.as_str()] = value.clone();
            }
            ok_response("metadata", all.clone())
        }
        ("GET", Some(key)) if !all[key].is_null() => {
            return ok_response("meta", json!({ key: all[key] }));
        }
        ("PUT", Some(key)) => {
            all[key] = request.body["meta"][key].clone();
            ok_response("meta", json!({ key: all[key] }))
        }
        ("DELETE", Some(key)) if !all[key].is_null() => {
            if let Some(all) = all.as_object_mut() {
                all.shift_remove(key);
            }
            Ok(ApiResponse::empty(204))
        }
        _ => return Err(error_response(404, "Metadata item was not found")),
    };
    server.updated = now();
    response
}

/// Handles `…/tags` and `…/tags/{tag}`.
pub(super) fn tags(
    world: &mut World,
    request: &ApiRequest,
    id: &str,
    tag: Option<&str>,
) -> ApiResult {
    let server = world
        .compute
        .servers
        .get_mut(id)
        .filter(|_| request.version >= 26);
    let Some(server) = server else {
        return Err(no_route());
    };
    let mut tags = items(&server.tags).to_vec();
    let missing = |tag: &str| error_response(404, format!("Instance {id} has no tag '{tag}'"));
    let response = match (request.method.as_str(), tag) {
        ("GET", None) => ok_response("tags", tags.clone()),
        ("PUT", None) => {
            tags = items(&request.body["tags"]).to_vec();
            ok_response("tags", tags.clone())
        }
        ("DELETE", None) => {
            tags.clear();
            Ok(ApiResponse::empty(204))
        }
        ("GET", Some(tag)) if tags.iter().any(|item| item == tag) => Ok(ApiResponse::empty(204)),
        ("PUT", Some(tag)) if tags.iter().any(|item| item == tag) => Ok(ApiResponse::empty(204)),
        ("PUT", Some(tag)) => {
            tags.push(tag.into());
            Ok(ApiResponse::empty(201))
        }
        ("DELETE", Some(tag)) if tags.iter().any(|item| item == tag) => {
            tags.retain(|item| item != tag);
            Ok(ApiResponse::empty(204))
        }
        (_, Some(tag)) => return Err(missing(tag)),
        _ => return Err(no_route()),
    };
    server.tags = tags.into();
    response
}
