//! Flavors, their extra specs and who may use them.

use serde_json::{Value, json};

use super::{
    Compute,
    refusal::{bad, checked, nothing_there, refused},
    server::links,
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{items, merge, text},
    time::new_id,
    world::World,
};

impl Compute {
    /// Adds a flavor, with what is left open.
    pub(crate) fn add_flavor(&mut self, said: &Value) -> Value {
        let id = said["id"]
            .as_str()
            .filter(|id| *id != "auto")
            .map_or_else(new_id, str::to_owned);
        let public = &said["os-flavor-access:is_public"];
        self.flavors.add(json!({
            "id": id,
            "name": said["name"],
            "ram": said["ram"],
            "disk": said["disk"],
            "vcpus": said["vcpus"],
            "swap": said["swap"].as_u64().unwrap_or(0),
            "OS-FLV-EXT-DATA:ephemeral": said["OS-FLV-EXT-DATA:ephemeral"].as_u64().unwrap_or(0),
            "OS-FLV-DISABLED:disabled": false,
            "os-flavor-access:is_public": public.as_bool().unwrap_or(true),
            "rxtx_factor": said["rxtx_factor"].as_f64().unwrap_or(1.0),
            "description": said["description"],
            "extra_specs": {},
            "projects": [],
        }))
    }
}

fn show(call: &Call, url: &str, flavor: &Value) -> Value {
    let mut shown = flavor.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.shift_remove("projects");
        if call.version < 55 {
            fields.shift_remove("description");
        }
        if call.version < 61 {
            fields.shift_remove("extra_specs");
        }
    }
    if call.version < 75 && flavor["swap"] == 0 {
        shown["swap"] = "".into();
    }
    shown["links"] = links(url, "flavors", text(&flavor["id"]));
    shown
}

fn visible(call: &Call, flavor: &Value) -> bool {
    call.who.admin
        || flavor["os-flavor-access:is_public"] == true
        || items(&flavor["projects"])
            .iter()
            .any(|one| *one == *call.who.project)
}

pub(super) fn answer(world: &mut World, call: &Call, path: &[&str]) -> Outcome {
    let url = world.url.clone();
    let flavors = &mut world.compute.flavors;
    let rule = "os_compute_api:os-flavor-manage";
    let act = match call.method.as_str() {
        "POST" => "create",
        "PUT" => "update",
        _ => "delete",
    };

    if call.method != "GET" && path != ["action"] && !call.who.admin {
        return Err(refused(
            403,
            format!("Policy doesn't allow {rule}:{act} to be performed."),
        ));
    }
    match (call.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let public = call.asked("is_public").unwrap_or("true").to_lowercase();
            let wanted = |flavor: &&Value| match public.as_str() {
                _ if !call.who.admin => visible(call, flavor),
                "none" => true,
                word => flavor["os-flavor-access:is_public"] == ["true", "1"].contains(&word),
            };
            let mut found: Vec<&Value> = flavors.all().filter(wanted).collect();
            let key = match call.asked("sort_key") {
                None | Some("flavorid") => "id",
                Some("memory_mb") => "ram",
                Some("root_gb") => "disk",
                Some(key) => key,
            };
            found.sort_by_key(|flavor| (flavor[key].as_u64(), text(&flavor[key]).to_owned()));
            if call.asked("sort_dir") == Some("desc") {
                found.reverse();
            }
            let at = call
                .asked("marker")
                .and_then(|id| found.iter().position(|one| one["id"] == id));
            let limit = call
                .asked("limit")
                .and_then(|limit| limit.parse().ok())
                .unwrap_or(1000);
            let page = found
                .into_iter()
                .skip(at.map_or(0, |at| at + 1))
                .take(limit);
            let shown = page.map(|flavor| match path {
                [] => {
                    let mut one = json!({
                        "id": flavor["id"], "name": flavor["name"], "links": links(&url, "flavors", text(&flavor["id"])),
                    });
                    if call.version >= 55 {
                        one["description"] = flavor["description"].clone();
                    }
                    one
                }
                _ => show(call, &url, flavor),
            });
            told("flavors", shown.collect::<Value>())
        }
        ("POST", []) => {
            let known = [
                "name",
                "id",
                "ram",
                "vcpus",
                "disk",
                "swap",
                "OS-FLV-EXT-DATA:ephemeral",
                "rxtx_factor",
                "os-flavor-access:is_public",
                "description",
            ];
            let known = if call.version >= 55 {
                &known
            } else {
                &known[..9]
            };
            let said = checked(
                &call.body,
                "flavor",
                &["name", "ram", "vcpus", "disk"],
                known,
            )?;

            let named = |one: &Value| one["name"] == said["name"];
            if flavors.all().any(named) {
                let text = format!("Flavor with name {} already exists.", text(&said["name"]));
                return Err(refused(409, text));
            }
            if flavors.get(text(&said["id"])).is_some() {
                let text = format!("Flavor with ID {} already exists.", text(&said["id"]));
                return Err(refused(409, text));
            }
            let made = world.compute.add_flavor(said);
            told("flavor", show(call, &url, &made))
        }
        (method, [id, rest @ ..]) => {
            let found = flavors.get(id).filter(|flavor| visible(call, flavor));
            let Some(flavor) = found.cloned() else {
                return Err(refused(404, format!("Flavor {id} could not be found.")));
            };
            match (method, rest) {
                ("GET", []) => told("flavor", show(call, &url, &flavor)),
                ("PUT", []) if call.version >= 55 => {
                    let description = call.body["flavor"]["description"].clone();
                    flavors.set(id, &json!({ "description": description }));
                    let changed = flavors.get(id).map(|flavor| show(call, &url, flavor));
                    told("flavor", changed)
                }
                ("DELETE", []) => {
                    flavors.remove(id);
                    Ok(Answer::empty(202))
                }
                (_, ["os-extra_specs", key @ ..]) => {
                    let mut specs = flavor["extra_specs"].clone();
                    let answer = extra_specs(call, id, &mut specs, key.first().copied())?;
                    flavors.set(id, &json!({ "extra_specs": specs }));
                    Ok(answer)
                }
                ("GET", ["os-flavor-access"]) => {
                    if flavor["os-flavor-access:is_public"] == true {
                        return Err(refused(
                            404,
                            "Access list not available for public flavors.",
                        ));
                    }
                    told("flavor_access", access(&flavor))
                }
                ("POST", ["action"]) => change_access(world, call, &flavor),
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}

fn extra_specs(call: &Call, id: &str, specs: &mut Value, key: Option<&str>) -> Outcome {
    let missing = |key: &str| {
        refused(
            404,
            format!("Flavor {id} has no extra specs with key {key}."),
        )
    };
    match (call.method.as_str(), key) {
        ("GET", None) => told("extra_specs", specs.clone()),
        ("POST", None) => {
            if !call.body["extra_specs"].is_object() {
                return Err(bad("'extra_specs' is a required property"));
            }

            merge(specs, &call.body["extra_specs"]);
            told("extra_specs", call.body["extra_specs"].clone())
        }
        ("PUT", Some(key)) => {
            if call.body[key].is_null() {
                return Err(bad("Request body and URI mismatch"));
            }
            specs[key] = call.body[key].clone();
            Ok(Answer::new(200, json!({ key: specs[key] })))
        }
        (_, Some(key)) if specs[key].is_null() => Err(missing(key)),
        ("GET", Some(key)) => Ok(Answer::new(200, json!({ key: specs[key] }))),
        ("DELETE", Some(key)) => {
            if let Some(specs) = specs.as_object_mut() {
                specs.shift_remove(key);
            }
            Ok(Answer::empty(200))
        }
        _ => Err(nothing_there()),
    }
}

fn access(flavor: &Value) -> Value {
    let projects = items(&flavor["projects"]).iter();
    projects
        .map(|project| json!({ "flavor_id": flavor["id"], "tenant_id": project }))
        .collect()
}

fn change_access(world: &mut World, call: &Call, flavor: &Value) -> Outcome {
    if !call.who.admin {
        let text = "Policy doesn't allow os_compute_api:os-flavor-access:add_tenant_access to be performed.";
        return Err(refused(403, text));
    }
    let id = text(&flavor["id"]);
    let mut projects = items(&flavor["projects"]).to_vec();
    let project = |name: &str| call.body[name]["tenant"].clone();
    let (added, removed) = (project("addTenantAccess"), project("removeTenantAccess"));
    let has = |project: &Value| projects.contains(project);
    if added.is_string() {
        if flavor["os-flavor-access:is_public"] == true {
            return Err(refused(409, "Can not add access to a public flavor."));
        }
        if has(&added) {
            let text = format!(
                "Flavor access already exists for flavor {id} and project {} combination.",
                text(&added)
            );
            return Err(refused(409, text));
        }
        projects.push(added);
    } else if removed.is_string() {
        if !has(&removed) {
            let text = format!(
                "Flavor access not found for {id} / {} combination.",
                text(&removed)
            );
            return Err(refused(404, text));
        }
        projects.retain(|one| *one != removed);
    } else {
        return Err(bad("There is no such action"));
    }
    world
        .compute
        .flavors
        .set(id, &json!({ "projects": projects }));
    told("flavor_access", world.compute.flavors.get(id).map(access))
}
