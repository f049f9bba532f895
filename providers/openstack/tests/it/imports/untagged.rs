//! Tests of importing objects to which the cloud refuses to add an ownership tag.

use anneal_openstack_fake::{FakeOpenStack, Fault};
use reqwest::Method;
use serde_json::{Value, json};

use super::{GROUP, NO_DRIFT, SERVER};
use crate::support::{Cloud, Resource};

/// Changes an object behind the provider's back.
async fn send(fake: &FakeOpenStack, method: Method, path: &str, body: Value) {
    let (http, domain) = (
        anneal_test_support::http_client(),
        json!({ "id": "default" }),
    );
    let user = json!({ "name": "demo", "domain": domain, "password": "secret" });
    let login = json!({ "auth": {
        "identity": { "methods": ["password"], "password": { "user": user } },
        "scope": { "project": { "name": "demo", "domain": domain } },
    }});
    let login = (http.post(format!("{}/auth/tokens", fake.auth_url()))).body(login.to_string());
    let token = login.send().await.unwrap().headers()["x-subject-token"].clone();
    let request = http.request(method, fake.auth_url().replace("/identity/v3", path));
    let request = request.header("x-auth-token", token).body(body.to_string());
    request.send().await.unwrap().error_for_status().unwrap();
}

#[tokio::test]
async fn group_with_a_full_description_is_imported_unchanged() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let declared = json!({ "description": "x".repeat(255) });
    let original = Resource::create(&cloud, "group", GROUP, declared).await;
    let mut moved = original.in_new_stack();
    moved.import(&original.id()).await;
    assert_eq!(moved.drift().await, NO_DRIFT);

    let mut group = original.in_new_cluster();
    let path = format!("/network/v2.0/security-groups/{}", original.id());
    let body = json!({ "security_group": group.declared });
    send(fake, Method::PUT, &path, body).await;
    group.import(&original.id()).await;
    assert_eq!(group.drift().await, NO_DRIFT);
    group.delete().await;
}

#[tokio::test]
async fn locked_server_is_imported_unless_another_instance_has_tagged_it() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let declared =
        json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] });
    let original = Resource::create(&cloud, "server", SERVER, declared).await;
    let mut server = original.in_new_cluster();
    fake.fault(Fault::on("compute", "POST", "/metadata$").refused(409));
    assert!(server.try_import(&original.id()).await.is_err());

    let tag = format!("/compute/v2.1/servers/{}/metadata/anneal", original.id());
    send(fake, Method::DELETE, &tag, json!({})).await;
    server.import(&original.id()).await;
    assert_eq!(server.drift().await, NO_DRIFT);
    server.delete().await;
    assert_eq!(fake.inventory()["servers"], json!([]));
}
