//! Lifecycle tests of the main resource types: create, read, update or replace, and delete. They
//! run against the fake cloud, or against a real cloud with `make compare NAME=openstack`.

use crate::support::{Cloud, done, format_differences, found};
use anneal_provider::{Applied, ObjectState, Observed};
use serde_json::{Value, json};

const NET: &str = "OS::Neutron::Net";
const SUBNET: &str = "OS::Neutron::Subnet";
const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";
const VOLUME: &str = "OS::Cinder::Volume";

/// Creates a resource, and asserts that it has no drift and that an identical update keeps the same
/// object.
async fn create_and_verify(
    cloud: &Cloud,
    name: &str,
    type_name: &str,
    properties: &Value,
) -> ObjectState {
    let created = cloud.create(name, type_name, properties).await;
    let read = found(cloud.read(name, type_name, &created).await);
    assert_eq!(
        format_differences(&read),
        Vec::<String>::new(),
        "{name} should have no drift"
    );
    let again = done(cloud.update(name, type_name, &created, properties).await);
    assert_eq!(
        again.physical_id, created.physical_id,
        "{name} should keep its physical ID"
    );
    again
}

async fn delete_and_verify(cloud: &Cloud, name: &str, type_name: &str, object: &ObjectState) {
    cloud.delete(name, type_name, object).await;
    let read = cloud.read(name, type_name, object).await;
    assert!(
        matches!(read, Observed::Absent { .. }),
        "{name} should be deleted"
    );
}

#[tokio::test]
async fn network_resources_lifecycle() {
    let cloud = Cloud::start().await;
    let net = create_and_verify(&cloud, "net", NET, &json!({ "tags": ["b", "a"] })).await;
    let of_net = json!({ "network": net.physical_id, "cidr": "10.77.0.0/24", "dns_nameservers": ["192.0.2.1"] });
    let subnet = create_and_verify(&cloud, "subnet", SUBNET, &of_net).await;
    assert_eq!(subnet.attributes["gateway_ip"], "10.77.0.1");

    let mut changed = of_net.clone();
    changed["dns_nameservers"] = json!(["192.0.2.2"]);
    let subnet = done(cloud.update("subnet", SUBNET, &subnet, &changed).await);
    assert_eq!(subnet.attributes["dns_nameservers"], json!(["192.0.2.2"]));
    changed["cidr"] = json!("10.78.0.0/24");
    let replaced = cloud.update("subnet", SUBNET, &subnet, &changed).await;
    assert!(
        matches!(replaced, Applied::NeedsReplace { .. }),
        "{replaced:?}"
    );

    let rules = json!({ "rules": [{ "protocol": "tcp", "port_range_min": 22, "port_range_max": 22, "remote_ip_prefix": "10.1.2.3/8" }] });
    let group = create_and_verify(&cloud, "group", "OS::Neutron::SecurityGroup", &rules).await;
    let port = json!({
        "network": net.physical_id, "security_groups": [group.physical_id],
        "fixed_ips": [{ "subnet": subnet.physical_id, "ip_address": "10.77.0.9" }],
    });
    let port = create_and_verify(&cloud, "port", PORT, &port).await;
    assert_eq!(port.attributes["fixed_ips"][0]["ip_address"], "10.77.0.9");
    assert_eq!(port.attributes["subnets"][0]["cidr"], "10.77.0.0/24");

    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = create_and_verify(&cloud, "router", "OS::Neutron::Router", &out).await;
    let joined = json!({ "router_id": router.physical_id, "subnet_id": subnet.physical_id });
    let interface =
        create_and_verify(&cloud, "interface", "OS::Neutron::RouterInterface", &joined).await;
    let address = json!({ "floating_network": "public", "port_id": port.physical_id });
    let address = create_and_verify(&cloud, "address", "OS::Neutron::FloatingIP", &address).await;
    assert_eq!(address.attributes["fixed_ip_address"], "10.77.0.9");

    delete_and_verify(&cloud, "address", "OS::Neutron::FloatingIP", &address).await;
    delete_and_verify(
        &cloud,
        "interface",
        "OS::Neutron::RouterInterface",
        &interface,
    )
    .await;
    delete_and_verify(&cloud, "router", "OS::Neutron::Router", &router).await;
    delete_and_verify(&cloud, "port", PORT, &port).await;
    delete_and_verify(&cloud, "group", "OS::Neutron::SecurityGroup", &group).await;
    delete_and_verify(&cloud, "subnet", SUBNET, &subnet).await;
    delete_and_verify(&cloud, "net", NET, &net).await;
}

#[tokio::test]
async fn server_and_volume_lifecycle() {
    let cloud = Cloud::start().await;
    let declared = json!({
        "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }], "metadata": { "role": "db", "n": 3 },
        "user_data": "#!/bin/sh\ntrue\n",
    });
    let server = create_and_verify(&cloud, "server", SERVER, &declared).await;
    let first = server.attributes["first_address"].clone();
    assert_eq!(server.attributes["networks"]["private"][0], first);
    let address = &server.attributes["addresses"]["private"][0];
    assert!(address["port"].is_string());
    assert!(address["subnets"][0]["cidr"].is_string());
    assert_eq!(address["network"]["name"], "private");

    let volume = create_and_verify(
        &cloud,
        "volume",
        VOLUME,
        &json!({ "size": 1, "metadata": { "a": "b" } }),
    )
    .await;
    let joined = json!({ "instance_uuid": server.physical_id, "volume_id": volume.physical_id });
    let disk = create_and_verify(&cloud, "disk", "OS::Cinder::VolumeAttachment", &joined).await;
    delete_and_verify(&cloud, "disk", "OS::Cinder::VolumeAttachment", &disk).await;
    let grown = done(
        cloud
            .update(
                "volume",
                VOLUME,
                &volume,
                &json!({ "size": 2, "metadata": { "a": "b" } }),
            )
            .await,
    );
    assert_eq!(grown.attributes["size"], "2");

    let mut larger = declared.clone();
    larger["flavor"] = json!("m1.tiny");
    larger["name"] = json!("renamed");
    let resized = done(cloud.update("server", SERVER, &server, &larger).await);
    assert_eq!(resized.physical_id, server.physical_id);
    assert_eq!(resized.attributes["name"], "renamed");
    larger["user_data"] = json!("#!/bin/sh\nfalse\n");
    let replaced = cloud.update("server", SERVER, &resized, &larger).await;
    assert!(
        matches!(replaced, Applied::NeedsReplace { .. }),
        "{replaced:?}"
    );

    delete_and_verify(&cloud, "server", SERVER, &resized).await;
    delete_and_verify(&cloud, "volume", VOLUME, &grown).await;
}

#[tokio::test]
async fn floating_ip_removed_from_server_is_disassociated() {
    const ADDRESS: &str = "OS::Neutron::FloatingIP";
    const ROUTER: &str = "OS::Neutron::Router";
    const INTERFACE: &str = "OS::Neutron::RouterInterface";
    let cloud = Cloud::start().await;
    let net = cloud.create("net", NET, &json!({})).await;
    let of_net = json!({ "network": net.physical_id, "cidr": "10.79.0.0/24" });
    let subnet = cloud.create("subnet", SUBNET, &of_net).await;
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = cloud.create("router", ROUTER, &out).await;
    let joined = json!({ "router_id": router.physical_id, "subnet_id": subnet.physical_id });
    let interface = cloud.create("interface", INTERFACE, &joined).await;
    let public = json!({ "floating_network": "public" });
    let address = cloud.create("address", ADDRESS, &public).await;
    let port_of_address = async || {
        let read = found(cloud.read("address", ADDRESS, &address).await);
        read.made.attributes["show"]["port_id"].clone()
    };

    let mut declared = json!({
        "image": "tiny", "flavor": "m1.nano",
        "networks": [{ "network": net.physical_id, "floating_ip": address.physical_id }],
    });
    let server = create_and_verify(&cloud, "server", SERVER, &declared).await;
    assert!(port_of_address().await.is_string());
    declared["networks"] = json!([{ "network": net.physical_id }]);
    let server = done(cloud.update("server", SERVER, &server, &declared).await);
    assert_eq!(port_of_address().await, Value::Null);

    delete_and_verify(&cloud, "server", SERVER, &server).await;
    delete_and_verify(&cloud, "address", ADDRESS, &address).await;
    delete_and_verify(&cloud, "interface", INTERFACE, &interface).await;
    delete_and_verify(&cloud, "router", ROUTER, &router).await;
    delete_and_verify(&cloud, "subnet", SUBNET, &subnet).await;
    delete_and_verify(&cloud, "net", NET, &net).await;
}

#[tokio::test]
async fn key_pair_and_server_group_lifecycle() {
    let cloud = Cloud::start().await;
    let name = cloud.call("x").instance_id;
    let pair = create_and_verify(
        &cloud,
        "key",
        "OS::Nova::KeyPair",
        &json!({ "name": name, "save_private_key": true }),
    )
    .await;
    assert_eq!(pair.physical_id, name);
    let private_key = pair.attributes["private_key"]
        .as_str()
        .expect("the private key is a string");
    assert!(private_key.starts_with("-----BEGIN OPENSSH PRIVATE KEY-----"));
    let public_key = pair.attributes["public_key"]
        .as_str()
        .expect("the public key is a string");
    assert!(
        public_key.starts_with("ssh-ed25519 ") && !public_key.contains("anneal"),
        "{public_key}"
    );
    delete_and_verify(&cloud, "key", "OS::Nova::KeyPair", &pair).await;

    let group = create_and_verify(
        &cloud,
        "group",
        "OS::Nova::ServerGroup",
        &json!({ "policies": ["soft-anti-affinity"] }),
    )
    .await;
    delete_and_verify(&cloud, "group", "OS::Nova::ServerGroup", &group).await;
}
