//! Tests for pages that rely on server-side counting and search: very large stacks and the activity
//! of the last hour.

use std::fs;

use anneal_test_harness::{Anneal, Browser, Cluster};

/// Template in which the failing resource sorts last by name.
const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  many:
    type: OS::Heat::ResourceGroup
    properties: { count: 1200, resource_def: { type: OS::Heat::None } }
  zone_Last: { type: Anneal::Command, properties: { create: [test, -e, FILE] } }
  zz: { type: OS::Heat::Value, depends_on: zone_Last, properties: { value: wanted-so } }
";

#[tokio::test(flavor = "multi_thread")]
async fn follower_shows_failure_in_large_stack_and_past_activity() {
    let cluster = Cluster::start(2, &[]);
    let (anneal, file) = (cluster.anneal(), cluster.dir().join("there"));
    let template = TEMPLATE.replace("FILE", &file.display().to_string());
    fs::write(cluster.dir().join("large.yaml"), template).expect("a template");
    assert_ne!(anneal.run(&["up", "large.yaml"]).code, 0);
    let explained = anneal.ok(&["stack", "explain", "large"]).out;
    assert!(explained.contains("zone_Last: "), "{explained}");

    let follower = Anneal::against(cluster.members[1].address(), cluster.dir());
    let opened = follower.json(&["ui", "--no-browser"]).expect("an address");
    let browser = Browser::open(1280, 900).await;
    browser
        .navigate(opened["url"].as_str().expect("a string"))
        .await;
    browser.press("large").await;
    browser.wait_for_text("zone_Last").await;
    let page = browser.run("return location.href").await;
    let page = page.as_str().expect("a string");
    browser.navigate(&format!("{page}/resource/zz")).await;
    browser.wait_for_text("wanted-so").await;
    browser.open_section("cluster").await;
    browser.wait_for_text("1,200 objects created").await;
    browser.wait_for_text_in(".chart .scale", "/s").await;
    browser.wait_for_text_in(".chart .times", "min ago").await;

    for (query, expected) in [
        ("", "Showing the first 300"),
        ("q=119&in=many", "12 resources found"),
        ("q=LAST&in=many", "No matching resources"),
        ("q=LAST", "1 resource found"),
        ("phase=failed", "zone_Last"),
    ] {
        browser.navigate(&format!("{page}/resources?{query}")).await;
        browser.wait_for_text(expected).await;
    }
    fs::write(&file, "").expect("a file");
    anneal.ok(&["up", "large.yaml"]);
    browser.wait_for_text("No matching resources").await;
    assert_eq!(browser.console_errors().await, [""; 0]);
}
