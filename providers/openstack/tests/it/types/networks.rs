//! What shares, limits and extends networks.

use serde_json::{Value, json};

use super::{NOBODY, life, own, with};
use crate::support::{Cloud, Ground, found};

#[tokio::test]
async fn what_shares_and_limits_networks() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let mut ground = Ground::of(&cloud);
    let (net, _) = ground.network("10.81.0.0/24").await;
    let scope = life(
        "OS::Neutron::AddressScope",
        json!({ "name": own(&cloud, "scope"), "shared": false }),
        json!({ "name": own(&cloud, "scope-2") }),
        json!({ "name": own(&cloud, "scope-2"), "ip_version": 4 }),
        json!({ "ip_version": 6 }),
    );
    let scoped = scope.lived(&cloud).await;
    life(
        "OS::Neutron::SubnetPool",
        json!({ "prefixes": ["10.82.0.0/16"], "address_scope": scoped.physical_id, "tags": ["a"] }),
        json!({ "default_prefixlen": 25, "tags": ["b"] }),
        json!({ "default_prefixlen": 25, "address_scope_id": scoped.physical_id, "tags": ["b"] }),
        json!({ "shared": true }),
    )
    .live(&cloud)
    .await;
    scope.end(&cloud, &scoped).await;

    life(
        "OS::Neutron::RBACPolicy",
        json!({ "object_type": "network", "object_id": net, "action": "access_as_shared", "target_tenant": NOBODY }),
        json!({ "target_tenant": "*" }),
        json!({ "target_tenant": "*", "object_id": net }),
        json!({ "action": "access_as_external" }),
    )
    .live(&cloud)
    .await;
    let quota = life(
        "OS::Neutron::Quota",
        json!({ "project": "demo", "network": 70_000, "port": 70_001 }),
        json!({ "network": 70_002 }),
        json!({ "network": 70_002, "port": 70_001 }),
        json!({ "project": "admin" }),
    );
    let made = quota.lived(&cloud).await;
    cloud.delete(quota.type_name, quota.type_name, &made).await;
    ground.clear().await;
}

#[tokio::test]
async fn qos_policies_and_their_rules() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let policy = life(
        "OS::Neutron::QoSPolicy",
        json!({ "description": "slow" }),
        json!({ "description": "slower", "name": "slow" }),
        json!({ "name": "slow" }),
        json!({ "tenant_id": "someone" }),
    );
    let made = policy.lived(&cloud).await;
    let of = |rule: Value| with(&rule, &json!({ "policy": made.physical_id }));
    let other = || json!({ "policy": NOBODY });
    for rule in [
        life(
            "OS::Neutron::QoSBandwidthLimitRule",
            of(json!({ "max_kbps": 1_000 })),
            json!({ "max_burst_kbps": 10 }),
            json!({ "max_kbps": 1_000, "max_burst_kbps": 10, "direction": "egress" }),
            other(),
        ),
        life(
            "OS::Neutron::QoSDscpMarkingRule",
            of(json!({ "dscp_mark": 16 })),
            json!({ "dscp_mark": 18 }),
            json!({ "dscp_mark": 18 }),
            other(),
        ),
        life(
            "OS::Neutron::QoSMinimumBandwidthRule",
            of(json!({ "min_kbps": 1_000 })),
            json!({ "min_kbps": 2_000 }),
            json!({ "min_kbps": 2_000 }),
            other(),
        ),
        life(
            "OS::Neutron::QoSMinimumPacketRateRule",
            of(json!({ "min_kpps": 1_000 })),
            json!({ "min_kpps": 2_000 }),
            json!({ "min_kpps": 2_000 }),
            other(),
        ),
    ] {
        rule.live(&cloud).await;
    }
    policy.end(&cloud, &made).await;
}

#[tokio::test]
async fn trunks_and_forwarded_ports() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let mut ground = Ground::of(&cloud);
    let (net, subnet) = ground.network("10.83.0.0/24").await;
    let on_net = || json!({ "network": net });
    let one = ground.add("one", "OS::Neutron::Port", on_net()).await;
    let two = ground.add("two", "OS::Neutron::Port", on_net()).await;
    let three = ground.add("three", "OS::Neutron::Port", on_net()).await;
    let sub_port = |port: &str, id: u32| json!({ "port": port, "segmentation_type": "vlan", "segmentation_id": id });
    let shown = |port: &str, id: u32| json!({ "port_id": port, "segmentation_type": "vlan", "segmentation_id": id });
    life(
        "OS::Neutron::Trunk",
        json!({ "port": one, "sub_ports": [sub_port(&two, 7)] }),
        json!({ "sub_ports": [sub_port(&three, 7)], "description": "for one" }),
        json!({ "sub_ports": [shown(&three, 7)] }),
        json!({}),
    )
    .live(&cloud)
    .await;

    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = ground.add("router", "OS::Neutron::Router", out).await;
    let joined = json!({ "router": router, "subnet": subnet });
    ground
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    let address = json!({ "floating_network": "public" });
    let address = ground
        .add("address", "OS::Neutron::FloatingIP", address)
        .await;
    let port = &ground.made.iter().find(|(name, ..)| *name == "one");
    let inside = port.expect("it was made").2.attributes["fixed_ips"][0]["ip_address"].clone();
    life(
        "OS::Neutron::FloatingIPPortForward",
        json!({
            "floating_ip": address, "internal_port": one, "internal_ip_address": inside, "protocol": "tcp",
            "external_port": 80, "internal_port_number": 8080,
        }),
        json!({ "external_port": 81 }),
        json!({ "external_port": 81, "internal_port": 8080, "internal_port_id": one }),
        json!({ "floating_ip": NOBODY }),
    )
    .live(&cloud)
    .await;

    ground.clear().await;
}

#[tokio::test]
async fn routes_of_a_router() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (_, subnet) = ground.network("10.83.0.0/24").await;
    let router = ground.add("router", "OS::Neutron::Router", json!({})).await;
    let joined = json!({ "router": router, "subnet": subnet });
    ground
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    life(
        "OS::Neutron::ExtraRoute",
        json!({ "router_id": router, "destination": "10.84.0.0/24", "nexthop": "10.83.0.99" }),
        json!({}),
        json!({}),
        json!({ "nexthop": "10.83.0.98" }),
    )
    .live(&cloud)
    .await;
    let via = |destination: &str| json!({ "destination": destination, "nexthop": "10.83.0.99" });
    let routes = life(
        "OS::Neutron::ExtraRouteSet",
        json!({ "router": router, "routes": [via("10.84.0.0/24"), via("10.85.0.0/24")] }),
        json!({ "routes": [via("10.85.0.0/24"), via("10.86.0.0/24")] }),
        json!({ "joined": { "10.85.0.0/24 via 10.83.0.99": true, "10.86.0.0/24 via 10.83.0.99": true } }),
        json!({ "router": NOBODY }),
    );
    let made = routes.lived(&cloud).await;
    cloud
        .delete(routes.type_name, routes.type_name, &made)
        .await;
    let left = found(cloud.read(routes.type_name, routes.type_name, &made).await);
    assert_eq!(left.made.attributes["show"]["joined"], json!({}));
    ground.clear().await;
}

#[tokio::test]
async fn segments_of_a_network() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let mut ground = Ground::of(&cloud);
    let wide = json!({ "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": "3001" });
    let wide = ground.add("wide", "OS::Neutron::ProviderNet", wide).await;
    life(
        "OS::Neutron::Segment",
        json!({ "network": wide, "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": 3002 }),
        json!({ "name": "second" }),
        json!({ "name": "second", "segmentation_id": 3002 }),
        json!({ "segmentation_id": 3003 }),
    )
    .live(&cloud)
    .await;
    ground.clear().await;
}
