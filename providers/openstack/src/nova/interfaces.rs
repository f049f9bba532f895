//! The interfaces of a server that is there: they become those that are declared, and what others have added stays.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anneal_provider::{Failure, FailureClass, Values};
use serde_json::{Value, json};

use super::networks::{NETWORKS, PORTS, declared, floating_ips, put};
use super::ports::{self, implicit_ports};
use super::selector::{Matching, selectors};
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::{Named, is_uuid};
use crate::cloud::listing::Collection;
use crate::object::compare::if_resolved;
use crate::object::mark;
use crate::object::row::{id, ids};
use crate::object::{Call, Kept};

const ADDRESSES: Collection = Collection::network("floatingips", "floatingip", "floatingips");

/// Where a server that was changed says which of its interfaces are declared, until that is kept of it.
pub(super) const DECLARED: &str = "anneal:interfaces";

/// The server's interfaces.
pub(super) async fn interfaces(call: &Call<'_>, server: &str) -> Result<Vec<Value>, Failure> {
    let mut answer = call
        .done(Ask::get(
            Service::Compute,
            format!("servers/{server}/os-interface"),
        ))
        .await?;
    match answer["interfaceAttachments"].take() {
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

/// The interface of a network, among those that no other network has yet.
fn taken(network: &Value, left: &mut Vec<Value>) -> Option<Value> {
    let fits = |interface: &Value| match (&network["port"], &network["uuid"], &network["fixed_ip"])
    {
        (Value::Null, uuid, Value::Null) => interface["net_id"] == *uuid,
        (Value::Null, uuid, address) => {
            interface["net_id"] == *uuid && has_address(interface, address)
        }
        (port, _, _) => interface["port_id"] == *port,
    };
    let place = left.iter().position(fits)?;
    Some(left.remove(place))
}

/// The interface of each network, and those that no network has. What asks for a certain one comes before what takes any.
fn matched(networks: &[Value], mut left: Vec<Value>) -> (Vec<Option<Value>>, Vec<Value>) {
    let takes_any = |at: &usize| {
        let network = &networks[*at];
        (network["port"].is_null(), network["fixed_ip"].is_null())
    };
    let mut order: Vec<usize> = (0..networks.len()).collect();
    order.sort_by_key(takes_any);
    let mut found = vec![None; networks.len()];
    for at in order {
        found[at] = taken(&networks[at], &mut left);
    }
    (found, left)
}

/// What tells the template's interfaces from those that others have added.
struct Own<'a> {
    /// Ports with the server's mark.
    marked: Vec<Value>,
    /// The hardware addresses of the interfaces that were declared, if that was kept.
    kept: Option<&'a Vec<Value>>,
    /// Port ids of the declared interfaces that have no IP address. A server does not report these
    /// interfaces, so they are missing from `kept`.
    addressless: Vec<Value>,
}

impl<'a> Own<'a> {
    async fn read(call: &Call<'_>, before: &'a Kept, attached: &[Value]) -> Result<Self, Failure> {
        let mut own = Self {
            marked: implicit_ports(call, before).await?,
            kept: before.own["interfaces"].as_array(),
            addressless: Vec::new(),
        };
        let mut addressless = attached.to_vec();
        addressless.retain(is_addressless);
        if let Some(previous) = before.previous.as_ref().filter(|_| !addressless.is_empty()) {
            let selectors = if_resolved(selectors(call, previous).await)?.unwrap_or_default();
            let mut matching = Matching::new(&selectors, attached.to_vec());
            matching.assign(|_, it| own.has(it));
            matching.assign(|_, it| is_addressless(it));
            addressless.retain(|it| !matching.unassigned.contains(it));
        }
        own.addressless = addressless.iter().map(|it| it["port_id"].clone()).collect();
        Ok(own)
    }

    fn has(&self, interface: &Value) -> bool {
        let is_it = |port: &Value| port["id"] == interface["port_id"];
        let is_kept = |kept: &Vec<Value>| kept.contains(&interface["mac_addr"]);
        self.addressless.contains(&interface["port_id"])
            || self.marked.iter().any(is_it)
            || self.kept.is_none_or(is_kept)
    }
}

fn is_addressless(interface: &Value) -> bool {
    interface["fixed_ips"].as_array().is_none_or(Vec::is_empty)
}

/// Fails if a declared interface would be detached although no entry was removed or changed. A name
/// in the template then refers to another network or port than when the interface was attached.
fn refuse_reused_name(
    before: &Kept,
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
            "a name in `networks` no longer refers to the server's port {} or its network {}. The \
             interface was left attached. Refer to the network or port that you want by id",
            interface["port_id"], interface["net_id"]
        ))),
    }
}

/// Takes off the interfaces that are not declared any more, and adds those that are new. Gives the hardware addresses of those that
/// are declared.
pub(super) async fn change(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    before: &Kept,
) -> Result<Value, Failure> {
    let server = id(server)?;
    ports::update(call, server, properties, before).await?;
    let mut body = Values::new();
    put(call, properties, &mut body, None).await?;
    let mut there = interfaces(call, server).await?;
    let own = Own::read(call, before, &there).await?;
    let wanted = match body.remove("networks") {
        Some(Value::Array(networks)) => networks,
        Some(word) if word == "none" => Vec::new(),
        // Nova chooses, if it has not yet.
        _ if there.is_empty() => vec![json!({})],
        _ => there
            .iter()
            .filter(|interface| own.has(interface))
            .map(|interface| json!({ "port": interface["port_id"] }))
            .collect(),
    };
    // A network has the template's interface before it takes somebody else's.
    there.sort_by_key(|interface| !own.has(interface));
    let (found, mut gone) = matched(&wanted, there);
    gone.retain(|interface| own.has(interface));
    refuse_reused_name(before, properties, &wanted, &gone)?;
    detach(call, server, &gone, &own.marked).await?;
    let mut addresses = Vec::with_capacity(wanted.len());
    for (network, interface) in wanted.iter().zip(found) {
        // One that is there may be from an earlier attempt that came no further.
        let is_new = interface.as_ref().is_none_or(|found| !own.has(found));
        let interface = match interface {
            Some(interface) => interface,
            None => attach(call, server, network).await?,
        };
        if is_new && network["port"].is_null() {
            complete(call, &interface, properties).await?;
        }
        addresses.push(interface["mac_addr"].clone());
    }
    Ok(addresses.into())
}

/// How long a detached interface may take to go before the attempt is given up.
const DETACHED: Duration = Duration::from_secs(60);
/// Between looks whether it is gone.
const PAUSE: Duration = Duration::from_millis(300);

/// Takes interfaces off, and deletes the ports that were made for them.
pub(super) async fn detach(
    call: &Call<'_>,
    server: &str,
    gone: &[Value],
    made: &[Value],
) -> Result<(), Failure> {
    let ports = gone
        .iter()
        .filter_map(|interface| interface["port_id"].as_str());
    let ports: BTreeSet<&str> = ports.collect();
    for port in &ports {
        let path = format!("servers/{server}/os-interface/{port}");
        let ask = Ask::delete(Service::Compute, path);
        call.cloud.ask(call.ctx, ask).await?.found()?;
    }
    let mut going = ports.clone();
    let since = Instant::now();
    while !going.is_empty() {
        if since.elapsed() > DETACHED {
            let message = "Nova has not detached an interface within a minute";
            return Err(Failure::no_verdict(FailureClass::Transient, message));
        }
        tokio::time::sleep(PAUSE).await;
        let there = interfaces(call, server).await?;
        going.retain(|port| there.iter().any(|interface| interface["port_id"] == *port));
    }
    for port in made {
        let port = id(port)?;
        if ports.contains(port) {
            let ask = Ask::delete(Service::Network, PORTS.of(port));
            call.cloud.ask(call.ctx, ask).await?.found()?;
        }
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
    put(call, properties, &mut body, None).await?;
    let networks = body.get("networks").and_then(Value::as_array);
    for network in networks.map_or(&[][..], Vec::as_slice) {
        let interface = attach(call, server, network).await?;
        if network["port"].is_null() {
            complete(call, &interface, properties).await?;
        }
    }
    Ok(())
}

/// Adds an interface.
async fn attach(call: &Call<'_>, server: &str, network: &Value) -> Result<Value, Failure> {
    let mut interface = json!({});
    for (name, told) in [("port", "port_id"), ("uuid", "net_id")] {
        if let called @ Value::String(_) = &network[name] {
            interface[told] = called.clone();
        }
    }
    if let address @ Value::String(_) = &network["fixed_ip"] {
        interface["fixed_ips"] = json!([{ "ip_address": address }]);
    }
    let body = json!({ "interfaceAttachment": interface });
    let path = format!("servers/{server}/os-interface");
    let ask = Ask::post(Service::Compute, path, &body);
    Ok(call.done(ask).await?["interfaceAttachment"].take())
}

/// A port that Nova makes for a server that is there lacks what those of a new one have: the server's security groups. It gets the
/// server's mark too, by which it is known if this attempt comes no further.
async fn complete(call: &Call<'_>, interface: &Value, properties: &Values) -> Result<(), Failure> {
    let mut port = json!({ "description": mark::text(call.ctx) });
    let groups = properties.get("security_groups");
    if let Some(groups) = groups.filter(|groups| **groups != json!([]))
        && has_groups(call, &interface["net_id"]).await?
    {
        port["security_groups"] = ids(call, Named::SecurityGroup, groups).await?;
    }
    let path = PORTS.of(interface["port_id"].as_str().unwrap_or_default());
    let body = json!({ "port": port });
    let ask = Ask::put(Service::Network, path, &body);
    call.done(ask).await.map(drop)
}

/// Whether ports on a network have security groups: one may be without.
async fn has_groups(call: &Call<'_>, network: &Value) -> Result<bool, Failure> {
    let network = network.as_str().unwrap_or_default();
    let network = call.cloud.recall(&NETWORKS, network).await?;
    Ok(network.is_none_or(|network| network["port_security_enabled"] != false))
}

/// What is kept of a server's interfaces: of a new one all are declared.
pub(super) fn kept(server: &Value, before: Option<&Kept>) -> Value {
    let known = before.map(|kept| &kept.own["interfaces"]);
    if let Some(known @ Value::Array(_)) = server.get(DECLARED).or(known) {
        return known.clone();
    }
    let networks = server["addresses"].as_object().into_iter().flatten();
    let addresses = networks.flat_map(|(_, own)| own.as_array().into_iter().flatten());
    let own = addresses.filter_map(|address| address["OS-EXT-IPS-MAC:mac_addr"].as_str());
    let own: BTreeSet<&str> = own.collect();
    own.into_iter().collect()
}

/// Gives the floating IPs that stand within networks to their ports, and takes back those that stood there before. Whether there
/// were any.
pub(super) async fn join_addresses(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    before: Option<&Kept>,
) -> Result<bool, Failure> {
    let declared_now = floating_ips(properties);
    let before = before.and_then(|kept| kept.own["floating_ips"].as_array());
    let given_up: Vec<&str> = before
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .filter(|address| !declared_now.iter().any(|now| now == address))
        .collect();
    if declared_now.is_empty() && given_up.is_empty() {
        return Ok(false);
    }
    let there = interfaces(call, id(server)?).await?;
    for address in given_up {
        take_back(call, address, &there).await?;
    }
    let mut body = Values::new();
    put(call, properties, &mut body, None).await?;
    let Some(Value::Array(told)) = body.remove("networks") else {
        return Ok(true);
    };
    let (found, _) = matched(&told, there);
    for (interface, declared) in found.into_iter().zip(declared(properties)) {
        let (Some(address), Some(interface)) = (
            declared.get("floating_ip").and_then(Value::as_str),
            interface,
        ) else {
            continue;
        };
        join(call, address, &interface["port_id"]).await?;
    }
    Ok(true)
}

async fn join(call: &Call<'_>, address: &str, port: &Value) -> Result<(), Failure> {
    let body = json!({ "floatingip": { "port_id": port } });
    let ask = Ask::put(Service::Network, ADDRESSES.of(address), &body);
    call.done(ask).await.map(drop)
}

/// Associates a floating IP with `port`, unless the address is gone or leads to a device.
pub(super) async fn join_if_unused(
    call: &Call<'_>,
    address: &str,
    port: &Value,
) -> Result<(), Failure> {
    let Some(found) = call.cloud.look(&ADDRESSES, address).await? else {
        return Ok(());
    };
    if let Some(holder) = found["port_id"].as_str()
        && let Some(holder) = call.cloud.look(&PORTS, holder).await?
        && holder["device_id"] != ""
    {
        return Ok(());
    }
    join(call, address, port).await
}

/// Takes a floating IP from the server, unless it is gone or somebody has given it to another one since.
async fn take_back(call: &Call<'_>, address: &str, interfaces: &[Value]) -> Result<(), Failure> {
    let Some(found) = call.cloud.look(&ADDRESSES, address).await? else {
        return Ok(());
    };
    let is_here = |interface: &Value| interface["port_id"] == found["port_id"];
    if interfaces.iter().any(is_here) {
        join(call, address, &Value::Null).await?;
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
    fn each_interface_is_taken_once() {
        let there = vec![
            interface("p1", "n"),
            interface("p2", "n"),
            interface("p3", "m"),
        ];
        let networks = [
            json!({ "uuid": "n" }),
            json!({ "port": "p3" }),
            json!({ "uuid": "m" }),
        ];
        let (found, left) = matched(&networks, there);
        assert_eq!(ports(&found), ["p1", "p3", ""]);
        assert_eq!(left.len(), 1);
    }

    #[test]
    fn a_port_is_not_taken_by_another_entry_for_its_network() {
        let there = vec![interface("p1", "n"), interface("p2", "n")];
        let networks = [json!({ "uuid": "n" }), json!({ "port": "p1" })];
        let (found, left) = matched(&networks, there);
        assert_eq!(ports(&found), ["p2", "p1"]);
        assert!(left.is_empty());
    }
}
