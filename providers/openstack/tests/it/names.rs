//! Tests of the constraint checks that look up names and IDs when a template is submitted. These
//! run only against the fake cloud, whose contents are known.

use crate::engine::Engine;
use crate::support::Cloud;
use anneal_provider::ConstraintCheck;
use serde_json::json;

#[tokio::test]
async fn constraints_accept_both_names_and_ids() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let existing = fake.inventory();
    for (constraint, kind) in [
        ("glance.image", "images"),
        ("neutron.network", "networks"),
        ("nova.flavor", "flavors"),
        ("cinder.vtype", "volume_types"),
    ] {
        let object = &existing[kind][0];
        for reference in [&object["id"], &object["name"]] {
            let checked = cloud.check(constraint, reference).await;
            assert_eq!(checked, ConstraintCheck::Fits, "{constraint}: {reference}");
        }
        let unknown_id = json!("6c33e42f-4e87-4e01-8bd8-4dc7f2b2c43a");
        let checked = cloud.check(constraint, &unknown_id).await;
        assert!(
            matches!(checked, ConstraintCheck::Refused(_)),
            "{constraint}: {checked:?}"
        );
    }
}

#[tokio::test]
async fn keystone_names_can_be_qualified_with_a_domain() {
    let cloud = Cloud::start_as_admin().await;
    cloud.require_fake();
    for (reference, exists) in [
        ("demo{Default}", true),
        ("demo{default}", true),
        ("demo{Other}", false),
        ("nobody{Default}", false),
    ] {
        let checked = cloud.check("keystone.user", &json!(reference)).await;
        assert_eq!(checked == ConstraintCheck::Fits, exists, "{checked:?}");
    }
}

#[tokio::test]
async fn administrator_cannot_name_the_security_group_of_another_project() {
    const GROUP: &str = "OS::Neutron::SecurityGroup";
    let cloud = Cloud::start_as_admin().await;
    let (admin, _) = Engine::on(&cloud);
    let (web, tenant) = (json!({ "name": "web" }), admin.as_user("demo", "demo"));
    tenant.create("theirs", GROUP, web.clone()).await;
    let port = json!({ "network": "private", "security_groups": ["web"] });
    let refused = cloud.try_create("port", "OS::Neutron::Port", &port).await;
    let message = refused.expect_err("the name is not resolved").message;
    assert!(message.contains("`web` not found"), "{message}");

    let own = cloud.create("own", GROUP, &web).await;
    let port = cloud.create("port", "OS::Neutron::Port", &port).await;
    let groups = &port.attributes["show"]["security_groups"];
    assert_eq!(*groups, json!([own.physical_id]));
}

#[tokio::test]
async fn name_that_moves_to_another_object_is_resolved_again() {
    const NETWORK: &str = "OS::Neutron::Net";
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let (name, named) = (json!("blue"), json!({ "name": "blue" }));
    let old = cloud.create("old", NETWORK, &named).await;
    let checked = cloud.check("neutron.network", &name).await;
    assert_eq!(checked, ConstraintCheck::Fits);

    let renamed = json!({ "name": "retired" });
    cloud.update("old", NETWORK, &old, &renamed).await;
    let new = cloud.create("new", NETWORK, &named).await;
    cloud.check("neutron.network", &name).await;
    let port = json!({ "network": name });
    let port = cloud.create("port", "OS::Neutron::Port", &port).await;
    assert_eq!(
        port.attributes["show"]["network_id"],
        json!(new.physical_id)
    );
}
