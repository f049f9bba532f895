//! Snapshots of volumes.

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
            let snapshots = listing::filter_objects(request, world.volumes.snapshots.all());
            let detailed = !path.is_empty();
            listing::paginate(request, &world.url, "snapshots", snapshots, |item| {
                render(item, detailed)
            })
        }
        ("POST", []) => create(world, request),
        (method, [id, rest @ ..]) => {
            let found = world
                .volumes
                .snapshots
                .get(id)
                .filter(|item| request.caller.owns(item));
            let Some(found) = found.cloned() else {
                return Err(error_response(
                    404,
                    format!("Snapshot {id} could not be found."),
                ));
            };
            match (method, rest) {
                ("GET", []) => ok_response("snapshot", render(&found, true)),
                ("PUT", []) => {
                    update(world, request, id)?;
                    let changed = world.volumes.snapshots.get(id);
                    ok_response("snapshot", changed.map(|item| render(item, false)))
                }
                ("DELETE", []) => {
                    if !["available", "error"].contains(&text(&found["status"])) {
                        return Err(bad_request(
                            "Invalid snapshot: Snapshot status must be available or error.",
                        ));
                    }
                    world
                        .volumes
                        .snapshots
                        .set(id, &json!({ "status": "deleting" }));
                    let id = (*id).to_owned();
                    world.schedule(1, move |world| {
                        world.volumes.snapshots.remove(&id);
                    });
                    Ok(ApiResponse::empty(202))
                }
                ("GET", ["metadata"]) => ok_response("metadata", found["metadata"].clone()),
                ("POST" | "PUT", ["metadata"]) => {
                    let mut all = if method == "PUT" {
                        json!({})
                    } else {
                        found["metadata"].clone()
                    };
                    merge(&mut all, &request.body["metadata"]);
                    world.volumes.snapshots.set(id, &json!({ "metadata": all }));
                    ok_response("metadata", all)
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

fn render(snapshot: &Value, detailed: bool) -> Value {
    let mut rendered = snapshot.clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.shift_remove("project_id");
    }
    if detailed {
        rendered["os-extended-snapshot-attributes:project_id"] = snapshot["project_id"].clone();
        rendered["os-extended-snapshot-attributes:progress"] =
            (if snapshot["status"] == "available" {
                "100%"
            } else {
                "0%"
            })
            .into();
    }
    rendered
}

fn create(world: &mut World, request: &ApiRequest) -> ApiResult {
    let known = [
        "volume_id",
        "name",
        "description",
        "display_name",
        "display_description",
        "force",
        "metadata",
    ];
    let spec = validate_body(&request.body, "snapshot", &known[..1], &known)?;
    let volume = find(world, &request.caller, text(&spec["volume_id"]))?;

    let forced = spec["force"] == true || request.version >= 66;
    let status = text(&volume["status"]);
    if status != "available" && !(forced && status == "in-use") {
        return Err(bad_request(format!(
            "Invalid volume: Volume {} status must be available, but current status is: {status}.",
            text(&volume["id"])
        )));
    }
    let id = new_id();
    let created = world.volumes.snapshots.add(json!({
        "id": id,
        "name": if spec["name"].is_null() { spec["display_name"].clone() } else { spec["name"].clone() },
        "description": spec["description"],
        "volume_id": volume["id"],
        "status": "creating",
        "size": volume["size"],
        "metadata": spec["metadata"].as_object().map_or_else(|| json!({}), |all| all.clone().into()),
        "created_at": now_in_micros(),
        "updated_at": null,
        "project_id": request.caller.project,
    }));
    world.schedule(1, move |world| {
        let ready = json!({ "status": "available", "updated_at": now_in_micros() });
        world.volumes.snapshots.set(&id, &ready);
    });
    json_response(202, "snapshot", render(&created, false))
}

fn update(world: &mut World, request: &ApiRequest, id: &str) -> Result<(), Box<ApiResponse>> {
    let spec = validate_body(&request.body, "snapshot", &[], &["name", "description"])?;

    world.volumes.snapshots.set(id, spec);
    world
        .volumes
        .snapshots
        .set(id, &json!({ "updated_at": now_in_micros() }));
    Ok(())
}
