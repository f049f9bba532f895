//! Tests reviews of template changes: requesting, approving and applying a review, how users are
//! identified, and what the planner role may do.

use anneal_client::v1::{self, reviews_client::ReviewsClient};
use anneal_client::{Client, RequestId, StackName, Submission, SubmitOptions};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use tonic::metadata::MetadataValue;

use super::Team;

#[test]
fn approved_plan_survives_failover_and_is_applied_exactly_once() {
    let mut team = Team::start(3);
    team.require("always");
    team.declare("reviewed", "data");
    let id = team.ci.request("web.yaml");
    let (approve, apply) = (
        format!("review approve {id} --yes"),
        format!("review apply {id}"),
    );
    team.declare("edited later", "data");

    assert_eq!(
        team.ben.json("review list")[0]["changes"],
        "2 to add, 0 to change, 0 to destroy"
    );
    team.ann.fails(&apply, "is not approved yet");
    team.ci.fails(&approve, "operator role");
    assert!(team.ben.ok(&approve).contains("reviewed"));
    team.ci.fails(&apply, "role operator");
    let leader = team.cluster.leader();
    team.cluster.members[leader].kill();
    eventually("another member leads", TEST_TIMEOUT, || {
        let has_moved = team.cluster.leader() != leader;
        has_moved
            .then_some(())
            .ok_or_else(|| format!("member {leader} leads"))
    });
    team.cluster.members[leader].restart();
    team.cluster.wait_for_voters(3);
    team.ann.ok(&apply);
    assert_eq!(team.page(), "reviewed");

    let names = "planned by token ci, approved by token ben";
    assert!(
        team.ann
            .json("stack history web")
            .to_string()
            .contains(names)
    );
    let audit = team.admin.json("cluster audit");
    let mut entries = audit.as_array().unwrap().iter().map(ToString::to_string);
    let applied = entries.find(|it| it.contains("apply_review")).unwrap();
    assert!(
        applied.contains(names) && applied.contains("token ann"),
        "{applied}"
    );

    // Check that a review cannot be applied twice. Delete the stack, so that the first review's
    // plan matches the current state again. Reapplying that review must still fail.
    team.approve_and_apply(&team.ci.request("--stack web --destroy"));
    team.ann.fails(&apply, "already applied");
    assert!(!team.exists("page"));
}

#[test]
fn stale_expired_and_rejected_plans_are_not_applied() {
    let team = Team::start(1);
    let (ci, ann, ben) = (&team.ci, &team.ann, &team.ben);
    team.declare("one", "data");
    ann.ok("up web.yaml --drift report");
    team.declare("two", "data");
    let [stale, rejected, withdrawn] = [(); 3].map(|()| ci.request("web.yaml"));
    for id in [&stale, &rejected] {
        ben.ok(&format!("review approve {id} --yes"));
    }
    ben.ok(&format!("review reject {rejected} --comment later"));
    ann.fails(&format!("review apply {rejected}"), "was rejected");
    let other = team.user(&team.admin, "other", "planner");
    other.fails(&format!("review reject {withdrawn}"), "operator role");
    ci.ok(&format!("review reject {withdrawn}"));
    let expired = ci.request("web.yaml --expires-in 1ms");
    ben.fails(&format!("review approve {expired} --yes"), "has expired");
    ci.fails(
        "plan web.yaml --request-review --expires-in 200h",
        "cannot exceed 7 days",
    );
    ann.fails(&format!("review show {stale}/content"), "has no review");

    team.declare("three", "data");
    ann.ok("up web.yaml");
    ann.fails(&format!("review apply {stale}"), "is stale");

    // Drift after the approval must also make the plan stale. Editing the managed file by hand does
    // not change the stack's revision. But applying the plan would now repair the file, and nobody
    // has reviewed that repair.
    let drifted = ci.request("web.yaml --refresh --drift heal");
    ben.ok(&format!("review approve {drifted} --yes"));
    team.write("page", "by hand");
    ann.fails(&format!("review apply {drifted}"), "plan");
    assert_eq!(
        ann.json(&format!("review show {drifted}"))["state"],
        "stale"
    );
    assert_eq!(team.page(), "by hand");
}

#[tokio::test(flavor = "multi_thread")]
async fn second_credential_of_the_planner_cannot_approve() {
    let team = Team::start(2);
    team.declare("one", "data");
    team.ci.fails(
        "token create second --role operator --namespace default",
        "role admin",
    );
    let lead = team.user(&team.admin, "lead", "admin");
    let child = team.user(&lead, "child", "admin");
    let sibling = team.user(&lead, "sibling", "operator");
    let grandchild = team.user(&child, "grandchild", "operator");
    let renewed = team.user(&team.admin, "lead", "operator");
    let id = child.request("web.yaml");
    let late = team.user(&team.admin, "late", "operator");

    let address = team.cluster.members[1].address();
    let url = format!("http://{address}");
    let mut reviews = ReviewsClient::connect(url).await.unwrap();
    let decision = v1::DecideReviewRequest {
        id: id.clone(),
        request_id: RequestId::fresh().to_string(),
        ..Default::default()
    };
    for user in [&lead, &child, &sibling, &grandchild, &renewed, &late] {
        let mut request = tonic::Request::new(decision.clone());
        let metadata = request.metadata_mut();
        metadata.insert(
            "authorization",
            format!("Bearer {}", user.token).parse().unwrap(),
        );
        // Try to impersonate `ben` through the internal identity header. Only cluster members may
        // set this header, so the server must ignore it.
        metadata.insert_bin(
            "anneal-identity-bin",
            MetadataValue::from_bytes(b"\x0a\x08name:ben"),
        );
        let error = reviews.approve(request).await.unwrap_err();
        assert!(error.message().contains("ask another operator"), "{error}");
    }

    // Approving and applying are idempotent: resending either request with the same id returns the
    // original response.
    let client = Client::builder(address).unwrap().by("someone else");
    let client = client.token(&team.ben.token).unwrap().build().unwrap();
    let (approval, application) = (RequestId::fresh(), RequestId::fresh());
    for _ in 0..2 {
        let review = client.approve_review(&approval, decision.clone()).await;
        assert_eq!(review.unwrap().approved_by, "token ben");
    }
    for _ in 0..2 {
        let request = v1::ApplyReviewRequest {
            id: id.clone(),
            ..Default::default()
        };
        assert!(
            client
                .apply_review(&application, request)
                .await
                .unwrap()
                .created
        );
    }
}

const SECRET_TEMPLATE: &str = "\
heat_template_version: 2021-04-16
parameters: {password: {type: string, hidden: true}}
resources:
  page: {type: Anneal::File, properties: {path: DIR/page, content: {get_param: password}}}
";

#[tokio::test(flavor = "multi_thread")]
async fn planner_changes_nothing_and_reads_no_secret() {
    let team = Team::start(1);
    let ci = &team.ci;
    team.write("web.yaml", SECRET_TEMPLATE);
    team.ann.ok("up web.yaml -p password=PLANTED-old");
    let id = team.ann.request("web.yaml -p password=PLANTED-new");
    for command in [
        &format!("review show {id}"),
        "review list",
        "plan web.yaml -p password=other",
    ] {
        let shown = ci.json(command).to_string();
        assert!(
            shown.contains("web") && !shown.contains("PLANTED"),
            "{shown}"
        );
    }
    let sources = format!("review show {id} --sources");
    assert!(team.ben.ok(&sources).contains("PLANTED-new"));
    for command in [
        &sources,
        "up web.yaml -p password=x",
        "stack delete web",
        "stack show web --show-secrets",
    ] {
        ci.fails(command, "operator");
    }
    let client = Client::builder(&team.cluster.endpoints()).unwrap();
    let client = client.token(&ci.token).unwrap().build().unwrap();
    let unhidden = SECRET_TEMPLATE.replace("true", "false");
    let submission = Submission::up(StackName::new("web"), "web.yaml", unhidden);
    let options = SubmitOptions {
        keep_absent: true,
        ..SubmitOptions::default()
    };
    let error = client
        .preview_with(&submission, &options)
        .await
        .err()
        .unwrap();
    assert!(
        error.to_string().contains("could reveal secrets"),
        "{error}"
    );
    let problems = client.validate(&submission).await.unwrap();
    assert_eq!(problems[0].code, "missing_parameter");

    let foreign = team
        .admin
        .request("web.yaml -p password=x --namespace shop");
    ci.fails(
        &format!("review show {foreign} --namespace shop"),
        "permission denied",
    );
    assert!(!ci.ok("review list --all-namespaces").contains(&foreign));
}
