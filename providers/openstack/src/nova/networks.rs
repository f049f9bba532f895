//! Converts a server's `networks` property, in every form that Heat accepts, and creates implicit
//! ports.
//!
//! Ports that Nova creates are deleted with their server. For an entry with `subnet` or
//! `port_extra_properties`, the provider creates an *implicit port* instead, tags it with the
//! server's ownership tag, and deletes it after the server.

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, Values, physical_name};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::SERVERS;
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::neutron::port_body;
use crate::object::Call;
use crate::object::descriptor::{id, resolve_ids};
use crate::object::tag;
use crate::object::tag::TagLocation;

pub(super) const NETWORKS: Collection = Collection::network("networks", "network", "networks");
pub(super) const PORTS: Collection = Collection::network("ports", "port", "ports");
pub(super) const SUBNETS: Collection = Collection::network("subnets", "subnet", "subnets");

/// First Nova microversion in which `networks` is required and accepts `auto` or `none`.
const NETWORKS_REQUIRED_VERSION: &str = "2.37";
/// Nova microversion that reintroduced interface tags.
const INTERFACE_TAG_VERSION: &str = "2.42";

/// The outcome of adding networks to a server's create request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NetworkSetup {
    pub(super) version: Option<&'static str>,
    /// Whether the create request uses ports that Anneal created for this server. Those ports must
    /// be deleted if Nova rejects the request.
    pub(super) has_implicit_ports: bool,
}

/// Returns the entries of `networks`, without keys whose value is an empty string.
pub(super) fn declared(properties: &Values) -> Vec<Values> {
    let networks = properties.get("networks").and_then(Value::as_array);
    let networks = networks.into_iter().flatten();
    let given = |network: &Value| {
        let mut network = network.as_object()?.clone();
        // Templates use an empty string for an unset parameter.
        network.retain(|_, value| *value != "");
        Some(network)
    };
    networks.filter_map(given).collect()
}

/// Returns whether Anneal must create the port for this entry of a server's `networks`, instead of
/// leaving that to Nova. Such a port is called an implicit port.
pub(super) fn needs_implicit_port(network: &Values) -> bool {
    !network.contains_key("port")
        && (network.contains_key("subnet") || network.contains_key("port_extra_properties"))
}

/// Returns whether any entry of the server's `networks` needs a port that Anneal creates itself,
/// instead of leaving that to Nova.
pub(super) fn has_implicit_ports(properties: &Values) -> bool {
    declared(properties).iter().any(needs_implicit_port)
}

/// Returns the floating IPs that the entries of `networks` specify.
pub(super) fn floating_ips(properties: &Values) -> Vec<String> {
    let address = |network: &Values| Some(network.get("floating_ip")?.as_str()?.to_owned());
    declared(properties).iter().filter_map(address).collect()
}

/// Validates the entries of `networks`.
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
            "`allocate_network` cannot be combined with other entries in `networks`"
        } else if !["allocate_network", "network", "port", "subnet", "uuid"]
            .iter()
            .any(|name| is_given(name))
        {
            "one of `network`, `port`, `subnet` or `allocate_network` is required"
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

/// Adds networks and security groups to a server's create request, creating implicit ports as
/// needed. `version` is the minimum microversion that the block device mappings require.
pub(super) async fn add_networks(
    call: &Call<'_>,
    properties: &Values,
    body: &mut Values,
    version: Option<&'static str>,
) -> Result<NetworkSetup, Failure> {
    let networks = declared(properties);
    let mut put = NetworkSetup {
        version,
        has_implicit_ports: false,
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
    if let Some(allocation) = networks
        .first()
        .and_then(|network| network.get("allocate_network"))
    {
        body.insert("networks".to_owned(), allocation.clone());
        put.version = put.version.max(Some(NETWORKS_REQUIRED_VERSION));
        return Ok(put);
    }
    if networks.is_empty() {
        if put.version >= Some(NETWORKS_REQUIRED_VERSION) {
            body.insert("networks".to_owned(), "auto".into());
        }
        return Ok(put);
    }
    let ports = if networks.iter().any(needs_implicit_port) {
        tagged_ports(call).await?
    } else {
        Vec::new()
    };
    let mut interfaces = Vec::with_capacity(networks.len());
    for (index, network) in networks.iter().enumerate() {
        let alike = networks[..index].iter().filter(|other| *other == network);
        let index = alike.count();
        let mut interface = if needs_implicit_port(network) {
            put.has_implicit_ports = true;
            json!({ "port": ensure_implicit_port(call, properties, network, index, &ports).await? })
        } else if let Some(port) = network.get("port") {
            json!({ "port": resolve_ids(call, ReferenceKind::Port, port).await? })
        } else {
            let reference = network.get("network").cloned().unwrap_or_default();
            let mut interface =
                json!({ "uuid": resolve_ids(call, ReferenceKind::Network, &reference).await? });
            if let Some(address) = network.get("fixed_ip") {
                interface["fixed_ip"] = address.clone();
            }
            interface
        };
        if let Some(tag) = network.get("tag") {
            interface["tag"] = tag.clone();
            put.version = put.version.max(Some(INTERFACE_TAG_VERSION));
        }
        interfaces.push(interface);
    }
    body.insert("networks".to_owned(), interfaces.into());
    Ok(put)
}

/// Lists the ports that carry this server's ownership tag.
pub(super) async fn tagged_ports(call: &Call<'_>) -> Result<Vec<Value>, Failure> {
    let description = url_encode(&tag::format_tag(call.ctx));
    call.cloud
        .list(&PORTS, &format!("description={description}"))
        .await
}

/// A port that Anneal creates for a server is named after a digest of its `networks` entry. This
/// many hex digits of the digest are used.
const DIGEST_HEX_DIGITS: usize = 12;

/// Returns the name of the port that Anneal creates for `network`, an entry of a server's
/// `networks`.
///
/// The name contains a digest of the entry instead of its position, so reordering the list does not
/// change the name. `nth` distinguishes identical entries.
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
        &digest[..DIGEST_HEX_DIGITS]
    )
}

/// Creates the port for `network`, an entry of a server's `networks`, and returns the port's ID.
/// Reuses a port from `existing` if an earlier attempt has already created it.
async fn ensure_implicit_port(
    call: &Call<'_>,
    properties: &Values,
    network: &Values,
    index: usize,
    existing: &[Value],
) -> Result<String, Failure> {
    let name = port_name(call, network, index);
    if let Some(port) = existing.iter().find(|port| port["name"] == name) {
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
            resolve_ids(call, ReferenceKind::Subnet, subnet).await?,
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
        (Some(reference), _) => resolve_ids(call, ReferenceKind::Network, reference).await?,
        (None, Some(subnet)) => {
            let subnet = call.cloud.read_cached(&SUBNETS, &subnet).await?;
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
            resolve_ids(call, ReferenceKind::SecurityGroup, groups).await?,
        );
    }
    body.insert("network_id".to_owned(), network_id);
    body.insert("name".to_owned(), name.into());
    TagLocation::Description.add_to(call.ctx, &mut body);
    let body = json!({ "port": body });
    let port = call
        .send(ServiceRequest::post(Service::Network, "ports", &body))
        .await?;
    // Cache the port, which is needed again to build the server's `addresses` attribute.
    call.cloud.cache_object(&PORTS, &port["port"]);
    id(&port["port"]).map(str::to_owned)
}

/// Deletes the ports that Anneal created for a server, after Nova has rejected the request to
/// create that server.
pub(super) async fn abandon(call: &Call<'_>, setup: NetworkSetup) {
    if setup.has_implicit_ports
        && let Err(failure) = delete_ports(call).await
    {
        // Only log the error. The ports are not leaked, because the next create attempt or probe
        // finds them by their ownership tag.
        tracing::warn!(%failure, "failed to clean up ports after a failed server create");
    }
}

/// Returns whether the port of a deleted server has since been attached to another device. A
/// non-empty `device_id` is not proof, because Nova may take a while to clear the deleted server's
/// ID.
async fn is_reused(call: &Call<'_>, port: &Value) -> Result<bool, Failure> {
    let Some(device) = port["device_id"].as_str().filter(|it| !it.is_empty()) else {
        return Ok(false);
    };
    let owner = port["device_owner"].as_str().unwrap_or_default();
    if !owner.is_empty() && !owner.starts_with("compute:") {
        return Ok(true);
    }
    let server = call.cloud.read(&SERVERS, device).await?;
    Ok(server.is_some_and(|server| !TagLocation::Metadata.is_on(call.ctx, &server)))
}

/// Deletes the ports that were created for this server, except those that another device uses.
pub(super) async fn delete_ports(call: &Call<'_>) -> Result<(), Failure> {
    for port in tagged_ports(call).await? {
        if is_reused(call, &port).await? {
            continue;
        }
        let request = ServiceRequest::delete(Service::Network, PORTS.object_path(id(&port)?));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(json: Value) -> Values {
        json.as_object()
            .cloned()
            .expect("the literal is a JSON object")
    }

    #[test]
    fn entries_need_a_network_and_allocate_network_is_exclusive() {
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
