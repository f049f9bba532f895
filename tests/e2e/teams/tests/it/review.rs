//! Tests for the planner role, `anneal review` and the policy's approval rule.

mod browser;
mod configurations;
mod entry_points;
mod keys;
mod linked;
mod many;
mod renewals;
mod sealed_outputs;
mod standing_reads;
mod templates;
mod texts;
mod uploads;

use std::fs;

use anneal_client::Client;
use anneal_test_harness::{Anneal, Cluster, Variables};
use serde_json::Value;
use tempfile::TempDir;

const HINT: &str = "requires an approved plan";

/// Trusts the roles of a namespace with everything, which unlike `--user` needs no root.
const ALLOW_ALL: &str = "--allow-type * --allow-provider * --allow-provisioner *";

/// A cluster with an administrator, the planner `ci`, and the operators `ann` and `ben`.
struct Team {
    cluster: Cluster,
    host: TempDir,
    admin: User,
    ci: User,
    ann: User,
    ben: User,
}

struct User {
    anneal: Anneal,
    token: String,
}

fn host_variables(host: &TempDir) -> Variables {
    vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())]
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

impl Team {
    fn start(size: usize) -> Self {
        let host = TempDir::with_prefix("anneal-test-").unwrap();
        let cluster = Cluster::start_with(host_variables(&host), size, &[]);
        let admin = User::connect(&cluster, &host, String::new());
        admin.ok(&format!(
            "namespace set default {ALLOW_ALL} --host-access deny"
        ));
        let user = |name, role| User::connect(&cluster, &host, admin.create_token(name, role));
        let (ci, ann, ben) = (
            user("ci", "planner"),
            user("ann", "operator"),
            user("ben", "operator"),
        );
        Self {
            cluster,
            host,
            admin,
            ci,
            ann,
            ben,
        }
    }

    fn user(&self, creator: &User, name: &str, role: &str) -> User {
        User::connect(&self.cluster, &self.host, creator.create_token(name, role))
    }

    fn client(&self, user: &User) -> Client {
        let client = Client::builder(&self.cluster.endpoints()).unwrap();
        client.token(&user.token).unwrap().build().unwrap()
    }

    fn require(&self, approval: &str) {
        self.admin.ok(&format!(
            "namespace set default --require-approval {approval}"
        ));
    }

    /// Writes a file, in which `DIR` expands to the test's directory.
    fn write(&self, name: &str, text: &str) {
        let path = self.cluster.dir().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(
            path,
            text.replace("DIR", self.cluster.dir().to_str().unwrap()),
        )
        .unwrap();
    }

    /// Writes `web.yaml`, with a file that contains `content` and a stateful `directory`.
    fn declare(&self, content: &str, directory: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16
resources:
  page: {{type: Anneal::File, properties: {{path: DIR/page, content: '{content}'}}}}
  data: {{type: Anneal::Directory, properties: {{path: DIR/{directory}}}}}
"
        );
        self.write("web.yaml", &template);
    }

    fn page(&self) -> String {
        fs::read_to_string(self.cluster.dir().join("page")).unwrap_or_default()
    }

    fn exists(&self, name: &str) -> bool {
        self.cluster.dir().join(name).exists()
    }

    fn approve_and_apply(&self, id: &str) {
        self.ben.ok(&format!("review approve {id} --yes"));
        self.ann.ok(&format!("review apply {id}"));
    }
}

impl User {
    /// Creates a CLI runner that connects to the last member. In a cluster with several members,
    /// this exercises the forwarding of requests to the leader.
    fn connect(cluster: &Cluster, host: &TempDir, token: String) -> Self {
        let mut variables = host_variables(host);
        variables.extend((!token.is_empty()).then(|| ("ANNEAL_TOKEN".into(), token.clone())));
        let anneal = Anneal::against(cluster.members.last().unwrap().address(), cluster.dir());
        Self {
            anneal: anneal.with_variables(variables),
            token,
        }
    }

    fn ok(&self, command: &str) -> String {
        self.anneal.ok(&words(command)).out
    }

    #[track_caller]
    fn json(&self, command: &str) -> Value {
        self.anneal.json(&words(command)).expect(command)
    }

    /// Asserts that `command` fails for `reason`, and returns the error output.
    #[track_caller]
    fn fails(&self, command: &str, reason: &str) -> String {
        let output = self.anneal.run(&words(command));
        assert!(
            output.code == 1 && output.err.contains(reason),
            "{command}: {output:?}"
        );
        output.err
    }

    fn create_token(&self, name: &str, role: &str) -> String {
        let created = self.json(&format!(
            "token create {name} --role {role} --namespace default"
        ));
        created["token"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn state_of(&self, id: &str) -> Value {
        self.json(&format!("review show {id}"))["state"].take()
    }

    /// Runs a command that requests a review, and returns the review's id.
    #[track_caller]
    fn review_id(&self, command: &str) -> String {
        self.json(command)["id"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn request(&self, arguments: &str) -> String {
        self.review_id(&format!("plan {arguments} --request-review"))
    }
}
