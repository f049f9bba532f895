//! Plans read the deposed objects that they would delete.

use anneal_test_configurations::Project;
use serde_json::Value;

use crate::lifecycle::thing;
use crate::state_import::{IMPORT, STATE, export, moved_out, objects};

/// Writes a state in which `new` has the deposed object `old`, which `edit` may change.
fn state_with_deposed(edit: impl Fn(&mut Value)) -> Project {
    let old = thing("old", "secret = \"swordfish-1234\"");
    let (project, mut state) = moved_out(&[thing("new", ""), old]);
    let mut old = objects(&mut state, "old").remove(0);
    old["deposed"] = "0000abcd".into();
    edit(&mut old);
    objects(&mut state, "new").push(old);
    project.write(STATE, &state.to_string());
    project.write("main.tf", &thing("new", ""));
    project
}

fn stack_with_deposed() -> Project {
    let project = state_with_deposed(|_| {});
    project.ok(&[&IMPORT[..], &["-refresh-only"]].concat());
    project
}

fn count_objects(project: &Project) -> usize {
    // An export keeps the deposed objects of the file that it overwrites.
    std::fs::remove_file(project.path(STATE)).expect("the state file exists");
    objects(&mut export(project), "new").len()
}

/// Runs `args`, and returns how many changes the provider was asked to make.
fn applied_changes(project: &Project, args: &[&str]) -> usize {
    project.take_calls();
    project.ok(args);
    let calls = project.take_calls();
    calls.get("ApplyResourceChange").copied().unwrap_or(0)
}

#[test]
fn import_leaves_out_a_missing_object() {
    let project = state_with_deposed(|_| {});
    project.cloud.remove("old");
    assert_eq!(applied_changes(&project, &IMPORT), 0);
    assert_eq!(count_objects(&project), 1);
}

#[test]
fn missing_object_leaves_the_state_without_a_delete_call() {
    let project = stack_with_deposed();
    project.ok(&["plan", "--out", "../saved"]);
    project.cloud.remove("old");
    let error = project.fails(&["apply", "--yes", "../saved"]);
    assert!(error.contains("(deposed object"), "{error}");

    let unread = project.ok(&["plan", "-refresh=false"]).out;
    assert!(unread.contains("1 to destroy"), "{unread}");
    let plan = project.ok(&["plan", "--out", "../saved"]).out;
    assert!(plan.contains("no longer exists"), "{plan}");
    assert!(!plan.contains("destroy"), "{plan}");
    assert_eq!(
        applied_changes(&project, &["apply", "--yes", "../saved"]),
        0
    );
    assert_eq!(count_objects(&project), 1);
    project.assert_no_changes();
}

#[test]
fn destroy_does_not_delete_a_missing_object() {
    let project = stack_with_deposed();
    project.cloud.remove("old");
    assert_eq!(applied_changes(&project, &["destroy", "--yes"]), 1);
    assert_eq!(project.cloud.take_changes(), ["delete new"]);
}

#[test]
fn failed_read_is_an_error() {
    let project = state_with_deposed(|old| old["attributes"]["id"] = "forbidden".into());
    let error = project.fails(&["plan", "--import-state", STATE]);
    assert!(error.contains("rehearsal_thing.new"), "{error}");
    project.ok(&["plan", "--import-state", STATE, "-refresh=false"]);
}

#[test]
fn plan_shows_the_attributes_that_it_has_read() {
    let project = stack_with_deposed();
    project.cloud.set_value("old", 4711);
    let plan = project.ok(&["plan"]).out;
    for expected in [
        ") will be destroyed",
        "\"old\"",
        "4711",
        "(sensitive value)",
    ] {
        assert!(plan.contains(expected), "{plan}");
    }
    assert!(!plan.contains("swordfish"), "{plan}");
    let json = project.plan_json(&[]);
    let change = &json["deposed_objects"][0]["change"];
    assert_eq!(change["before"]["value"], 4711);
    assert_eq!(change["before_sensitive"]["secret"], true);
}
