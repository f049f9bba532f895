//! Nova's host aggregates API.

use serde_json::{Value, json};

use super::errors::{bad_request, error_response, invalid_field, no_route};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{Table, items, merge, text},
    time::now_in_micros,
};

/// Name of the only compute host.
const HOST: &str = "mini";

/// Host aggregates. IDs are sequential integers, stored as strings.
#[derive(Debug, Default)]
pub(super) struct Aggregates {
    table: Table,
    last_id: u32,
}

fn render(aggregate: &Value) -> Value {
    let mut rendered = aggregate.clone();
    rendered["id"] = text(&aggregate["id"])
        .parse::<u32>()
        .unwrap_or_default()
        .into();
    rendered
}

impl Aggregates {
    pub(super) fn list(&self) -> Value {
        self.table.all().map(render).collect()
    }

    fn check_unique_name(&self, id: &str, spec: &Value) -> Result<(), Box<ApiResponse>> {
        let name = text(&spec["name"]);
        let mut others = self.table.filter_by("name", name);
        if others.any(|other| other["id"] != id) {
            Err(error_response(
                409,
                format!("Aggregate {name} already exists."),
            ))
        } else {
            Ok(())
        }
    }

    fn create(&mut self, spec: &Value) -> ApiResult {
        self.check_unique_name("", spec)?;
        self.last_id += 1;
        let zone = &spec["availability_zone"];
        let mut metadata = json!({});
        if !zone.is_null() {
            metadata["availability_zone"] = zone.clone();
        }
        let created = self.table.add(json!({
            "id": self.last_id.to_string(), "name": spec["name"], "hosts": [], "metadata": metadata, "created_at": now_in_micros(),
            "updated_at": null, "deleted_at": null, "deleted": false, "availability_zone": zone,
        }));
        let mut rendered = render(&created);
        if let Some(fields) = rendered.as_object_mut() {
            // The create response omits `hosts` and `metadata`.
            fields.retain(|name, _| name != "hosts" && name != "metadata");
        }
        ok_response("aggregate", rendered)
    }

    fn handle_action(&mut self, mut aggregate: Value, body: &Value) -> ApiResult {
        let id = text(&aggregate["id"]).to_owned();
        let mut hosts = items(&aggregate["hosts"]).to_vec();
        let host = |action: &str| text(&body[action]["host"]).to_owned();
        if let Some(metadata) = body["set_metadata"]["metadata"].as_object() {
            merge(&mut aggregate["metadata"], &json!(metadata));
            if let Some(metadata) = aggregate["metadata"].as_object_mut() {
                metadata.retain(|_, value| !value.is_null());
            }
        } else if body.get("add_host").is_some() {
            let host = host("add_host");
            if host != HOST {
                return Err(error_response(
                    404,
                    format!("Compute host {host} could not be found."),
                ));
            }
            if hosts.contains(&host.clone().into()) {
                let message = format!("Aggregate {id} already has host {host}.");
                return Err(error_response(409, message));
            }
            hosts.push(host.into());
        } else {
            let host = host("remove_host");
            if !hosts.contains(&host.clone().into()) {
                return Err(error_response(
                    404,
                    format!("Cannot remove host {host} in aggregate {id}"),
                ));
            }
            hosts.retain(|item| *item != host.as_str());
        }
        aggregate["hosts"] = hosts.into();
        aggregate["updated_at"] = now_in_micros().into();
        ok_response("aggregate", render(&self.table.add(aggregate)))
    }
}

pub(super) fn handle(
    aggregates: &mut Aggregates,
    request: &ApiRequest,
    path: &[&str],
) -> ApiResult {
    if !request.caller.admin {
        let rule = "os_compute_api:os-aggregates";
        return Err(error_response(
            403,
            format!("Policy doesn't allow {rule} to be performed."),
        ));
    }
    let spec = &request.body["aggregate"];
    let (id, rest) = match (request.method.as_str(), path) {
        ("GET", []) => return ok_response("aggregates", aggregates.list()),
        ("POST", []) => return aggregates.create(spec),
        (_, [id, rest @ ..]) => (*id, rest),
        _ => return Err(no_route()),
    };
    if id.parse::<u32>().is_err() {
        return Err(bad_request("Invalid input received: id must be an integer"));
    }
    let Some(mut aggregate) = aggregates.table.get(id).cloned() else {
        return Err(error_response(
            404,
            format!("Aggregate {id} could not be found."),
        ));
    };
    match (request.method.as_str(), rest) {
        ("GET", []) => ok_response("aggregate", render(&aggregate)),
        ("PUT", []) => {
            if spec.as_object().is_none_or(|spec| spec.is_empty()) {
                return Err(invalid_field(
                    "aggregate",
                    spec,
                    "{} does not have enough properties",
                ));
            }
            aggregates.check_unique_name(id, spec)?;
            merge(&mut aggregate, spec);
            aggregate["updated_at"] = now_in_micros().into();
            ok_response("aggregate", render(&aggregates.table.add(aggregate)))
        }
        ("DELETE", []) if aggregate["hosts"] != json!([]) => {
            let message = format!(
                "Cannot remove host from aggregate {id}. Reason: Host aggregate is not empty."
            );
            Err(bad_request(message))
        }
        ("DELETE", []) => {
            aggregates.table.remove(id);
            Ok(ApiResponse::empty(200))
        }
        ("POST", ["action"]) => aggregates.handle_action(aggregate, &request.body),
        _ => Err(no_route()),
    }
}
