//! Fake Octavia: load balancers and their child objects. Changes are asynchronous, and a load
//! balancer accepts only one change at a time.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    quota::Quotas,
    table::{Table, items, merge, text},
    time::{new_id, now},
    world::World,
};

/// Description of an Octavia resource type.
#[derive(Debug)]
struct OctaviaKind {
    /// Collection name in URLs. Members and rules are nested under their parent's URL.
    plural: &'static str,
    singular: &'static str,
    /// Name used in error messages.
    display_name: &'static str,
    /// Field that holds the parent object's ID.
    parent_field: &'static str,
    /// Default field values, as JSON.
    defaults: &'static str,
}

const KINDS: &[OctaviaKind] = &[
    OctaviaKind {
        plural: "loadbalancers",
        singular: "loadbalancer",
        display_name: "Load Balancer",
        parent_field: "",
        defaults: r#"{"vip_sg_ids": [], "additional_vips": [], "provider": "octavia", "flavor_id": null, "vip_qos_policy_id": null,
            "availability_zone": null, "vip_vnic_type": "normal", "vip_address": "198.51.100.1"}"#,
    },
    OctaviaKind {
        plural: "listeners",
        singular: "listener",
        display_name: "Listener",
        parent_field: "loadbalancer_id",
        defaults: r#"{"connection_limit": -1, "default_tls_container_ref": null, "sni_container_refs": [], "default_pool_id": null,
            "insert_headers": {}, "timeout_client_data": 50000, "timeout_member_connect": 5000, "timeout_member_data": 50000,
            "timeout_tcp_inspect": 0, "client_ca_tls_container_ref": null, "client_authentication": "NONE",
            "client_crl_container_ref": null, "allowed_cidrs": null, "tls_ciphers": null, "tls_versions": null,
            "alpn_protocols": null, "hsts_max_age": null, "hsts_include_subdomains": false, "hsts_preload": false}"#,
    },
    OctaviaKind {
        plural: "pools",
        singular: "pool",
        display_name: "Pool",
        parent_field: "listener_id",
        defaults: r#"{"session_persistence": null, "tls_container_ref": null, "ca_tls_container_ref": null,
            "crl_container_ref": null, "tls_enabled": false, "tls_ciphers": null, "tls_versions": null, "alpn_protocols": null}"#,
    },
    OctaviaKind {
        plural: "members",
        singular: "member",
        display_name: "Member",
        parent_field: "pool_id",
        defaults: r#"{"weight": 1, "backup": false, "subnet_id": null, "monitor_address": null, "monitor_port": null,
            "vnic_type": "normal"}"#,
    },
    OctaviaKind {
        plural: "healthmonitors",
        singular: "healthmonitor",
        display_name: "Health Monitor",
        parent_field: "pool_id",
        defaults: r#"{"max_retries_down": 3, "http_method": "GET", "url_path": "/", "expected_codes": "200", "http_version": null,
            "domain_name": null}"#,
    },
    OctaviaKind {
        plural: "l7policies",
        singular: "l7policy",
        display_name: "L7 Policy",
        parent_field: "listener_id",
        defaults: r#"{"redirect_pool_id": null, "redirect_url": null, "redirect_prefix": null, "position": 1,
            "redirect_http_code": null}"#,
    },
    OctaviaKind {
        plural: "rules",
        singular: "rule",
        display_name: "L7 Rule",
        parent_field: "l7policy_id",
        defaults: r#"{"key": null, "invert": false}"#,
    },
    OctaviaKind {
        plural: "flavors",
        singular: "flavor",
        display_name: "Flavor",
        parent_field: "",
        defaults: r#"{"description": "", "enabled": true}"#,
    },
    OctaviaKind {
        plural: "flavorprofiles",
        singular: "flavorprofile",
        display_name: "Flavor Profile",
        parent_field: "",
        defaults: "{}",
    },
];

/// Octavia's state. The internal `balancer` field of each object identifies its load balancer.
#[derive(Debug, Default)]
pub(crate) struct Balancers {
    objects: Table,
    quotas: Quotas,
}

fn error_response(status: u16, message: impl Into<String>) -> Box<ApiResponse> {
    let message: String = message.into();
    let body = json!({ "faultcode": "Client", "faultstring": message, "debuginfo": null });
    Box::new(ApiResponse::new(status, body))
}

fn not_found(kind: &OctaviaKind, id: &str) -> Box<ApiResponse> {
    error_response(404, format!("{} {id} not found.", kind.display_name))
}

impl Balancers {
    pub(crate) fn inventory(&self, all: &mut Value) {
        all["balancers"] = self.objects.list();
    }

    fn filter_by<'a>(
        &'a self,
        plural: &'a str,
        field: &'a str,
        id: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        let of_kind = self.objects.filter_by("kind", plural);
        of_kind.filter(move |object| object[field] == id)
    }

    fn ids(&self, plural: &str, field: &str, id: &str) -> Value {
        let found = self.filter_by(plural, field, id);
        found.map(|object| json!({ "id": object["id"] })).collect()
    }

    /// Returns the API representation of `object`, with references to related objects added and
    /// internal fields removed.
    fn render(&self, kind: &OctaviaKind, object: &Value) -> Value {
        let mut rendered = object.clone();
        let id = text(&object["id"]);
        let reference = |field: &str| json!([{ "id": object[field] }]);
        match kind.plural {
            "loadbalancers" => {
                rendered["listeners"] = self.ids("listeners", "balancer", id);
                rendered["pools"] = self.ids("pools", "balancer", id);
            }
            "listeners" => {
                rendered["loadbalancers"] = reference("balancer");
                rendered["l7policies"] = self.ids("l7policies", "listener_id", id);
            }
            "pools" => {
                rendered["loadbalancers"] = reference("balancer");
                rendered["listeners"] = if object["listener_id"].is_null() {
                    json!([])
                } else {
                    reference("listener_id")
                };
                rendered["members"] = self.ids("members", "pool_id", id);
                if let Some(monitor) = self.filter_by("healthmonitors", "pool_id", id).next() {
                    rendered["healthmonitor_id"] = monitor["id"].clone();
                }
            }
            "healthmonitors" => rendered["pools"] = reference("pool_id"),
            "l7policies" => rendered["rules"] = self.ids("rules", "l7policy_id", id),
            _ => {}
        }
        if let Some(fields) = rendered.as_object_mut() {
            let is_public = |name: &str| match name {
                "kind" | "balancer" => false,
                "loadbalancer_id" | "pool_id" | "l7policy_id" => false,
                "listener_id" => kind.plural == "l7policies",
                _ => true,
            };
            fields.retain(|name, _| is_public(name));
        }
        rendered
    }

    /// Returns a 409 error if the load balancer is still applying a previous change.
    fn check_ready(&self, kind: &OctaviaKind, balancer: &str) -> Result<(), Box<ApiResponse>> {
        let Some(found) = self.objects.get(balancer) else {
            return Ok(());
        };
        let status = text(&found["provisioning_status"]);
        if status == "ACTIVE" {
            return Ok(());
        }
        Err(error_response(
            409,
            match kind.plural {
                "loadbalancers" => {
                    format!("Invalid state {status} of loadbalancer resource {balancer}")
                }
                _ => format!("Load Balancer {balancer} is immutable and cannot be updated."),
            },
        ))
    }

    fn create(
        &mut self,
        kind: &OctaviaKind,
        project: &str,
        spec: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let mut object: Value = serde_json::from_str(kind.defaults).unwrap_or_default();
        let id = new_id();
        if has_status(kind) {
            merge(
                &mut object,
                &json!({
                    "name": "", "admin_state_up": true, "project_id": project, "tenant_id": project, "created_at": now_in_seconds(),
                    "updated_at": null, "tags": [], "provisioning_status": "PENDING_CREATE",
                    "operating_status": if kind.plural == "members" { "NO_MONITOR" } else { "OFFLINE" },
                }),
            );
            if !["members", "healthmonitors", "rules"].contains(&kind.plural) {
                object["description"] = "".into();
            }
        }
        merge(&mut object, spec);
        object["id"] = id.as_str().into();
        object["kind"] = kind.plural.into();
        object["balancer"] = match (
            kind.plural,
            object[kind.parent_field].as_str(),
            object["loadbalancer_id"].as_str(),
        ) {
            ("loadbalancers", ..) => {
                merge(
                    &mut object,
                    &json!({ "vip_port_id": new_id(), "vip_network_id": new_id() }),
                );
                id.into()
            }
            (_, _, Some(balancer)) => balancer.into(),
            (_, Some(parent), _) => self
                .objects
                .get(parent)
                .map_or(Value::Null, |parent| parent["balancer"].clone()),
            _ => Value::Null,
        };
        self.check_ready(kind, text(&object["balancer"]))?;
        self.check_unique(kind, &object)?;
        if kind.plural == "pools"
            && let Some(listener) = object["listener_id"].as_str()
        {
            self.objects
                .set(listener, &json!({ "default_pool_id": object["id"] }));
        }
        if kind.plural == "rules" {
            object
                .as_object_mut()
                .map(|fields| fields.shift_remove("name"));
        }
        Ok(self.objects.add(object))
    }

    /// Rejects a second health monitor for a pool, or a duplicate pool member.
    fn check_unique(&self, kind: &OctaviaKind, object: &Value) -> Result<(), Box<ApiResponse>> {
        let pool = text(&object["pool_id"]);
        match kind.plural {
            "healthmonitors"
                if self
                    .filter_by(kind.plural, "pool_id", pool)
                    .next()
                    .is_some() =>
            {
                Err(error_response(
                    409,
                    "This pool already has a health monitor",
                ))
            }
            "members" => {
                let (address, port) = (&object["address"], &object["protocol_port"]);
                let is_same =
                    |other: &Value| other["address"] == *address && other["protocol_port"] == *port;
                if self.filter_by(kind.plural, "pool_id", pool).any(is_same) {
                    Err(error_response(
                        409,
                        format!(
                            "Another member on this pool is already using ip {} on protocol_port {port}",
                            text(address)
                        ),
                    ))
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
    }
}

/// Returns the current time in Octavia's format, without a time zone suffix.
fn now_in_seconds() -> String {
    now().trim_end_matches('Z').to_owned()
}

fn has_status(kind: &OctaviaKind) -> bool {
    !["flavors", "flavorprofiles"].contains(&kind.plural)
}

/// Moves the object and its load balancer to a pending status. Two ticks later both become
/// `ACTIVE`, except that an object in `PENDING_DELETE` is removed.
fn begin_transition(world: &mut World, kind: &OctaviaKind, object: &Value, status: &'static str) {
    if !has_status(kind) {
        return;
    }
    let (id, balancer) = (
        text(&object["id"]).to_owned(),
        text(&object["balancer"]).to_owned(),
    );
    let objects = &mut world.balancers.objects;
    objects.set(
        &balancer,
        &json!({ "provisioning_status": "PENDING_UPDATE" }),
    );
    objects.set(&id, &json!({ "provisioning_status": status }));
    // Only health monitors, L7 policies and L7 rules report the operating status `ONLINE`.
    let goes_online = ["healthmonitors", "l7policies", "rules"].contains(&kind.plural);
    world.schedule(2, move |world| {
        let objects = &mut world.balancers.objects;
        let active = json!({ "provisioning_status": "ACTIVE" });
        match status {
            "PENDING_DELETE" => drop(objects.remove(&id)),
            _ => objects.set(&id, &active),
        }
        if goes_online {
            objects.set(&id, &json!({ "operating_status": "ONLINE" }));
        }
        objects.set(&balancer, &active);
    });
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    if let ("GET", []) = (method, path.as_slice()) {
        let link = json!([{ "rel": "self", "href": format!("{}/load-balancer/v2", world.url) }]);
        let version = |id: &str, status: &str| json!({ "id": id, "status": status, "updated": "2016-12-11T00:00:00Z", "links": link });
        return ok_response(
            "versions",
            json!([version("v2.0", "SUPPORTED"), version("v2.29", "CURRENT")]),
        );
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    let (method, path) = request.route();
    let unknown_path = || error_response(404, "The resource could not be found.");
    let path = match path.as_slice() {
        ["v2" | "v2.0", "lbaas", path @ ..] => path,
        _ => return Err(unknown_path()),
    };
    if let ["quotas", project] = path {
        return quota(&mut world.balancers.quotas, method, project, &request.body);
    }
    // Pool members and L7 rules have nested URLs, such as `pools/ID/members`. Split the parent's ID
    // from the rest of the path.
    let (parent_id, path) = match path {
        [_, parent_id, plural @ ("members" | "rules"), rest @ ..] => {
            (Some(*parent_id), [&[*plural], rest].concat())
        }
        path => (None, path.to_vec()),
    };
    let kind = path
        .first()
        .and_then(|plural| KINDS.iter().find(|kind| kind.plural == *plural));
    let kind = kind.ok_or_else(unknown_path)?;
    match (method, path.as_slice()) {
        ("GET", [_]) => list(&world.balancers, kind, &request, parent_id),
        ("POST", [_]) => {
            let mut spec = request.body[kind.singular].clone();
            if let Some(parent_id) = parent_id {
                spec[kind.parent_field] = parent_id.into();
            }
            let created = world
                .balancers
                .create(kind, &request.caller.project, &spec)?;
            // A new load balancer reports `PENDING_CREATE`. For a new child object, the load
            // balancer reports `PENDING_UPDATE`.
            begin_transition(world, kind, &created, "PENDING_CREATE");
            let balancers = &world.balancers;
            let created = balancers
                .objects
                .get(text(&created["id"]))
                .unwrap_or(&created);
            json_response(201, kind.singular, balancers.render(kind, created))
        }
        (method, [_, id]) => {
            let found = world.balancers.objects.get(id);
            let found = found
                .filter(|object| object["kind"] == kind.plural)
                .cloned();
            let object = found.ok_or_else(|| not_found(kind, id))?;
            handle_object(world, kind, method, &object, &request.body[kind.singular])
        }
        _ => Err(unknown_path()),
    }
}

fn handle_object(
    world: &mut World,
    kind: &OctaviaKind,
    method: &str,
    object: &Value,
    spec: &Value,
) -> ApiResult {
    let id = text(&object["id"]);
    if method != "GET" {
        world
            .balancers
            .check_ready(kind, text(&object["balancer"]))?;
    }
    match method {
        "GET" => ok_response(kind.singular, world.balancers.render(kind, object)),
        "PUT" => {
            world.balancers.objects.set(id, spec);
            if has_status(kind) {
                let time = json!({ "updated_at": now_in_seconds() });
                world.balancers.objects.set(id, &time);
            }
            begin_transition(world, kind, object, "PENDING_UPDATE");
            let balancers = &world.balancers;
            let changed = balancers.objects.get(id).unwrap_or(object);
            ok_response(kind.singular, balancers.render(kind, changed))
        }
        _ => {
            let rendered = world.balancers.render(kind, object);
            if kind.plural == "loadbalancers"
                && !(items(&rendered["listeners"]).is_empty()
                    && items(&rendered["pools"]).is_empty())
            {
                let message = format!(
                    "Validation failure: Cannot delete Load Balancer {id} - it has children"
                );
                return Err(error_response(400, message));
            }
            if has_status(kind) {
                begin_transition(world, kind, object, "PENDING_DELETE")
            } else {
                drop(world.balancers.objects.remove(id))
            }
            Ok(ApiResponse::empty(204))
        }
    }
}

fn list(
    balancers: &Balancers,
    kind: &OctaviaKind,
    request: &ApiRequest,
    parent_id: Option<&str>,
) -> ApiResult {
    let marker = request.query_param("marker");
    let is_match = |object: &&Value| {
        parent_id.is_none_or(|parent_id| object[kind.parent_field] == parent_id)
            && request
                .query_param("name")
                .is_none_or(|name| object["name"] == name)
    };
    let found = balancers
        .objects
        .filter_by("kind", kind.plural)
        .filter(is_match);
    // The fake returns all results on the first page. A request with a `marker` asks for a later
    // page, so return no objects.
    let found = found.filter(|_| marker.is_none());
    let found: Value = found.map(|object| balancers.render(kind, object)).collect();
    let mut body = json!({ kind.plural: found });
    body[format!("{}_links", kind.plural)] = json!([]);
    Ok(ApiResponse::new(200, body))
}

fn quota(quotas: &mut Quotas, method: &str, project: &str, body: &Value) -> ApiResult {
    let status = match method {
        "GET" => 200,
        "PUT" => {
            quotas.put(project, &body["quota"]);
            202
        }
        _ => {
            quotas.reset(project);
            return Ok(ApiResponse::empty(202));
        }
    };
    let defaults = json!({
        "project_id": project, "tenant_id": project, "loadbalancer": -1, "load_balancer": -1, "listener": -1, "member": -1,
        "pool": -1, "healthmonitor": -1, "health_monitor": -1, "l7policy": -1, "l7rule": -1,
    });
    json_response(status, "quota", quotas.effective(defaults, project))
}
