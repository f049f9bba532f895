//! Volumes.

use serde_json::{Value, json};

use super::{access, actions, links, listing, types};
use crate::{
    call::{Answer, Call, Outcome, Who, answered, told},
    table::{items, merge, python, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::refusal::{bad, checked, invalid, nothing_there, refused},
    },
};

/// The id of the service that has all volumes.
const SERVICE: &str = "4f1cde0b-8ee5-4d1c-9d5c-6a3a2f0f9b7e";

pub(super) fn answer(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    let who = &call.who;
    match (call.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let volumes = &world.volumes.volumes;
            let show = |volume: &Value| match path {
                [] => json!({
                    "id": volume["id"], "name": volume["name"], "links": links(&world.url, "volumes", text(&volume["id"])),
                }),
                _ => show(&world.url, call, volume),
            };
            listing::page(
                call,
                &world.url,
                "volumes",
                listing::chosen(call, volumes.all()),
                show,
            )
        }
        ("POST", []) => {
            let said = &call.body["volume"];
            if !said.is_object() {
                return Err(bad("'volume' is a required property"));
            }
            let made = create(world, who, said)?;
            answered(202, "volume", brief(&world.url, call, &made))
        }
        (method, [id, rest @ ..]) => {
            let volume = find(world, who, id)?;
            match (method, rest) {
                ("GET", []) => told("volume", show(&world.url, call, &volume)),
                ("PUT", []) => {
                    change(world, call, id)?;
                    let volume = find(world, who, id)?;
                    told("volume", brief(&world.url, call, &volume))
                }
                ("DELETE", []) => {
                    delete(world, call, &volume)?;
                    Ok(Answer::empty(202))
                }
                ("POST", ["action"]) => actions::act(world, call, &volume),
                (_, ["metadata", key @ ..]) => metadata(world, call, &volume, key.first().copied()),
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}

pub(super) fn find(world: &World, who: &Who, id: &str) -> Result<Value, Box<Answer>> {
    let volume = world
        .volumes
        .volumes
        .get(id)
        .filter(|volume| who.owns(volume));
    volume
        .cloned()
        .ok_or_else(|| refused(404, format!("Volume {id} could not be found.")))
}

/// The same without whose it is, as the answers to changes have it.
fn brief(url: &str, call: &Call, volume: &Value) -> Value {
    let mut shown = show(url, call, volume);
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !name.starts_with("os-vol-") && name != "volume_image_metadata");
    }
    shown
}

/// What Cinder says of a volume.
fn show(url: &str, call: &Call, volume: &Value) -> Value {
    let mut shown = volume.clone();
    let project = volume["project_id"].clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.shift_remove("project_id");
        if volume["volume_image_metadata"].is_null() {
            fields.shift_remove("volume_image_metadata");
        }
    }
    merge(
        &mut shown,
        &json!({
            "links": links(url, "volumes", text(&volume["id"])),
            "os-vol-tenant-attr:tenant_id": project,
        }),
    );
    if call.who.admin {
        let more = json!({
            "os-vol-host-attr:host": "mini@fake#fake", "os-vol-mig-status-attr:migstat": null,
            "os-vol-mig-status-attr:name_id": null,
        });
        merge(&mut shown, &more);
    }
    let newer = [
        (13, "group_id", Value::Null),
        (48, "shared_targets", json!(true)),
        (48, "service_uuid", json!(SERVICE)),
        (63, "volume_type_id", volume["volume_type_id"].clone()),
        (65, "consumes_quota", json!(true)),
    ];
    if call.who.admin && call.version >= 61 {
        shown["provider_id"] = Value::Null;
        shown["cluster_name"] = Value::Null;
    }
    if let Some(fields) = shown.as_object_mut() {
        fields.shift_remove("volume_type_id");
        if !call.who.admin {
            fields.shift_remove("migration_status");
        }
    }
    for (since, name, value) in newer {
        if call.version >= since {
            shown[name] = value;
        }
    }
    shown
}

/// Makes a volume, which is `available` a moment later.
pub(crate) fn create(world: &mut World, who: &Who, said: &Value) -> Result<Value, Box<Answer>> {
    let mut size = said["size"]
        .as_u64()
        .or_else(|| text(&said["size"]).parse().ok());
    let mut bootable = false;
    let mut image_metadata = Value::Null;
    if let Some(id) = said["snapshot_id"].as_str() {
        let snapshot = world
            .volumes
            .snapshots
            .get(id)
            .filter(|snapshot| who.owns(snapshot));
        let snapshot =
            snapshot.ok_or_else(|| refused(404, format!("Snapshot {id} could not be found.")))?;
        let old = snapshot["size"].as_u64();
        if let Some(size) = size.filter(|size| Some(*size) < old) {
            return Err(bad(format!(
                "Invalid input received: Volume size '{size}'GB cannot be smaller than the snapshot size {}GB. They must be \
                 >= original snapshot size.",
                old.unwrap_or_default()
            )));
        }
        size = size.or(old);
        let source = world.volumes.volumes.get(text(&snapshot["volume_id"]));
        bootable = source.is_some_and(|source| source["bootable"] == "true");
    }
    if let Some(id) = said["source_volid"].as_str() {
        let source = find(world, who, id)?;
        bootable = source["bootable"] == "true";
        image_metadata = source["volume_image_metadata"].clone();
        size = size.or(source["size"].as_u64());
    }
    let image = said["imageRef"].as_str().or(said["image_id"].as_str());
    if let Some(id) = image {
        let Some(image) = world.images.0.get(id) else {
            return Err(bad(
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
        return Err(match &said["size"] {
            Value::Null => bad(text),
            size => invalid(
                "size",
                size,
                &format!("{} is less than the minimum of 1", python(size)),
            ),
        });
    };
    let kind = said["volume_type"].as_str().unwrap_or(types::DEFAULT);
    let named = |one: &&Value| one["id"] == kind || one["name"] == kind;
    let types = world.volumes.types.all();
    let found = types.filter(named).find(|one| access::visible(who, one));
    let Some(kind) = found.cloned() else {
        return Err(refused(
            404,
            format!("Volume type with name {kind} could not be found."),
        ));
    };
    let zone = said["availability_zone"].as_str().unwrap_or("nova");
    if zone != "nova" {
        return Err(bad(format!("Availability zone '{zone}' is invalid.")));
    }
    let either = |a: &str, b: &str| match &said[a] {
        Value::Null => said[b].clone(),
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
        "snapshot_id": said["snapshot_id"],
        "source_volid": said["source_volid"],
        "consistencygroup_id": null,
        "replication_status": null,
        "migration_status": null,
        "metadata": said["metadata"].as_object().map_or_else(|| json!({}), |all| all.clone().into()),
        "attachments": [],
        "user_id": who.user,
        "project_id": who.project,
        "created_at": now_in_micros(),
        "updated_at": null,
        "volume_image_metadata": null,
    });
    let made = world.volumes.volumes.add(volume);
    let ready = json!({
        "status": "available", "bootable": bootable.to_string(), "volume_image_metadata": image_metadata,
    });
    let moments = if image.is_some() { 2 } else { 1 };
    if image.is_some() {
        let id = id.clone();
        world.later(1, move |world| {
            turn(world, &id, &json!({ "status": "downloading" }))
        });
    }
    world.later(moments, move |world| turn(world, &id, &ready));
    Ok(made)
}

/// Notes a change of a volume.
pub(super) fn turn(world: &mut World, id: &str, changes: &Value) {
    world.volumes.volumes.set(id, changes);
    world
        .volumes
        .volumes
        .set(id, &json!({ "updated_at": now_in_micros() }));
}

fn change(world: &mut World, call: &Call, id: &str) -> Result<(), Box<Answer>> {
    let known = [
        "name",
        "description",
        "metadata",
        "display_name",
        "display_description",
    ];
    let said = checked(&call.body, "volume", &[], &known)?;
    let mut changes = json!({});
    for (name, value) in said.as_object().into_iter().flatten() {
        changes[name.trim_start_matches("display_")] = value.clone();
    }

    turn(world, id, &changes);
    Ok(())
}

fn delete(world: &mut World, call: &Call, volume: &Value) -> Result<(), Box<Answer>> {
    let id = text(&volume["id"]);
    let snapshots = world.volumes.snapshots.of("volume_id", id);
    let snapshots: Vec<String> = snapshots.map(|one| text(&one["id"]).to_owned()).collect();
    let cascade = call
        .asked("cascade")
        .is_some_and(|word| word.eq_ignore_ascii_case("true"));
    let idle = [
        "available",
        "error",
        "error_restoring",
        "error_extending",
        "error_managing",
    ];
    let free = idle.contains(&text(&volume["status"])) && items(&volume["attachments"]).is_empty();
    let forced = call
        .asked("force")
        .is_some_and(|word| word.eq_ignore_ascii_case("true"));
    if !(free || forced) || !snapshots.is_empty() && !cascade {
        return Err(bad(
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

/// Takes a volume away, in a moment.
pub(crate) fn remove(world: &mut World, id: &str) {
    turn(world, id, &json!({ "status": "deleting" }));
    let id = id.to_owned();
    world.later(1, move |world| {
        world.volumes.volumes.remove(&id);
    });
}

/// `…/metadata` and `…/metadata/{key}`.
fn metadata(world: &mut World, call: &Call, volume: &Value, key: Option<&str>) -> Outcome {
    let mut all = volume["metadata"].clone();
    let missing = || {
        let text = format!(
            "Volume {} has no metadata with key {}.",
            text(&volume["id"]),
            key.unwrap_or_default()
        );
        refused(404, text)
    };
    let answer = match (call.method.as_str(), key) {
        ("GET", None) => return told("metadata", all),
        ("GET", Some(key)) if !all[key].is_null() => return told("meta", json!({ key: all[key] })),
        ("POST", None) => {
            merge(&mut all, &call.body["metadata"]);
            told("metadata", all.clone())
        }
        ("PUT", None) => {
            all = call.body["metadata"].clone();
            told("metadata", all.clone())
        }
        ("PUT", Some(key)) => {
            all[key] = call.body["meta"][key].clone();
            told("meta", json!({ key: all[key] }))
        }
        ("DELETE", Some(key)) if !all[key].is_null() => {
            if let Some(all) = all.as_object_mut() {
                all.shift_remove(key);
            }
            Ok(Answer::empty(200))
        }
        _ => return Err(missing()),
    };
    turn(world, text(&volume["id"]), &json!({ "metadata": all }));
    answer
}
