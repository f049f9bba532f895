//! Tests for groups as Heat clients see them.

mod capacity;
mod deployments;
mod entry_points;
mod failures;
mod instances;
mod nested_updates;

use anneal_client::{ResourceName, StackName, v1};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use crate::heat_responses::{call, until_status};
use crate::service::TestServer;

const STACK: &str = "stacks/s";

/// A member template whose resource is replaced when `flavor` changes.
const UNIT: &str = "
heat_template_version: 2021-04-16
parameters: { flavor: { type: string }, key: { type: string, default: none, hidden: true } }
resources:
  vm:
    type: OS::Heat::TestResource
    properties: { value: { get_param: flavor }, update_replace: true }
  login: { type: OS::Heat::Value, properties: { value: { get_param: key } } }
outputs:
  flavor: { value: { get_attr: [vm, output] } }
";

/// A stack named `s`, accessed through the Heat API.
struct Heat {
    world: TestServer,
    /// The stack's URL path, with its id.
    root: String,
}

impl Heat {
    async fn create(body: Value) -> Self {
        Self::create_on(TestServer::with(|_| {}).await, body).await
    }

    async fn create_on(world: TestServer, mut body: Value) -> Self {
        body["stack_name"] = "s".into();
        let (status, created) = call(&world, "POST stacks", body).await;
        assert_eq!(status, 201, "{created}");
        let root = format!("{STACK}/{}", created["stack"]["id"].as_str().unwrap());
        Self { world, root }
    }

    async fn until(&self, status: &str) -> Value {
        until_status(&self.world, &self.root, status).await
    }

    async fn get(&self, path: &str) -> Value {
        let (status, body) = call(&self.world, &format!("GET {path}"), Value::Null).await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    async fn send(&self, request: &str, body: Value) {
        let (status, body) = call(&self.world, request, body).await;
        assert!(status < 300, "{request}: {body}");
    }

    /// Patches the stack at `path`, and waits until that stack and the root stack are complete.
    async fn update(&self, path: &str, body: Value) -> Value {
        self.send(&format!("PATCH {path}"), body).await;
        until_status(&self.world, path, "UPDATE_COMPLETE").await;
        self.until("UPDATE_COMPLETE").await
    }

    /// Returns the URL path of the nested stack of `resource`.
    async fn nested(&self, parent: &str, resource: &str) -> String {
        let shown = self.get(&format!("{parent}/resources/{resource}")).await;
        let links = shown["resource"]["links"].as_array().unwrap();
        let link = links.iter().find(|link| link["rel"] == "nested").unwrap();
        let url = link["href"].as_str().unwrap();
        url[url.find("stacks/").unwrap()..].to_owned()
    }

    /// Returns a resource as the native API shows it.
    async fn native(&self, name: &str) -> v1::Resource {
        let name = ResourceName::new(StackName::new("s"), name);
        let shown = self.world.client.show_resource(&name, Default::default());
        shown.await.unwrap()
    }

    /// Returns `field` of each resource of the stack at `path`.
    async fn list(&self, path: &str, field: &str) -> Vec<String> {
        let listed = self.get(&format!("{path}/resources")).await;
        let resources = listed["resources"].as_array().unwrap().iter();
        let values = resources.map(|it| it[field].as_str().unwrap().to_owned());
        values.collect()
    }
}

fn template(body: &str) -> String {
    format!("heat_template_version: 2021-04-16\n{body}")
}

fn output(stack: &Value, key: &str) -> Value {
    let mut outputs = stack["outputs"].as_array().unwrap().iter();
    outputs.find(|it| it["output_key"] == key).unwrap()["output_value"].clone()
}

const TWO_GROUPS: &str = "
parameters:
  size: { type: number, default: 3 }
  flavor: { type: string, default: small }
  key: { type: string, default: swordfish, hidden: true }
resources:
  a: &group
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 5
      desired_capacity: { get_param: size }
      resource:
        type: unit.yaml
        properties: { flavor: { get_param: flavor }, key: { get_param: key } }
  b: *group
outputs:
  flavors: { value: { get_attr: [a, outputs_list, flavor] } }
  oldest: { value: { get_attr: [a, resource.0] } }
  refs: { value: { get_attr: [a, refs] } }
";

async fn two_groups() -> Heat {
    let body = json!({ "template": template(TWO_GROUPS), "files": { "unit.yaml": UNIT } });
    let heat = Heat::create(body).await;
    heat.until("CREATE_COMPLETE").await;
    heat
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_two_scaling_groups_have_different_names() {
    let heat = two_groups().await;
    let (a, b) = (
        heat.nested(&heat.root, "a").await,
        heat.nested(&heat.root, "b").await,
    );
    let in_a = heat.list(&a, "resource_name").await;
    let in_b = heat.list(&b, "resource_name").await;
    assert!(in_a.iter().all(|name| !in_b.contains(name)), "{in_a:?}");

    let mark = json!({ "mark_unhealthy": true });
    heat.send(&format!("PATCH {b}/resources/{}", in_b[2]), mark)
        .await;
    let smaller = json!({ "parameters": { "size": 2 } });
    let stack = heat.update(&heat.root, smaller).await;
    assert_eq!(heat.list(&a, "resource_name").await, in_a[1..]);
    assert_eq!(heat.list(&b, "resource_name").await, in_b[..2]);
    assert!(output(&stack, "oldest").is_string());
    assert_eq!(output(&stack, "oldest"), output(&stack, "refs")[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_group_does_not_rename_existing_members() {
    let single = template(&TWO_GROUPS.replace("  b: *group\n", ""));
    let heat = Heat::create(json!({ "template": single, "files": { "unit.yaml": UNIT } })).await;
    heat.until("CREATE_COMPLETE").await;
    let body = json!({ "template": template(TWO_GROUPS), "parameters": { "size": 4 } });
    heat.update(&heat.root, body).await;
    let a = heat.nested(&heat.root, "a").await;
    let names = heat.list(&a, "resource_name").await;
    assert_eq!(names[..3], ["0", "1", "2"]);
    assert!(names[3].starts_with("3-"), "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn update_policy_accepts_numbers_given_as_strings() {
    let group = |size: &str| {
        json!({ "template": template(&format!("
resources:
  g:
    type: OS::Heat::ResourceGroup
    update_policy: {{ batch_create: {{ max_batch_size: '{size}', pause_time: '0.01' }} }}
    properties: {{ count: 3, resource_def: {{ type: OS::Heat::None }} }}
")) })
    };
    let heat = Heat::create(group("2")).await;
    heat.until("CREATE_COMPLETE").await;
    assert_eq!(dependencies(&heat, "g/1").await, [""; 0]);
    assert_eq!(dependencies(&heat, "g/2").await, ["g//pause1"]);
    let (status, body) = call(&heat.world, &format!("PUT {}", heat.root), group("two")).await;
    assert_eq!(status, 400);
    assert!(
        body.to_string().contains("max_batch_size must be"),
        "{body}"
    );
}

async fn dependencies(heat: &Heat, name: &str) -> Vec<String> {
    heat.native(name).await.requires
}
