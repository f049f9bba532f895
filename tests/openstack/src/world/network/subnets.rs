//! Subnets: their blocks, gateways and pools.

use serde_json::{Value, json};

use super::{
    Network,
    address::{Block, number},
    refusal::{bad, invalid, refused},
    touch,
};
use crate::{
    call::{Answer, Who},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_subnet(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let network = text(&object["network_id"]).to_owned();
        self.get("networks", who, &network)?;
        check_words(&object)?;

        let block = self.block(&object)?;
        let version = if block.v6 { 6 } else { 4 };
        if object["ip_version"] != version {
            let text = format!(
                "Invalid input for operation: cidr '{block}' does not match the ip_version '{}'.",
                object["ip_version"]
            );
            return Err(refused(400, "InvalidInput", text));
        }
        let mixed = |other: &Value| {
            other["ip_version"] == object["ip_version"]
                && other["subnetpool_id"] != object["subnetpool_id"]
        };
        if self.subnets.of("network_id", &network).any(mixed) {
            let text =
                "Subnets hosted on the same network must be allocated from the same subnet pool.";
            return Err(refused(400, "NetworkSubnetPoolAffinityError", text));
        }
        let overlaps = |other: &Value| {
            Block::parse(text(&other["cidr"])).is_some_and(|other| other.overlaps(&block))
        };
        if self.subnets.of("network_id", &network).any(overlaps) {
            let text = format!(
                "Invalid input for operation: Requested subnet with cidr: {block} for network: {network} overlaps with \
                 another subnet."
            );
            return Err(refused(400, "InvalidInput", text));
        }
        if object["gateway_ip"] == "" {
            // A router's announcements come from the first address of all, which is anycast to routers.
            let own = ["slaac", "dhcpv6-stateless"].contains(&text(&object["ipv6_address_mode"]));
            let first = if own { block.first } else { block.usable().0 };
            object["gateway_ip"] = block.write(first).into();
        }
        check_gateway(&object["gateway_ip"], &block)?;
        if object["dns_nameservers"].is_null() {
            object["dns_nameservers"] = json!([]);
        }
        object["cidr"] = block.to_string().into();
        let pools = pools(&block, &object["gateway_ip"], &object["allocation_pools"])?;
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
            .and_then(|one| Block::parse(text(one)));
        let v6 = prefixes.is_some_and(|block| block.v6);
        object["ip_version"] = (if v6 { 6 } else { 4 }).into();
        for name in ["default_prefixlen", "min_prefixlen", "max_prefixlen"] {
            // Neutron stores these as numbers and tells them as text.
            let length = object[name].as_u64().unwrap_or(8);
            object[name] = length.to_string().into();
        }
        self.pools.add(object)
    }

    /// The block that a new subnet asks for, or the next free one of its pool.
    fn block(&self, object: &Value) -> Result<Block, Box<Answer>> {
        let pool = text(&object["subnetpool_id"]);
        if let Some(cidr) = object["cidr"].as_str() {
            return Block::parse(cidr)
                .filter(|_| cidr.contains('/'))
                .ok_or_else(|| {
                    let text =
                        format!("Invalid input for operation: {cidr} is not in a CIDR format.");
                    refused(400, "InvalidInput", text)
                });
        }
        let Some(pool) = self.pools.get(pool) else {
            let text =
                "Bad subnets request: a subnetpool must be specified in the absence of a cidr.";
            return Err(refused(400, "BadRequest", text));
        };
        let length = object["prefixlen"]
            .as_u64()
            .or(text(&pool["default_prefixlen"]).parse().ok());
        let length = length
            .and_then(|length| u32::try_from(length).ok())
            .unwrap_or(26);
        let taken = self.subnets.of("subnetpool_id", text(&pool["id"]));
        let taken: Vec<Block> = taken
            .filter_map(|one| Block::parse(text(&one["cidr"])))
            .collect();
        for whole in items(&pool["prefixes"])
            .iter()
            .filter_map(|one| Block::parse(text(one)))
        {
            let mut block = Block { length, ..whole };
            while whole.has(block.first) && whole.has(block.last()) {
                if !taken.iter().any(|other| other.overlaps(&block)) {
                    return Ok(block);
                }
                block.first = block.last() + 1;
            }
        }
        let text = "Failed to allocate subnet: Insufficient prefix space to allocate subnet size.";
        Err(refused(400, "SubnetAllocationError", text))
    }

    pub(super) fn change_subnet(
        &self,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<Answer>> {
        let Some(block) = Block::parse(text(&before["cidr"])) else {
            return Ok(());
        };
        let mut after = before.clone();
        merge(&mut after, changes);
        check_words(&after)?;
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
                return Err(refused(409, "GatewayIpInUse", text));
            }
        }
        if changes.get("allocation_pools").is_some() {
            changes["allocation_pools"] =
                pools(&block, &after["gateway_ip"], &after["allocation_pools"])?;
        }
        Ok(())
    }

    pub(super) fn before_subnet_goes(&mut self, id: &str) -> Result<(), Box<Answer>> {
        let used = |port: &Value| {
            items(&port["fixed_ips"])
                .iter()
                .any(|ip| ip["subnet_id"] == id)
        };
        if self.ports.all().any(used) {
            let text = format!(
                "Unable to complete operation on subnet {id}: One or more ports have an IP allocation from this subnet."
            );
            return Err(refused(409, "SubnetInUse", text));
        }
        Ok(())
    }

    pub(super) fn subnets_of(&self, network: &str) -> Vec<Value> {
        self.subnets.of("network_id", network).cloned().collect()
    }
}

/// What must be addresses, and what must be a version.
fn check_words(object: &Value) -> Result<(), Box<Answer>> {
    if object["ip_version"] != 4 && object["ip_version"] != 6 {
        return Err(invalid(
            "ip_version",
            format!("{} is not in valid_values", object["ip_version"]),
        ));
    }
    let odd = |word: &Value| number(text(word)).is_none();
    if let Some(server) = items(&object["dns_nameservers"])
        .iter()
        .find(|one| odd(one))
    {
        let word = text(server);
        let reason =
            format!("'{word}' is not a valid nameserver. '{word}' is not a valid IP address");
        return Err(invalid("dns_nameservers", reason));
    }
    let hops = items(&object["host_routes"])
        .iter()
        .map(|route| &route["nexthop"]);
    match hops.into_iter().find(|hop| odd(hop)) {
        Some(hop) => Err(invalid(
            "host_routes",
            format!("'{}' is not a valid IP address", text(hop)),
        )),
        None => Ok(()),
    }
}

fn check_gateway(gateway: &Value, block: &Block) -> Result<(), Box<Answer>> {
    match gateway {
        Value::Null => Ok(()),
        Value::String(ip) if number(ip).is_some() => {
            let at = number(ip).unwrap_or_default();
            let ends = !block.v6 && (at == block.first || at == block.last()) && block.length < 31;
            if ends {
                let text = "Gateway is not valid on subnet.";
                return Err(refused(
                    400,
                    "InvalidInput",
                    format!("Invalid input for operation: {text}"),
                ));
            }
            Ok(())
        }
        other => Err(invalid(
            "gateway_ip",
            format!("'{}' is not a valid IP address", text(other)),
        )),
    }
}

/// The pools that were asked for, or all of the block but the gateway.
fn pools(block: &Block, gateway: &Value, asked: &Value) -> Result<Value, Box<Answer>> {
    if let Some(asked) = asked.as_array().filter(|asked| !asked.is_empty()) {
        let mut spans: Vec<(u128, u128)> = Vec::new();
        for pool in asked {
            let (Some(start), Some(end)) =
                (number(text(&pool["start"])), number(text(&pool["end"])))
            else {
                return Err(bad(format!(
                    "Invalid input for allocation_pools. Reason: Invalid data format for IP pool: '{pool}'."
                )));
            };
            let span = format!("{}-{}", text(&pool["start"]), text(&pool["end"]));
            if end < start {
                let text = format!("The allocation pool {span} is not valid.");
                return Err(refused(400, "InvalidAllocationPool", text));
            }
            if !block.has(start) || !block.has(end) {
                let text =
                    format!("The allocation pool {span} spans beyond the subnet cidr {block}.");
                return Err(refused(400, "OutOfBoundsAllocationPool", text));
            }
            if spans.iter().any(|(a, b)| start <= *b && *a <= end) {
                let text =
                    format!("Found overlapping allocation pools: {span} for subnet {block}.");
                return Err(refused(409, "OverlappingAllocationPools", text));
            }
            if number(text(gateway)).is_some_and(|ip| (start..=end).contains(&ip)) {
                let text = format!(
                    "Gateway ip {} conflicts with allocation pool {span}.",
                    text(gateway)
                );
                return Err(refused(409, "GatewayConflictWithAllocationPools", text));
            }
            spans.push((start, end));
        }
        return Ok(asked.clone().into());
    }
    let (first, last) = block.usable();
    let pool =
        |start: u128, end: u128| json!({ "start": block.write(start), "end": block.write(end) });
    let gateway = number(text(gateway)).filter(|ip| (first..=last).contains(ip));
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
