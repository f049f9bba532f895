//! Tests of updates whose correct result was established by running the same update with Heat.

use anneal_openstack_fake::Fault;
use serde_json::json;

use crate::support::{Cloud, Resource, writes_during};

const NET: &str = "OS::Neutron::Net";
const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";
const SUBNET: &str = "OS::Neutron::Subnet";
const VOLUME: &str = "OS::Cinder::Volume";

#[tokio::test]
async fn unchanged_read_only_value_spec_is_not_sent() {
    let cloud = Cloud::start().await;
    let declared = json!({ "value_specs": { "mtu": 1300, "availability_zone_hints": [] } });
    let mut net = Resource::create(&cloud, "net", NET, declared).await;
    net.declared["value_specs"]["mtu"] = 1200.into();
    net.update().await;
    assert_eq!(net.attribute("mtu").await, 1200);
    net.delete().await;
}

#[tokio::test]
async fn binding_profile_is_merged_and_null_removes_a_key() {
    let cloud = Cloud::start_as_admin().await;
    let net = Resource::create(&cloud, "net", NET, json!({})).await;
    let specs = json!({ "binding:profile": { "pci_slot": "0a", "old": 1 } });
    let declared = json!({ "network": net.id(), "value_specs": specs });
    let mut port = Resource::create(&cloud, "port", PORT, declared).await;
    port.declared["value_specs"]["binding:profile"] = json!({ "new": 2, "old": null });
    port.update().await;
    let profile = &port.attribute("show").await["binding:profile"];
    assert_eq!(*profile, json!({ "pci_slot": "0a", "new": 2 }));
    port.delete().await;
    net.delete().await;
}

#[tokio::test]
async fn removed_device_owner_is_cleared() {
    let cloud = Cloud::start().await;
    let declared = json!({ "network": "private", "device_owner": "vip", "device_id": "first" });
    let mut port = Resource::create(&cloud, "port", PORT, declared).await;
    port.declared = json!({ "network": "private", "device_id": "first" });
    port.update().await;
    assert_eq!(port.made.attributes["device_owner"], "");
    assert_eq!(port.attribute("device_id").await, "first");
    port.delete().await;
}

#[tokio::test]
async fn automatic_gateway_applies_only_to_a_new_subnet() {
    let cloud = Cloud::start().await;
    let net = Resource::create(&cloud, "net", NET, json!({})).await;
    let declared = json!({ "network": net.id(), "cidr": "10.7.0.0/24", "gateway_ip": "auto" });
    let mut subnet = Resource::create(&cloud, "subnet", SUBNET, declared).await;
    assert_eq!(subnet.attribute("gateway_ip").await, "10.7.0.1");
    subnet.declared["gateway_ip"] = "".into();
    subnet.update().await;
    subnet.declared["gateway_ip"] = "auto".into();
    let failure = subnet.try_update().await.expect_err("the update fails");
    assert!(failure.message.contains("new subnet"), "{failure}");
    subnet.delete().await;
    net.delete().await;
}

#[tokio::test]
async fn network_reports_its_segments_to_an_administrator() {
    let cloud = Cloud::start_as_admin().await;
    let net = Resource::create(&cloud, "net", NET, json!({})).await;
    let segments = net.attribute("segments").await;
    assert_eq!(segments.as_array().map(Vec::len), Some(1), "{segments}");
    assert_eq!(segments[0]["network_id"], net.id());
    net.delete().await;
}

#[tokio::test]
async fn renaming_a_volume_leaves_its_description_alone() {
    let cloud = Cloud::start().await;
    let mut volume = Resource::create(&cloud, "volume", VOLUME, json!({ "size": 1 })).await;
    volume.declared["name"] = "renamed".into();
    let writes = writes_during(&cloud, volume.update()).await;
    assert!(!writes.concat().contains("description"), "{writes:?}");
    assert_eq!(volume.attribute("display_name").await, "renamed");
    volume.delete().await;
}

#[tokio::test]
async fn removed_encryption_setting_is_reset() {
    let cloud = Cloud::start_as_admin().await;
    let declared = json!({ "name": format!("encrypted-{}", std::process::id()) });
    let kind = Resource::create(&cloud, "type", "OS::Cinder::VolumeType", declared).await;
    let plain = json!({ "volume_type": kind.id(), "provider": "luks" });
    let mut sized = plain.clone();
    sized["key_size"] = 512.into();
    let type_name = "OS::Cinder::EncryptedVolumeType";
    let mut encryption = Resource::create(&cloud, "encryption", type_name, sized).await;
    encryption.declared = plain;
    encryption.update().await;
    assert_eq!(encryption.attribute("show").await["key_size"], json!(null));
    encryption.delete().await;
    kind.delete().await;
}

#[tokio::test]
async fn server_reports_its_tags() {
    let cloud = Cloud::start().await;
    let networks = json!([{ "allocate_network": "none" }]);
    let declared = json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks });
    let mut server = Resource::create(&cloud, "server", SERVER, declared).await;
    assert_eq!(server.made.attributes["tags"], json!([]));
    server.declared["tags"] = json!(["web", "blue"]);
    server.update().await;
    assert_eq!(server.attribute("tags").await, json!(["blue", "web"]));
    server.delete().await;
}

#[tokio::test]
async fn detached_address_is_not_recorded_while_nova_still_lists_it() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let networks = json!([{ "network": "private" }]);
    let declared = json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks });
    let mut server = Resource::create(&cloud, "server", SERVER, declared).await;
    let stale = json!({ "server": server.made.attributes["show"] });
    let read = Fault::on("compute", "GET", &format!("/servers/{}$", server.id()));
    // Make Nova return the server's old addresses for the next four reads. An update that did not
    // wait for the addresses to change would make only three reads, and so would record the old
    // addresses.
    cloud.fault(read.responds(200, stale).times(4));
    server.declared["networks"] = json!([{ "allocate_network": "none" }]);
    server.update().await;
    assert_eq!(server.made.attributes["networks"], json!({}));
    assert_eq!(server.drift().await, [""; 0]);
    server.delete().await;
}
