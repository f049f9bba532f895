//! Tests for hooks and restricted actions, as Heat clients see them.

use anneal_client::{Read, ResourceName, StackName, v1};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use crate::heat_responses::{call, create_stack, until_status};
use crate::service::TestServer;

/// Builds the body of a Heat request for a stack of `resources`. `guards` holds per-resource
/// settings such as hooks, and becomes the environment's `resource_registry.resources`.
fn request(resources: Value, guards: Value) -> Value {
    json!({
        "template": { "heat_template_version": "2021-04-16", "resources": resources },
        "environment": { "resource_registry": { "resources": guards } },
    })
}

/// Builds a request for a group of `count` members, and a resource that depends on the group.
fn group(count: u32, guards: Value) -> Value {
    let member = json!({ "type": "OS::Heat::TestResource" });
    let resources = json!({
        "group": {
            "type": "OS::Heat::ResourceGroup",
            "properties": { "count": count, "resource_def": member },
        },
        "after": { "type": "OS::Heat::TestResource", "depends_on": "group" },
    });
    request(resources, guards)
}

async fn update(world: &TestServer, stack: &str, body: Value) {
    let (status, response) = call(world, &format!("PUT {stack}"), body).await;
    assert_eq!(status, 202, "{response}");
}

async fn get(world: &TestServer, path: &str) -> Value {
    call(world, &format!("GET {path}"), Value::Null).await.1
}

async fn resource_status(world: &TestServer, stack: &str, resource: &str) -> Value {
    let mut shown = get(world, &format!("{stack}/resources/{resource}")).await;
    shown["resource"]["resource_status"].take()
}

/// Returns a resource of the stack `s` as the native API shows it.
async fn native(world: &TestServer, name: &str) -> v1::Resource {
    let name = ResourceName::new(StackName::new("s"), name);
    let shown = world.client.show_resource(&name, Read::default()).await;
    shown.unwrap()
}

async fn member_count(world: &TestServer, stack: &str) -> usize {
    let listed = get(world, &format!("{stack}/resources?nested_depth=1")).await;
    let resources = listed["resources"].as_array().into_iter().flatten();
    let is_member = |resource: &&Value| {
        resource["parent_resource"] == "group" && resource["resource_status"] == "CREATE_COMPLETE"
    };
    resources.filter(is_member).count()
}

/// Waits until the latest event of `resource` reports a pause at `hook`.
async fn until_paused(world: &TestServer, stack: &str, resource: &str, hook: &str) {
    let reason = format!("paused until Hook {hook} is cleared");
    eventually_async(&reason, async || {
        let listed = get(world, &format!("{stack}/resources/{resource}/events")).await;
        // Events are listed newest first.
        let events = listed["events"].as_array().into_iter().flatten();
        let mut reasons = events.filter_map(|event| event["resource_status_reason"].as_str());
        match reasons.find(|it| it.contains("Hook")) {
            Some(latest) if latest.ends_with(&reason) => Ok(()),
            _ => Err(listed.to_string()),
        }
    })
    .await;
}

async fn clear(world: &TestServer, stack: &str, resource: &str, hook: &str) {
    let signal = format!("POST {stack}/resources/{resource}/signal");
    let (status, response) = call(world, &signal, json!({ "unset_hook": hook })).await;
    assert_eq!(status, 200, "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unchanged_update_is_in_progress_until_its_hook_is_cleared() {
    let world = TestServer::new().await;
    let body = group(0, json!({ "after": { "hooks": "pre-update" } }));
    let stack = create_stack(&world, "s", body.clone(), "CREATE_COMPLETE").await;
    update(&world, &stack, body).await;
    until_paused(&world, &stack, "after", "pre-update").await;
    until_status(&world, &stack, "UPDATE_IN_PROGRESS").await;
    clear(&world, &stack, "after", "pre-update").await;
    until_status(&world, &stack, "UPDATE_COMPLETE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn create_and_delete_hooks_of_a_group_surround_its_members() {
    let world = TestServer::new().await;
    let hooks = ["pre-create", "post-create", "pre-delete", "post-delete"];
    let body = group(2, json!({ "gr*": { "hooks": hooks } }));
    let stack = create_stack(&world, "s", body, "CREATE_IN_PROGRESS").await;
    until_paused(&world, &stack, "group", "pre-create").await;
    assert_eq!(
        resource_status(&world, &stack, "group").await,
        "INIT_COMPLETE"
    );
    assert_eq!(member_count(&world, &stack).await, 0);
    clear(&world, &stack, "group", "pre-create").await;

    until_paused(&world, &stack, "group", "post-create").await;
    assert_eq!(member_count(&world, &stack).await, 2);
    assert_eq!(
        resource_status(&world, &stack, "after").await,
        "INIT_COMPLETE"
    );
    clear(&world, &stack, "group", "post-create").await;
    until_status(&world, &stack, "CREATE_COMPLETE").await;

    call(&world, &format!("DELETE {stack}"), Value::Null).await;
    for hook in ["pre-delete", "post-delete"] {
        until_paused(&world, &stack, "group", hook).await;
        clear(&world, &stack, "group", hook).await;
    }
    until_status(&world, &stack, "DELETE_COMPLETE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn update_hooks_added_to_a_group_delay_the_removal_of_members() {
    let world = TestServer::new().await;
    let stack = create_stack(&world, "s", group(3, json!({})), "CREATE_COMPLETE").await;
    let guards = json!({ "group": { "hooks": ["pre-create", "pre-update", "post-update"] } });
    // Shrink the group twice, to cover both an update that adds the hooks and an update of a group
    // that already has them.
    for count in [2, 1] {
        update(&world, &stack, group(count, guards.clone())).await;
        until_paused(&world, &stack, "group", "pre-update").await;
        assert_eq!(
            resource_status(&world, &stack, "group").await,
            "CREATE_COMPLETE"
        );
        let removed = native(&world, &format!("group/{count}")).await;
        assert!(removed.reason.contains("pre-update"), "{removed:?}");
        assert_eq!((&*removed.observed, &*removed.action), ("present", ""));
        for hook in ["pre-update", "post-update"] {
            until_paused(&world, &stack, "group", hook).await;
            clear(&world, &stack, "group", hook).await;
        }
        until_status(&world, &stack, "UPDATE_COMPLETE").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restricted_replacement_also_forbids_a_change_of_type() {
    let world = TestServer::new().await;
    let body = |type_name: &str, restricted: &str| {
        let guards = json!({ "it": { "restricted_actions": restricted } });
        request(json!({ "it": { "type": type_name } }), guards)
    };
    let original = body("OS::Heat::TestResource", "replace");
    let stack = create_stack(&world, "s", original, "CREATE_COMPLETE").await;
    let before = native(&world, "it").await.instance;

    update(&world, &stack, body("OS::Heat::None", "replace")).await;
    let failed = until_status(&world, &stack, "UPDATE_FAILED").await;
    let reason = failed["stack_status_reason"].to_string();
    assert!(reason.contains("replace is restricted"), "{reason}");
    assert_eq!(native(&world, "it").await.instance, before);

    update(&world, &stack, body("OS::Heat::None", "update")).await;
    until_status(&world, &stack, "UPDATE_COMPLETE").await;
    assert_ne!(native(&world, "it").await.instance, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn resume_does_not_continue_a_cancelled_update() {
    let world = TestServer::new().await;
    let guards = json!({ "after": { "hooks": "pre-update" } });
    let stack = create_stack(&world, "s", group(0, guards.clone()), "CREATE_COMPLETE").await;
    update(&world, &stack, group(1, guards)).await;
    until_paused(&world, &stack, "after", "pre-update").await;
    let actions = format!("POST {stack}/actions");
    call(&world, &actions, json!({ "cancel_without_rollback": null })).await;
    until_status(&world, &stack, "UPDATE_FAILED").await;
    let (status, response) = call(&world, &actions, json!({ "resume": null })).await;
    assert_eq!(status, 400, "{response}");
    assert!(response.to_string().contains("was cancelled"), "{response}");

    // Cancelling the next update undoes only that update.
    update(
        &world,
        &stack,
        group(2, json!({ "after": { "hooks": "pre-update" } })),
    )
    .await;
    call(&world, &actions, json!({ "cancel_update": null })).await;
    let template = get(&world, &format!("{stack}/template")).await;
    assert_eq!(template["resources"]["group"]["properties"]["count"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_a_cancelled_update_completes_it() {
    let world = TestServer::new().await;
    let body = |value: &str| {
        let slow = json!({ "value": value, "action_wait_secs": { "update": 2 } });
        let resources = json!({
            "slow": { "type": "OS::Heat::TestResource", "properties": slow },
            "next": {
                "type": "OS::Heat::TestResource",
                "depends_on": "slow",
                "properties": { "value": value },
            },
        });
        request(resources, json!({}))
    };
    let stack = create_stack(&world, "s", body("one"), "CREATE_COMPLETE").await;
    update(&world, &stack, body("two")).await;
    let actions = format!("POST {stack}/actions");
    call(&world, &actions, json!({ "cancel_without_rollback": null })).await;
    until_status(&world, &stack, "UPDATE_FAILED").await;
    update(&world, &stack, body("two")).await;
    until_status(&world, &stack, "UPDATE_COMPLETE").await;
    assert_eq!(native(&world, "next").await.phase, "settled");
}

#[tokio::test(flavor = "multi_thread")]
async fn error_of_a_retried_create_is_visible_before_the_stack_fails() {
    let world = TestServer::new().await;
    let stack = create_stack(&world, "s", group(0, json!({})), "CREATE_COMPLETE").await;
    // Nothing listens on the port of a dropped listener.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    drop(listener);
    let properties = json!({ "url": url, "create": {} });
    let resources = json!({ "it": { "type": "Anneal::Http", "properties": properties } });
    update(&world, &stack, request(resources, json!({}))).await;
    let is_retried = |shown: &Value| {
        let reason = shown["resource_status_reason"].as_str().unwrap_or_default();
        shown["resource_status"] == "CREATE_IN_PROGRESS"
            && reason.starts_with("Retrying")
            && reason.contains("refused")
    };
    eventually_async("the resource and an event show the error", async || {
        let resource = get(&world, &format!("{stack}/resources/it")).await;
        let events = get(&world, &format!("{stack}/events")).await;
        let has_event = events["events"].as_array().unwrap().iter().any(is_retried);
        let is_visible = has_event && is_retried(&resource["resource"]);
        is_visible
            .then_some(())
            .ok_or(format!("{resource} {events}"))
    })
    .await;
}
