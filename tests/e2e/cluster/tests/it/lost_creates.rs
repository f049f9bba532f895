//! Tests that a create with an unknown outcome neither duplicates nor leaks its object.

use anneal_test_harness::{Cluster, TEST_TIMEOUT, eventually};
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::rest_service::{RestService, write_template};

/// Returns a resource whose object can be found by its ownership tag.
fn tagged(service: &RestService, timeout_seconds: u64) -> Value {
    let properties = json!({
        "body": {"name": "db", "owner": "{instance}"},
        "find": {"path": "?owner={instance}"},
        "timeout_seconds": timeout_seconds,
    });
    json!({"db": service.resource("items", "db", properties)})
}

fn submit(cluster: &Cluster, resources: &Value) {
    let file = write_template(cluster, "shop", resources);
    cluster.anneal().submit(&["shop", "-f", &file]);
}

fn wait_for_event(cluster: &Cluster, text: &str) {
    eventually(text, TEST_TIMEOUT, || {
        let events = cluster.anneal().ok(&["stack", "events", "shop"]).out;
        events.contains(text).then_some(()).ok_or(events)
    });
}

fn wait_until_converged(cluster: &Cluster) {
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = cluster.anneal().json(&["stack", "show", "shop"])?;
        (stack["status"] == "converged")
            .then_some(())
            .ok_or(stack.to_string())
    });
}

#[test]
fn create_that_completes_within_its_timeout_is_not_repeated() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    service.fail_next_create(StatusCode::GATEWAY_TIMEOUT);
    submit(&cluster, &tagged(&service, 3600));
    wait_for_event(&cluster, "may still complete");
    service.complete_failed_create("items", 7);
    wait_until_converged(&cluster);
    assert_eq!(service.names(), ["db"]);
}

#[test]
fn refused_create_is_repeated_without_waiting_for_its_timeout() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    service.fail_next_create(StatusCode::CONFLICT);
    submit(&cluster, &tagged(&service, 3600));
    wait_until_converged(&cluster);
    assert_eq!(service.names(), ["db"]);
}

#[test]
fn duplicate_that_appears_after_the_timeout_is_reported_and_deleted() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    service.fail_next_create(StatusCode::GATEWAY_TIMEOUT);
    submit(&cluster, &tagged(&service, 2));
    wait_until_converged(&cluster);
    service.complete_failed_create("items", 7042);
    service.edit("/items/9", |object| {
        *object = json!({"id": 9, "name": "theirs", "owner": "someone"});
    });

    let check = cluster.anneal().run(&["stack", "check", "shop"]);
    let output = format!("{}{}", check.out, check.err);
    assert!(
        output.contains("duplicates") && output.contains("7042"),
        "{output}"
    );
    assert_eq!(service.names(), ["db", "db", "theirs"]);
    cluster.anneal().ok(&["stack", "delete", "shop", "--wait"]);
    assert_eq!(service.names(), ["theirs"]);
}

#[test]
fn object_that_was_resolved_as_present_is_deleted_as_declared() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let url = json!({"value": format!("{}/items", service.url)});
    service.fail_next_create(StatusCode::GATEWAY_TIMEOUT);
    let properties = json!({
        "url": {"get_attr": ["url", "value"]},
        "body": {"name": "db", "network": {"get_resource": "network"}},
    });
    let mut resources = json!({
        "url": {"type": "OS::Heat::Value", "properties": url},
        "network": {"type": "OS::Heat::RandomString", "replacement_policy": "delete_first"},
        "db": service.resource("items", "db", properties),
    });
    submit(&cluster, &resources);
    wait_for_event(&cluster, "cannot determine the outcome");
    service.complete_failed_create("items", 7);

    let anneal = cluster.anneal();
    // The network is deleted first, so the deletion of `db` cannot know the whole body.
    resources["network"]["properties"] = json!({"length": 8});
    resources["db"]["properties"]["url"] = format!("{}/others", service.url).into();
    resources["db"]["properties"]["body"]["name"] = "successor".into();
    let file = write_template(&cluster, "shop", &resources);
    anneal.submit(&["shop", "-f", &file]);
    wait_for_event(&cluster, "replacing");
    anneal.ok(&["resource", "resolve", "shop", "db", "--present=7"]);
    eventually("the object is deleted", TEST_TIMEOUT, || {
        (service.names() == ["successor"])
            .then_some(())
            .ok_or_else(|| anneal.run(&["stack", "explain", "shop"]).out)
    });
}

#[test]
fn object_that_was_resolved_as_present_is_updated_after_its_reference_is_removed() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    service.fail_next_create(StatusCode::GATEWAY_TIMEOUT);
    let db = |body: Value| {
        service.resource(
            "items",
            "db",
            json!({"body": body, "update": {"method": "PUT", "path": "/{id}"}}),
        )
    };
    let linked = db(json!({"name": "db", "network": {"get_resource": "network"}}));
    submit(
        &cluster,
        &json!({"network": {"type": "OS::Heat::None"}, "db": linked}),
    );
    wait_for_event(&cluster, "cannot determine the outcome");
    service.complete_failed_create("items", 7);

    let file = write_template(&cluster, "shop", &json!({"db": db(json!({"name": "new"}))}));
    let anneal = cluster.anneal();
    anneal.submit(&["shop", "-f", &file]);
    anneal.ok(&["resource", "resolve", "shop", "db", "--present=7"]);
    wait_until_converged(&cluster);
    assert_eq!(service.names(), ["new"]);
    let events = anneal.ok(&["stack", "events", "shop"]).out;
    assert!(!events.contains("replacing"), "{events}");
}

#[test]
fn object_that_an_operator_declares_tainted_is_replaced() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    service.fail_next_create(StatusCode::GATEWAY_TIMEOUT);
    let resources = json!({"db": service.resource("items", "db", json!({}))});
    submit(&cluster, &resources);
    wait_for_event(&cluster, "neither `find` nor");
    service.complete_failed_create("items", 7);
    let (anneal, file) = (
        cluster.anneal(),
        write_template(&cluster, "shop", &resources),
    );
    anneal.ok(&["stack", "resolve", "shop", "--tainted", "db=7"]);
    anneal.ok(&["apply", &file, "--stack", "shop", "--yes"]);
    assert_eq!(service.get("/items/7"), Value::Null);
    assert_eq!(service.names(), ["db"]);
}

#[test]
fn corrected_read_request_makes_no_duplicate() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    for path in ["/typo/{id}", "/{id}"] {
        let db = service.resource("items", "db", json!({"read": {"path": path}}));
        let file = write_template(&cluster, "shop", &json!({"db": db}));
        cluster
            .anneal()
            .ok(&["apply", &file, "--stack", "shop", "--yes"]);
        assert_eq!(service.names(), ["db"]);
    }
}
