//! Tests for the commands that request, approve and apply the reviews of a whole repository.

use std::collections::BTreeMap;

use anneal_client::{RequestId, v1};
use serde_json::{Value, json};

use super::{Team, User, words};

const REQUEST: &str = "plan --all --request-review --review-key pr-1";
const APPROVE: &str = "review approve --key pr-1 --yes";
const APPLY: &str = "review apply --key pr-1";

/// Returns a root whose output `name` is `value`, once its resource has been applied. The value
/// `bad` fails the apply.
fn root(name: &str, value: &str) -> String {
    format!(
        r#"
resource "terraform_data" "this" {{
  input = {value}
  lifecycle {{
    postcondition {{
      condition     = self.output != "bad"
      error_message = "The value is bad."
    }}
  }}
}}
output "{name}" {{ value = terraform_data.this.output }}
"#
    )
}

/// Returns a root that passes the `output` of `source` on as its own output `value`.
fn reader(source: &str, output: &str) -> String {
    let value = format!("data.terraform_remote_state.source.outputs.{output}");
    let block = format!(
        r#"data "terraform_remote_state" "source" {{
  backend = "anneal"
  config  = {{ stack = "{source}", namespace = "default" }}
}}"#
    );
    block + &root("value", &value)
}

/// Requires reviews, and applies the chain `net`, `app` and `dns`, and the root `logs`.
fn start(members: usize) -> Team {
    let team = Team::start(members);
    team.require("always");
    for (name, text) in [
        ("net", root("value", "\"old\"")),
        ("app", reader("net", "value")),
        ("dns", reader("app", "value")),
        ("logs", root("value", "\"old\"")),
    ] {
        team.write(&format!("{name}/main.tf"), &text);
        team.approve_and_apply(&team.ann.request(name));
    }
    team
}

impl User {
    /// Returns the JSON output of `command`, which must exit with `code`.
    #[track_caller]
    fn report(&self, command: &str, code: i32) -> Value {
        let output = self.anneal.run(&words(&format!("{command} -o json")));
        assert_eq!(output.code, code, "{command}: {output:?}");
        serde_json::from_str(&output.out).unwrap_or_else(|_| panic!("{command}: {output:?}"))
    }

    /// Asserts what a command with `--key` has done for each stack.
    #[track_caller]
    fn expect(&self, command: &str, code: i32, expected: &Value) {
        let report = self.report(command, code);
        let reviews = report["reviews"].as_array().unwrap().iter();
        let statuses = reviews.map(|it| (it["review"]["stack"].as_str().unwrap(), &it["status"]));
        assert_eq!(
            json!(BTreeMap::from_iter(statuses)),
            *expected,
            "{report:#}"
        );
    }

    /// Returns `field` of each root in the report of a command with `--all`.
    #[track_caller]
    fn roots(&self, command: &str, code: i32, field: &str) -> Value {
        let report = self.report(command, code);
        let roots = report["roots"].as_array().unwrap().iter();
        let fields = roots.map(|it| (it["directory"].as_str().unwrap(), it.pointer(field)));
        json!(BTreeMap::from_iter(fields))
    }
}

#[test]
fn chain_is_applied_in_rounds_that_each_need_an_approval() {
    let team = start(2);
    let (ci, ben) = (&team.ci, &team.ben);
    // `app` cannot be planned with the current outputs, and nothing in `dns` is edited.
    team.write("net/main.tf", &root("renamed", "\"new\""));
    team.write("app/main.tf", &reader("net", "renamed"));
    let keyless = ci.anneal.run(&words("plan --all --request-review"));
    assert!(keyless.err.contains("needs --review-key"), "{keyless:?}");
    assert_eq!(
        ci.roots(REQUEST, 0, "/review/provisional"),
        json!({"net": false, "app": true, "dns": true, "logs": null})
    );

    let waiting = json!({"net": "needs_approval", "app": "blocked", "dns": "blocked"});
    ben.expect(APPLY, 1, &waiting);
    ben.fails("review approve --key pr-1", "pass --yes");
    let approved = json!({"net": "approved", "app": "approved", "dns": "approved"});
    ben.expect(APPROVE, 0, &approved);
    let reviews = ben.json("review list");
    let provisional = (reviews.as_array().unwrap().iter()).find(|it| it["stack"] == "dns");
    let id = provisional.unwrap()["id"].as_str().unwrap();
    ben.fails(&format!("review apply {id}"), "is provisional");

    let first = json!({"net": "applied", "app": "renewed", "dns": "blocked"});
    ben.expect(APPLY, 1, &first);
    let again = ben.anneal.run(&words(APPLY));
    assert!(
        again.out.contains("anneal review approve --key pr-1"),
        "{again:?}"
    );
    assert_eq!(ben.json("output --stack app value"), "old");

    ben.expect(APPROVE, 0, &json!({"app": "approved"}));
    let second = json!({"net": "already_applied", "app": "applied", "dns": "renewed"});
    ben.expect(APPLY, 1, &second);
    ben.expect(APPROVE, 0, &json!({"dns": "approved"}));
    ben.ok(APPLY);
    assert_eq!(ben.json("output --stack dns value"), "new");
    let statuses = ci.roots("plan --all", 0, "/status");
    let mut all = statuses.as_object().unwrap().values();
    assert!(all.all(|it| it == "source_unchanged"), "{statuses}");
}

fn renewal(id: &str) -> v1::CreateReviewRequest {
    v1::CreateReviewRequest {
        renews: id.to_owned(),
        only_with_changes: true,
        ..Default::default()
    }
}

/// Requests and approves a change of `net` that reaches `dns` through `app`, with an edit of `dns`.
/// Returns a function that gives the id of a stack's open review.
fn approve_chain(team: &Team) -> impl Fn(&str) -> String {
    team.write("net/main.tf", &root("value", "\"new\""));
    team.write("dns/more.tf", "resource \"terraform_data\" \"more\" {}");
    team.ci.ok(REQUEST);
    team.ben.ok(APPROVE);
    |stack| {
        let reviews = team.ben.json("review list");
        let found = (reviews.as_array().unwrap().iter()).find(|it| it["stack"] == stack);
        found.unwrap()["id"].as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewer_who_has_dropped_the_change_of_a_source_cannot_approve_its_reader() {
    let team = start(1);
    let id = approve_chain(&team);
    // While `net` has its old outputs, the renewal of `app` finds no changes.
    let client = team.client(&team.ben);
    let early = renewal(&id("app"));
    let dropped = client.create_review(&RequestId::fresh(), early).await;
    assert_eq!(dropped.unwrap().review, None);
    let request = renewal(&id("dns"));
    let renewed = client.create_review(&RequestId::fresh(), request).await;
    let approve = format!(
        "review approve {} --yes",
        renewed.unwrap().review.unwrap().id
    );
    team.ben.fails(&approve, "has renewed the plan");
    team.ann.ok(&approve);
}

#[test]
fn renewer_cannot_approve_a_change_of_theirs_at_the_end_of_a_chain() {
    let team = start(1);
    let id = approve_chain(&team);
    let overtaken = id("net");
    team.write("net/main.tf", &root("value", "\"from ben\""));
    let own = team.ben.request("net");
    team.ann.ok(&format!("review approve {own} --yes"));
    team.ben.ok(&format!("review apply {own}"));
    team.ben.ok(&format!("review reject {overtaken}"));

    for stack in ["app", "dns"] {
        team.ben.report(APPLY, 1);
        let approve = format!("review approve {} --yes", id(stack));
        team.ben.fails(&approve, "has renewed the plan");
        team.ann.ok(&approve);
    }
    team.ben.ok(APPLY);
    assert_eq!(team.ben.json("output --stack dns value"), "from ben");
}

#[test]
fn later_push_withdraws_the_reviews_that_it_has_no_use_for() {
    let team = start(1);
    let (ci, ben) = (&team.ci, &team.ben);
    for name in ["net", "logs"] {
        team.write(&format!("{name}/main.tf"), &root("value", "\"new\""));
    }
    ci.ok(REQUEST);
    ben.ok(APPROVE);

    // `net` is skipped, `app` has no changes, `dns` fails, and `logs` is gone.
    team.write("net/main.tf", &root("value", "\"old\""));
    team.write("app/comment.tf", "# No effect.\n");
    team.write("dns/broken.tf", "resource {");
    std::fs::remove_dir_all(team.cluster.dir().join("logs")).unwrap();
    assert_eq!(
        ci.roots(REQUEST, 1, "/status"),
        json!({"net": "source_unchanged", "app": "no_changes", "dns": "failed"})
    );
    assert_eq!(ben.json("review list"), json!([]));
    ben.expect(APPLY, 0, &json!({}));
}

#[test]
fn refusal_or_failure_of_one_root_leaves_the_others_alone() {
    let team = start(1);
    let (ci, ann, ben) = (&team.ci, &team.ann, &team.ben);
    team.write("net/main.tf", &root("value", "\"bad\""));
    ci.ok(REQUEST);
    ann.request("logs --review-key pr-1 --replace terraform_data.this");

    let output = ann.anneal.run(&words(APPROVE));
    assert_eq!(output.code, 1, "{output:?}");
    assert!(
        output.err.contains("several authors: token ann, token ci"),
        "{output:?}"
    );
    for expected in [
        "(destructive)",
        "(provisional)",
        "cannot approve its own plan",
    ] {
        assert!(output.out.contains(expected), "{expected}: {output:?}");
    }
    ben.expect(APPROVE, 0, &json!({"logs": "approved"}));

    let mut expected = json!({"net": "failed", "app": "blocked", "dns": "blocked"});
    // The review of `net` counts as applied from the first round on.
    for logs in ["applied", "already_applied"] {
        expected["logs"] = logs.into();
        ben.expect(APPLY, 1, &expected);
    }
}

#[test]
fn rejected_review_keeps_the_key_incomplete_until_it_is_withdrawn() {
    let team = start(1);
    team.write("logs/main.tf", &root("value", "\"new\""));
    let id = team.ci.request("logs --review-key pr-1");
    let reject = format!("review reject {id}");
    team.ben.ok(&reject);
    team.ben.expect(APPLY, 1, &json!({"logs": "failed"}));
    team.ben.ok(&reject);
    team.ben.expect(APPLY, 0, &json!({}));
    team.ben.fails(&reject, "was rejected");
}

#[test]
fn secrets_reach_only_approved_code_in_the_named_namespaces() {
    let team = start(1);
    team.admin
        .ok(&format!("namespace set shop {}", super::ALLOW_ALL));
    let create = |name: &str| {
        let options = "--role operator --namespace default --namespace shop";
        let created = team.admin.json(&format!("token create {name} {options}"));
        let token = created["token"].as_str().unwrap().to_owned();
        User::connect(&team.cluster, &team.host, token)
    };
    let (author, approver) = (create("author"), create("approver"));
    team.write("credentials", "PLANTED");
    let secrets = "--pass-file credentials --var session=PLANTED";
    let session = "variable \"session\" { ephemeral = true }\n";
    team.write("shop/main.tf", &(reader("net", "value") + session));
    team.write("net/main.tf", &root("value", "\"new\""));
    let request = format!("shop --namespace shop --review-key pr-1 {secrets}");
    author.request(&request);
    author.request("net --review-key pr-1");

    approver.expect(APPROVE, 0, &json!({"net": "approved"}));
    approver.expect(
        APPLY,
        1,
        &json!({"net": "applied", "shop": "other_namespace"}),
    );
    let apply = format!("{APPLY} -A {secrets}");
    let passing = format!("{apply} --pass-to shop/shop");
    let error = |command: &str| approver.report(command, 1)["reviews"][1]["error"].to_string();
    assert!(error(&passing).contains("before it was approved"));

    let net = |status: &str| json!({"net": "already_applied", "shop": status});
    author.expect(&apply, 1, &net("failed"));
    author.expect(&passing, 1, &net("renewed"));
    approver.expect(&format!("{APPROVE} -A"), 0, &json!({"shop": "approved"}));
    assert!(error(&apply).contains("--pass-file"));
    approver.expect(&passing, 0, &net("applied"));
}

#[test]
fn import_is_checked_against_the_state_in_its_own_directory() {
    let team = Team::start(1);
    team.require("always");
    team.write("app/main.tf", "resource \"terraform_data\" \"a\" {}\n");
    team.write("app/backend.tf", "terraform {\n  backend \"local\" {}\n}\n");
    let write_state = |serial: u64| {
        let state = json!({"version": 4, "serial": serial, "lineage": "l", "resources": [{
            "mode": "managed", "type": "terraform_data", "name": "a",
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"attributes": {"id": format!("id-{serial}")}}],
        }]});
        team.write("app/terraform.tfstate", &state.to_string());
    };
    write_state(1);
    team.ann.ok(&format!("{REQUEST} --import-state"));
    team.ben.ok(APPROVE);
    write_state(2);
    team.ben.expect(APPLY, 1, &json!({"app": "failed"}));
    write_state(1);
    team.ben.expect(APPLY, 0, &json!({"app": "applied"}));
}
