//! Tests of changes that must not replace an object, and of the handover between a server and its
//! replacement.

use anneal_provider::{Applied, FailureEffect, HandoverStep, PlannedAction, Provider};
use serde_json::{Value, json};

use crate::support::{Cloud, Fixtures, Resource, found, values, writes_during};

const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";
const VOLUME: &str = "OS::Cinder::Volume";
const BACKUP: &str = "0b6b5f0e-6a1c-4d53-9a43-5d0c1c7f2a10";
const OTHER_BACKUP: &str = "1b6b5f0e-6a1c-4d53-9a43-5d0c1c7f2a11";

fn server(networks: Value) -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks })
}

fn is_deleted_first(cloud: &Cloud, resource: &Resource<'_>) -> bool {
    let mut schemas = cloud.provider.schemas().iter();
    let schema = schemas.find(|it| it.name == resource.type_name);
    schema
        .expect("the type has a schema")
        .deletes_before_create(&values(&resource.declared))
}

#[tokio::test]
async fn removing_backup_id_keeps_the_volume_and_a_rollback_keeps_its_data() {
    let cloud = Cloud::start().await;
    // The test needs a volume that declares `backup_id`, but a real cloud may have no backup
    // service. Create a plain volume, and import it with that declaration.
    let original = Resource::create(&cloud, "volume", VOLUME, json!({ "size": 1 })).await;
    let mut volume = original.in_new_cluster();
    let restored = json!({ "size": 1, "backup_id": BACKUP });
    volume.declared = restored.clone();
    volume.import(&original.id()).await;
    for declared in [json!({ "size": 1 }), restored] {
        volume.declared = declared;
        assert!(matches!(volume.plan().await, PlannedAction::Update { .. }));
        assert_eq!(writes_during(&cloud, volume.update()).await, [""; 0]);
    }
    volume.delete().await;
}

#[tokio::test]
async fn another_backup_id_is_restored_in_place() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let declared = json!({ "size": 1, "backup_id": BACKUP });
    let mut volume = Resource::create(&cloud, "volume", VOLUME, declared).await;
    volume.declared = json!({ "size": 1 });
    assert_eq!(writes_during(&cloud, volume.update()).await, [""; 0]);
    volume.declared["backup_id"] = json!(OTHER_BACKUP);
    let writes = writes_during(&cloud, volume.update()).await;
    let restore = format!("{OTHER_BACKUP}/restore");
    // A restore copies the source's metadata, so the ownership tag is written again.
    assert!(
        matches!(&writes[..], [first, tag] if first.contains(&restore) && tag.contains("/metadata")),
        "{writes:?}"
    );
}

#[tokio::test]
async fn naming_the_same_image_by_id_keeps_the_volume() {
    let cloud = Cloud::start().await;
    let declared = json!({ "size": 1, "image": "tiny" });
    let mut volume = Resource::create(&cloud, "volume", VOLUME, declared).await;
    let declared = server(json!([{ "network": "private" }]));
    let server = Resource::create(&cloud, "server", SERVER, declared).await;
    volume.declared["image"] = server.made.attributes["show"]["image"]["id"].clone();
    volume.update().await;
    server.delete().await;
    volume.delete().await;
}

#[tokio::test]
async fn port_extra_properties_change_in_place() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.98.0.0/24").await;
    let plain = [
        json!({ "subnet": subnet }),
        json!({ "subnet": subnet, "fixed_ip": "10.98.0.200" }),
        json!({ "network": net }),
    ];
    for entry in plain {
        let mut vm = Resource::create(&cloud, "server", SERVER, server(json!([entry]))).await;
        let address = vm.made.attributes["addresses"][&net][0].clone();
        let mut port = vm.made.clone();
        port.physical_id = address["port"]
            .as_str()
            .expect("the address has a port ID")
            .to_owned();
        for pairs in [&["10.98.0.100"][..], &["10.98.0.100", "10.98.0.101"], &[]] {
            let mut changed = entry.clone();
            if !pairs.is_empty() {
                let pairs: Value = pairs.iter().map(|ip| json!({ "ip_address": ip })).collect();
                changed["port_extra_properties"] = json!({ "allowed_address_pairs": pairs });
            }
            vm.declared["networks"] = json!([changed]);
            vm.update().await;
            let now = vm.attribute("networks").await;
            assert_eq!(now[&net], json!([address["addr"]]), "{changed}");
            let port = found(cloud.read("port", PORT, &port).await).made.attributes;
            let applied = port["allowed_address_pairs"].as_array().map(Vec::len);
            assert_eq!(applied, Some(pairs.len()), "{changed}");
            assert_eq!(port["device_id"], vm.id());
        }
        vm.delete().await;
    }
    fixtures.clear().await;
}

#[tokio::test]
async fn a_server_hands_its_port_or_address_to_its_successor_and_gets_it_back() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.99.0.0/24").await;
    let port = json!({ "network": net, "fixed_ips": [{ "ip_address": "10.99.0.10" }] });
    let port = fixtures.add("port", PORT, port).await;
    for (entry, address) in [
        (json!({ "port": port }), "10.99.0.10"),
        (
            json!({ "network": net, "fixed_ip": "10.99.0.11" }),
            "10.99.0.11",
        ),
        (
            json!({ "subnet": subnet, "fixed_ip": "10.99.0.12" }),
            "10.99.0.12",
        ),
    ] {
        let old = Resource::create(&cloud, "old", SERVER, server(json!([entry]))).await;
        assert!(!is_deleted_first(&cloud, &old));
        let successor = &values(&old.declared);
        let released = old.hand_over(HandoverStep::Release { successor }).await;
        assert_eq!(released, Ok(()), "{entry}");
        let new = Resource::create(&cloud, "new", SERVER, old.declared.clone()).await;
        assert_eq!(new.made.attributes["first_address"], address);

        let released = new.hand_over(HandoverStep::Release { successor }).await;
        assert_eq!(released, Ok(()), "{entry}");
        new.delete().await;
        assert_eq!(
            old.hand_over(HandoverStep::Restore).await,
            Ok(()),
            "{entry}"
        );
        assert_eq!(old.attribute("first_address").await, address);
        assert_eq!(old.drift().await, [""; 0]);
        old.delete().await;
    }
    fixtures.clear().await;
}

#[tokio::test]
async fn a_port_hands_its_address_to_its_successor_and_gets_it_back() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, _) = fixtures.network("10.100.0.0/24").await;
    let mut declared = json!({ "network": net, "fixed_ips": [{ "ip_address": "10.100.0.10" }] });
    let old = Resource::create(&cloud, "old", PORT, declared.clone()).await;
    assert!(!is_deleted_first(&cloud, &old));
    declared["mac_address"] = json!("fa:16:3e:12:34:56");
    let successor = &values(&declared);
    assert_eq!(
        old.hand_over(HandoverStep::Release { successor }).await,
        Ok(())
    );
    Resource::create(&cloud, "new", PORT, declared)
        .await
        .delete()
        .await;
    assert_eq!(old.hand_over(HandoverStep::Restore).await, Ok(()));
    assert_eq!(
        old.attribute("fixed_ips").await,
        old.made.attributes["fixed_ips"]
    );
    old.delete().await;
    fixtures.clear().await;
}

#[tokio::test]
async fn a_boot_volume_survives_the_replacement_of_its_server_in_either_order() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let port = fixtures
        .add("port", PORT, json!({ "network": "private" }))
        .await;
    let root = json!({ "size": 1, "image": "tiny" });
    let root = Resource::create(&cloud, "root", VOLUME, root).await;
    let declared = json!({
        "flavor": "m1.nano", "networks": [{ "port": port }],
        "block_device_mapping_v2": [{ "volume_id": root.id(), "delete_on_termination": true }],
    });
    let mut old = Resource::create(&cloud, "old", SERVER, declared).await;
    old.declared["user_data"] = json!("changed");
    assert!(matches!(
        old.try_update().await,
        Ok(Applied::NeedsReplace { .. })
    ));
    assert!(!is_deleted_first(&cloud, &old));

    let successor = &values(&old.declared);
    let refused = old.hand_over(HandoverStep::Release { successor }).await;
    assert_eq!(
        refused
            .expect_err("the boot volume should still be in use")
            .verdict,
        FailureEffect::NothingDone
    );
    assert_eq!(old.drift().await, [""; 0], "the port is still attached");

    assert_eq!(old.hand_over(HandoverStep::Preserve).await, Ok(()));
    old.delete().await;
    assert_eq!(root.attribute("status").await, "available");
    root.delete().await;
    fixtures.clear().await;
}

#[tokio::test]
async fn a_change_that_heat_rejects_replaces_nothing() {
    let cloud = Cloud::start_as_admin().await;
    let mut fixtures = Fixtures::new(&cloud);
    let domain = fixtures
        .add("domain", "OS::Keystone::Domain", json!({}))
        .await;
    let (net, _) = fixtures.network("10.101.0.0/24").await;
    let first = fixtures.add("first", PORT, json!({ "network": net })).await;
    let second = fixtures
        .add("second", PORT, json!({ "network": net }))
        .await;
    for (type_name, property, before, after) in [
        ("OS::Keystone::Project", "domain", &domain, "default"),
        ("OS::Keystone::User", "domain", &domain, "default"),
        ("OS::Keystone::Group", "domain", &domain, "default"),
        ("OS::Neutron::Trunk", "port", &first, second.as_str()),
    ] {
        let declared = json!({ property: before });
        let mut resource = Resource::create(&cloud, "it", type_name, declared).await;
        resource.declared[property] = json!(after);
        let refused = resource.try_update().await.expect_err(type_name);
        assert_eq!(refused.verdict, FailureEffect::NothingDone);
        resource.delete().await;
    }
    fixtures.clear().await;
}

#[tokio::test]
async fn a_server_that_another_stack_has_imported_keeps_its_port() {
    let cloud = Cloud::start().await;
    let port = Resource::create(&cloud, "port", PORT, json!({ "network": "private" })).await;
    let old = Resource::create(
        &cloud,
        "old",
        SERVER,
        server(json!([{ "port": port.id() }])),
    )
    .await;
    let mut imported = old.in_new_cluster();
    imported.import(&old.id()).await;
    let successor = &values(&old.declared);
    assert_eq!(
        old.hand_over(HandoverStep::Release { successor }).await,
        Ok(())
    );
    assert_eq!(port.attribute("device_id").await, old.id());
    imported.delete().await;
    port.delete().await;
}
