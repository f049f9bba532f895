//! Tests that updates and signals change the size of a scaling group as they do in Heat.

use super::*;

/// A template with a scaling group. No other resource refers to the group, so deleting a member
/// never has to wait for a dependent.
const GROUP: &str = "
parameters:
  size: { type: number, default: 3 }
  flavor: { type: string, default: small }
  fail: { type: boolean, default: false }
resources:
  g:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 0
      max_size: 5
      desired_capacity: { get_param: size }
      rolling_updates: { min_in_service: 2, max_batch_size: 2 }
      resource:
        type: OS::Heat::TestResource
        properties: { value: { get_param: flavor }, fail: { get_param: fail } }
";

const POLICY: &str = "
  more:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: { get_resource: g }
      adjustment_type: change_in_capacity
      scaling_adjustment: 1
";

/// Creates a stack, and returns it with the URL path of the group's nested stack.
async fn create(body: Value) -> (Heat, String) {
    let heat = Heat::create(body).await;
    heat.until("CREATE_COMPLETE").await;
    let group = heat.nested(&heat.root, "g").await;
    (heat, group)
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_update_adds_a_member_first_and_deletes_the_oldest_last() {
    let hooks = json!({ "2": { "hooks": "pre-update" }, "3": { "hooks": "pre-create" } });
    let environment = json!({ "resource_registry": { "resources": { "g": hooks } } });
    let body = json!({ "template": template(GROUP), "environment": environment });
    let (heat, group) = create(body).await;
    let change = json!({ "parameters": { "flavor": "large" } });
    heat.send(&format!("PATCH {}", heat.root), change).await;

    // The first batch of the rolling update creates group member 3 and updates member 1. A later
    // batch updates member 2. Member 3 therefore reaches its hook first, and member 2 waits until
    // that hook is cleared.
    for (member, hook) in [("3", "pre-create"), ("2", "pre-update")] {
        let name = format!("g/{member}");
        eventually_async(hook, async || heat.native(&name).await.hook == hook).await;
        let oldest = heat.native("g/0").await;
        assert_eq!(oldest.reason_details[0].code, "waiting_for_replacement");
        assert_eq!(oldest.updated_ms, 0);
        assert_eq!(heat.native("g/2").await.hook.is_empty(), member == "3");
        let signal = format!("POST {group}/resources/{member}/signal");
        heat.send(&signal, json!({ "unset_hook": hook })).await;
    }
    heat.until("UPDATE_COMPLETE").await;
    assert_eq!(heat.list(&group, "resource_name").await, ["1", "2", "3"]);

    // This update leaves the members' definition unchanged, so the group must keep the same
    // members.
    let no_hooks = json!({ "template": template(GROUP), "parameters": { "flavor": "large" } });
    heat.send(&format!("PUT {}", heat.root), no_hooks).await;
    heat.until("UPDATE_COMPLETE").await;
    assert_eq!(heat.list(&group, "resource_name").await, ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_rolling_update_rolls_back_to_the_same_objects() {
    let (heat, group) = create(json!({ "template": template(GROUP) })).await;
    let before = heat.list(&group, "physical_resource_id").await;
    let change = json!({ "parameters": { "fail": true }, "disable_rollback": false });
    heat.send(&format!("PATCH {}", heat.root), change).await;
    heat.until("ROLLBACK_COMPLETE").await;
    assert_eq!(heat.list(&group, "physical_resource_id").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn desired_capacity_of_zero_empties_the_group() {
    let (heat, group) = create(json!({ "template": template(GROUP) })).await;
    for (size, members) in [(0, 0), (0, 0), (2, 2), (0, 0)] {
        let change = json!({ "parameters": { "size": size } });
        heat.update(&heat.root, change).await;
        assert_eq!(heat.list(&group, "resource_name").await.len(), members);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_updates_the_group_unless_the_stack_is_suspended() {
    let body = json!({ "template": template(&format!("{GROUP}{POLICY}")) });
    let (heat, group) = create(body).await;
    let signal = format!("POST {}/resources/more/signal", heat.root);
    heat.send(&signal, json!({})).await;
    until_status(&heat.world, &group, "UPDATE_COMPLETE").await;
    assert_eq!(heat.list(&group, "resource_name").await.len(), 4);
    heat.until("CREATE_COMPLETE").await;

    let action = format!("POST {}/actions", heat.root);
    heat.send(&action, json!({ "suspend": null })).await;
    heat.until("SUSPEND_COMPLETE").await;
    let (status, body) = call(&heat.world, &signal, json!({})).await;
    assert_eq!(status, 400, "{body}");
    assert!(body.to_string().contains("during SUSPEND"), "{body}");
    let events = format!("{}/resources/more/events?sort_dir=desc", heat.root);
    let latest = heat.get(&events).await["events"][0].clone();
    assert_eq!(latest["resource_status"], "SUSPEND_COMPLETE");
    assert_eq!(
        latest["resource_status_reason"],
        "Cannot signal resource during SUSPEND"
    );
    until_status(&heat.world, &group, "SUSPEND_COMPLETE").await;
    heat.send(&action, json!({ "resume": null })).await;
    heat.until("RESUME_COMPLETE").await;
    assert_eq!(heat.list(&group, "resource_name").await.len(), 4);
}
