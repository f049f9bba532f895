//! Tests that the leader evaluates the `check` blocks of an applied review.

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, TEST_TIMEOUT, eventually};
use serde_json::Value;

use super::service;

/// Requests and approves a review. Returns its id, and a runner for the reviewer.
fn approved(project: &Project, flags: &[&str]) -> (String, Anneal) {
    let token = project.ok(&["token", "create", "reviewer", "--role", "operator"]);
    let request = [&["plan", "--request-review"], flags].concat();
    let review = project.anneal().json(&request).unwrap();
    let id = review["id"].as_str().unwrap().to_owned();
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().into()));
    let reviewer = project.anneal().with_variables(variables);
    reviewer.ok(&["review", "approve", &id, "--yes"]);
    (id, reviewer)
}

fn concluded(reviewer: &Anneal, id: &str) -> Value {
    eventually("the checks have a result", TEST_TIMEOUT, || {
        let review = reviewer.json(&["review", "show", id]).unwrap();
        match review["checks"].as_str() {
            Some("pending") => Err(review.to_string()),
            _ => Ok(review),
        }
    })
}

#[test]
fn review_apply_warns_about_failed_checks_and_the_review_keeps_them() {
    let project = service().served();
    let (id, reviewer) = approved(&project, &[]);
    let applied = reviewer.ok(&["review", "apply", &id]).err;
    assert!(applied.contains("the service has an id"), "{applied}");
    assert!(!applied.contains("the value has changed"), "{applied}");
    let listed = reviewer.ok(&["review", "list", "--all"]).out;
    assert!(listed.contains("applied (checks failed)"), "{listed}");
    let shown = reviewer.ok(&["review", "show", &id]).out;
    assert!(shown.contains("module.health.check.id"), "{shown}");
}

#[test]
fn checks_see_the_ephemeral_variables_of_the_apply() {
    let source = r#"
        variable "token" { ephemeral = true }
        resource "terraform_data" "a" {}
        check "token" {
          assert {
            condition     = "${var.token}${terraform_data.a.id}" != terraform_data.a.id
            error_message = "the token is empty"
          }
        }
    "#;
    let project = Project::new(source).served();
    let (id, reviewer) = approved(&project, &["-var", "token=first"]);
    let applied = reviewer.ok(&["review", "apply", &id, "-var", "token=second"]);
    assert!(!applied.err.contains("warning"), "{}", applied.err);
    assert_eq!(concluded(&reviewer, &id)["checks"], "passed");
}

/// The web UI, too, only submits the plan.
#[test]
fn checks_of_an_apply_that_nobody_waits_for_survive_a_restart() {
    let mut project = service().served();
    let (id, reviewer) = approved(&project, &[]);
    project.ok(&["cluster", "pause"]);
    reviewer.run(&["review", "apply", &id, "--wait=0"]);
    let review = reviewer.json(&["review", "show", &id]).unwrap();
    assert_eq!(review["checks"], "pending");

    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    project.ok(&["cluster", "resume", "--no-refresh", "--yes"]);
    assert_eq!(concluded(&reviewer, &id)["checks"], "failed");
}

#[test]
fn checks_of_a_failed_apply_are_not_evaluated() {
    let project = service().served();
    let failing = r#"resource "terraform_data" "bad" {
      provisioner "local-exec" { command = "false" }
    }"#;
    project.write("bad.tf", failing);
    let (id, reviewer) = approved(&project, &[]);
    assert_ne!(reviewer.run(&["review", "apply", &id]).code, 0);
    assert_eq!(concluded(&reviewer, &id)["checks"], "not_evaluated");
}
