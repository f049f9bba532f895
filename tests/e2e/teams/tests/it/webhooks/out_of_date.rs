//! Tests for the reviews that the cluster requests when a stack becomes out of date.

use std::{collections::BTreeSet, fs};

use anneal_test_harness::Cluster;
use anneal_test_support::eventually;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{SECRET, TIMEOUT, add, receiver::Receiver, run, wait_for_state, words};

const NET: &str = "
heat_template_version: 2021-04-16
parameters: { zone: { type: string } }
outputs: { zone: { value: { get_param: zone } } }
";

const APP: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "anneal"
      config  = { stack = "net", namespace = "shared" }
    }
    resource "terraform_data" "server" { input = data.terraform_remote_state.net.outputs.zone }
    output "zone" { value = terraform_data.server.output }
"#;

const DNS: &str = "
heat_template_version: 2021-04-16
resources:
  app: { type: OS::Heat::Stack, external_id: app }
  record: { type: OS::Heat::Value, properties: { value: { get_attr: [app, outputs, zone] } } }
outputs: { zone: { value: { get_attr: [record, value] } } }
";

const OPT_IN: &str = "--when-out-of-date review";

/// A cluster in which `app` is ready to read `shared/net`, and `dns` to read `app`.
struct Chain {
    cluster: Cluster,
    receiver: Receiver,
    _host: TempDir,
}

impl Chain {
    fn start(members: usize) -> Self {
        let host = TempDir::with_prefix("anneal-test-").unwrap();
        let variables = vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())];
        let chain = Self {
            cluster: Cluster::start_with(variables, members, &[]),
            receiver: Receiver::start(200),
            _host: host,
        };
        let arguments = "ci --event plan-pending,failed";
        add(&chain.cluster, arguments, &chain.receiver.url);
        for (name, text) in [("net.yaml", NET), ("app/main.tf", APP), ("dns.yaml", DNS)] {
            chain.write(name, text);
        }
        chain.set_zone("a");
        chain
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.cluster.dir().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn run(&self, line: &str) -> String {
        run(&self.cluster, line)
    }

    fn set_zone(&self, zone: &str) {
        self.run(&format!(
            "apply --yes net.yaml --namespace shared -p zone={zone}"
        ));
    }

    #[track_caller]
    fn wait_for(&self, command: &str, condition: impl Fn(&Value) -> bool) -> Value {
        eventually(command, TIMEOUT, || {
            let value = self.cluster.anneal().json(&words(command))?;
            condition(&value)
                .then(|| value.clone())
                .ok_or(value.to_string())
        })
    }

    /// Waits until `stack` has an open review other than `old`, and returns its id.
    #[track_caller]
    fn next_review(&self, stack: &str, old: &str) -> String {
        let shown = self.wait_for(&format!("stack show {stack}"), |stack| {
            stack["open_review"].as_str().is_some_and(|id| id != old)
        });
        shown["open_review"].as_str().unwrap().to_owned()
    }

    /// Waits until the namespace's reviews have these states, newest first.
    #[track_caller]
    fn wait_for_states(&self, states: &[&str]) -> Value {
        self.wait_for("review list --all", |reviews| {
            let reviews = reviews.as_array().unwrap().iter();
            reviews.map(|it| &it["state"]).eq(states)
        })
    }

    /// Waits for `count` deliveries, and returns the ids of all notifications.
    fn notifications(&self, count: u64) -> BTreeSet<String> {
        wait_for_state(&self.cluster, "ci", |state| {
            state["delivered"] == count && state["pending"] == 0
        });
        let requests = self.receiver.requests();
        requests.iter().map(|it| it.id().to_owned()).collect()
    }
}

#[test]
fn applying_a_requested_review_leads_to_the_review_of_the_next_reader() {
    let chain = Chain::start(1);
    chain.run(&format!("apply --yes ./app {OPT_IN}"));
    chain.run(&format!("apply --yes dns.yaml {OPT_IN}"));
    fs::remove_dir_all(chain.cluster.dir().join("app")).unwrap();
    chain.run("namespace set default --require-approval always");
    chain.set_zone("b");
    // The operators have no role in `shared`.
    let [ann, bob] = ["ann", "bob"].map(|name| {
        let token = chain.run(&format!(
            "token create {name} --role operator --namespace default"
        ));
        let variables = vec![("ANNEAL_TOKEN".into(), token.trim().into())];
        chain.cluster.anneal().with_variables(variables)
    });

    for (stack, source) in [("app", "shared/net"), ("dns", "default/app")] {
        let id = chain.next_review(stack, "");
        let data = chain.receiver.wait_for("plan.pending", stack);
        assert_eq!(data["review_id"], id);
        assert_eq!(data["planned_by"], "the cluster");
        assert_eq!(data["changed_sources"], json!([source]));
        let show = format!("stack show {stack}");
        chain.wait_for(&show, |stack| stack["outputs"]["zone"] == "a");
        ann.ok(&["review", "approve", &id, "--yes"]);
        let alone = ann.run(&["review", "apply", &id]).err;
        assert!(alone.contains("two authenticated people"), "{alone}");
        bob.ok(&["review", "apply", &id]);
        chain.wait_for(&show, |stack| stack["outputs"]["zone"] == "b");
    }
    chain.wait_for_states(&["applied", "applied"]);
}

#[test]
fn requested_review_follows_the_outputs_and_respects_a_rejection() {
    let chain = Chain::start(1);
    chain.run(&format!("apply --yes ./app {OPT_IN}"));
    chain.set_zone("b");
    let first = chain.next_review("app", "");
    chain.set_zone("c");
    let second = chain.next_review("app", &first);
    chain.wait_for_states(&["pending", "stale"]);

    chain.run(&format!("review reject {second}"));
    chain.write("net.yaml", &format!("{NET}description: same outputs"));
    chain.set_zone("c");
    chain.notifications(2);
    chain.set_zone("d");
    chain.wait_for_states(&["pending", "rejected", "stale"]);
    chain.set_zone("a");
    chain.wait_for_states(&["stale", "rejected", "stale"]);

    chain.run("apply --yes ./app --when-out-of-date report");
    chain.wait_for("stack show app", |stack| {
        stack["review_when_out_of_date"] != true
    });
}

#[test]
fn failed_request_is_shown_and_reported_once_until_the_plan_succeeds() {
    let chain = Chain::start(1);
    let check = r#"
        variable "key" { sensitive = true }
        resource "terraform_data" "check" {
          input = var.key
          lifecycle {
            precondition {
              condition     = data.terraform_remote_state.net.outputs.zone != "closed"
              error_message = "The zone refuses ${nonsensitive(var.key)}."
            }
          }
        }"#;
    chain.write("app/check.tf", check);
    chain.run(&format!("apply --yes ./app -var=key={SECRET} {OPT_IN}"));
    let problem = |text: &str| {
        chain.wait_for("stack show app", |stack| {
            (stack["review_problem"].as_str()).is_some_and(|it| it.contains(text))
        })
    };
    chain.set_zone("closed");
    let shown = problem("The zone refuses")["review_problem"].to_string();
    assert!(!shown.contains(SECRET), "{shown}");
    let data = chain.receiver.wait_for("stack.failed", "app");
    assert_eq!(data["reasons"], json!(["review_failed"]));

    chain.set_zone("b");
    chain.next_review("app", "");
    chain.wait_for("stack show app", |stack| stack["review_problem"].is_null());
    assert_eq!(chain.notifications(2).len(), 2);

    chain.run("stack delete net --namespace shared --wait");
    problem("stack shared/net was deleted");
    chain.wait_for_states(&["stale"]);
}

#[test]
fn failover_leads_to_one_review_and_one_notification() {
    let mut chain = Chain::start(3);
    chain.write("dns.yaml", &DNS.replace("id: app", "id: shared/net"));
    chain.run(&format!("apply --yes dns.yaml {OPT_IN}"));
    // The first leader dies around the time of its request, and the second one after the request.
    let leader = chain.cluster.leader();
    chain.set_zone("b");
    chain.cluster.members[leader].kill();
    let id = chain.next_review("dns", "");
    chain.cluster.members[leader].restart();
    chain.cluster.members[leader].wait_until_serving();
    chain.cluster.wait_for_voters(3);
    let leader = chain.cluster.leader();
    chain.cluster.members[leader].kill();

    assert_eq!(chain.notifications(1).len(), 1);
    chain.run(&format!("review approve {id} --yes"));
    chain.run(&format!("review apply {id}"));
    chain.wait_for_states(&["applied"]);
    assert_eq!(chain.notifications(1).len(), 1);
}
