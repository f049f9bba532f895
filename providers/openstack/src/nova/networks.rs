//! A server's networks, in all forms that Heat takes, and the ports that are made for them.
//!
//! A port that Nova makes goes with its server. One that has a subnet or properties of its own is made here, carries the server's mark,
//! and is deleted once the server is gone.

use anneal_provider::{Diagnostic, Failure, PropertyPath, Values, physical_name};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::SERVERS;
use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::neutron::port_body;
use crate::object::Call;
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{id, ids};

pub(super) const NETWORKS: Collection = Collection::network("networks", "network", "networks");
pub(super) const PORTS: Collection = Collection::network("ports", "port", "ports");
pub(super) const SUBNETS: Collection = Collection::network("subnets", "subnet", "subnets");

/// Since this version networks have to be told, if only by the word `auto`.
const TOLD: &str = "2.37";
/// Interfaces have tags in this version, as they did in a few earlier ones.
const TAGGED: &str = "2.42";

/// What was put into a server's body.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Put {
    pub(super) version: Option<&'static str>,
    /// Ports were made for it.
    pub(super) ports: bool,
}

/// The networks as they are declared, without what is empty.
pub(super) fn declared(properties: &Values) -> Vec<Values> {
    let networks = properties.get("networks").and_then(Value::as_array);
    let networks = networks.into_iter().flatten();
    let given = |network: &Value| {
        let mut network = network.as_object()?.clone();
        // An empty text is how a parameter says that nothing is meant.
        network.retain(|_, value| *value != "");
        Some(network)
    };
    networks.filter_map(given).collect()
}

/// Whether a network's port is to be made here.
pub(super) fn has_own_port(network: &Values) -> bool {
    !network.contains_key("port")
        && (network.contains_key("subnet") || network.contains_key("port_extra_properties"))
}

/// Whether ports are made for a server with these properties.
pub(super) fn makes_ports(properties: &Values) -> bool {
    declared(properties).iter().any(has_own_port)
}

/// The floating IPs that are declared within its networks.
pub(super) fn floating_ips(properties: &Values) -> Vec<String> {
    let address = |network: &Values| Some(network.get("floating_ip")?.as_str()?.to_owned());
    declared(properties).iter().filter_map(address).collect()
}

/// What is wrong with the networks.
pub(super) fn check(properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
    let networks = properties.get("networks").and_then(Value::as_array);
    let networks: Vec<&Value> = networks.into_iter().flatten().collect();
    let mut found = Vec::new();
    for (index, network) in networks.iter().enumerate() {
        let path = PropertyPath::property("networks").index(index);
        let is_given = |name: &str| {
            let within = path.name(name);
            !network[name].is_null()
                || unknown
                    .iter()
                    .any(|unknown| unknown.covers(&within) || within.covers(unknown))
        };
        let message = if is_given("allocate_network") && networks.len() > 1 {
            "`allocate_network` is about all networks of a server, and stands alone"
        } else if !["allocate_network", "network", "port", "subnet", "uuid"]
            .iter()
            .any(|name| is_given(name))
        {
            "it needs one of `network`, `port`, `subnet`, `allocate_network`"
        } else {
            continue;
        };
        found.push(Diagnostic {
            path,
            message: message.to_owned(),
        });
    }
    found
}

/// Puts networks and security groups into a server's body; the disks ask for `version` at least.
pub(super) async fn put(
    call: &Call<'_>,
    properties: &Values,
    body: &mut Values,
    version: Option<&'static str>,
) -> Result<Put, Failure> {
    let networks = declared(properties);
    let mut put = Put {
        version,
        ports: false,
    };
    let groups = properties.get("security_groups").and_then(Value::as_array);
    let groups: Vec<Value> = groups
        .into_iter()
        .flatten()
        .map(|group| json!({ "name": group }))
        .collect();
    if !groups.is_empty() {
        body.insert("security_groups".to_owned(), groups.into());
    }
    if let Some(word) = networks
        .first()
        .and_then(|network| network.get("allocate_network"))
    {
        body.insert("networks".to_owned(), word.clone());
        put.version = put.version.max(Some(TOLD));
        return Ok(put);
    }
    if networks.is_empty() {
        if put.version >= Some(TOLD) {
            body.insert("networks".to_owned(), "auto".into());
        }
        return Ok(put);
    }
    let ports = if networks.iter().any(has_own_port) {
        own_ports(call).await?
    } else {
        Vec::new()
    };
    let mut told = Vec::with_capacity(networks.len());
    for (index, network) in networks.iter().enumerate() {
        let alike = networks[..index].iter().filter(|other| *other == network);
        let index = alike.count();
        let mut interface = if has_own_port(network) {
            put.ports = true;
            json!({ "port": own_port(call, properties, network, index, &ports).await? })
        } else if let Some(port) = network.get("port") {
            json!({ "port": ids(call, Named::Port, port).await? })
        } else {
            let called = network.get("network").cloned().unwrap_or_default();
            let mut interface = json!({ "uuid": ids(call, Named::Network, &called).await? });
            if let Some(address) = network.get("fixed_ip") {
                interface["fixed_ip"] = address.clone();
            }
            interface
        };
        if let Some(tag) = network.get("tag") {
            interface["tag"] = tag.clone();
            put.version = put.version.max(Some(TAGGED));
        }
        told.push(interface);
    }
    body.insert("networks".to_owned(), told.into());
    Ok(put)
}

/// Ports that were made for this server.
pub(super) async fn own_ports(call: &Call<'_>) -> Result<Vec<Value>, Failure> {
    let description = in_query(&mark::text(call.ctx));
    call.cloud
        .page(&PORTS, &format!("description={description}"))
        .await
}

/// How many letters of a digest tell one network entry from another.
const DIGEST_LETTERS: usize = 12;

/// The name of the port for the nth entry of a kind: the same as long as that entry says the same, wherever it stands.
pub(super) fn port_name(call: &Call<'_>, network: &Values, nth: usize) -> String {
    let mut entry: Vec<String> = network
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), "floating_ip" | "tag"))
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    entry.sort();
    let digest = Sha256::digest(entry.join("\n"));
    let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    format!(
        "{}-port-{}-{nth}",
        physical_name(call.ctx),
        &digest[..DIGEST_LETTERS]
    )
}

/// The id of the port for a network; one that an earlier attempt has made is used again.
async fn own_port(
    call: &Call<'_>,
    properties: &Values,
    network: &Values,
    index: usize,
    there: &[Value],
) -> Result<String, Failure> {
    let name = port_name(call, network, index);
    if let Some(port) = there.iter().find(|port| port["name"] == name) {
        return id(port).map(str::to_owned);
    }
    let extra = network
        .get("port_extra_properties")
        .and_then(Value::as_object);
    let mut body = port_body(call, &extra.cloned().unwrap_or_default(), None).await?;
    let mut address = Values::new();
    if let Some(subnet) = network.get("subnet") {
        address.insert(
            "subnet_id".to_owned(),
            ids(call, Named::Subnet, subnet).await?,
        );
    }
    if let Some(fixed) = network.get("fixed_ip") {
        address.insert("ip_address".to_owned(), fixed.clone());
    }
    let of_subnet = address
        .get("subnet_id")
        .and_then(Value::as_str)
        .map(str::to_owned);
    let network_id = match (network.get("network"), of_subnet) {
        (Some(called), _) => ids(call, Named::Network, called).await?,
        (None, Some(subnet)) => {
            let subnet = call.cloud.recall(&SUBNETS, &subnet).await?;
            subnet
                .map(|subnet| subnet["network_id"].clone())
                .unwrap_or_default()
        }
        (None, None) => Value::Null,
    };
    if !address.is_empty() {
        body.insert("fixed_ips".to_owned(), json!([address]));
    }
    if let Some(groups) = properties
        .get("security_groups")
        .filter(|groups| **groups != json!([]))
    {
        body.insert(
            "security_groups".to_owned(),
            ids(call, Named::SecurityGroup, groups).await?,
        );
    }
    body.insert("network_id".to_owned(), network_id);
    body.insert("name".to_owned(), name.into());
    Mark::Description.put(call.ctx, &mut body);
    let body = json!({ "port": body });
    let port = call
        .done(Ask::post(Service::Network, "ports", &body))
        .await?;
    id(&port["port"]).map(str::to_owned)
}

/// The server was not made: neither are its ports.
pub(super) async fn abandon(call: &Call<'_>, put: Put) {
    if put.ports
        && let Err(failure) = delete_ports(call).await
    {
        // They are found again by the next attempt, or by the look that ends this one.
        tracing::warn!(%failure, "ports of a server that was not made are left for now");
    }
}

/// Whether a port of a deleted server now serves another device. Nova may unbind a port only after
/// its server has disappeared.
async fn is_reused(call: &Call<'_>, port: &Value) -> Result<bool, Failure> {
    let Some(device) = port["device_id"].as_str().filter(|it| !it.is_empty()) else {
        return Ok(false);
    };
    let owner = port["device_owner"].as_str().unwrap_or_default();
    if !owner.is_empty() && !owner.starts_with("compute:") {
        return Ok(true);
    }
    let server = call.cloud.look(&SERVERS, device).await?;
    Ok(server.is_some_and(|server| !Mark::Metadata.is_on(call.ctx, &server)))
}

/// Deletes the ports that were created for this server, except those that another device uses.
pub(super) async fn delete_ports(call: &Call<'_>) -> Result<(), Failure> {
    for port in own_ports(call).await? {
        if is_reused(call, &port).await? {
            continue;
        }
        let ask = Ask::delete(Service::Network, PORTS.of(id(&port)?));
        call.cloud.ask(call.ctx, ask).await?.found()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(json: Value) -> Values {
        json.as_object().cloned().expect("a map")
    }

    #[test]
    fn a_network_is_told_in_one_way_and_all_of_them_in_one_word() {
        let of = |networks: Value| check(&values(json!({ "networks": networks })), &[]).len();
        assert_eq!(
            of(json!([{"network": "a"}, {"port": "p"}, {"subnet": "s"}])),
            0
        );
        assert_eq!(of(json!([{"allocate_network": "auto"}])), 0);
        assert_eq!(
            of(json!([{"allocate_network": "auto"}, {"network": "a"}])),
            1
        );
        assert_eq!(of(json!([{"fixed_ip": "10.0.0.1"}])), 1);
        let unknown = [PropertyPath::property("networks").index(0).name("port")];
        assert!(check(&values(json!({ "networks": [{"port": null}] })), &unknown).is_empty());
    }
}
