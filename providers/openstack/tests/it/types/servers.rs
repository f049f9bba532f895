//! Addresses in the words of Nova, and what administrators make of hosts, volumes and images.

use serde_json::json;

use super::{NOBODY, life, own};
use crate::support::{Cloud, Ground, found, told};

#[tokio::test]
async fn a_floating_ip_in_the_words_of_nova() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (net, subnet) = ground.network("10.87.0.0/24").await;
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = ground.add("router", "OS::Neutron::Router", out).await;
    let joined = json!({ "router": router, "subnet": subnet });
    ground
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    let server = json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": net }] });
    let server = ground.add("server", "OS::Nova::Server", server).await;

    let address = life(
        "OS::Nova::FloatingIP",
        json!({}),
        json!({}),
        json!({}),
        json!({ "pool": "private" }),
    );
    let made = address.lived(&cloud).await;
    assert_eq!(
        made.attributes["ip"],
        made.attributes["show"]["floating_ip_address"]
    );
    life(
        "OS::Nova::FloatingIPAssociation",
        json!({ "floating_ip": made.physical_id, "server_id": server }),
        json!({}),
        json!({ "floating_ip_address": made.attributes["ip"] }),
        json!({ "floating_ip": NOBODY }),
    )
    .live(&cloud)
    .await;
    address.end(&cloud, &made).await;
    ground.clear().await;
}

#[tokio::test]
async fn what_administrators_make_of_hosts_and_volumes() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    life(
        "OS::Nova::HostAggregate",
        json!({ "name": own(&cloud, "fast"), "metadata": { "ssd": "yes", "old": "1" }, "hosts": ["mini"] }),
        json!({ "metadata": { "ssd": "no" }, "hosts": [], "name": own(&cloud, "slow") }),
        json!({ "metadata": { "ssd": "no" }, "hosts": [], "name": own(&cloud, "slow") }),
        json!({}),
    )
    .live(&cloud)
    .await;
    for (type_name, one, two) in [
        ("OS::Nova::Quota", "instances", "cores"),
        ("OS::Cinder::Quota", "volumes", "gigabytes"),
    ] {
        let quota = life(
            type_name,
            json!({ "project": "demo", one: 70_000, two: 70_001 }),
            json!({ one: 70_002 }),
            json!({ one: 70_002, two: 70_001 }),
            json!({ "project": "admin" }),
        );
        let made = quota.lived(&cloud).await;
        cloud.delete(type_name, type_name, &made).await;
        let usual = found(cloud.read(type_name, type_name, &made).await);
        assert_eq!(told(&usual).len(), 2, "{type_name} is as usual again");
    }

    let mut ground = Ground::of(&cloud);
    let kind = |word: &str| json!({ "name": own(&cloud, word) });
    let gold = ground
        .add("gold", "OS::Cinder::VolumeType", kind("gold"))
        .await;
    let iron = ground
        .add("iron", "OS::Cinder::VolumeType", kind("iron"))
        .await;
    life(
        "OS::Cinder::EncryptedVolumeType",
        json!({ "volume_type": gold, "provider": "luks", "key_size": 256 }),
        json!({ "cipher": "aes-xts-plain64", "key_size": 512 }),
        json!({ "cipher": "aes-xts-plain64", "key_size": 512, "provider": "luks" }),
        json!({ "volume_type": iron }),
    )
    .live(&cloud)
    .await;
    let specs = life(
        "OS::Cinder::QoSSpecs",
        json!({ "name": own(&cloud, "specs"), "specs": { "consumer": "front-end", "read_iops_sec": "10", "old": "1" } }),
        json!({ "specs": { "consumer": "back-end", "read_iops_sec": "20" } }),
        json!({ "consumer": "back-end", "specs": { "read_iops_sec": "20" } }),
        json!({ "name": "another" }),
    );
    let made = specs.lived(&cloud).await;
    assert_eq!(
        made.attributes["show"]["specs"],
        json!({ "read_iops_sec": "20" })
    );
    let joined = life(
        "OS::Cinder::QoSAssociation",
        json!({ "qos_specs": made.physical_id, "volume_types": [gold] }),
        json!({ "volume_types": [iron] }),
        json!({ "joined": { iron.as_str(): true } }),
        json!({ "qos_specs": NOBODY }),
    );
    let association = joined.lived(&cloud).await;
    assert_eq!(
        association.attributes["show"]["joined"],
        json!({ iron.as_str(): true })
    );
    cloud
        .delete(joined.type_name, joined.type_name, &association)
        .await;
    specs.end(&cloud, &made).await;
    ground.clear().await;
}

/// Names an image that the real cloud's Glance can fetch.
const REAL_IMAGE: &str = "ANNEAL_TEST_IMAGE_URL";

#[tokio::test]
async fn an_image_that_is_fetched() {
    let cloud = Cloud::start().await;
    let location = match (&cloud.stand_in, std::env::var(REAL_IMAGE)) {
        (Some(_), _) => "http://127.0.0.1/image".to_owned(),
        (None, Ok(location)) => location,
        (None, Err(_)) => return,
    };
    life(
        "OS::Glance::WebImage",
        json!({
            "location": location, "disk_format": "raw", "container_format": "bare", "os_distro": "debian",
            "extra_properties": { "team": "web", "old": "yes" }, "tags": ["a"], "members": [NOBODY], "visibility": "shared",
        }),
        json!({ "os_distro": "alpine", "extra_properties": { "team": "db" }, "tags": ["b"], "active": false, "members": [] }),
        json!({ "os_distro": "alpine", "team": "db", "tags": ["b"], "status": "deactivated" }),
        json!({ "disk_format": "qcow2" }),
    )
    .live(&cloud)
    .await;
}
