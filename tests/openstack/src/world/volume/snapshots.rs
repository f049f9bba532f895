//! Snapshots of volumes.

use serde_json::{Value, json};

use super::{listing, volumes::find};
use crate::{
    call::{Answer, Call, Outcome, answered, told},
    table::{merge, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::refusal::{bad, checked, nothing_there, refused},
    },
};

pub(super) fn answer(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    match (call.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let snapshots = listing::chosen(call, world.volumes.snapshots.all());
            let detailed = !path.is_empty();
            listing::page(call, &world.url, "snapshots", snapshots, |one| {
                show(one, detailed)
            })
        }
        ("POST", []) => create(world, call),
        (method, [id, rest @ ..]) => {
            let found = world
                .volumes
                .snapshots
                .get(id)
                .filter(|one| call.who.owns(one));
            let Some(found) = found.cloned() else {
                return Err(refused(404, format!("Snapshot {id} could not be found.")));
            };
            match (method, rest) {
                ("GET", []) => told("snapshot", show(&found, true)),
                ("PUT", []) => {
                    merge_words(world, call, id)?;
                    let changed = world.volumes.snapshots.get(id);
                    told("snapshot", changed.map(|one| show(one, false)))
                }
                ("DELETE", []) => {
                    if !["available", "error"].contains(&text(&found["status"])) {
                        return Err(bad(
                            "Invalid snapshot: Snapshot status must be available or error.",
                        ));
                    }
                    world
                        .volumes
                        .snapshots
                        .set(id, &json!({ "status": "deleting" }));
                    let id = (*id).to_owned();
                    world.later(1, move |world| {
                        world.volumes.snapshots.remove(&id);
                    });
                    Ok(Answer::empty(202))
                }
                ("GET", ["metadata"]) => told("metadata", found["metadata"].clone()),
                ("POST" | "PUT", ["metadata"]) => {
                    let mut all = if method == "PUT" {
                        json!({})
                    } else {
                        found["metadata"].clone()
                    };
                    merge(&mut all, &call.body["metadata"]);
                    world.volumes.snapshots.set(id, &json!({ "metadata": all }));
                    told("metadata", all)
                }
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}

fn show(snapshot: &Value, detailed: bool) -> Value {
    let mut shown = snapshot.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.shift_remove("project_id");
    }
    if detailed {
        shown["os-extended-snapshot-attributes:project_id"] = snapshot["project_id"].clone();
        shown["os-extended-snapshot-attributes:progress"] = (if snapshot["status"] == "available" {
            "100%"
        } else {
            "0%"
        })
        .into();
    }
    shown
}

fn create(world: &mut World, call: &Call) -> Outcome {
    let known = [
        "volume_id",
        "name",
        "description",
        "display_name",
        "display_description",
        "force",
        "metadata",
    ];
    let said = checked(&call.body, "snapshot", &known[..1], &known)?;
    let volume = find(world, &call.who, text(&said["volume_id"]))?;

    let forced = said["force"] == true || call.version >= 66;
    let status = text(&volume["status"]);
    if status != "available" && !(forced && status == "in-use") {
        return Err(bad(format!(
            "Invalid volume: Volume {} status must be available, but current status is: {status}.",
            text(&volume["id"])
        )));
    }
    let id = new_id();
    let made = world.volumes.snapshots.add(json!({
        "id": id,
        "name": if said["name"].is_null() { said["display_name"].clone() } else { said["name"].clone() },
        "description": said["description"],
        "volume_id": volume["id"],
        "status": "creating",
        "size": volume["size"],
        "metadata": said["metadata"].as_object().map_or_else(|| json!({}), |all| all.clone().into()),
        "created_at": now_in_micros(),
        "updated_at": null,
        "project_id": call.who.project,
    }));
    world.later(1, move |world| {
        let ready = json!({ "status": "available", "updated_at": now_in_micros() });
        world.volumes.snapshots.set(&id, &ready);
    });
    answered(202, "snapshot", show(&made, false))
}

fn merge_words(world: &mut World, call: &Call, id: &str) -> Result<(), Box<Answer>> {
    let said = checked(&call.body, "snapshot", &[], &["name", "description"])?;

    world.volumes.snapshots.set(id, said);
    world
        .volumes
        .snapshots
        .set(id, &json!({ "updated_at": now_in_micros() }));
    Ok(())
}
