//! What tests tell to go wrong goes wrong so, and the journal and the inventory say what really happened.

use std::time::{Duration, Instant};

use anneal_openstack_stand_in::{Fault, StandIn};
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::Client;

const NETWORKS: &str = "/network/v2.0/networks";

/// The networks that somebody made.
fn made(cloud: &StandIn) -> usize {
    let inventory = cloud.inventory();
    let networks = inventory["networks"].as_array().expect("a list");
    networks
        .iter()
        .filter(|network| network["name"] == "new")
        .count()
}

#[tokio::test]
async fn calls_fail_before_and_after_their_effect() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let said = json!({ "network": { "name": "new" } });
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .refused(503)
            .retry_after(3)
            .times(1),
    );
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .denied(504)
            .times(1),
    );
    cloud.fault(
        Fault::on("network", "POST", "/networks$")
            .cut_off()
            .times(1),
    );
    let answer = demo
        .send(Method::POST, NETWORKS, &said)
        .await
        .expect("an answer");
    assert_eq!((answer.status().as_u16(), made(&cloud)), (503, 0));
    assert_eq!(answer.headers()["retry-after"], "3");
    assert_eq!(
        (demo.post(NETWORKS, said.clone()).await.0, made(&cloud)),
        (504, 1)
    );
    assert!(demo.send(Method::POST, NETWORKS, &said).await.is_none());
    assert_eq!(made(&cloud), 2);
    assert_eq!((demo.post(NETWORKS, said).await.0, made(&cloud)), (201, 3));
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
async fn calls_take_their_time_and_tokens_expire() {
    let cloud = StandIn::start().await;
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
async fn servers_end_in_error_by_name() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let (status, _) = demo
        .post("/faults", json!({ "servers_fail": "^web-" }))
        .await;
    assert_eq!(status, 204);
    let said = json!({ "server": {
        "name": "web-1", "networks": "none",
        "flavorRef": demo.first("/compute/v2.1/flavors", "flavors").await,
        "imageRef": demo.first("/image/v2/images", "images").await,
    } });
    let (_, server) = demo.post("/compute/v2.1/servers", said).await;
    let place = format!(
        "/compute/v2.1/servers/{}",
        server["server"]["id"].as_str().expect("an id")
    );
    let failed = demo
        .until(&place, |_, body| body["server"]["status"] == "ERROR")
        .await;
    assert_ne!(failed["server"]["fault"]["message"], Value::Null);
}
