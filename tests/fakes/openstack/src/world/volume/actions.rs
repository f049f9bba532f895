//! Volume actions (`POST /volumes/{id}/action`).

use serde_json::{Value, json};

use super::{
    attachments::{complete_attachment, detach, reserve},
    volumes::apply_changes,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{items, merge, text},
    world::{
        World,
        compute::errors::{bad_request, error_response},
    },
};

pub(super) fn handle_action(world: &mut World, request: &ApiRequest, volume: &Value) -> ApiResult {
    let id = text(&volume["id"]);
    let status = text(&volume["status"]);
    let args = request.body.as_object().and_then(|body| body.iter().next());
    let Some((name, args)) = args else {
        return Err(bad_request("Malformed request body"));
    };
    match name.as_str() {
        "os-extend" => {
            let size = args["new_size"].as_u64().unwrap_or_default();
            let old = volume["size"].as_u64().unwrap_or_default();
            if status != "available" && !(status == "in-use" && request.version >= 42) {
                return Err(bad_request(format!(
                    "Invalid volume: Volume {id} status must be '{{'status': 'available'}}' to extend, currently {status}."
                )));
            }
            if size <= old {
                return Err(bad_request(format!(
                    "Invalid input received: New size for extend must be greater than current size. (current: {old}, \
                     extended: {size})."
                )));
            }
            apply_changes(world, id, &json!({ "status": "extending" }));
            let after = json!({ "status": status, "size": size });
            let id = id.to_owned();
            world.schedule(1, move |world| apply_changes(world, &id, &after));
        }
        "os-retype" => {
            let wanted = &args["new_type"];
            let kind = world
                .volumes
                .types
                .all()
                .find(|item| item["name"] == *wanted || item["id"] == *wanted);
            let Some(kind) = kind else {
                return Err(error_response(
                    404,
                    format!("Volume type with name {} could not be found.", text(wanted)),
                ));
            };
            if kind["name"] == volume["volume_type"] {
                return Err(bad_request(
                    "Invalid volume: Retype needs volume to be in available or in-use state, not be part of an active \
                     migration or a consistency group, requested type has to be different that the one from the volume, and \
                     for in-use volumes front-end qos specs cannot change.",
                ));
            }
            let after = json!({ "status": status, "volume_type": kind["name"], "volume_type_id": kind["id"] });
            apply_changes(world, id, &json!({ "status": "retyping" }));
            let id = id.to_owned();
            world.schedule(1, move |world| apply_changes(world, &id, &after));
        }
        "os-set_bootable" => {
            let flag = args["bootable"] == true
                || args["bootable"] == "true"
                || args["bootable"] == "True";
            apply_changes(world, id, &json!({ "bootable": flag.to_string() }));
            return Ok(ApiResponse::empty(200));
        }
        "os-update_readonly_flag" => {
            let mut metadata = volume["metadata"].clone();
            let flag =
                args["readonly"] == true || text(&args["readonly"]).eq_ignore_ascii_case("true");
            metadata["readonly"] = (if flag { "True" } else { "False" }).into();
            apply_changes(world, id, &json!({ "metadata": metadata }));
        }
        "os-reset_status" if request.caller.admin => {
            apply_changes(world, id, &json!({ "status": args["status"] }));
        }
        "os-reset_status" | "os-force_delete" if !request.caller.admin => {
            let action = name.trim_start_matches("os-");
            let text = format!(
                "Policy doesn't allow volume_extension:volume_admin_actions:{action} to be performed."
            );
            return Err(error_response(403, text));
        }
        "os-force_delete" => super::remove(world, id),
        "os-reserve" if status != "available" => {
            return Err(bad_request(format!(
                "Invalid volume: Volume status must be available to reserve, but the status is {status}."
            )));
        }
        "os-reserve" => apply_changes(world, id, &json!({ "status": "attaching" })),
        "os-unreserve" => apply_changes(world, id, &json!({ "status": "available" })),
        "os-begin_detaching" => apply_changes(world, id, &json!({ "status": "detaching" })),
        "os-roll_detaching" => apply_changes(world, id, &json!({ "status": "in-use" })),
        "os-attach" => {
            let server = text(&args["instance_uuid"]);
            if status == "attaching" {
                apply_changes(world, id, &json!({ "status": "available" }));
            }
            let attachment = reserve(world, &request.caller, id, server)?;
            complete_attachment(world, id, &attachment, server, text(&args["mountpoint"]));
            let mut metadata = volume["metadata"].clone();
            merge(
                &mut metadata,
                &json!({ "readonly": "False", "attached_mode": "rw" }),
            );
            apply_changes(world, id, &json!({ "metadata": metadata }));
        }
        "os-detach" => {
            let wanted = args["attachment_id"].as_str();
            for item in items(&volume["attachments"]) {
                let attachment = text(&item["attachment_id"]);
                if wanted.is_none_or(|wanted| wanted == attachment) {
                    detach(world, id, attachment);
                    let mut metadata = volume["metadata"].clone();
                    if let Some(fields) = metadata.as_object_mut() {
                        fields.shift_remove("attached_mode");
                    }
                    apply_changes(world, id, &json!({ "metadata": metadata }));
                }
            }
        }
        "os-initialize_connection" => {
            return ok_response(
                "connection_info",
                json!({ "driver_volume_type": "fake", "data": {} }),
            );
        }
        "os-terminate_connection" => {}
        _ => {
            return Err(bad_request(format!(
                "There is no such action: {name}. Verify the request body and Content-Type header and try again."
            )));
        }
    }
    Ok(ApiResponse::empty(202))
}
