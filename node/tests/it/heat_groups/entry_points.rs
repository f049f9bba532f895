//! A group names and structures its members differently depending on whether it was created through
//! the Heat API or gRPC. Tests both layouts, and that updates preserve the layout.

use super::*;

/// A template with a group of each kind. The deployment group `late/0` cannot be compiled at
/// submission, because its inputs are still unknown. The cluster adds that group later, by
/// recompiling the template once the inputs are known.
const GROUPS: &str = "
parameters: { size: { type: number, default: SIZE } }
resources:
  a: &group
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: { get_param: size }
      max_size: 5
      resource: { type: OS::Heat::None }
  b: *group
  script: { type: OS::Heat::SoftwareConfig, properties: { config: one } }
  deploy: &deploy
    type: OS::Heat::SoftwareDeploymentGroup
    properties:
      config: { get_resource: script }
      servers: { web: id-web }
      signal_transport: NO_SIGNAL
  count: { type: OS::Heat::Value, properties: { value: 1 } }
  late:
    type: OS::Heat::ResourceGroup
    properties: { count: { get_attr: [count, value] }, resource_def: *deploy }
";

fn groups(size: u32) -> String {
    template(&GROUPS.replace("SIZE", &size.to_string()))
}

async fn submit_with_grpc(world: &TestServer, size: u32) {
    let reply = world.up("s", &groups(size)).await.unwrap();
    world.wait_converged("s", &reply).await;
}

/// Asserts that the scaling group `a` has `size` members, and that all groups have the expected
/// layout.
///
/// In the Heat layout (`is_heat_form`), the members of `a` have hyphenated names, and a deployment
/// group has a resource for each server. In the gRPC layout, the members of `a` are numbered, and a
/// deployment group is a single resource.
async fn assert_form(heat: &Heat, size: usize, is_heat_form: bool) {
    let a = heat.nested(&heat.root, "a").await;
    let names = heat.list(&a, "resource_name").await;
    assert_eq!(names.len(), size, "{names:?}");
    let has_form = |name: &String| name.contains('-') == is_heat_form;
    assert!(names.iter().all(has_form), "{names:?}");
    let exists = async |path: &str| {
        let name = ResourceName::new(StackName::new("s"), path);
        let shown = heat.world.client.show_resource(&name, Default::default());
        shown.await.is_ok()
    };
    for group in ["deploy", "late/0"] {
        // In the gRPC layout, the group itself must exist as a resource. The Heat layout has such a
        // resource only if another resource refers to the group, so skip the check for that layout.
        assert!(is_heat_form || exists(group).await, "{group}");
        let member = format!("{group}/web");
        assert_eq!(exists(&member).await, is_heat_form, "{member}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_created_with_grpc_keep_numbered_members_and_single_deployments() {
    let world = TestServer::with(|_| {}).await;
    submit_with_grpc(&world, 1).await;
    let (_, listed) = call(&world, "GET stacks", Value::Null).await;
    let root = format!("{STACK}/{}", listed["stacks"][0]["id"].as_str().unwrap());
    let heat = Heat { world, root };
    assert_form(&heat, 1, false).await;
    let larger = json!({ "template": groups(2), "parameters": { "size": 2 } });
    heat.update(&heat.root, larger).await;
    assert_form(&heat, 2, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_created_with_the_heat_api_keep_their_form_in_a_grpc_update() {
    let heat = Heat::create(json!({ "template": groups(1) })).await;
    heat.until("CREATE_COMPLETE").await;
    assert_form(&heat, 1, true).await;
    submit_with_grpc(&heat.world, 2).await;
    assert_form(&heat, 2, true).await;
}
