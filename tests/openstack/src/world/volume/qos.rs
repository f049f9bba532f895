//! QoS specs, the volume types that they hold for, and how types are encrypted.

use serde_json::{Value, json};

use super::links;
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{merge, text},
    time::{new_id, now_in_micros},
    world::{
        World,
        compute::refusal::{bad, nothing_there, refused},
    },
};

/// What is said of specs beside their name, and who heeds them.
fn keys(said: &Value) -> Value {
    let mut keys = said.clone();
    if let Some(keys) = keys.as_object_mut() {
        keys.retain(|name, _| name != "name" && name != "consumer");
    }
    keys
}

fn barred(act: &str) -> Box<Answer> {
    refused(
        403,
        format!("Policy doesn't allow volume_extension:{act} to be performed."),
    )
}

pub(super) fn specs(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    if !call.who.admin {
        return Err(barred("qos_specs_manage"));
    }
    let (url, volumes) = (world.url.clone(), &mut world.volumes);
    let said = &call.body["qos_specs"];
    let (id, rest) = match (call.method.as_str(), path) {
        ("GET", []) => return told("qos_specs", volumes.specs.list()),
        ("POST", []) => {
            let name = text(&said["name"]);
            if volumes.specs.of("name", name).next().is_some() {
                return Err(refused(409, format!("QoS Specs {name} already exists.")));
            }
            let consumer = said["consumer"].as_str().unwrap_or("back-end");
            let made = volumes.specs.add(json!({
                "id": new_id(), "name": name, "consumer": consumer, "specs": keys(said),
            }));
            let links = links(&url, "qos-specs", text(&made["id"]));
            return Ok(Answer::new(
                200,
                json!({ "qos_specs": made, "links": links }),
            ));
        }
        (_, [id, rest @ ..]) => (*id, rest),
        _ => return Err(nothing_there()),
    };
    let Some(mut specs) = volumes.specs.get(id).cloned() else {
        return Err(refused(404, format!("No such QoS spec {id}.")));
    };
    let kind = call.asked("vol_type_id").unwrap_or_default();
    match (call.method.as_str(), rest) {
        ("GET", []) => {
            let links = links(&url, "qos-specs", id);
            Ok(Answer::new(
                200,
                json!({ "qos_specs": specs, "links": links }),
            ))
        }
        ("PUT", []) => {
            merge(&mut specs["specs"], &keys(said));
            if !said["consumer"].is_null() {
                specs["consumer"] = said["consumer"].clone();
            }
            volumes.specs.add(specs);
            told("qos_specs", said.clone())
        }
        ("PUT", ["delete_keys"]) => {
            for key in crate::table::items(&call.body["keys"]) {
                let keys = specs["specs"].as_object_mut();
                if keys.and_then(|keys| keys.shift_remove(text(key))).is_none() {
                    let message = format!("QoS spec {id} has no spec with key {}.", text(key));
                    return Err(refused(404, message));
                }
            }
            volumes.specs.add(specs);
            Ok(Answer::empty(202))
        }
        ("DELETE", []) if volumes.types.of("qos_specs_id", id).next().is_some() => {
            Err(bad("Qos specs still in use."))
        }
        ("DELETE", []) => {
            volumes.specs.remove(id);
            Ok(Answer::empty(202))
        }
        ("GET", ["associations"]) => {
            let one = |kind: &Value| json!({ "association_type": "volume_type", "name": kind["name"], "id": kind["id"] });
            let joined = volumes.types.of("qos_specs_id", id).map(one);
            told("qos_associations", joined.collect::<Value>())
        }
        ("GET", [act @ ("associate" | "disassociate")]) => {
            let joined = if *act == "associate" {
                json!(id)
            } else {
                Value::Null
            };
            volumes.types.set(kind, &json!({ "qos_specs_id": joined }));
            Ok(Answer::empty(202))
        }
        _ => Err(nothing_there()),
    }
}

/// The encryption of a volume type, which has one or none.
pub(super) fn encryption(world: &mut World, call: &Call, kind: &str, own: Option<&str>) -> Outcome {
    let table = &mut world.volumes.encryptions;
    let there = table.get(kind).cloned();
    let missing = || {
        let message = format!("Volume type encryption for type {kind} does not exist.");
        refused(404, message)
    };
    let said = &call.body["encryption"];
    match (call.method.as_str(), there) {
        ("GET", there) => {
            let mut shown = there.unwrap_or_else(|| json!({}));
            shown
                .as_object_mut()
                .map(|fields| fields.shift_remove("id"));
            Ok(Answer::new(200, shown))
        }
        ("POST", Some(_)) => {
            let message = format!("Volume type encryption for type {kind} already exists.");
            Err(bad(message))
        }
        ("POST", None) => {
            let own = new_id();
            let mut made = json!({
                "id": kind, "encryption_id": own, "cipher": null, "key_size": null, "provider": null,
                "control_location": "front-end", "volume_type_id": kind, "deleted_at": null, "deleted": false,
                "created_at": now_in_micros(), "updated_at": null,
            });
            merge(&mut made, said);
            table.add(made);
            let mut told = said.clone();
            merge(
                &mut told,
                &json!({ "volume_type_id": kind, "encryption_id": own }),
            );
            Ok(Answer::new(200, json!({ "encryption": told })))
        }
        (method, Some(there)) if own.is_some_and(|own| there["encryption_id"] == own) => {
            match method {
                "PUT" => {
                    table.set(kind, said);
                    told("encryption", said.clone())
                }
                _ => {
                    table.remove(kind);
                    Ok(Answer::empty(202))
                }
            }
        }
        _ => Err(missing()),
    }
}
