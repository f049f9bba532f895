//! Tests applies that overlap with a create or a deletion which their plans do not show.

use std::process::Stdio;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::lifecycle::{applied, thing};
use crate::order::{clear_fault, fault};

#[test]
fn create_is_repeated_if_another_stack_deletes_its_object_before_it_returns() {
    let project = Project::new("").with_provider().served();
    let hold = project.path("../hold");
    let held = format!("fault = \"hang@create\"\nwhile_file = {hold:?}");
    project.write("main.tf", &thing("file-a", &held));
    project.ok(&["apply", "--yes", "--stack", "old"]);
    project.cloud.take_changes();

    project.write("../hold", "");
    let mut command = project
        .anneal()
        .command(&["apply", "--yes", "--stack", "new"]);
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut apply = command.spawn().unwrap();
    eventually("the create overwrites the object", TEST_TIMEOUT, || {
        let changes = project.cloud.take_changes();
        (changes == ["create file-a"])
            .then_some(())
            .ok_or(changes.join(", "))
    });
    project.ok(&["destroy", "--yes", "--stack", "old"]);
    assert_eq!(project.cloud.names(), [""; 0]);
    std::fs::remove_file(hold).unwrap();
    assert!(apply.wait().unwrap().success());
    assert_eq!(project.cloud.names(), ["file-a"]);
}

#[test]
fn plan_is_stale_once_a_retry_has_created_an_object_that_it_would_delete() {
    let project = applied(&[]);
    let block = thing("db", &fault(&project, "create"));
    project.write("main.tf", &(block + &thing("kept", "")));
    project.fails(&["apply", "--yes"]);
    project.write("main.tf", &thing("kept", ""));
    project.ok(&["plan", "--out", "../remove.plan"]);
    project.ok(&["plan", "--destroy", "--out", "../destroy.plan"]);
    clear_fault(&project);
    project.ok(&["resource", "retry", ROOT, "rehearsal_thing.db", "--wait"]);
    for plan in ["../remove.plan", "../destroy.plan"] {
        let error = project.fails(&["apply", "--yes", plan]);
        assert!(error.contains("stale"), "{error}");
    }
    assert_eq!(project.cloud.names(), ["db", "kept"]);
}
