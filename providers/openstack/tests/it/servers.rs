//! Tests of server updates, replacement and deletion, including addresses, ports and security
//! groups.

use crate::support::{Cloud, Fixtures, Resource, done, found, prior, values};
use anneal_openstack_fake::Fault;
use anneal_provider::{Applied, ApplyRequest, ObjectState, Observed, Prior, Provider};
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
const SERVER: &str = "OS::Nova::Server";

fn server(networks: &Value) -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks })
}

#[tokio::test]
async fn added_interface_gets_server_security_groups() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, _) = fixtures.network("10.81.0.0/24").await;
    let web = cloud.create("web", GROUP, &json!({})).await;
    let mut declared = server(&json!([{ "network": "private" }]));
    declared["security_groups"] = json!([web.physical_id]);
    let object = cloud.create("server", SERVER, &declared).await;
    declared["networks"] = json!([{ "network": "private" }, { "network": net }]);
    let object = done(cloud.update("server", SERVER, &object, &declared).await);

    let groups = object.attributes["show"]["security_groups"].as_array();
    let groups = groups.expect("the server has security groups");
    let name = &web.attributes["show"]["name"];
    assert!(
        groups.iter().all(|group| group["name"] == *name),
        "{groups:?}"
    );

    cloud.delete("server", SERVER, &object).await;
    cloud.delete("web", GROUP, &web).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn agent_digest_survives_metadata_update() {
    let cloud = Cloud::start().await;
    let mut ctx = cloud.call("server");
    ctx.signal_url = "http://cluster.example.com:7400".into();
    let mut declared = server(&json!([{ "network": "private" }]));
    declared["user_data_format"] = json!("SOFTWARE_CONFIG");
    declared["metadata"] = json!({ "tier": "web" });
    let properties = values(&declared);
    let create = ApplyRequest::Create {
        type_name: SERVER,
        properties: &properties,
    };
    let object = done(
        cloud
            .provider
            .apply(&ctx, create)
            .await
            .expect("the create should succeed"),
    );
    let digest = object.attributes["anneal_agent"].clone();
    assert_eq!(digest.as_str().map(str::len), Some(64), "{object:?}");

    declared["metadata"] = json!({ "tier": "db" });
    let object = done(cloud.update("server", SERVER, &object, &declared).await);
    assert_eq!(object.attributes["anneal_agent"], digest);
    let Observed::Present(found) = cloud.read("server", SERVER, &object).await else {
        panic!("the server should exist");
    };
    assert!(found.differences.is_empty(), "{found:?}");
    cloud.delete("server", SERVER, &object).await;
}

#[tokio::test]
async fn allocate_network_attaches_and_detaches_interface() {
    let cloud = Cloud::start().await;
    // Skip this test on a real cloud. Its project may have several networks, and Nova then
    // rejects `allocate_network: auto`.
    cloud.require_fake();
    let with_allocation = |word: &str| server(&json!([{ "allocate_network": word }]));
    let mut object = cloud
        .create("server", SERVER, &with_allocation("none"))
        .await;
    assert_eq!(object.attributes["networks"], json!({}));
    object = done(
        cloud
            .update("server", SERVER, &object, &with_allocation("auto"))
            .await,
    );
    assert!(
        object.attributes["networks"]["private"][0].is_string(),
        "{object:?}"
    );
    object = done(
        cloud
            .update("server", SERVER, &object, &with_allocation("none"))
            .await,
    );
    assert_eq!(object.attributes["networks"], json!({}));
    cloud.delete("server", SERVER, &object).await;
}

#[tokio::test]
async fn soft_deleted_server_is_absent_and_force_deleted() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    fake.keep_deleted_servers();
    let mut fixtures = Fixtures::new(&cloud);
    let (net, _) = fixtures.network("10.83.0.0/24").await;
    let declared = server(&json!([{ "network": net }]));
    let created = cloud.create("server", SERVER, &declared).await;

    // Simulate a user deleting the server outside Anneal, which leaves the server soft-deleted.
    // Anneal follows its own delete with a force-delete, so make that second request fail.
    fake.fault(Fault::on("compute", "POST", "/action$").refused(403));
    let deletion = ApplyRequest::Delete {
        type_name: SERVER,
        prior: prior(&created),
        half_made: false,
    };
    let deletion = cloud.provider.apply(&cloud.call("server"), deletion).await;
    assert!(deletion.is_err(), "{deletion:?}");
    fake.clear_faults();
    let read = cloud.read("server", SERVER, &created).await;
    assert!(matches!(read, Observed::Absent { .. }), "{read:?}");
    let update = cloud.update("server", SERVER, &created, &declared).await;
    assert_eq!(update, Applied::Gone);

    cloud.delete("server", SERVER, &created).await;
    assert_eq!(fake.inventory()["servers"], json!([]));
    fixtures.clear().await;
}

#[tokio::test]
async fn rebuild_waits_for_the_other_requests_of_an_update() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let mut declared = server(&json!([{ "network": "private" }]));
    declared["user_data_update_policy"] = "REBUILD".into();
    let mut resource = Resource::create(&cloud, "server", SERVER, declared).await;
    resource.declared["user_data"] = "new".into();
    resource.declared["tags"] = json!(["new"]);
    fake.fault(Fault::on("compute", "POST", "/action").refused(403));
    fake.fault(Fault::on("compute", "PUT", "/tags").refused(400));
    let failure = resource.try_update().await.unwrap_err();
    assert!(failure.message.contains("/tags"), "{failure}");
    fake.clear_faults();

    // A gateway's timeout fails the update only if the rebuild has not begun.
    fake.fault(Fault::on("compute", "POST", "/action").refused(504));
    assert!(resource.try_update().await.is_err());
    fake.clear_faults();
    fake.fault(Fault::on("compute", "POST", "/action").fail_after(504));
    resource.update().await;
    fake.clear_faults();

    // A rollback rebuilds the server only if the update did.
    for (policy, rebuilds) in [("IGNORE", 0), ("REBUILD", 1)] {
        let old = resource.declared.clone();
        resource.declared["user_data"] = "newer".into();
        resource.declared["user_data_update_policy"] = policy.into();
        resource.update().await;
        let writes = crate::support::writes_during(&cloud, resource.roll_back(old)).await;
        assert_eq!(writes.len(), rebuilds, "{writes:?}");
    }
    resource.protect();
    resource.declared["user_data"] = "newest".into();
    assert!(resource.try_update().await.is_err());
    resource.delete().await;
}

#[tokio::test]
async fn rollback_undoes_an_update_with_an_unknown_outcome() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let old = server(&json!([{ "network": "private" }]));
    let mut resource = Resource::create(&cloud, "server", SERVER, old.clone()).await;
    resource.declared["metadata"] = json!({ "release": "2" });
    resource.declared["tags"] = json!(["new"]);
    fake.fault(Fault::on("compute", "PUT", "/tags").fail_after(500));
    assert!(resource.try_update().await.is_err());
    fake.clear_faults();
    resource.probe_update().await;
    resource.declared = old;
    resource.update().await;
    assert!(resource.attribute("show").await["metadata"]["release"].is_null());
    assert!(
        fake.journal()
            .iter()
            .any(|request| request.body == json!({ "tags": [] }))
    );
    resource.delete().await;
}

#[tokio::test]
async fn server_is_suspended_while_its_stack_is_suspended() {
    let cloud = Cloud::start().await;
    let declared = server(&json!([{ "network": "private" }]));
    let object = cloud.create("server", SERVER, &declared).await;
    let status = async |object: &ObjectState| {
        let found = found(cloud.read("server", SERVER, object).await);
        found.made.attributes["show"]["status"].clone()
    };
    let mut suspended = declared.clone();
    suspended["suspended"] = true.into();
    let object = done(cloud.update("server", SERVER, &object, &suspended).await);
    assert_eq!(status(&object).await, "SUSPENDED");
    // An unrelated update must not resume the server.
    suspended["metadata"] = json!({ "a": "b" });
    let object = done(cloud.update("server", SERVER, &object, &suspended).await);
    assert_eq!(status(&object).await, "SUSPENDED");

    // Resuming must not refresh an attribute, which could replace a dependent resource.
    let mut object = object;
    object.attributes["networks"] = json!({});
    let before = values(&suspended);
    let mut properties = before.clone();
    properties.remove("suspended");
    let request = ApplyRequest::Update {
        type_name: SERVER,
        prior: Prior {
            properties: Some(&before),
            ..prior(&object)
        },
        properties: &properties,
        heard: None,
    };
    let resumed = cloud.provider.apply(&cloud.call("server"), request).await;
    let resumed = done(resumed.expect("the server should resume"));
    assert_eq!(resumed.attributes, object.attributes);
    assert_eq!(status(&object).await, "ACTIVE");
    cloud.delete("server", SERVER, &object).await;
}

#[tokio::test]
async fn generated_key_pair_survives_its_default_type_and_a_malformed_key() {
    let cloud = Cloud::start().await;
    let declared = json!({ "name": "screened", "save_private_key": true });
    let mut pair = Resource::create(&cloud, "pair", "OS::Nova::KeyPair", declared).await;
    let private_key = pair.attribute("private_key").await;
    pair.declared["type"] = "x509".into();
    assert!(pair.try_update().await.is_err());
    pair.declared["type"] = "ssh".into();
    pair.update().await;
    assert_eq!(pair.attribute("private_key").await, private_key);
    pair.declared["public_key"] = "ssh-rsa AAAA".into();
    assert!(pair.try_update().await.is_err());
    pair.declared["public_key"] = pair.attribute("public_key").await;
    assert!(matches!(
        pair.try_update().await,
        Ok(Applied::NeedsReplace { .. })
    ));
    pair.delete().await;
}
