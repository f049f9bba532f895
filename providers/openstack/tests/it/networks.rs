//! Networks as people change them: by a template, by hand, and by a template again.

use crate::support::{Cloud, Ground, done, found, told};
use anneal_openstack::OpenStackProvider;
use anneal_provider::{FailureClass, Made, Observed, Provider, Verdict};
use serde_json::{Value, json};

const NET: &str = "OS::Neutron::Net";
const SUBNET: &str = "OS::Neutron::Subnet";
const PORT: &str = "OS::Neutron::Port";
const ROUTER: &str = "OS::Neutron::Router";
const INTERFACE: &str = "OS::Neutron::RouterInterface";
const GATEWAY: &str = "OS::Neutron::RouterGateway";
const ADDRESS: &str = "OS::Neutron::FloatingIP";
const ASSOCIATION: &str = "OS::Neutron::FloatingIPAssociation";

/// Somebody says this of an object, and knows nothing of what else was said of it.
async fn by_hand(cloud: &Cloud, type_name: &str, made: &Made, properties: &Value) {
    let known = Made {
        physical_id: made.physical_id.clone(),
        ..Made::default()
    };
    done(
        cloud
            .update("somebody", type_name, &known, properties)
            .await,
    );
}

/// How an object differs from what was declared.
async fn drift(cloud: &Cloud, name: &str, type_name: &str, made: &Made) -> Vec<String> {
    told(&found(cloud.read(name, type_name, made).await))
}

#[tokio::test]
async fn what_nobody_declared_is_for_others_to_change() {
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
    by_hand(&cloud, SUBNET, &subnet, &with_dns("192.0.2.9")).await;
    let disabled = json!({ "network": net.physical_id, "admin_state_up": false });
    by_hand(&cloud, PORT, &port, &disabled).await;
    assert_eq!(drift(&cloud, "subnet", SUBNET, &subnet).await, [""; 0]);
    assert_eq!(drift(&cloud, "port", PORT, &port).await, [""; 0]);

    let declared = with_dns("192.0.2.1");
    let subnet = done(cloud.update("subnet", SUBNET, &subnet, &declared).await);
    by_hand(&cloud, SUBNET, &subnet, &with_dns("192.0.2.9")).await;
    assert_eq!(
        drift(&cloud, "subnet", SUBNET, &subnet).await,
        [r#"dns_nameservers: ["192.0.2.1"] is ["192.0.2.9"]"#]
    );

    cloud.delete("port", PORT, &port).await;
    cloud.delete("subnet", SUBNET, &subnet).await;
    cloud.delete("net", NET, &net).await;
}

#[tokio::test]
async fn a_floating_ip_goes_from_one_association_to_the_next() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (net, subnet) = ground.network("10.81.0.0/24").await;
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = ground.add("router", ROUTER, out).await;
    let inside = json!({ "router": router, "subnet": subnet });
    ground.add("interface", INTERFACE, inside).await;
    let blue = ground.add("blue", PORT, json!({ "network": net })).await;
    let green = ground.add("green", PORT, json!({ "network": net })).await;
    let public = json!({ "floating_network": "public" });
    let address = ground.add("address", ADDRESS, public).await;

    let at = |port: &str| json!({ "floatingip_id": address, "port_id": port });
    let at_blue = cloud.create("at-blue", ASSOCIATION, &at(&blue)).await;
    cloud.create("at-blue-too", ASSOCIATION, &at(&blue)).await;
    let early = cloud.try_create("at-green", ASSOCIATION, &at(&green)).await;
    let early = early.expect_err("the address is at another port");
    assert_eq!(early.class, FailureClass::Transient, "{early}");
    assert_eq!(early.verdict, Verdict::NothingDone, "{early}");

    cloud.delete("at-blue", ASSOCIATION, &at_blue).await;
    let at_green = cloud.create("at-green", ASSOCIATION, &at(&green)).await;
    // A deletion whose answer was lost comes again.
    cloud.delete("at-blue", ASSOCIATION, &at_blue).await;
    let differs = drift(&cloud, "at-green", ASSOCIATION, &at_green).await;
    assert_eq!(differs, [""; 0]);

    cloud.delete("at-green", ASSOCIATION, &at_green).await;
    ground.clear().await;
}

#[tokio::test]
async fn a_gateway_that_leads_there_already_is_in_nobodys_way() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = ground.add("router", ROUTER, out).await;
    let same = json!({ "router_id": router, "network": "public" });
    ground.add("gateway", GATEWAY, same).await;
    ground.clear().await;
}

#[test]
fn a_server_comes_after_the_subnets_of_its_networks_whatever_it_calls_those() {
    let provider = OpenStackProvider::default();
    let mut schemas = provider.schemas().iter();
    let server = schemas.find(|schema| schema.name == "OS::Nova::Server");
    let rules = server.expect("a type").comes_after.iter();
    let of_subnets = rules.filter(|rule| rule.type_name == SUBNET);
    let places: Vec<&str> = of_subnets.map(|rule| rule.own.as_str()).collect();
    assert_eq!(places, ["networks[].network|uuid"]);
}

#[tokio::test]
async fn what_is_called_by_its_id_instead_of_its_name_stays_joined() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (_, subnet) = ground.network("10.82.0.0/24").await;
    let router = ground.add("router", ROUTER, json!({})).await;
    let name = |at: usize| ground.made[at].2.attributes["name"].clone();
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
    ground.clear().await;
}

#[tokio::test]
async fn ipv6_subnets_of_one_network_join_and_leave_a_router_one_by_one() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let net = ground.add("net", NET, json!({})).await;
    let block = |cidr: &str| json!({ "network": net, "ip_version": 6, "cidr": cidr });
    let wide = ground.add("wide", SUBNET, block("2001:db8:1::/64")).await;
    let local = ground.add("local", SUBNET, block("fd00:1::/64")).await;
    let router = ground.add("router", ROUTER, json!({})).await;

    let inside = |subnet: &str| json!({ "router": router, "subnet": subnet });
    let first = cloud.create("first", INTERFACE, &inside(&wide)).await;
    let second = cloud.create("second", INTERFACE, &inside(&local)).await;
    assert_ne!(first.physical_id, second.physical_id);
    let again = cloud.look("second", INTERFACE, &inside(&local)).await;
    assert_eq!(found(again).made.physical_id, second.physical_id);

    cloud.delete("first", INTERFACE, &first).await;
    let read = cloud.read("first", INTERFACE, &first).await;
    assert!(matches!(read, Observed::Absent { .. }), "{read:?}");
    let read = cloud.read("second", INTERFACE, &second).await;
    assert!(matches!(read, Observed::Present(_)), "{read:?}");

    cloud.delete("second", INTERFACE, &second).await;
    ground.clear().await;
}

#[tokio::test]
async fn a_description_stays_when_the_name_changes_and_keeps_its_mark() {
    let cloud = Cloud::start().await;
    let said = |name: &str, description: &str| {
        let beside = json!({ "description": description });
        json!({ "name": name, "value_specs": beside })
    };
    let net = cloud.create("net", NET, &said("old", "for the lab")).await;
    let description = |net: &Made| net.attributes["show"]["description"].clone();
    let before = description(&net);
    let text = before.as_str().expect("a text");
    let mark = text.strip_prefix("for the lab").expect("as declared");
    assert!(mark.ends_with(']'), "{text}");

    let renamed = done(
        cloud
            .update("net", NET, &net, &said("new", "for the lab"))
            .await,
    );
    assert_eq!(renamed.attributes["name"], "new");
    assert_eq!(description(&renamed), before);
    let told = done(
        cloud
            .update("net", NET, &renamed, &said("new", "for all"))
            .await,
    );
    assert_eq!(description(&told), format!("for all{mark}"));
    cloud.delete("net", NET, &told).await;
}

#[tokio::test]
async fn a_floating_ip_keeps_its_address_and_the_name_that_it_was_made_with() {
    let cloud = Cloud::start().await;
    if cloud.stand_in.is_none() {
        // Not every cloud has names for addresses.
        return;
    }
    let said = |name: &str| json!({ "floating_network": "public", "dns_name": name, "dns_domain": "example.org." });
    let address = cloud.create("address", ADDRESS, &said("old")).await;
    let same = done(
        cloud
            .update("address", ADDRESS, &address, &said("new"))
            .await,
    );
    assert_eq!(same.physical_id, address.physical_id);
    assert_eq!(same.attributes["show"]["dns_name"], "old");
    let differs = drift(&cloud, "address", ADDRESS, &same).await;
    assert_eq!(differs, [""; 0]);
    cloud.delete("address", ADDRESS, &same).await;
}

#[tokio::test]
async fn a_null_that_is_written_out_says_that_there_is_none() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let net = ground.add("net", NET, json!({})).await;
    let closed = json!({ "network": net, "cidr": "10.83.0.0/24", "gateway_ip": null });
    let subnet = cloud.create("subnet", SUBNET, &closed).await;
    assert_eq!(subnet.attributes["gateway_ip"], Value::Null);
    let open = json!({ "network": net, "security_groups": null });
    let port = cloud.create("port", PORT, &open).await;
    assert_eq!(port.attributes["security_groups"], json!([]));

    cloud.delete("port", PORT, &port).await;
    cloud.delete("subnet", SUBNET, &subnet).await;
    ground.clear().await;
}
