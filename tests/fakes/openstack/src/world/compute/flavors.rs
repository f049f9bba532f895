//! Flavors, with their extra specs and access lists.

use serde_json::{Value, json};

use super::{
    Compute,
    errors::{bad_request, error_response, no_route, validate_body},
    server::links,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{items, merge, text},
    time::new_id,
    world::World,
};

impl Compute {
    /// Adds a flavor, using defaults for omitted fields.
    pub(crate) fn add_flavor(&mut self, spec: &Value) -> Value {
        let id = spec["id"]
            .as_str()
            .filter(|id| *id != "auto")
            .map_or_else(new_id, str::to_owned);
        let public = &spec["os-flavor-access:is_public"];
        self.flavors.add(json!({
            "id": id,
            "name": spec["name"],
            "ram": spec["ram"],
            "disk": spec["disk"],
            "vcpus": spec["vcpus"],
            "swap": spec["swap"].as_u64().unwrap_or(0),
            "OS-FLV-EXT-DATA:ephemeral": spec["OS-FLV-EXT-DATA:ephemeral"].as_u64().unwrap_or(0),
            "OS-FLV-DISABLED:disabled": false,
            "os-flavor-access:is_public": public.as_bool().unwrap_or(true),
            "rxtx_factor": spec["rxtx_factor"].as_f64().unwrap_or(1.0),
            "description": spec["description"],
            "extra_specs": {},
            "projects": [],
        }))
    }
}

fn render(request: &ApiRequest, url: &str, flavor: &Value) -> Value {
    let mut rendered = flavor.clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.shift_remove("projects");
        if request.version < 55 {
            fields.shift_remove("description");
        }
        if request.version < 61 {
            fields.shift_remove("extra_specs");
        }
    }
    if request.version < 75 && flavor["swap"] == 0 {
        rendered["swap"] = "".into();
    }
    rendered["links"] = links(url, "flavors", text(&flavor["id"]));
    rendered
}

fn is_visible(request: &ApiRequest, flavor: &Value) -> bool {
    request.caller.admin
        || flavor["os-flavor-access:is_public"] == true
        || items(&flavor["projects"])
            .iter()
            .any(|item| *item == *request.caller.project)
}

pub(super) fn handle(world: &mut World, request: &ApiRequest, path: &[&str]) -> ApiResult {
    let url = world.url.clone();
    let flavors = &mut world.compute.flavors;
    let rule = "os_compute_api:os-flavor-manage";
    let action = match request.method.as_str() {
        "POST" => "create",
        "PUT" => "update",
        _ => "delete",
    };

    if request.method != "GET" && path != ["action"] && !request.caller.admin {
        return Err(error_response(
            403,
            format!("Policy doesn't allow {rule}:{action} to be performed."),
        ));
    }
    match (request.method.as_str(), path) {
        ("GET", [] | ["detail"]) => {
            let public = request
                .query_param("is_public")
                .unwrap_or("true")
                .to_lowercase();
            let wanted = |flavor: &&Value| match public.as_str() {
                _ if !request.caller.admin => is_visible(request, flavor),
                "none" => true,
                word => flavor["os-flavor-access:is_public"] == ["true", "1"].contains(&word),
            };
            let mut found: Vec<&Value> = flavors.all().filter(wanted).collect();
            let key = match request.query_param("sort_key") {
                None | Some("flavorid") => "id",
                Some("memory_mb") => "ram",
                Some("root_gb") => "disk",
                Some(key) => key,
            };
            found.sort_by_key(|flavor| (flavor[key].as_u64(), text(&flavor[key]).to_owned()));
            if request.query_param("sort_dir") == Some("desc") {
                found.reverse();
            }
            let at = request
                .query_param("marker")
                .and_then(|id| found.iter().position(|entry| entry["id"] == id));
            let limit = request
                .query_param("limit")
                .and_then(|limit| limit.parse().ok())
                .unwrap_or(1000);
            let page = found
                .into_iter()
                .skip(at.map_or(0, |at| at + 1))
                .take(limit);
            let rendered = page.map(|flavor| match path {
                [] => {
                    let mut entry = json!({
                        "id": flavor["id"], "name": flavor["name"], "links": links(&url, "flavors", text(&flavor["id"])),
                    });
                    if request.version >= 55 {
                        entry["description"] = flavor["description"].clone();
                    }
                    entry
                }
                _ => render(request, &url, flavor),
            });
            ok_response("flavors", rendered.collect::<Value>())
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
            let known = if request.version >= 55 {
                &known
            } else {
                &known[..9]
            };
            let spec = validate_body(
                &request.body,
                "flavor",
                &["name", "ram", "vcpus", "disk"],
                known,
            )?;

            let named = |entry: &Value| entry["name"] == spec["name"];
            if flavors.all().any(named) {
                let text = format!("Flavor with name {} already exists.", text(&spec["name"]));
                return Err(error_response(409, text));
            }
            if flavors.get(text(&spec["id"])).is_some() {
                let text = format!("Flavor with ID {} already exists.", text(&spec["id"]));
                return Err(error_response(409, text));
            }
            let created = world.compute.add_flavor(spec);
            ok_response("flavor", render(request, &url, &created))
        }
        (method, [id, rest @ ..]) => {
            let found = flavors.get(id).filter(|flavor| is_visible(request, flavor));
            let Some(flavor) = found.cloned() else {
                return Err(error_response(
                    404,
                    format!("Flavor {id} could not be found."),
                ));
            };
            match (method, rest) {
                ("GET", []) => ok_response("flavor", render(request, &url, &flavor)),
                ("PUT", []) if request.version >= 55 => {
                    let description = request.body["flavor"]["description"].clone();
                    flavors.set(id, &json!({ "description": description }));
                    let changed = flavors.get(id).map(|flavor| render(request, &url, flavor));
                    ok_response("flavor", changed)
                }
                ("DELETE", []) => {
                    flavors.remove(id);
                    Ok(ApiResponse::empty(202))
                }
                (_, ["os-extra_specs", key @ ..]) => {
                    let mut specs = flavor["extra_specs"].clone();
                    let response = extra_specs(request, id, &mut specs, key.first().copied())?;
                    flavors.set(id, &json!({ "extra_specs": specs }));
                    Ok(response)
                }
                ("GET", ["os-flavor-access"]) => {
                    if flavor["os-flavor-access:is_public"] == true {
                        return Err(error_response(
                            404,
                            "Access list not available for public flavors.",
                        ));
                    }
                    ok_response("flavor_access", access_list(&flavor))
                }
                ("POST", ["action"]) => change_access(world, request, &flavor),
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

fn extra_specs(request: &ApiRequest, id: &str, specs: &mut Value, key: Option<&str>) -> ApiResult {
    let missing = |key: &str| {
        error_response(
            404,
            format!("Flavor {id} has no extra specs with key {key}."),
        )
    };
    match (request.method.as_str(), key) {
        ("GET", None) => ok_response("extra_specs", specs.clone()),
        ("POST", None) => {
            if !request.body["extra_specs"].is_object() {
                return Err(bad_request("'extra_specs' is a required property"));
            }

            merge(specs, &request.body["extra_specs"]);
            ok_response("extra_specs", request.body["extra_specs"].clone())
        }
        ("PUT", Some(key)) => {
            if request.body[key].is_null() {
                return Err(bad_request("Request body and URI mismatch"));
            }
            specs[key] = request.body[key].clone();
            Ok(ApiResponse::new(200, json!({ key: specs[key] })))
        }
        (_, Some(key)) if specs[key].is_null() => Err(missing(key)),
        ("GET", Some(key)) => Ok(ApiResponse::new(200, json!({ key: specs[key] }))),
        ("DELETE", Some(key)) => {
            if let Some(specs) = specs.as_object_mut() {
                specs.shift_remove(key);
            }
            Ok(ApiResponse::empty(200))
        }
        _ => Err(no_route()),
    }
}

fn access_list(flavor: &Value) -> Value {
    let projects = items(&flavor["projects"]).iter();
    projects
        .map(|project| json!({ "flavor_id": flavor["id"], "tenant_id": project }))
        .collect()
}

fn change_access(world: &mut World, request: &ApiRequest, flavor: &Value) -> ApiResult {
    if !request.caller.admin {
        let text = "Policy doesn't allow os_compute_api:os-flavor-access:add_tenant_access to be performed.";
        return Err(error_response(403, text));
    }
    let id = text(&flavor["id"]);
    let mut projects = items(&flavor["projects"]).to_vec();
    let project = |name: &str| request.body[name]["tenant"].clone();
    let (added, removed) = (project("addTenantAccess"), project("removeTenantAccess"));
    let has = |project: &Value| projects.contains(project);
    if added.is_string() {
        if flavor["os-flavor-access:is_public"] == true {
            return Err(error_response(
                409,
                "Can not add access to a public flavor.",
            ));
        }
        if has(&added) {
            let text = format!(
                "Flavor access already exists for flavor {id} and project {} combination.",
                text(&added)
            );
            return Err(error_response(409, text));
        }
        projects.push(added);
    } else if removed.is_string() {
        if !has(&removed) {
            let text = format!(
                "Flavor access not found for {id} / {} combination.",
                text(&removed)
            );
            return Err(error_response(404, text));
        }
        projects.retain(|item| *item != removed);
    } else {
        return Err(bad_request("There is no such action"));
    }
    world
        .compute
        .flavors
        .set(id, &json!({ "projects": projects }));
    ok_response(
        "flavor_access",
        world.compute.flavors.get(id).map(access_list),
    )
}
