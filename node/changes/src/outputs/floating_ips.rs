//! Adds floating IPs to the addresses of OpenStack servers in a stack's outputs.
//!
//! A server's attributes are stored before a floating IP is associated with the server. Heat reads
//! the addresses again for each output. Anneal takes them from the stack's floating IP resources.

use anneal_definition::{KnownValue, Lookup};
use anneal_statemachine::{
    StateMachine,
    id::{ResourceId, Text},
};
use serde_json::Value;

use crate::submission::values::{StackValues, present_instance};

pub(crate) const SERVER: &str = "OS::Nova::Server";
const PORT: &str = "OS::Neutron::Port";
/// The types whose attribute `show` is a floating IP.
pub(crate) const FLOATING_IP_TYPES: [&str; 3] = [
    "OS::Neutron::FloatingIP",
    "OS::Neutron::FloatingIPAssociation",
    "OS::Nova::FloatingIPAssociation",
];
/// The attributes of a server that list its addresses.
pub(crate) const ADDRESS_ATTRIBUTES: [&str; 2] = ["networks", "addresses"];

/// A stack's values, in which servers also list their floating IPs.
pub struct WithFloatingIps<'a>(pub StackValues<'a>);

impl WithFloatingIps<'_> {
    /// Names the floating IP resources that refer to `server` or to one of its ports.
    fn floating_ips(&self, state: &StateMachine, server: &str) -> Vec<Text> {
        let stack = self.0.stack;
        let name_if = |id: ResourceId, types: &[&str]| {
            let name = state.resource_brief(id)?.name;
            let (_, type_name) = present_instance(state, stack, name)?;
            types.contains(&&*type_name).then(|| name.clone())
        };
        let server = state.resource_named(stack, server);
        let Some(server) = server.filter(|id| name_if(*id, &[SERVER]).is_some()) else {
            return Vec::new();
        };
        let ports = state.requires(server).iter().copied();
        let ends = ports.filter(|id| name_if(*id, &[PORT]).is_some());
        (ends.chain([server]).flat_map(|id| state.required_by(id)))
            .filter_map(|id| name_if(id, &FLOATING_IP_TYPES))
            .collect()
    }
}

impl Lookup for WithFloatingIps<'_> {
    fn stack_id(&self) -> Option<String> {
        self.0.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.0.reference_id(resource)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let mut known = self.0.attribute(resource, attribute)?;
        if ADDRESS_ATTRIBUTES.contains(&attribute) {
            let names = (self.0.replica).read(|state| self.floating_ips(state, resource));
            for floating in names
                .iter()
                .filter_map(|name| self.0.attribute(name, "show"))
            {
                known.sensitive |=
                    add_address(&mut known.value, &floating.value) && floating.sensitive;
            }
        }
        Some(known)
    }
}

/// Appends a floating IP to each network that has its fixed address. An entry is either an address,
/// or an object with the key `addr`. Returns whether anything was added.
fn add_address(networks: &mut Value, floating: &Value) -> bool {
    let (fixed, address) = (
        &floating["fixed_ip_address"],
        &floating["floating_ip_address"],
    );
    let has = |entry: &Value, address: &Value| entry.get("addr").unwrap_or(entry) == address;
    let lists = networks.as_object_mut().into_iter().flatten();
    let mut is_added = false;
    for entries in lists.filter_map(|(_, entries)| entries.as_array_mut()) {
        let Some(mut entry) = entries.iter().find(|entry| has(entry, fixed)).cloned() else {
            continue;
        };
        if entries.iter().any(|entry| has(entry, address)) {
            continue;
        }
        if entry.is_object() {
            (entry["addr"], entry["OS-EXT-IPS:type"]) = (address.clone(), "floating".into());
        } else {
            entry = address.clone();
        }
        entries.push(entry);
        is_added = true;
    }
    is_added
}
