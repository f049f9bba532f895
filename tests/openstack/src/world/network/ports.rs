//! Ports: addresses, security groups, binding.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    Network,
    address::{Block, number},
    refusal::{bad, invalid, refused},
};
use crate::{
    call::{Answer, Who},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_port(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let id = text(&object["network_id"]).to_owned();
        let network = self.get("networks", who, &id)?;
        if !who.owns(&network) && network["shared"] != true {
            let text = "rule:create_port is disallowed by policy";
            return Err(refused(403, "PolicyNotAuthorized", text));
        }
        match object["mac_address"].as_str() {
            Some(mac) if interface_id(mac).is_none() => {
                return Err(invalid(
                    "mac_address",
                    format!("'{mac}' is not a valid MAC address"),
                ));
            }
            Some(mac) => {
                let taken = self
                    .ports
                    .of("network_id", &id)
                    .any(|port| port["mac_address"] == mac);
                if taken {
                    let text = format!(
                        "Unable to complete operation for network {id}. The mac address {mac} is in use."
                    );
                    return Err(refused(409, "MacAddressInUse", text));
                }
            }
            None => object["mac_address"] = self.new_hardware_address().into(),
        }
        let asked = object["fixed_ips"].clone();
        if asked.is_null() {
            let text = "Invalid data format for fixed IP: 'None'";
            return Err(invalid("fixed_ips", text));
        }
        object["fixed_ips"] = self.addresses(&object, &asked, &Value::Null)?;
        let given = asked.as_array().is_none_or(|asked| !asked.is_empty());
        object["ip_allocation"] = (if given { "immediate" } else { "none" }).into();
        let own = text(&object["device_owner"]).starts_with("network:");
        if object["port_security_enabled"].is_null() {
            object["port_security_enabled"] =
                (!own && network["port_security_enabled"] == true).into();
        }
        if object["security_groups"].is_null() {
            object["security_groups"] = json!([]);
        }
        if object["security_groups"] == "" {
            let guarded = !own && object["port_security_enabled"] == true;
            let project = text(&object["project_id"]).to_owned();
            object["security_groups"] = match guarded {
                true => json!([self.default_group(&project)]),
                false => json!([]),
            };
        }
        self.check_groups(who, &object)?;
        object["allowed_address_pairs"] = pairs(&object)?;
        let options = items(&object["extra_dhcp_opts"]).iter().map(|option| {
            let mut option = option.clone();
            if option["ip_version"].is_null() {
                option["ip_version"] = 4.into();
            }
            option
        });
        object["extra_dhcp_opts"] = options.collect();
        let bound = binding(&object);
        merge(&mut object, &bound);
        // Taken, but no driver here does anything about them.
        merge(&mut object, &json!({ "dns_name": "", "dns_domain": "" }));
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("numa_affinity_policy");
            fields.shift_remove("device_profile");
        }

        Ok(self.ports.add(object))
    }

    fn new_hardware_address(&mut self) -> String {
        self.hardware += 1;
        let [_, a, b, c] = self.hardware.to_be_bytes();
        format!("fa:16:3e:{a:02x}:{b:02x}:{c:02x}")
    }

    fn check_groups(&self, who: &Who, port: &Value) -> Result<(), Box<Answer>> {
        let groups = items(&port["security_groups"]);
        if !groups.is_empty() && port["port_security_enabled"] == false {
            let text = "Port security must be enabled and port must have an IP address in order to use security groups.";
            return Err(refused(
                409,
                "PortSecurityAndIPRequiredForSecurityGroups",
                text,
            ));
        }
        for group in groups {
            self.get("security-groups", who, text(group))?;
        }
        Ok(())
    }

    /// The addresses of a port: those asked for, or one of each family.
    fn addresses(&self, port: &Value, asked: &Value, before: &Value) -> Result<Value, Box<Answer>> {
        let network = text(&port["network_id"]);
        let subnets = self.subnets_of(network);
        let one_of_each = || {
            let of_family = |version: u64| {
                let all = || {
                    subnets
                        .iter()
                        .filter(move |one| one["ip_version"] == version)
                };
                let free = all().find(|subnet| self.free(subnet, port, &[]).is_some());
                let chosen = free.or_else(|| all().next())?;
                Some(json!({ "subnet_id": chosen["id"] }))
            };
            [4, 6]
                .into_iter()
                .filter_map(of_family)
                .collect::<Vec<Value>>()
        };

        let asked = asked.as_array().cloned().unwrap_or_else(one_of_each);
        let mut given: Vec<Value> = Vec::new();
        for wish in &asked {
            let ip = wish["ip_address"].as_str();
            let subnet = match wish["subnet_id"].as_str() {
                Some(id) => {
                    let found = subnets.iter().find(|subnet| subnet["id"] == id);
                    found.ok_or_else(|| {
                        refused(
                            404,
                            "SubnetNotFound",
                            format!("Subnet {id} could not be found."),
                        )
                    })?
                }
                None => {
                    let at = ip.and_then(number);
                    let found = subnets.iter().find(|subnet| {
                        let block = Block::parse(text(&subnet["cidr"]));
                        at.zip(block).is_some_and(|(at, block)| block.has(at))
                    });
                    found.ok_or_else(|| {
                        let text = format!(
                            "IP address {} is not a valid IP for any of the subnets on the specified network.",
                            ip.unwrap_or_default()
                        );
                        refused(400, "InvalidIpForNetwork", text)
                    })?
                }
            };
            let id = text(&subnet["id"]);
            let address = match ip {
                Some(ip) => {
                    let kept = items(before).iter().any(|old| old["ip_address"] == ip);
                    self.take(subnet, ip, kept)?
                }
                None => {
                    let kept = items(before).iter().find(|old| {
                        old["subnet_id"] == id && !given.contains(old) && !asked.contains(old)
                    });
                    let kept = kept.map(|old| text(&old["ip_address"]).to_owned());
                    kept.or_else(|| self.free(subnet, port, &given))
                        .ok_or_else(|| {
                            let text =
                                format!("No more IP addresses available on network {network}.");
                            refused(409, "IpAddressGenerationFailure", text)
                        })?
                }
            };
            given.push(json!({ "subnet_id": id, "ip_address": address }));
        }
        // Where machines choose their own address, every port has one, whatever was asked for.
        let own = text(&port["device_owner"]).starts_with("network:router");
        for subnet in subnets.iter().filter(|subnet| !own && chooses_own(subnet)) {
            if !given.iter().any(|ip| ip["subnet_id"] == subnet["id"]) {
                let address = self.free(subnet, port, &given);
                given.push(json!({ "subnet_id": subnet["id"], "ip_address": address }));
            }
        }
        Ok(given.into())
    }

    /// An address that was asked for, if it can be had.
    fn take(&self, subnet: &Value, ip: &str, kept: bool) -> Result<String, Box<Answer>> {
        let id = text(&subnet["id"]);
        let block = Block::parse(text(&subnet["cidr"]));
        let Some((at, block)) = number(ip).zip(block).filter(|(at, block)| block.has(*at)) else {
            let text = format!("IP address {ip} is not a valid IP for the specified subnet.");
            return Err(refused(400, "InvalidIpForSubnet", text));
        };
        let address = block.write(at);
        if !kept && self.taken(id).contains(&at) {
            let text = format!("IP address {address} already allocated in subnet {id}");
            return Err(refused(409, "IpAddressAlreadyAllocated", text));
        }
        Ok(address)
    }

    fn taken(&self, subnet: &str) -> BTreeSet<u128> {
        let all = self.ports.all().flat_map(|port| items(&port["fixed_ips"]));
        let all = all.filter(|ip| ip["subnet_id"] == subnet);
        all.filter_map(|ip| number(text(&ip["ip_address"])))
            .collect()
    }

    /// The first free address of a subnet; where machines choose their own, the one that follows from the hardware's.
    fn free(&self, subnet: &Value, port: &Value, given: &[Value]) -> Option<String> {
        let block = Block::parse(text(&subnet["cidr"]))?;
        if chooses_own(subnet) {
            return Some(block.write(block.first | interface_id(text(&port["mac_address"]))?));
        }
        let mut taken = self.taken(text(&subnet["id"]));
        taken.extend(
            given
                .iter()
                .filter_map(|ip| number(text(&ip["ip_address"]))),
        );
        let pools = items(&subnet["allocation_pools"]);
        let mut spans = pools
            .iter()
            .filter_map(|pool| number(text(&pool["start"])).zip(number(text(&pool["end"]))));
        let free = spans.find_map(|(start, end)| {
            let mut next = start;
            for at in taken.range(start..=end) {
                if *at != next {
                    break;
                }
                next += 1;
            }
            (next <= end).then_some(next)
        });
        free.map(|address| block.write(address))
    }

    pub(super) fn change_port(
        &mut self,
        who: &Who,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<Answer>> {
        if changes.get("fixed_ips").is_some() {
            let asked = changes["fixed_ips"].clone();
            changes["fixed_ips"] = self.addresses(before, &asked, &before["fixed_ips"])?;
        }
        let mut after = before.clone();
        merge(&mut after, changes);
        if changes.get("security_groups").is_some()
            || changes.get("port_security_enabled").is_some()
        {
            self.check_groups(who, &after)?;
        }
        if changes.get("allowed_address_pairs").is_some() {
            changes["allowed_address_pairs"] = pairs(&after)?;
        }
        merge(changes, &binding(&after));
        Ok(())
    }

    pub(super) fn before_port_goes(&mut self, port: &Value) -> Result<(), Box<Answer>> {
        let (id, owner) = (text(&port["id"]), text(&port["device_owner"]));
        let router = self.routers.get(text(&port["device_id"]));
        if owner.starts_with("network:router") && router.is_some() || owner == "network:floatingip"
        {
            let text = format!(
                "Port {id} cannot be deleted directly via the port API: has device owner {owner}."
            );
            return Err(refused(409, "ServicePortInUse", text));
        }
        self.let_go_of_port(id);
        Ok(())
    }
}

/// Whether machines in the subnet make their address out of the hardware's.
fn chooses_own(subnet: &Value) -> bool {
    ["slaac", "dhcpv6-stateless"].contains(&text(&subnet["ipv6_address_mode"]))
}

/// The names that Neutron has for a port's addresses.
pub(super) fn names(port: &Value) -> Value {
    let name = |ip: &Value| {
        let host = format!("host-{}", text(&ip["ip_address"]).replace(['.', ':'], "-"));
        json!({ "ip_address": ip["ip_address"], "hostname": host, "fqdn": format!("{host}.openstacklocal.") })
    };
    items(&port["fixed_ips"]).iter().map(name).collect()
}

/// What follows from where a port is bound to.
fn binding(port: &Value) -> Value {
    let host = text(&port["binding:host_id"]);
    if host.is_empty() && text(&port["device_owner"]).starts_with("network:router") {
        return json!({ "status": "ACTIVE", "binding:vif_type": "unbound", "binding:vif_details": {} });
    }
    if host.is_empty() {
        return json!({ "status": "DOWN", "binding:vif_type": "unbound", "binding:vif_details": {} });
    }
    let drivers = json!({ "0": "openvswitch" });
    let details = json!({ "port_filter": true, "connectivity": "l2", "bound_drivers": drivers });
    json!({ "status": "ACTIVE", "binding:vif_type": "ovs", "binding:vif_details": details })
}

/// The pairs of a port, each with its hardware address.
fn pairs(port: &Value) -> Result<Value, Box<Answer>> {
    let mut pairs = Vec::new();
    for pair in items(&port["allowed_address_pairs"]) {
        let ip = text(&pair["ip_address"]);
        if Block::parse(ip).is_none() {
            return Err(bad(format!("'{ip}' is not a valid IP address")));
        }
        let mac = pair["mac_address"].as_str().map(str::to_lowercase);
        let mac = mac.unwrap_or_else(|| text(&port["mac_address"]).to_owned());
        pairs.push(json!({ "ip_address": ip, "mac_address": mac }));
    }
    if !pairs.is_empty() && port["port_security_enabled"] == false {
        let text =
            "Port Security must be enabled in order to have allowed address pairs on a port.";
        return Err(refused(409, "AddressPairAndPortSecurityRequired", text));
    }
    Ok(pairs.into())
}

/// The lower half of the address that a machine gives itself (RFC 4291, appendix A).
fn interface_id(mac: &str) -> Option<u128> {
    let bytes: Option<Vec<u8>> = mac
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16).ok())
        .collect();
    let [a, b, c, d, e, f] = bytes?.try_into().ok()?;
    Some(u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]).into())
}

/// What Nova asks.
impl Network {
    /// The ports that a server has.
    pub(crate) fn ports_of<'a>(&'a self, server: &'a str) -> impl Iterator<Item = &'a Value> {
        self.ports.of("device_id", server)
    }

    pub(crate) fn name_of(&self, network: &str) -> String {
        let network = self.networks.get(network);
        network
            .map(|network| text(&network["name"]).to_owned())
            .unwrap_or_default()
    }

    pub(crate) fn group(&self, id: &str) -> Option<&Value> {
        self.groups.get(id)
    }

    pub(crate) fn floating_of<'a>(&'a self, port: &'a str) -> impl Iterator<Item = &'a Value> {
        self.floating.of("port_id", port)
    }

    /// The ids of the security groups with that name or id.
    pub(crate) fn find_groups(&self, who: &Who, name: &str) -> Vec<String> {
        let own =
            |group: &&Value| who.owns(group) && (group["id"] == name || group["name"] == name);
        self.groups
            .all()
            .filter(own)
            .map(|group| text(&group["id"]).to_owned())
            .collect()
    }

    /// Who has an address on a network, if somebody has.
    pub(crate) fn holder(&self, network: &str, ip: &str) -> Option<String> {
        let mut ports = self.ports.of("network_id", network);
        let holds = |port: &&Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|one| one["ip_address"] == ip)
        };
        ports
            .find(holds)
            .map(|port| text(&port["device_id"]).to_owned())
    }

    /// The networks that a server is put on if nobody says which: the project's own, else those for everybody.
    pub(crate) fn networks_for_servers(&self, who: &Who) -> Vec<String> {
        let fits = |network: &&Value| {
            (network["project_id"] == *who.project && network["router:external"] != true)
                || network["shared"] == true
        };
        self.networks
            .all()
            .filter(fits)
            .map(|network| text(&network["id"]).to_owned())
            .collect()
    }

    /// A server goes: the ports that Nova made with it, the others are free again.
    pub(crate) fn leave(&mut self, server: &str, own: &BTreeSet<String>) {
        let ports: Vec<String> = self
            .ports_of(server)
            .map(|port| text(&port["id"]).to_owned())
            .collect();
        for port in ports {
            self.unplug(&port, own.contains(&port));
        }
    }

    /// A port is no longer a server's.
    pub(crate) fn unplug(&mut self, id: &str, goes: bool) {
        if goes {
            self.let_go_of_port(id);
            self.ports.remove(id);
            return;
        }
        let cloud = Who {
            admin: true,
            ..Who::default()
        };
        let free = json!({ "device_id": "", "device_owner": "", "binding:host_id": "" });
        // A port that somebody deleted meanwhile needs no freeing.
        self.update("ports", &cloud, id, &free).ok();
    }
}
