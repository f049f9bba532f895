//! Tests when a member plans a stale review again, for whom, and with which roles.

use anneal_client::{Client, Error, RequestId, v1};

use super::{Team, User};

const NETWORK: &str = r#"
variable "cidr" {}
output "cidr" { value = var.cidr }
output "password" {
  value     = "PLANTED-${var.cidr}"
  sensitive = true
}
"#;

const APP: &str = r#"
data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "network", namespace = "shop" }
}
variable "size" { default = 1 }
variable "output" { default = "cidr" }
resource "terraform_data" "app" {
  input = [var.size, data.terraform_remote_state.network.outputs[var.output]]
}
"#;

fn start() -> Team {
    let team = Team::start(1);
    team.write("network/main.tf", NETWORK);
    team.write("app/main.tf", APP);
    set_cidr(&team, "first");
    team
}

fn set_cidr(team: &Team, cidr: &str) {
    (team.admin).ok(&format!(
        "apply network --yes --namespace shop --var cidr={cidr}"
    ));
}

/// Creates a user with `role` in both namespaces, and returns the id of the token too.
fn user(team: &Team, name: &str, role: &str) -> (User, String) {
    let created = team.admin.json(&format!(
        "token create {name} --role {role} --namespace default --namespace shop"
    ));
    let field = |name: &str| created[name].as_str().unwrap().to_owned();
    let user = User::connect(&team.cluster, &team.host, field("token"));
    (user, field("id"))
}

async fn renew(client: &Client, request_id: &RequestId, id: &str) -> Result<v1::Review, Error> {
    let request = v1::CreateReviewRequest {
        renews: id.to_owned(),
        ..Default::default()
    };
    let created = client.create_review(request_id, request).await?;
    Ok(created.review.unwrap())
}

async fn refusal(team: &Team, user: &User, id: &str) -> String {
    let renewed = renew(&team.client(user), &RequestId::fresh(), id).await;
    renewed.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_keeps_the_author_and_carries_no_approval_over() {
    let team = start();
    let [author, renewer, third] =
        ["author", "renewer", "third"].map(|name| user(&team, name, "operator").0);
    let old = author.request("app --review-key pr-1 --var size=2 --message resize");
    third.ok(&format!("review approve {old} --yes"));
    let before = author.json(&format!("review show {old}"));
    set_cidr(&team, "second");
    assert!(
        refusal(&team, &team.ci, &old)
            .await
            .contains("operator role")
    );

    let (client, request_id) = (team.client(&renewer), RequestId::fresh());
    let new = renew(&client, &request_id, &old).await.unwrap();
    assert_eq!(renew(&client, &request_id, &old).await.unwrap().id, new.id);
    let after = author.json(&format!("review show {}", new.id));
    for field in ["planned_by", "key", "message", "expires_ms"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    let text = after["text"].as_str().unwrap();
    assert!(text.contains(r#""2""#) && text.contains("second"), "{text}");
    renewer.fails(&format!("review apply {}", new.id), "not approved yet");
    assert!(
        refusal(&team, &renewer, &old)
            .await
            .contains("has replaced it")
    );

    // No review of the author has changed the source, so the renewer may have chosen its outputs.
    let approve = format!("review approve {} --yes", new.id);
    author.fails(&approve, "its own plan");
    renewer.fails(&approve, "has renewed the plan");
    third.ok(&approve);
    renewer.ok(&format!("review apply {}", new.id));
}

#[tokio::test(flavor = "multi_thread")]
async fn review_is_not_renewed_against_a_later_decision() {
    let team = start();
    let (author, token) = user(&team, "author", "planner");
    let (operator, _) = user(&team, "operator", "operator");
    let [replaced, rejected, revoked] =
        ["a", "b", "c"].map(|key| author.request(&format!("app --review-key {key}")));
    let overtaken = operator.request("app --review-key d");
    assert!(
        refusal(&team, &operator, &replaced)
            .await
            .contains("neither stale")
    );
    set_cidr(&team, "second");

    author.request("app --review-key a --var size=2");
    operator.ok(&format!("review reject {rejected}"));
    team.admin.ok(&format!("token revoke {token}"));
    for (id, reason) in [
        (&replaced, "has replaced it"),
        (&rejected, "was rejected"),
        (&revoked, "the access of token author has ended"),
    ] {
        let refusal = refusal(&team, &operator, id).await;
        assert!(refusal.contains(reason), "{refusal}");
    }
    operator.ok("apply app --yes --var size=3");
    let refusal = refusal(&team, &operator, &overtaken).await;
    assert!(
        refusal.contains("stack default/app has changed"),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_reads_only_what_both_the_author_and_the_caller_may() {
    let team = start();
    let (planner, _) = user(&team, "planner", "planner");
    let (operator, _) = user(&team, "operator", "operator");
    let planned = planner.request("app --review-key a");
    let secret = operator.request("app --review-key b --var output=password");
    set_cidr(&team, "second");

    for (user, sources) in [(&operator, 1), (&team.ben, 0)] {
        let reviews = team.client(user).list_reviews(None).await.unwrap();
        assert_eq!(reviews[0].sources.len(), sources);
    }
    refusal(&team, &team.ben, &secret).await;
    let client = team.client(&operator);
    renew(&client, &RequestId::fresh(), &secret).await.unwrap();

    // The output that the planner's plan reads becomes sensitive.
    let sensitive = NETWORK.replace(
        "{ value = var.cidr }",
        "{\nvalue = var.cidr\nsensitive = true\n}",
    );
    team.write("network/main.tf", &sensitive);
    set_cidr(&team, "third");
    let renewed = renew(&client, &RequestId::fresh(), &planned).await;
    let problems = renewed.unwrap_err().problems().to_vec();
    assert!(format!("{problems:?}").contains("operator"), "{problems:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unapproved_code_gets_no_variables_from_another_renewer() {
    let team = start();
    let [author, renewer] = ["author", "renewer"].map(|name| user(&team, name, "operator").0);
    team.write(
        "app/session.tf",
        "variable \"session\" { ephemeral = true }",
    );
    let old = author.request("app --review-key pr-1 --var session=first");
    set_cidr(&team, "second");
    let request = v1::CreateReviewRequest {
        renews: old,
        unstored_variables: vec![v1::VariableSource {
            kind: v1::variable_source::Kind::Flag.into(),
            name: "session".to_owned(),
            text: "second".to_owned(),
        }],
        ..Default::default()
    };
    let renew = async |user| {
        let client = team.client(user);
        client
            .create_review(&RequestId::fresh(), request.clone())
            .await
    };
    let refusal = renew(&renewer).await.unwrap_err().to_string();
    assert!(refusal.contains("nobody has approved it"), "{refusal}");
    renew(&author).await.unwrap();
}
