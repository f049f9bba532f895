//! Objects come, depend on each other and go, as in a real cloud.

use anneal_openstack_stand_in::StandIn;
use serde_json::{Value, json};

use crate::client::Client;

const SERVERS: &str = "/compute/v2.1/servers";
const NETWORK: &str = "/network/v2.0";

async fn server(demo: &Client, networks: Value) -> Value {
    let flavor = demo.first("/compute/v2.1/flavors", "flavors").await;
    let image = demo.first("/image/v2/images?name=tiny", "images").await;
    json!({ "server": { "name": "web", "flavorRef": flavor, "imageRef": image, "networks": networks } })
}

#[tokio::test]
async fn a_server_has_a_port_while_it_lives() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let said = server(&demo, json!("auto")).await;
    let (status, made) = demo.post(SERVERS, said).await;
    assert_eq!(status, 202);
    let id = made["server"]["id"].as_str().expect("an id");
    let place = format!("{SERVERS}/{id}");
    let (_, new) = demo.get(&place).await;
    assert_eq!(new["server"]["status"], "BUILD");
    let active = demo
        .until(&place, |_, body| body["server"]["status"] == "ACTIVE")
        .await;
    let address = &active["server"]["addresses"]["private"][0]["addr"];
    let ports = format!("{NETWORK}/ports?device_id={id}");
    let (_, found) = demo.get(&ports).await;
    assert_eq!(found["ports"][0]["fixed_ips"][0]["ip_address"], *address);
    assert_eq!(demo.delete(&place).await, 204);
    demo.until(&place, |status, _| status == 404).await;
    let (_, found) = demo.get(&ports).await;
    assert_eq!(found["ports"], json!([]));
}

#[tokio::test]
async fn a_volume_is_in_use_while_a_server_has_it() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let said = server(&demo, json!("none")).await;
    let (_, made) = demo.post(SERVERS, said).await;
    let place = format!(
        "{SERVERS}/{}",
        made["server"]["id"].as_str().expect("an id")
    );
    let volumes = "/volume/v3/volumes";
    let (_, volume) = demo.post(volumes, json!({ "volume": { "size": 1 } })).await;
    let id = volume["volume"]["id"].as_str().expect("an id");
    let volume = format!("{volumes}/{id}");
    demo.until(&volume, |_, body| body["volume"]["status"] == "available")
        .await;
    demo.until(&place, |_, body| body["server"]["status"] == "ACTIVE")
        .await;
    let attachments = format!("{place}/os-volume_attachments");
    let (status, _) = demo
        .post(
            &attachments,
            json!({ "volumeAttachment": { "volumeId": id } }),
        )
        .await;
    assert_eq!(status, 200);
    demo.until(&volume, |_, body| body["volume"]["status"] == "in-use")
        .await;
    assert_eq!(demo.delete(&volume).await, 400);
    assert_eq!(demo.delete(&format!("{attachments}/{id}")).await, 202);
    demo.until(&volume, |_, body| body["volume"]["status"] == "available")
        .await;
    assert_eq!(demo.delete(&volume).await, 202);
    demo.until(&volume, |status, _| status == 404).await;
}

#[tokio::test]
async fn a_floating_ip_needs_a_router_in_between() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let public = demo
        .first(&format!("{NETWORK}/networks?name=public"), "networks")
        .await;
    let private = demo
        .first(&format!("{NETWORK}/networks?name=private"), "networks")
        .await;
    let subnet = demo
        .first(
            &format!("{NETWORK}/subnets?network_id={private}"),
            "subnets",
        )
        .await;
    let (_, port) = demo
        .post(
            &format!("{NETWORK}/ports"),
            json!({ "port": { "network_id": private } }),
        )
        .await;
    let said =
        json!({ "floatingip": { "floating_network_id": public, "port_id": port["port"]["id"] } });
    let floating = format!("{NETWORK}/floatingips");
    assert_eq!(demo.post(&floating, said.clone()).await.0, 404);
    let router = json!({ "router": { "external_gateway_info": { "network_id": public } } });
    let (_, router) = demo.post(&format!("{NETWORK}/routers"), router).await;
    let router = format!(
        "{NETWORK}/routers/{}",
        router["router"]["id"].as_str().expect("an id")
    );
    let inside = json!({ "subnet_id": subnet });
    assert_eq!(
        demo.put(&format!("{router}/add_router_interface"), inside.clone())
            .await
            .0,
        200
    );
    let (status, made) = demo.post(&floating, said).await;
    assert_eq!(
        (status, &made["floatingip"]["status"]),
        (201, &json!("ACTIVE"))
    );
    assert_eq!(
        demo.put(&format!("{router}/remove_router_interface"), inside.clone())
            .await
            .0,
        409
    );
    let id = made["floatingip"]["id"].as_str().expect("an id");
    assert_eq!(demo.delete(&format!("{floating}/{id}")).await, 204);
    assert_eq!(
        demo.put(&format!("{router}/remove_router_interface"), inside)
            .await
            .0,
        200
    );
    assert_eq!(demo.delete(&router).await, 204);
}

#[tokio::test]
async fn a_build_that_fails_leaves_no_ports_behind() {
    let cloud = StandIn::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let private = demo
        .first(&format!("{NETWORK}/networks?name=private"), "networks")
        .await;
    let public = demo
        .first(&format!("{NETWORK}/networks?name=public"), "networks")
        .await;
    // Users have no ports on the external network.
    let said = server(&demo, json!([{ "uuid": private }, { "uuid": public }])).await;
    let (_, made) = demo.post(SERVERS, said).await;
    let id = made["server"]["id"].as_str().expect("an id");
    let place = format!("{SERVERS}/{id}");
    demo.until(&place, |_, body| body["server"]["status"] == "ERROR")
        .await;
    assert_eq!(cloud.inventory()["ports"], json!([]));
}
