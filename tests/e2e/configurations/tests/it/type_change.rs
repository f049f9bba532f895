//! Tests that a resource's type can change, although the old and the new object may be the same.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::lifecycle::{applied, assert_applies, spawn_apply, thing};
use crate::order::{clear_fault, fault};

/// Like [`thing`], for the provider's other type.
fn legacy(name: &str) -> String {
    format!("resource \"rehearsal_old\" \"{name}\" {{ name = \"{name}\" }}\n")
}

/// Returns a resource that is updated if the value of `expression` changes.
fn user(expression: &str) -> String {
    thing("user", &format!("refs = [{expression}]"))
}

/// Returns arguments that block `operation` while the file `../hold` exists, and creates that file.
fn hold(project: &Project, operation: &str) -> String {
    project.write("../hold", "");
    let file = project.path("../hold");
    format!("fault = \"wait@{operation}\"\nwhile_file = {file:?}")
}

fn release(project: &Project) {
    std::fs::remove_file(project.path("../hold")).unwrap();
}

#[test]
fn unchanged_dependent_does_not_delay_the_deletion() {
    let project = applied(&[legacy("file-a"), user("rehearsal_old.file-a.name")]);
    let blocks = thing("file-a", "") + &user("rehearsal_thing.file-a.name");
    project.write("main.tf", &blocks);
    assert_applies(&project, &[], &["delete file-a", "create file-a"]);
    assert_eq!(project.cloud.names(), ["file-a", "user"]);
}

#[test]
fn changed_dependent_is_updated_after_the_deletion_and_the_create() {
    let project = applied(&[legacy("old"), user("rehearsal_old.old.id")]);
    let blocks = thing("new", "") + &user("rehearsal_thing.new.id");
    project.write("main.tf", &blocks);
    assert_applies(&project, &[], &["delete old", "create new", "update user"]);
}

#[test]
fn create_waits_for_the_deletion_of_an_object_without_dependents() {
    let project = applied(&[]);
    project.write("main.tf", &thing("file-a", &hold(&project, "delete")));
    project.apply();
    project.write("main.tf", &legacy("file-a"));
    let mut apply = spawn_apply(&project);
    eventually("the create waits", TEST_TIMEOUT, || {
        let list = project.ok(&["stack", "resources", ROOT]).out;
        let is_waiting = |line: &str| line.contains("rehearsal_old") && line.contains("waiting");
        list.lines().any(is_waiting).then_some(()).ok_or(list)
    });
    release(&project);
    assert!(apply.wait().unwrap().success());
    assert_eq!(project.cloud.names(), ["file-a"]);
}

#[test]
fn refused_deletion_is_repeated_after_the_update_of_its_dependent() {
    let project = applied(&[]);
    let held = hold(&project, "update");
    let user = |id: &str| thing("user", &format!("refs = [{id}]\n{held}"));
    let old = thing("old", &fault(&project, "delete"));
    project.write("main.tf", &(old + &user("rehearsal_thing.old.id")));
    project.apply();
    project.cloud.take_changes();
    project.write("main.tf", &(legacy("new") + &user("rehearsal_old.new.id")));
    let mut apply = spawn_apply(&project);
    eventually("the create follows the refusal", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names.len() == 3).then_some(()).ok_or(names.join(" "))
    });
    let events = project.ok(&["stack", "events", ROOT]).out;
    assert!(events.contains("nothing was done"), "{events}");
    clear_fault(&project);
    release(&project);
    assert!(apply.wait().unwrap().success());
    let changes = ["create new", "update user", "delete old"];
    assert_eq!(project.cloud.take_changes(), changes);
}

#[test]
fn deletion_that_is_refused_twice_fails_the_apply() {
    let project = applied(&[]);
    let old = thing("old", &fault(&project, "delete"));
    project.write("main.tf", &(old + &user("rehearsal_thing.old.id")));
    project.apply();
    project.write("main.tf", &(legacy("new") + &user("rehearsal_old.new.id")));
    project.fails(&["apply", "--yes"]);
    project.cloud.take_changes();
    clear_fault(&project);
    assert_applies(&project, &[], &["delete old"]);
}

#[test]
fn unrelated_create_does_not_delete_an_object_that_is_in_use() {
    let project = applied(&[legacy("old"), user("rehearsal_old.old.id")]);
    project.write("main.tf", &(thing("other", "") + &user("")));
    project.apply();
    let mut changes = project.cloud.take_changes();
    changes.retain(|change| change != "create other");
    assert_eq!(changes, ["update user", "delete old"]);
}

#[test]
fn next_apply_deletes_first_if_the_deletion_has_waited_for_a_failed_create() {
    let old = |count: u32| {
        format!(
            "resource \"rehearsal_old\" \"old\" {{\n count = {count}\n name = \"o${{count.index}}\"\n}}\n"
        )
    };
    let project = applied(&[old(2), user("rehearsal_old.old[1].id")]);
    let new = thing("new", &fault(&project, "create"));
    project.write(
        "main.tf",
        &(old(1) + &new + &user("rehearsal_thing.new.id")),
    );
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    clear_fault(&project);
    assert_applies(&project, &[], &["delete o1", "create new", "update user"]);
}

#[test]
fn unchanged_dependent_delays_a_create_before_destroy_object_only_once() {
    let project = applied(&[]);
    let unique = format!(
        "value = 1\nfault = \"unique\"\nwhile_file = {:?}\n\
         lifecycle {{ create_before_destroy = true }}",
        project.path("../name")
    );
    let blocks = |label: &str| {
        thing(label, &unique) + &thing("user", &format!("value = rehearsal_thing.{label}.value"))
    };
    project.write("main.tf", &blocks("old"));
    project.apply();
    project.cloud.take_changes();
    project.write("main.tf", &blocks("new"));
    assert!(project.fails(&["apply", "--yes"]).contains("AlreadyExists"));
    assert_applies(&project, &[], &["delete old", "create new"]);
}
