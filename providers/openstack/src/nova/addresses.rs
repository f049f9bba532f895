//! Where a server can be reached: as what is watched of it, and as Heat's attributes.

use std::collections::{BTreeMap, BTreeSet};

use anneal_provider::{Failure, Values};
use serde_json::Value;

use super::networks::{NETWORKS, SUBNETS};
use crate::object::Call;
use crate::object::row::id;

/// Where the server can be reached, as it shows in the server: one that lost an interface differs.
pub(super) fn seen(server: &Value) -> Value {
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

/// Adds `networks`, `addresses` and `first_address` as Heat has them: by the name and by the id of each network.
pub(super) async fn tell(
    call: &Call<'_>,
    server: &Value,
    told: &mut Values,
) -> Result<(), Failure> {
    let (mut networks, mut addresses) = (Values::new(), Values::new());
    let by_name = server["addresses"].as_object().cloned().unwrap_or_default();
    for (name, own) in by_name {
        let own = own.as_array().cloned().unwrap_or_default();
        let texts: Vec<Value> = own.iter().map(|address| address["addr"].clone()).collect();
        let mut with_ports = Vec::with_capacity(own.len());
        let mut network_id = None;
        for mut address in own {
            if let Some(port) = call
                .cloud
                .port_at(&address["OS-EXT-IPS-MAC:mac_addr"], id(server)?)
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
    told.insert("networks".to_owned(), networks.into());
    told.insert("addresses".to_owned(), addresses.into());
    told.insert("first_address".to_owned(), first_address(server));
    Ok(())
}

/// What Heat adds to an address: its port, with the network and the subnets that this is on.
async fn add_port(call: &Call<'_>, port: &Value, address: &mut Value) -> Result<(), Failure> {
    let mut subnets = Vec::new();
    for fixed in port["fixed_ips"].as_array().into_iter().flatten() {
        let subnet = fixed["subnet_id"].as_str().unwrap_or_default();
        subnets.extend(call.cloud.recall(&SUBNETS, subnet).await?);
    }
    let network = port["network_id"].as_str().unwrap_or_default();
    let network = call.cloud.recall(&NETWORKS, network).await?;
    address["port"] = port["id"].clone();
    address["subnets"] = subnets.into();
    address["network"] = network.unwrap_or_default();
    Ok(())
}

/// What Heat takes for the first: that on the last network by name. An empty text if there is none.
fn first_address(server: &Value) -> Value {
    let by_name: BTreeMap<&String, &Value> = server["addresses"]
        .as_object()
        .into_iter()
        .flatten()
        .collect();
    let mut last_first = by_name.into_values().rev();
    let first = last_first.find_map(|own| own[0]["addr"].as_str());
    first.unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_address_is_the_one_that_heat_tells() {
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
