//! Tests of resource types that require the admin role. These run only against the fake cloud,
//! because the credentials for a real cloud may lack that role.

use crate::support::{Cloud, Resource, format_differences, found};
use anneal_openstack_fake::Fault;
use anneal_provider::{FailureEffect, Observed};
use serde_json::{Value, json};

const FLAVOR: &str = "OS::Nova::Flavor";
const KEY_PAIR: &str = "OS::Nova::KeyPair";
const TYPE: &str = "OS::Cinder::VolumeType";

#[tokio::test]
async fn project_access_lists_accept_project_names() {
    let cloud = Cloud::start_as_admin().await;
    let fake = cloud.require_fake();
    let find_named = |kind: &str, name: &str| -> Value {
        let all = fake.inventory();
        let mut all = all[kind].as_array().into_iter().flatten();
        all.find(|find_named| find_named["name"] == name)
            .cloned()
            .unwrap_or_default()
    };
    let (own, demo) = (
        find_named("networks", "public")["project_id"].clone(),
        find_named("networks", "private")["project_id"].clone(),
    );
    let fast = json!({ "name": "fast", "is_public": false, "projects": ["demo"] });
    let fast = cloud.create("fast", TYPE, &fast).await;
    assert_eq!(
        find_named("volume_types", "fast")["projects"],
        json!([demo])
    );
    let small =
        json!({ "name": "small", "ram": 64, "vcpus": 1, "is_public": false, "tenants": ["demo"] });
    let small = cloud.create("small", FLAVOR, &small).await;
    assert_eq!(find_named("flavors", "small")["projects"], json!([demo]));
    let tiny = json!({ "name": "tiny", "ram": 64, "vcpus": 1, "is_public": false });
    let tiny = cloud.create("tiny", FLAVOR, &tiny).await;
    assert_eq!(find_named("flavors", "tiny")["projects"], json!([own]));

    cloud.delete("tiny", FLAVOR, &tiny).await;
    cloud.delete("small", FLAVOR, &small).await;
    cloud.delete("fast", TYPE, &fast).await;
}

#[tokio::test]
async fn lost_volume_type_is_found_despite_repeated_pages() {
    let cloud = Cloud::start_as_admin().await;
    cloud.require_fake();
    let fast = json!({ "name": "fast" });
    let lost = Fault::on("volume", "POST", "/types$")
        .fail_after(504)
        .times(1);
    cloud.fault(lost);
    let failure = cloud.try_create("fast", TYPE, &fast).await;
    let failure = failure.expect_err("the create response should be lost");
    assert_eq!(failure.verdict, FailureEffect::Unknown, "{failure}");
    let existing = found(cloud.probe("fast", TYPE, &fast).await).made;
    cloud.delete("fast", TYPE, &existing).await;
    let again = cloud.probe("fast", TYPE, &fast).await;
    assert!(matches!(again, Observed::Absent { .. }), "{again:?}");
}

#[tokio::test]
async fn key_pair_is_managed_under_its_declared_user() {
    let cloud = Cloud::start_as_admin().await;
    let fake = cloud.require_fake();
    let public_key =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1dBkv1mSPbfb8T9Wvk0P7yEJt1wYbQWn3vQF4xS2Qk me@here";
    let theirs = json!({ "name": "key", "public_key": public_key, "user": "demo" });
    let own = json!({ "name": "key", "public_key": public_key });
    let at_demo = cloud.create("theirs", KEY_PAIR, &theirs).await;
    let at_admin = cloud.create("own", KEY_PAIR, &own).await;
    assert_eq!(at_demo.reference_id.as_deref(), Some("key"));
    assert_eq!(at_admin.physical_id, "key");

    let read = found(cloud.read("theirs", KEY_PAIR, &at_demo).await);
    assert_eq!(format_differences(&read), Vec::<String>::new());
    let lost = found(cloud.probe("theirs", KEY_PAIR, &theirs).await);
    assert_eq!(lost.made.physical_id, at_demo.physical_id);
    cloud.delete("theirs", KEY_PAIR, &at_demo).await;
    found(cloud.read("own", KEY_PAIR, &at_admin).await);
    cloud.delete("own", KEY_PAIR, &at_admin).await;
    assert_eq!(fake.inventory()["keypairs"], json!([]));
}

#[tokio::test]
async fn removing_a_limit_from_a_quota_resets_only_that_limit() {
    let cloud = Cloud::start_as_admin().await;
    cloud.require_fake();
    for (type_name, [kept, removed, undeclared]) in [
        ("OS::Nova::Quota", ["cores", "ram", "instances"]),
        ("OS::Cinder::Quota", ["volumes", "gigabytes", "snapshots"]),
        ("OS::Neutron::Quota", ["port", "router", "network"]),
        ("OS::Octavia::Quota", ["pool", "member", "listener"]),
    ] {
        let by_operator = json!({ "project": "demo", undeclared: 41 });
        let by_operator = cloud.create("operator", type_name, &by_operator).await;
        let mut expected = by_operator.attributes["show"].clone();
        expected[kept] = 42.into();
        let declared = json!({ "project": "demo", kept: 42, removed: 43 });
        let mut quota = Resource::create(&cloud, "quota", type_name, declared).await;
        quota.declared = json!({ "project": "demo", kept: 42 });
        quota.update().await;
        assert_eq!(quota.attribute("show").await, expected, "{type_name}");
    }
}
