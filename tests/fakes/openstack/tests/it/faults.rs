//! Tests that injected faults take effect, and that the journal and inventory record the actual
//! outcome.

use std::time::{Duration, Instant};

use anneal_openstack_fake::{FakeOpenStack, Fault};
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::Client;

const NETWORKS: &str = "/network/v2.0/networks";

/// Counts the networks named `new`.
fn created_networks(cloud: &FakeOpenStack) -> usize {
    let inventory = cloud.inventory();
    let networks = inventory["networks"]
        .as_array()
        .expect("`networks` is not an array");
    networks
        .iter()
        .filter(|network| network["name"] == "new")
        .count()
}

#[tokio::test]
async fn requests_fail_before_or_after_taking_effect() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let request_body = json!({ "network": { "name": "new" } });
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .refused(503)
            .retry_after(3)
            .times(1),
    );
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .fail_after(504)
            .times(1),
    );
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .cut_off()
            .times(1),
    );
    let response = demo
        .send(Method::POST, NETWORKS, &request_body)
        .await
        .expect("no response");
    assert_eq!(
        (response.status().as_u16(), created_networks(&cloud)),
        (503, 0)
    );
    assert_eq!(response.headers()["retry-after"], "3");
    assert_eq!(
        (
            demo.post(NETWORKS, request_body.clone()).await.0,
            created_networks(&cloud)
        ),
        (504, 1)
    );
    assert!(
        demo.send(Method::POST, NETWORKS, &request_body)
            .await
            .is_none()
    );
    assert_eq!(created_networks(&cloud), 2);
    assert_eq!(
        (
            demo.post(NETWORKS, request_body).await.0,
            created_networks(&cloud)
        ),
        (201, 3)
    );
    let journal = cloud.journal();
    let calls = journal
        .iter()
        .filter(|entry| entry.method == "POST" && entry.service == "network");
    assert_eq!(
        calls.map(|entry| entry.status).collect::<Vec<_>>(),
        [503, 504, 0, 201]
    );
}

#[tokio::test]
async fn requests_are_delayed_and_tokens_expire() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let delay = Duration::from_millis(30);
    cloud.fault(Fault::on("*", "GET", ".").delayed(delay).times(1));
    let before = Instant::now();
    assert_eq!(demo.get(NETWORKS).await.0, 200);
    assert!(before.elapsed() >= delay);
    cloud.expire_tokens();
    assert_eq!(demo.get(NETWORKS).await.0, 401);
    let again = Client::log_in(&cloud, &cloud.env()).await;
    assert_eq!(again.get(NETWORKS).await.0, 200);
}

#[tokio::test]
async fn servers_matching_name_pattern_end_in_error() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let (status, _) = demo
        .post("/faults", json!({ "servers_fail": "^web-" }))
        .await;
    assert_eq!(status, 204);
    let request_body = json!({ "server": {
        "name": "web-1", "networks": "none",
        "flavorRef": demo.first_id("/compute/v2.1/flavors", "flavors").await,
        "imageRef": demo.first_id("/image/v2/images", "images").await,
    } });
    let (_, server) = demo.post("/compute/v2.1/servers", request_body).await;
    let path = format!(
        "/compute/v2.1/servers/{}",
        server["server"]["id"].as_str().expect("missing server ID")
    );
    let failed = demo
        .poll_until(&path, |_, body| body["server"]["status"] == "ERROR")
        .await;
    assert_ne!(failed["server"]["fault"]["message"], Value::Null);
}
