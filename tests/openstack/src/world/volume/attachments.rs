//! What holds a volume: servers, and whoever asks for an attachment.

use serde_json::{Value, json};

use super::volumes::{find, turn};
use crate::{
    call::{Answer, Call, Outcome, Who, told},
    table::{items, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::refusal::{bad, nothing_there, refused},
    },
};

/// Holds a volume for a server; the attachment's id.
pub(crate) fn reserve(
    world: &mut World,
    who: &Who,
    id: &str,
    server: &str,
) -> Result<String, Box<Answer>> {
    let volume = find(world, who, id)?;
    let status = text(&volume["status"]);
    let shared = volume["multiattach"] == true && status == "in-use";
    // A volume that a new server is made with is reserved while it is still being made.
    if !shared && !["available", "creating", "downloading"].contains(&status) {
        return Err(not_free(world, id, status));
    }
    let attachment = new_id();
    world.volumes.attachments.add(json!({
        "id": attachment, "volume_id": id, "instance": server, "status": "reserved", "attached_at": "", "detached_at": "",
        "attach_mode": "null", "connection_info": {}, "project_id": volume["project_id"],
    }));
    if ["available", "in-use"].contains(&status) {
        turn(world, id, &json!({ "status": "reserved" }));
    }
    Ok(attachment)
}

/// A volume that no server can have as long as it is in this state.
pub(crate) fn not_free(world: &World, id: &str, status: &str) -> Box<Answer> {
    let free = match world.volumes.is_shared(id) {
        true => "available or in-use or downloading",
        false => "available or downloading",
    };
    bad(format!(
        "Invalid volume: Volume {id} status must be {free} to reserve, but the current status is {status}."
    ))
}

/// The volume is in use from now on.
pub(crate) fn attached(world: &mut World, id: &str, attachment: &str, server: &str, device: &str) {
    let time = now_in_micros();
    let Some(volume) = world.volumes.volumes.get(id) else {
        return;
    };
    let mut all = items(&volume["attachments"]).to_vec();
    if all.iter().any(|one| one["attachment_id"] == attachment) {
        return;
    }
    all.push(json!({
        "id": id, "attachment_id": attachment, "volume_id": id, "server_id": server, "host_name": null, "device": device,
        "attached_at": time,
    }));
    turn(
        world,
        id,
        &json!({ "attachments": all, "status": "in-use" }),
    );
    let held = json!({ "status": "attached", "attached_at": time, "attach_mode": "rw" });
    world.volumes.attachments.set(attachment, &held);
}

/// A server is about to let go of a volume.
pub(crate) fn detaching(world: &mut World, id: &str) {
    turn(world, id, &json!({ "status": "detaching" }));
}

/// Ends an attachment; without another the volume is available again.
pub(crate) fn detach(world: &mut World, id: &str, attachment: &str) {
    world.volumes.attachments.remove(attachment);
    let Some(volume) = world.volumes.volumes.get(id) else {
        return;
    };
    let mut left = items(&volume["attachments"]).to_vec();
    left.retain(|one| one["attachment_id"] != attachment);
    let held = world.volumes.attachments.of("volume_id", id);
    let held: Vec<&str> = held.map(|one| text(&one["status"])).collect();
    let status = match text(&volume["status"]) {
        _ if held.contains(&"attached") => "in-use",
        _ if !held.is_empty() => "reserved",
        status @ ("error" | "deleting" | "creating") => status,
        _ => "available",
    };
    let changes = json!({ "attachments": left, "status": status });
    turn(world, id, &changes);
}

pub(super) fn answer(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    if call.version < 27 {
        return Err(refused(404, "The resource could not be found."));
    }
    let who = &call.who;
    match (call.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let own = world.volumes.attachments.all().filter(|one| who.owns(one));
            let shown = own.map(|one| match path {
                [] => json!({
                    "id": one["id"], "volume_id": one["volume_id"], "instance": one["instance"], "status": one["status"],
                }),
                _ => show(one),
            });
            told("attachments", shown.collect::<Value>())
        }
        ("POST", []) => {
            let said = &call.body["attachment"];
            let volume = text(&said["volume_uuid"]);
            let server = text(&said["instance_uuid"]).to_owned();
            let id = reserve(world, who, volume, &server)?;
            told("attachment", world.volumes.attachments.get(&id).map(show))
        }
        (method, [id, rest @ ..]) => {
            let found = world
                .volumes
                .attachments
                .get(id)
                .filter(|one| who.owns(one));
            let Some(found) = found.cloned() else {
                let text = format!(
                    "Volume attachment could not be found with filter: attachment_id = {id}."
                );
                return Err(refused(404, text));
            };
            let volume = text(&found["volume_id"]);
            match (method, rest) {
                ("GET", []) => told("attachment", show(&found)),
                ("PUT", []) => told("attachment", show(&found)),
                ("POST", ["action"]) => {
                    attached(world, volume, id, text(&found["instance"]), "/dev/vdb");
                    Ok(Answer::empty(204))
                }
                ("DELETE", []) => {
                    detach(world, volume, id);
                    told("attachments", json!([]))
                }
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}

fn show(attachment: &Value) -> Value {
    let mut shown = attachment.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.shift_remove("project_id");
    }
    shown
}
