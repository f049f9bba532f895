//! Lifecycle tests of the less common Neutron resource types.

use serde_json::{Value, json};

use super::{UNKNOWN_ID, lifecycle, unique_name, with};
use crate::support::{Cloud, Fixtures, found};

#[tokio::test]
async fn address_scope_subnet_pool_rbac_and_quota_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, _) = fixtures.network("10.81.0.0/24").await;
    let scope = lifecycle(
        "OS::Neutron::AddressScope",
        json!({ "name": unique_name(&cloud, "scope"), "shared": false }),
        json!({ "name": unique_name(&cloud, "scope-2") }),
        json!({ "name": unique_name(&cloud, "scope-2"), "ip_version": 4 }),
        json!({ "ip_version": 6 }),
    );
    let scoped = scope.create_and_update(&cloud).await;
    lifecycle(
        "OS::Neutron::SubnetPool",
        json!({ "prefixes": ["10.82.0.0/16"], "address_scope": scoped.physical_id, "tags": ["a"] }),
        json!({ "default_prefixlen": 25, "tags": ["b"] }),
        json!({ "default_prefixlen": 25, "address_scope_id": scoped.physical_id, "tags": ["b"] }),
        json!({ "shared": true }),
    )
    .run(&cloud)
    .await;
    scope.delete(&cloud, &scoped).await;

    lifecycle(
        "OS::Neutron::RBACPolicy",
        json!({ "object_type": "network", "object_id": net, "action": "access_as_shared", "target_tenant": UNKNOWN_ID }),
        json!({ "target_tenant": "*" }),
        json!({ "target_tenant": "*", "object_id": net }),
        json!({ "action": "access_as_external" }),
    )
    .run(&cloud)
    .await;
    let quota = lifecycle(
        "OS::Neutron::Quota",
        json!({ "project": "demo", "network": 70_000, "port": 70_001 }),
        json!({ "network": 70_002 }),
        json!({ "network": 70_002, "port": 70_001 }),
        json!({ "project": "admin" }),
    );
    let object = quota.create_and_update(&cloud).await;
    cloud
        .delete(quota.type_name, quota.type_name, &object)
        .await;
    fixtures.clear().await;
}

#[tokio::test]
async fn qos_policy_and_rules_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let policy = lifecycle(
        "OS::Neutron::QoSPolicy",
        json!({ "description": "slow" }),
        json!({ "description": "slower", "name": "slow" }),
        json!({ "name": "slow" }),
        json!({ "tenant_id": "someone" }),
    );
    let object = policy.create_and_update(&cloud).await;
    let of = |rule: Value| with(&rule, &json!({ "policy": object.physical_id }));
    let other = || json!({ "policy": UNKNOWN_ID });
    for rule in [
        lifecycle(
            "OS::Neutron::QoSBandwidthLimitRule",
            of(json!({ "max_kbps": 1_000 })),
            json!({ "max_burst_kbps": 10 }),
            json!({ "max_kbps": 1_000, "max_burst_kbps": 10, "direction": "egress" }),
            other(),
        ),
        lifecycle(
            "OS::Neutron::QoSDscpMarkingRule",
            of(json!({ "dscp_mark": 16 })),
            json!({ "dscp_mark": 18 }),
            json!({ "dscp_mark": 18 }),
            other(),
        ),
        lifecycle(
            "OS::Neutron::QoSMinimumBandwidthRule",
            of(json!({ "min_kbps": 1_000 })),
            json!({ "min_kbps": 2_000 }),
            json!({ "min_kbps": 2_000 }),
            other(),
        ),
        lifecycle(
            "OS::Neutron::QoSMinimumPacketRateRule",
            of(json!({ "min_kpps": 1_000 })),
            json!({ "min_kpps": 2_000 }),
            json!({ "min_kpps": 2_000 }),
            other(),
        ),
    ] {
        rule.run(&cloud).await;
    }
    policy.delete(&cloud, &object).await;
}

#[tokio::test]
async fn trunk_and_port_forwarding_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.83.0.0/24").await;
    let on_net = || json!({ "network": net });
    let one = fixtures.add("one", "OS::Neutron::Port", on_net()).await;
    let two = fixtures.add("two", "OS::Neutron::Port", on_net()).await;
    let three = fixtures.add("three", "OS::Neutron::Port", on_net()).await;
    let sub_port = |port: &str, id: u32| json!({ "port": port, "segmentation_type": "vlan", "segmentation_id": id });
    let shown = |port: &str, id: u32| json!({ "port_id": port, "segmentation_type": "vlan", "segmentation_id": id });
    lifecycle(
        "OS::Neutron::Trunk",
        json!({ "port": one, "sub_ports": [sub_port(&two, 7)] }),
        json!({ "sub_ports": [sub_port(&three, 7)], "description": "for one" }),
        json!({ "sub_ports": [shown(&three, 7)], "description": "for one" }),
        json!({}),
    )
    .run(&cloud)
    .await;
    // Neutron neither deletes a disabled trunk nor changes its subports.
    for is_enabled in [true, false] {
        lifecycle(
            "OS::Neutron::Trunk",
            json!({ "port": one, "admin_state_up": !is_enabled }),
            json!({ "sub_ports": [sub_port(&two, 7)], "admin_state_up": is_enabled }),
            json!({ "sub_ports": [shown(&two, 7)], "admin_state_up": is_enabled }),
            json!({}),
        )
        .run(&cloud)
        .await;
    }
    // Also test a trunk that has a description. Its ownership tag is then stored in the `tags`
    // field instead of in the description.
    lifecycle(
        "OS::Neutron::Trunk",
        json!({ "port": one, "description": "first" }),
        json!({ "description": "second" }),
        json!({ "description": "second" }),
        json!({}),
    )
    .check_contract(&cloud, "network")
    .await;

    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = fixtures.add("router", "OS::Neutron::Router", out).await;
    let joined = json!({ "router": router, "subnet": subnet });
    fixtures
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    let address = json!({ "floating_network": "public" });
    let address = fixtures
        .add("address", "OS::Neutron::FloatingIP", address)
        .await;
    let port = &fixtures.created.iter().find(|(name, ..)| *name == "one");
    let inside =
        port.expect("the port was created").2.attributes["fixed_ips"][0]["ip_address"].clone();
    lifecycle(
        "OS::Neutron::FloatingIPPortForward",
        json!({
            "floating_ip": address, "internal_port": one, "internal_ip_address": inside, "protocol": "tcp",
            "external_port": 80, "internal_port_number": 8080,
        }),
        json!({ "external_port": 81 }),
        json!({ "external_port": 81, "internal_port": 8080, "internal_port_id": one }),
        json!({ "floating_ip": UNKNOWN_ID }),
    )
    .run(&cloud)
    .await;

    fixtures.clear().await;
}

#[tokio::test]
async fn extra_routes_lifecycle() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (_, subnet) = fixtures.network("10.83.0.0/24").await;
    let router = fixtures
        .add("router", "OS::Neutron::Router", json!({}))
        .await;
    let joined = json!({ "router": router, "subnet": subnet });
    fixtures
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    lifecycle(
        "OS::Neutron::ExtraRoute",
        json!({ "router_id": router, "destination": "10.84.0.0/24", "nexthop": "10.83.0.99" }),
        json!({}),
        json!({}),
        json!({ "nexthop": "10.83.0.98" }),
    )
    .run(&cloud)
    .await;
    let via = |destination: &str| json!({ "destination": destination, "nexthop": "10.83.0.99" });
    let routes = lifecycle(
        "OS::Neutron::ExtraRouteSet",
        json!({ "router": router, "routes": [via("10.84.0.0/24"), via("10.85.0.0/24")] }),
        json!({ "routes": [via("10.85.0.0/24"), via("10.86.0.0/24")] }),
        json!({ "joined": { "10.85.0.0/24 via 10.83.0.99": true, "10.86.0.0/24 via 10.83.0.99": true } }),
        json!({ "router": UNKNOWN_ID }),
    );
    let object = routes.create_and_update(&cloud).await;
    cloud
        .delete(routes.type_name, routes.type_name, &object)
        .await;
    let left = found(
        cloud
            .read(routes.type_name, routes.type_name, &object)
            .await,
    );
    assert_eq!(left.made.attributes["show"]["joined"], json!({}));
    fixtures.clear().await;
}

#[tokio::test]
async fn segment_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let mut fixtures = Fixtures::new(&cloud);
    let wide = json!({ "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": "3001" });
    let wide = fixtures.add("wide", "OS::Neutron::ProviderNet", wide).await;
    lifecycle(
        "OS::Neutron::Segment",
        json!({ "network": wide, "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": 3002 }),
        json!({ "name": "second" }),
        json!({ "name": "second", "segmentation_id": 3002 }),
        json!({ "segmentation_id": 3003 }),
    )
    .run(&cloud)
    .await;
    fixtures.clear().await;
}
