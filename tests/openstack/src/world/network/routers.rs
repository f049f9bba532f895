//! Routers, their interfaces and gateways.

use serde_json::{Value, json};

use super::{
    Network,
    address::{Block, number},
    networks::no_zone,
    refusal::refused,
    touch,
};
use crate::{
    call::{Answer, Outcome, Who},
    table::{items, text},
};

const INSIDE: &str = "network:router_interface";
const OUTSIDE: &str = "network:router_gateway";

fn bad_router(reason: impl std::fmt::Display) -> Box<Answer> {
    refused(400, "BadRequest", format!("Bad router request: {reason}."))
}

/// An interface's port, and the subnets that a call has joined to the router or taken from it.
type Joined = (Value, Vec<Value>);

fn subnets_of(port: &Value) -> Vec<Value> {
    let ips = items(&port["fixed_ips"]).iter();
    ips.map(|ip| ip["subnet_id"].clone()).collect()
}

/// Only the administrator says more of a gateway than its network.
fn may_say(who: &Who, act: &str, info: &Value) -> Result<(), Box<Answer>> {
    let names = ["enable_snat", "external_fixed_ips"];
    let said = names.into_iter().filter(|name| !info[*name].is_null());
    let rule = format!("rule:{act}_router:external_gateway_info");
    let more: Vec<String> = said.map(|name| format!(" and {rule}:{name}")).collect();
    if who.admin || more.is_empty() {
        return Ok(());
    }
    let text = format!(
        "(rule:{act}_router and ({rule} and ({rule}:network_id{}))) is disallowed by policy",
        more.concat()
    );
    Err(refused(403, "PolicyNotAuthorized", text))
}

impl Network {
    pub(super) fn create_router(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let info = object["external_gateway_info"].clone();
        may_say(who, "create", &info)?;
        no_zone(&object)?;
        object["external_gateway_info"] = self.gateway(who, text(&object["id"]), &info)?;
        object["status"] = "ACTIVE".into();
        object["availability_zones"] = json!([]);
        Ok(self.routers.add(object))
    }

    /// Makes the port that a router has on an external network; what the router says of it.
    fn gateway(&mut self, who: &Who, router: &str, info: &Value) -> Result<Value, Box<Answer>> {
        let Some(id) = info["network_id"].as_str() else {
            return Ok(Value::Null);
        };
        let network = self.get("networks", who, id)?;
        if network["router:external"] != true {
            return Err(bad_router(format!(
                "Network {id} is not an external network"
            )));
        }
        let said = json!({
            "network_id": id, "device_id": router, "device_owner": OUTSIDE,
            "fixed_ips": info["external_fixed_ips"].as_array().filter(|ips| !ips.is_empty()),
        });
        let port = self.own_port(said)?;
        Ok(json!({
            "network_id": id,
            "enable_snat": info["enable_snat"].as_bool().unwrap_or(true),
            "external_fixed_ips": port["fixed_ips"],
        }))
    }

    /// A port that the cloud makes for itself.
    pub(super) fn own_port(&mut self, mut said: Value) -> Result<Value, Box<Answer>> {
        if let Some(fields) = said.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let cloud = Who {
            admin: true,
            ..Who::default()
        };
        self.create("ports", &cloud, &said)
    }

    pub(super) fn change_router(
        &mut self,
        who: &Who,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<Answer>> {
        if changes.get("routes").is_some() {
            self.check_routes(text(&before["id"]), &changes["routes"])?;
        }
        let Some(info) = changes.get("external_gateway_info").cloned() else {
            return Ok(());
        };
        may_say(who, "update", &info)?;
        let (id, had) = (text(&before["id"]), &before["external_gateway_info"]);
        let same = info["network_id"] == had["network_id"] && info["external_fixed_ips"].is_null();
        if same && !had.is_null() {
            let mut kept = had.clone();
            if let Some(snat) = info["enable_snat"].as_bool() {
                kept["enable_snat"] = snat.into();
            }
            changes["external_gateway_info"] = kept;
            return Ok(());
        }
        if info["network_id"] != had["network_id"]
            && self.floating.all().any(|one| one["router_id"] == id)
        {
            let text = format!(
                "Gateway cannot be updated for router {id}, since a gateway to external network {} is required by one or \
                 more floating IPs.",
                text(&had["network_id"])
            );
            return Err(refused(409, "RouterExternalGatewayInUseByFloatingIp", text));
        }
        let old = self.ports_of_router(id, OUTSIDE);
        changes["external_gateway_info"] = self.gateway(who, id, &info)?;
        for port in old {
            self.ports.remove(text(&port["id"]));
        }
        Ok(())
    }

    /// Every next hop must lie on a network that the router is on.
    fn check_routes(&self, router: &str, routes: &Value) -> Result<(), Box<Answer>> {
        let reached = |hop: &Value| {
            let ports = self.ports.of("device_id", router);
            let subnets = ports
                .flat_map(|port| items(&port["fixed_ips"]))
                .filter_map(|ip| {
                    let subnet = self.subnets.get(text(&ip["subnet_id"]))?;
                    Block::parse(text(&subnet["cidr"]))
                });
            number(text(hop)).is_some_and(|hop| subnets.into_iter().any(|block| block.has(hop)))
        };
        if items(routes).iter().all(|route| reached(&route["nexthop"])) {
            return Ok(());
        }
        let text = format!(
            "Invalid format for routes: {}, the nexthop is not connected with router",
            crate::table::python(routes)
        );
        Err(refused(400, "InvalidRoutes", text))
    }

    fn ports_of_router(&self, router: &str, owner: &str) -> Vec<Value> {
        let ports = self.ports.of("device_id", router);
        ports
            .filter(|port| port["device_owner"] == owner)
            .cloned()
            .collect()
    }

    pub(super) fn before_router_goes(&mut self, id: &str) -> Result<(), Box<Answer>> {
        let inside = self.ports_of_router(id, INSIDE);
        let ids: Vec<&str> = inside.iter().map(|port| text(&port["id"])).collect();
        if !ids.is_empty() {
            let text = format!("Router {id} has ports still attached: {}", ids.join(", "));
            return Err(refused(409, "RouterInUse", text));
        }
        for port in self.ports_of_router(id, OUTSIDE) {
            self.ports.remove(text(&port["id"]));
        }
        Ok(())
    }

    /// The router that leads from a subnet to an external network.
    pub(super) fn router_between(&self, subnet: &str, outside: &str) -> Option<String> {
        let leads = |router: &&Value| router["external_gateway_info"]["network_id"] == outside;
        let has = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == subnet)
        };
        let mut routers = self
            .routers
            .all()
            .filter(leads)
            .map(|router| text(&router["id"]));
        let found = routers.find(|id| self.ports_of_router(id, INSIDE).iter().any(has));
        found.map(str::to_owned)
    }

    pub(super) fn router_interface(
        &mut self,
        who: &Who,
        id: &str,
        adds: bool,
        said: &Value,
    ) -> Outcome {
        let router = self.get("routers", who, id)?;
        let (subnet, port) = (said["subnet_id"].as_str(), said["port_id"].as_str());
        let (port, subnets) = match (adds, subnet, port) {
            (_, None, None) => {
                return Err(bad_router("Either subnet_id or port_id must be specified"));
            }
            (true, Some(_), Some(_)) => {
                return Err(bad_router("Cannot specify both subnet-id and port-id"));
            }
            (true, Some(subnet), None) => self.add_subnet(who, &router, subnet)?,
            (true, None, Some(port)) => self.add_port(who, &router, port)?,
            (false, subnet, port) => self.remove_interface(id, subnet, port)?,
        };
        touch(&mut self.routers, id);
        Ok(Answer::new(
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
        who: &Who,
        router: &Value,
        subnet: &str,
    ) -> Result<Joined, Box<Answer>> {
        let subnet = self.get("subnets", who, subnet)?;
        let (id, router_id) = (text(&subnet["id"]), text(&router["id"]));
        let has = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == id)
        };
        if self.ports_of_router(router_id, INSIDE).iter().any(has) {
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
        // All IPv6 subnets of a network are on one port.
        if subnet["ip_version"] == 6
            && let Some(port) = self.ipv6_port(router_id, &subnet["network_id"])
        {
            let mut addresses = items(&port["fixed_ips"]).to_vec();
            addresses.push(address);
            return Ok((self.readdress(&port, &addresses)?, joined));
        }
        let port = self.own_port(json!({
            "network_id": subnet["network_id"], "device_id": router_id, "device_owner": INSIDE,
            "binding:host_id": "router", "project_id": router["project_id"], "fixed_ips": [address],
        }))?;
        Ok((port, joined))
    }

    /// The port that a router has on the IPv6 subnets of a network.
    fn ipv6_port(&self, router: &str, network: &Value) -> Option<Value> {
        let is_v6 = |ip: &Value| text(&ip["ip_address"]).contains(':');
        let mut ports = self.ports_of_router(router, INSIDE).into_iter();
        ports.find(|port| {
            port["network_id"] == *network && items(&port["fixed_ips"]).iter().any(is_v6)
        })
    }

    /// Gives a router's port these addresses and no others.
    fn readdress(&mut self, port: &Value, addresses: &[Value]) -> Result<Value, Box<Answer>> {
        let cloud = Who {
            admin: true,
            ..Who::default()
        };
        let said = json!({ "fixed_ips": addresses });
        self.update("ports", &cloud, text(&port["id"]), &said)
    }

    fn add_port(&mut self, who: &Who, router: &Value, port: &str) -> Result<Joined, Box<Answer>> {
        let found = self.get("ports", who, port)?;
        let user = text(&found["device_id"]);
        if !user.is_empty() {
            let text = format!(
                "Unable to complete operation on port {port} for network {}. Port already has an attached device {user}.",
                text(&found["network_id"])
            );
            return Err(refused(409, "PortInUse", text));
        }
        if items(&found["fixed_ips"]).is_empty() {
            return Err(bad_router("Router port must have at least one fixed IP"));
        }
        let said = json!({
            "device_id": router["id"], "device_owner": INSIDE, "binding:host_id": "router", "security_groups": [],
        });
        let cloud = Who {
            admin: true,
            ..Who::default()
        };
        let port = self.update("ports", &cloud, port, &said)?;
        let joined = subnets_of(&port);
        Ok((port, joined))
    }

    fn remove_interface(
        &mut self,
        router: &str,
        subnet: Option<&str>,
        port: Option<&str>,
    ) -> Result<Joined, Box<Answer>> {
        let on = |port: &Value, subnet: &str| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == subnet)
        };
        let mut ports = self.ports_of_router(router, INSIDE).into_iter();
        let found = ports.find(|one| match port {
            Some(port) => one["id"] == port,
            None => subnet.is_some_and(|subnet| on(one, subnet)),
        });
        let found = found.ok_or_else(|| match (subnet, port) {
            (_, Some(port)) => {
                let text = format!("Router {router} does not have an interface with id {port}");
                refused(404, "RouterInterfaceNotFound", text)
            }
            (subnet, None) => {
                let subnet = subnet.unwrap_or_default();
                let text = format!("Router {router} has no interface on subnet {subnet}");
                refused(404, "RouterInterfaceNotFoundForSubnet", text)
            }
        })?;
        let leaves = match (subnet, port) {
            (Some(subnet), None) => vec![Value::from(subnet)],
            _ => subnets_of(&found),
        };
        for subnet in &leaves {
            self.needs_no_interface(router, text(subnet))?;
        }
        let mut stays = items(&found["fixed_ips"]).to_vec();
        stays.retain(|ip| !leaves.contains(&ip["subnet_id"]));
        if stays.is_empty() {
            self.ports.remove(text(&found["id"]));
        } else {
            self.readdress(&found, &stays)?;
        }
        Ok((found, leaves))
    }

    /// Refuses if floating IPs or routes lead through a router's interface on a subnet.
    fn needs_no_interface(&self, router: &str, subnet: &str) -> Result<(), Box<Answer>> {
        let on = |port: &Value| subnets_of(port).iter().any(|one| one == subnet);
        let needed = self.floating.of("router_id", router).any(|floating| {
            let port = self.ports.get(text(&floating["port_id"]));
            port.is_some_and(on)
        });
        if needed {
            let text = format!(
                "Router interface for subnet {subnet} on router {router} cannot be deleted, as it is required by one or \
                 more floating IPs."
            );
            return Err(refused(409, "RouterInterfaceInUseByFloatingIP", text));
        }
        let routes = self
            .routers
            .get(router)
            .map(|router| items(&router["routes"]))
            .unwrap_or_default();
        let block = self
            .subnets
            .get(subnet)
            .and_then(|subnet| Block::parse(text(&subnet["cidr"])));
        let mut hops = routes
            .iter()
            .filter_map(|route| number(text(&route["nexthop"])));
        if block.is_some_and(|block| hops.any(|hop| block.has(hop))) {
            let text = format!(
                "Router interface for subnet {subnet} on router {router} cannot be deleted, as it is required by one or \
                 more routes."
            );
            return Err(refused(409, "RouterInterfaceInUseByRoute", text));
        }
        Ok(())
    }
}
