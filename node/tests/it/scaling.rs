//! Tests for signal-driven group scaling through the API of a single-member cluster.

use crate::service::{TestServer, file, id, template, up};
use anneal_client::{Read, ResourceName, StackName, Submission, Text, v1};
use anneal_test_support::eventually_async;

const SCALED: &str = "
resources:
  handle: { type: OS::Heat::UpdateWaitConditionHandle }
  group:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 9000000
      resource: { type: member.yaml }
  more:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: group }, adjustment_type: change_in_capacity, scaling_adjustment: 1 }
  most:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: group }, adjustment_type: exact_capacity, scaling_adjustment: 9000000 }
outputs:
  size: { value: { get_attr: [group, current_size] } }
";

/// A group member that creates a file named after its stack, such as `web-group-1`. Creation fails
/// if the file already exists.
const MEMBER: &str = "
resources:
  file:
    type: Anneal::File
    properties: { path: { list_join: ['', [HOME/, { get_param: 'OS::stack_name' }]] }, content: '' }
";

fn scaling_submission(world: &TestServer, name: &str) -> Submission {
    let mut submission = up(name, &template(SCALED));
    let member = MEMBER.replace("HOME", &world.path("").display().to_string());
    submission.files = vec![file("member.yaml", &template(&member))];
    submission.options.on_failure = v1::OnFailure::Rollback.into();
    submission
}

async fn setup(names: &[&str]) -> TestServer {
    let world = TestServer::with(|config| config.settings.conflict_attempts = 1).await;
    for name in names {
        let reply = world
            .client
            .submit(&scaling_submission(&world, name))
            .await
            .unwrap();
        world.wait_converged(name, &reply).await;
    }
    world
}

async fn signal(world: &TestServer, stack: &str, policy: &str) {
    let policy = ResourceName::new(StackName::new(stack), policy);
    let signalled = world.client.signal_resource(&id(), &policy, "", "{}").await;
    signalled.unwrap();
}

/// Waits until the stack has converged at `revision`.
async fn until_revision(world: &TestServer, name: &str, revision: u64) -> v1::Stack {
    let stack = eventually_async(&format!("{name} reaches revision {revision}"), async || {
        let stack = world.show(name).await;
        (stack.revision >= revision && stack.status == "converged").then_some(stack)
    })
    .await;
    assert_eq!(stack.revision, revision);
    stack
}

fn size(stack: &v1::Stack) -> &str {
    &stack.outputs[0].json
}

async fn token(world: &TestServer) -> String {
    let handle = ResourceName::new(StackName::new("web"), "handle");
    let read = Read {
        show_secrets: true,
        ..Read::default()
    };
    let handle = world.client.show_resource(&handle, read).await.unwrap();
    let mut attributes = handle.attributes.into_iter();
    attributes.find(|it| it.name == "token").unwrap().json
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_scale_up_is_rolled_back_until_next_signal() {
    let world = setup(&["web"]).await;
    let before = token(&world).await;
    std::fs::write(world.path("web-group-1"), "").unwrap();
    signal(&world, "web", "more").await;
    let rolled_back = until_revision(&world, "web", 3).await;
    assert_eq!(size(&rolled_back), "1");
    std::fs::remove_file(world.path("web-group-1")).unwrap();
    signal(&world, "web", "more").await;
    let grown = until_revision(&world, "web", 4).await;
    assert_eq!(size(&grown), "2");
    assert_eq!(
        token(&world).await,
        before,
        "scaling should not renew the handle"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_scaling_is_reported_and_does_not_block_later_signals() {
    let world = setup(&["web"]).await;
    signal(&world, "web", "most").await;
    assert_eq!(size(&until_revision(&world, "web", 2).await), "1");
    signal(&world, "web", "more").await;
    assert_eq!(size(&until_revision(&world, "web", 3).await), "2");
    let mut history = world
        .client
        .history(&StackName::new("web"), Read::default());
    let history = history.next().await.unwrap().unwrap();
    let reports_limit = |it: &v1::Revision| {
        it.by.contains("policy most") && it.by.contains("the resource limit allows")
    };
    assert!(history.iter().any(reports_limit), "{history:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_does_not_resume_paused_stack() {
    let world = setup(&["web", "other"]).await;
    let web = StackName::new("web");
    world.client.pause(&id(), &web).await.unwrap();
    signal(&world, "web", "more").await;
    // The signal to `web` has no visible effect to wait for. Send a later signal to the stack
    // `other`: once `other` has scaled, the leader must have seen both signals.
    signal(&world, "other", "more").await;
    until_revision(&world, "other", 2).await;
    assert_eq!(world.show("web").await.revision, 1);
    world.client.resume(&id(), &web).await.unwrap();
    assert_eq!(size(&until_revision(&world, "web", 2).await), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_is_processed_once_its_policy_settles() {
    let world = setup(&["web", "other"]).await;
    let mut submission = scaling_submission(&world, "web");
    let hooks = "resource_registry: {resources: {more: {hooks: pre-update}}}";
    submission.environments = vec![Text::new("hooks.yaml", hooks.to_owned())];
    world.client.submit(&submission).await.unwrap();
    let more = ResourceName::new(StackName::new("web"), "more");
    eventually_async("the policy reaches its hook", async || {
        let shown = world.client.show_resource(&more, Read::default()).await;
        shown.unwrap().hook == "pre-update"
    })
    .await;
    signal(&world, "web", "more").await;
    // The signal to `web` has no visible effect to wait for. Send a later signal to the stack
    // `other`: once `other` has scaled, the leader must have seen both signals.
    signal(&world, "other", "more").await;
    until_revision(&world, "other", 2).await;
    let cleared = world.client.clear_hook(&id(), &more, "pre-update").await;
    cleared.unwrap();
    assert_eq!(size(&until_revision(&world, "web", 3).await), "2");
}
