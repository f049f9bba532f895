//! Tests how the Heat API shows possible replacements and held actions, and that a Heat client can
//! recover from failures and drift by itself.

use serde_json::{Value, json};

use super::{Fixture, STACK, cloud::IMPOSSIBLE, document, group, id_of, object, submission};
use crate::heat_responses::{call, create_stack, until_status};

#[tokio::test(flavor = "multi_thread")]
async fn update_preview_lists_possible_replacements_as_replaced() {
    let resources = |zone: &str| {
        json!({
            "net": object(json!({"zone": zone})),
            "port": object(json!({"zone": id_of("net")})),
            "dns": object(json!({"size": id_of("net")})),
        })
    };
    let fixture = Fixture::with(&resources("a")).await;
    let stack = until_status(&fixture.server, &path(&fixture).await, "CREATE_COMPLETE").await;
    let request = format!(
        "PUT stacks/{STACK}/{}/preview",
        stack["id"].as_str().unwrap()
    );
    let body = json!({"template": document(&resources("b"))});
    let (_, preview) = call(&fixture.server, &request, body).await;
    let names = |list: &str| -> Vec<&Value> {
        let listed = preview["resource_changes"][list].as_array().unwrap().iter();
        listed.map(|it| &it["resource_name"]).collect()
    };
    assert_eq!(names("replaced"), ["net", "port"]);
    assert_eq!(names("updated"), ["dns"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_deletes_what_the_snapshot_lacks() {
    let mut resources = json!({"net": object(json!({}))});
    let fixture = Fixture::with(&resources).await;
    let (server, path) = (&fixture.server, path(&fixture).await);
    let (_, taken) = call(server, &format!("POST {path}/snapshots"), json!({})).await;
    resources["disk"] = object(json!({"size": 1}));
    fixture.converge(&submission(&resources)).await;

    let snapshot = taken["id"].as_str().unwrap();
    let request = format!("POST {path}/snapshots/{snapshot}/restore");
    let (status, error) = call(server, &request, json!({})).await;
    assert_eq!(status, 202, "{error}");
    until_status(server, &path, "RESTORE_COMPLETE").await;
    assert_eq!(fixture.cloud.take_effects(), ["delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn held_replacement_fails_the_update_with_a_reason() {
    let resources = |size: u32| json!({"disk": object(json!({"size": size}))});
    let fixture = Fixture::with(&resources(1)).await;
    fixture.cloud.state().replaces_unexpectedly = true;
    let plan = fixture.plan(&resources(2)).await;
    fixture.submit(&plan).await.unwrap();

    let (server, path) = (&fixture.server, path(&fixture).await);
    let stack = until_status(server, &path, "UPDATE_FAILED").await;
    let reason = stack["stack_status_reason"].as_str().unwrap();
    assert!(reason.contains("repeat the update"), "{reason}");
    assert_no_anneal_command(&fixture, &path).await;
    let (_, shown) = call(server, &format!("GET {path}/resources/disk"), Value::Null).await;
    let (_, listed) = call(
        server,
        &format!("GET {path}/resources/disk/events"),
        Value::Null,
    )
    .await;
    let mut events = listed["events"].as_array().unwrap().iter();
    let event = events.find(|it| it["resource_status"] == "UPDATE_FAILED");
    let event = event.unwrap_or_else(|| panic!("{listed}"));
    for shown in [&shown["resource"], event] {
        assert_eq!(shown["resource_status"], "UPDATE_FAILED", "{shown}");
        let reason = shown["resource_status_reason"].as_str().unwrap();
        assert!(reason.contains("needs approval"), "{reason}");
    }

    let body = json!({"template": document(&resources(2))});
    let effects = update(&fixture, &path, body, "UPDATE_COMPLETE").await;
    assert_eq!(effects, ["create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn converge_repairs_drift_that_the_stack_only_reports() {
    let resources = json!({
        "edited": object(json!({"size": "1"})),
        "gone": object(json!({})),
        "moved": object(json!({"zone": "a"})),
        "sound": object(json!({})),
        "user": object(json!({"size": id_of("gone")})),
    });
    let (fixture, path) = created(&resources).await;
    fixture.cloud.tamper("edited", "size", "2");
    fixture.cloud.tamper("moved", "zone", "b");
    fixture.cloud.vanish("gone");
    let body = |converge| json!({"template": document(&resources), "converge": converge});
    let effects = update(&fixture, &path, body(false), "UPDATE_COMPLETE").await;
    assert!(effects.is_empty(), "{effects:?}");

    let effects = update(&fixture, &path, body(true), "UPDATE_COMPLETE").await;
    let expected = [
        "create gone",
        "create moved",
        "delete moved",
        "update edited",
        "update user",
    ];
    assert_eq!(effects, expected);
    let options = fixture.server.show(STACK).await.options.unwrap();
    assert_eq!(options.drift(), anneal_client::v1::DriftPolicy::Report);
}

#[tokio::test(flavor = "multi_thread")]
async fn converge_of_a_nested_stack_repairs_nothing_outside() {
    let member = object(json!({"size": "1"}));
    let resources = json!({"pool": group(json!(1), member.clone()), "other": member});
    let (fixture, path) = created(&resources).await;
    fixture.cloud.tamper("pool/0", "size", "2");
    fixture.cloud.tamper("other", "size", "2");
    let server = &fixture.server;
    let (_, pool) = call(server, &format!("GET {path}/resources/pool"), Value::Null).await;
    let link = pool["resource"]["links"][2]["href"].as_str().unwrap();
    let request = format!("PATCH {}", link.split_once("/v1/default/").unwrap().1);
    let (status, error) = call(server, &request, json!({"converge": true})).await;
    assert_eq!(status, 202, "{error}");
    until_status(server, &path, "UPDATE_COMPLETE").await;
    assert_eq!(fixture.cloud.take_effects(), ["update pool/0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_update_is_rolled_back_completely() {
    for converge in [false, true] {
        let resources = json!({"disk": object(json!({"zone": "a"})), "old": object(json!({}))});
        let (fixture, path) = created(&resources).await;
        let failing = json!({
            "disk": object(json!({"zone": "b"})),
            "new": object(json!({"size": id_of("disk")})),
            "last": object(json!({"zone": IMPOSSIBLE, "size": id_of("new")})),
        });
        let body = json!({"template": document(&failing), "disable_rollback": false, "converge": converge});
        update(&fixture, &path, body, "ROLLBACK_COMPLETE").await;
        let objects = fixture.cloud.state().objects.clone().into_values();
        let mut names: Vec<String> = objects.map(|object| object.resource).collect();
        names.sort();
        assert_eq!(names, ["disk", "old"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_update_recreates_an_object_that_was_deleted_by_hand() {
    let resources = |size: u32| json!({"disk": object(json!({"size": size}))});
    let (fixture, path) = created(&resources(1)).await;
    fixture.cloud.vanish("disk");
    let body = json!({"template": document(&resources(2))});
    update(&fixture, &path, body.clone(), "UPDATE_FAILED").await;
    assert_no_anneal_command(&fixture, &path).await;
    let effects = update(&fixture, &path, body, "UPDATE_COMPLETE").await;
    assert_eq!(effects, ["create disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn marking_resolves_a_create_with_an_unknown_outcome() {
    for (method, action) in [("PATCH", "UPDATE"), ("DELETE", "DELETE")] {
        let fixture = Fixture::new().await;
        let server = &fixture.server;
        fixture.cloud.state().loses_creates = true;
        let body = json!({"template": document(&json!({"disk": object(json!({}))}))});
        let path = create_stack(server, STACK, body, "CREATE_FAILED").await;
        // The halted stack looks for the object only after the next request.
        call(server, &format!("{method} {path}"), json!({})).await;
        let stack = until_status(server, &path, &format!("{action}_FAILED")).await;
        let reason = stack["stack_status_reason"].as_str().unwrap();
        assert!(reason.contains("resource mark unhealthy"), "{reason}");
        assert_no_anneal_command(&fixture, &path).await;

        fixture.cloud.state().loses_creates = false;
        let mark = json!({"mark_unhealthy": true});
        let (status, error) = call(server, &format!("PATCH {path}/resources/disk"), mark).await;
        assert_eq!(status, 200, "{error}");
        call(server, &format!("{method} {path}"), json!({})).await;
        until_status(server, &path, &format!("{action}_COMPLETE")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_name_no_anneal_command() {
    let (fixture, path) = created(&json!({})).await;
    let body = json!({"template": document(&json!({})), "environment": {"event_sinks": [1]}});
    let unknown = "snapshots/0190a000-0000-7000-8000-000000000000";
    for (request, body) in [
        (format!("POST {path}/{unknown}/restore"), json!({})),
        (format!("DELETE {path}/{unknown}"), json!({})),
        (format!("PUT {path}"), body),
        (
            "POST stacks".to_owned(),
            json!({"stack_name": "adopted", "adopt_stack_data": "[]"}),
        ),
    ] {
        let (_, response) = call(&fixture.server, &request, body).await;
        assert!(!response.to_string().contains("`anneal"), "{response}");
    }
}

/// Creates a stack through the Heat API, and returns the fixture and the stack's URL path.
async fn created(resources: &Value) -> (Fixture, String) {
    let fixture = Fixture::new().await;
    let body = json!({"template": document(resources)});
    let path = create_stack(&fixture.server, STACK, body, "CREATE_COMPLETE").await;
    fixture.cloud.take_effects();
    (fixture, path)
}

/// Updates the stack, waits for `status`, and returns the sorted changes in the fake cloud.
async fn update(fixture: &Fixture, path: &str, body: Value, status: &str) -> Vec<String> {
    let (code, error) = call(&fixture.server, &format!("PUT {path}"), body).await;
    assert_eq!(code, 202, "{error}");
    until_status(&fixture.server, path, status).await;
    let mut effects = fixture.cloud.take_effects();
    effects.sort();
    effects
}

async fn assert_no_anneal_command(fixture: &Fixture, path: &str) {
    let below = ["", "/resources", "/events"].map(|suffix| format!("{path}{suffix}"));
    for path in below.iter().map(String::as_str).chain(["stacks"]) {
        let (status, shown) = call(&fixture.server, &format!("GET {path}"), Value::Null).await;
        assert_eq!(status, 200, "{shown}");
        assert!(!shown.to_string().contains("`anneal"), "{shown}");
    }
}

async fn path(fixture: &Fixture) -> String {
    let (_, listed) = call(&fixture.server, "GET stacks", Value::Null).await;
    let id = listed["stacks"][0]["id"].as_str().expect("a stack id");
    format!("stacks/{STACK}/{id}")
}
