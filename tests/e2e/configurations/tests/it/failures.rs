//! Tests that a provider's error ends an action, and that a tainted object waits for a plan.

use anneal_test_configurations::{Project, ROOT};

use crate::lifecycle::{applied, assert_applies, thing};
use crate::order::{clear_fault, fault};

/// Fails an apply, and checks that the resource was given up on after one call.
#[track_caller]
fn assert_fails_once(project: &Project) {
    project.take_calls();
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.take_calls()["ApplyResourceChange"], 1);
    let events = project.ok(&["stack", "events", ROOT]).out;
    assert!(!events.contains("retrying"), "{events}");
}

/// Creates a project whose only object is tainted by a create that failed halfway.
fn with_tainted_object() -> Project {
    let project = Project::new("").with_provider().served();
    let arguments = fault(&project, "create").replace("fail_before", "fail_after");
    project.write("main.tf", &thing("a", &arguments));
    assert_fails_once(&project);
    clear_fault(&project);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    project
}

#[test]
fn refused_create_and_delete_are_not_retried() {
    let project = applied(&[]);
    project.write("main.tf", &thing("a", &fault(&project, "create")));
    assert_fails_once(&project);
    project.write("main.tf", &thing("a", &fault(&project, "delete")));
    assert_applies(&project, &[], &["create a"]);
    project.write("main.tf", "");
    assert_fails_once(&project);
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn retry_repeats_a_planned_update() {
    let project = Project::new("").with_provider().served();
    project.write("main.tf", &thing("a", ""));
    assert_applies(&project, &[], &["create a"]);
    project.write("main.tf", &thing("a", &fault(&project, "update")));
    assert_fails_once(&project);
    clear_fault(&project);
    project.ok(&["resource", "retry", ROOT, "rehearsal_thing.a", "--wait"]);
    assert_eq!(project.cloud.take_changes(), ["update a"]);
}

#[test]
fn tainted_object_is_kept_once_its_taint_is_cleared() {
    let project = with_tainted_object();
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete,create"]);
    project.ok(&["resource", "mark", ROOT, "rehearsal_thing.a", "--healthy"]);
    project.apply();
    let changes = project.cloud.take_changes();
    assert!(changes.iter().all(|it| it == "update a"), "{changes:?}");
    project.assert_no_changes();
}

#[test]
fn tainted_object_is_deleted_with_its_block() {
    let project = with_tainted_object();
    project.write("main.tf", &thing("b", ""));
    assert_applies(&project, &[], &["delete a", "create b"]);
}

#[test]
fn destroy_provisioner_is_not_repeated_after_an_interrupted_delete() {
    let project = applied(&[]);
    let crash = fault(&project, "delete").replace("fail_before", "crash_before");
    let command = format!("echo >> {}", project.path("../log").display());
    let provisioner =
        format!("provisioner \"local-exec\" {{\nwhen = destroy\ncommand = {command:?}\n}}");
    project.write("main.tf", &thing("a", &format!("{crash}\n{provisioner}")));
    project.apply();
    let error = project.fails(&["destroy", "--yes"]);
    assert!(error.contains("the deletion was interrupted"), "{error}");
    assert_eq!(project.read("../log"), "\n");

    clear_fault(&project);
    project.destroy();
    assert_eq!(project.read("../log"), "\n\n");
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn crashed_create_does_not_adopt_an_identical_object() {
    let source = thing("a", "value = 1\nfault = \"crash_before@create\"");
    let project = Project::new(&source).with_provider();
    project.cloud.insert("a", 1);
    let applied = project.anneal().run(&["apply", "--yes"]);
    let text = applied.out + &applied.err;
    assert!(text.contains("may have existed before"), "{text}");
    assert_ne!(applied.code, 0);
}

#[test]
fn object_resolved_as_tainted_is_replaced_by_the_next_apply() {
    let project = Project::new("").with_provider();
    let crash = fault(&project, "create").replace("fail_before", "crash_after");
    project.write("main.tf", &thing("a", &crash));
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("anneal stack resolve"), "{error}");
    clear_fault(&project);
    let object = project.cloud.object("a");
    let answer = format!("rehearsal_thing.a={}", object["id"].as_str().unwrap());
    project.ok(&["stack", "resolve", ROOT, "--tainted", &answer]);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete,create"]);
    assert_applies(&project, &[], &["delete a", "create a"]);
}

#[test]
fn data_source_that_fails_during_the_apply_is_read_once() {
    let source = r#"
        resource "terraform_data" "name" { input = "missing" }
        data "rehearsal_thing" "found" { name = terraform_data.name.output }"#;
    let project = Project::new(source).with_provider();
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("no object has this name"), "{error}");
    assert_eq!(project.take_calls()["ReadDataSource"], 1);
}
