//! Tests that no entry point can bypass the policy's approval rule and change a stack without a
//! review.

use std::fs;

use serde_json::json;

use super::{HINT, Team};

#[tokio::test(flavor = "multi_thread")]
async fn unreviewed_changes_are_rejected_with_the_command_to_run() {
    let team = Team::start(1);
    let ann = &team.ann;
    team.declare("zero", "old");
    ann.ok("up web.yaml");
    ann.ok("stack snapshot take web");
    let snapshots = ann.json("stack snapshot list web");
    let snapshot = snapshots[0]["id"].as_str().unwrap();
    team.declare("one", "data");
    ann.ok("up web.yaml");
    team.declare("two", "elsewhere");
    team.write("patch.yaml", "remove: [data]");
    team.write("guard.yaml", "resources: {data: {type: Anneal::Directory, stateful: false, properties: {path: DIR/data}}}");
    ann.ok("plan web.yaml --out web.plan");

    for approval in ["always", "destructive"] {
        team.require(approval);
        for (command, advice) in [
            ("up web.yaml", "--request-review"),
            ("apply web.plan --yes", "--request-review"),
            ("stack patch web -f patch.yaml", "--request-review"),
            ("stack patch web -f guard.yaml", "--request-review"),
            ("apply --stack web --replace page --yes", "--request-review"),
            (
                "apply --stack web --allow-destructive-repair --yes",
                "--request-review",
            ),
            ("destroy web --yes", "--destroy --request-review"),
            ("stack delete web", "--destroy --request-review"),
            ("stack abandon web", "deletion_policy: retain"),
            (
                "stack rollback web --to 1 --yes",
                "review rollback web --to 1",
            ),
            ("stack cancel web --rollback", "review rollback web"),
            (
                &format!("stack snapshot restore web {snapshot} --yes"),
                "review rollback web",
            ),
            ("resource mark web data", "--replace data"),
            ("resource resolve web data --present=other", "administrator"),
        ] {
            let error = ann.fails(command, HINT);
            assert!(error.contains(advice), "{command}: {error}");
        }
        team.admin.fails("stack delete web", HINT);
        rejects_http_requests(&team).await;
    }
    assert_eq!(ann.json("stack show web")["revision"], 2);
    assert!(team.exists("data"));

    team.declare("harmless", "data");
    ann.ok("up web.yaml");
    team.declare("planned", "data");
    ann.ok("apply web.yaml --yes");
    team.require("always");
    team.declare("unreviewed", "data");
    ann.fails("up web.yaml", HINT);
    ann.fails("up other -f web.yaml", HINT);
    ann.fails("stack suspend web", HINT);
    assert_eq!(team.page(), "planned");

    team.approve_and_apply(&ann.review_id("review rollback web --to 1"));
    assert!(team.page() == "zero" && !team.exists("data"));
}

/// Asserts that changes without a review are rejected over HTTP, both by Heat's REST API and by the
/// web UI's endpoint.
async fn rejects_http_requests(team: &Team) {
    let origin = format!("http://{}", team.cluster.members[0].address());
    let send = async |method: &str, path: &str, body: serde_json::Value| {
        let kind = if path.starts_with("/ui") {
            "x-ndjson"
        } else {
            "json"
        };
        let request = anneal_test_support::http_client()
            .request(method.parse().unwrap(), format!("{origin}{path}"));
        let request = request
            .bearer_auth(&team.ann.token)
            .header("content-type", format!("application/{kind}"));
        let response = request.body(body.to_string()).send().await.unwrap();
        response.text().await.unwrap()
    };
    let listed = send("GET", "/v1/default/stacks", json!({})).await;
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let stack = format!(
        "/v1/default/stacks/web/{}",
        listed["stacks"][0]["id"].as_str().unwrap()
    );
    let empty = json!({"template": {"heat_template_version": "2021-04-16"}});
    let request_id = anneal_client::RequestId::fresh().to_string();
    let import =
        json!({"request_id": request_id, "stack": "web", "name": "data", "physical_id": "x"});
    for (method, path, body) in [
        ("PUT", stack.clone(), empty.clone()),
        ("PATCH", stack.clone(), empty),
        ("DELETE", stack.clone(), json!({})),
        ("DELETE", format!("{stack}/abandon"), json!({})),
        (
            "PATCH",
            format!("{stack}/resources/data"),
            json!({"mark_unhealthy": true}),
        ),
        ("POST", "/ui/call/anneal.v1.Resources/Import".into(), import),
    ] {
        let response = send(method, &path, body).await;
        assert!(response.contains(HINT), "{method} {path}: {response}");
    }
}

/// A template that can trigger an approval request. The path of the directory `data` contains the
/// id of `port`, and `port` gets a new id on every create. Recreating `port` therefore replaces the
/// directory, which needs approval.
const PORT: &str = r#"heat_template_version: 2021-04-16
resources:
  port:
    type: Anneal::Command
    drift: heal
    properties:
      create: 'echo >> DIR/ports; touch DIR/port; echo "{\"id\": \"p$(wc -l < DIR/ports)\"}"'
      read: [test, -e, DIR/port]
  data:
    type: Anneal::Directory
    properties: {path: {list_join: ['-', [DIR/data, {get_resource: port}]]}}
"#;

#[test]
fn held_replacement_is_released_only_by_a_review() {
    let team = Team::start(1);
    team.require("destructive");
    team.write("web.yaml", PORT);
    team.ann.ok("up web.yaml");
    fs::remove_file(team.cluster.dir().join("port")).unwrap();
    team.ann.anneal.run(&["stack", "check", "web"]);
    anneal_test_harness::eventually(
        "the replacement is held",
        anneal_test_harness::TEST_TIMEOUT,
        || {
            let data = team.ann.json("resource show web data");
            (data["phase"] == "on_hold")
                .then_some(())
                .ok_or(data.to_string())
        },
    );
    team.ann.fails(
        "stack approve web --yes",
        "anneal plan --stack web --request-review",
    );
    team.ann.fails("up web.yaml", HINT);
    assert!(team.exists("data-p1"));
    team.approve_and_apply(&team.ci.request("--stack web"));
    assert!(team.exists("data-p2") && !team.exists("data-p1"));
}
