//! Octavia: load balancers and what they are made of. Everything of one load balancer changes one after the other, and takes a moment.

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, answered, told},
    quota::Quotas,
    table::{Table, items, merge, text},
    time::{new_id, now},
    world::World,
};

/// One kind of objects.
#[derive(Debug)]
struct Kind {
    /// Its collection; parts are below what they are a part of.
    many: &'static str,
    one: &'static str,
    /// In words, for refusals.
    word: &'static str,
    /// The field that says what it belongs to.
    of: &'static str,
    /// What its objects say if nobody did, in JSON.
    usual: &'static str,
}

const KINDS: &[Kind] = &[
    Kind {
        many: "loadbalancers",
        one: "loadbalancer",
        word: "Load Balancer",
        of: "",
        usual: r#"{"vip_sg_ids": [], "additional_vips": [], "provider": "octavia", "flavor_id": null, "vip_qos_policy_id": null,
            "availability_zone": null, "vip_vnic_type": "normal", "vip_address": "198.51.100.1"}"#,
    },
    Kind {
        many: "listeners",
        one: "listener",
        word: "Listener",
        of: "loadbalancer_id",
        usual: r#"{"connection_limit": -1, "default_tls_container_ref": null, "sni_container_refs": [], "default_pool_id": null,
            "insert_headers": {}, "timeout_client_data": 50000, "timeout_member_connect": 5000, "timeout_member_data": 50000,
            "timeout_tcp_inspect": 0, "client_ca_tls_container_ref": null, "client_authentication": "NONE",
            "client_crl_container_ref": null, "allowed_cidrs": null, "tls_ciphers": null, "tls_versions": null,
            "alpn_protocols": null, "hsts_max_age": null, "hsts_include_subdomains": false, "hsts_preload": false}"#,
    },
    Kind {
        many: "pools",
        one: "pool",
        word: "Pool",
        of: "listener_id",
        usual: r#"{"session_persistence": null, "tls_container_ref": null, "ca_tls_container_ref": null,
            "crl_container_ref": null, "tls_enabled": false, "tls_ciphers": null, "tls_versions": null, "alpn_protocols": null}"#,
    },
    Kind {
        many: "members",
        one: "member",
        word: "Member",
        of: "pool_id",
        usual: r#"{"weight": 1, "backup": false, "subnet_id": null, "monitor_address": null, "monitor_port": null,
            "vnic_type": "normal"}"#,
    },
    Kind {
        many: "healthmonitors",
        one: "healthmonitor",
        word: "Health Monitor",
        of: "pool_id",
        usual: r#"{"max_retries_down": 3, "http_method": "GET", "url_path": "/", "expected_codes": "200", "http_version": null,
            "domain_name": null}"#,
    },
    Kind {
        many: "l7policies",
        one: "l7policy",
        word: "L7 Policy",
        of: "listener_id",
        usual: r#"{"redirect_pool_id": null, "redirect_url": null, "redirect_prefix": null, "position": 1,
            "redirect_http_code": null}"#,
    },
    Kind {
        many: "rules",
        one: "rule",
        word: "L7 Rule",
        of: "l7policy_id",
        usual: r#"{"key": null, "invert": false}"#,
    },
    Kind {
        many: "flavors",
        one: "flavor",
        word: "Flavor",
        of: "",
        usual: r#"{"description": "", "enabled": true}"#,
    },
    Kind {
        many: "flavorprofiles",
        one: "flavorprofile",
        word: "Flavor Profile",
        of: "",
        usual: "{}",
    },
];

/// All of Octavia's objects, each with the `balancer` that it is of.
#[derive(Debug, Default)]
pub(crate) struct Balancers {
    objects: Table,
    quotas: Quotas,
}

fn refused(status: u16, message: impl Into<String>) -> Box<Answer> {
    let message: String = message.into();
    let body = json!({ "faultcode": "Client", "faultstring": message, "debuginfo": null });
    Box::new(Answer::new(status, body))
}

fn missing(kind: &Kind, id: &str) -> Box<Answer> {
    refused(404, format!("{} {id} not found.", kind.word))
}

impl Balancers {
    pub(crate) fn inventory(&self, all: &mut Value) {
        all["balancers"] = self.objects.list();
    }

    fn of<'a>(
        &'a self,
        many: &'a str,
        field: &'a str,
        id: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        let of_kind = self.objects.of("kind", many);
        of_kind.filter(move |object| object[field] == id)
    }

    fn ids(&self, many: &str, field: &str, id: &str) -> Value {
        let found = self.of(many, field, id);
        found.map(|object| json!({ "id": object["id"] })).collect()
    }

    /// The object with what is known elsewhere, and without what is only known here.
    fn shown(&self, kind: &Kind, object: &Value) -> Value {
        let mut shown = object.clone();
        let id = text(&object["id"]);
        let one = |field: &str| json!([{ "id": object[field] }]);
        match kind.many {
            "loadbalancers" => {
                shown["listeners"] = self.ids("listeners", "balancer", id);
                shown["pools"] = self.ids("pools", "balancer", id);
            }
            "listeners" => {
                shown["loadbalancers"] = one("balancer");
                shown["l7policies"] = self.ids("l7policies", "listener_id", id);
            }
            "pools" => {
                shown["loadbalancers"] = one("balancer");
                shown["listeners"] = match object["listener_id"].is_null() {
                    true => json!([]),
                    false => one("listener_id"),
                };
                shown["members"] = self.ids("members", "pool_id", id);
                if let Some(monitor) = self.of("healthmonitors", "pool_id", id).next() {
                    shown["healthmonitor_id"] = monitor["id"].clone();
                }
            }
            "healthmonitors" => shown["pools"] = one("pool_id"),
            "l7policies" => shown["rules"] = self.ids("rules", "l7policy_id", id),
            _ => {}
        }
        if let Some(fields) = shown.as_object_mut() {
            let is_known = |name: &str| match name {
                "kind" | "balancer" => false,
                "loadbalancer_id" | "pool_id" | "l7policy_id" => false,
                "listener_id" => kind.many == "l7policies",
                _ => true,
            };
            fields.retain(|name, _| is_known(name));
        }
        shown
    }

    /// Refuses what comes before the load balancer is through with its last change.
    fn check_ready(&self, kind: &Kind, balancer: &str) -> Result<(), Box<Answer>> {
        let Some(found) = self.objects.get(balancer) else {
            return Ok(());
        };
        let status = text(&found["provisioning_status"]);
        if status == "ACTIVE" {
            return Ok(());
        }
        Err(refused(
            409,
            match kind.many {
                "loadbalancers" => {
                    format!("Invalid state {status} of loadbalancer resource {balancer}")
                }
                _ => format!("Load Balancer {balancer} is immutable and cannot be updated."),
            },
        ))
    }

    fn make(&mut self, kind: &Kind, project: &str, said: &Value) -> Result<Value, Box<Answer>> {
        let mut object: Value = serde_json::from_str(kind.usual).unwrap_or_default();
        let id = new_id();
        if has_status(kind) {
            merge(
                &mut object,
                &json!({
                    "name": "", "admin_state_up": true, "project_id": project, "tenant_id": project, "created_at": now_in_seconds(),
                    "updated_at": null, "tags": [], "provisioning_status": "PENDING_CREATE",
                    "operating_status": if kind.many == "members" { "NO_MONITOR" } else { "OFFLINE" },
                }),
            );
            if !["members", "healthmonitors", "rules"].contains(&kind.many) {
                object["description"] = "".into();
            }
        }
        merge(&mut object, said);
        object["id"] = id.as_str().into();
        object["kind"] = kind.many.into();
        object["balancer"] = match (
            kind.many,
            object[kind.of].as_str(),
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
            (_, Some(of), _) => self
                .objects
                .get(of)
                .map_or(Value::Null, |of| of["balancer"].clone()),
            _ => Value::Null,
        };
        self.check_ready(kind, text(&object["balancer"]))?;
        self.check_alone(kind, &object)?;
        if kind.many == "pools"
            && let Some(listener) = object["listener_id"].as_str()
        {
            self.objects
                .set(listener, &json!({ "default_pool_id": object["id"] }));
        }
        if kind.many == "rules" {
            object
                .as_object_mut()
                .map(|fields| fields.shift_remove("name"));
        }
        Ok(self.objects.add(object))
    }

    /// Refuses a second one where only one can be.
    fn check_alone(&self, kind: &Kind, object: &Value) -> Result<(), Box<Answer>> {
        let pool = text(&object["pool_id"]);
        match kind.many {
            "healthmonitors" if self.of(kind.many, "pool_id", pool).next().is_some() => {
                Err(refused(409, "This pool already has a health monitor"))
            }
            "members" => {
                let (address, port) = (&object["address"], &object["protocol_port"]);
                let is_same =
                    |other: &Value| other["address"] == *address && other["protocol_port"] == *port;
                match self.of(kind.many, "pool_id", pool).any(is_same) {
                    false => Ok(()),
                    true => Err(refused(
                        409,
                        format!(
                            "Another member on this pool is already using ip {} on protocol_port {port}",
                            text(address)
                        ),
                    )),
                }
            }
            _ => Ok(()),
        }
    }
}

/// As Octavia has it.
fn now_in_seconds() -> String {
    now().trim_end_matches('Z').to_owned()
}

fn has_status(kind: &Kind) -> bool {
    !["flavors", "flavorprofiles"].contains(&kind.many)
}

/// From now on the object is on its way, and its load balancer with it; in a moment both are there, or the object is gone.
fn set_off(world: &mut World, kind: &Kind, object: &Value, status: &'static str) {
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
    // Whether anybody answers is only known of what is looked after.
    let is_checked = ["healthmonitors", "l7policies", "rules"].contains(&kind.many);
    world.later(2, move |world| {
        let objects = &mut world.balancers.objects;
        let active = json!({ "provisioning_status": "ACTIVE" });
        match status {
            "PENDING_DELETE" => drop(objects.remove(&id)),
            _ => objects.set(&id, &active),
        }
        if is_checked {
            objects.set(&id, &json!({ "operating_status": "ONLINE" }));
        }
        objects.set(&balancer, &active);
    });
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    let (method, path) = call.route();
    if let ("GET", []) = (method, path.as_slice()) {
        let link = json!([{ "rel": "self", "href": format!("{}/load-balancer/v2", world.url) }]);
        let version = |id: &str, status: &str| json!({ "id": id, "status": status, "updated": "2016-12-11T00:00:00Z", "links": link });
        return told(
            "versions",
            json!([version("v2.0", "SUPPORTED"), version("v2.29", "CURRENT")]),
        );
    }
    call.who = world.identity.who(&world.url, &call)?;
    let (method, path) = call.route();
    let nothing_there = || refused(404, "The resource could not be found.");
    let path = match path.as_slice() {
        ["v2" | "v2.0", "lbaas", path @ ..] => path,
        _ => return Err(nothing_there()),
    };
    if let ["quotas", project] = path {
        return quota(&mut world.balancers.quotas, method, project, &call.body);
    }
    // Parts are below what they are a part of.
    let (within, path) = match path {
        [_, within, many @ ("members" | "rules"), rest @ ..] => {
            (Some(*within), [&[*many], rest].concat())
        }
        path => (None, path.to_vec()),
    };
    let kind = path
        .first()
        .and_then(|many| KINDS.iter().find(|kind| kind.many == *many));
    let kind = kind.ok_or_else(nothing_there)?;
    match (method, path.as_slice()) {
        ("GET", [_]) => list(&world.balancers, kind, &call, within),
        ("POST", [_]) => {
            let mut said = call.body[kind.one].clone();
            if let Some(within) = within {
                said[kind.of] = within.into();
            }
            let made = world.balancers.make(kind, &call.who.project, &said)?;
            // A load balancer that is being made is told so, and no other.
            set_off(world, kind, &made, "PENDING_CREATE");
            let balancers = &world.balancers;
            let made = balancers.objects.get(text(&made["id"])).unwrap_or(&made);
            answered(201, kind.one, balancers.shown(kind, made))
        }
        (method, [_, id]) => {
            let found = world.balancers.objects.get(id);
            let found = found.filter(|object| object["kind"] == kind.many).cloned();
            let object = found.ok_or_else(|| missing(kind, id))?;
            one(world, kind, method, &object, &call.body[kind.one])
        }
        _ => Err(nothing_there()),
    }
}

fn one(world: &mut World, kind: &Kind, method: &str, object: &Value, said: &Value) -> Outcome {
    let id = text(&object["id"]);
    if method != "GET" {
        world
            .balancers
            .check_ready(kind, text(&object["balancer"]))?;
    }
    match method {
        "GET" => told(kind.one, world.balancers.shown(kind, object)),
        "PUT" => {
            world.balancers.objects.set(id, said);
            if has_status(kind) {
                let time = json!({ "updated_at": now_in_seconds() });
                world.balancers.objects.set(id, &time);
            }
            set_off(world, kind, object, "PENDING_UPDATE");
            let balancers = &world.balancers;
            let changed = balancers.objects.get(id).unwrap_or(object);
            told(kind.one, balancers.shown(kind, changed))
        }
        _ => {
            let shown = world.balancers.shown(kind, object);
            if kind.many == "loadbalancers"
                && !(items(&shown["listeners"]).is_empty() && items(&shown["pools"]).is_empty())
            {
                let message = format!(
                    "Validation failure: Cannot delete Load Balancer {id} - it has children"
                );
                return Err(refused(400, message));
            }
            match has_status(kind) {
                true => set_off(world, kind, object, "PENDING_DELETE"),
                false => drop(world.balancers.objects.remove(id)),
            }
            Ok(Answer::empty(204))
        }
    }
}

fn list(balancers: &Balancers, kind: &Kind, call: &Call, within: Option<&str>) -> Outcome {
    let marker = call.asked("marker");
    let fits = |object: &&Value| {
        within.is_none_or(|within| object[kind.of] == within)
            && call.asked("name").is_none_or(|name| object["name"] == name)
    };
    let found = balancers.objects.of("kind", kind.many).filter(fits);
    // Nothing comes after the only page.
    let found = found.filter(|_| marker.is_none());
    let found: Value = found.map(|object| balancers.shown(kind, object)).collect();
    let mut body = json!({ kind.many: found });
    body[format!("{}_links", kind.many)] = json!([]);
    Ok(Answer::new(200, body))
}

fn quota(quotas: &mut Quotas, method: &str, project: &str, body: &Value) -> Outcome {
    let status = match method {
        "GET" => 200,
        "PUT" => {
            quotas.put(project, &body["quota"]);
            202
        }
        _ => {
            quotas.forget(project);
            return Ok(Answer::empty(202));
        }
    };
    let usual = json!({
        "project_id": project, "tenant_id": project, "loadbalancer": -1, "load_balancer": -1, "listener": -1, "member": -1,
        "pool": -1, "healthmonitor": -1, "health_monitor": -1, "l7policy": -1, "l7rule": -1,
    });
    answered(status, "quota", quotas.of(usual, project))
}
