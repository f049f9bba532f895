//! Volume attachments, created by Nova or through the attachments API.

use serde_json::{Value, json};

use super::volumes::{apply_changes, find};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    table::{items, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::errors::{bad_request, error_response, no_route},
    },
};

/// Reserves a volume for a server and returns the attachment ID.
pub(crate) fn reserve(
    world: &mut World,
    caller: &Caller,
    id: &str,
    server: &str,
) -> Result<String, Box<ApiResponse>> {
    let volume = find(world, caller, id)?;
    let status = text(&volume["status"]);
    let shared = volume["multiattach"] == true && status == "in-use";
    // Also accept `creating` and `downloading`. When Nova creates a volume for a new server, it
    // reserves the volume before the creation has finished.
    if !shared && !["available", "creating", "downloading"].contains(&status) {
        return Err(not_reservable(world, id, status));
    }
    let attachment = new_id();
    world.volumes.attachments.add(json!({
        "id": attachment, "volume_id": id, "instance": server, "status": "reserved", "attached_at": "", "detached_at": "",
        "attach_mode": "null", "connection_info": {}, "project_id": volume["project_id"],
    }));
    if ["available", "in-use"].contains(&status) {
        apply_changes(world, id, &json!({ "status": "reserved" }));
    }
    Ok(attachment)
}

/// Builds the error for a volume that cannot be reserved in its current status.
pub(crate) fn not_reservable(world: &World, id: &str, status: &str) -> Box<ApiResponse> {
    let allowed = if world.volumes.is_multiattach(id) {
        "available or in-use or downloading"
    } else {
        "available or downloading"
    };
    bad_request(format!(
        "Invalid volume: Volume {id} status must be {allowed} to reserve, but the current status is {status}."
    ))
}

/// Completes an attachment and sets the volume to `in-use`.
pub(crate) fn complete_attachment(
    world: &mut World,
    id: &str,
    attachment: &str,
    server: &str,
    device: &str,
) {
    let time = now_in_micros();
    let Some(volume) = world.volumes.volumes.get(id) else {
        return;
    };
    let mut all = items(&volume["attachments"]).to_vec();
    if all.iter().any(|item| item["attachment_id"] == attachment) {
        return;
    }
    all.push(json!({
        "id": id, "attachment_id": attachment, "volume_id": id, "server_id": server, "host_name": null, "device": device,
        "attached_at": time,
    }));
    apply_changes(
        world,
        id,
        &json!({ "attachments": all, "status": "in-use" }),
    );
    let changes = json!({ "status": "attached", "attached_at": time, "attach_mode": "rw" });
    world.volumes.attachments.set(attachment, &changes);
}

/// Sets the volume's status to `detaching`.
pub(crate) fn begin_detach(world: &mut World, id: &str) {
    apply_changes(world, id, &json!({ "status": "detaching" }));
}

/// Removes an attachment. The volume becomes `available` once no attachment remains.
pub(crate) fn detach(world: &mut World, id: &str, attachment: &str) {
    world.volumes.attachments.remove(attachment);
    let Some(volume) = world.volumes.volumes.get(id) else {
        return;
    };
    let mut remaining = items(&volume["attachments"]).to_vec();
    remaining.retain(|item| item["attachment_id"] != attachment);
    let statuses = world.volumes.attachments.filter_by("volume_id", id);
    let statuses: Vec<&str> = statuses.map(|item| text(&item["status"])).collect();
    let status = match text(&volume["status"]) {
        _ if statuses.contains(&"attached") => "in-use",
        _ if !statuses.is_empty() => "reserved",
        status @ ("error" | "deleting" | "creating") => status,
        _ => "available",
    };
    let changes = json!({ "attachments": remaining, "status": status });
    apply_changes(world, id, &changes);
}

pub(super) fn handle(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    if request.version < 27 {
        return Err(error_response(404, "The resource could not be found."));
    }
    let caller = &request.caller;
    match (request.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let own = world
                .volumes
                .attachments
                .all()
                .filter(|item| caller.owns(item));
            let rendered = own.map(|item| match path {
                [] => json!({
                    "id": item["id"], "volume_id": item["volume_id"], "instance": item["instance"], "status": item["status"],
                }),
                _ => render(item),
            });
            ok_response("attachments", rendered.collect::<Value>())
        }
        ("POST", []) => {
            let spec = &request.body["attachment"];
            let volume = text(&spec["volume_uuid"]);
            let server = text(&spec["instance_uuid"]).to_owned();
            let id = reserve(world, caller, volume, &server)?;
            ok_response("attachment", world.volumes.attachments.get(&id).map(render))
        }
        (method, [id, rest @ ..]) => {
            let found = world
                .volumes
                .attachments
                .get(id)
                .filter(|item| caller.owns(item));
            let Some(found) = found.cloned() else {
                let text = format!(
                    "Volume attachment could not be found with filter: attachment_id = {id}."
                );
                return Err(error_response(404, text));
            };
            let volume = text(&found["volume_id"]);
            match (method, rest) {
                ("GET", []) => ok_response("attachment", render(&found)),
                ("PUT", []) => ok_response("attachment", render(&found)),
                ("POST", ["action"]) => {
                    complete_attachment(world, volume, id, text(&found["instance"]), "/dev/vdb");
                    Ok(ApiResponse::empty(204))
                }
                ("DELETE", []) => {
                    detach(world, volume, id);
                    ok_response("attachments", json!([]))
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

fn render(attachment: &Value) -> Value {
    let mut rendered = attachment.clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.shift_remove("project_id");
    }
    rendered
}
