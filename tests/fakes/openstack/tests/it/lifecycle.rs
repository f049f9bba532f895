//! Tests that object lifecycles and dependencies behave as in a real cloud.

use anneal_openstack_fake::FakeOpenStack;
use serde_json::{Value, json};

use crate::client::Client;

const SERVERS: &str = "/compute/v2.1/servers";
const NETWORK: &str = "/network/v2.0";

async fn server_request(demo: &Client, networks: Value) -> Value {
    let flavor = demo.first_id("/compute/v2.1/flavors", "flavors").await;
    let image = demo.first_id("/image/v2/images?name=tiny", "images").await;
    json!({ "server": { "name": "web", "flavorRef": flavor, "imageRef": image, "networks": networks } })
}

#[tokio::test]
async fn server_port_is_created_and_deleted_with_server() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let request_body = server_request(&demo, json!("auto")).await;
    let (status, created) = demo.post(SERVERS, request_body).await;
    assert_eq!(status, 202);
    let id = created["server"]["id"].as_str().expect("missing server ID");
    let path = format!("{SERVERS}/{id}");
    let (_, new) = demo.get(&path).await;
    assert_eq!(new["server"]["status"], "BUILD");
    let active = demo
        .poll_until(&path, |_, body| body["server"]["status"] == "ACTIVE")
        .await;
    let address = &active["server"]["addresses"]["private"][0]["addr"];
    let ports = format!("{NETWORK}/ports?device_id={id}");
    let (_, found) = demo.get(&ports).await;
    assert_eq!(found["ports"][0]["fixed_ips"][0]["ip_address"], *address);
    assert_eq!(demo.delete(&path).await, 204);
    demo.poll_until(&path, |status, _| status == 404).await;
    let (_, found) = demo.get(&ports).await;
    assert_eq!(found["ports"], json!([]));
}

#[tokio::test]
async fn volume_is_in_use_while_attached() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let request_body = server_request(&demo, json!("none")).await;
    let (_, created) = demo.post(SERVERS, request_body).await;
    let path = format!(
        "{SERVERS}/{}",
        created["server"]["id"].as_str().expect("missing server ID")
    );
    let volumes = "/volume/v3/volumes";
    let (_, volume) = demo.post(volumes, json!({ "volume": { "size": 1 } })).await;
    let id = volume["volume"]["id"].as_str().expect("missing volume ID");
    let volume = format!("{volumes}/{id}");
    demo.poll_until(&volume, |_, body| body["volume"]["status"] == "available")
        .await;
    demo.poll_until(&path, |_, body| body["server"]["status"] == "ACTIVE")
        .await;
    let attachments = format!("{path}/os-volume_attachments");
    let (status, _) = demo
        .post(
            &attachments,
            json!({ "volumeAttachment": { "volumeId": id } }),
        )
        .await;
    assert_eq!(status, 200);
    demo.poll_until(&volume, |_, body| body["volume"]["status"] == "in-use")
        .await;
    assert_eq!(demo.delete(&volume).await, 400);
    assert_eq!(demo.delete(&format!("{attachments}/{id}")).await, 202);
    demo.poll_until(&volume, |_, body| body["volume"]["status"] == "available")
        .await;
    assert_eq!(demo.delete(&volume).await, 202);
    demo.poll_until(&volume, |status, _| status == 404).await;
}

#[tokio::test]
async fn floating_ip_requires_router_to_external_network() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let public = demo
        .first_id(&format!("{NETWORK}/networks?name=public"), "networks")
        .await;
    let private = demo
        .first_id(&format!("{NETWORK}/networks?name=private"), "networks")
        .await;
    let subnet = demo
        .first_id(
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
    let request_body =
        json!({ "floatingip": { "floating_network_id": public, "port_id": port["port"]["id"] } });
    let floating = format!("{NETWORK}/floatingips");
    assert_eq!(demo.post(&floating, request_body.clone()).await.0, 404);
    let router = json!({ "router": { "external_gateway_info": { "network_id": public } } });
    let (_, router) = demo.post(&format!("{NETWORK}/routers"), router).await;
    let router = format!(
        "{NETWORK}/routers/{}",
        router["router"]["id"].as_str().expect("missing router ID")
    );
    let interface = json!({ "subnet_id": subnet });
    assert_eq!(
        demo.put(&format!("{router}/add_router_interface"), interface.clone())
            .await
            .0,
        200
    );
    let (status, created) = demo.post(&floating, request_body).await;
    assert_eq!(
        (status, &created["floatingip"]["status"]),
        (201, &json!("ACTIVE"))
    );
    assert_eq!(
        demo.put(
            &format!("{router}/remove_router_interface"),
            interface.clone()
        )
        .await
        .0,
        409
    );
    let id = created["floatingip"]["id"]
        .as_str()
        .expect("missing floating IP ID");
    assert_eq!(demo.delete(&format!("{floating}/{id}")).await, 204);
    assert_eq!(
        demo.put(&format!("{router}/remove_router_interface"), interface)
            .await
            .0,
        200
    );
    assert_eq!(demo.delete(&router).await, 204);
}

#[tokio::test]
async fn failed_build_leaves_no_ports() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let private = demo
        .first_id(&format!("{NETWORK}/networks?name=private"), "networks")
        .await;
    let public = demo
        .first_id(&format!("{NETWORK}/networks?name=public"), "networks")
        .await;
    // The build fails because regular users cannot create ports on the external network.
    let request_body =
        server_request(&demo, json!([{ "uuid": private }, { "uuid": public }])).await;
    let (_, created) = demo.post(SERVERS, request_body).await;
    let id = created["server"]["id"].as_str().expect("missing server ID");
    let path = format!("{SERVERS}/{id}");
    demo.poll_until(&path, |_, body| body["server"]["status"] == "ERROR")
        .await;
    assert_eq!(cloud.inventory()["ports"], json!([]));
}
