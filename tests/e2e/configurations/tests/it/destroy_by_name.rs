//! Destroys a stack whose directory is gone, with the credentials of the run.

use std::fs;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::Anneal;

use crate::credentials::{has_called, job, served, wait_until_gone};
use crate::transient::contains;

const SOURCE: &str = r#"
resource "rehearsal_thing" "a" {
  name = "a"
  provisioner "local-exec" {
    when    = destroy
    command = "echo $CLOUD_TOKEN,$(cat ~/.cloud/key) >> @SEEN@; test $CLOUD_TOKEN != expired"
  }
}
"#;

/// Applies [`SOURCE`] with passed credentials, and deletes the checkout's configuration.
fn without_checkout(flags: &[&str]) -> Project {
    let project = served(SOURCE);
    run(&project, "first").ok(&[&["apply", "--yes"], flags].concat());
    for entry in fs::read_dir(project.path(".")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "tf") {
            fs::remove_file(path).unwrap();
        }
    }
    project.cloud.take_changes();
    project
}

fn run(project: &Project, token: &str) -> Anneal {
    job(project, project.anneal(), token)
}

#[track_caller]
fn assert_refused(anneal: &Anneal, command: &[&str], reason: &str) {
    let output = anneal.run(command);
    assert!(
        output.code != 0 && output.err.contains(reason),
        "{output:#?}"
    );
}

fn assert_destroyed_with_planted_credentials(project: &Project) {
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
    assert!(has_called(project, "planted", "ApplyResourceChange"));
    assert!(project.read("../seen").ends_with("planted,planted-key\n"));
    assert!(!project.path("../calls-member").exists());
    assert!(!contains(&project.path("../member"), "planted"));
    wait_until_gone(project, "../host", "planted");
}

#[test]
fn destroy_asks_and_the_next_job_finishes_it_with_its_own_credentials() {
    let project = without_checkout(&[]);
    let destroy = ["destroy", ROOT, "--yes"];
    let advice = format!("anneal destroy --pass-env 'CLOUD_*' {ROOT}");
    assert_refused(&project.anneal(), &destroy, &advice);
    let other = ["destroy", ROOT, "--yes", "--pass-file", "../token-file"];
    assert_refused(&project.anneal(), &other, &advice);
    let asked = run(&project, "planted").run(&destroy[..2]);
    assert!(asked.out.contains("rehearsal_thing.a"), "{asked:#?}");
    assert!(asked.err.contains("--yes"), "{asked:#?}");

    assert_ne!(run(&project, "expired").run(&destroy).code, 0);
    assert_eq!(project.cloud.names(), ["a"]);
    wait_until_gone(&project, "../host", "expired-key");
    run(&project, "planted").ok(&destroy);
    assert_destroyed_with_planted_credentials(&project);
}

#[test]
fn protected_stack_is_not_destroyed() {
    let project = without_checkout(&["--protect"]);
    let destroy = ["destroy", ROOT, "--yes"];
    assert_refused(&run(&project, "job"), &destroy, "protected");
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn required_review_stores_no_credentials_and_its_apply_passes_them_again() {
    let project = without_checkout(&[]);
    project.ok(&["namespace", "set", "default", "--require-approval=always"]);
    let token = project.ok(&["token", "create", "--role", "operator"]).out;
    let job = run(&project, "planted");
    assert_refused(
        &job,
        &["destroy", ROOT, "--yes"],
        "requires an approved plan",
    );
    let review = job.json(&["plan", ROOT, "--destroy", "--request-review"]);
    let review = review.unwrap();
    let id = review["id"].as_str().unwrap();
    assert!(!contains(&project.path("../member"), "planted"));

    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.trim().into()));
    let approver = project.anneal().with_variables(variables);
    approver.ok(&["review", "approve", id, "--yes"]);
    let apply = ["review", "apply", id];
    assert_refused(&project.anneal(), &apply, "--pass-env 'CLOUD_*'");
    job.ok(&apply);
    assert_destroyed_with_planted_credentials(&project);
}
