//! Neutron: what its objects have in common, and which file knows the rest of each kind.

mod address;
mod defaults;
mod fields;
mod floating;
mod groups;
mod listing;
mod networks;
mod parts;
mod ports;
mod refusal;
mod routers;
mod subnets;
mod tags;
mod trunks;

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, Who, answered, told},
    quota::Quotas,
    table::{Table, merge, text},
    time::{new_id, now},
    world::World,
};
use defaults::Defaults;
use fields::{KINDS, Kind, kind};
use refusal::{bad, refused};

/// All of Neutron's objects.
#[derive(Debug, Default)]
pub(crate) struct Network {
    networks: Table,
    subnets: Table,
    ports: Table,
    routers: Table,
    groups: Table,
    rules: Table,
    defaults: Defaults,
    floating: Table,
    pools: Table,
    policies: Table,
    scopes: Table,
    shares: Table,
    trunks: Table,
    segments: Table,
    /// Rules of policies, and forwarded ports.
    parts: Table,
    quotas: Quotas,
    /// The segment of the newest network, and the newest port's hardware address.
    segment: u64,
    hardware: u32,
}

impl Network {
    fn table(&self, kind: &Kind) -> &Table {
        match kind.one {
            "network" => &self.networks,
            "subnet" => &self.subnets,
            "port" => &self.ports,
            "router" => &self.routers,
            "security_group" => &self.groups,
            "security_group_rule" => &self.rules,
            "default_security_group_rule" => &self.defaults.0,
            "floatingip" => &self.floating,
            "subnetpool" => &self.pools,
            "address_scope" => &self.scopes,
            "rbac_policy" => &self.shares,
            "trunk" => &self.trunks,
            _ => &self.policies,
        }
    }

    fn table_mut(&mut self, kind: &Kind) -> &mut Table {
        match kind.one {
            "network" => &mut self.networks,
            "subnet" => &mut self.subnets,
            "port" => &mut self.ports,
            "router" => &mut self.routers,
            "security_group" => &mut self.groups,
            "security_group_rule" => &mut self.rules,
            "default_security_group_rule" => &mut self.defaults.0,
            "floatingip" => &mut self.floating,
            "subnetpool" => &mut self.pools,
            "address_scope" => &mut self.scopes,
            "rbac_policy" => &mut self.shares,
            "trunk" => &mut self.trunks,
            _ => &mut self.policies,
        }
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        for kind in KINDS {
            let objects = self.table(kind).all();
            all[kind.key()] = objects.map(|object| self.whole(kind, object)).collect();
        }
    }

    /// Makes an object, of the kind whose collection is named.
    pub(crate) fn create(
        &mut self,
        many: &str,
        who: &Who,
        said: &Value,
    ) -> Result<Value, Box<Answer>> {
        let kind = kind(many).ok_or_else(nothing_there)?;
        let mut object = kind.create(who, said)?;
        let time = now();
        let counted = ["network", "port", "router", "security_group"].contains(&kind.one);
        merge(
            &mut object,
            &json!({
                "id": new_id(), "created_at": time, "updated_at": time, "revision_number": u8::from(counted), "tags": [],
            }),
        );
        let made = match kind.one {
            "network" => self.create_network(object),
            "subnet" => self.create_subnet(who, object),
            "port" => self.create_port(who, object),
            "router" => self.create_router(who, object),
            "security_group" => self.create_group(object),
            "security_group_rule" => self.create_rule(who, object),
            "default_security_group_rule" => self.create_default_rule(who, object),
            "floatingip" => self.create_floating(who, object),
            "subnetpool" => Ok(self.create_pool(object)),
            "address_scope" => Ok(self.scopes.add(object)),
            "rbac_policy" => self.create_share(object),
            "trunk" => self.create_trunk(who, object),
            _ => Ok(self.create_policy(object)),
        }?;
        let mut made = self.whole(kind, &made);
        if kind.one == "network" && made["is_default"].is_null() {
            made["is_default"] = false.into();
        }
        Ok(made)
    }

    fn create_share(&mut self, object: Value) -> Result<Value, Box<Answer>> {
        let told_by = ["object_type", "object_id", "action", "target_tenant"];
        let is_same = |other: &Value| told_by.iter().all(|name| other[*name] == object[*name]);
        if self.shares.all().any(is_same) {
            let text = "An RBAC policy already exists with those values.";
            return Err(refused(409, "DuplicateRbacPolicy", text));
        }
        Ok(self.shares.add(object))
    }

    fn create_policy(&mut self, mut object: Value) -> Value {
        object["rules"] = json!([]);
        self.policies.add(object)
    }

    /// Changes an object.
    pub(crate) fn update(
        &mut self,
        many: &str,
        who: &Who,
        id: &str,
        said: &Value,
    ) -> Result<Value, Box<Answer>> {
        let kind = kind(many).ok_or_else(nothing_there)?;
        let before = self.find(kind, who, id)?;
        if !who.owns(&before) {
            let text = format!("rule:update_{} is disallowed by policy", kind.one);
            return Err(refused(403, "PolicyNotAuthorized", text));
        }
        let mut changes = kind.change(who, said)?;
        match kind.one {
            "subnet" => self.change_subnet(&before, &mut changes)?,
            "port" => self.change_port(who, &before, &mut changes)?,
            "router" => self.change_router(who, &before, &mut changes)?,
            "security_group" => groups::change(&before, &changes)?,
            "floatingip" => self.change_floating(who, &before, &mut changes)?,
            _ => {}
        }
        let table = self.table_mut(kind);
        table.set(id, &changes);
        touch(table, id);
        let after = table.get(id).cloned().unwrap_or_default();
        Ok(self.whole(kind, &after))
    }

    /// Deletes an object.
    pub(crate) fn delete(&mut self, many: &str, who: &Who, id: &str) -> Result<(), Box<Answer>> {
        let kind = kind(many).ok_or_else(nothing_there)?;
        let object = self.find(kind, who, id)?;
        if !who.owns(&object) {
            let text = format!("rule:delete_{} is disallowed by policy", kind.one);
            return Err(refused(403, "PolicyNotAuthorized", text));
        }
        match kind.one {
            "network" => self.before_network_goes(id)?,
            "subnet" => self.before_subnet_goes(id)?,
            "port" => {
                self.check_untrunked(id)?;
                self.before_port_goes(&object)?;
            }
            "router" => self.before_router_goes(id)?,
            "security_group" => self.before_group_goes(who, &object)?,
            "floatingip" => self.before_floating_goes(&object),
            _ => {}
        }
        self.table_mut(kind).remove(id);
        Ok(())
    }

    /// The object, if it exists for the caller.
    fn find(&self, kind: &Kind, who: &Who, id: &str) -> Result<Value, Box<Answer>> {
        let found = self
            .table(kind)
            .get(id)
            .filter(|object| self.visible(who, object));
        let (exception, words) = kind.missing;
        found.cloned().ok_or_else(|| {
            let end = match kind.one {
                "security_group" | "security_group_rule" | "default_security_group_rule" => {
                    "does not exist"
                }
                "router" | "floatingip" => "could not be found",
                "rbac_policy" => "not found",
                _ => "could not be found.",
            };
            refused(404, exception, format!("{words} {id} {end}"))
        })
    }

    /// The same with the collection's name, for the other services.
    pub(crate) fn get(&self, many: &str, who: &Who, id: &str) -> Result<Value, Box<Answer>> {
        let kind = kind(many).ok_or_else(nothing_there)?;
        let object = self.find(kind, who, id)?;
        Ok(self.whole(kind, &object))
    }

    /// What belongs to the caller or lies on a network of theirs, and what is there for everybody.
    fn visible(&self, who: &Who, object: &Value) -> bool {
        let open =
            |network: &Value| network["shared"] == true || network["router:external"] == true;
        let on = self.networks.get(text(&object["network_id"]));
        who.owns(object)
            || open(object)
            || on.is_some_and(|on| who.owns(on) || !object["cidr"].is_null() && open(on))
            || !object["used_in_default_sg"].is_null()
    }

    /// The object with what is known elsewhere.
    fn whole(&self, kind: &Kind, object: &Value) -> Value {
        let mut object = object.clone();
        let id = text(&object["id"]).to_owned();
        match kind.one {
            "network" => {
                let subnets = self.subnets.of("network_id", &id);
                object["subnets"] = subnets.map(|subnet| subnet["id"].clone()).collect();
            }
            "security_group" => {
                let rules =
                    self.rules
                        .of("security_group_id", &id)
                        .enumerate()
                        .map(|(at, rule)| {
                            let mut rule = rule.clone();
                            // Neutron tells its own number for the rule here, and nowhere else.
                            rule["standard_attr_id"] = at.into();
                            rule
                        });
                object["security_group_rules"] = rules.collect();
            }
            "security_group_rule" => {
                drop(object.as_object_mut().map(|rule| rule.shift_remove("tags")))
            }
            "subnet" => {
                let network = self.networks.get(text(&object["network_id"]));
                let outside = network.is_some_and(|network| network["router:external"] == true);
                object["router:external"] = outside.into();
            }
            "address_scope" | "rbac_policy" => {
                let lacks = [
                    "description",
                    "created_at",
                    "updated_at",
                    "revision_number",
                    "tags",
                ];
                if let Some(fields) = object.as_object_mut() {
                    fields.retain(|name, _| !lacks.contains(&name.as_str()));
                }
            }
            "policy" => object["rules"] = self.rules_of(&id),
            "port" => object["dns_assignment"] = ports::names(&object),
            "floatingip" => {
                object["port_details"] = self.port_details(&object);
                object["port_forwardings"] = self.forwarded(&id);
                if let Some(first) = object["port_forwardings"].get(0) {
                    let port = self.ports.get(text(&first["internal_port_id"]));
                    let subnet = port.map(|port| text(&port["fixed_ips"][0]["subnet_id"]));
                    let outside = text(&object["floating_network_id"]);
                    let router = self.router_between(subnet.unwrap_or_default(), outside);
                    object["router_id"] = router.into();
                }
            }
            _ => {}
        }
        object
    }
}

/// Counts a change of an object.
fn touch(table: &mut Table, id: &str) {
    if let Some(object) = table.get_mut(id) {
        let revision = object["revision_number"].as_u64().unwrap_or_default();
        object["revision_number"] = (revision + 1).into();
        object["updated_at"] = now().into();
    }
}

fn nothing_there() -> Box<Answer> {
    refused(404, "HTTPNotFound", "The resource could not be found.")
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    if let ("GET", []) = (call.route().0, call.route().1.as_slice()) {
        return told("versions", json!([version(&world.url)]));
    }
    call.who = world.identity.who(&world.url, &call)?;
    let url = &world.url;
    let network = &mut world.network;
    network.default_group(&call.who.project);
    let (method, path) = call.route();
    let path = match path.as_slice() {
        ["v2.0", path @ ..] => path,
        _ => return Err(nothing_there()),
    };
    match (method, path) {
        ("GET", []) => told("resources", resources(url)),
        ("GET", ["extensions"]) => told("extensions", extensions()),
        ("GET", ["extensions", alias]) => {
            let all = extensions();
            let found = all
                .as_array()
                .into_iter()
                .flatten()
                .find(|one| one["alias"] == *alias);
            found.map_or_else(
                || Err(nothing_there()),
                |one| told("extension", one.clone()),
            )
        }
        (
            "PUT",
            [
                "routers",
                id,
                act @ ("add_router_interface" | "remove_router_interface"),
            ],
        ) => {
            let (id, adds) = (id.to_string(), *act == "add_router_interface");
            network.router_interface(&call.who, &id, adds, &call.body)
        }
        (
            "PUT",
            [
                "routers",
                id,
                act @ ("add_extraroutes" | "remove_extraroutes"),
            ],
        ) => network.extra_routes(&call.who, id, *act == "add_extraroutes", &call.body),
        ("PUT", ["trunks", id, act @ ("add_subports" | "remove_subports")]) => {
            network.sub_ports(&call.who, id, *act == "add_subports", &call.body)
        }
        (_, ["segments", rest @ ..]) => trunks::segments(network, &call, rest),
        (_, ["quotas", project, rest @ ..]) if call.who.admin => {
            quota(&mut network.quotas, &call, project, rest)
        }
        ("GET", ["networks", _, "dhcp-agents"]) if call.who.admin => told("agents", json!([])),
        ("GET", ["networks", _, "dhcp-agents"]) => {
            let text = "rule:get_dhcp-agents is disallowed by policy";
            Err(refused(403, "PolicyNotAuthorized", text))
        }
        (_, ["qos", rest @ ..]) => objects(network, url, &call, rest),
        _ => objects(network, url, &call, path),
    }
}

/// What all kinds can do.
fn objects(network: &mut Network, url: &str, call: &Call, path: &[&str]) -> Outcome {
    let many = path.first().copied().unwrap_or_default();
    let kind = kind(many).ok_or_else(nothing_there)?;
    let who = &call.who;
    let shown = |mut object: Value| {
        if !who.admin {
            kind.hide(&mut object);
        }
        object
    };
    let said = || {
        let said = &call.body[kind.one];
        let missing = || bad(format!("Unable to find '{}' in request body", kind.one));
        said.is_object().then_some(said).ok_or_else(missing)
    };
    match (call.method.as_str(), path) {
        ("GET", [_]) => {
            let seen = network
                .table(kind)
                .all()
                .filter(|object| network.visible(who, object));
            let seen = seen
                .map(|object| shown(network.whole(kind, object)))
                .collect();
            listing::list(kind, call, url, seen)
        }
        ("GET", [_, id]) => {
            let object = network.find(kind, who, id)?;
            let object = shown(network.whole(kind, &object));
            told(kind.one, listing::chosen(call, object))
        }
        ("POST", [_]) => {
            if let Some(all) = call.body[kind.key()].as_array() {
                return many_at_once(network, kind, who, all);
            }
            let made = network.create(many, who, said()?)?;
            answered(201, kind.one, shown(made))
        }
        ("PUT", [_, id]) => {
            let changed = network.update(many, who, id, said()?)?;
            told(kind.one, shown(changed))
        }
        ("DELETE", [_, id]) => {
            network.delete(many, who, id)?;
            Ok(Answer::empty(204))
        }
        (_, [_, id, parts @ ..]) if parts.first().is_some_and(|many| parts::are_parts(many)) => {
            network.find(kind, who, id)?;
            parts::answer(network, call, id, parts)
        }
        (_, [_, id, "tags", tag @ ..]) => {
            network.find(kind, who, id)?;
            tags::answer(network.table_mut(kind), call, id, tag.first().copied())
        }
        _ => Err(nothing_there()),
    }
}

/// All are made, or none.
fn many_at_once(network: &mut Network, kind: &Kind, who: &Who, all: &[Value]) -> Outcome {
    let mut made: Vec<Value> = Vec::new();
    for said in all {
        match network.create(kind.many, who, said) {
            Ok(object) => made.push(object),
            Err(refusal) => {
                for object in made {
                    network.delete(kind.many, who, text(&object["id"]))?;
                }
                return Err(refusal);
            }
        }
    }
    if !who.admin {
        made.iter_mut().for_each(|object| kind.hide(object));
    }
    answered(201, &kind.key(), made)
}

fn quota(quotas: &mut Quotas, call: &Call, project: &str, rest: &[&str]) -> Outcome {
    let usual = json!({
        "network": 100_000, "subnet": 100_000, "subnetpool": -1, "port": 100_000, "router_route": 30, "router": 100_000,
        "floatingip": 100_000, "rbac_policy": 10, "security_group": 100_000, "security_group_rule": 1_000_000, "trunk": -1,
    });
    match (call.method.as_str(), rest) {
        ("GET", ["default"]) => told("quota", usual),
        ("GET", _) => told("quota", quotas.of(usual, project)),
        ("PUT", _) => {
            quotas.put(project, &call.body["quota"]);
            told("quota", quotas.of(usual, project))
        }
        _ if quotas.forget(project) => Ok(Answer::empty(204)),
        _ => {
            let text = format!("Quota for project {project} could not be found.");
            Err(refused(404, "TenantQuotaNotFound", text))
        }
    }
}

fn version(url: &str) -> Value {
    json!({
        "id": "v2.0",
        "status": "CURRENT",
        "links": [{ "rel": "self", "href": format!("{url}/network/v2.0/") }],
    })
}

fn resources(url: &str) -> Value {
    let resource = |kind: &Kind| {
        let link = json!({ "rel": "self", "href": format!("{url}/network/v2.0/{}", kind.many) });
        json!({ "name": kind.one, "collection": kind.key(), "links": [link] })
    };
    KINDS.iter().map(resource).collect()
}

/// The extensions that the stand-in behaves as if it had.
fn extensions() -> Value {
    let aliases = [
        "address-scope",
        "agent",
        "allowed-address-pairs",
        "availability_zone",
        "binding",
        "default-subnetpools",
        "dns-integration",
        "ext-gw-mode",
        "external-net",
        "extra_dhcp_opt",
        "extraroute",
        "filter-validation",
        "fip-port-details",
        "floatingip-pools",
        "ip-substring-filtering",
        "multi-provider",
        "net-mtu",
        "net-mtu-writable",
        "network_availability_zone",
        "pagination",
        "port-security",
        "project-id",
        "provider",
        "qos",
        "quotas",
        "rbac-policies",
        "router",
        "router_availability_zone",
        "security-group",
        "security-groups-default-rules",
        "security-groups-normalized-cidr",
        "service-type",
        "sorting",
        "standard-attr-description",
        "standard-attr-revisions",
        "standard-attr-tag",
        "standard-attr-timestamp",
        "stateful-security-group",
        "subnet_allocation",
        "subnet-service-types",
        "tag-creation",
    ];
    let extension = |alias: &&str| json!({ "alias": alias, "name": alias, "description": "", "links": [], "updated": "2016-01-01T00:00:00-00:00" });
    aliases.iter().map(extension).collect()
}
