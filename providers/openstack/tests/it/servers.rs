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
    if cloud.fake.is_none() {
        // Skip this test on a real cloud. Its project may have several networks, and Nova then
        // rejects `allocate_network: auto`.
        return;
    }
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
    let Some(fake) = &cloud.fake else {
        return;
    };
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
    let Some(fake) = &cloud.fake else {
        return;
    };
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
