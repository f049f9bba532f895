//! Servers that are changed, replaced and deleted with what they hold: addresses, ports, security groups.

use crate::support::{Cloud, Ground, done, found, prior, values};
use anneal_openstack_stand_in::Fault;
use anneal_provider::{Applied, ApplyRequest, Made, Observed, Prior, Provider};
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
const SERVER: &str = "OS::Nova::Server";

fn server(networks: &Value) -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks })
}

#[tokio::test]
async fn a_network_that_is_added_has_the_security_groups_of_the_server() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (net, _) = ground.network("10.81.0.0/24").await;
    let web = cloud.create("web", GROUP, &json!({})).await;
    let mut declared = server(&json!([{ "network": "private" }]));
    declared["security_groups"] = json!([web.physical_id]);
    let made = cloud.create("server", SERVER, &declared).await;
    declared["networks"] = json!([{ "network": "private" }, { "network": net }]);
    let made = done(cloud.update("server", SERVER, &made, &declared).await);

    let groups = made.attributes["show"]["security_groups"].as_array();
    let groups = groups.expect("it has security groups");
    let name = &web.attributes["show"]["name"];
    assert!(
        groups.iter().all(|group| group["name"] == *name),
        "{groups:?}"
    );

    cloud.delete("server", SERVER, &made).await;
    cloud.delete("web", GROUP, &web).await;
    ground.clear().await;
}

#[tokio::test]
async fn the_agent_on_a_server_is_known_by_a_digest_that_no_change_takes_away() {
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
    let made = done(
        cloud
            .provider
            .apply(&ctx, create)
            .await
            .expect("it is made"),
    );
    let digest = made.attributes["anneal_agent"].clone();
    assert_eq!(digest.as_str().map(str::len), Some(64), "{made:?}");

    declared["metadata"] = json!({ "tier": "db" });
    let made = done(cloud.update("server", SERVER, &made, &declared).await);
    assert_eq!(made.attributes["anneal_agent"], digest);
    let Observed::Present(found) = cloud.read("server", SERVER, &made).await else {
        panic!("it is there");
    };
    assert!(found.differences.is_empty(), "{found:?}");
    cloud.delete("server", SERVER, &made).await;
}

#[tokio::test]
async fn a_server_gets_and_loses_the_network_that_nova_chooses() {
    let cloud = Cloud::start().await;
    if cloud.stand_in.is_none() {
        // A real project may have several, of which Nova chooses none.
        return;
    }
    let by_word = |word: &str| server(&json!([{ "allocate_network": word }]));
    let mut made = cloud.create("server", SERVER, &by_word("none")).await;
    assert_eq!(made.attributes["networks"], json!({}));
    made = done(
        cloud
            .update("server", SERVER, &made, &by_word("auto"))
            .await,
    );
    assert!(
        made.attributes["networks"]["private"][0].is_string(),
        "{made:?}"
    );
    made = done(
        cloud
            .update("server", SERVER, &made, &by_word("none"))
            .await,
    );
    assert_eq!(made.attributes["networks"], json!({}));
    cloud.delete("server", SERVER, &made).await;
}

#[tokio::test]
async fn a_deleted_server_holds_nothing_where_nova_keeps_it_for_a_while() {
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    stand_in.keep_deleted_servers();
    let mut ground = Ground::of(&cloud);
    let (net, _) = ground.network("10.83.0.0/24").await;
    let declared = server(&json!([{ "network": net }]));
    let made = cloud.create("server", SERVER, &declared).await;

    // Somebody else's deletion ends where Nova begins to keep it.
    stand_in.fault(Fault::on("compute", "POST", "/action$").refused(403));
    let deletion = ApplyRequest::Delete {
        type_name: SERVER,
        prior: prior(&made),
        half_made: false,
    };
    let deletion = cloud.provider.apply(&cloud.call("server"), deletion).await;
    assert!(deletion.is_err(), "{deletion:?}");
    stand_in.forget_faults();
    let read = cloud.read("server", SERVER, &made).await;
    assert!(matches!(read, Observed::Absent { .. }), "{read:?}");
    let update = cloud.update("server", SERVER, &made, &declared).await;
    assert_eq!(update, Applied::Gone);

    cloud.delete("server", SERVER, &made).await;
    assert_eq!(stand_in.inventory()["servers"], json!([]));
    ground.clear().await;
}

#[tokio::test]
async fn a_server_sleeps_while_its_stack_is_suspended() {
    let cloud = Cloud::start().await;
    let declared = server(&json!([{ "network": "private" }]));
    let made = cloud.create("server", SERVER, &declared).await;
    let status = async |made: &Made| {
        let found = found(cloud.read("server", SERVER, made).await);
        found.made.attributes["show"]["status"].clone()
    };
    let mut asleep = declared.clone();
    asleep["suspended"] = true.into();
    let made = done(cloud.update("server", SERVER, &made, &asleep).await);
    assert_eq!(status(&made).await, "SUSPENDED");
    // What else is changed of it wakes nobody.
    asleep["metadata"] = json!({ "a": "b" });
    let made = done(cloud.update("server", SERVER, &made, &asleep).await);
    assert_eq!(status(&made).await, "SUSPENDED");

    let (before, properties) = (values(&asleep), values(&declared));
    let request = ApplyRequest::Update {
        type_name: SERVER,
        prior: Prior {
            properties: Some(&before),
            ..prior(&made)
        },
        properties: &properties,
        heard: None,
    };
    let woken = cloud.provider.apply(&cloud.call("server"), request).await;
    let made = done(woken.expect("it wakes"));
    assert_eq!(status(&made).await, "ACTIVE");
    cloud.delete("server", SERVER, &made).await;
}
