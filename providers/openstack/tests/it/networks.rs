//! Tests of network resources that are changed both through templates and out of band.

use crate::support::{Cloud, Fixtures, Resource, done, format_differences, found, writes_during};
use anneal_openstack::OpenStackProvider;
use anneal_provider::{FailureClass, FailureEffect, ObjectState, Observed, Provider};
use serde_json::{Value, json};

const NET: &str = "OS::Neutron::Net";
const SUBNET: &str = "OS::Neutron::Subnet";
const PORT: &str = "OS::Neutron::Port";
const ROUTER: &str = "OS::Neutron::Router";
const INTERFACE: &str = "OS::Neutron::RouterInterface";
const GATEWAY: &str = "OS::Neutron::RouterGateway";
const ADDRESS: &str = "OS::Neutron::FloatingIP";
const ASSOCIATION: &str = "OS::Neutron::FloatingIPAssociation";

/// Applies `properties` to an object out of band, without using the resource's persisted state.
async fn update_out_of_band(
    cloud: &Cloud,
    type_name: &str,
    object: &ObjectState,
    properties: &Value,
) {
    let known = ObjectState {
        physical_id: object.physical_id.clone(),
        // This helper updates the object as a different instance. The provider allows that only if
        // the stored attributes have the object's current ownership tag, so copy them.
        attributes: object.attributes.clone(),
        ..ObjectState::default()
    };
    done(
        cloud
            .update("somebody", type_name, &known, properties)
            .await,
    );
}

/// Returns the object's drift as formatted strings.
async fn drift(cloud: &Cloud, name: &str, type_name: &str, object: &ObjectState) -> Vec<String> {
    format_differences(&found(cloud.read(name, type_name, object).await))
}

#[tokio::test]
async fn undeclared_properties_are_not_checked_for_drift() {
    let cloud = Cloud::start().await;
    let net = cloud.create("net", NET, &json!({})).await;
    let plain = json!({ "network": net.physical_id, "cidr": "10.80.0.0/24" });
    let subnet = cloud.create("subnet", SUBNET, &plain).await;
    let on_net = json!({ "network": net.physical_id });
    let port = cloud.create("port", PORT, &on_net).await;

    let with_dns = |server: &str| {
        let mut properties = plain.clone();
        properties["dns_nameservers"] = json!([server]);
        properties
    };
    update_out_of_band(&cloud, SUBNET, &subnet, &with_dns("192.0.2.9")).await;
    let disabled = json!({ "network": net.physical_id, "admin_state_up": false });
    update_out_of_band(&cloud, PORT, &port, &disabled).await;
    assert_eq!(drift(&cloud, "subnet", SUBNET, &subnet).await, [""; 0]);
    assert_eq!(drift(&cloud, "port", PORT, &port).await, [""; 0]);

    let declared = with_dns("192.0.2.1");
    let subnet = done(cloud.update("subnet", SUBNET, &subnet, &declared).await);
    update_out_of_band(&cloud, SUBNET, &subnet, &with_dns("192.0.2.9")).await;
    assert_eq!(
        drift(&cloud, "subnet", SUBNET, &subnet).await,
        [r#"dns_nameservers: ["192.0.2.1"] is ["192.0.2.9"]"#]
    );

    cloud.delete("port", PORT, &port).await;
    cloud.delete("subnet", SUBNET, &subnet).await;
    cloud.delete("net", NET, &net).await;
}

#[tokio::test]
async fn floating_ip_moves_only_after_old_association_is_deleted() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.81.0.0/24").await;
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = fixtures.add("router", ROUTER, out).await;
    let inside = json!({ "router": router, "subnet": subnet });
    fixtures.add("interface", INTERFACE, inside).await;
    let blue = fixtures.add("blue", PORT, json!({ "network": net })).await;
    let green = fixtures.add("green", PORT, json!({ "network": net })).await;
    let public = json!({ "floating_network": "public" });
    let address = fixtures.add("address", ADDRESS, public).await;

    let at = |port: &str| json!({ "floatingip_id": address, "port_id": port });
    let at_blue = cloud.create("at-blue", ASSOCIATION, &at(&blue)).await;
    cloud.create("at-blue-too", ASSOCIATION, &at(&blue)).await;
    let early = cloud.try_create("at-green", ASSOCIATION, &at(&green)).await;
    let early = early.expect_err("the floating IP should still be associated with the old port");
    assert_eq!(early.class, FailureClass::Transient, "{early}");
    assert_eq!(early.verdict, FailureEffect::NothingDone, "{early}");

    cloud.delete("at-blue", ASSOCIATION, &at_blue).await;
    let at_green = cloud.create("at-green", ASSOCIATION, &at(&green)).await;
    // Repeat the delete, as the engine does after a lost response.
    cloud.delete("at-blue", ASSOCIATION, &at_blue).await;
    let differs = drift(&cloud, "at-green", ASSOCIATION, &at_green).await;
    assert_eq!(differs, [""; 0]);

    cloud.delete("at-green", ASSOCIATION, &at_green).await;

    let fixed_ips = json!([{ "ip_address": "10.81.0.201" }, { "ip_address": "10.81.0.202" }]);
    let both = json!({ "network": net, "fixed_ips": fixed_ips });
    let both = fixtures.add("both", PORT, both).await;
    let mut pinned = at(&both);
    pinned["fixed_ip_address"] = "10.81.0.202".into();
    let mut association = Resource::create(&cloud, "at-both", ASSOCIATION, pinned).await;
    association.declared = at(&both);
    let writes = writes_during(&cloud, association.update()).await;
    assert!(writes.is_empty(), "the address should be kept: {writes:?}");
    association.delete().await;
    fixtures.clear().await;
}

#[tokio::test]
async fn existing_gateway_to_same_network_is_accepted() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = fixtures.add("router", ROUTER, out).await;
    let same = json!({ "router_id": router, "network": "public" });
    fixtures.add("gateway", GATEWAY, same).await;
    fixtures.clear().await;
}

#[test]
fn server_depends_on_subnets_through_network_or_uuid() {
    let provider = OpenStackProvider::default();
    let mut schemas = provider.schemas().iter();
    let server = schemas.find(|schema| schema.name == "OS::Nova::Server");
    let rules = server.expect("the server type exists").comes_after.iter();
    let of_subnets = rules.filter(|rule| rule.type_name == SUBNET);
    let places: Vec<&str> = of_subnets.map(|rule| rule.own.as_str()).collect();
    assert_eq!(places, ["networks[].network|uuid"]);
}

#[tokio::test]
async fn switching_from_name_to_id_keeps_router_links() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (_, subnet) = fixtures.network("10.82.0.0/24").await;
    let router = fixtures.add("router", ROUTER, json!({})).await;
    let name = |at: usize| fixtures.created[at].2.attributes["name"].clone();
    let (subnet_name, router_name) = (name(1), name(2));

    let by_name = json!({ "router": router_name, "subnet": subnet_name });
    let interface = cloud.create("interface", INTERFACE, &by_name).await;
    let by_id = json!({ "router": router, "subnet": subnet });
    let same = done(
        cloud
            .update("interface", INTERFACE, &interface, &by_id)
            .await,
    );
    assert_eq!(same.physical_id, interface.physical_id);

    let by_name = json!({ "router_id": router_name, "network": "public" });
    let gateway = cloud.create("gateway", GATEWAY, &by_name).await;
    let public = &gateway.attributes["show"]["external_gateway_info"]["network_id"];
    let by_id = json!({ "router_id": router, "network": public });
    let same = done(cloud.update("gateway", GATEWAY, &gateway, &by_id).await);
    assert_eq!(same.physical_id, gateway.physical_id);

    cloud.delete("gateway", GATEWAY, &same).await;
    cloud.delete("interface", INTERFACE, &interface).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn ipv6_subnets_attach_and_detach_independently() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let net = fixtures.add("net", NET, json!({})).await;
    let block = |cidr: &str| json!({ "network": net, "ip_version": 6, "cidr": cidr });
    let wide = fixtures.add("wide", SUBNET, block("2001:db8:1::/64")).await;
    let local = fixtures.add("local", SUBNET, block("fd00:1::/64")).await;
    let router = fixtures.add("router", ROUTER, json!({})).await;

    let inside = |subnet: &str| json!({ "router": router, "subnet": subnet });
    let first = cloud.create("first", INTERFACE, &inside(&wide)).await;
    let second = cloud.create("second", INTERFACE, &inside(&local)).await;
    assert_ne!(first.physical_id, second.physical_id);
    let again = cloud.probe("second", INTERFACE, &inside(&local)).await;
    assert_eq!(found(again).made.physical_id, second.physical_id);

    cloud.delete("first", INTERFACE, &first).await;
    let read = cloud.read("first", INTERFACE, &first).await;
    assert!(matches!(read, Observed::Absent { .. }), "{read:?}");
    let read = cloud.read("second", INTERFACE, &second).await;
    assert!(matches!(read, Observed::Present(_)), "{read:?}");

    cloud.delete("second", INTERFACE, &second).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn description_and_ownership_tag_survive_updates() {
    let cloud = Cloud::start().await;
    let properties_with = |name: &str, description: &str| {
        let beside = json!({ "description": description });
        json!({ "name": name, "value_specs": beside })
    };
    let net = cloud
        .create("net", NET, &properties_with("old", "for the lab"))
        .await;
    let description = |net: &ObjectState| net.attributes["show"]["description"].clone();
    let before = description(&net);
    let text = before.as_str().expect("the description is a string");
    let tag = text
        .strip_prefix("for the lab")
        .expect("the description starts with the declared text");
    assert!(tag.ends_with(']'), "{text}");

    let renamed = done(
        cloud
            .update("net", NET, &net, &properties_with("new", "for the lab"))
            .await,
    );
    assert_eq!(renamed.attributes["name"], "new");
    assert_eq!(description(&renamed), before);
    let updated = done(
        cloud
            .update("net", NET, &renamed, &properties_with("new", "for all"))
            .await,
    );
    assert_eq!(description(&updated), format!("for all{tag}"));
    cloud.delete("net", NET, &updated).await;
}

#[tokio::test]
async fn dns_name_change_keeps_floating_ip() {
    let cloud = Cloud::start().await;
    // Skip this test on a real cloud, which may lack Neutron's DNS extension.
    cloud.require_fake();
    let properties_with = |name: &str| json!({ "floating_network": "public", "dns_name": name, "dns_domain": "example.org." });
    let address = cloud
        .create("address", ADDRESS, &properties_with("old"))
        .await;
    let same = done(
        cloud
            .update("address", ADDRESS, &address, &properties_with("new"))
            .await,
    );
    assert_eq!(same.physical_id, address.physical_id);
    assert_eq!(same.attributes["show"]["dns_name"], "old");
    let differs = drift(&cloud, "address", ADDRESS, &same).await;
    assert_eq!(differs, [""; 0]);
    cloud.delete("address", ADDRESS, &same).await;
}

#[tokio::test]
async fn explicit_null_disables_gateway_and_security_groups() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let net = fixtures.add("net", NET, json!({})).await;
    let closed = json!({ "network": net, "cidr": "10.83.0.0/24", "gateway_ip": null });
    let subnet = cloud.create("subnet", SUBNET, &closed).await;
    assert_eq!(subnet.attributes["gateway_ip"], Value::Null);
    let open = json!({ "network": net, "security_groups": null });
    let port = cloud.create("port", PORT, &open).await;
    assert_eq!(port.attributes["security_groups"], json!([]));

    cloud.delete("port", PORT, &port).await;
    cloud.delete("subnet", SUBNET, &subnet).await;
    fixtures.clear().await;
}
