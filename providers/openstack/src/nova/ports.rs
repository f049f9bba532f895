//! Updates ports in place when a server's `networks` property changes. Applies to implicit ports,
//! which are created for the server instead of being declared as resources.
//!
//! `networks.rs` looks up such a port by a name that is derived from its entry in `networks`, so
//! editing the entry changes the expected name. This module runs first. It applies the new
//! `port_extra_properties` and renames the port, so the port keeps its id and addresses.

use anneal_provider_core::{Failure, Values};
use serde_json::{Value, json};

use super::import::imported_ports;
use super::interfaces::{detach, interfaces};
use super::networks::{NETWORKS, PORTS, declared, needs_implicit_port, port_name, tagged_ports};
use super::selector::{Matching, Selector, selectors};
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::neutron::port_body;
use crate::object::compare::satisfies;
use crate::object::descriptor::{id, resolve_ids};
use crate::object::tag;
use crate::object::{Call, ObjectRecord};

const EXTRA: &str = "port_extra_properties";

/// Returns the ports that belong to this server instead of to a port resource: those with the
/// server's ownership tag, and those imported with the server. Such a port is deleted when its
/// interface is removed.
pub(super) async fn implicit_ports(
    call: &Call<'_>,
    record: &ObjectRecord,
) -> Result<Vec<Value>, Failure> {
    let mut ports = tagged_ports(call).await?;
    for port in imported_ports(call, record).await? {
        if !ports.iter().any(|known| known["id"] == port["id"]) {
            ports.push(port);
        }
    }
    Ok(ports)
}

/// For each entry of a server's `networks`, returns the name of the port that Anneal creates for
/// the entry. The name is `None` if the entry uses an existing port, or if Nova creates the port.
fn port_names(call: &Call<'_>, entries: &[Values]) -> Vec<Option<String>> {
    let name = |(index, entry): (usize, &Values)| {
        let equal = entries[..index].iter().filter(|other| *other == entry);
        needs_implicit_port(entry).then(|| port_name(call, entry, equal.count()))
    };
    entries.iter().enumerate().map(name).collect()
}

/// The server's ports and `networks` entries before the update.
struct Previous<'a> {
    kept: &'a ObjectRecord,
    implicit: Vec<Value>,
    entries: Vec<Values>,
    names: Vec<Option<String>>,
}

impl Previous<'_> {
    /// Returns the interface's port if Anneal created or imported that port as part of the server.
    /// Returns `None` otherwise, for example if Nova created the port.
    fn port(&self, interface: &Value) -> Option<&Value> {
        let mut ports = self.implicit.iter();
        let port = ports.find(|port| port["id"] == interface["port_id"])?;
        (port["name"] != "" || self.imported(port).is_some()).then_some(port)
    }

    fn is_named(&self, interface: &Value, name: Option<&String>) -> bool {
        let names = self.port(interface).zip(name);
        names.is_some_and(|(port, name)| port["name"] == *name)
    }

    fn imported(&self, port: &Value) -> Option<&Value> {
        self.kept.own[super::import::PORTS_KEY].get(port["id"].as_str()?)
    }

    /// Whether Nova itself created the interface's port. That is the case if the previous template
    /// declared the interface without naming a port. `explicit` holds the IDs of the ports that the
    /// template named.
    fn is_created_by_nova(&self, interface: &Value, explicit: &[Value]) -> bool {
        let declared = self.kept.own["interfaces"].as_array();
        self.kept.previous.is_some()
            && declared.is_some_and(|macs| macs.contains(&interface["mac_addr"]))
            && !explicit.contains(&interface["port_id"])
    }

    /// Returns the `port_extra_properties` that were last applied to `port`, which Anneal created
    /// or imported as part of the server.
    fn extra(&self, port: &Value) -> Value {
        let is_match = |name: &Option<String>| name.as_deref() == port["name"].as_str();
        match (self.names.iter().position(is_match), self.imported(port)) {
            (Some(index), _) => self.entries[index].get(EXTRA).cloned().unwrap_or_default(),
            (None, Some(extra)) => extra.clone(),
            // No record shows which `port_extra_properties` were applied to this port. Assume that
            // the two most important were set: `allowed_address_pairs` and `qos_policy`. The update
            // then clears both, unless the template declares them.
            (None, None) => json!({ "allowed_address_pairs": [], "qos_policy": "" }),
        }
    }
}

/// Applies changes in the `networks` property to the ports that were created for the server. A port
/// that cannot be reused is detached if another entry of `networks` needs its IP or MAC address.
pub(super) async fn update(
    call: &Call<'_>,
    server: &str,
    properties: &Values,
    record: &ObjectRecord,
) -> Result<(), Failure> {
    let selectors = selectors(call, properties).await?;
    let entries: Vec<Values> = selectors.iter().map(|it| it.entry.clone()).collect();
    let names = port_names(call, &entries);
    let old_entries = record.previous.as_ref().map(declared).unwrap_or_default();
    let previous = Previous {
        kept: record,
        implicit: implicit_ports(call, record).await?,
        names: port_names(call, &old_entries),
        entries: old_entries,
    };
    let attached = interfaces(call, server).await?;
    let explicit = explicit_ports(call, &previous.entries, &attached).await?;
    let is_implicit =
        |it: &Value| previous.port(it).is_some() || previous.is_created_by_nova(it, &explicit);

    let mut matching = Matching::new(&selectors, attached);
    // First, find the existing interface for each unchanged entry of `networks`.
    matching.assign(|index, it| match &names[index] {
        Some(name) => previous.is_named(it, Some(name)),
        None if !selectors[index].port.is_null() => true,
        None => previous.port(it).is_none() && previous.entries.contains(&entries[index]),
    });
    // Next, pair each changed entry of `networks` with the port that belonged to the same list
    // position before the update, if that port still fits the entry.
    matching.assign(|index, it| {
        previous.is_named(it, previous.names.get(index).and_then(Option::as_ref))
    });
    matching.assign(|_, it| is_implicit(it));

    for (index, interface) in matching.assigned.iter().enumerate() {
        let (selector, name) = (&selectors[index], names[index].as_ref());
        let Some(interface) = interface.as_ref().filter(|_| selector.port.is_null()) else {
            continue;
        };
        let port = previous.port(interface);
        if previous.is_named(interface, name) || (name.is_none() && port.is_none()) {
            continue;
        }
        let old_extra = port.map(|port| previous.extra(port)).unwrap_or_default();
        let port_id = interface["port_id"].as_str().unwrap_or_default();
        if let Some(port) = call.cloud.read(&PORTS, port_id).await? {
            let mut body = changed_fields(call, &port, selector, &old_extra, properties).await?;
            body.insert("name".to_owned(), name.cloned().unwrap_or_default().into());
            body.insert("description".to_owned(), tag::format_tag(call.ctx).into());
            let body = json!({ "port": body });
            let request =
                ServiceRequest::put(Service::Network, PORTS.object_path(id(&port)?), &body);
            call.send(request).await?;
        }
    }
    let is_blocking =
        |it: &&Value| is_implicit(it) && matching.open().any(|open| open.is_blocked_by(it));
    let blocking: Vec<Value> = matching
        .unassigned
        .iter()
        .filter(is_blocking)
        .cloned()
        .collect();
    detach(call, server, &blocking, &previous.implicit).await
}

/// Returns the IDs of the ports that `entries` specify with `port`. If a name no longer resolves,
/// includes all attached ports, because the name could have referred to any of them.
async fn explicit_ports(
    call: &Call<'_>,
    entries: &[Values],
    attached: &[Value],
) -> Result<Vec<Value>, Failure> {
    let mut explicit = Vec::new();
    for port in entries.iter().filter_map(|entry| entry.get("port")) {
        match crate::object::compare::if_resolved(
            resolve_ids(call, ReferenceKind::Port, port).await,
        )? {
            Some(id) => explicit.push(id),
            None => explicit.extend(attached.iter().map(|it| it["port_id"].clone())),
        }
    }
    Ok(explicit)
}

/// Returns the body of an update that makes `port` match its entry in the server's `networks`
/// property. Settings that were removed from the entry are reset to their defaults.
async fn changed_fields(
    call: &Call<'_>,
    port: &Value,
    selector: &Selector,
    old_extra: &Value,
    properties: &Values,
) -> Result<Values, Failure> {
    const SECURITY: &str = "port_security_enabled";
    let extra = selector.entry.get(EXTRA).and_then(Value::as_object);
    let mut body = port_body(call, &extra.cloned().unwrap_or_default(), None).await?;
    body.remove("mac_address");
    if selector.entry.contains_key("subnet") || selector.entry.contains_key("fixed_ip") {
        body.remove("fixed_ips");
    }
    let network = port["network_id"].as_str().unwrap_or_default();
    let network = call.cloud.read_cached(&NETWORKS, network).await?;
    let is_secured = network.is_none_or(|network| network[SECURITY] != false);
    for (property, field, default) in [
        ("admin_state_up", "admin_state_up", json!(true)),
        ("allowed_address_pairs", "allowed_address_pairs", json!([])),
        ("qos_policy", "qos_policy_id", Value::Null),
        (SECURITY, SECURITY, json!(is_secured)),
    ] {
        if old_extra.get(property).is_some() {
            body.entry(field).or_insert(default);
        }
    }
    // Send only the fields that differ from the port's current values. On a bound port, Neutron
    // rejects some fields even if their value is unchanged.
    body.retain(|field, value| match port.get(field) {
        Some(found) if field == "fixed_ips" => *found != *value,
        Some(found) => !satisfies(field, value, found),
        None => !value.is_null(),
    });
    // Security groups require port security, so set or clear them whenever port security is
    // toggled.
    if let Some(is_enabled) = body.get(SECURITY).and_then(Value::as_bool) {
        let declared = properties.get("security_groups");
        let groups = match declared.filter(|groups| **groups != json!([])) {
            _ if !is_enabled => json!([]),
            Some(groups) => groups.clone(),
            None => json!(["default"]),
        };
        let groups = resolve_ids(call, ReferenceKind::SecurityGroup, &groups).await?;
        body.insert("security_groups".to_owned(), groups);
    }
    Ok(body)
}
