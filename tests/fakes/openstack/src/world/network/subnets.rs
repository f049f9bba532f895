//! Subnets, with their CIDRs, gateways and allocation pools.

use serde_json::{Value, json};

use super::{
    Network,
    address::{Cidr, parse_ip},
    errors::{bad_request, error_response, invalid_field},
    touch,
};
use crate::{
    api::{ApiResponse, Caller},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_subnet(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let network = text(&object["network_id"]).to_owned();
        self.get("networks", caller, &network)?;
        validate_fields(&object)?;

        let block = self.resolve_cidr(&object)?;
        let version = if block.v6 { 6 } else { 4 };
        if object["ip_version"] != version {
            let text = format!(
                "Invalid input for operation: cidr '{block}' does not match the ip_version '{}'.",
                object["ip_version"]
            );
            return Err(error_response(400, "InvalidInput", text));
        }
        let mixed = |other: &Value| {
            other["ip_version"] == object["ip_version"]
                && other["subnetpool_id"] != object["subnetpool_id"]
        };
        if self.subnets.filter_by("network_id", &network).any(mixed) {
            let text =
                "Subnets hosted on the same network must be allocated from the same subnet pool.";
            return Err(error_response(400, "NetworkSubnetPoolAffinityError", text));
        }
        let overlaps = |other: &Value| {
            Cidr::parse(text(&other["cidr"])).is_some_and(|other| other.overlaps(&block))
        };
        if self.subnets.filter_by("network_id", &network).any(overlaps) {
            let text = format!(
                "Invalid input for operation: Requested subnet with cidr: {block} for network: {network} overlaps with \
                 another subnet."
            );
            return Err(error_response(400, "InvalidInput", text));
        }
        if object["gateway_ip"] == "" {
            // On SLAAC subnets, the default gateway is the block's first address, which is the
            // subnet-router anycast address.
            let is_slaac =
                ["slaac", "dhcpv6-stateless"].contains(&text(&object["ipv6_address_mode"]));
            let first = if is_slaac {
                block.first
            } else {
                block.host_range().0
            };
            object["gateway_ip"] = block.format_address(first).into();
        }
        check_gateway(&object["gateway_ip"], &block)?;
        if object["dns_nameservers"].is_null() {
            object["dns_nameservers"] = json!([]);
        }
        object["cidr"] = block.to_string().into();
        let pools = allocation_pools(&block, &object["gateway_ip"], &object["allocation_pools"])?;
        object["allocation_pools"] = pools;
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("prefixlen");
            fields.shift_remove("use_default_subnetpool");
        }
        touch(&mut self.networks, &network);
        Ok(self.subnets.add(object))
    }

    pub(super) fn create_pool(&mut self, mut object: Value) -> Value {
        let prefixes = items(&object["prefixes"])
            .first()
            .and_then(|item| Cidr::parse(text(item)));
        let v6 = prefixes.is_some_and(|block| block.v6);
        object["ip_version"] = (if v6 { 6 } else { 4 }).into();
        for name in ["default_prefixlen", "min_prefixlen", "max_prefixlen"] {
            // Neutron returns prefix lengths as strings.
            let prefix_len = object[name].as_u64().unwrap_or(8);
            object[name] = prefix_len.to_string().into();
        }
        self.pools.add(object)
    }

    /// Returns the requested CIDR, or allocates the next free block from the subnet pool.
    fn resolve_cidr(&self, object: &Value) -> Result<Cidr, Box<ApiResponse>> {
        let pool = text(&object["subnetpool_id"]);
        if let Some(cidr) = object["cidr"].as_str() {
            return Cidr::parse(cidr)
                .filter(|_| cidr.contains('/'))
                .ok_or_else(|| {
                    let text =
                        format!("Invalid input for operation: {cidr} is not in a CIDR format.");
                    error_response(400, "InvalidInput", text)
                });
        }
        let Some(pool) = self.pools.get(pool) else {
            let text =
                "Bad subnets request: a subnetpool must be specified in the absence of a cidr.";
            return Err(error_response(400, "BadRequest", text));
        };
        let prefix_len = object["prefixlen"]
            .as_u64()
            .or(text(&pool["default_prefixlen"]).parse().ok());
        let prefix_len = prefix_len
            .and_then(|prefix_len| u32::try_from(prefix_len).ok())
            .unwrap_or(26);
        let taken = self.subnets.filter_by("subnetpool_id", text(&pool["id"]));
        let taken: Vec<Cidr> = taken
            .filter_map(|item| Cidr::parse(text(&item["cidr"])))
            .collect();
        for prefix in items(&pool["prefixes"])
            .iter()
            .filter_map(|item| Cidr::parse(text(item)))
        {
            let mut block = Cidr {
                prefix_len,
                ..prefix
            };
            while prefix.contains(block.first) && prefix.contains(block.last()) {
                if !taken.iter().any(|other| other.overlaps(&block)) {
                    return Ok(block);
                }
                block.first = block.last() + 1;
            }
        }
        let text = "Failed to allocate subnet: Insufficient prefix space to allocate subnet size.";
        Err(error_response(400, "SubnetAllocationError", text))
    }

    pub(super) fn update_subnet(
        &self,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<ApiResponse>> {
        let Some(block) = Cidr::parse(text(&before["cidr"])) else {
            return Ok(());
        };
        let mut after = before.clone();
        merge(&mut after, changes);
        validate_fields(&after)?;
        if let Some(gateway) = changes.get("gateway_ip") {
            check_gateway(gateway, &block)?;
            let id = &before["id"];
            let user = self.ports.all().find(|port| {
                port["device_owner"] == "network:router_interface"
                    && items(&port["fixed_ips"]).iter().any(|ip| {
                        ip["subnet_id"] == *id && ip["ip_address"] == before["gateway_ip"]
                    })
            });
            if let Some(port) = user
                && *gateway != before["gateway_ip"]
            {
                let text = format!(
                    "Current gateway ip {} already in use by port {}. Unable to update.",
                    text(&before["gateway_ip"]),
                    text(&port["id"])
                );
                return Err(error_response(409, "GatewayIpInUse", text));
            }
        }
        if changes.get("allocation_pools").is_some() {
            changes["allocation_pools"] =
                allocation_pools(&block, &after["gateway_ip"], &after["allocation_pools"])?;
        }
        Ok(())
    }

    pub(super) fn before_delete_subnet(&mut self, id: &str) -> Result<(), Box<ApiResponse>> {
        let used = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == id)
        };
        if self.ports.all().any(used) {
            let text = format!(
                "Unable to complete operation on subnet {id}: One or more ports have an IP allocation from this subnet."
            );
            return Err(error_response(409, "SubnetInUse", text));
        }
        Ok(())
    }

    pub(super) fn subnets_of(&self, network: &str) -> Vec<Value> {
        self.subnets
            .filter_by("network_id", network)
            .cloned()
            .collect()
    }
}

/// Validates the IP version, DNS servers and host route next hops.
fn validate_fields(object: &Value) -> Result<(), Box<ApiResponse>> {
    if object["ip_version"] != 4 && object["ip_version"] != 6 {
        return Err(invalid_field(
            "ip_version",
            format!("{} is not in valid_values", object["ip_version"]),
        ));
    }
    let is_invalid = |word: &Value| parse_ip(text(word)).is_none();
    if let Some(server) = items(&object["dns_nameservers"])
        .iter()
        .find(|item| is_invalid(item))
    {
        let word = text(server);
        let reason =
            format!("'{word}' is not a valid nameserver. '{word}' is not a valid IP address");
        return Err(invalid_field("dns_nameservers", reason));
    }
    let hops = items(&object["host_routes"])
        .iter()
        .map(|route| &route["nexthop"]);
    match hops.into_iter().find(|hop| is_invalid(hop)) {
        Some(hop) => Err(invalid_field(
            "host_routes",
            format!("'{}' is not a valid IP address", text(hop)),
        )),
        None => Ok(()),
    }
}

fn check_gateway(gateway: &Value, block: &Cidr) -> Result<(), Box<ApiResponse>> {
    match gateway {
        Value::Null => Ok(()),
        Value::String(ip) if parse_ip(ip).is_some() => {
            let at = parse_ip(ip).unwrap_or_default();
            let is_reserved =
                !block.v6 && (at == block.first || at == block.last()) && block.prefix_len < 31;
            if is_reserved {
                let text = "Gateway is not valid on subnet.";
                return Err(error_response(
                    400,
                    "InvalidInput",
                    format!("Invalid input for operation: {text}"),
                ));
            }
            Ok(())
        }
        other => Err(invalid_field(
            "gateway_ip",
            format!("'{}' is not a valid IP address", text(other)),
        )),
    }
}

/// Validates the requested allocation pools. The default is every host address except the gateway.
fn allocation_pools(
    block: &Cidr,
    gateway: &Value,
    requested: &Value,
) -> Result<Value, Box<ApiResponse>> {
    if let Some(requested) = requested
        .as_array()
        .filter(|requested| !requested.is_empty())
    {
        let mut spans: Vec<(u128, u128)> = Vec::new();
        for pool in requested {
            let (Some(start), Some(end)) =
                (parse_ip(text(&pool["start"])), parse_ip(text(&pool["end"])))
            else {
                return Err(bad_request(format!(
                    "Invalid input for allocation_pools. Reason: Invalid data format for IP pool: '{pool}'."
                )));
            };
            let span = format!("{}-{}", text(&pool["start"]), text(&pool["end"]));
            if end < start {
                let text = format!("The allocation pool {span} is not valid.");
                return Err(error_response(400, "InvalidAllocationPool", text));
            }
            if !block.contains(start) || !block.contains(end) {
                let text =
                    format!("The allocation pool {span} spans beyond the subnet cidr {block}.");
                return Err(error_response(400, "OutOfBoundsAllocationPool", text));
            }
            if spans.iter().any(|(a, b)| start <= *b && *a <= end) {
                let text =
                    format!("Found overlapping allocation pools: {span} for subnet {block}.");
                return Err(error_response(409, "OverlappingAllocationPools", text));
            }
            if parse_ip(text(gateway)).is_some_and(|ip| (start..=end).contains(&ip)) {
                let text = format!(
                    "Gateway ip {} conflicts with allocation pool {span}.",
                    text(gateway)
                );
                return Err(error_response(
                    409,
                    "GatewayConflictWithAllocationPools",
                    text,
                ));
            }
            spans.push((start, end));
        }
        return Ok(requested.clone().into());
    }
    let (first, last) = block.host_range();
    let pool = |start: u128, end: u128| json!({ "start": block.format_address(start), "end": block.format_address(end) });
    let gateway = parse_ip(text(gateway)).filter(|ip| (first..=last).contains(ip));
    let mut pools = Vec::new();
    match gateway {
        Some(ip) => {
            if ip > first {
                pools.push(pool(first, ip - 1));
            }
            if ip < last {
                pools.push(pool(ip + 1, last));
            }
        }
        None => pools.push(pool(first, last)),
    }
    Ok(pools.into())
}
