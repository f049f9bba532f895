//! Tests that a team gets another team's new outputs only while it has access to them.

use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::json;

use super::{Team, User, words};

const DATABASE: &str = r#"
variable "host" {}
variable "password" { sensitive = true }
output "host" { value = var.host }
output "password" {
  value     = var.password
  sensitive = true
}
"#;

const APP: &str = r#"
data "terraform_remote_state" "database" {
  backend = "anneal"
  config  = { stack = "database", namespace = "shop" }
}
resource "terraform_data" "app" {
  input = [
    data.terraform_remote_state.database.outputs.host,
    data.terraform_remote_state.database.outputs.password,
  ]
}
"#;

const APPLY_APP: &str = "apply app --yes --when-out-of-date review";

/// Starts a cluster in which `default/app` is ready to read `shop/database`.
fn start(members: usize) -> Team {
    let team = Team::start(members);
    team.write("database/main.tf", DATABASE);
    team.write("app/main.tf", APP);
    set_outputs(&team, "one", "first-password");
    team
}

fn set_outputs(team: &Team, host: &str, password: &str) {
    team.admin.ok(&format!(
        "apply database --yes --namespace shop --var host={host} --var password={password}"
    ));
}

/// Creates a token with `options`, and returns its user and its id.
fn token(team: &Team, options: &str) -> (User, String) {
    let created = team.admin.json(&format!("token create {options}"));
    let field = |name: &str| created[name].as_str().unwrap().to_owned();
    let user = User::connect(&team.cluster, &team.host, field("token"));
    (user, field("id"))
}

fn both_teams(team: &Team, name: &str) -> (User, String) {
    let options = format!("{name} --role operator --namespace default --namespace shop");
    token(team, &options)
}

/// Waits until `stack show app` has the text `field`, and returns that text.
#[track_caller]
fn wait_for(team: &Team, field: &str) -> String {
    eventually(field, TEST_TIMEOUT, || {
        let stack = team.ann.json("stack show app");
        let text = stack[field].as_str().map(str::to_owned);
        text.ok_or(stack.to_string())
    })
}

#[test]
fn revocation_ends_the_read_until_a_user_with_access_applies() {
    let team = start(2);
    let (job, id) = both_teams(&team, "job");
    job.ok(APPLY_APP);
    set_outputs(&team, "two", "first-password");
    let open = wait_for(&team, "open_review");

    team.admin.ok(&format!("token revoke {id}"));
    let problem = wait_for(&team, "review_problem");
    assert!(
        problem.contains("token job, which granted that access, was revoked"),
        "{problem}"
    );
    assert_eq!(team.ann.state_of(&open), "stale");

    both_teams(&team, "successor").0.ok("apply app --yes");
    set_outputs(&team, "three", "first-password");
    wait_for(&team, "open_review");
}

#[test]
fn expiry_stops_new_secrets_and_a_later_revocation_stops_public_outputs() {
    let team = start(1);
    let options = "job --role operator --namespace default --namespace shop --expires 8s";
    let (job, id) = token(&team, options);
    job.ok(APPLY_APP);
    eventually("the token expires", TEST_TIMEOUT, || {
        let error = job.anneal.run(&words("whoami")).err;
        error.contains("expired").then_some(()).ok_or(error)
    });
    set_outputs(&team, "one", "second-password");
    let problem = wait_for(&team, "review_problem");
    assert!(
        problem.contains("token job, which granted that access, has expired"),
        "{problem}"
    );

    set_outputs(&team, "two", "second-password");
    let review = wait_for(&team, "open_review");
    let plan = team
        .ann
        .ok(&format!("review show {review} -o terraform-json"));
    assert!(plan.contains(r#""two""#), "{plan}");
    assert!(!plan.contains("second-password"), "{plan}");
    team.approve_and_apply(&review);
    assert!(wait_for(&team, "review_problem").contains("has expired"));

    set_outputs(&team, "three", "second-password");
    wait_for(&team, "open_review");
    team.admin.ok(&format!("token revoke {id}"));
    assert!(wait_for(&team, "review_problem").contains("was revoked"));
}

#[test]
fn only_a_new_sensitive_output_needs_the_role_of_its_namespace() {
    let team = start(2);
    let (job, id) = both_teams(&team, "job");
    job.ok(APPLY_APP);
    set_outputs(&team, "two", "first-password");
    team.approve_and_apply(&wait_for(&team, "open_review"));

    set_outputs(&team, "two", "second-password");
    let automatic = wait_for(&team, "open_review");
    let requested = job.request("app");
    let needed = "requires the operator role in namespace shop";
    for id in [&automatic, &requested] {
        team.ben.ok(&format!("review approve {id} --yes"));
        (team.ann).fails(&format!("review show {id} -o terraform-json"), needed);
        team.ann.fails(&format!("review apply {id}"), needed);
    }
    job.ok(&format!("review apply {automatic}"));

    // Operators without a role in `shop` neither end the read nor take it over.
    team.admin.ok(&format!("token revoke {id}"));
    set_outputs(&team, "three", "second-password");
    assert!(wait_for(&team, "review_problem").contains("token job"));
}

#[test]
fn requester_grants_the_read_if_the_operator_who_applies_cannot() {
    let team = start(1);
    team.write(
        "app/main.tf",
        &APP.replace("outputs.password", "outputs.host"),
    );
    let options = "job --role planner --namespace default --viewer-of shop";
    let (job, _) = token(&team, options);
    team.approve_and_apply(&job.request("app --when-out-of-date review"));
    let readers = &team.admin.json("namespace show shop")["readers"];
    assert_eq!(readers[0]["granted_by"], json!(["token job"]));
}

#[test]
fn administrator_of_the_source_sees_and_ends_the_read() {
    let team = start(2);
    let (job, _) = both_teams(&team, "job");
    let (owner, _) = token(&team, "owner --role admin --namespace shop");
    job.ok(APPLY_APP);
    let shown = owner.ok("namespace show shop");
    assert!(
        shown.contains("default: 1 stack, 1 standing read (granted by token job)"),
        "{shown}"
    );
    assert!(job.json("namespace show shop")["readers"].is_null());

    let end = "namespace set shop --end-reads-by default";
    job.fails(end, "permission denied");
    owner.fails(
        "namespace set default --end-reads-by shop",
        "permission denied",
    );
    owner.fails("namespace set shop --end-reads-by typo", "is not among");
    assert_eq!(owner.json(end)["readers"][0]["standing_reads"], 0);
    set_outputs(&team, "two", "first-password");
    assert!(wait_for(&team, "review_problem").contains("has ended that access"));

    job.ok("apply app --yes");
    owner.ok(end);
    // An apply without changes grants the read too.
    job.ok("apply app --yes");
    set_outputs(&team, "three", "first-password");
    wait_for(&team, "open_review");
}
