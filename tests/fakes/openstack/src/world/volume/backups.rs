//! Backups of volumes.

use serde_json::{Value, json};

use super::{listing, volumes::find};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    table::{merge, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::errors::{bad_request, error_response, no_route, validate_body},
    },
};

pub(super) fn handle(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    match (request.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let backups = listing::filter_objects(request, world.volumes.backups.all());
            listing::paginate(request, &world.url, "backups", backups, Value::clone)
        }
        ("POST", []) => create(world, request),
        ("POST", [id, "restore"]) => Ok(restore(world, request, id)),
        (method, [id]) => {
            let found = world.volumes.backups.get(id);
            let found = found.filter(|backup| request.caller.owns(backup)).cloned();
            let found = found
                .ok_or_else(|| error_response(404, format!("Backup {id} could not be found.")))?;
            match method {
                "GET" => ok_response("backup", found),
                "DELETE" => {
                    let id = (*id).to_owned();
                    let deleting = json!({ "status": "deleting" });
                    world.volumes.backups.set(&id, &deleting);
                    world.schedule(1, move |world| drop(world.volumes.backups.remove(&id)));
                    Ok(ApiResponse::empty(202))
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

fn create(world: &mut World, request: &ApiRequest) -> ApiResult {
    let known = ["volume_id", "name", "description", "force"];
    let spec = validate_body(&request.body, "backup", &known[..1], &known)?;
    let volume = find(world, &request.caller, text(&spec["volume_id"]))?;
    if volume["status"] == "in-use" && spec["force"] != true {
        return Err(bad_request(
            "Invalid volume: Backing up an in-use volume must use the force flag.",
        ));
    }
    let id = new_id();
    let backup = json!({
        "id": id,
        "name": spec["name"],
        "description": spec["description"],
        "volume_id": volume["id"],
        "status": "creating",
        "size": volume["size"],
        "fail_reason": null,
        "created_at": now_in_micros(),
        "project_id": request.caller.project,
        "volume_metadata": volume["metadata"],
    });
    world.volumes.backups.add(backup);
    let summary = json!({ "id": id, "name": spec["name"] });
    world.schedule(1, move |world| {
        let available = json!({ "status": "available" });
        world.volumes.backups.set(&id, &available);
    });
    json_response(202, "backup", summary)
}

/// Restores a backup to a volume, without the usual asynchronous delay. As in Cinder, the metadata
/// of the backed-up volume is copied to the target.
///
/// An unknown backup ID is accepted too, so that tests can import a volume that was restored
/// earlier.
fn restore(world: &mut World, request: &ApiRequest, id: &str) -> ApiResponse {
    let target = &request.body["restore"]["volume_id"];
    let backup = world.volumes.backups.get(id);
    let saved = backup.map(|backup| backup["volume_metadata"].clone());
    if let (Some(saved), Some(volume)) = (saved, world.volumes.volumes.get_mut(text(target))) {
        merge(&mut volume["metadata"], &saved);
    }
    let restore = json!({ "backup_id": id, "volume_id": target });
    ApiResponse::new(202, json!({ "restore": restore }))
}
