//! Tests redaction of secrets that appear in a response in encoded form, or that belong to a
//! resource type without a built-in schema.

use anneal_client::{
    Client,
    worker::{Failed, Step, Worker},
};
use anneal_test_harness::{TEST_TIMEOUT, eventually};
use axum::{
    Router,
    http::{HeaderMap, StatusCode},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::fixture::Fixture;

/// Writes the template `app.json`, with two secret parameters that are hard to redact. `password`
/// has characters that JSON and MIME must escape. `users` has its secret in a map key instead of a
/// value.
fn write_template(fixture: &Fixture, resources: &Value) {
    let template = json!({
        "heat_template_version": "2021-04-16",
        "parameters": {
            "password": {"type": "string", "hidden": true, "default": "PLANTED-\"ü\""},
            "users": {"type": "json", "hidden": true, "default": {"PLANTED-key": true}},
        },
        "resources": resources,
    });
    fixture.write("app.json", &template.to_string());
}

/// Creates the stack `app` from the template of [`write_template`], and waits until it converges.
fn create(fixture: &Fixture, resources: &Value) {
    write_template(fixture, resources);
    fixture.cli().ok(&["up", "app", "-f", "app.json"]);
}

/// Requests a path of Heat's API as the viewer.
async fn get(fixture: &Fixture, path: &str) -> Value {
    let (status, body) = fixture
        .http(&fixture.viewer, "GET", path, &Value::Null)
        .await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn encoded_secrets_and_secret_keys_are_masked() {
    let fixture = Fixture::empty().await;
    let resource =
        |type_name: &str, properties: Value| json!({"type": type_name, "properties": properties});
    let mime = |config: Value| {
        resource(
            "OS::Heat::MultipartMime",
            json!({"parts": [{"config": config}]}),
        )
    };
    let password = json!({"get_param": "password"});
    // Simulate a MIME message that an earlier release stored. The message contains the password in
    // base64, but is not marked as sensitive.
    let unmarked =
        "Content-Transfer-Encoding: base64\n\nZWNobyBQTEFOVEVELSLDvCI=\n\n--boundary--\n";
    let resources = json!({
        "cloud": resource("OS::Heat::CloudConfig", json!({"cloud_config": {"password": password}})),
        "indirect": mime(json!({"get_resource": "cloud"})),
        "direct": mime(password),
        "public": mime(json!("grüße")),
        "unmarked": resource("OS::Heat::Value", json!({"value": unmarked})),
        "keys": resource("OS::Heat::Value", json!({"value": {"get_param": "users"}})),
    });
    create(&fixture, &resources);
    let attributes = |token: &str, name: &str| {
        let shown = fixture
            .cli_with(token)
            .json(&["resource", "show", "app", name]);
        shown.expect("a resource")["attributes"].take()
    };
    let masked = json!({"config": "******", "definition": "******"});
    for token in [&fixture.viewer, &fixture.operator] {
        assert_eq!(attributes(token, "direct"), masked);
        assert_eq!(attributes(token, "indirect"), masked);
        assert_eq!(attributes(token, "keys")["value"], "******");
        assert_ne!(attributes(token, "public")["config"], "******");
    }
    assert_eq!(attributes(&fixture.viewer, "unmarked")["value"], "******");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_a_server_quotes_without_its_scheme_is_masked() {
    let reject = async |headers: HeaderMap| {
        let header = headers["authorization"].to_str().expect("a header");
        (
            StatusCode::BAD_REQUEST,
            header.replace("Bearer", "invalid token"),
        )
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(reject)).await });

    let fixture = Fixture::empty().await;
    let headers = json!({"Authorization": "Bearer PLANTED-token"});
    let properties = json!({"url": url, "headers": headers, "create": {}});
    write_template(
        &fixture,
        &json!({"user": {"type": "Anneal::Http", "properties": properties}}),
    );
    fixture.cli().submit(&["app", "-f", "app.json"]);
    let viewer = fixture.cli_with(&fixture.viewer);
    let events = eventually("the request has failed", TEST_TIMEOUT, || {
        let events = viewer.ok(&["stack", "events", "app"]).out;
        if events.contains("invalid token") {
            Ok(events)
        } else {
            Err(events)
        }
    });
    assert!(!events.contains("PLANTED"), "{events}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_of_a_failed_deletion_is_redacted_in_the_stack_reason() {
    let fixture = Fixture::empty().await;
    let root = tempfile::tempdir().expect("a directory");
    let home = |name: &str| {
        let properties = json!({"path": root.path().join(name)});
        json!({"home": {"type": "Anneal::Directory", "properties": properties}})
    };
    create(&fixture, &home("old"));
    // Make a provider's error message contain the secret. Deleting a non-empty directory fails with
    // a list of its files, so add a file that is named after the secret. The provider cannot know
    // that this name needs redaction.
    std::fs::write(root.path().join("old/PLANTED-\"ü\""), "").expect("a file");
    write_template(&fixture, &home("new"));
    let update = fixture.cli().run(&["up", "app", "-f", "app.json"]);
    assert!(update.err.contains("PLANTED"), "{}", update.err);
    for command in [&["stack", "list"][..], &["stack", "show", "app"]] {
        let shown = fixture.cli_with(&fixture.viewer).json(command);
        let shown = shown.expect("a viewer may run it").to_string();
        assert!(shown.contains("not empty (contains ******)"), "{shown}");
        assert!(!shown.contains("PLANTED"), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_properties_of_workers_are_masked_in_groups_and_excluded_resources() {
    #[derive(Deserialize)]
    struct Account {
        name: String,
        pin: Option<String>,
        card: Option<String>,
    }
    let fixture = Fixture::empty().await;
    let step = Step::new(|_, account: Account| async move {
        Ok::<_, Failed>((account.name, account.pin.or(account.card).is_some()))
    });
    let worker = Worker::named("bank").step("bank::Account", step.secret(&["pin", "card"]));
    let client = Client::connect(fixture.address()).expect("an address");
    let _worker = worker.serve(&client).await.expect("a worker");

    let account = |name: &str, secret: &str| {
        let properties =
            json!({"name": format!("PUBLIC-{name}"), secret: format!("PLANTED-{name}")});
        json!({"type": "bank::Account", "properties": properties})
    };
    let group = |count: u32, member: Value| {
        let properties = json!({"count": count, "resource_def": member});
        json!({"type": "OS::Heat::ResourceGroup", "properties": properties})
    };
    let mut resources = json!({
        "group": group(1, account("member", "pin")),
        "empty": group(0, account("empty", "card")),
        "excluded": account("excluded", "card"),
    });
    resources["excluded"]["condition"] = false.into();
    create(&fixture, &resources);

    let viewer = fixture.cli_with(&fixture.viewer);
    let export = viewer.ok(&["stack", "export", "app"]).out;
    assert!(
        export.contains("PUBLIC-excluded") && !export.contains("PLANTED"),
        "{export}"
    );

    let stack = get(&fixture, "/v1/default/stacks/app").await;
    let id = stack["stack"]["id"].as_str().expect("an id");
    let group = get(
        &fixture,
        &format!("/v1/default/stacks/app/{id}/resources/group"),
    )
    .await;
    let mut links = group["resource"]["links"].as_array().into_iter().flatten();
    let nested = links
        .find(|link| link["rel"] == "nested")
        .expect("a nested stack");
    let nested = nested["href"]
        .as_str()
        .and_then(|url| url.split_once("/v1/"));
    let path = format!("/v1/{}/template", nested.expect("a URL").1);
    let members = get(&fixture, &path).await.to_string();
    assert!(
        members.contains("PUBLIC-member") && !members.contains("PLANTED"),
        "{members}"
    );
}
