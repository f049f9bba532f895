//! Fake Neutron: request routing and the behaviour shared by all resource types.

mod address;
mod defaults;
mod discovery;
mod errors;
mod fields;
mod floating;
mod groups;
mod listing;
mod networks;
mod ports;
mod routers;
mod subnets;
mod subresources;
mod tags;
mod trunks;

use serde_json::{Value, json};

use self::discovery::{extensions, resources, version};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, json_response, ok_response},
    quota::Quotas,
    table::{Table, merge, text},
    time::{new_id, now},
    world::World,
};
use defaults::DefaultRules;
use errors::{bad_request, error_response};
use fields::{KINDS, NeutronKind, kind};

/// Neutron's state.
#[derive(Debug, Default)]
pub(crate) struct Network {
    networks: Table,
    subnets: Table,
    ports: Table,
    routers: Table,
    groups: Table,
    rules: Table,
    defaults: DefaultRules,
    floating_ips: Table,
    pools: Table,
    policies: Table,
    scopes: Table,
    rbac_policies: Table,
    trunks: Table,
    segments: Table,
    /// Sub-resources: QoS policy rules and port forwardings.
    subresources: Table,
    quotas: Quotas,
    /// Most recently allocated segmentation ID.
    last_segmentation_id: u64,
    last_mac_suffix: u32,
}

impl Network {
    fn table(&self, kind: &NeutronKind) -> &Table {
        match kind.singular {
            "network" => &self.networks,
            "subnet" => &self.subnets,
            "port" => &self.ports,
            "router" => &self.routers,
            "security_group" => &self.groups,
            "security_group_rule" => &self.rules,
            "default_security_group_rule" => &self.defaults.0,
            "floatingip" => &self.floating_ips,
            "subnetpool" => &self.pools,
            "address_scope" => &self.scopes,
            "rbac_policy" => &self.rbac_policies,
            "trunk" => &self.trunks,
            _ => &self.policies,
        }
    }

    fn table_mut(&mut self, kind: &NeutronKind) -> &mut Table {
        match kind.singular {
            "network" => &mut self.networks,
            "subnet" => &mut self.subnets,
            "port" => &mut self.ports,
            "router" => &mut self.routers,
            "security_group" => &mut self.groups,
            "security_group_rule" => &mut self.rules,
            "default_security_group_rule" => &mut self.defaults.0,
            "floatingip" => &mut self.floating_ips,
            "subnetpool" => &mut self.pools,
            "address_scope" => &mut self.scopes,
            "rbac_policy" => &mut self.rbac_policies,
            "trunk" => &mut self.trunks,
            _ => &mut self.policies,
        }
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        for kind in KINDS {
            let objects = self.table(kind).all();
            all[kind.list_key()] = objects
                .map(|object| self.with_derived_fields(kind, object))
                .collect();
        }
    }

    /// Creates an object in the collection `plural`.
    pub(crate) fn create(
        &mut self,
        plural: &str,
        caller: &Caller,
        spec: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let kind = kind(plural).ok_or_else(no_route)?;
        let mut object = kind.create(caller, spec)?;
        let time = now();
        let starts_at_revision_one =
            ["network", "port", "router", "security_group"].contains(&kind.singular);
        merge(
            &mut object,
            &json!({
                "id": new_id(), "created_at": time, "updated_at": time, "revision_number": u8::from(starts_at_revision_one), "tags": [],
            }),
        );
        let created = match kind.singular {
            "network" => self.create_network(object),
            "subnet" => self.create_subnet(caller, object),
            "port" => self.create_port(caller, object),
            "router" => self.create_router(caller, object),
            "security_group" => self.create_group(object),
            "security_group_rule" => self.create_rule(caller, object),
            "default_security_group_rule" => self.create_default_rule(caller, object),
            "floatingip" => self.create_floating(caller, object),
            "subnetpool" => Ok(self.create_pool(object)),
            "address_scope" => Ok(self.scopes.add(object)),
            "rbac_policy" => self.create_rbac_policy(object),
            "trunk" => self.create_trunk(caller, object),
            _ => Ok(self.create_policy(object)),
        }?;
        let mut created = self.with_derived_fields(kind, &created);
        if kind.singular == "network" && created["is_default"].is_null() {
            created["is_default"] = false.into();
        }
        Ok(created)
    }

    fn create_rbac_policy(&mut self, object: Value) -> Result<Value, Box<ApiResponse>> {
        let key_fields = ["object_type", "object_id", "action", "target_tenant"];
        let is_same = |other: &Value| key_fields.iter().all(|name| other[*name] == object[*name]);
        if self.rbac_policies.all().any(is_same) {
            let text = "An RBAC policy already exists with those values.";
            return Err(error_response(409, "DuplicateRbacPolicy", text));
        }
        Ok(self.rbac_policies.add(object))
    }

    fn create_policy(&mut self, mut object: Value) -> Value {
        object["rules"] = json!([]);
        self.policies.add(object)
    }

    pub(crate) fn update(
        &mut self,
        plural: &str,
        caller: &Caller,
        id: &str,
        spec: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let kind = kind(plural).ok_or_else(no_route)?;
        let before = self.find(kind, caller, id)?;
        if !caller.owns(&before) {
            let text = format!("rule:update_{} is disallowed by policy", kind.singular);
            return Err(error_response(403, "PolicyNotAuthorized", text));
        }
        let mut changes = kind.validate_update(caller, spec)?;
        match kind.singular {
            "subnet" => self.update_subnet(&before, &mut changes)?,
            "port" => self.update_port(caller, &before, &mut changes)?,
            "router" => self.update_router(caller, &before, &mut changes)?,
            "security_group" => groups::validate_update(&before, &changes)?,
            "floatingip" => self.update_floating(caller, &before, &mut changes)?,
            _ => {}
        }
        let table = self.table_mut(kind);
        table.set(id, &changes);
        touch(table, id);
        let after = table.get(id).cloned().unwrap_or_default();
        Ok(self.with_derived_fields(kind, &after))
    }

    pub(crate) fn delete(
        &mut self,
        plural: &str,
        caller: &Caller,
        id: &str,
    ) -> Result<(), Box<ApiResponse>> {
        let kind = kind(plural).ok_or_else(no_route)?;
        let object = self.find(kind, caller, id)?;
        if !caller.owns(&object) {
            let text = format!("rule:delete_{} is disallowed by policy", kind.singular);
            return Err(error_response(403, "PolicyNotAuthorized", text));
        }
        match kind.singular {
            "network" => self.before_delete_network(id)?,
            "subnet" => self.before_delete_subnet(id)?,
            "port" => {
                self.check_not_in_trunk(id)?;
                self.before_delete_port(&object)?;
            }
            "router" => self.before_delete_router(id)?,
            "trunk" => trunks::check_enabled(&object)?,
            "security_group" => self.before_delete_group(caller, &object)?,
            "floatingip" => self.before_delete_floating(&object),
            _ => {}
        }
        self.table_mut(kind).remove(id);
        Ok(())
    }

    /// Returns the stored object, or a 404 error if the object is missing or hidden from the
    /// caller.
    fn find(
        &self,
        kind: &NeutronKind,
        caller: &Caller,
        id: &str,
    ) -> Result<Value, Box<ApiResponse>> {
        let found = self
            .table(kind)
            .get(id)
            .filter(|object| self.is_visible(caller, object));
        let (exception, display_name) = kind.not_found;
        found.cloned().ok_or_else(|| {
            let suffix = match kind.singular {
                "security_group" | "security_group_rule" | "default_security_group_rule" => {
                    "does not exist"
                }
                "router" | "floatingip" => "could not be found",
                "rbac_policy" => "not found",
                _ => "could not be found.",
            };
            error_response(404, exception, format!("{display_name} {id} {suffix}"))
        })
    }

    /// Looks up an object by collection name and ID, including its derived fields. Also used by the
    /// other services.
    pub(crate) fn get(
        &self,
        plural: &str,
        caller: &Caller,
        id: &str,
    ) -> Result<Value, Box<ApiResponse>> {
        let kind = kind(plural).ok_or_else(no_route)?;
        let object = self.find(kind, caller, id)?;
        Ok(self.with_derived_fields(kind, &object))
    }

    /// Returns whether the caller can see `object`. Callers can see their own objects, objects on
    /// their networks, and public objects such as shared networks.
    fn is_visible(&self, caller: &Caller, object: &Value) -> bool {
        let is_public =
            |network: &Value| network["shared"] == true || network["router:external"] == true;
        let network_of_object = self.networks.get(text(&object["network_id"]));
        caller.owns(object)
            || is_public(object)
            || network_of_object.is_some_and(|network_of_object| {
                caller.owns(network_of_object)
                    || !object["cidr"].is_null() && is_public(network_of_object)
            })
            || !object["used_in_default_sg"].is_null()
    }

    /// Returns `object` with the fields that are derived from related objects.
    fn with_derived_fields(&self, kind: &NeutronKind, object: &Value) -> Value {
        let mut object = object.clone();
        let id = text(&object["id"]).to_owned();
        match kind.singular {
            "network" => {
                let subnets = self.subnets.filter_by("network_id", &id);
                object["subnets"] = subnets.map(|subnet| subnet["id"].clone()).collect();
            }
            "security_group" => {
                let rules = self
                    .rules
                    .filter_by("security_group_id", &id)
                    .enumerate()
                    .map(|(at, rule)| {
                        let mut rule = rule.clone();
                        // Real Neutron includes `standard_attr_id` in a rule only when the rule is
                        // listed inside its security group, so add the field here.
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
                let external = network.is_some_and(|network| network["router:external"] == true);
                object["router:external"] = external.into();
            }
            "address_scope" | "rbac_policy" => {
                let omitted = [
                    "description",
                    "created_at",
                    "updated_at",
                    "revision_number",
                    "tags",
                ];
                if let Some(fields) = object.as_object_mut() {
                    fields.retain(|name, _| !omitted.contains(&name.as_str()));
                }
            }
            "policy" => object["rules"] = self.rules_of(&id),
            "port" => object["dns_assignment"] = ports::dns_assignment(&object),
            "floatingip" => {
                object["port_details"] = self.port_details(&object);
                object["port_forwardings"] = self.port_forwardings(&id);
                if let Some(first) = object["port_forwardings"].get(0) {
                    let port = self.ports.get(text(&first["internal_port_id"]));
                    let subnet = port.map(|port| text(&port["fixed_ips"][0]["subnet_id"]));
                    let external = text(&object["floating_network_id"]);
                    let router = self.router_between(subnet.unwrap_or_default(), external);
                    object["router_id"] = router.into();
                }
            }
            _ => {}
        }
        object
    }
}

/// Increments an object's revision number and updates its timestamp.
fn touch(table: &mut Table, id: &str) {
    if let Some(object) = table.get_mut(id) {
        let revision = object["revision_number"].as_u64().unwrap_or_default();
        object["revision_number"] = (revision + 1).into();
        object["updated_at"] = now().into();
    }
}

fn no_route() -> Box<ApiResponse> {
    error_response(404, "HTTPNotFound", "The resource could not be found.")
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    if let ("GET", []) = (request.route().0, request.route().1.as_slice()) {
        return ok_response("versions", json!([version(&world.url)]));
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    let url = &world.url;
    let network = &mut world.network;
    network.default_group(&request.caller.project);
    let (method, path) = request.route();
    let path = match path.as_slice() {
        ["v2.0", path @ ..] => path,
        _ => return Err(no_route()),
    };
    match (method, path) {
        ("GET", []) => ok_response("resources", resources(url)),
        ("GET", ["extensions"]) => ok_response("extensions", extensions()),
        ("GET", ["extensions", alias]) => {
            let all = extensions();
            let found = all
                .as_array()
                .into_iter()
                .flatten()
                .find(|item| item["alias"] == *alias);
            found.map_or_else(
                || Err(no_route()),
                |item| ok_response("extension", item.clone()),
            )
        }
        (
            "PUT",
            [
                "routers",
                id,
                action @ ("add_router_interface" | "remove_router_interface"),
            ],
        ) => {
            let (id, adds) = (id.to_string(), *action == "add_router_interface");
            network.router_interface(&request.caller, &id, adds, &request.body)
        }
        (
            "PUT",
            [
                "routers",
                id,
                action @ ("add_extraroutes" | "remove_extraroutes"),
            ],
        ) => network.update_extra_routes(
            &request.caller,
            id,
            *action == "add_extraroutes",
            &request.body,
        ),
        ("PUT", ["trunks", id, action @ ("add_subports" | "remove_subports")]) => network
            .update_subports(
                &request.caller,
                id,
                *action == "add_subports",
                &request.body,
            ),
        (_, ["segments", rest @ ..]) => trunks::handle_segments(network, &request, rest),
        (_, ["quotas", project, rest @ ..]) if request.caller.admin => {
            quota(&mut network.quotas, &request, project, rest)
        }
        ("GET", ["networks", _, "dhcp-agents"]) if request.caller.admin => {
            ok_response("agents", json!([]))
        }
        ("GET", ["networks", _, "dhcp-agents"]) => {
            let text = "rule:get_dhcp-agents is disallowed by policy";
            Err(error_response(403, "PolicyNotAuthorized", text))
        }
        (_, ["qos", rest @ ..]) => handle_objects(network, url, &request, rest),
        _ => handle_objects(network, url, &request, path),
    }
}

/// Handles the operations common to all resource types.
fn handle_objects(
    network: &mut Network,
    url: &str,
    request: &ApiRequest,
    path: &[&str],
) -> ApiResult {
    let plural = path.first().copied().unwrap_or_default();
    let kind = kind(plural).ok_or_else(no_route)?;
    let caller = &request.caller;
    let redact = |mut object: Value| {
        if !caller.admin {
            kind.remove_admin_fields(&mut object);
        }
        object
    };
    let spec = || {
        let spec = &request.body[kind.singular];
        let missing = || {
            bad_request(format!(
                "Unable to find '{}' in request body",
                kind.singular
            ))
        };
        spec.is_object().then_some(spec).ok_or_else(missing)
    };
    match (request.method.as_str(), path) {
        ("GET", [_]) => {
            let visible_objects = network
                .table(kind)
                .all()
                .filter(listing::prefilter(request))
                .filter(|object| network.is_visible(caller, object));
            let visible_objects = visible_objects
                .map(|object| redact(network.with_derived_fields(kind, object)))
                .collect();
            listing::list(kind, request, url, visible_objects)
        }
        ("GET", [_, id]) => {
            let object = network.find(kind, caller, id)?;
            let object = redact(network.with_derived_fields(kind, &object));
            ok_response(kind.singular, listing::select_fields(request, object))
        }
        ("POST", [_]) => {
            if let Some(all) = request.body[kind.list_key()].as_array() {
                return bulk_create(network, kind, caller, all);
            }
            let created = network.create(plural, caller, spec()?)?;
            json_response(201, kind.singular, redact(created))
        }
        ("PUT", [_, id]) => {
            let changed = network.update(plural, caller, id, spec()?)?;
            ok_response(kind.singular, redact(changed))
        }
        ("DELETE", [_, id]) => {
            network.delete(plural, caller, id)?;
            Ok(ApiResponse::empty(204))
        }
        (_, [_, id, parts @ ..])
            if parts
                .first()
                .is_some_and(|plural| subresources::is_subresource(plural)) =>
        {
            network.find(kind, caller, id)?;
            subresources::handle(network, request, id, parts)
        }
        (_, [_, id, "tags", tag @ ..]) => {
            network.find(kind, caller, id)?;
            tags::handle(network.table_mut(kind), request, id, tag.first().copied())
        }
        _ => Err(no_route()),
    }
}

/// Creates several objects atomically: a failure rolls back the objects already created.
fn bulk_create(
    network: &mut Network,
    kind: &NeutronKind,
    caller: &Caller,
    all: &[Value],
) -> ApiResult {
    let mut created: Vec<Value> = Vec::new();
    for spec in all {
        match network.create(kind.plural, caller, spec) {
            Ok(object) => created.push(object),
            Err(error) => {
                for object in created {
                    network.delete(kind.plural, caller, text(&object["id"]))?;
                }
                return Err(error);
            }
        }
    }
    if !caller.admin {
        created
            .iter_mut()
            .for_each(|object| kind.remove_admin_fields(object));
    }
    json_response(201, &kind.list_key(), created)
}

fn quota(quotas: &mut Quotas, request: &ApiRequest, project: &str, rest: &[&str]) -> ApiResult {
    let defaults = json!({
        "network": 100_000, "subnet": 100_000, "subnetpool": -1, "port": 100_000, "router_route": 30, "router": 100_000,
        "floatingip": 100_000, "rbac_policy": 10, "security_group": 100_000, "security_group_rule": 1_000_000, "trunk": -1,
    });
    match (request.method.as_str(), rest) {
        ("GET", ["default"]) => ok_response("quota", defaults),
        ("GET", _) => ok_response("quota", quotas.effective(defaults, project)),
        ("PUT", _) => {
            quotas.put(project, &request.body["quota"]);
            ok_response("quota", quotas.effective(defaults, project))
        }
        _ if quotas.reset(project) => Ok(ApiResponse::empty(204)),
        _ => {
            let text = format!("Quota for project {project} could not be found.");
            Err(error_response(404, "TenantQuotaNotFound", text))
        }
    }
}
