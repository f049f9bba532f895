//! Tests the settings that keep an object from being deleted: `destroy = false`, and
//! `prevent_destroy` with an expression.

use anneal_test_configurations::ROOT;
use serde_json::Value;

use crate::lifecycle::{applied, assert_applies, thing};
use crate::order::{clear_fault, fault};

fn kept(name: &str, body: &str) -> String {
    thing(name, &format!("{body}\nlifecycle {{ destroy = false }}"))
}

#[test]
fn replaced_and_removed_objects_are_forgotten() {
    let first = "place = \"x\"\nlifecycle {\n create_before_destroy = true\n prevent_destroy = true\n \
                 destroy = false\n}";
    let user = thing("user", "refs = [rehearsal_thing.replaced.id]");
    let project = applied(&[
        thing("first", first),
        thing("replaced", "place = \"x\""),
        thing("gone", ""),
        kept("overruled", ""),
        user.clone(),
    ]);
    // An apply without changes stores the setting.
    project.edit(&thing("gone", ""), &kept("gone", ""));
    assert_applies(&project, &[], &[]);

    let removed =
        "removed {\n from = rehearsal_thing.overruled\n lifecycle { destroy = true }\n}\n";
    let blocks = [
        thing("first", &first.replace('x', "y")),
        kept("replaced", "place = \"y\""),
        user,
        removed.to_owned(),
    ];
    project.write("main.tf", &blocks.concat());
    let plan = project.ok(&["plan"]).out;
    assert!(
        plan.contains("2 to add, 1 to change, 1 to destroy, 3 to forget"),
        "{plan}"
    );
    project.apply();
    let mut changes = project.cloud.take_changes();
    changes.sort();
    assert_eq!(
        changes,
        [
            "create first",
            "create replaced",
            "delete overruled",
            "update user"
        ]
    );
    project.assert_no_changes();

    project.ok(&["destroy", "--yes", "-target=rehearsal_thing.first"]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.first: create"]);
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete user"]);
}

#[test]
fn tainted_objects_survive_replacement_renaming_and_stack_deletion() {
    let project = applied(&[kept("healthy", ""), thing("plain", "")]);
    let fault = fault(&project, "create").replace("fail_before", "fail_after");
    let fail = |blocks: &[String]| {
        project.write("../fault", "");
        project.write("tainted.tf", &blocks.concat());
        project.fails(&["apply", "--yes", "--on-failure", "continue"]);
        clear_fault(&project);
        project.cloud.take_changes();
    };
    fail(&[kept("a", &fault), thing("old", &fault)]);
    let moved = "moved {\n from = rehearsal_thing.old\n to = rehearsal_thing.new\n}\n";
    project.write("tainted.tf", &(kept("a", "") + &kept("new", "") + moved));
    project.apply();
    let mut changes = project.cloud.take_changes();
    changes.sort();
    assert_eq!(changes, ["create a", "create new"]);
    project.assert_no_changes();

    fail(&[kept("b", &fault)]);
    project.ok(&["stack", "delete", ROOT, "--wait"]);
    assert_eq!(project.cloud.take_changes(), ["delete plain"]);
    assert_eq!(
        project.cloud.names(),
        ["a", "a", "b", "healthy", "new", "old"]
    );
}

#[test]
fn deposed_object_is_forgotten_once_its_block_has_the_setting() {
    let project = applied(&[]);
    let fault = fault(&project, "delete");
    let lifecycle = "lifecycle {\n create_before_destroy = true\n destroy = true\n}";
    project.write(
        "main.tf",
        &thing("a", &format!("place = \"x\"\n{fault}\n{lifecycle}")),
    );
    project.apply();
    project.edit("\"x\"", "\"y\"");
    project.fails(&["apply", "--yes"]);
    project.edit(" destroy = true", " destroy = false");
    let plan = project.ok(&["plan"]).out;
    assert!(
        plan.contains("removed from the state, but not destroyed"),
        "{plan}"
    );
    project.apply();
    clear_fault(&project);
    project.assert_no_changes();
    project.destroy();
    assert_eq!(project.cloud.names(), ["a", "a"]);
}

#[test]
fn lifting_the_setting_allows_a_deletion() {
    let project = applied(&[kept("a", "")]);
    project.edit("false", "true");
    assert_applies(&project, &[], &[]);
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn setting_travels_through_a_state_file() {
    let project = applied(&[kept("a", ""), kept("gone", ""), thing("plain", "")]);
    let file = "../moved.tfstate";
    project.ok(&["stack", "export", ROOT, "--show-secrets", "--tfstate", file]);
    let state = project.read(file);
    let parsed: Value = serde_json::from_str(&state).unwrap();
    let flag = |index: usize| parsed["resources"][index]["instances"][0]["skip_destroy"].as_bool();
    assert_eq!([0, 1, 2].map(flag), [Some(true), Some(true), None]);
    project.ok(&["stack", "abandon", ROOT, "--wait"]);

    project.edit(&kept("gone", ""), "");
    assert_applies(&project, &["--import-state", file], &[]);
    project.write("main.tf", "");
    assert_applies(&project, &[], &["delete plain"]);
}

#[test]
fn engine_enforces_the_applied_value_of_prevent_destroy() {
    let variable = "variable \"keep\" { default = true }\n".to_owned();
    let project = applied(&[
        variable,
        thing("a", "lifecycle { prevent_destroy = var.keep }"),
    ]);
    let delete = ["stack", "delete", ROOT, "--wait"];
    assert!(project.fails(&delete).contains("has `prevent_destroy`"));
    assert!(
        project
            .fails(&["destroy", "--yes"])
            .contains("has `prevent_destroy`")
    );
    project.ok(&["apply", "--yes", "-var=keep=false"]);
    project.ok(&delete);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}
