//! Tests `ignore_changes` on OpenStack types.

use anneal_openstack_fake::ServiceType;
use anneal_test_harness::openstack::OpenStack;
use axum::http::Method;
use serde_json::json;

use super::WAIT;
use super::existing::{Stack, get, resource};

#[tokio::test(flavor = "multi_thread")]
async fn server_keeps_ignored_values_while_other_properties_are_updated_and_repaired() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "ignoring");
    let declare = |version: &str| {
        let properties = json!({
            "name": format!("{}-{version}", stack.name),
            "image": "tiny",
            "flavor": "m1.nano",
            "networks": [{ "network": "private" }],
            "user_data": version,
            "metadata": { "owner": version, "release": version },
        });
        let mut server = resource("Nova::Server", properties);
        server["ignore_changes"] = json!(["name", "user_data", "metadata.owner"]);
        stack.converge(&json!({ "vm": server }), &[]);
    };
    declare("v1");
    let id = stack.id("vm");
    let path = format!("servers/{id}");
    let send = async |method, path: &str, body| {
        let sent = cloud.request(method, &ServiceType::Compute, path, body);
        sent.await.expect("the server is modified");
    };
    let set_metadata = async |metadata| {
        let body = json!({ "metadata": metadata });
        send(Method::POST, &format!("{path}/metadata"), body).await;
    };
    let state = async || {
        let server = get(&cloud, ServiceType::Compute, path.clone()).await["server"].take();
        let metadata = &server["metadata"];
        json!([server["name"], metadata["owner"], metadata["release"]])
    };
    let renamed = format!("{}-renamed", stack.name);
    send(Method::PUT, &path, json!({ "server": { "name": renamed } })).await;
    set_metadata(json!({ "owner": "other" })).await;
    let check = [
        "stack",
        "check",
        &stack.name,
        "--report-only",
        "--detailed-exitcode",
    ];
    stack.anneal.ok(&check);

    declare("v2");
    assert_eq!(
        stack.id("vm"),
        id,
        "`user_data` must not replace the server"
    );
    assert_eq!(state().await, json!([renamed, "other", "v2"]));

    set_metadata(json!({ "owner": "third", "release": "edited" })).await;
    stack.anneal.ok(&["stack", "check", &stack.name, WAIT]);
    assert_eq!(state().await, json!([renamed, "third", "v2"]));
    stack.delete(&cloud).await;
}
