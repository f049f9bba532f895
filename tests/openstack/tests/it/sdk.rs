//! Tests that the SDK used by the OpenStack provider can authenticate and discover every service.

use anneal_openstack_fake::FakeOpenStack;
use openstack_sdk::{
    AsyncOpenStack,
    api::{AsyncClient as _, RestClient as _},
    config::CloudConfig,
    types::{ApiVersion, ServiceType},
};
use serde_json::json;

use crate::client::Client;

const SERVICES: [ServiceType; 5] = [
    ServiceType::Identity,
    ServiceType::Compute,
    ServiceType::Network,
    ServiceType::BlockStorage,
    ServiceType::Image,
];

async fn session(config: serde_json::Value) -> AsyncOpenStack {
    let config: CloudConfig = serde_json::from_value(config).expect("invalid cloud configuration");
    let session = AsyncOpenStack::builder(&config)
        .disable_auth_cache(true)
        .connect()
        .await;
    let session = session.expect("failed to open a session");
    for service in &SERVICES {
        session
            .discover_service_endpoint(service)
            .await
            .expect("versions");
    }
    session
}

#[tokio::test]
async fn password_login_discovers_every_service() {
    let cloud = FakeOpenStack::start().await;
    let session = session(json!({ "region_name": "RegionOne", "auth": {
        "auth_url": cloud.auth_url(), "username": "demo", "password": "secret", "project_name": "demo",
        "user_domain_name": "Default", "project_domain_name": "Default",
    } }))
    .await;
    assert_eq!(
        session
            .get_current_project()
            .and_then(|project| project.name)
            .as_deref(),
        Some("demo")
    );
    let compute = session
        .get_service_endpoint(&ServiceType::Compute, Some(&ApiVersion::new(2, 1)))
        .await
        .expect("missing compute endpoint");
    assert!(
        compute.url_str().ends_with("/compute/v2.1/"),
        "{}",
        compute.url_str()
    );
    let volume = session
        .get_service_endpoint(&ServiceType::BlockStorage, None)
        .await;
    assert!(
        volume
            .expect("missing block storage endpoint")
            .url_str()
            .contains("/volume/v3/")
    );
}

#[tokio::test]
async fn application_credential_login_opens_session() {
    let cloud = FakeOpenStack::start().await;
    let demo = Client::log_in(&cloud, &cloud.env()).await;
    let request_body = json!({ "application_credential": { "name": "ci" } });
    let path = format!("/identity/v3/users/{}/application_credentials", demo.user);
    let (status, created) = demo.post(&path, request_body).await;
    assert_eq!(status, 201);
    // The SDK discovers auth plugins at link time, so reference this plugin to keep the linker from
    // dropping the crate.
    std::hint::black_box(&openstack_sdk_auth_applicationcredential::ANCHOR);
    let session = session(
        json!({ "region_name": "RegionOne", "auth_type": "applicationcredential", "auth": {
        "auth_url": cloud.auth_url(),
        "application_credential_id": created["application_credential"]["id"],
        "application_credential_secret": created["application_credential"]["secret"],
    } }),
    )
    .await;
    assert!(session.get_current_project().is_some());
}
