//! The version, resource and extension documents that the fake Neutron serves for API discovery.

use serde_json::{Value, json};

use super::fields::{KINDS, NeutronKind};

pub(super) fn version(url: &str) -> Value {
    json!({
        "id": "v2.0",
        "status": "CURRENT",
        "links": [{ "rel": "self", "href": format!("{url}/network/v2.0/") }],
    })
}

pub(super) fn resources(url: &str) -> Value {
    let resource = |kind: &NeutronKind| {
        let link = json!({ "rel": "self", "href": format!("{url}/network/v2.0/{}", kind.plural) });
        json!({ "name": kind.singular, "collection": kind.list_key(), "links": [link] })
    };
    KINDS.iter().map(resource).collect()
}

/// Returns the API extensions that the fake advertises.
pub(super) fn extensions() -> Value {
    let aliases = [
        "address-scope",
        "agent",
        "allowed-address-pairs",
        "availability_zone",
        "binding",
        "default-subnetpools",
        "dns-integration",
        "ext-gw-mode",
        "external-net",
        "extra_dhcp_opt",
        "extraroute",
        "filter-validation",
        "fip-port-details",
        "floatingip-pools",
        "ip-substring-filtering",
        "multi-provider",
        "net-mtu",
        "net-mtu-writable",
        "network_availability_zone",
        "pagination",
        "port-security",
        "project-id",
        "provider",
        "qos",
        "quotas",
        "rbac-policies",
        "router",
        "router_availability_zone",
        "security-group",
        "security-groups-default-rules",
        "security-groups-normalized-cidr",
        "service-type",
        "sorting",
        "standard-attr-description",
        "standard-attr-revisions",
        "standard-attr-tag",
        "standard-attr-timestamp",
        "stateful-security-group",
        "subnet_allocation",
        "subnet-service-types",
        "tag-creation",
    ];
    let extension = |alias: &&str| json!({ "alias": alias, "name": alias, "description": "", "links": [], "updated": "2016-01-01T00:00:00-00:00" });
    aliases.iter().map(extension).collect()
}
