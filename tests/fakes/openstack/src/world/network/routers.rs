//! Routers, their interfaces and gateways.

use serde_json::{Value, json};

use super::{
    Network,
    address::{Cidr, parse_ip},
    errors::error_response,
    networks::reject_zone_hints,
    touch,
};
use crate::{
    api::{ApiResponse, ApiResult, Caller},
    table::{items, text},
};

const INTERFACE_OWNER: &str = "network:router_interface";
const GATEWAY_OWNER: &str = "network:router_gateway";

fn bad_router(reason: impl std::fmt::Display) -> Box<ApiResponse> {
    error_response(400, "BadRequest", format!("Bad router request: {reason}."))
}

/// A router interface's port, and the IDs of the subnets that a request added or removed.
type InterfaceChange = (Value, Vec<Value>);

fn subnets_of(port: &Value) -> Vec<Value> {
    let ips = items(&port["fixed_ips"]).iter();
    ips.map(|ip| ip["subnet_id"].clone()).collect()
}

/// Rejects `enable_snat` and `external_fixed_ips` unless the caller is an administrator.
fn check_gateway_policy(
    caller: &Caller,
    action: &str,
    info: &Value,
) -> Result<(), Box<ApiResponse>> {
    let names = ["enable_snat", "external_fixed_ips"];
    let specified = names.into_iter().filter(|name| !info[*name].is_null());
    let rule = format!("rule:{action}_router:external_gateway_info");
    let more: Vec<String> = specified
        .map(|name| format!(" and {rule}:{name}"))
        .collect();
    if caller.admin || more.is_empty() {
        return Ok(());
    }
    let text = format!(
        "(rule:{action}_router and ({rule} and ({rule}:network_id{}))) is disallowed by policy",
        more.concat()
    );
    Err(error_response(403, "PolicyNotAuthorized", text))
}

impl Network {
    pub(super) fn create_router(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let info = object["external_gateway_info"].clone();
        check_gateway_policy(caller, "create", &info)?;
        reject_zone_hints(&object)?;
        object["external_gateway_info"] =
            self.create_gateway(caller, text(&object["id"]), &info)?;
        object["status"] = "ACTIVE".into();
        object["availability_zones"] = json!([]);
        Ok(self.routers.add(object))
    }

    /// Creates a router's gateway port on an external network and returns the
    /// `external_gateway_info`.
    fn create_gateway(
        &mut self,
        caller: &Caller,
        router: &str,
        info: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let Some(id) = info["network_id"].as_str() else {
            return Ok(Value::Null);
        };
        let network = self.get("networks", caller, id)?;
        if network["router:external"] != true {
            return Err(bad_router(format!(
                "Network {id} is not an external network"
            )));
        }
        let spec = json!({
            "network_id": id, "device_id": router, "device_owner": GATEWAY_OWNER,
            "fixed_ips": info["external_fixed_ips"].as_array().filter(|ips| !ips.is_empty()),
        });
        let port = self.create_service_port(spec)?;
        Ok(json!({
            "network_id": id,
            "enable_snat": info["enable_snat"].as_bool().unwrap_or(true),
            "external_fixed_ips": port["fixed_ips"],
        }))
    }

    /// Creates a port for Neutron's own use, such as a router port. Runs with administrator rights,
    /// regardless of who sent the request.
    pub(super) fn create_service_port(
        &mut self,
        mut spec: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let admin = Caller {
            admin: true,
            ..Caller::default()
        };
        self.create("ports", &admin, &spec)
    }

    pub(super) fn update_router(
        &mut self,
        caller: &Caller,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<ApiResponse>> {
        if changes.get("routes").is_some() {
            self.check_routes(text(&before["id"]), &changes["routes"])?;
        }
        let Some(info) = changes.get("external_gateway_info").cloned() else {
            return Ok(());
        };
        check_gateway_policy(caller, "update", &info)?;
        let (id, previous) = (text(&before["id"]), &before["external_gateway_info"]);
        let same =
            info["network_id"] == previous["network_id"] && info["external_fixed_ips"].is_null();
        if same && !previous.is_null() {
            let mut updated = previous.clone();
            if let Some(snat) = info["enable_snat"].as_bool() {
                updated["enable_snat"] = snat.into();
            }
            changes["external_gateway_info"] = updated;
            return Ok(());
        }
        if info["network_id"] != previous["network_id"]
            && self.floating_ips.all().any(|item| item["router_id"] == id)
        {
            let text = format!(
                "Gateway cannot be updated for router {id}, since a gateway to external network {} is required by one or \
                 more floating IPs.",
                text(&previous["network_id"])
            );
            return Err(error_response(
                409,
                "RouterExternalGatewayInUseByFloatingIp",
                text,
            ));
        }
        let old = self.ports_of_router(id, GATEWAY_OWNER);
        changes["external_gateway_info"] = self.create_gateway(caller, id, &info)?;
        for port in old {
            self.ports.remove(text(&port["id"]));
        }
        Ok(())
    }

    /// Checks that every next hop is on a subnet connected to the router.
    fn check_routes(&self, router: &str, routes: &Value) -> Result<(), Box<ApiResponse>> {
        let reached = |hop: &Value| {
            let ports = self.ports.filter_by("device_id", router);
            let subnets = ports
                .flat_map(|port| items(&port["fixed_ips"]))
                .filter_map(|ip| {
                    let subnet = self.subnets.get(text(&ip["subnet_id"]))?;
                    Cidr::parse(text(&subnet["cidr"]))
                });
            parse_ip(text(hop))
                .is_some_and(|hop| subnets.into_iter().any(|block| block.contains(hop)))
        };
        if items(routes).iter().all(|route| reached(&route["nexthop"])) {
            return Ok(());
        }
        let text = format!(
            "Invalid format for routes: {}, the nexthop is not connected with router",
            crate::table::python_repr(routes)
        );
        Err(error_response(400, "InvalidRoutes", text))
    }

    fn ports_of_router(&self, router: &str, owner: &str) -> Vec<Value> {
        let ports = self.ports.filter_by("device_id", router);
        ports
            .filter(|port| port["device_owner"] == owner)
            .cloned()
            .collect()
    }

    pub(super) fn before_delete_router(&mut self, id: &str) -> Result<(), Box<ApiResponse>> {
        let interfaces = self.ports_of_router(id, INTERFACE_OWNER);
        let ids: Vec<&str> = interfaces.iter().map(|port| text(&port["id"])).collect();
        if !ids.is_empty() {
            let text = format!("Router {id} has ports still attached: {}", ids.join(", "));
            return Err(error_response(409, "RouterInUse", text));
        }
        for port in self.ports_of_router(id, GATEWAY_OWNER) {
            self.ports.remove(text(&port["id"]));
        }
        Ok(())
    }

    /// Returns the ID of the router that connects `subnet` to an external network.
    pub(super) fn router_between(&self, subnet: &str, external_network: &str) -> Option<String> {
        let has_gateway =
            |router: &&Value| router["external_gateway_info"]["network_id"] == external_network;
        let has = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == subnet)
        };
        let mut routers = self
            .routers
            .all()
            .filter(has_gateway)
            .map(|router| text(&router["id"]));
        let found = routers.find(|id| self.ports_of_router(id, INTERFACE_OWNER).iter().any(has));
        found.map(str::to_owned)
    }

    pub(super) fn router_interface(
        &mut self,
        caller: &Caller,
        id: &str,
        adds: bool,
        spec: &Value,
    ) -> ApiResult {
        let router = self.get("routers", caller, id)?;
        let (subnet, port) = (spec["subnet_id"].as_str(), spec["port_id"].as_str());
        let (port, subnets) = match (adds, subnet, port) {
            (_, None, None) => {
                return Err(bad_router("Either subnet_id or port_id must be specified"));
            }
            (true, Some(_), Some(_)) => {
                return Err(bad_router("Cannot specify both subnet-id and port-id"));
            }
            (true, Some(subnet), None) => self.add_subnet(caller, &router, subnet)?,
            (true, None, Some(port)) => self.add_port(caller, &router, port)?,
            (false, subnet, port) => self.remove_interface(id, subnet, port)?,
        };
        touch(&mut self.routers, id);
        Ok(ApiResponse::new(
            200,
            json!({
                "id": id,
                "project_id": router["project_id"],
                "port_id": port["id"],
                "network_id": port["network_id"],
                "subnet_id": if adds { subnets.last() } else { subnets.first() },
                "subnet_ids": subnets,
            }),
        ))
    }

    fn add_subnet(
        &mut self,
        caller: &Caller,
        router: &Value,
        subnet: &str,
    ) -> Result<InterfaceChange, Box<ApiResponse>> {
        let subnet = self.get("subnets", caller, subnet)?;
        let (id, router_id) = (text(&subnet["id"]), text(&router["id"]));
        let has = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == id)
        };
        if self
            .ports_of_router(router_id, INTERFACE_OWNER)
            .iter()
            .any(has)
        {
            return Err(bad_router(format!(
                "Router already has a port on subnet {id}"
            )));
        }
        if subnet["gateway_ip"].is_null() {
            return Err(bad_router(
                "Subnet for router interface must have a gateway IP",
            ));
        }
        let address = json!({ "subnet_id": id, "ip_address": subnet["gateway_ip"] });
        let joined = vec![subnet["id"].clone()];
        // A router uses a single port for all IPv6 subnets of a network.
        if subnet["ip_version"] == 6
            && let Some(port) = self.ipv6_port(router_id, &subnet["network_id"])
        {
            let mut addresses = items(&port["fixed_ips"]).to_vec();
            addresses.push(address);
            return Ok((self.set_fixed_ips(&port, &addresses)?, joined));
        }
        let port = self.create_service_port(json!({
            "network_id": subnet["network_id"], "device_id": router_id, "device_owner": INTERFACE_OWNER,
            "binding:host_id": "router", "project_id": router["project_id"], "fixed_ips": [address],
        }))?;
        Ok((port, joined))
    }

    /// Returns the router's port on the IPv6 subnets of `network`, if any.
    fn ipv6_port(&self, router: &str, network: &Value) -> Option<Value> {
        let is_v6 = |ip: &Value| text(&ip["ip_address"]).contains(':');
        let mut ports = self.ports_of_router(router, INTERFACE_OWNER).into_iter();
        ports.find(|port| {
            port["network_id"] == *network && items(&port["fixed_ips"]).iter().any(is_v6)
        })
    }

    /// Replaces the fixed IPs of a router port.
    fn set_fixed_ips(
        &mut self,
        port: &Value,
        addresses: &[Value],
    ) -> Result<Value, Box<ApiResponse>> {
        let admin = Caller {
            admin: true,
            ..Caller::default()
        };
        let spec = json!({ "fixed_ips": addresses });
        self.update("ports", &admin, text(&port["id"]), &spec)
    }

    fn add_port(
        &mut self,
        caller: &Caller,
        router: &Value,
        port: &str,
    ) -> Result<InterfaceChange, Box<ApiResponse>> {
        let found = self.get("ports", caller, port)?;
        let user = text(&found["device_id"]);
        if !user.is_empty() {
            let text = format!(
                "Unable to complete operation on port {port} for network {}. Port already has an attached device {user}.",
                text(&found["network_id"])
            );
            return Err(error_response(409, "PortInUse", text));
        }
        if items(&found["fixed_ips"]).is_empty() {
            return Err(bad_router("Router port must have at least one fixed IP"));
        }
        let spec = json!({
            "device_id": router["id"], "device_owner": INTERFACE_OWNER, "binding:host_id": "router", "security_groups": [],
        });
        let admin = Caller {
            admin: true,
            ..Caller::default()
        };
        let port = self.update("ports", &admin, port, &spec)?;
        let joined = subnets_of(&port);
        Ok((port, joined))
    }

    fn remove_interface(
        &mut self,
        router: &str,
        subnet: Option<&str>,
        port: Option<&str>,
    ) -> Result<InterfaceChange, Box<ApiResponse>> {
        let on = |port: &Value, subnet: &str| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == subnet)
        };
        let mut ports = self.ports_of_router(router, INTERFACE_OWNER).into_iter();
        let found = ports.find(|item| match port {
            Some(port) => item["id"] == port,
            None => subnet.is_some_and(|subnet| on(item, subnet)),
        });
        let found = found.ok_or_else(|| match (subnet, port) {
            (_, Some(port)) => {
                let text = format!("Router {router} does not have an interface with id {port}");
                error_response(404, "RouterInterfaceNotFound", text)
            }
            (subnet, None) => {
                let subnet = subnet.unwrap_or_default();
                let text = format!("Router {router} has no interface on subnet {subnet}");
                error_response(404, "RouterInterfaceNotFoundForSubnet", text)
            }
        })?;
        let removed = match (subnet, port) {
            (Some(subnet), None) => vec![Value::from(subnet)],
            _ => subnets_of(&found),
        };
        for subnet in &removed {
            self.check_interface_unused(router, text(subnet))?;
        }
        let mut remaining = items(&found["fixed_ips"]).to_vec();
        remaining.retain(|ip| !removed.contains(&ip["subnet_id"]));
        if remaining.is_empty() {
            self.ports.remove(text(&found["id"]));
        } else {
            self.set_fixed_ips(&found, &remaining)?;
        }
        Ok((found, removed))
    }

    /// Fails if a floating IP or a route depends on the router's interface on `subnet`.
    fn check_interface_unused(&self, router: &str, subnet: &str) -> Result<(), Box<ApiResponse>> {
        let on = |port: &Value| subnets_of(port).iter().any(|item| item == subnet);
        let needed = self
            .floating_ips
            .filter_by("router_id", router)
            .any(|floating| {
                let port = self.ports.get(text(&floating["port_id"]));
                port.is_some_and(on)
            });
        if needed {
            let text = format!(
                "Router interface for subnet {subnet} on router {router} cannot be deleted, as it is required by one or \
                 more floating IPs."
            );
            return Err(error_response(
                409,
                "RouterInterfaceInUseByFloatingIP",
                text,
            ));
        }
        let routes = self
            .routers
            .get(router)
            .map(|router| items(&router["routes"]))
            .unwrap_or_default();
        let block = self
            .subnets
            .get(subnet)
            .and_then(|subnet| Cidr::parse(text(&subnet["cidr"])));
        let mut hops = routes
            .iter()
            .filter_map(|route| parse_ip(text(&route["nexthop"])));
        if block.is_some_and(|block| hops.any(|hop| block.contains(hop))) {
            let text = format!(
                "Router interface for subnet {subnet} on router {router} cannot be deleted, as it is required by one or \
                 more routes."
            );
            return Err(error_response(409, "RouterInterfaceInUseByRoute", text));
        }
        Ok(())
    }
}
