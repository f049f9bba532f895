//! Tests for OpenStack users who authenticate with a Keystone token, as they do with Heat. The
//! cloud is the fake from `tests/fakes/openstack`.

mod admin;
mod snapshots;
mod tenants;

use std::fs;

use anneal_openstack_fake::FakeOpenStack;
use anneal_test_harness::{Cluster, TEST_TIMEOUT, eventually};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

/// Name of the `clouds.yaml` entry for the service user, to whom users delegate access through
/// Keystone trusts.
const SERVICE: &str = "service";

const NETWORK: &str = "heat_template_version: 2021-04-16
resources:
  net: { type: OS::Neutron::Net, properties: { name: NAME } }
";

/// An authenticated Keystone user.
struct KeystoneUser {
    token: String,
    project: String,
    http: Client,
    member: String,
    runtime: Runtime,
}

impl KeystoneUser {
    fn log_in(cloud: &FakeOpenStack, name: &str, member: &str) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let (http, token, project) = runtime.block_on(Self::token(cloud, name));
        Self {
            token,
            project,
            http,
            member: member.to_owned(),
            runtime,
        }
    }

    async fn token(cloud: &FakeOpenStack, name: &str) -> (Client, String, String) {
        let http = anneal_test_harness::http_client();
        let domain = json!({ "id": "default" });
        let user = json!({ "name": name, "domain": domain, "password": "secret" });
        let body = json!({ "auth": {
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": { "name": name, "domain": domain } },
        }});
        let url = format!("{}/auth/tokens", cloud.auth_url());
        let response = http.post(url).body(body.to_string()).send().await;
        let response = response.expect("Keystone answers");
        let token = response.headers()["x-subject-token"].to_str();
        let token = token.expect("a string").to_owned();
        let json = response.text().await.expect("a body");
        let json: Value = serde_json::from_str(&json).expect("JSON");
        let project = json["token"]["project"]["id"].as_str().expect("an id");
        (http, token, project.to_owned())
    }

    /// Sends a request to the member's Heat API under `project`.
    fn call_in(
        &self,
        project: &str,
        method: Method,
        path: &str,
        body: Value,
    ) -> (StatusCode, Value) {
        let url = format!("http://{}/v1/{project}{path}", self.member);
        let request = self.http.request(method, url);
        let request = request.header("X-Auth-Token", &self.token);
        self.runtime.block_on(async {
            let response = request.body(body.to_string()).send().await;
            let response = response.expect("the member answers");
            let status = response.status();
            let body = response.text().await.expect("a body");
            (status, serde_json::from_str(&body).unwrap_or_default())
        })
    }

    fn call(&self, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        self.call_in(&self.project, method, path, body)
    }

    fn create(&self, name: &str, template: &str) -> (StatusCode, Value) {
        let body = json!({ "stack_name": name, "template": template });
        self.call(Method::POST, "/stacks", body)
    }

    /// Returns a stack's status and status reason.
    fn state(&self, name: &str) -> (String, String) {
        let path = format!("/stacks/{name}");
        let (status, json) = self.call(Method::GET, &path, Value::Null);
        assert_eq!(status, StatusCode::OK, "{json}");
        let text = |key: &str| json["stack"][key].as_str().unwrap_or_default().to_owned();
        (text("stack_status"), text("stack_status_reason"))
    }

    fn wait_for(&self, name: &str, suffix: &str) {
        eventually(name, TEST_TIMEOUT, || match self.state(name) {
            (state, _) if state.ends_with(suffix) => Ok(()),
            (state, reason) => Err(format!("{state}: {reason}")),
        });
    }
}

fn start_cloud() -> FakeOpenStack {
    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(FakeOpenStack::start())
}

/// Starts a single-member cluster that authenticates users against the Keystone of `cloud`.
fn start_cluster(cloud: &FakeOpenStack) -> Cluster {
    let variable = |name: &str| {
        let variables = cloud.admin_env().into_iter();
        variables
            .clone()
            .find_map(|(known, value)| (known == name).then_some(value))
            .expect("the variable is set")
    };
    let clouds = json!({ "clouds": { SERVICE: {
        "auth": {
            "auth_url": variable("OS_AUTH_URL"),
            "username": variable("OS_USERNAME"),
            "password": variable("OS_PASSWORD"),
            "project_name": variable("OS_PROJECT_NAME"),
            "user_domain_name": "Default",
            "project_domain_name": "Default",
        },
        "region_name": variable("OS_REGION_NAME"),
    }}});
    let file = tempfile::Builder::new()
        .prefix("anneal-clouds-")
        .suffix(".yaml")
        .tempfile()
        .expect("a file");
    fs::write(file.path(), clouds.to_string()).expect("the file can be written");
    let path = file.path().to_string_lossy().into_owned();
    // The member reads this `clouds.yaml` only at startup, so the file can be deleted once the
    // cluster is running.
    let variables = vec![("OS_CLIENT_CONFIG_PATH".to_owned(), path)];
    let cluster = Cluster::start_with(variables, 1, &["--keystone", SERVICE]);
    drop(file);
    cluster
}

/// Returns the id and project id of every network named `name`.
fn networks(cloud: &FakeOpenStack, name: &str) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = cloud.inventory();
    let networks = all["networks"].as_array().expect("a list").iter();
    networks
        .filter(|network| network["name"] == name)
        .map(|network| (text(&network["id"]), text(&network["project_id"])))
        .collect()
}

#[test]
fn stacks_use_submitter_credentials_even_after_token_expires() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let address = cluster.members[0].address();
    let demo = KeystoneUser::log_in(&cloud, "demo", address);
    (cluster.anneal()).ok(&["cluster", "settings", "--heat-drift", "heal"]);
    let (status, json) = demo.create("own", &NETWORK.replace("NAME", "own"));
    assert_eq!(status, StatusCode::CREATED, "{json}");
    demo.wait_for("own", "COMPLETE");
    let created = networks(&cloud, "own");
    assert_eq!(created.len(), 1);
    assert_eq!(
        created[0].1, demo.project,
        "the network must belong to the submitter's project"
    );

    // Check that drift repair works after the user's token has expired. Delete the network outside
    // Anneal. The member must recreate it in the user's project, using the access that the user
    // delegated through a Keystone trust.
    cloud.expire_tokens();
    let admin = KeystoneUser::log_in(&cloud, "admin", address);
    let (id, _) = &created[0];
    let url = cloud.auth_url().replace("/identity/v3", "/network");
    let deleted = admin.http.delete(format!("{url}/v2.0/networks/{id}"));
    let deleted = deleted.header("X-Auth-Token", &admin.token).send();
    let deleted = admin.runtime.block_on(deleted).expect("Neutron answers");
    assert!(deleted.status().is_success(), "{deleted:?}");
    let check = ["stack", "check", "own", "--namespace", &demo.project];
    let checked = cluster.anneal().run(&check);
    println!("{checked:?}");
    eventually("the network is recreated", TEST_TIMEOUT, || {
        let current = networks(&cloud, "own");
        let is_recreated =
            |(new, project): &(String, String)| new != id && *project == demo.project;
        if current.iter().any(is_recreated) {
            Ok(())
        } else {
            Err(format!("{current:?}"))
        }
    });
}

#[test]
fn keystone_users_cannot_access_other_projects_or_member_privileges() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let address = cluster.members[0].address();
    let demo = KeystoneUser::log_in(&cloud, "demo", address);
    let admin = KeystoneUser::log_in(&cloud, "admin", address);
    let list = |user: &KeystoneUser, project: &str| {
        user.call_in(project, Method::GET, "/stacks", Value::Null).0
    };
    assert_eq!(list(&demo, &demo.project), StatusCode::OK);
    assert_eq!(list(&demo, &admin.project), StatusCode::FORBIDDEN);
    assert_eq!(list(&admin, &demo.project), StatusCode::OK);
    let invalid_user = KeystoneUser {
        token: "gAAAAnobody".to_owned(),
        ..KeystoneUser::log_in(&cloud, "demo", address)
    };
    assert_eq!(list(&invalid_user, &demo.project), StatusCode::UNAUTHORIZED);

    // Resource types that run with the member's privileges are rejected.
    let command = "heat_template_version: 2021-04-16
resources:
  it: { type: Anneal::Command, properties: { create: [id] } }
";
    let (status, output) = demo.create("command", command);
    assert_eq!(status, StatusCode::BAD_REQUEST, "{output}");
    let message = output["error"]["message"].as_str().unwrap_or_default();
    assert!(
        message.contains("privileges of the cluster members"),
        "{message}"
    );

    // The same holds for a resource that only a later signal declares.
    let group = "heat_template_version: 2021-04-16
resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 0
      max_size: 1
      resource: { type: Anneal::Command, properties: { create: [id] } }
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      adjustment_type: change_in_capacity
      auto_scaling_group_id: { get_resource: group }
      scaling_adjustment: 1
";
    let (status, output) = demo.create("group", group);
    assert_eq!(status, StatusCode::CREATED, "{output}");
    demo.wait_for("group", "COMPLETE");
    let namespace = format!("--namespace={}", demo.project);
    let root = cluster.anneal();
    root.ok(&["resource", "signal", "group", "grow", &namespace]);
    eventually("the signal is rejected", TEST_TIMEOUT, || {
        let history = root
            .ok(&["stack", "history", "group", "-ojson", &namespace])
            .out;
        let is_rejected = history.contains("privileges of the cluster members");
        is_rejected.then_some(()).ok_or(history)
    });

    // A Keystone user must not be able to use the member's own cloud credentials by naming their
    // `clouds.yaml` entry.
    let template = format!(
        "{}providers: {{ it: {{ source: openstack, config: {{ cloud: {SERVICE} }} }} }}\n",
        NETWORK.replace("NAME", "theirs")
    );
    let (status, output) = demo.create("theirs", &template);
    assert_eq!(status, StatusCode::CREATED, "{output}");
    demo.wait_for("theirs", "FAILED");
    assert!(networks(&cloud, "theirs").is_empty());

    // The same token is valid for the gRPC API.
    let anneal = cluster.anneal();
    let output = anneal
        .with_variables(vec![("ANNEAL_TOKEN".to_owned(), demo.token.clone())])
        .ok(&["whoami"])
        .out;
    assert!(
        output.contains("demo") && output.contains("operator"),
        "{output}"
    );
}

#[test]
fn keystone_users_cannot_plan_or_apply_terraform_configurations() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    fs::create_dir(cluster.dir().join("app")).expect("a directory");
    let source = "resource \"terraform_data\" \"a\" {}\n";
    fs::write(cluster.dir().join("app/main.tf"), source).expect("a file");
    for name in ["demo", "admin"] {
        let user = KeystoneUser::log_in(&cloud, name, cluster.members[0].address());
        let token = vec![("ANNEAL_TOKEN".to_owned(), user.token.clone())];
        let anneal = cluster.anneal().with_variables(token);
        for command in [&["plan"][..], &["apply", "--yes"]] {
            let refused = anneal.run(&[command, &["./app", "--namespace", &user.project]].concat());
            assert_ne!(refused.code, 0, "{refused:#?}");
            let reason = "requires a token issued by this cluster";
            assert!(refused.err.contains(reason), "{refused:#?}");
        }
    }
}
