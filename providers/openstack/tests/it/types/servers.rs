//! Lifecycle tests of Nova floating IPs, host aggregates, quotas, Cinder admin types and Glance
//! images.

use anneal_test_support::skip;
use serde_json::json;

use super::{UNKNOWN_ID, lifecycle, unique_name};
use crate::support::{Cloud, Fixtures, format_differences, found};

#[tokio::test]
async fn nova_floating_ip_lifecycle() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.87.0.0/24").await;
    let out = json!({ "external_gateway_info": { "network": "public" } });
    let router = fixtures.add("router", "OS::Neutron::Router", out).await;
    let joined = json!({ "router": router, "subnet": subnet });
    fixtures
        .add("interface", "OS::Neutron::RouterInterface", joined)
        .await;
    let server = json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": net }] });
    let server = fixtures.add("server", "OS::Nova::Server", server).await;

    let address = lifecycle(
        "OS::Nova::FloatingIP",
        json!({}),
        json!({}),
        json!({}),
        json!({ "pool": "private" }),
    );
    let object = address.create_and_update(&cloud).await;
    assert_eq!(
        object.attributes["ip"],
        object.attributes["show"]["floating_ip_address"]
    );
    lifecycle(
        "OS::Nova::FloatingIPAssociation",
        json!({ "floating_ip": object.physical_id, "server_id": server }),
        json!({}),
        json!({ "floating_ip_address": object.attributes["ip"] }),
        json!({ "floating_ip": UNKNOWN_ID }),
    )
    .run(&cloud)
    .await;
    address.delete(&cloud, &object).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn nova_and_cinder_admin_types_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    lifecycle(
        "OS::Nova::HostAggregate",
        json!({ "name": unique_name(&cloud, "fast"), "metadata": { "ssd": "yes", "old": "1" }, "hosts": ["mini"] }),
        json!({ "metadata": { "ssd": "no" }, "hosts": [], "name": unique_name(&cloud, "slow") }),
        json!({ "metadata": { "ssd": "no" }, "hosts": [], "name": unique_name(&cloud, "slow") }),
        json!({}),
    )
    .run(&cloud)
    .await;
    for (type_name, one, two) in [
        ("OS::Nova::Quota", "instances", "cores"),
        ("OS::Cinder::Quota", "volumes", "gigabytes"),
    ] {
        let quota = lifecycle(
            type_name,
            json!({ "project": "demo", one: 70_000, two: 70_001 }),
            json!({ one: 70_002 }),
            json!({ one: 70_002, two: 70_001 }),
            json!({ "project": "admin" }),
        );
        let object = quota.create_and_update(&cloud).await;
        cloud.delete(type_name, type_name, &object).await;
        let usual = found(cloud.read(type_name, type_name, &object).await);
        assert_eq!(
            format_differences(&usual).len(),
            2,
            "{type_name} should be reset to its defaults"
        );
    }

    let mut fixtures = Fixtures::new(&cloud);
    let kind = |word: &str| json!({ "name": unique_name(&cloud, word) });
    let gold = fixtures
        .add("gold", "OS::Cinder::VolumeType", kind("gold"))
        .await;
    let iron = fixtures
        .add("iron", "OS::Cinder::VolumeType", kind("iron"))
        .await;
    lifecycle(
        "OS::Cinder::EncryptedVolumeType",
        json!({ "volume_type": gold, "provider": "luks", "key_size": 256 }),
        json!({ "cipher": "aes-xts-plain64", "key_size": 512 }),
        json!({ "cipher": "aes-xts-plain64", "key_size": 512, "provider": "luks" }),
        json!({ "volume_type": iron }),
    )
    .run(&cloud)
    .await;
    let specs = lifecycle(
        "OS::Cinder::QoSSpecs",
        json!({ "name": unique_name(&cloud, "specs"), "specs": { "consumer": "front-end", "read_iops_sec": "10", "old": "1" } }),
        json!({ "specs": { "consumer": "back-end", "read_iops_sec": "20" } }),
        json!({ "consumer": "back-end", "specs": { "read_iops_sec": "20" } }),
        json!({ "name": "another" }),
    );
    let object = specs.create_and_update(&cloud).await;
    assert_eq!(
        object.attributes["show"]["specs"],
        json!({ "read_iops_sec": "20" })
    );
    let joined = lifecycle(
        "OS::Cinder::QoSAssociation",
        json!({ "qos_specs": object.physical_id, "volume_types": [gold] }),
        json!({ "volume_types": [iron] }),
        json!({ "joined": { iron.as_str(): true } }),
        json!({ "qos_specs": UNKNOWN_ID }),
    );
    let association = joined.create_and_update(&cloud).await;
    assert_eq!(
        association.attributes["show"]["joined"],
        json!({ iron.as_str(): true })
    );
    cloud
        .delete(joined.type_name, joined.type_name, &association)
        .await;
    specs.delete(&cloud, &object).await;
    fixtures.clear().await;
}

/// Environment variable with the URL of an image that the real cloud's Glance can download.
const REAL_IMAGE: &str = "ANNEAL_TEST_IMAGE_URL";

#[tokio::test]
async fn web_image_lifecycle() {
    let cloud = Cloud::start().await;
    let location = match (&cloud.fake, std::env::var(REAL_IMAGE)) {
        (Some(_), _) => "http://127.0.0.1/image".to_owned(),
        (None, Ok(location)) => location,
        (None, Err(_)) => skip(format!("needs the URL of an image in {REAL_IMAGE}")),
    };
    lifecycle(
        "OS::Glance::WebImage",
        json!({
            "location": location, "disk_format": "raw", "container_format": "bare", "os_distro": "debian",
            "extra_properties": { "team": "web", "old": "yes" }, "tags": ["a"], "members": [UNKNOWN_ID], "visibility": "shared",
        }),
        json!({ "os_distro": "alpine", "extra_properties": { "team": "db" }, "tags": ["b"], "active": false, "members": [] }),
        json!({ "os_distro": "alpine", "team": "db", "tags": ["b"], "status": "deactivated" }),
        json!({ "disk_format": "qcow2" }),
    )
    .run(&cloud)
    .await;
}
