//! Derives Heat's address attributes, and the value used for drift detection, from a server's
//! addresses.

use std::collections::{BTreeMap, BTreeSet};

use anneal_provider_core::{Failure, Values};
use futures_util::future::{try_join, try_join_all};
use serde_json::Value;

use super::networks::{NETWORKS, SUBNETS};
use crate::object::Call;
use crate::object::descriptor::id;

/// Returns the server's fixed addresses for drift detection. The value changes if the server loses
/// an interface.
pub(super) fn fixed_addresses(server: &Value) -> Value {
    let addresses = server["addresses"].as_object().into_iter().flatten();
    let fixed = addresses.flat_map(|(network, addresses)| {
        let fixed = addresses.as_array().into_iter().flatten();
        let fixed = fixed.filter(|address| address["OS-EXT-IPS:type"] != "floating");
        fixed.map(move |address| {
            format!(
                "{network}: {}",
                address["addr"].as_str().unwrap_or_default()
            )
        })
    });
    let fixed: BTreeSet<String> = fixed.collect();
    fixed.into_iter().collect()
}

/// Adds Heat's `networks`, `addresses` and `first_address` attributes. The two maps are keyed by
/// both network name and network ID.
pub(super) async fn add_attributes(
    call: &Call<'_>,
    server: &Value,
    attributes: &mut Values,
) -> Result<(), Failure> {
    let (mut networks, mut addresses) = (Values::new(), Values::new());
    let by_name = server["addresses"].as_object().cloned().unwrap_or_default();
    for (name, entries) in by_name {
        let entries = entries.as_array().cloned().unwrap_or_default();
        let texts: Vec<Value> = entries
            .iter()
            .map(|address| address["addr"].clone())
            .collect();
        let mut with_ports = Vec::with_capacity(entries.len());
        let mut network_id = None;
        for mut address in entries {
            if let Some(port) = call
                .cloud
                .find_port_by_mac(&address["OS-EXT-IPS-MAC:mac_addr"], id(server)?)
                .await?
            {
                add_port(call, &port, &mut address).await?;
                network_id = port["network_id"]
                    .as_str()
                    .map(str::to_owned)
                    .or(network_id);
            }
            with_ports.push(address);
        }
        for key in [Some(name), network_id].into_iter().flatten() {
            networks.insert(key.clone(), texts.clone().into());
            addresses.insert(key, with_ports.clone().into());
        }
    }
    attributes.insert("networks".to_owned(), networks.into());
    attributes.insert("addresses".to_owned(), addresses.into());
    attributes.insert("first_address".to_owned(), first_address(server));
    Ok(())
}

/// Adds the port ID, network and subnets to an address entry, as Heat does.
async fn add_port(call: &Call<'_>, port: &Value, address: &mut Value) -> Result<(), Failure> {
    let mut reads = Vec::new();
    for fixed in port["fixed_ips"].as_array().into_iter().flatten() {
        let subnet = fixed["subnet_id"].as_str().unwrap_or_default();
        reads.push(call.cloud.read_cached(&SUBNETS, subnet));
    }
    let network = port["network_id"].as_str().unwrap_or_default();
    let network = call.cloud.read_cached(&NETWORKS, network);
    let (subnets, network) = try_join(try_join_all(reads), network).await?;
    address["port"] = port["id"].clone();
    address["subnets"] = subnets.into_iter().flatten().collect();
    address["network"] = network.unwrap_or_default();
    Ok(())
}

/// Returns Heat's `first_address`: the first address on the network whose name sorts last, or an
/// empty string if the server has no address.
fn first_address(server: &Value) -> Value {
    let by_name: BTreeMap<&String, &Value> = server["addresses"]
        .as_object()
        .into_iter()
        .flatten()
        .collect();
    let mut last_first = by_name.into_values().rev();
    let first = last_first.find_map(|entries| entries[0]["addr"].as_str());
    first.unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn first_address_matches_heat() {
        let server = json!({ "addresses": {
            "internal": [{ "addr": "10.0.0.5" }],
            "public": [{ "addr": "192.0.2.5" }, { "addr": "2001:db8::5" }],
            "private": [{ "addr": "10.1.0.5" }],
            "unused": [],
        }});
        assert_eq!(first_address(&server), "192.0.2.5");
        assert_eq!(first_address(&json!({ "addresses": {} })), "");
    }
}
