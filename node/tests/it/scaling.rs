//! Groups that grow with signals, over the wire of a one-member cluster.

use crate::service::{World, file, id, template, up};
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

/// A file with the name of its own stack, such as `web-group-1`: it can't be made where there is one.
const MEMBER: &str = "
resources:
  file:
    type: Anneal::File
    properties: { path: { list_join: ['', [HOME/, { get_param: 'OS::stack_name' }]] }, content: '' }
";

fn scaled(world: &World, name: &str) -> Submission {
    let mut submission = up(name, &template(SCALED));
    let member = MEMBER.replace("HOME", &world.path("").display().to_string());
    submission.files = vec![file("member.yaml", &template(&member))];
    submission.options.on_failure = v1::OnFailure::Rollback.into();
    submission
}

async fn begin(names: &[&str]) -> World {
    let world = World::with(|config| config.settings.conflict_attempts = 1).await;
    for name in names {
        let reply = world.client.submit(&scaled(&world, name)).await.unwrap();
        world.converges(name, &reply).await;
    }
    world
}

async fn signal(world: &World, stack: &str, policy: &str) {
    let policy = ResourceName::new(StackName::new(stack), policy);
    let signalled = world.client.signal_resource(&id(), &policy, "", "{}").await;
    signalled.unwrap();
}

/// Waits until a stack has converged at a revision.
async fn until(world: &World, name: &str, revision: u64) -> v1::Stack {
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

async fn token(world: &World) -> String {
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
async fn a_member_that_fails_is_given_up_until_the_next_signal() {
    let world = begin(&["web"]).await;
    let before = token(&world).await;
    std::fs::write(world.path("web-group-1"), "").unwrap();
    signal(&world, "web", "more").await;
    let back = until(&world, "web", 3).await;
    assert_eq!(size(&back), "1");
    std::fs::remove_file(world.path("web-group-1")).unwrap();
    signal(&world, "web", "more").await;
    let grown = until(&world, "web", 4).await;
    assert_eq!(size(&grown), "2");
    assert_eq!(token(&world).await, before, "nobody has declared anything");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_size_for_which_there_is_no_room_is_told_and_holds_nothing_back() {
    let world = begin(&["web"]).await;
    signal(&world, "web", "most").await;
    assert_eq!(size(&until(&world, "web", 2).await), "1");
    signal(&world, "web", "more").await;
    assert_eq!(size(&until(&world, "web", 3).await), "2");
    let mut history = world
        .client
        .history(&StackName::new("web"), Read::default());
    let history = history.next().await.unwrap().unwrap();
    let told = |it: &v1::Revision| it.by.contains("policy most") && it.by.contains("room for");
    assert!(history.iter().any(told), "{history:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_ends_no_pause() {
    let world = begin(&["web", "other"]).await;
    let web = StackName::new("web");
    world.client.pause(&id(), &web).await.unwrap();
    signal(&world, "web", "more").await;
    // Whoever has heard this has heard the other.
    signal(&world, "other", "more").await;
    until(&world, "other", 2).await;
    assert_eq!(world.show("web").await.revision, 1);
    world.client.resume(&id(), &web).await.unwrap();
    assert_eq!(size(&until(&world, "web", 2).await), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_is_heard_as_soon_as_its_policy_is_settled() {
    let world = begin(&["web", "other"]).await;
    let mut submission = scaled(&world, "web");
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
    // Whoever has heard this has heard the other.
    signal(&world, "other", "more").await;
    until(&world, "other", 2).await;
    let cleared = world.client.clear_hook(&id(), &more, "pre-update").await;
    cleared.unwrap();
    assert_eq!(size(&until(&world, "web", 3).await), "2");
}
