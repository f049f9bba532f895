//! What can be done to a volume besides changing its words.

use serde_json::{Value, json};

use super::{
    attachments::{attached, detach, reserve},
    volumes::turn,
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{items, merge, text},
    world::{
        World,
        compute::refusal::{bad, refused},
    },
};

pub(super) fn act(world: &mut World, call: &Call, volume: &Value) -> Outcome {
    let id = text(&volume["id"]);
    let status = text(&volume["status"]);
    let said = call.body.as_object().and_then(|body| body.iter().next());
    let Some((name, said)) = said else {
        return Err(bad("Malformed request body"));
    };
    match name.as_str() {
        "os-extend" => {
            let size = said["new_size"].as_u64().unwrap_or_default();
            let old = volume["size"].as_u64().unwrap_or_default();
            if status != "available" && !(status == "in-use" && call.version >= 42) {
                return Err(bad(format!(
                    "Invalid volume: Volume {id} status must be '{{'status': 'available'}}' to extend, currently {status}."
                )));
            }
            if size <= old {
                return Err(bad(format!(
                    "Invalid input received: New size for extend must be greater than current size. (current: {old}, \
                     extended: {size})."
                )));
            }
            turn(world, id, &json!({ "status": "extending" }));
            let after = json!({ "status": status, "size": size });
            let id = id.to_owned();
            world.later(1, move |world| turn(world, &id, &after));
        }
        "os-retype" => {
            let wanted = &said["new_type"];
            let kind = world
                .volumes
                .types
                .all()
                .find(|one| one["name"] == *wanted || one["id"] == *wanted);
            let Some(kind) = kind else {
                return Err(refused(
                    404,
                    format!("Volume type with name {} could not be found.", text(wanted)),
                ));
            };
            if kind["name"] == volume["volume_type"] {
                return Err(bad(
                    "Invalid volume: Retype needs volume to be in available or in-use state, not be part of an active \
                     migration or a consistency group, requested type has to be different that the one from the volume, and \
                     for in-use volumes front-end qos specs cannot change.",
                ));
            }
            let after = json!({ "status": status, "volume_type": kind["name"], "volume_type_id": kind["id"] });
            turn(world, id, &json!({ "status": "retyping" }));
            let id = id.to_owned();
            world.later(1, move |world| turn(world, &id, &after));
        }
        "os-set_bootable" => {
            let flag = said["bootable"] == true
                || said["bootable"] == "true"
                || said["bootable"] == "True";
            turn(world, id, &json!({ "bootable": flag.to_string() }));
            return Ok(Answer::empty(200));
        }
        "os-update_readonly_flag" => {
            let mut metadata = volume["metadata"].clone();
            let flag =
                said["readonly"] == true || text(&said["readonly"]).eq_ignore_ascii_case("true");
            metadata["readonly"] = (if flag { "True" } else { "False" }).into();
            turn(world, id, &json!({ "metadata": metadata }));
        }
        "os-reset_status" if call.who.admin => {
            turn(world, id, &json!({ "status": said["status"] }));
        }
        "os-reset_status" | "os-force_delete" if !call.who.admin => {
            let act = name.trim_start_matches("os-");
            let text = format!(
                "Policy doesn't allow volume_extension:volume_admin_actions:{act} to be performed."
            );
            return Err(refused(403, text));
        }
        "os-force_delete" => super::remove(world, id),
        "os-reserve" if status != "available" => {
            return Err(bad(format!(
                "Invalid volume: Volume status must be available to reserve, but the status is {status}."
            )));
        }
        "os-reserve" => turn(world, id, &json!({ "status": "attaching" })),
        "os-unreserve" => turn(world, id, &json!({ "status": "available" })),
        "os-begin_detaching" => turn(world, id, &json!({ "status": "detaching" })),
        "os-roll_detaching" => turn(world, id, &json!({ "status": "in-use" })),
        "os-attach" => {
            let server = text(&said["instance_uuid"]);
            if status == "attaching" {
                turn(world, id, &json!({ "status": "available" }));
            }
            let attachment = reserve(world, &call.who, id, server)?;
            attached(world, id, &attachment, server, text(&said["mountpoint"]));
            let mut metadata = volume["metadata"].clone();
            merge(
                &mut metadata,
                &json!({ "readonly": "False", "attached_mode": "rw" }),
            );
            turn(world, id, &json!({ "metadata": metadata }));
        }
        "os-detach" => {
            let wanted = said["attachment_id"].as_str();
            for one in items(&volume["attachments"]) {
                let attachment = text(&one["attachment_id"]);
                if wanted.is_none_or(|wanted| wanted == attachment) {
                    detach(world, id, attachment);
                    let mut metadata = volume["metadata"].clone();
                    if let Some(fields) = metadata.as_object_mut() {
                        fields.shift_remove("attached_mode");
                    }
                    turn(world, id, &json!({ "metadata": metadata }));
                }
            }
        }
        "os-initialize_connection" => {
            return told(
                "connection_info",
                json!({ "driver_volume_type": "fake", "data": {} }),
            );
        }
        "os-terminate_connection" => {}
        _ => {
            return Err(bad(format!(
                "There is no such action: {name}. Verify the request body and Content-Type header and try again."
            )));
        }
    }
    Ok(Answer::empty(202))
}
