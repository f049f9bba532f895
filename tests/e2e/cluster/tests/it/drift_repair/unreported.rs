//! Tests a stack update that discovers drift which only a replacement can repair.
//!
//! Periodic drift checks are turned off, so that the update is usually the first to notice that the
//! object was changed outside Anneal.

use std::{fs, path::Path};

use anneal_test_chaos::chaos::content::{CloudConfig, CloudProtocol, Content, Item, template};
use anneal_test_harness::{
    Cluster, Plugins, TEST_TIMEOUT, cloud::CloudProcess, eventually, provider,
};
use serde_json::{Value, json};

const STACK: &str = "app";
const UP: [&str; 5] = ["up", STACK, "-f", "stack.json", "--observe-interval=0"];

fn write(cluster: &Cluster, template: &Value) {
    fs::write(cluster.dir().join("stack.json"), template.to_string()).unwrap();
}

/// Creates the object `o1` with the value 1, and then changes the value to 7 outside Anneal.
/// Returns the template, to which `properties` are added.
async fn create_and_drift(
    cluster: &Cluster,
    dialect: CloudProtocol,
    properties: Value,
) -> (CloudProcess, Value) {
    let binary = Path::new(env!("CARGO_BIN_EXE_cloud"));
    let cloud = CloudProcess::start(binary, cluster.dir(), "127.0.0.1").unwrap();
    let config = CloudConfig {
        url: cloud.url().to_owned(),
        has_provider: matches!(dialect, CloudProtocol::Hosted),
    };
    let item = Item {
        value: 1,
        needs: Default::default(),
        mutable: false,
        dialect,
    };
    let content: Content = [("db".to_owned(), item)].into_iter().collect();
    let mut stack: Value = serde_json::from_str(&template(&content, STACK, &config)).unwrap();
    for (name, value) in properties.as_object().unwrap() {
        stack["resources"]["db"]["properties"][name] = value.clone();
    }
    write(cluster, &stack);
    cluster.anneal().ok(&UP);
    assert!(cloud.change("o1", 7).await.unwrap());
    (cloud, stack)
}

async fn object_ids(cloud: &CloudProcess) -> Vec<String> {
    let objects = cloud.inventory().await.unwrap();
    objects.into_iter().map(|object| object.id).collect()
}

/// Checks that the replacement of `db` waits for approval, and that the original object still
/// exists.
async fn assert_held(cluster: &Cluster, cloud: &CloudProcess) {
    let anneal = cluster.anneal();
    eventually("the replacement is held", TEST_TIMEOUT, || {
        let db = anneal.json(&["resource", "show", STACK, "db"])?;
        let is_held = db["phase"] == "on_hold";
        is_held.then_some(()).ok_or_else(|| db.to_string())
    });
    assert_eq!(object_ids(cloud).await, ["o1"]);
}

/// Submits `stack`, and checks that the object is replaced only after an approval.
async fn assert_needs_approval(cluster: &Cluster, cloud: &CloudProcess, stack: &Value) {
    let anneal = cluster.anneal();
    write(cluster, stack);
    anneal.run(&UP);
    assert_held(cluster, cloud).await;
    anneal.ok(&["stack", "approve", STACK, "--yes"]);
    anneal.ok(&UP);
    assert_eq!(object_ids(cloud).await, ["o2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_edit_does_not_replace_drifted_http_object() {
    let cluster = Cluster::start(1, &[]);
    let (cloud, mut stack) = create_and_drift(&cluster, CloudProtocol::Fenced, json!({})).await;
    stack["resources"]["db"]["properties"]["timeout_seconds"] = json!(19);
    assert_needs_approval(&cluster, &cloud, &stack).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_edit_does_not_replace_drifted_terraform_object() {
    let plugins = Plugins::with(provider()).unwrap();
    let cluster = Cluster::start_with(plugins.variables(), 1, &[]);
    let immutable = json!({"fault": "replace", "while_file": cluster.dir()});
    let (cloud, mut stack) = create_and_drift(&cluster, CloudProtocol::Hosted, immutable).await;
    stack["resources"]["db"]["properties"]["saw"] = json!([5]);
    assert_needs_approval(&cluster, &cloud, &stack).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whole_template_replaces_the_hold_of_a_repair() {
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    let (cloud, mut stack) = create_and_drift(&cluster, CloudProtocol::Fenced, json!({})).await;
    anneal.run(&["stack", "check", STACK]);
    assert_held(&cluster, &cloud).await;

    stack["resources"]["db"]["properties"]["timeout_seconds"] = json!(19);
    write(&cluster, &stack);
    anneal.ok(&UP);
    assert_eq!(object_ids(&cloud).await, ["o2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn declaring_the_drifted_value_keeps_the_http_object() {
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    let (cloud, mut stack) = create_and_drift(&cluster, CloudProtocol::Fenced, json!({})).await;
    let mut plan = |value: u64| {
        stack["resources"]["db"]["properties"]["body"]["value"] = json!(value);
        write(&cluster, &stack);
        anneal.ok(&["plan", STACK, "-f", "stack.json"]).out
    };
    let different = plan(8);
    assert!(different.contains("1 will be replaced"), "{different}");
    let same = plan(7);
    assert!(same.contains("1 to change, 0 to destroy"), "{same}");
    assert!(!same.contains("replaced"), "{same}");
    anneal.ok(&UP);
    anneal.ok(&["stack", "check", STACK, "--wait=60s"]);
    assert_eq!(object_ids(&cloud).await, ["o1"]);
}
