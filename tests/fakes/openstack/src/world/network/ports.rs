//! Neutron's ports API, including address allocation, security groups and host binding.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    Network,
    address::{Cidr, parse_ip},
    errors::{bad_request, error_response, invalid_field},
};
use crate::{
    api::{ApiResponse, Caller},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_port(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let id = text(&object["network_id"]).to_owned();
        let network = self.get("networks", caller, &id)?;
        if !caller.owns(&network) && network["shared"] != true {
            let text = "rule:create_port is disallowed by policy";
            return Err(error_response(403, "PolicyNotAuthorized", text));
        }
        match object["mac_address"].as_str() {
            Some(mac) if interface_id(mac).is_none() => {
                return Err(invalid_field(
                    "mac_address",
                    format!("'{mac}' is not a valid MAC address"),
                ));
            }
            Some(mac) => {
                let taken = self
                    .ports
                    .filter_by("network_id", &id)
                    .any(|port| port["mac_address"] == mac);
                if taken {
                    let text = format!(
                        "Unable to complete operation for network {id}. The mac address {mac} is in use."
                    );
                    return Err(error_response(409, "MacAddressInUse", text));
                }
            }
            None => object["mac_address"] = self.new_mac_address().into(),
        }
        let requested = object["fixed_ips"].clone();
        if requested.is_null() {
            let text = "Invalid data format for fixed IP: 'None'";
            return Err(invalid_field("fixed_ips", text));
        }
        object["fixed_ips"] = self.allocate_addresses(&object, &requested, &Value::Null)?;
        let given = requested
            .as_array()
            .is_none_or(|requested| !requested.is_empty());
        object["ip_allocation"] = (if given { "immediate" } else { "none" }).into();
        let is_service_port = text(&object["device_owner"]).starts_with("network:");
        if object["port_security_enabled"].is_null() {
            object["port_security_enabled"] =
                (!is_service_port && network["port_security_enabled"] == true).into();
        }
        if object["security_groups"].is_null() {
            object["security_groups"] = json!([]);
        }
        if object["security_groups"] == "" {
            let needs_default_group = !is_service_port && object["port_security_enabled"] == true;
            let project = text(&object["project_id"]).to_owned();
            object["security_groups"] = if needs_default_group {
                json!([self.default_group(&project)])
            } else {
                json!([])
            };
        }
        self.check_groups(caller, &object)?;
        object["allowed_address_pairs"] = allowed_address_pairs(&object)?;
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
        // The DNS fields are accepted but ignored, because no DNS driver is simulated.
        merge(&mut object, &json!({ "dns_name": "", "dns_domain": "" }));
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("numa_affinity_policy");
            fields.shift_remove("device_profile");
        }

        Ok(self.ports.add(object))
    }

    fn new_mac_address(&mut self) -> String {
        self.last_mac_suffix += 1;
        let [_, a, b, c] = self.last_mac_suffix.to_be_bytes();
        format!("fa:16:3e:{a:02x}:{b:02x}:{c:02x}")
    }

    fn check_groups(&self, caller: &Caller, port: &Value) -> Result<(), Box<ApiResponse>> {
        let groups = items(&port["security_groups"]);
        if !groups.is_empty() && port["port_security_enabled"] == false {
            let text = "Port security must be enabled and port must have an IP address in order to use security groups.";
            return Err(error_response(
                409,
                "PortSecurityAndIPRequiredForSecurityGroups",
                text,
            ));
        }
        for group in groups {
            self.get("security-groups", caller, text(group))?;
        }
        Ok(())
    }

    /// Allocates the fixed IPs that a port requests. If it requests none, allocates one address per
    /// IP version.
    fn allocate_addresses(
        &self,
        port: &Value,
        requested: &Value,
        before: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let network = text(&port["network_id"]);
        let subnets = self.subnets_of(network);
        let one_of_each = || {
            let of_family = |version: u64| {
                let all = || {
                    subnets
                        .iter()
                        .filter(move |item| item["ip_version"] == version)
                };
                let free = all().find(|subnet| self.next_free_address(subnet, port, &[]).is_some());
                let chosen = free.or_else(|| all().next())?;
                Some(json!({ "subnet_id": chosen["id"] }))
            };
            [4, 6]
                .into_iter()
                .filter_map(of_family)
                .collect::<Vec<Value>>()
        };

        let requested = requested.as_array().cloned().unwrap_or_else(one_of_each);
        let mut given: Vec<Value> = Vec::new();
        for fixed_ip in &requested {
            let ip = fixed_ip["ip_address"].as_str();
            let subnet = match fixed_ip["subnet_id"].as_str() {
                Some(id) => {
                    let found = subnets.iter().find(|subnet| subnet["id"] == id);
                    found.ok_or_else(|| {
                        error_response(
                            404,
                            "SubnetNotFound",
                            format!("Subnet {id} could not be found."),
                        )
                    })?
                }
                None => {
                    let at = ip.and_then(parse_ip);
                    let found = subnets.iter().find(|subnet| {
                        let block = Cidr::parse(text(&subnet["cidr"]));
                        at.zip(block).is_some_and(|(at, block)| block.contains(at))
                    });
                    found.ok_or_else(|| {
                        let text = format!(
                            "IP address {} is not a valid IP for any of the subnets on the specified network.",
                            ip.unwrap_or_default()
                        );
                        error_response(400, "InvalidIpForNetwork", text)
                    })?
                }
            };
            let id = text(&subnet["id"]);
            let address = match ip {
                Some(ip) => {
                    let existing = items(before).iter().any(|old| old["ip_address"] == ip);
                    self.check_available(subnet, ip, existing)?
                }
                None => {
                    let existing = items(before).iter().find(|old| {
                        old["subnet_id"] == id && !given.contains(old) && !requested.contains(old)
                    });
                    let existing = existing.map(|old| text(&old["ip_address"]).to_owned());
                    existing
                        .or_else(|| self.next_free_address(subnet, port, &given))
                        .ok_or_else(|| {
                            let text =
                                format!("No more IP addresses available on network {network}.");
                            error_response(409, "IpAddressGenerationFailure", text)
                        })?
                }
            };
            given.push(json!({ "subnet_id": id, "ip_address": address }));
        }
        // All ports except router ports get an address on each SLAAC subnet, even if none was
        // requested.
        let is_router_port = text(&port["device_owner"]).starts_with("network:router");
        for subnet in subnets
            .iter()
            .filter(|subnet| !is_router_port && uses_slaac(subnet))
        {
            if !given.iter().any(|ip| ip["subnet_id"] == subnet["id"]) {
                let address = self.next_free_address(subnet, port, &given);
                given.push(json!({ "subnet_id": subnet["id"], "ip_address": address }));
            }
        }
        Ok(given.into())
    }

    /// Checks that a requested address is in the subnet and available, and returns its canonical
    /// form.
    fn check_available(
        &self,
        subnet: &Value,
        ip: &str,
        already_assigned: bool,
    ) -> Result<String, Box<ApiResponse>> {
        let id = text(&subnet["id"]);
        let block = Cidr::parse(text(&subnet["cidr"]));
        let Some((at, block)) = parse_ip(ip)
            .zip(block)
            .filter(|(at, block)| block.contains(*at))
        else {
            let text = format!("IP address {ip} is not a valid IP for the specified subnet.");
            return Err(error_response(400, "InvalidIpForSubnet", text));
        };
        let address = block.format_address(at);
        if !already_assigned && self.allocated_addresses(id).contains(&at) {
            let text = format!("IP address {address} already allocated in subnet {id}");
            return Err(error_response(409, "IpAddressAlreadyAllocated", text));
        }
        Ok(address)
    }

    fn allocated_addresses(&self, subnet: &str) -> BTreeSet<u128> {
        let all = self.ports.all().flat_map(|port| items(&port["fixed_ips"]));
        let all = all.filter(|ip| ip["subnet_id"] == subnet);
        all.filter_map(|ip| parse_ip(text(&ip["ip_address"])))
            .collect()
    }

    /// Returns the first free address in a subnet. On SLAAC subnets, the address is derived from
    /// the port's MAC address.
    fn next_free_address(&self, subnet: &Value, port: &Value, given: &[Value]) -> Option<String> {
        let block = Cidr::parse(text(&subnet["cidr"]))?;
        if uses_slaac(subnet) {
            return Some(
                block.format_address(block.first | interface_id(text(&port["mac_address"]))?),
            );
        }
        let mut taken = self.allocated_addresses(text(&subnet["id"]));
        taken.extend(
            given
                .iter()
                .filter_map(|ip| parse_ip(text(&ip["ip_address"]))),
        );
        let pools = items(&subnet["allocation_pools"]);
        let mut spans = pools
            .iter()
            .filter_map(|pool| parse_ip(text(&pool["start"])).zip(parse_ip(text(&pool["end"]))));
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
        free.map(|address| block.format_address(address))
    }

    pub(super) fn update_port(
        &mut self,
        caller: &Caller,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<ApiResponse>> {
        if changes.get("fixed_ips").is_some() {
            let requested = changes["fixed_ips"].clone();
            changes["fixed_ips"] =
                self.allocate_addresses(before, &requested, &before["fixed_ips"])?;
        }
        let mut after = before.clone();
        merge(&mut after, changes);
        if changes.get("security_groups").is_some()
            || changes.get("port_security_enabled").is_some()
        {
            self.check_groups(caller, &after)?;
        }
        if changes.get("allowed_address_pairs").is_some() {
            changes["allowed_address_pairs"] = allowed_address_pairs(&after)?;
        }
        merge(changes, &binding(&after));
        Ok(())
    }

    pub(super) fn before_delete_port(&mut self, port: &Value) -> Result<(), Box<ApiResponse>> {
        let (id, owner) = (text(&port["id"]), text(&port["device_owner"]));
        let router = self.routers.get(text(&port["device_id"]));
        if owner.starts_with("network:router") && router.is_some() || owner == "network:floatingip"
        {
            let text = format!(
                "Port {id} cannot be deleted directly via the port API: has device owner {owner}."
            );
            return Err(error_response(409, "ServicePortInUse", text));
        }
        self.disassociate_port(id);
        Ok(())
    }
}

/// Returns whether hosts on the subnet derive their address from their MAC address (SLAAC).
fn uses_slaac(subnet: &Value) -> bool {
    ["slaac", "dhcpv6-stateless"].contains(&text(&subnet["ipv6_address_mode"]))
}

/// Returns the `dns_assignment` entries for a port's fixed IPs.
pub(super) fn dns_assignment(port: &Value) -> Value {
    let name = |ip: &Value| {
        let host = format!("host-{}", text(&ip["ip_address"]).replace(['.', ':'], "-"));
        json!({ "ip_address": ip["ip_address"], "hostname": host, "fqdn": format!("{host}.openstacklocal.") })
    };
    items(&port["fixed_ips"]).iter().map(name).collect()
}

/// Derives a port's status and VIF fields from its binding host.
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

/// Validates a port's allowed address pairs. A pair without a MAC address gets the port's MAC
/// address.
fn allowed_address_pairs(port: &Value) -> Result<Value, Box<ApiResponse>> {
    let mut pairs = Vec::new();
    for pair in items(&port["allowed_address_pairs"]) {
        let ip = text(&pair["ip_address"]);
        if Cidr::parse(ip).is_none() {
            return Err(bad_request(format!("'{ip}' is not a valid IP address")));
        }
        let mac = pair["mac_address"].as_str().map(str::to_lowercase);
        let mac = mac.unwrap_or_else(|| text(&port["mac_address"]).to_owned());
        pairs.push(json!({ "ip_address": ip, "mac_address": mac }));
    }
    if !pairs.is_empty() && port["port_security_enabled"] == false {
        let text =
            "Port Security must be enabled in order to have allowed address pairs on a port.";
        return Err(error_response(
            409,
            "AddressPairAndPortSecurityRequired",
            text,
        ));
    }
    Ok(pairs.into())
}

/// Returns the modified EUI-64 interface identifier for a MAC address (RFC 4291, appendix A).
fn interface_id(mac: &str) -> Option<u128> {
    let bytes: Option<Vec<u8>> = mac
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16).ok())
        .collect();
    let [a, b, c, d, e, f] = bytes?.try_into().ok()?;
    Some(u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]).into())
}

/// Operations used by Nova.
impl Network {
    /// Returns the ports attached to `server`.
    pub(crate) fn ports_of<'a>(&'a self, server: &'a str) -> impl Iterator<Item = &'a Value> {
        self.ports.filter_by("device_id", server)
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

    pub(crate) fn floating_ips_of<'a>(&'a self, port: &'a str) -> impl Iterator<Item = &'a Value> {
        self.floating_ips.filter_by("port_id", port)
    }

    /// Returns the IDs of the caller's security groups whose name or ID is `name`.
    pub(crate) fn find_groups(&self, caller: &Caller, name: &str) -> Vec<String> {
        let own =
            |group: &&Value| caller.owns(group) && (group["id"] == name || group["name"] == name);
        self.groups
            .all()
            .filter(own)
            .map(|group| text(&group["id"]).to_owned())
            .collect()
    }

    /// Returns the device ID of the port that holds `ip` on `network`, if any.
    pub(crate) fn device_with_address(&self, network: &str, ip: &str) -> Option<String> {
        let mut ports = self.ports.filter_by("network_id", network);
        let holds = |port: &&Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|item| item["ip_address"] == ip)
        };
        ports
            .find(holds)
            .map(|port| text(&port["device_id"]).to_owned())
    }

    /// Returns the networks that a server can use if its request specifies none: the project's
    /// internal networks and all shared networks.
    pub(crate) fn networks_for_servers(&self, caller: &Caller) -> Vec<String> {
        let is_match = |network: &&Value| {
            (network["project_id"] == *caller.project && network["router:external"] != true)
                || network["shared"] == true
        };
        self.networks
            .all()
            .filter(is_match)
            .map(|network| text(&network["id"]).to_owned())
            .collect()
    }

    /// Releases a server's ports. Ports created by Nova are deleted, and the rest are unbound.
    pub(crate) fn release_ports(&mut self, server: &str, created_by_nova: &BTreeSet<String>) {
        let ports: Vec<String> = self
            .ports_of(server)
            .map(|port| text(&port["id"]).to_owned())
            .collect();
        for port in ports {
            self.unplug(&port, created_by_nova.contains(&port));
        }
    }

    /// Detaches a port from its server, and deletes the port if `delete` is set.
    pub(crate) fn unplug(&mut self, id: &str, delete: bool) {
        if delete {
            self.disassociate_port(id);
            self.ports.remove(id);
            return;
        }
        let admin = Caller {
            admin: true,
            ..Caller::default()
        };
        let free = json!({ "device_id": "", "device_owner": "", "binding:host_id": "" });
        // The port may already have been deleted, so ignore errors.
        self.update("ports", &admin, id, &free).ok();
    }
}
