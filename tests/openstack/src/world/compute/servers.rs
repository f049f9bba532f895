//! Servers are made, changed and deleted.

use serde_json::{Value, json};

use super::{
    boot,
    refusal::{bad, checked, invalid, nothing_there, refused},
    server::Server,
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{items, python, text},
    time::{new_id, new_short_id, now},
    world::{World, volume},
};

/// What may be said of a new server, since which microversion and up to which.
const SAYABLE: &[(&str, u32, u32)] = &[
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

/// Whether the body is one that this microversion takes.
fn check(call: &Call) -> Result<&Value, Box<Answer>> {
    let now = SAYABLE
        .iter()
        .filter(|(_, from, to)| (*from..=*to).contains(&call.version));
    let known: Vec<&str> = now.map(|(name, ..)| *name).collect();
    let needed = ["name", "flavorRef", "networks"];
    let needed = if call.version >= 37 {
        &needed
    } else {
        &needed[..2]
    };
    let said = checked(&call.body, "server", needed, &known)?;
    check_name(&said["name"])?;
    for (name, value) in said["metadata"].as_object().into_iter().flatten() {
        if !value.is_string() {
            return Err(invalid(
                name,
                value,
                &format!("{} is not of type 'string'", python(value)),
            ));
        }
    }
    let data = text(&said["user_data"]);
    let sound = |sign: char| sign.is_ascii_alphanumeric() || "+/=\n".contains(sign);
    if !data.chars().all(sound) {
        return Err(invalid(
            "user_data",
            &said["user_data"],
            &format!("'{data}' is not a 'base64'"),
        ));
    }
    if said["availability_zone"]
        .as_str()
        .is_some_and(|zone| zone.split(':').next() != Some("nova"))
    {
        return Err(bad("The requested availability zone is not available"));
    }
    Ok(said)
}

fn check_name(name: &Value) -> Result<(), Box<Answer>> {
    let name = text(name);
    let problem = match name.chars().count() {
        0 => "'' should be non-empty".to_owned(),
        256.. => format!("'{name}' is too long"),
        _ if name.trim() != name => format!("'{name}' does not match any of the regexes"),
        _ => return Ok(()),
    };
    Err(invalid("name", &name.into(), &problem))
}

pub(super) fn create(world: &mut World, call: &Call) -> Outcome {
    let said = check(call)?;

    let flavor = text(&said["flavorRef"]);
    let flavor = flavor.rsplit('/').next().unwrap_or_default();
    let Some(flavor) = world.compute.flavors.get(flavor).cloned() else {
        return Err(bad(format!("Flavor {flavor} could not be found.")));
    };
    let image = text(&said["imageRef"]);
    let image = image.rsplit('/').next().filter(|id| !id.is_empty());
    if image.is_some_and(|id| world.images.0.get(id).is_none()) {
        return Err(bad("Can not find requested image"));
    }
    let key = said["key_name"].as_str();
    if key.is_some_and(|name| !world.compute.has_key(&call.who.user, name)) {
        return Err(bad("Invalid key_name provided."));
    }
    let plan = boot::plan(world, call, said, image.is_some())?;
    let hints = ["os:scheduler_hints", "OS-SCH-HNT:scheduler_hints"];
    let hints = hints
        .iter()
        .map(|name| &call.body[*name])
        .find(|hints| hints.is_object());
    let hints = hints.cloned().unwrap_or_else(|| json!({}));
    let count = |name: &str| {
        said[name]
            .as_u64()
            .or_else(|| text(&said[name]).parse().ok())
    };
    let most = count("max_count")
        .or(count("min_count"))
        .unwrap_or(1)
        .max(1);
    if count("min_count").is_some_and(|least| least > most) {
        return Err(bad("min_count must be <= max_count"));
    }
    let mut first = String::new();
    for number in 1..=most {
        let name = match most {
            1 => said["name"].clone(),
            _ => format!("{}-{number}", text(&said["name"])).into(),
        };
        let time = now();
        let server = Server {
            id: new_id(),
            project: call.who.project.clone(),
            user: call.who.user.clone(),
            description: match call.version {
                19.. => said["description"].clone(),
                _ => name.clone(),
            },
            name,
            state: "building",
            task: Some("scheduling"),
            flavor: flavor.clone(),
            image: image.map(str::to_owned),
            said: said_with_host(said),

            hints: hints.clone(),
            metadata: said["metadata"]
                .as_object()
                .map_or_else(|| json!({}), |all| all.clone().into()),
            tags: said["tags"]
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
        world.later(1, move |world| boot::prepare(world, &id, plan));
    }
    if said["return_reservation_id"] == true {
        let id = format!("r-{}", &first[..8]);
        return Ok(Answer::new(202, json!({ "reservation_id": id })));
    }
    let server = world
        .compute
        .servers
        .get(&first)
        .cloned()
        .unwrap_or_default();
    let groups = items(&said["security_groups"]);
    let groups = match groups {
        [] => json!([{ "name": "default" }]),
        groups => json!(groups),
    };
    let password = said["adminPass"]
        .as_str()
        .map_or_else(|| new_short_id()[..12].to_owned(), str::to_owned);
    let body = json!({
        "id": first,
        "links": server.links(&world.url),
        "OS-DCF:diskConfig": server.disk_config(),
        "security_groups": groups,
        "adminPass": password,
    });
    let place = format!("{}/compute/v2.1/servers/{first}", world.url);
    Ok(Answer::new(202, json!({ "server": body })).with("location", place))
}

/// The name that a machine calls itself stays as it was at first.
fn said_with_host(said: &Value) -> Value {
    let mut said = said.clone();
    if said["hostname"].is_null() {
        let name = text(&said["name"]).to_lowercase().replace([' ', '_'], "-");
        let sound = |sign: &char| sign.is_ascii_alphanumeric() || ".-".contains(*sign);
        let name: String = name.chars().filter(sound).collect();
        said["hostname"] = name.trim_matches(['.', '-']).into();
    }
    said
}

pub(super) fn update(world: &mut World, call: &Call, id: &str) -> Outcome {
    let known: &[&str] = match call.version {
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
    let said = checked(&call.body, "server", &[], known)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(nothing_there());
    };
    for (name, value) in said.as_object().into_iter().flatten() {
        match name.as_str() {
            "name" => {
                check_name(value)?;
                server.name = value.clone();
            }
            "description" => server.description = value.clone(),
            _ => server.said[name.as_str()] = value.clone(),
        }
    }
    server.updated = now();
    let server = server.clone();
    told("server", server.show(world, call))
}

/// A server goes, or is kept for a while if it ever ran.
pub(super) fn delete(world: &mut World, id: &str) -> Outcome {
    let keeps = world.compute.keeps_deleted;
    let server = world.compute.servers.get_mut(id);
    let Some(server) = server.filter(|server| keeps && server.launched.is_some()) else {
        return end(world, id);
    };
    if server.locked {
        return Err(refused(409, format!("Instance {id} is locked")));
    }
    server.task = Some("soft-deleting");
    let id = id.to_owned();
    world.later(1, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some("soft-deleting")) {
            server.turn("soft-delete", None);
        }
    });
    Ok(Answer::empty(204))
}

/// A server goes in a moment, and what is only its own with it.
pub(super) fn end(world: &mut World, id: &str) -> Outcome {
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(nothing_there());
    };
    if server.locked {
        return Err(refused(409, format!("Instance {id} is locked")));
    }
    server.task = Some("deleting");
    let id = id.to_owned();
    world.later(1, move |world| gone(world, &id));
    Ok(Answer::empty(204))
}

fn gone(world: &mut World, id: &str) {
    let Some(server) = world.compute.servers.shift_remove(id) else {
        return;
    };
    release(world, &server);
    world.compute.leave_groups(id);
}

/// Lets go of a server's ports and volumes; what was only its own goes.
pub(super) fn release(world: &mut World, server: &Server) {
    world.network.leave(&server.id, &server.own_ports);
    for disk in &server.disks {
        volume::detach(world, &disk.volume, &disk.attachment);
        if disk.goes_with_server {
            volume::remove(world, &disk.volume);
        }
    }
}

/// `…/metadata` and `…/metadata/{key}`.
pub(super) fn metadata(world: &mut World, call: &Call, id: &str, key: Option<&str>) -> Outcome {
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(nothing_there());
    };
    let all = &mut server.metadata;
    let answer = match (call.method.as_str(), key) {
        ("GET", None) => return told("metadata", all.clone()),
        ("POST" | "PUT", None) => {
            let Some(said) = call.body["metadata"].as_object() else {
                return Err(bad("'metadata' is a required property"));
            };
            if call.method == "PUT" {
                *all = json!({});
            }
            for (key, value) in said {
                all[key.as_str()] = value.clone();
            }
            told("metadata", all.clone())
        }
        ("GET", Some(key)) if !all[key].is_null() => return told("meta", json!({ key: all[key] })),
        ("PUT", Some(key)) => {
            all[key] = call.body["meta"][key].clone();
            told("meta", json!({ key: all[key] }))
        }
        ("DELETE", Some(key)) if !all[key].is_null() => {
            if let Some(all) = all.as_object_mut() {
                all.shift_remove(key);
            }
            Ok(Answer::empty(204))
        }
        _ => return Err(refused(404, "Metadata item was not found")),
    };
    server.updated = now();
    answer
}

/// `…/tags` and `…/tags/{tag}`.
pub(super) fn tags(world: &mut World, call: &Call, id: &str, tag: Option<&str>) -> Outcome {
    let server = world
        .compute
        .servers
        .get_mut(id)
        .filter(|_| call.version >= 26);
    let Some(server) = server else {
        return Err(nothing_there());
    };
    let mut tags = items(&server.tags).to_vec();
    let missing = |tag: &str| refused(404, format!("Instance {id} has no tag '{tag}'"));
    let answer = match (call.method.as_str(), tag) {
        ("GET", None) => told("tags", tags.clone()),
        ("PUT", None) => {
            tags = items(&call.body["tags"]).to_vec();
            told("tags", tags.clone())
        }
        ("DELETE", None) => {
            tags.clear();
            Ok(Answer::empty(204))
        }
        ("GET", Some(tag)) if tags.iter().any(|one| one == tag) => Ok(Answer::empty(204)),
        ("PUT", Some(tag)) if tags.iter().any(|one| one == tag) => Ok(Answer::empty(204)),
        ("PUT", Some(tag)) => {
            tags.push(tag.into());
            Ok(Answer::empty(201))
        }
        ("DELETE", Some(tag)) if tags.iter().any(|one| one == tag) => {
            tags.retain(|one| one != tag);
            Ok(Answer::empty(204))
        }
        (_, Some(tag)) => return Err(missing(tag)),
        _ => return Err(nothing_there()),
    };
    server.tags = tags.into();
    answer
}
