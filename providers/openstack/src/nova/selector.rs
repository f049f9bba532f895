//! Matches the entries of a server's `networks` with its interfaces, without creating any port.

use anneal_provider_core::{Failure, Values};
use serde_json::Value;

use super::networks::declared;
use crate::cloud::find::ReferenceKind;
use crate::object::Call;
use crate::object::compare::satisfies;
use crate::object::descriptor::resolve_ids;

/// An entry of `networks`, with names resolved to IDs. A null field matches any value.
pub(super) struct Selector {
    pub(super) entry: Values,
    pub(super) port: Value,
    network: Value,
    subnet: Value,
    fixed_ip: Value,
    mac_address: Value,
}

/// Builds a selector for each entry of `networks`, skipping `allocate_network` entries.
pub(super) async fn selectors(
    call: &Call<'_>,
    properties: &Values,
) -> Result<Vec<Selector>, Failure> {
    let mut selectors = Vec::new();
    for entry in declared(properties) {
        if entry.contains_key("allocate_network") {
            continue;
        }
        let get = |key: &str| entry.get(key).cloned().unwrap_or_default();
        let mac_address = get("port_extra_properties")["mac_address"].clone();
        selectors.push(Selector {
            port: resolve_ids(call, ReferenceKind::Port, &get("port")).await?,
            network: resolve_ids(call, ReferenceKind::Network, &get("network")).await?,
            subnet: resolve_ids(call, ReferenceKind::Subnet, &get("subnet")).await?,
            fixed_ip: get("fixed_ip"),
            mac_address: if mac_address == "" {
                Value::Null
            } else {
                mac_address
            },
            entry,
        });
    }
    Ok(selectors)
}

fn has_address(interface: &Value, key: &str, value: &Value) -> bool {
    let mut addresses = interface["fixed_ips"].as_array().into_iter().flatten();
    addresses.any(|address| satisfies(key, value, &address[key]))
}

impl Selector {
    fn is_on_network(&self, interface: &Value) -> bool {
        (self.network.is_null() || interface["net_id"] == self.network)
            && (self.subnet.is_null() || has_address(interface, "subnet_id", &self.subnet))
    }

    fn has_mac_address(&self, interface: &Value) -> bool {
        satisfies("mac_address", &self.mac_address, &interface["mac_addr"])
    }

    /// Returns whether `interface` satisfies this entry.
    pub(super) fn fits(&self, interface: &Value) -> bool {
        if !self.port.is_null() {
            return interface["port_id"] == self.port;
        }
        self.is_on_network(interface)
            && (self.fixed_ip.is_null() || has_address(interface, "ip_address", &self.fixed_ip))
            && (self.mac_address.is_null() || self.has_mac_address(interface))
    }

    /// Whether this entry of `networks` requests a specific port, fixed IP or MAC address. Two
    /// interfaces cannot share any of these.
    pub(super) fn is_exclusive(&self) -> bool {
        !(self.port.is_null() && self.fixed_ip.is_null() && self.mac_address.is_null())
    }

    /// Whether `interface` already uses the port, fixed IP or MAC address that this `networks`
    /// entry requests.
    pub(super) fn is_blocked_by(&self, interface: &Value) -> bool {
        if !self.port.is_null() {
            return interface["port_id"] == self.port;
        }
        self.is_on_network(interface)
            && ((!self.fixed_ip.is_null() && has_address(interface, "ip_address", &self.fixed_ip))
                || (!self.mac_address.is_null() && self.has_mac_address(interface)))
    }
}

/// Pairs `networks` entries with interfaces, over several calls to `assign`.
pub(super) struct Matching<'a> {
    selectors: &'a [Selector],
    /// `assigned[i]` is the interface matched to `selectors[i]`, if any.
    pub(super) assigned: Vec<Option<Value>>,
    /// The interfaces that have not been matched yet.
    pub(super) unassigned: Vec<Value>,
}

impl<'a> Matching<'a> {
    pub(super) fn new(selectors: &'a [Selector], interfaces: Vec<Value>) -> Self {
        Self {
            selectors,
            assigned: vec![None; selectors.len()],
            unassigned: interfaces,
        }
    }

    /// Matches each remaining entry of `networks` to the first free interface that fits the entry
    /// and passes `accepts(entry index, interface)`. More specific entries, such as those with a
    /// fixed IP, are matched first.
    pub(super) fn assign(&mut self, accepts: impl Fn(usize, &Value) -> bool) {
        let mut order: Vec<usize> = (0..self.selectors.len()).collect();
        order.sort_by_key(|index| {
            let selector = &self.selectors[*index];
            (!selector.is_exclusive(), selector.subnet.is_null())
        });
        for index in order {
            let fits = |it: &Value| self.selectors[index].fits(it) && accepts(index, it);
            if self.assigned[index].is_none()
                && let Some(position) = self.unassigned.iter().position(fits)
            {
                self.assigned[index] = Some(self.unassigned.remove(position));
            }
        }
    }

    /// Iterates over `(selector, interface)` pairs, skipping selectors that matched no interface.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&Selector, &Value)> {
        let all = self.selectors.iter().zip(&self.assigned);
        all.filter_map(|(selector, interface)| Some((selector, interface.as_ref()?)))
    }

    /// Iterates over the entries of the server's `networks` property that have not been paired with
    /// an attached interface.
    pub(super) fn open(&self) -> impl Iterator<Item = &Selector> {
        let all = self.selectors.iter().zip(&self.assigned);
        all.filter_map(|(selector, interface)| interface.is_none().then_some(selector))
    }
}
