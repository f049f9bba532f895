//! Tests that an instance adopts, updates and deletes only its own objects, even if a listing or an
//! ID is misleading.

use anneal_openstack_fake::Fault;
use anneal_provider::Applied;
use serde_json::json;

use crate::engine::{Engine, KEY_PAIR, NET, VOLUME};
use crate::support::Cloud;

#[tokio::test]
async fn server_deletes_only_its_own_ports_if_filters_are_ignored() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    for name in ["database", "cache", "queue"] {
        let properties = json!({ "network": "private" });
        engine.create(name, "OS::Neutron::Port", properties).await;
    }
    let others = fake.inventory()["ports"].take();
    fake.fault(
        Fault::on("network", "GET", "s$")
            .ignores_filters()
            .page_size(1),
    );
    let subnet = json!({ "subnet": "private-subnet" });
    let properties = json!({ "image": "tiny", "flavor": "m1.nano", "networks": [subnet, subnet] });
    let server = engine.create("vm", "OS::Nova::Server", properties).await;
    engine
        .delete(&server)
        .await
        .expect("the delete should succeed");
    assert_eq!(fake.inventory()["ports"], others);
}

#[tokio::test]
async fn lost_create_adopts_no_other_object_if_filters_are_ignored() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let (router, interface) = ("OS::Neutron::Router", "OS::Neutron::RouterInterface");
    let used = engine.create("used", router, json!({})).await;
    let unused = engine.create("unused", router, json!({})).await;
    let properties = json!({ "router": used.made.physical_id, "subnet": "private-subnet" });
    let mut properties = engine.create("a", interface, properties).await.properties;
    properties["router"] = unused.made.physical_id.into();
    fake.fault(Fault::on("*", "GET", "s$").ignores_filters());
    for type_name in [interface, "OS::Glance::WebImage"] {
        let found = engine.find("lost", type_name, &properties).await;
        assert_eq!(found, Ok(None), "{type_name}");
    }
}

#[tokio::test]
async fn object_imported_by_another_cluster_is_not_deleted() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    for (type_name, properties) in [(NET, json!({})), (VOLUME, json!({ "size": 1 }))] {
        let original = engine.create("original", type_name, properties).await;
        let imported = engine.import("imported", &original).await;
        engine
            .delete(&original)
            .await
            .expect("the delete should succeed");
        assert_eq!(engine.exists(&imported).await, Ok(true), "{type_name}");
        assert_eq!(engine.delete(&imported).await, Ok(Applied::Deleted));
        assert_eq!(engine.exists(&imported).await, Ok(false), "{type_name}");
    }
}

#[tokio::test]
async fn object_imported_by_another_cluster_is_not_updated() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    for (type_name, properties) in [
        (NET, json!({})),
        (VOLUME, json!({ "size": 1 })),
        ("OS::Aodh::EventAlarm", json!({})),
    ] {
        let original = engine.create("original", type_name, properties).await;
        let imported = engine.import("imported", &original).await;
        let refused = engine.update(&original).await;
        let message = refused.expect_err("the object has a new owner").message;
        assert!(message.contains("-imported"), "{type_name}: {message}");
        let updated = engine.update(&imported).await;
        assert!(matches!(updated, Ok(Applied::Done(_))), "{updated:?}");
    }
}

#[tokio::test]
async fn object_that_reuses_an_id_is_not_deleted() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    let admin = engine.as_user("admin", "admin");
    let router = admin
        .create("router", "OS::Neutron::Router", json!({}))
        .await;
    let interface = json!({ "router": router.made.physical_id, "subnet": "private-subnet" });
    let cases = [
        (KEY_PAIR, json!({ "name": "key" })),
        (
            "OS::Nova::Flavor",
            json!({ "flavorid": "small", "ram": 64, "vcpus": 1 }),
        ),
        ("OS::Keystone::Region", json!({ "id": "north" })),
        ("OS::Neutron::RouterInterface", interface),
    ];
    for (type_name, properties) in cases {
        let first = admin.create("first", type_name, properties.clone()).await;
        admin
            .delete(&first)
            .await
            .expect("the delete should succeed");
        let second = admin.create("second", type_name, properties).await;
        admin
            .delete(&first)
            .await
            .expect("a repeated delete should succeed");
        assert_eq!(admin.exists(&second).await, Ok(true), "{type_name}");
    }
}
