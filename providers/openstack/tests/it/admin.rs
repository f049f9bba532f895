//! What only administrators make. On the stand-in only: who tries a real cloud need not be one.

use crate::support::{Cloud, found, told};
use anneal_openstack_stand_in::Fault;
use anneal_provider::{Observed, Verdict};
use serde_json::{Value, json};

const FLAVOR: &str = "OS::Nova::Flavor";
const KEY_PAIR: &str = "OS::Nova::KeyPair";
const TYPE: &str = "OS::Cinder::VolumeType";

#[tokio::test]
async fn projects_are_called_by_their_names() {
    let cloud = Cloud::start_as_admin().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let one = |kind: &str, name: &str| -> Value {
        let all = stand_in.inventory();
        let mut all = all[kind].as_array().into_iter().flatten();
        all.find(|one| one["name"] == name)
            .cloned()
            .unwrap_or_default()
    };
    let (own, demo) = (
        one("networks", "public")["project_id"].clone(),
        one("networks", "private")["project_id"].clone(),
    );
    let fast = json!({ "name": "fast", "is_public": false, "projects": ["demo"] });
    let fast = cloud.create("fast", TYPE, &fast).await;
    assert_eq!(one("volume_types", "fast")["projects"], json!([demo]));
    let small =
        json!({ "name": "small", "ram": 64, "vcpus": 1, "is_public": false, "tenants": ["demo"] });
    let small = cloud.create("small", FLAVOR, &small).await;
    assert_eq!(one("flavors", "small")["projects"], json!([demo]));
    let tiny = json!({ "name": "tiny", "ram": 64, "vcpus": 1, "is_public": false });
    let tiny = cloud.create("tiny", FLAVOR, &tiny).await;
    assert_eq!(one("flavors", "tiny")["projects"], json!([own]));

    cloud.delete("tiny", FLAVOR, &tiny).await;
    cloud.delete("small", FLAVOR, &small).await;
    cloud.delete("fast", TYPE, &fast).await;
}

#[tokio::test]
async fn a_volume_type_that_was_made_without_an_answer_is_found_though_pages_repeat() {
    let cloud = Cloud::start_as_admin().await;
    if cloud.stand_in.is_none() {
        return;
    }
    let fast = json!({ "name": "fast" });
    let lost = Fault::on("volume", "POST", "/types$").denied(504).times(1);
    cloud.fault(lost);
    let failure = cloud.try_create("fast", TYPE, &fast).await;
    let failure = failure.expect_err("it is not answered");
    assert_eq!(failure.verdict, Verdict::Unknown, "{failure}");
    let there = found(cloud.look("fast", TYPE, &fast).await).made;
    cloud.delete("fast", TYPE, &there).await;
    let again = cloud.look("fast", TYPE, &fast).await;
    assert!(matches!(again, Observed::Absent { .. }), "{again:?}");
}

#[tokio::test]
async fn a_key_pair_of_another_user_is_found_there() {
    let cloud = Cloud::start_as_admin().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let public_key =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1dBkv1mSPbfb8T9Wvk0P7yEJt1wYbQWn3vQF4xS2Qk me@here";
    let theirs = json!({ "name": "key", "public_key": public_key, "user": "demo" });
    let own = json!({ "name": "key", "public_key": public_key });
    let at_demo = cloud.create("theirs", KEY_PAIR, &theirs).await;
    let at_admin = cloud.create("own", KEY_PAIR, &own).await;
    assert_eq!(at_demo.reference_id.as_deref(), Some("key"));
    assert_eq!(at_admin.physical_id, "key");

    let read = found(cloud.read("theirs", KEY_PAIR, &at_demo).await);
    assert_eq!(told(&read), Vec::<String>::new());
    let lost = found(cloud.look("theirs", KEY_PAIR, &theirs).await);
    assert_eq!(lost.made.physical_id, at_demo.physical_id);
    cloud.delete("theirs", KEY_PAIR, &at_demo).await;
    found(cloud.read("own", KEY_PAIR, &at_admin).await);
    cloud.delete("own", KEY_PAIR, &at_admin).await;
    assert_eq!(stand_in.inventory()["keypairs"], json!([]));
}
