//! Nova's server groups API.

use serde_json::{Value, json};

use super::{
    Compute,
    errors::{bad_request, error_response, invalid_field, no_route, validate_body},
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{items, python_repr, text},
    time::new_id,
    world::World,
};

const POLICIES: [&str; 4] = [
    "anti-affinity",
    "affinity",
    "soft-anti-affinity",
    "soft-affinity",
];

impl Compute {
    /// Adds a new server to the group named in its scheduler hints.
    pub(super) fn join_group(&mut self, group: &str, server: &str) -> Result<(), Box<ApiResponse>> {
        let missing = || bad_request(format!("Instance group {group} could not be found."));
        let group = self.groups.get_mut(group).ok_or_else(missing)?;
        if let Some(members) = group["members"].as_array_mut() {
            members.push(server.into());
        }
        Ok(())
    }

    /// Returns the IDs of the groups that contain `server`.
    pub(super) fn groups_with(&self, server: &str) -> Value {
        let member = |group: &&Value| items(&group["members"]).iter().any(|item| item == server);
        self.groups
            .all()
            .filter(member)
            .map(|group| group["id"].clone())
            .collect()
    }

    pub(super) fn leave_groups(&mut self, server: &str) {
        for group in self.groups.all_mut() {
            if let Some(members) = group["members"].as_array_mut() {
                members.retain(|item| item != server);
            }
        }
    }
}

/// Renders a group for the request's microversion.
fn render(request: &ApiRequest, group: &Value) -> Value {
    let mut rendered = group.clone();
    if let Some(fields) = rendered.as_object_mut() {
        if request.version < 13 {
            fields.shift_remove("project_id");
            fields.shift_remove("user_id");
        }
        if request.version < 64 {
            fields.shift_remove("policy");
            fields.shift_remove("rules");
        }
    }
    if request.version < 64 {
        rendered["policies"] = json!([group["policy"]]);
        rendered["metadata"] = json!({});
    }
    rendered
}

pub(super) fn handle(world: &mut World, request: &ApiRequest, id: Option<&str>) -> ApiResult {
    let groups = &mut world.compute.groups;
    let missing =
        |id: &str| error_response(404, format!("Instance group {id} could not be found."));
    match (request.method.as_str(), id) {
        ("GET", None) => {
            let all_projects =
                request.caller.admin && request.query_param("all_projects").is_some();
            let is_visible =
                |group: &&Value| all_projects || group["project_id"] == *request.caller.project;
            let own = groups
                .all()
                .filter(is_visible)
                .map(|group| render(request, group));
            ok_response("server_groups", own.collect::<Value>())
        }
        ("POST", None) => {
            let known: &[&str] = match request.version {
                64.. => &["name", "policy", "rules"],
                _ => &["name", "policies"],
            };
            let spec = validate_body(&request.body, "server_group", &known[..2], known)?;
            let policy = if request.version < 64 {
                &spec["policies"][0]
            } else {
                &spec["policy"]
            };
            if !POLICIES.contains(&text(policy)) {
                let all = python_repr(&json!(POLICIES));
                let problem = format!("{} is not one of {all}", python_repr(policy));
                return Err(invalid_field(known[1], policy, &problem));
            }
            if spec["rules"]
                .as_object()
                .is_some_and(|rules| !rules.is_empty())
                && policy != "anti-affinity"
            {
                return Err(bad_request("Only anti-affinity policy supports rules."));
            }

            let created = groups.add(json!({
                "id": new_id(), "name": spec["name"], "policy": policy, "members": [], "project_id": request.caller.project,
                "user_id": request.caller.user,
                "rules": spec["rules"].as_object().map_or_else(|| json!({}), |rules| rules.clone().into()),
            }));
            ok_response("server_group", render(request, &created))
        }
        (method, Some(id)) => {
            let group = groups
                .get(id)
                .filter(|group| request.caller.owns(group))
                .ok_or_else(|| missing(id))?;
            match method {
                "GET" => ok_response("server_group", render(request, group)),
                "DELETE" => {
                    groups.remove(id);
                    Ok(ApiResponse::empty(204))
                }
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}
