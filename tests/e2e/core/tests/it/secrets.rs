//! Tests that plans mask the secrets that the stored marks miss.

use anneal_test_configurations::{Project, ROOT};

#[track_caller]
fn assert_plan_is_masked(project: &Project, args: &[&str]) {
    let plan = project.ok(&[&["plan"], args].concat()).out;
    assert!(plan.contains("(sensitive value)"), "{plan}");
    assert!(!plan.contains("hunter2"), "{plan}");
}

#[test]
fn applied_copy_of_a_secret_is_masked() {
    let project = Project::new(
        r#"resource "terraform_data" "a" { input = sensitive("hunter2") }
           resource "terraform_data" "b" { input = "x-${terraform_data.a.output}" }
           resource "terraform_data" "c" { input = [terraform_data.b.output, "first"] }"#,
    );
    project.apply();
    project.assert_no_changes();
    assert_plan_is_masked(&project, &["-destroy"]);
    project.edit("first", "second");
    assert_plan_is_masked(&project, &[]);
    project.edit("hunter2", "other");
    assert_plan_is_masked(&project, &[]);
}

#[test]
fn secret_that_an_unknown_value_selected_is_masked() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {}
           resource "terraform_data" "b" {
             input = [for part in split("-", terraform_data.a.id) : sensitive("hunter2")]
           }"#,
    );
    project.apply();
    assert_plan_is_masked(&project, &["-destroy"]);
}

#[test]
fn previous_secret_stays_masked_after_a_failed_rotation() {
    let project = Project::new(
        r#"resource "rehearsal_thing" "a" {
             name    = "a"
             comment = sensitive("hunter2")
             fault   = "fail_before@update"
           }"#,
    )
    .with_provider();
    project.apply();
    project.edit("hunter2", "rotated");
    project.fails(&["apply", "--yes"]);
    let shown = project
        .ok(&["resource", "show", ROOT, "rehearsal_thing.a"])
        .out;
    assert!(
        shown.contains("comment") && !shown.contains("hunter2"),
        "{shown}"
    );
}
