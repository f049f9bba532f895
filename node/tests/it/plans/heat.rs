//! Tests how the Heat API shows resources that an update might replace, and actions that are
//! waiting for approval.

use serde_json::{Value, json};

use super::{Fixture, STACK, document, id_of, object, submission};
use crate::heat_responses::{call, until_status};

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
    assert!(reason.contains("`anneal stack approve web`"), "{reason}");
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
}

async fn path(fixture: &Fixture) -> String {
    let (_, listed) = call(&fixture.server, "GET stacks", Value::Null).await;
    let id = listed["stacks"][0]["id"].as_str().expect("a stack id");
    format!("stacks/{STACK}/{id}")
}
