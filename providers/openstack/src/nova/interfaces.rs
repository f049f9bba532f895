//! Reconciles the interfaces of an existing server with `networks`. Interfaces that were attached
//! outside Anneal are preserved.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anneal_provider_core::{Failure, FailureClass, Values};
use serde_json::{Value, json};

use super::SERVERS;
use super::networks::{NETWORKS, PORTS, add_networks, declared, floating_ips};
use super::ports::{self, implicit_ports};
use super::selector::{Matching, selectors};
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::{ReferenceKind, is_uuid};
use crate::cloud::listing::Collection;
use crate::object::compare::if_resolved;
use crate::object::descriptor::{id, resolve_ids};
use crate::object::tag;
use crate::object::{Call, ObjectRecord};

const FLOATING_IPS: Collection = Collection::network("floatingips", "floatingip", "floatingips");

/// A temporary field that Anneal adds to a server's JSON, with the MAC addresses of the interfaces
/// that the template declares. The list is later saved in the server's `ObjectRecord`.
pub(super) const DECLARED: &str = "anneal:interfaces";

/// Lists the interfaces attached to `server`.
pub(super) async fn interfaces(call: &Call<'_>, server: &str) -> Result<Vec<Value>, Failure> {
    let mut response = call
        .send(ServiceRequest::get(
            Service::Compute,
            format!("servers/{server}/os-interface"),
        ))
        .await?;
    match response["interfaceAttachments"].take() {
        Value::Array(interfaces) => Ok(interfaces),
        _ => Ok(Vec::new()),
    }
}

fn has_address(interface: &Value, address: &Value) -> bool {
    let addresses = interface["fixed_ips"].as_array().into_iter().flatten();
    addresses
        .into_iter()
        .any(|own| own["ip_address"] == *address)
}

/// Removes and returns the first unmatched interface that satisfies the `network` entry.
fn take_match(network: &Value, left: &mut Vec<Value>) -> Option<Value> {
    let fits = |interface: &Value| match (&network["port"], &network["uuid"], &network["fixed_ip"])
    {
        (Value::Null, uuid, Value::Null) => interface["net_id"] == *uuid,
        (Value::Null, uuid, address) => {
            interface["net_id"] == *uuid && has_address(interface, address)
        }
        (port, _, _) => interface["port_id"] == *port,
    };
    let position = left.iter().position(fits)?;
    Some(left.remove(position))
}

/// Pairs each entry of the `networks` property with an attached interface from `left`. Returns the
/// interface for each entry, if any, and the leftover interfaces. Entries with a port or fixed IP
/// go first, so that a less specific entry cannot take their interface.
fn match_interfaces(networks: &[Value], mut left: Vec<Value>) -> (Vec<Option<Value>>, Vec<Value>) {
    let takes_any = |at: &usize| {
        let network = &networks[*at];
        (network["port"].is_null(), network["fixed_ip"].is_null())
    };
    let mut order: Vec<usize> = (0..networks.len()).collect();
    order.sort_by_key(takes_any);
    let mut found = vec![None; networks.len()];
    for at in order {
        found[at] = take_match(&networks[at], &mut left);
    }
    (found, left)
}

/// Distinguishes the template's interfaces from interfaces that were attached outside Anneal.
struct ManagedInterfaces<'a> {
    /// The ports that belong to the server rather than to a separate port resource. They are
    /// recognized by their ownership tag, or were recorded when the server was imported.
    implicit_ports: Vec<Value>,
    /// MAC addresses of the interfaces that the template declared at the last create or update.
    /// `None` if the server's record has no such list.
    recorded_macs: Option<&'a Vec<Value>>,
    /// Port IDs of the template's interfaces that have no IP address. Nova omits such interfaces
    /// from the server's `addresses`, so they are missing from `recorded_macs`.
    addressless: Vec<Value>,
}

impl<'a> ManagedInterfaces<'a> {
    async fn read(
        call: &Call<'_>,
        before: &'a ObjectRecord,
        attached: &[Value],
    ) -> Result<Self, Failure> {
        let mut managed = Self {
            implicit_ports: implicit_ports(call, before).await?,
            recorded_macs: before.own["interfaces"].as_array(),
            addressless: Vec::new(),
        };
        let mut addressless = attached.to_vec();
        addressless.retain(is_addressless);
        if let Some(previous) = before.previous.as_ref().filter(|_| !addressless.is_empty()) {
            let selectors = if_resolved(selectors(call, previous).await)?.unwrap_or_default();
            let mut matching = Matching::new(&selectors, attached.to_vec());
            matching.assign(|_, it| managed.contains(it));
            matching.assign(|_, it| is_addressless(it));
            addressless.retain(|it| !matching.unassigned.contains(it));
        }
        managed.addressless = addressless.iter().map(|it| it["port_id"].clone()).collect();
        Ok(managed)
    }

    fn contains(&self, interface: &Value) -> bool {
        let is_match = |port: &Value| port["id"] == interface["port_id"];
        let is_kept = |macs: &Vec<Value>| macs.contains(&interface["mac_addr"]);
        self.addressless.contains(&interface["port_id"])
            || self.implicit_ports.iter().any(is_match)
            || self.recorded_macs.is_none_or(is_kept)
    }
}

fn is_addressless(interface: &Value) -> bool {
    interface["fixed_ips"].as_array().is_none_or(Vec::is_empty)
}

/// Fails if an update would detach an interface whose entry in the `networks` property is
/// unchanged. This happens when the entry names a network or port, and that name now belongs to a
/// different object.
fn refuse_reused_name(
    before: &ObjectRecord,
    properties: &Values,
    wanted: &[Value],
    gone: &[Value],
) -> Result<(), Failure> {
    let previous = before.previous.as_ref().map(declared).unwrap_or_default();
    let entries = declared(properties);
    let count = |all: &[Values], entry: &Values| all.iter().filter(|it| *it == entry).count();
    let remains = |entry: &Values| count(&entries, entry) >= count(&previous, entry);
    let has_name = |entry: &Values| {
        let references = ["network", "port"].map(|key| entry.get(key)?.as_str());
        references.into_iter().flatten().any(|it| !is_uuid(it))
    };
    if !previous.iter().all(remains) || !previous.iter().any(has_name) {
        return Ok(());
    }
    let recorded = before.own["interfaces"].as_array();
    let is_displaced = |interface: &&Value| {
        recorded.is_some_and(|macs| macs.contains(&interface["mac_addr"]))
            && !wanted.iter().any(|it| it["uuid"] == interface["net_id"])
    };
    match gone.iter().find(is_displaced) {
        None => Ok(()),
        Some(interface) => Err(Failure::refused(format!(
            "a name in `networks` now resolves to a different network or port. The server's \
             current interface (port {}, network {}) was left attached. Specify the network or \
             port by id",
            interface["port_id"], interface["net_id"]
        ))),
    }
}

/// Detaches interfaces that are no longer declared and attaches new interfaces. Returns the MAC
/// addresses of the declared interfaces.
pub(super) async fn change(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    before: &ObjectRecord,
) -> Result<Value, Failure> {
    let server = id(server)?;
    ports::update(call, server, properties, before).await?;
    let mut body = Values::new();
    add_networks(call, properties, &mut body, None).await?;
    let mut existing = interfaces(call, server).await?;
    let managed = ManagedInterfaces::read(call, before, &existing).await?;
    let wanted = match body.remove("networks") {
        Some(Value::Array(networks)) => networks,
        Some(word) if word == "none" => Vec::new(),
        // Let Nova choose a network if the server has no interface yet.
        _ if existing.is_empty() => vec![json!({})],
        _ => existing
            .iter()
            .filter(|interface| managed.contains(interface))
            .map(|interface| json!({ "port": interface["port_id"] }))
            .collect(),
    };
    // Match the template's own interfaces before interfaces that were attached outside Anneal.
    existing.sort_by_key(|interface| !managed.contains(interface));
    let (found, mut gone) = match_interfaces(&wanted, existing);
    gone.retain(|interface| managed.contains(interface));
    refuse_reused_name(before, properties, &wanted, &gone)?;
    detach(call, server, &gone, &managed.implicit_ports).await?;
    wait_until_unlisted(call, server, &gone).await?;
    let mut addresses = Vec::with_capacity(wanted.len());
    for (network, interface) in wanted.iter().zip(found) {
        // An interrupted update may have attached an interface without configuring its port. So
        // treat an attached interface as new unless Anneal has already recorded it.
        let is_new = interface
            .as_ref()
            .is_none_or(|found| !managed.contains(found));
        let interface = match interface {
            Some(interface) => interface,
            None => attach(call, server, network).await?,
        };
        if is_new && network["port"].is_null() {
            configure_port(call, &interface, properties).await?;
        }
        addresses.push(interface["mac_addr"].clone());
    }
    Ok(addresses.into())
}

/// How long to wait for Nova to detach an interface before the attempt fails.
const DETACH_TIMEOUT: Duration = Duration::from_secs(60);
/// Polling interval while waiting for a detach.
const DETACH_POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Detaches the interfaces in `gone`, and deletes their ports if those are implicit ports.
pub(super) async fn detach(
    call: &Call<'_>,
    server: &str,
    gone: &[Value],
    implicit: &[Value],
) -> Result<(), Failure> {
    let ports = gone
        .iter()
        .filter_map(|interface| interface["port_id"].as_str());
    let ports: BTreeSet<&str> = ports.collect();
    for port in &ports {
        let path = format!("servers/{server}/os-interface/{port}");
        let request = ServiceRequest::delete(Service::Compute, path);
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
    }
    let mut pending = ports.clone();
    let since = Instant::now();
    while !pending.is_empty() {
        if since.elapsed() > DETACH_TIMEOUT {
            let message = "timed out after a minute waiting for Nova to detach an interface";
            return Err(Failure::unknown_outcome(FailureClass::Transient, message));
        }
        tokio::time::sleep(DETACH_POLL_INTERVAL).await;
        let existing = interfaces(call, server).await?;
        pending.retain(|port| {
            existing
                .iter()
                .any(|interface| interface["port_id"] == *port)
        });
    }
    for port in implicit {
        let port = id(port)?;
        if ports.contains(port) {
            let request = ServiceRequest::delete(Service::Network, PORTS.object_path(port));
            call.cloud
                .execute(call.ctx, request)
                .await?
                .into_optional_body()?;
        }
    }
    Ok(())
}

/// Waits until the detached interfaces in `gone` disappear from the server's `addresses`.
///
/// Nova updates `addresses` only after unbinding the ports. If Anneal stored the outdated
/// addresses, their later removal would look like drift. A timeout is not an error, because the
/// interfaces are already detached.
async fn wait_until_unlisted(call: &Call<'_>, server: &str, gone: &[Value]) -> Result<(), Failure> {
    let is_gone = |mac: &str| gone.iter().any(|interface| interface["mac_addr"] == mac);
    let since = Instant::now();
    while !gone.is_empty() && since.elapsed() < DETACH_TIMEOUT {
        let current = call.cloud.read(&SERVERS, server).await?.unwrap_or_default();
        if !listed_macs(&current).into_iter().any(is_gone) {
            break;
        }
        tokio::time::sleep(DETACH_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Attaches a new interface for every entry of `networks`.
pub(super) async fn attach_all(
    call: &Call<'_>,
    server: &str,
    properties: &Values,
) -> Result<(), Failure> {
    let mut body = Values::new();
    add_networks(call, properties, &mut body, None).await?;
    let networks = body.get("networks").and_then(Value::as_array);
    for network in networks.map_or(&[][..], Vec::as_slice) {
        let interface = attach(call, server, network).await?;
        if network["port"].is_null() {
            configure_port(call, &interface, properties).await?;
        }
    }
    Ok(())
}

/// Attaches an interface to `server` and returns the attachment.
async fn attach(call: &Call<'_>, server: &str, network: &Value) -> Result<Value, Failure> {
    let mut interface = json!({});
    for (name, field) in [("port", "port_id"), ("uuid", "net_id")] {
        if let reference @ Value::String(_) = &network[name] {
            interface[field] = reference.clone();
        }
    }
    if let address @ Value::String(_) = &network["fixed_ip"] {
        interface["fixed_ips"] = json!([{ "ip_address": address }]);
    }
    let body = json!({ "interfaceAttachment": interface });
    let path = format!("servers/{server}/os-interface");
    let request = ServiceRequest::post(Service::Compute, path, &body);
    Ok(call.send(request).await?["interfaceAttachment"].take())
}

/// Applies the server's security groups to a port that Nova created for a running server. Nova
/// itself applies them only at boot. Also tags the port, so that a retry recognizes it.
async fn configure_port(
    call: &Call<'_>,
    interface: &Value,
    properties: &Values,
) -> Result<(), Failure> {
    let mut port = json!({ "description": tag::format_tag(call.ctx) });
    let groups = properties.get("security_groups");
    if let Some(groups) = groups.filter(|groups| **groups != json!([]))
        && has_port_security(call, &interface["net_id"]).await?
    {
        port["security_groups"] = resolve_ids(call, ReferenceKind::SecurityGroup, groups).await?;
    }
    let path = PORTS.object_path(interface["port_id"].as_str().unwrap_or_default());
    let body = json!({ "port": port });
    let request = ServiceRequest::put(Service::Network, path, &body);
    call.send(request).await.map(drop)
}

/// Returns whether the network has port security enabled, which security groups require.
async fn has_port_security(call: &Call<'_>, network: &Value) -> Result<bool, Failure> {
    let network = network.as_str().unwrap_or_default();
    let network = call.cloud.read_cached(&NETWORKS, network).await?;
    Ok(network.is_none_or(|network| network["port_security_enabled"] != false))
}

/// Returns the MAC addresses of the interfaces that the template declares, to be stored in the
/// server's `ObjectRecord`. If neither `server` nor `before` records these addresses, as for a new
/// server, returns those of all interfaces.
pub(super) fn declared_macs(server: &Value, before: Option<&ObjectRecord>) -> Value {
    let known = before.map(|record| &record.own["interfaces"]);
    if let Some(known @ Value::Array(_)) = server.get(DECLARED).or(known) {
        return known.clone();
    }
    listed_macs(server).into_iter().collect()
}

/// Returns the MAC addresses in the server's `addresses`.
fn listed_macs(server: &Value) -> BTreeSet<&str> {
    let networks = server["addresses"].as_object().into_iter().flatten();
    let addresses = networks.flat_map(|(_, own)| own.as_array().into_iter().flatten());
    let own = addresses.filter_map(|address| address["OS-EXT-IPS-MAC:mac_addr"].as_str());
    own.collect()
}

/// Associates the floating IPs in `networks` with their ports, and disassociates floating IPs that
/// are no longer declared. Returns whether any floating IP is or was declared.
pub(super) async fn sync_floating_ips(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    before: Option<&ObjectRecord>,
) -> Result<bool, Failure> {
    let declared_now = floating_ips(properties);
    let before = before.and_then(|record| record.own["floating_ips"].as_array());
    let removed: Vec<&str> = before
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .filter(|address| !declared_now.iter().any(|now| now == address))
        .collect();
    if declared_now.is_empty() && removed.is_empty() {
        return Ok(false);
    }
    let existing = interfaces(call, id(server)?).await?;
    for address in removed {
        disassociate(call, address, &existing).await?;
    }
    let mut body = Values::new();
    add_networks(call, properties, &mut body, None).await?;
    let Some(Value::Array(networks)) = body.remove("networks") else {
        return Ok(true);
    };
    let (found, _) = match_interfaces(&networks, existing);
    for (interface, declared) in found.into_iter().zip(declared(properties)) {
        let (Some(address), Some(interface)) = (
            declared.get("floating_ip").and_then(Value::as_str),
            interface,
        ) else {
            continue;
        };
        associate(call, address, &interface["port_id"]).await?;
    }
    Ok(true)
}

async fn associate(call: &Call<'_>, address: &str, port: &Value) -> Result<(), Failure> {
    let body = json!({ "floatingip": { "port_id": port } });
    let request = ServiceRequest::put(Service::Network, FLOATING_IPS.object_path(address), &body);
    call.send(request).await.map(drop)
}

/// Associates the floating IP `address` with `port`. Does nothing if the floating IP was deleted or
/// is in use, meaning that its current port is attached to a device.
pub(super) async fn associate_if_unused(
    call: &Call<'_>,
    address: &str,
    port: &Value,
) -> Result<(), Failure> {
    let Some(found) = call.cloud.read(&FLOATING_IPS, address).await? else {
        return Ok(());
    };
    if let Some(holder) = found["port_id"].as_str()
        && let Some(holder) = call.cloud.read(&PORTS, holder).await?
        && holder["device_id"] != ""
    {
        return Ok(());
    }
    associate(call, address, port).await
}

/// Disassociates a floating IP from the server, unless the floating IP was deleted or reassigned.
async fn disassociate(call: &Call<'_>, address: &str, interfaces: &[Value]) -> Result<(), Failure> {
    let Some(found) = call.cloud.read(&FLOATING_IPS, address).await? else {
        return Ok(());
    };
    let is_here = |interface: &Value| interface["port_id"] == found["port_id"];
    if interfaces.iter().any(is_here) {
        associate(call, address, &Value::Null).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(port: &str, net: &str) -> Value {
        json!({ "port_id": port, "net_id": net, "fixed_ips": [] })
    }

    fn ports(found: &[Option<Value>]) -> Vec<&str> {
        let ports = found
            .iter()
            .map(|found| found.as_ref()?["port_id"].as_str());
        ports.map(Option::unwrap_or_default).collect()
    }

    #[test]
    fn each_interface_matches_at_most_one_entry() {
        let existing = vec![
            interface("p1", "n"),
            interface("p2", "n"),
            interface("p3", "m"),
        ];
        let networks = [
            json!({ "uuid": "n" }),
            json!({ "port": "p3" }),
            json!({ "uuid": "m" }),
        ];
        let (found, left) = match_interfaces(&networks, existing);
        assert_eq!(ports(&found), ["p1", "p3", ""]);
        assert_eq!(left.len(), 1);
    }

    #[test]
    fn explicit_port_is_matched_before_network_entry() {
        let existing = vec![interface("p1", "n"), interface("p2", "n")];
        let networks = [json!({ "uuid": "n" }), json!({ "port": "p1" })];
        let (found, left) = match_interfaces(&networks, existing);
        assert_eq!(ports(&found), ["p2", "p1"]);
        assert!(left.is_empty());
    }
}
