//! Volume types.

use serde_json::{Value, json};

use super::{Volumes, access};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{merge, text},
    time::new_id,
    world::{
        World,
        compute::refusal::{bad, nothing_there, refused},
    },
};

/// The type of a volume that nobody gave one.
pub(super) const DEFAULT: &str = "fake";

impl Volumes {
    pub(crate) fn add_type(&mut self, name: &str, specs: Value) -> Value {
        let description = (name == "__DEFAULT__").then_some("Default Volume Type");
        self.types.add(json!({
            "id": new_id(), "name": name, "is_public": true, "description": description, "extra_specs": specs,
            "qos_specs_id": null, "projects": [],
        }))
    }
}

fn show(call: &Call, kind: &Value) -> Value {
    let mut shown = without(kind.clone(), &["projects"]);
    shown["os-volume-type-access:is_public"] = kind["is_public"].clone();
    if let (false, Some(fields)) = (call.who.admin, shown.as_object_mut()) {
        fields.insert("extra_specs".to_owned(), json!({}));
        fields.shift_remove("qos_specs_id");
    }
    shown
}

/// The type without some fields, which not every answer has.
fn without(mut shown: Value, names: &[&str]) -> Value {
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
    shown
}

pub(super) fn answer(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    let types = &mut world.volumes.types;
    if call.method != "GET" && !call.who.admin {
        let act = match (call.method.as_str(), path) {
            (_, [_, _, ..]) => "types_extra_specs:create",
            ("POST", _) => "type_create",
            ("PUT", _) => "type_update",
            _ => "type_delete",
        };
        let text = format!("Policy doesn't allow volume_extension:{act} to be performed.");
        return Err(refused(403, text));
    }
    let missing = |id: &str| refused(404, format!("Volume type {id} could not be found."));
    match (call.method.as_str(), path) {
        ("GET", []) => {
            let wanted = match call.asked("is_public").filter(|_| call.who.admin) {
                None => Some(true),
                Some(word) => word.to_lowercase().parse().ok(),
            };
            let fits = |kind: &&Value| match wanted {
                Some(wanted) if call.who.admin => kind["is_public"] == wanted,
                _ => access::visible(&call.who, kind),
            };
            // All on one page, whatever `marker` says, as a service answers that does not know it: who turns pages has to notice.
            let found = types.all().rev().filter(fits);
            told(
                "volume_types",
                found.map(|kind| show(call, kind)).collect::<Value>(),
            )
        }
        ("GET", ["default"]) => told(
            "volume_type",
            types.of("name", DEFAULT).next().map(|kind| {
                without(
                    show(call, kind),
                    &["qos_specs_id", "os-volume-type-access:is_public"],
                )
            }),
        ),
        ("POST", []) => {
            let said = &call.body["volume_type"];
            let name = text(&said["name"]);
            if name.is_empty() {
                return Err(bad("Volume type name can not be empty."));
            }
            if types.all().any(|kind| kind["name"] == name) {
                return Err(refused(409, format!("Volume Type {name} already exists.")));
            }
            let specs = said["extra_specs"].as_object().cloned().unwrap_or_default();
            let mut made = world.volumes.add_type(name, specs.into());
            made["description"] = said["description"].clone();
            if said["os-volume-type-access:is_public"] == false {
                made["is_public"] = false.into();
            }
            let made = world.volumes.types.add(made);
            told("volume_type", without(show(call, &made), &["qos_specs_id"]))
        }
        (method, [id, rest @ ..]) => {
            let found = types
                .get(id)
                .filter(|kind| access::visible(&call.who, kind));
            let Some(mut kind) = found.cloned() else {
                return Err(missing(id));
            };
            match (method, rest) {
                ("GET", []) => told("volume_type", show(call, &kind)),
                ("PUT", []) => {
                    for name in ["name", "description", "is_public"] {
                        if let Some(value) = call.body["volume_type"].get(name) {
                            kind[name] = value.clone();
                        }
                    }
                    let changed = show(call, &types.add(kind));
                    told(
                        "volume_type",
                        without(
                            changed,
                            &["qos_specs_id", "os-volume-type-access:is_public"],
                        ),
                    )
                }
                ("DELETE", []) => {
                    if world
                        .volumes
                        .volumes
                        .all()
                        .any(|volume| volume["volume_type_id"] == *id)
                    {
                        return Err(bad("Target volume type is still in use."));
                    }
                    world.volumes.types.remove(id);
                    Ok(Answer::empty(202))
                }
                (_, ["encryption", own @ ..]) => {
                    super::qos::encryption(world, call, id, own.first().copied())
                }
                ("GET", ["os-volume-type-access"]) => access::list(call, &kind),
                ("POST", ["action"]) => access::change(types, call, &kind),
                ("GET", ["extra_specs"]) => told("extra_specs", kind["extra_specs"].clone()),
                ("POST", ["extra_specs"]) => {
                    merge(&mut kind["extra_specs"], &call.body["extra_specs"]);
                    types.add(kind);
                    told("extra_specs", call.body["extra_specs"].clone())
                }
                ("GET", ["extra_specs", key]) if !kind["extra_specs"][*key].is_null() => {
                    Ok(Answer::new(200, json!({ *key: kind["extra_specs"][*key] })))
                }
                ("PUT", ["extra_specs", key]) => {
                    kind["extra_specs"][*key] = call.body[*key].clone();
                    types.add(kind);
                    Ok(Answer::new(200, call.body.clone()))
                }
                ("DELETE", ["extra_specs", key]) if !kind["extra_specs"][*key].is_null() => {
                    if let Some(specs) = kind["extra_specs"].as_object_mut() {
                        specs.shift_remove(*key);
                    }
                    types.add(kind);
                    Ok(Answer::empty(202))
                }
                (_, ["extra_specs", key]) => {
                    let text = format!("Volume Type {id} has no extra specs with key {key}.");
                    Err(refused(404, text))
                }
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}
