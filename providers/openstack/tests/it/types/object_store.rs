//! Tests of Swift containers and signals.

use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_provider::{ApplyRequest, FailureEffect, ImportRequest, Observed, Provider};
use serde_json::{Value, json};

use super::contract::{assert_none_left, cloud_with, errors};
use super::{lifecycle, unique_name};
use crate::support::{Cloud, Resource, found, prior, values};

const CONTAINER: &str = "OS::Swift::Container";
const HANDLE: &str = "OS::Heat::SwiftSignalHandle";
const SIGNAL: &str = "OS::Heat::SwiftSignal";

/// Uploads a signal without a token, as a guest does.
async fn upload(url: &Value, body: &'static str) {
    let request =
        anneal_test_support::http_client().put(url.as_str().expect("the URL is a string"));
    let request = request.header("content-length", body.len()).body(body);
    let response = request.send().await.expect("Swift is reachable");
    assert_eq!(response.status(), 201);
}

/// Enables object versioning on `container`, with old versions stored in the container `archive`.
/// Calls Swift directly, because the resource type has no property for versioning.
async fn enable_versioning(fake: &FakeOpenStack, container: &str, archive: &str) {
    let (http, domain) = (
        anneal_test_support::http_client(),
        json!({ "id": "default" }),
    );
    let user = json!({ "name": "demo", "domain": domain, "password": "secret" });
    let login = json!({ "auth": {
        "identity": { "methods": ["password"], "password": { "user": user } },
        "scope": { "project": { "name": "demo", "domain": domain } },
    }});
    let request = http.post(format!("{}/auth/tokens", fake.auth_url()));
    let response = request.body(login.to_string()).send().await.unwrap();
    let token = response.headers()["x-subject-token"].clone();
    let body: Value = serde_json::from_str(&response.text().await.unwrap()).unwrap();
    let project = body["token"]["project"]["id"].as_str().unwrap();
    let path = format!("/object-store/v1/AUTH_{project}/{container}");
    let request = http.post(fake.auth_url().replace("/identity/v3", &path));
    let request = request.header("x-auth-token", token);
    let response = request.header("x-versions-location", archive).send().await;
    assert_eq!(response.unwrap().status(), 204);
}

/// Creates a handle that has received `signals`, and returns the handle and its URL.
async fn handle<'a>(cloud: &'a Cloud, signals: &[&'static str]) -> (Resource<'a>, Value) {
    let handle = Resource::create(cloud, "group/handle", HANDLE, json!({})).await;
    let url = json!(handle.made.reference_id);
    for signal in signals {
        upload(&url, signal).await;
    }
    (handle, url)
}

#[tokio::test]
async fn container_and_handle_keep_the_contract() {
    let cloud = cloud_with(CONTAINER).await;
    let named = lifecycle(
        CONTAINER,
        json!({
            "name": unique_name(&cloud, "é ?#"), "X-Container-Read": ".r:*, .rlistings",
            "X-Container-Meta": { "Team": "web", "Size": 1 }, "X-Account-Meta": { "Anneal-Test": "a" },
        }),
        json!({ "X-Container-Read": null, "X-Container-Write": "a:b", "X-Container-Meta": { "Team": "db" } }),
        json!({ "x-container-write": "a:b", "x-container-meta-team": "db" }),
        json!({ "name": "other" }),
    );
    let plain = |type_name| lifecycle(type_name, json!({}), json!({}), json!({}), json!({}));
    for case in [named, plain(CONTAINER), plain(HANDLE)] {
        case.check_contract(&cloud, "object-store").await;
    }
    assert_none_left(&cloud, "containers");
    for properties in [
        json!({ "name": ".." }),
        json!({ "X-Container-Meta": { "a": "b\nc" } }),
    ] {
        assert_ne!(errors(&cloud, CONTAINER, properties).await, "");
    }
}

#[tokio::test]
async fn container_with_the_same_name_is_neither_changed_nor_deleted() {
    let cloud = cloud_with(CONTAINER).await;
    let private = json!({ "name": unique_name(&cloud, "logs") });
    let public =
        json!({ "name": private["name"], "X-Container-Read": ".r:*", "PurgeOnDelete": true });
    let mut stale = Resource::create(&cloud, "stale", CONTAINER, public.clone()).await;
    cloud.delete("stale", CONTAINER, &stale.made).await;
    let owner = Resource::create(&cloud, "owner", CONTAINER, private).await;

    let second = cloud.try_create("second", CONTAINER, &public).await;
    let second = second.expect_err("the name is in use");
    assert_eq!(second.verdict, FailureEffect::NothingDone, "{second}");
    stale.made = found(cloud.read("stale", CONTAINER, &stale.made).await).made;
    let repair = stale.try_update().await;
    repair.expect_err("the container has another owner");
    stale.delete().await;

    let headers = owner.attribute("HeadContainer").await;
    assert_eq!(headers["x-container-read"], Value::Null);
    owner.delete().await;
}

#[tokio::test]
async fn container_that_appears_during_a_create_is_never_claimed() {
    let cloud = cloud_with(CONTAINER).await;
    cloud.require_fake();
    let owner = Resource::create(&cloud, "owner", CONTAINER, json!({ "name": "logs" })).await;
    let declared = json!({ "name": "logs", "PurgeOnDelete": true });
    for is_response_lost in [false, true] {
        // The provider checks whether the container exists before creating it. Answer that check
        // with a 404, to simulate `owner` creating the container just afterwards.
        let check = Fault::on("object-store", "HEAD", "logs");
        cloud.fault(check.responds(404, Value::Null).times(1));
        if is_response_lost {
            cloud.fault(
                Fault::on("object-store", "PUT", "logs")
                    .fail_after(504)
                    .times(1),
            );
        }
        let late = cloud.try_create("late", CONTAINER, &declared).await;
        let late = late.expect_err("the name is in use");
        let expected = if is_response_lost { "504" } else { "exists" };
        assert!(late.message.contains(expected), "{late}");
        let probed = cloud.probe("late", CONTAINER, &declared).await;
        assert!(matches!(probed, Observed::Absent { .. }), "{probed:?}");
    }
    // Check that the failed creates did not overwrite the container's ownership tag. If they had,
    // this delete would leave the container in place.
    owner.delete().await;
    assert_none_left(&cloud, "containers");

    cloud.fault(
        Fault::on("object-store", "POST", "logs")
            .refused(403)
            .times(1),
    );
    let untagged = cloud.try_create("untagged", CONTAINER, &declared).await;
    untagged.expect_err("the tag was rejected");
    assert_none_left(&cloud, "containers");
}

#[tokio::test]
async fn handle_imports_only_a_container_that_archives_into_itself() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let (handle, _) = handle(&cloud, &[]).await;
    // Create an ordinary container that resembles the container of a signal handle: both have a
    // temporary URL key and versioning. Importing this container as a handle must fail.
    let declared = json!({ "name": "documents", "X-Container-Meta": { "Temp-URL-Key": "key" } });
    let documents = Resource::create(&cloud, "documents", CONTAINER, declared).await;
    enable_versioning(fake, &documents.id(), "archive").await;
    let mut imported = handle.in_new_cluster();
    let refused = imported.try_import(&documents.id()).await;
    refused.expect_err("deleting the handle would purge the documents");
    imported.import(&handle.id()).await;
    imported.delete().await;
    documents.delete().await;
}

#[tokio::test]
async fn objects_are_deleted_only_with_purge_on_delete() {
    let cloud = cloud_with(CONTAINER).await;
    // The test needs a non-empty container, but has no Keystone token for uploads. A signal handle
    // provides a container with a signed upload URL. So upload two signals to a handle, then import
    // its container.
    let (handle, _) = handle(&cloud, &["{}", "{}"]).await;
    let mut container = handle.in_new_cluster();
    container.type_name = CONTAINER;
    container.import(&handle.id()).await;
    assert_eq!(container.attribute("ObjectCount").await, "2");
    let shown = container.attribute("show").await.to_string();
    assert!(!shown.contains("temp-url-key"), "{shown}");

    let request = ApplyRequest::Delete {
        type_name: CONTAINER,
        prior: prior(&container.made),
        half_made: false,
    };
    let refused = cloud
        .provider
        .apply(&cloud.call("group/handle"), request)
        .await;
    let message = refused.expect_err("the container has objects").message;
    assert!(message.contains("PurgeOnDelete"), "{message}");
    container.declared["PurgeOnDelete"] = true.into();
    container.update().await;
    container.delete().await;
    let gone = cloud.read("handle", HANDLE, &handle.made).await;
    assert!(matches!(gone, Observed::Absent { .. }));
}

#[tokio::test]
async fn signal_waits_for_distinct_ids() {
    let cloud = cloud_with(CONTAINER).await;
    let signals = ["", r#"{"id": "a", "data": 1}"#, r#"{"id": "a", "data": 2}"#];
    let (handle, url) = handle(&cloud, &signals).await;
    let short = json!({ "handle": url, "count": 3, "timeout": 1 });
    let timeout = cloud.try_create("wait", SIGNAL, &short).await;
    let message = timeout.expect_err("a signal is missing").message;
    assert!(
        message.contains("2 of 3 received - Signal 1 received;Signal a received"),
        "{message}"
    );

    let long = json!({ "handle": url, "count": 3, "timeout": 600 });
    let wait = Resource::create(&cloud, "wait", SIGNAL, long);
    let (wait, ()) = tokio::join!(wait, upload(&url, r#"{"data": "last"}"#));
    let data = wait.attribute("data").await;
    let parsed: Value = serde_json::from_str(data.as_str().unwrap_or_default()).expect("JSON");
    assert_eq!(parsed, json!({ "1": null, "a": 2, "4": "last" }));
    let mut imported = wait.in_new_cluster();
    imported.import(&wait.id()).await;
    assert_eq!(imported.attribute("data").await, data);
    wait.delete().await;
    handle.delete().await;
    assert_none_left(&cloud, "containers");
}

#[tokio::test]
async fn signal_fails_on_a_failure_or_an_invalid_upload() {
    let cloud = cloud_with(CONTAINER).await;
    let fails_with = async |url: Value, expected: &str| {
        let properties = json!({ "handle": url, "timeout": 600 });
        let failed = cloud.try_create("wait", SIGNAL, &properties).await;
        let message = failed.expect_err("the wait should fail").message;
        assert!(message.contains(expected), "{message}");
    };
    for (body, expected) in [
        (r#"{"status": "FAILURE", "reason": "no disk"}"#, "no disk"),
        (r#"{"status": "MAYBE"}"#, "Unknown status: MAYBE"),
        ("[", "Failed to parse JSON"),
    ] {
        let (handle, url) = handle(&cloud, &[body]).await;
        fails_with(url, expected).await;
        handle.delete().await;
    }
    let foreign = json!("http://127.0.0.1:9/v1/AUTH_other/container/object?temp_url_sig=0");
    fails_with(foreign, "not a valid SwiftSignalHandle").await;
}

/// Heat stores several `OS::Heat::SwiftSignalHandle` resources in the same container. The test
/// imitates that by changing the object name in a signed URL. A real cloud would reject the altered
/// URL, so the test needs the fake cloud.
#[tokio::test]
async fn handle_from_heat_keeps_its_url_and_deletes_only_its_own_signals() {
    let cloud = cloud_with(CONTAINER).await;
    cloud.require_fake();
    let (neighbor, url) = handle(&cloud, &["{}"]).await;
    let own = format!("/{}?", neighbor.id());
    let url = json!(url.as_str().map(|it| it.replace(&own, "/from-heat?")));
    for body in ["in progress", r#"{"data": "up"}"#] {
        upload(&url, body).await;
    }
    let exported = json!({ "endpoint": url });
    let private = exported.to_string();
    let request = ImportRequest {
        type_name: HANDLE,
        physical_id: "from-heat",
        properties: &values(&json!({})),
        private: private.as_bytes(),
    };
    let state = cloud.provider.import(&cloud.call("heat"), request).await;
    let state = state.expect("the handle exists");
    let read = found(cloud.read("heat", HANDLE, &state).await).made;
    assert_eq!(json!(read.reference_id), url);
    assert_eq!(cloud.provider.handed_on(&read.private), Some(exported));
    let wait = json!({ "handle": url, "timeout": 600 });
    let wait = cloud.create("wait", SIGNAL, &wait).await;
    assert_eq!(wait.attributes["data"], r#"{"1":"up"}"#);

    cloud.delete("heat", HANDLE, &state).await;
    let shown = neighbor.attribute("show").await;
    assert_eq!(shown["x-container-object-count"], "1");
}
