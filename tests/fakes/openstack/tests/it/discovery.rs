//! Tests that a client can log in, and discover every service through the catalog.

use anneal_openstack_fake::{FakeOpenStack, Login, ServiceType, Session};
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::Client;

#[tokio::test]
async fn password_login_discovers_every_service() {
    let cloud = FakeOpenStack::start().await;
    let session = Session::connect(Login::new(cloud.env())).await.unwrap();
    assert_eq!(session.project_name(), Some("demo"));
    let compute = session.endpoint(ServiceType::Compute);
    assert!(compute.ends_with("/compute/v2.1/"), "{compute}");
    let volume = session.endpoint(ServiceType::BlockStorage);
    assert!(volume.contains("/volume/v3/"), "{volume}");
}

#[tokio::test]
async fn application_credential_login_opens_session() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let request_body = json!({ "application_credential": { "name": "ci" } });
    let path = format!("/identity/v3/users/{}/application_credentials", demo.user);
    let (status, created) = demo.post(&path, request_body).await;
    assert_eq!(status, 201);
    let field = |name: &str| {
        created["application_credential"][name]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let login = Login::new([
        ("auth_url", cloud.auth_url()),
        ("application_credential_id", field("id")),
        ("application_credential_secret", field("secret")),
    ]);
    let session = Session::connect(login).await.unwrap();
    assert_eq!(session.project_name(), Some("demo"));
}

#[tokio::test]
async fn session_logs_in_again_after_its_token_has_expired() {
    let cloud = FakeOpenStack::start().await;
    let session = Session::connect(Login::new(cloud.env())).await.unwrap();
    cloud.expire_tokens();
    let volumes = session.request(
        Method::GET,
        ServiceType::BlockStorage,
        "volumes",
        &Value::Null,
    );
    assert_eq!(volumes.await, Ok(json!({ "volumes": [] })));
}
