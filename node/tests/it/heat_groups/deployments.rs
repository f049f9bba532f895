//! Tests for deployment groups.

use anneal_client::{ResourceName, StackName, Submission};

use super::*;

const GROUP: &str = "
parameters: { script: { type: string, default: one } }
resources:
  deploy:
    type: OS::Heat::SoftwareDeploymentGroup
    update_policy: { rolling_update: { max_batch_size: 2 } }
    properties:
      config: { get_resource: script }
      servers: SERVERS
  script:
    type: OS::Heat::SoftwareConfig
    properties: { group: script, config: { get_param: script } }
  servers:
    type: OS::Heat::Value
    properties: { value: { a: id-a, b: id-b, c: id-c } }
outputs:
  all: { value: { get_attr: [deploy, deploy_stdouts] } }
  one: { value: { get_attr: [deploy, deploy_stdouts, b] } }
";
const LITERAL: &str = "{ a: id-a, b: id-b, c: id-c }";
const COMPUTED: &str = "{ get_attr: [servers, value] }";

fn body(servers: &str) -> Value {
    json!({ "template": template(&GROUP.replace("SERVERS", servers)) })
}

/// Waits until the deployments in `members`, and no others, await a signal from the agent on their
/// server.
async fn until_waiting(heat: &Heat, members: &[&str]) {
    eventually_async("the deployments are published", async || {
        let mut waiting = Vec::new();
        for member in ["a", "b", "c"] {
            let stack = StackName::new("s");
            let name = ResourceName::new(stack, format!("deploy/{member}"));
            let shown = heat.world.client.show_resource(&name, Default::default());
            if shown.await.is_ok_and(|it| it.awaits_signal) {
                waiting.push(member);
            }
        }
        (waiting == members)
            .then_some(())
            .ok_or(format!("{waiting:?}"))
    })
    .await;
}

/// Waits until the deployments in `members`, and no others, are waiting for a signal. Then sends
/// each a success signal, as the agent on its server would.
async fn complete(heat: &Heat, members: &[&str]) {
    until_waiting(heat, members).await;
    let group = heat.nested(&heat.root, "deploy").await;
    for member in members {
        let result = json!({ "deploy_status_code": 0, "deploy_stdout": member });
        heat.send(&format!("POST {group}/resources/{member}/signal"), result)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_config_is_rolled_out_in_batches() {
    for servers in [LITERAL, COMPUTED] {
        let heat = Heat::create(body(servers)).await;
        complete(&heat, &["a", "b", "c"]).await;
        let stack = heat.until("CREATE_COMPLETE").await;
        assert_eq!(output(&stack, "all"), json!({"a": "a", "b": "b", "c": "c"}));
        assert_eq!(output(&stack, "one"), "b");
        heat.update(&heat.root, json!({})).await;
        assert!(
            !dependencies(&heat, "deploy/c")
                .await
                .contains(&"deploy/a".to_owned())
        );

        let changed = json!({ "parameters": { "script": "two" } });
        heat.send(&format!("PATCH {}", heat.root), changed).await;
        complete(&heat, &["a", "b"]).await;
        complete(&heat, &["c"]).await;
        heat.until("UPDATE_COMPLETE").await;
    }
}

/// Returns `field` of each software deployment in the project.
async fn deployments(heat: &Heat, field: &str) -> Vec<Value> {
    let listed = heat.get("software_deployments").await;
    let all = listed["software_deployments"].as_array().unwrap().iter();
    all.map(|it| it[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_reports_the_action_that_waits_for_its_signal() {
    let heat = Heat::create(body("{ a: id-a }\n      actions: [CREATE, SUSPEND]")).await;
    until_waiting(&heat, &["a"]).await;
    assert_eq!(deployments(&heat, "output_values").await, [Value::Null]);
    complete(&heat, &["a"]).await;
    heat.until("CREATE_COMPLETE").await;
    let group = heat.nested(&heat.root, "deploy").await;
    let status = async |stack| heat.list(stack, "resource_status").await.remove(0);
    assert_eq!(status(&group).await, "CREATE_COMPLETE");

    let suspend = json!({ "suspend": null });
    heat.send(&format!("POST {}/actions", heat.root), suspend)
        .await;
    until_waiting(&heat, &["a"]).await;
    assert_eq!(status(&group).await, "SUSPEND_IN_PROGRESS");
    assert_eq!(status(&heat.root).await, "SUSPEND_IN_PROGRESS");
    let previous = deployments(&heat, "output_values").await;
    assert_eq!(previous[0]["deploy_stdout"], "a");
    complete(&heat, &["a"]).await;
    heat.until("SUSPEND_COMPLETE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_deployment_fails_when_its_stack_times_out() {
    let heat = Heat::create(body("{ a: id-a }")).await;
    until_waiting(&heat, &["a"]).await;
    // Submit through the native API to get a 1 ms timeout. The Heat API's shortest timeout is a
    // minute.
    let source = template(
        &GROUP
            .replace("SERVERS", "{ a: id-a }")
            .replace("id-c", "id-d"),
    );
    let mut update = Submission::up(StackName::new("s"), "template", source);
    update.options.timeout_ms = Some(1);
    heat.world.client.submit(&update).await.unwrap();
    heat.until("UPDATE_FAILED").await;
    assert_eq!(deployments(&heat, "status").await, ["FAILED"]);
    let group = heat.nested(&heat.root, "deploy").await;
    assert_eq!(
        heat.list(&group, "resource_status").await,
        ["CREATE_FAILED"]
    );
    let statuses = heat.list(&heat.root, "resource_status").await;
    assert!(statuses[0].ends_with("_FAILED"), "{statuses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_listed_as_a_dependent_of_its_config() {
    let heat = Heat::create(body(LITERAL)).await;
    until_waiting(&heat, &["a", "b", "c"]).await;
    let shown = heat.get(&format!("{}/resources/script", heat.root)).await;
    assert_eq!(shown["resource"]["required_by"], json!(["deploy"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn group_with_unknown_servers_can_be_validated_and_inspected() {
    let mut body = body(COMPUTED);
    let hooks = json!({ "resources": { "servers": { "hooks": "pre-create" } } });
    body["environment"] = json!({ "resource_registry": hooks });
    let heat = Heat::create(body.clone()).await;
    heat.send("POST validate", body).await;
    let group = heat.nested(&heat.root, "deploy").await;
    heat.get(&group).await;
    assert!(heat.list(&group, "resource_name").await.is_empty());
}
