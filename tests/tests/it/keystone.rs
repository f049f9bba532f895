//! People of a cloud who use a real member as they use Heat: with a token of Keystone. The cloud is the stand-in of
//! `tests/openstack`.

use std::fs;

use anneal_openstack_stand_in::StandIn;
use anneal_tests::{Cluster, PATIENCE, eventually};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

/// The entry of `clouds.yaml` with the user to whom others hand on their rights.
const SERVICE: &str = "service";

const NETWORK: &str = "heat_template_version: 2021-04-16
resources:
  net: { type: OS::Neutron::Net, properties: { name: NAME } }
";

/// Somebody who is logged in.
struct Person {
    token: String,
    project: String,
    http: Client,
    member: String,
    runtime: Runtime,
}

impl Person {
    fn log_in(cloud: &StandIn, name: &str, member: &str) -> Self {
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

    async fn token(cloud: &StandIn, name: &str) -> (Client, String, String) {
        let http = Client::new();
        let domain = json!({ "id": "default" });
        let user = json!({ "name": name, "domain": domain, "password": "secret" });
        let body = json!({ "auth": {
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": { "name": name, "domain": domain } },
        }});
        let url = format!("{}/auth/tokens", cloud.auth_url());
        let answer = http.post(url).body(body.to_string()).send().await;
        let answer = answer.expect("Keystone answers");
        let token = answer.headers()["x-subject-token"].to_str();
        let token = token.expect("a text").to_owned();
        let told = answer.text().await.expect("a body");
        let told: Value = serde_json::from_str(&told).expect("JSON");
        let project = told["token"]["project"]["id"].as_str().expect("an id");
        (http, token, project.to_owned())
    }

    /// Calls Heat's API of the member, below a project.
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
            let answer = request.body(body.to_string()).send().await;
            let answer = answer.expect("the member answers");
            let status = answer.status();
            let body = answer.text().await.expect("a body");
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

    /// The state of a stack, and why.
    fn state(&self, name: &str) -> (String, String) {
        let path = format!("/stacks/{name}");
        let (status, told) = self.call(Method::GET, &path, Value::Null);
        assert_eq!(status, StatusCode::OK, "{told}");
        let text = |key: &str| told["stack"][key].as_str().unwrap_or_default().to_owned();
        (text("stack_status"), text("stack_status_reason"))
    }

    fn wait_for(&self, name: &str, end: &str) {
        eventually(name, PATIENCE, || match self.state(name) {
            (state, _) if state.ends_with(end) => Ok(()),
            (state, why) => Err(format!("{state}: {why}")),
        });
    }
}

fn cloud() -> StandIn {
    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(StandIn::start())
}

/// A member that lets the people of a cloud in.
fn member(cloud: &StandIn) -> Cluster {
    let of = |name: &str| {
        let variables = cloud.admin_env().into_iter();
        variables
            .clone()
            .find_map(|(known, value)| (known == name).then_some(value))
            .expect("a variable of it")
    };
    let clouds = json!({ "clouds": { SERVICE: {
        "auth": {
            "auth_url": of("OS_AUTH_URL"),
            "username": of("OS_USERNAME"),
            "password": of("OS_PASSWORD"),
            "project_name": of("OS_PROJECT_NAME"),
            "user_domain_name": "Default",
            "project_domain_name": "Default",
        },
        "region_name": of("OS_REGION_NAME"),
    }}});
    let file = tempfile::Builder::new()
        .prefix("anneal-clouds-")
        .suffix(".yaml")
        .tempfile()
        .expect("a file");
    fs::write(file.path(), clouds.to_string()).expect("it can be written");
    let place = file.path().to_string_lossy().into_owned();
    // Read when the member starts, and at no other time.
    let variables = vec![("OS_CLIENT_CONFIG_PATH".to_owned(), place)];
    let cluster = Cluster::start_with(variables, 1, &["--keystone", SERVICE]);
    drop(file);
    cluster
}

/// The networks with a name, each with its id and project.
fn networks(cloud: &StandIn, name: &str) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = cloud.inventory();
    let networks = all["networks"].as_array().expect("a list").iter();
    networks
        .filter(|network| network["name"] == name)
        .map(|network| (text(&network["id"]), text(&network["project_id"])))
        .collect()
}

#[test]
fn stacks_are_made_with_the_rights_of_whoever_declares_them_also_when_their_token_has_ended() {
    let cloud = cloud();
    let cluster = member(&cloud);
    let address = cluster.members[0].address();
    let demo = Person::log_in(&cloud, "demo", address);
    let (status, told) = demo.create("own", &NETWORK.replace("NAME", "own"));
    assert_eq!(status, StatusCode::CREATED, "{told}");
    demo.wait_for("own", "COMPLETE");
    let made = networks(&cloud, "own");
    assert_eq!(made.len(), 1);
    assert_eq!(made[0].1, demo.project, "it belongs to whoever asked");

    // One trust is enough for all that they declare.
    let (status, told) = demo.create("more", &NETWORK.replace("NAME", "more"));
    assert_eq!(status, StatusCode::CREATED, "{told}");
    let trusts = cloud.inventory()["trusts"].clone();
    assert_eq!(trusts.as_array().map(Vec::len), Some(1), "{trusts}");

    // Nobody is logged in any more when somebody deletes it; it is made again where it was.
    cloud.expire_tokens();
    let admin = Person::log_in(&cloud, "admin", address);
    let (id, _) = &made[0];
    let url = cloud.auth_url().replace("/identity/v3", "/network");
    let deleted = admin.http.delete(format!("{url}/v2.0/networks/{id}"));
    let deleted = deleted.header("X-Auth-Token", &admin.token).send();
    let deleted = admin.runtime.block_on(deleted).expect("Neutron answers");
    assert!(deleted.status().is_success(), "{deleted:?}");
    let check = ["stack", "check", "own", "--namespace", &demo.project];
    let checked = cluster.anneal().run(&check);
    println!("{checked:?}");
    eventually("it is made again", PATIENCE, || {
        let there = networks(&cloud, "own");
        let is_healed = |(new, project): &(String, String)| new != id && *project == demo.project;
        match there.iter().any(is_healed) {
            true => Ok(()),
            false => Err(format!("{there:?}")),
        }
    });
}

#[test]
fn people_of_the_cloud_have_what_is_theirs_and_nothing_of_the_members() {
    let cloud = cloud();
    let cluster = member(&cloud);
    let address = cluster.members[0].address();
    let demo = Person::log_in(&cloud, "demo", address);
    let admin = Person::log_in(&cloud, "admin", address);
    let list =
        |who: &Person, project: &str| who.call_in(project, Method::GET, "/stacks", Value::Null).0;
    assert_eq!(list(&demo, &demo.project), StatusCode::OK);
    assert_eq!(list(&demo, &admin.project), StatusCode::FORBIDDEN);
    assert_eq!(list(&admin, &demo.project), StatusCode::OK);
    let stranger = Person {
        token: "gAAAAnobody".to_owned(),
        ..Person::log_in(&cloud, "demo", address)
    };
    assert_eq!(list(&stranger, &demo.project), StatusCode::UNAUTHORIZED);

    // What acts with the rights of the members.
    let command = "heat_template_version: 2021-04-16
resources:
  it: { type: Anneal::Command, properties: { create: [id] } }
";
    let (status, told) = demo.create("command", command);
    assert_eq!(status, StatusCode::BAD_REQUEST, "{told}");
    let message = told["error"]["message"].as_str().unwrap_or_default();
    assert!(message.contains("rights of the members"), "{message}");

    // Their credentials, too.
    let theirs = format!(
        "{}providers: {{ it: {{ source: openstack, config: {{ cloud: {SERVICE} }} }} }}\n",
        NETWORK.replace("NAME", "theirs")
    );
    let (status, told) = demo.create("theirs", &theirs);
    assert_eq!(status, StatusCode::CREATED, "{told}");
    demo.wait_for("theirs", "FAILED");
    assert!(networks(&cloud, "theirs").is_empty());

    // The same token is good for the other interface.
    let anneal = cluster.anneal();
    let told = anneal
        .showing(vec![("ANNEAL_TOKEN".to_owned(), demo.token.clone())])
        .ok(&["whoami"])
        .out;
    assert!(told.contains("demo") && told.contains("operator"), "{told}");
}
