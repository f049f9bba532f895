//! Tests Heat software deployments through the API of a real member, with servers in the fake
//! cloud. Normally, an agent on each server reads its deployments from the server's metadata and
//! posts the results to signal URLs. The tests do this in place of the agent.

use anneal_openstack_fake::ServiceType;
use anneal_test_harness::{Cluster, eventually_async, openstack::OpenStack};
use reqwest::{Client, Method};
use serde_json::{Value, json};

const ALL_ACTIONS: [&str; 5] = ["CREATE", "UPDATE", "SUSPEND", "RESUME", "DELETE"];

/// A single-member cluster connected to a fake OpenStack. The tests use the resource `server` in
/// the stack `s`.
struct World {
    cloud: OpenStack,
    cluster: Cluster,
    client: Client,
}

impl World {
    async fn new() -> Self {
        let cloud = OpenStack::fake().await.expect("a cloud");
        Self {
            cluster: Cluster::start_with(cloud.variables.clone(), 1, &[]),
            cloud,
            client: anneal_test_harness::http_client(),
        }
    }

    async fn request(&self, method: Method, url: &str, body: &Value) -> (u16, Value) {
        let request = self.client.request(method, url).body(body.to_string());
        let Ok(response) = request.send().await else {
            return (503, Value::Null);
        };
        let status = response.status().as_u16();
        let text = response.text().await.unwrap_or_default();
        (status, serde_json::from_str(&text).unwrap_or_default())
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v1/{path}", self.cluster.members[0].address())
    }

    async fn get(&self, path: &str) -> Value {
        let url = self.url(&format!("default/stacks/{path}"));
        let Ok(response) = self.client.get(url).send().await else {
            return Value::Null;
        };
        serde_json::from_str(&response.text().await.unwrap_or_default()).unwrap_or_default()
    }

    async fn create(&self, namespace: &str, name: &str, resources: Value, files: Value) {
        let body = json!({"stack_name": name, "template": template(resources), "files": files});
        let url = self.url(&format!("{namespace}/stacks"));
        let (status, response) = self.request(Method::POST, &url, &body).await;
        assert_eq!(status, 201, "{response}");
    }

    /// Sends a request to the URL of the stack `name`, followed by `suffix`.
    async fn change(&self, method: Method, (name, suffix): (&str, &str), body: Value) {
        let stack = self.get(name).await;
        let id = stack["stack"]["id"].as_str().expect("the stack exists");
        let url = self.url(&format!("default/stacks/{name}/{id}{suffix}"));
        let (status, response) = self.request(method, &url, &body).await;
        assert!(status < 300, "{status}: {response}");
    }

    async fn act(&self, action: &str) {
        let body = json!({ action: null });
        self.change(Method::POST, ("s", "/actions"), body).await;
    }

    async fn delete(&self, name: &str) {
        self.change(Method::DELETE, (name, ""), json!({})).await;
    }

    async fn status(&self, name: &str) -> Value {
        let mut stack = self.get(name).await;
        if stack["code"] == 404 {
            "DELETE_COMPLETE".into()
        } else {
            stack["stack"]["stack_status"].take()
        }
    }

    async fn until(&self, name: &str, expected: &str) {
        eventually_async(&format!("{name} is {expected}"), async || {
            let status = self.status(name).await;
            (status == expected).then_some(()).ok_or(status.to_string())
        })
        .await;
    }

    async fn resource(&self, name: &str) -> Value {
        self.get(&format!("s/resources/{name}")).await["resource"].take()
    }

    async fn server_id(&self) -> String {
        let id = &self.resource("server").await["physical_resource_id"];
        id.as_str().expect("the server exists").to_owned()
    }

    /// Returns the status of a server in the cloud, or null if the server is gone.
    async fn nova(&self, method: Method, id: &str) -> Value {
        let path = format!("servers/{id}");
        let response = self
            .cloud
            .request(method, &ServiceType::Compute, &path, Value::Null);
        response.await.unwrap_or_default()["server"]["status"].clone()
    }

    /// Polls the API as a server's deployment agent would, until the response lists exactly the
    /// `expected` software configs. Returns the last config.
    ///
    /// Each `expected` entry has the form `NAME ACTION`, such as `app CREATE`. `path` is `(URL
    /// path, JSON pointer to the list in the response)`.
    async fn published_at(&self, path: (&str, &str), expected: &[&str]) -> Value {
        let (url, pointer) = (self.url(path.0), path.1);
        eventually_async(&format!("the agent sees {expected:?}"), async || {
            let response = self.client.get(&url).send().await;
            let text = response.map_err(|error| error.to_string())?.text().await;
            let body: Value = serde_json::from_str(&text.unwrap_or_default()).unwrap_or_default();
            let configs = body.pointer(pointer).and_then(Value::as_array);
            let configs = configs.ok_or_else(|| body.to_string())?;
            let found: Vec<String> = configs.iter().map(summary).collect();
            if found == expected {
                Ok(configs.last().cloned().unwrap_or_default())
            } else {
                Err(format!("{found:?}"))
            }
        })
        .await
    }

    async fn published(&self, expected: &[&str]) -> Value {
        let path = "default/stacks/s/resources/server/metadata";
        self.published_at((path, "/metadata/deployments"), expected)
            .await
    }

    /// Reports that a software config finished with exit code `code`, as a server's agent would.
    /// The reported standard output is the name of the action, such as `CREATE`.
    async fn signal(&self, config: &Value, code: u8) {
        let output = input(config, "deploy_action");
        let body = json!({"deploy_status_code": code, "deploy_stdout": output});
        let url = input(config, "deploy_signal_id");
        eventually_async("the signal is accepted", async || {
            self.request(Method::POST, url, &body).await.0 == 200
        })
        .await;
    }

    async fn run(&self, expected: &[&str]) {
        self.signal(&self.published(expected).await, 0).await;
    }

    /// Creates the stack `s` with a server and the software deployment `app`. The deployment runs
    /// on every lifecycle action, such as create, suspend and delete.
    async fn with_app() -> Self {
        let world = Self::new().await;
        world.create("default", "s", app(), json!({})).await;
        world.run(&["app CREATE"]).await;
        world.until("s", "CREATE_COMPLETE").await;
        world
    }

    /// Kills the member and starts it again.
    fn crash(&mut self) {
        self.cluster.members[0].restart();
    }
}

fn template(resources: Value) -> Value {
    json!({"heat_template_version": "2021-04-16", "resources": resources})
}

fn input<'a>(config: &'a Value, name: &str) -> &'a str {
    let mut inputs = config["inputs"].as_array().into_iter().flatten();
    let found = inputs.find(|input| input["name"] == name);
    found.and_then(|it| it["value"].as_str()).expect(name)
}

fn summary(config: &Value) -> String {
    let name = config["name"].as_str().expect("a name");
    format!("{name} {}", input(config, "deploy_action"))
}

fn deployment(name: &str, server: Value, config: Value) -> Value {
    json!({
        "type": "OS::Heat::SoftwareDeployment",
        "properties": {"name": name, "server": server, "config": config, "actions": ALL_ACTIONS},
    })
}

fn app() -> Value {
    let server = json!({
        "image": "tiny",
        "flavor": "m1.nano",
        "networks": [{"network": "private"}],
        "user_data_format": "SOFTWARE_CONFIG",
    });
    json!({
        "server": {"type": "OS::Nova::Server", "properties": server},
        "app": deployment("app", json!({"get_resource": "server"}), "true".into()),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_run_in_order_while_the_server_runs_and_survive_crashes() {
    let mut world = World::new().await;
    let mut resources = app();
    let server = json!({"get_resource": "server"});
    let output = json!({"get_attr": ["app", "deploy_stdout"]});
    resources["addon"] = deployment("addon", server, output);
    world.create("default", "s", resources, json!({})).await;
    world.run(&["app CREATE"]).await;
    world.published(&["addon CREATE", "app CREATE"]).await;
    let by_name = ("s", "/resources/addon/signal");
    world.change(Method::POST, by_name, json!({})).await;
    world.until("s", "CREATE_COMPLETE").await;
    let id = world.server_id().await;

    world.act("suspend").await;
    world.published(&["addon SUSPEND", "app CREATE"]).await;
    world.change(Method::POST, by_name, json!({})).await;
    let last = world.published(&["addon SUSPEND", "app SUSPEND"]).await;
    world.crash();
    world.until("s", "SUSPEND_IN_PROGRESS").await;
    assert_eq!(world.nova(Method::GET, &id).await, "ACTIVE");
    world.signal(&last, 0).await;
    world.until("s", "SUSPEND_COMPLETE").await;
    assert_eq!(world.nova(Method::GET, &id).await, "SUSPENDED");

    world.act("resume").await;
    let first = world.published(&["addon SUSPEND", "app RESUME"]).await;
    assert_eq!(world.nova(Method::GET, &id).await, "ACTIVE");
    world.signal(&first, 0).await;
    // Resuming `app` must not change its outputs. `addon` uses one of them, so a change would show
    // up here as `addon UPDATE` instead of `addon RESUME`.
    world.published(&["addon RESUME", "app RESUME"]).await;
    world.change(Method::POST, by_name, json!({})).await;
    world.until("s", "RESUME_COMPLETE").await;
    let attributes = &world.resource("app").await["attributes"];
    assert_eq!(attributes["deploy_stdout"], "CREATE");

    world.delete("s").await;
    world.published(&["addon DELETE", "app RESUME"]).await;
    world.change(Method::POST, by_name, json!({})).await;
    let last = world.published(&["app DELETE"]).await;
    world.crash();
    world.until("s", "DELETE_IN_PROGRESS").await;
    assert_eq!(world.published(&["app DELETE"]).await["id"], last["id"]);
    assert_eq!(world.nova(Method::GET, &id).await, "ACTIVE");
    world.signal(&last, 0).await;
    world.until("s", "DELETE_COMPLETE").await;
    assert_eq!(world.nova(Method::GET, &id).await, Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_config_spares_the_server_and_runs_again_on_the_next_request() {
    let world = World::with_app().await;
    let id = world.server_id().await;
    world.act("suspend").await;
    let suspend = world.published(&["app SUSPEND"]).await;
    world.signal(&suspend, 3).await;
    world.until("s", "SUSPEND_FAILED").await;
    assert_eq!(world.nova(Method::GET, &id).await, "ACTIVE");
    world.act("resume").await;
    world.run(&["app RESUME"]).await;
    world.until("s", "RESUME_COMPLETE").await;

    world.delete("s").await;
    let first = world.published(&["app DELETE"]).await;
    world.signal(&first, 4).await;
    world.until("s", "DELETE_FAILED").await;
    let reason = world.resource("app").await["resource_status_reason"].to_string();
    assert!(reason.contains("non-zero status code: 4"), "{reason}");
    assert_eq!(world.nova(Method::GET, &id).await, "ACTIVE");
    world.delete("s").await;
    let second = eventually_async("the config has a new id", async || {
        Some(world.published(&["app DELETE"]).await).filter(|it| it["id"] != first["id"])
    });
    world.signal(&second.await, 0).await;
    world.until("s", "DELETE_COMPLETE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_deployment_runs_delete_on_the_old_server_and_a_vanished_server_is_not_awaited() {
    let world = World::with_app().await;
    let old = world.server_id().await;
    let mut moved = app();
    moved["successor"] = moved["server"].take();
    moved.as_object_mut().expect("a map").remove("server");
    moved["app"]["properties"]["server"] = json!({"get_resource": "successor"});
    let body = json!({"template": template(moved)});
    world.change(Method::PUT, ("s", ""), body).await;
    let path = "default/stacks/s/resources/successor/metadata";
    let create = world
        .published_at((path, "/metadata/deployments"), &["app CREATE"])
        .await;
    world.signal(&create, 0).await;
    world.published(&["app DELETE"]).await;
    assert_eq!(world.nova(Method::GET, &old).await, "ACTIVE");
    let by_name = ("s", "/resources/app/signal");
    world.change(Method::POST, by_name, json!({})).await;
    world.until("s", "UPDATE_COMPLETE").await;
    assert_eq!(world.nova(Method::GET, &old).await, Value::Null);

    let new = input(&create, "deploy_server_id");
    world.nova(Method::DELETE, new).await;
    eventually_async("the server is gone", async || {
        world.nova(Method::GET, new).await.is_null()
    })
    .await;
    world.delete("s").await;
    world.until("s", "DELETE_COMPLETE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployed_server_receives_deployments_from_its_own_namespace_only() {
    let world = World::new().await;
    let resources = json!({
        "server": {"type": "OS::Heat::DeployedServer", "properties": {"name": "rack-1"}},
        "policy": {"type": "OS::Heat::AccessPolicy", "properties": {"AllowedResources": ["server"]}},
    });
    world.create("default", "s", resources, json!({})).await;
    world.until("s", "CREATE_COMPLETE").await;
    let metadata = world.get("s/resources/server/metadata").await;
    let url = metadata["metadata"]["os-collect-config"]["request"]["metadata_url"].as_str();
    let url = url.expect("the agent's URL");
    let agent = (url.split_once("/v1/").expect("a path").1, "/deployments");
    world.published_at(agent, &[]).await;

    let id = world.server_id().await;
    let one = |name: &str| json!({"run": deployment(name, id.as_str().into(), "true".into())});
    world.create("other", "t", one("foreign"), json!({})).await;
    let path = format!("other/software_deployments/metadata/{id}");
    world
        .published_at((&path, "/metadata"), &["foreign CREATE"])
        .await;
    world.create("default", "t", one("own"), json!({})).await;
    let create = world.published_at(agent, &["own CREATE"]).await;
    world.signal(&create, 0).await;
    world.until("t", "CREATE_COMPLETE").await;
    world.delete("t").await;
    let delete = world.published_at(agent, &["own DELETE"]).await;
    world.signal(&delete, 0).await;
    world.until("t", "DELETE_COMPLETE").await;
    world.published_at(agent, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn config_keeps_its_group_across_nested_templates() {
    let world = World::new().await;
    let config = |group: &str| {
        let properties = json!({"group": group, "config": format!("run {group}")});
        json!({"type": "OS::Heat::SoftwareConfig", "properties": properties})
    };
    let parameter = |name: &str| json!({"get_param": name});
    let mut inner = template(json!({
        "local": config("local"),
        "exported": config("exported"),
        "a": deployment("a", parameter("server"), json!({"get_resource": "local"})),
        "b": deployment("b", parameter("server"), parameter("config")),
    }));
    inner["parameters"] = json!({"server": {"type": "string"}, "config": {"type": "string"}});
    inner["outputs"] = json!({"config": {"value": {"get_resource": "exported"}}});
    for name in ["a", "b"] {
        inner["resources"][name]["properties"]["signal_transport"] = "NO_SIGNAL".into();
    }
    let server = json!({"get_resource": "server"});
    let properties = json!({"server": server, "config": {"get_resource": "passed"}});
    let resources = json!({
        "server": {"type": "OS::Heat::DeployedServer"},
        "passed": config("passed"),
        "inner": {"type": "inner.yaml", "properties": properties},
        "c": deployment("c", server, json!({"get_attr": ["inner", "config"]})),
    });
    let files = json!({"inner.yaml": inner.to_string()});
    world.create("default", "s", resources, files).await;
    world.published(&["a CREATE", "b CREATE", "c CREATE"]).await;
    let metadata = world.get("s/resources/server/metadata").await;
    let configs = metadata["metadata"]["deployments"].as_array();
    let groups: Vec<&Value> = configs
        .into_iter()
        .flatten()
        .map(|it| &it["group"])
        .collect();
    assert_eq!(groups, ["local", "passed", "exported"]);
}
