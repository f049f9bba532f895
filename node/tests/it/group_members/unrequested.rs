//! Tests that a group never deletes a member unless asked to, and that previews show the
//! replacements that an update causes.

use super::*;

/// Returns a template with a resource group whose size is unknown at submission. The size is read
/// from the key `attribute` in the value of the resource `sizes`.
fn deferred_group(attribute: &str) -> String {
    let count = format!("{{ get_attr: [sizes, value, {attribute}] }}");
    RESOURCE_GROUP.replace("{ get_param: size }", &count)
        + "  sizes: { type: OS::Heat::Value, properties: { value: { web: { get_param: size } } } }\n"
}

fn renamed(body: &str) -> String {
    let body = body.replace("  g:", "  h:");
    body.replace("get_resource: g", "get_resource: h") + "moved: { g: h }\n"
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_a_group_with_a_deferred_count_keeps_its_members() {
    let stack = Fixture::with(&deferred_group("web")).await;
    let before = stack.instance("g/2/slow").await;
    stack
        .apply(&stack.submission(&renamed(&deferred_group("web"))))
        .await;
    assert_eq!(stack.instance("h/2/slow").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_a_group_while_its_count_is_unknown_is_refused() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    let rename = stack.submission(&renamed(&deferred_group("web")));
    let error = stack.0.client.submit(&rename).await.unwrap_err();
    assert!(
        error.to_string().contains("cannot rename g to h"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn count_that_resolves_to_null_fails_the_group_and_deletes_nothing() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    let typo = stack.submission(&deferred_group("typo"));
    stack.0.client.submit(&typo).await.unwrap();
    stack.wait_for(3, "failed").await;
    assert_eq!(stack.members(), "g-0 g-1 g-2");
    stack.apply(&stack.submission(&deferred_group("web"))).await;
    assert_eq!(stack.members(), "g-0 g-1 g-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_warns_if_a_deferred_count_changes() {
    let stack = Fixture::with(&deferred_group("web")).await;
    let (same, _) = stack.0.preview(&patch(&json!({ "size": 3 }))).await;
    assert_eq!(same.warnings, []);
    let (smaller, _) = stack.0.preview(&patch(&json!({ "size": 1 }))).await;
    assert_eq!(smaller.warnings[0].field, "resources.g");
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_shows_the_replacement_of_a_marked_member() {
    let stack = Fixture::with(&scaling_group(2)).await;
    stack.mark_by_heat("1", true).await;
    let (_, resources) = stack.0.preview(&patch(&json!({ "unrelated": 1 }))).await;
    let replaced: Vec<String> = resources
        .into_iter()
        .filter(|(name, action)| action == "replace" && name.ends_with("/file"))
        .map(|(name, _)| name)
        .collect();
    assert_eq!(replaced, ["g/1/file"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_accepts_the_path_of_a_member() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    stack
        .apply(&patch(&json!({ "size": 2, "gone": ["g/0"] })))
        .await;
    assert_eq!(stack.members(), "g-1 g-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_that_would_remove_a_protected_member_is_dropped() {
    let protected = scaling_group(2).replace("  g:\n", "  g:\n    protect: true\n");
    let stack = Fixture::with(&protected).await;
    stack.signal("less").await;
    stack.wait_for(2, "converged").await;
    stack.signal("more").await;
    stack.wait_for(3, "converged").await;
    stack.apply(&stack.submission(&scaling_group(2))).await;
    stack.flush_signals().await;
    stack.wait_for(4, "converged").await;
    assert_eq!(stack.members(), "g-0 g-1 g-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_a_group_does_not_revive_an_ignored_signal() {
    let stack = Fixture::new().await;
    let mut submission = stack.submission(&scaling_group(1));
    let hooks = "resource_registry: {resources: {g: {'1': {file: {hooks: pre-create}}}}}";
    submission.environments = vec![file("hooks.yaml", hooks)];
    stack.apply(&submission).await;
    stack.signal("more").await;
    let (client, held) = (&stack.0.client, resource("g/1/file"));
    eventually_async("the member reaches its hook", async || {
        let shown = client.show_resource(&held, Read::default()).await;
        shown.is_ok_and(|shown| shown.hook == "pre-create")
    })
    .await;
    stack.signal("less").await;
    client.clear_hook(&id(), &held, "pre-create").await.unwrap();
    stack.wait_for(2, "converged").await;
    stack
        .apply(&stack.submission(&renamed(&scaling_group(1))))
        .await;
    stack.flush_signals().await;
    stack.wait_for(3, "converged").await;
    assert_eq!(stack.members(), "h-0 h-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_and_suspension_do_not_restart_a_halted_replacement() {
    let with_database = |fails: bool| {
        format!(
            "{}  gate: {{ type: OS::Heat::TestResource, properties: {{ fail: {fails} }} }}
  db:
    type: OS::Heat::TestResource
    stateful: true
    depends_on: gate
    properties: {{ value: 'is {fails}', update_replace: true }}
",
            scaling_group(1)
        )
    };
    let stack = Fixture::with(&with_database(false)).await;
    let mut update = stack.submission(&with_database(true));
    update.options.on_failure = v1::OnFailure::Halt.into();
    stack.0.client.submit(&update).await.unwrap();
    stack.wait_for(2, "failed").await;
    stack.signal("more").await;
    stack.flush_signals().await;
    let suspended = stack.0.client.suspend(&id(), &StackName::new(STACK)).await;
    assert!(suspended.is_err_and(|error| error.to_string().contains("object of db")));
    stack.wait_for(2, "failed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_stack_ignores_signals() {
    let stack = Fixture::with(&scaling_group(2)).await;
    let (client, name) = (&stack.0.client, StackName::new(STACK));
    client.suspend(&id(), &name).await.unwrap();
    stack.wait_for(2, "converged").await;
    stack.signal("less").await;
    stack.flush_signals().await;
    client.resume(&id(), &name).await.unwrap();
    stack.flush_signals().await;
    stack.wait_for(3, "converged").await;
    assert_eq!(stack.members(), "g-0 g-1");
}
