//! Tests that an apply runs its actions in the right order, and runs no action that the plan did
//! not show.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::lifecycle::{applied, assert_applies, spawn_apply, thing};

const CREATE_FIRST: &str = "lifecycle { create_before_destroy = true }";

/// Returns resource arguments that make the test provider fail `operation` for as long as the file
/// `../fault` exists, and creates that file.
pub(crate) fn fault(project: &Project, operation: &str) -> String {
    project.write("../fault", "");
    let file = project.path("../fault");
    format!("fault = \"fail_before@{operation}\"\nwhile_file = {file:?}")
}

pub(crate) fn clear_fault(project: &Project) {
    std::fs::remove_file(project.path("../fault")).unwrap();
}

/// Runs the first apply of a project, with `blocks` as its `main.tf`. Clears the fake cloud's
/// change log, so that the test sees only later changes.
fn apply_initial(project: &Project, blocks: &[String]) {
    project.write("main.tf", &blocks.concat());
    project.apply();
    project.cloud.take_changes();
}

#[test]
fn removed_create_before_destroy_object_outlives_the_replacement_of_its_dependent() {
    let project = applied(&[
        thing("a", CREATE_FIRST),
        thing("b", "place = rehearsal_thing.a.id"),
    ]);
    let replacement = format!("place = \"x\"\n{}", fault(&project, "create"));
    project.write("main.tf", &thing("b", &replacement));
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete b"]);
    clear_fault(&project);
    project.apply();
    assert_eq!(project.cloud.names(), ["b"]);
}

#[test]
fn replacements_that_depends_on_links_delete_the_dependent_first() {
    let project = applied(&[
        thing("a", "place = \"x\""),
        thing("b", "place = \"y\"\ndepends_on = [rehearsal_thing.a]"),
    ]);
    project.edit("\"x\"", "\"xx\"");
    project.edit("\"y\"", "\"yy\"");
    let changes = ["delete b", "delete a", "create a", "create b"];
    assert_applies(&project, &[], &changes);
}

#[test]
fn replacements_that_an_updated_object_links_delete_the_dependent_first() {
    let project = applied(&[
        thing("a", "place = \"x\""),
        thing("b", "refs = [rehearsal_thing.a.id]"),
        thing("c", "place = \"y\"\nrefs = [rehearsal_thing.b.id]"),
    ]);
    project.edit("\"x\"", "\"xx\"");
    project.edit("\"y\"", "\"yy\"");
    let changes = ["delete c", "delete a", "create a", "update b", "create c"];
    assert_applies(&project, &[], &changes);
}

#[test]
fn removed_dependent_is_deleted_before_its_dependency_changes() {
    let project = applied(&[
        thing("a", "value = 1"),
        thing("b", "refs = [rehearsal_thing.a.id]"),
    ]);
    project.write("main.tf", &thing("a", "value = 2"));
    assert_applies(&project, &[], &["delete b", "update a"]);
}

#[test]
fn update_of_a_dependency_does_not_delete_an_object_that_is_in_use() {
    let project = applied(&[
        thing("a", "value = 1"),
        thing("b", "refs = [rehearsal_thing.a.id]"),
        thing("c", "refs = [rehearsal_thing.b.id]"),
    ]);
    let blocks = [
        thing("a", "value = 2"),
        thing("c", "refs = [rehearsal_thing.a.id]"),
    ];
    project.write("main.tf", &blocks.concat());
    assert_applies(&project, &[], &["update a", "update c", "delete b"]);
}

#[test]
fn removed_child_without_users_is_deleted_before_its_parent_is_updated() {
    let project = applied(&[
        thing("x", ""),
        thing("a", ""),
        thing("b", "refs = [rehearsal_thing.a.id, rehearsal_thing.x.id]"),
        thing("c", "value = 1\ndepends_on = [rehearsal_thing.b]"),
    ]);
    let blocks = [
        thing("x", ""),
        thing("a", "refs = [rehearsal_thing.x.id]"),
        thing("c", "value = 2\ndepends_on = [rehearsal_thing.a]"),
    ];
    project.write("main.tf", &blocks.concat());
    assert_applies(&project, &[], &["delete b", "update a", "update c"]);
}

#[test]
fn new_dependencies_order_the_deletions_of_the_same_apply() {
    let db = |place: &str, more: &str| thing("db", &format!("place = \"{place}\"\n{more}"));
    let project = applied(&[db("x", CREATE_FIRST)]);
    let copy = |more: &str| {
        thing(
            "copy",
            &format!("depends_on = [rehearsal_thing.db]\n{more}"),
        )
    };
    let failing = copy(&fault(&project, "create"));
    project.write("main.tf", &(db("y", CREATE_FIRST) + &failing));
    project.fails(&["apply", "--yes", "--on-failure", "continue"]);
    assert_eq!(project.cloud.take_changes(), ["create db"]);

    let failing = fault(&project, "delete");
    let other = applied(&[
        db("x", ""),
        thing("copy", &format!("place = \"x\"\n{failing}")),
    ]);
    other.write("main.tf", &(db("y", "") + &copy("place = \"y\"")));
    other.fails(&["apply", "--yes", "--on-failure", "continue"]);
    assert_eq!(other.cloud.take_changes(), [""; 0]);
}

#[test]
fn depends_on_alone_does_not_postpone_a_deletion_past_the_update_of_its_dependency() {
    let policy = thing("policy", "refs = [rehearsal_thing.role.id]");
    let app = |on: &str| thing("app", &format!("depends_on = [rehearsal_thing.{on}]"));
    let project = applied(&[thing("role", "value = 1"), policy, app("policy")]);
    project.write("main.tf", &(thing("role", "value = 2") + &app("role")));
    assert_applies(&project, &[], &["delete policy", "update role"]);
}

#[test]
fn count_shift_deletes_the_old_objects_before_it_creates_new_ones() {
    let list = r#"
        locals { names = ["a", "b", "c"] }
        resource "rehearsal_thing" "item" {
          count = length(local.names)
          name  = local.names[count.index]
          place = local.names[count.index]
        }"#;
    let user = thing("user", "refs = rehearsal_thing.item[*].id");
    let project = applied(&[user, list.to_owned()]);
    project.edit("\"a\", ", "");
    project.apply();
    let changes = project.cloud.take_changes();
    let at = |change: &str| changes.iter().position(|made| made == change).unwrap();
    assert!(at("delete b") < at("create b"), "{changes:?}");
    assert!(at("delete c") < at("create c"), "{changes:?}");
    assert_eq!(changes[5..], ["update user"]);
    project.assert_no_changes();
}

#[test]
fn refused_deletion_in_a_count_shift_blocks_no_create() {
    let project = applied(&[]);
    let stuck = fault(&project, "delete").replace(
        "fault = ",
        "fault = local.names[count.index] != \"d\" ? null : ",
    );
    let list = format!(
        r#"
        locals {{ names = ["a", "b", "c", "d"] }}
        resource "rehearsal_thing" "item" {{
          count = length(local.names)
          name  = local.names[count.index]
          place = local.names[count.index]
          {stuck}
        }}"#
    );
    apply_initial(&project, &[list]);
    project.edit("\"a\", ", "");
    project.fails(&["apply", "--yes"]);
    let mut changes = project.cloud.take_changes();
    changes.sort();
    assert_eq!(changes[..3], ["create b", "create c", "create d"]);
    assert_eq!(changes[3..], ["delete a", "delete b", "delete c"]);
}

#[test]
fn refused_deletions_do_not_keep_unrelated_replacements_from_finishing() {
    let project = applied(&[]);
    let (stuck, place) = (fault(&project, "delete"), "place = \"x\"");
    let pair = format!(
        "resource \"rehearsal_thing\" \"pair\" {{\n count = 2\n name = \"p${{count.index}}\"\n \
         {place}\n{}\n}}\n",
        stuck.replace("fault = ", "fault = count.index == 1 ? null : ")
    );
    project.write("old.tf", &thing("removed", &stuck));
    apply_initial(&project, &[pair, thing("single", place)]);
    project.write(
        "main.tf",
        &project.read("main.tf").replace("\"x\"", "\"y\""),
    );
    project.write("old.tf", &thing("new", ""));
    project.fails(&["apply", "--yes"]);
    let mut changes = project.cloud.take_changes();
    changes.sort();
    let created = ["create new", "create p1", "create single"];
    assert_eq!(
        changes,
        [&created[..], &["delete p1", "delete single"]].concat()
    );
}

#[test]
fn create_does_not_wait_for_a_deletion_that_a_failure_blocks() {
    let project = applied(&[]);
    let stuck = format!(
        "refs = [terraform_data.old.id]\n{}",
        fault(&project, "delete")
    );
    let data = |label: &str| format!("resource \"terraform_data\" \"{label}\" {{}}\n");
    apply_initial(&project, &[data("old"), thing("child", &stuck)]);
    let user = thing("user", "refs = [terraform_data.new.id]");
    project.write("main.tf", &(data("new") + &user));
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["create user"]);
}

#[test]
fn create_before_destroy_keeps_an_object_that_its_create_has_overwritten() {
    let project = Project::new("").with_provider();
    project.install_provider("1.0.0", "REHEARSAL_IDENTITY_VERSION=1");
    let project = project.served();
    let file = thing("file-a", &format!("place = \"x\"\n{CREATE_FIRST}"));
    apply_initial(&project, &[file]);
    project.edit("\"x\"", "\"y\"");
    assert_applies(&project, &[], &["create file-a"]);
    // The leftover of a failed create is the old object too.
    let failing = fault(&project, "create").replace("fail_before", "fail_after");
    project.edit("\"y\"", &format!("\"z\"\n{failing}"));
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["create file-a"]);
    clear_fault(&project);
    assert_applies(&project, &[], &["create file-a"]);
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete file-a"]);
}

#[test]
fn renamed_object_is_deleted_first_with_its_removed_dependents() {
    let rest = |label: &str| {
        thing(label, "")
            + &format!(
                "resource \"terraform_data\" \"{label}\" {{ input = rehearsal_thing.{label}.id }}\n"
            )
            + &thing("user", &format!("refs = [terraform_data.{label}.output]"))
    };
    let child = thing("child", "refs = [rehearsal_thing.old.id]");
    let project = applied(&[rest("old"), child]);
    project.write("main.tf", &rest("new"));
    let changes = ["delete child", "delete old", "create new", "update user"];
    assert_applies(&project, &[], &changes);
}

#[test]
fn create_of_another_type_does_not_delete_an_object_that_is_in_use() {
    let project = applied(&[thing("a", ""), thing("b", "refs = [rehearsal_thing.a.id]")]);
    let other = "resource \"terraform_data\" \"other\" {}\n";
    let user = thing("b", "refs = [terraform_data.other.id]");
    project.write("main.tf", &(user + other));
    assert_applies(&project, &[], &["update b", "delete a"]);
}

#[test]
fn renamed_create_before_destroy_object_is_deleted_last() {
    let blocks = |label: &str| {
        thing(label, CREATE_FIRST) + &thing("user", &format!("refs = [rehearsal_thing.{label}.id]"))
    };
    let project = applied(&[blocks("old")]);
    project.write("main.tf", &blocks("new"));
    assert_applies(&project, &[], &["create new", "update user", "delete old"]);
}

#[test]
fn reverting_the_files_keeps_the_objects_that_wait_for_a_failed_deletion() {
    let project = applied(&[]);
    let dependent = format!(
        "place = rehearsal_thing.a.id\n{}",
        fault(&project, "delete")
    );
    apply_initial(
        &project,
        &[thing("a", "place = \"x\""), thing("b", &dependent)],
    );
    project.edit("\"x\"", "\"y\"");
    project.fails(&["apply", "--yes"]);
    project.edit("\"y\"", "\"x\"");
    assert_eq!(project.actions(&[]), [""; 0]);
    assert_applies(&project, &[], &[]);
}

#[test]
fn applying_again_continues_the_replacements_that_wait_for_a_failed_deletion() {
    let project = applied(&[]);
    let dependent = format!(
        "place = rehearsal_thing.a.id\n{}",
        fault(&project, "delete")
    );
    apply_initial(
        &project,
        &[thing("a", "place = \"x\""), thing("b", &dependent)],
    );
    project.edit("\"x\"", "\"y\"");
    project.fails(&["apply", "--yes"]);
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    clear_fault(&project);
    project.apply();
    let changes = ["delete b", "delete a", "create a", "create b"];
    assert_eq!(project.cloud.take_changes(), changes);
    project.assert_no_changes();
}

#[test]
fn restoring_a_block_ends_its_failed_deletion() {
    let project = applied(&[]);
    let body = fault(&project, "delete");
    apply_initial(&project, &[thing("a", &body), thing("kept", "")]);
    project.write("main.tf", &thing("kept", ""));
    project.fails(&["apply", "--yes"]);
    let protected = body + "\nlifecycle { prevent_destroy = true }";
    project.write("a.tf", &thing("a", &protected));
    assert_eq!(project.actions(&[]), [""; 0]);
    project.apply();
    clear_fault(&project);
    assert_applies(&project, &[], &[]);
    assert_eq!(project.cloud.names(), ["a", "kept"]);
}

#[test]
fn restored_block_gets_the_update_or_replacement_that_its_plan_shows() {
    for (flags, changes) in [
        (&[][..], &["update a"][..]),
        (&["-replace=rehearsal_thing.a"], &["delete a", "create a"]),
    ] {
        let project = applied(&[]);
        let block = thing("a", &format!("value = 1\n{}", fault(&project, "delete")));
        apply_initial(&project, &[block.clone(), thing("kept", "")]);
        project.write("main.tf", &thing("kept", ""));
        project.fails(&["apply", "--yes"]);
        project.cloud.set_value("a", 9);
        project.cloud.take_changes();
        project.write("a.tf", &block);
        if !flags.is_empty() {
            clear_fault(&project);
        }
        assert_applies(&project, flags, changes);
        assert_eq!(project.cloud.object("a")["value"], 1);
    }
}

#[test]
fn restoring_a_block_ends_a_deletion_that_failed_while_reads_failed_too() {
    let project = applied(&[]);
    let block = thing("a", &fault(&project, "delete"));
    apply_initial(&project, &[block.clone(), thing("kept", "")]);
    project.write("main.tf", &thing("kept", ""));
    project.write("../mode", "defer_read");
    project.fails(&["apply", "--yes", "-refresh=false"]);
    project.write("../mode", "");
    project.write("a.tf", &block);
    assert_eq!(project.actions(&[]), [""; 0]);
    project.apply();
    clear_fault(&project);
    assert_applies(&project, &[], &[]);
    assert_eq!(project.cloud.names(), ["a", "kept"]);
}

#[test]
fn plan_warns_that_a_deletion_with_an_unknown_outcome_continues() {
    let project = applied(&[
        thing("a", "fault = \"crash_before@delete\""),
        thing("kept", ""),
    ]);
    project.write("main.tf", &thing("kept", ""));
    let mut apply = spawn_apply(&project);
    eventually("the plan has the warning", TEST_TIMEOUT, || {
        let plan = project.anneal().run(&["plan"]);
        let text = plan.out + &plan.err;
        let has_warning = text.contains("the deletion of rehearsal_thing.a was interrupted");
        has_warning.then_some(()).ok_or(text)
    });
    apply.kill().unwrap();
    apply.wait().unwrap();
}

#[test]
fn targeted_plan_leaves_an_unfinished_deletion_alone() {
    let project = applied(&[]);
    let block = thing("a", &fault(&project, "delete"));
    apply_initial(&project, &[block.clone(), thing("c", "value = 1")]);
    project.write("main.tf", &thing("c", "value = 1"));
    project.fails(&["apply", "--yes"]);
    project.write("a.tf", &block);
    project.edit("value = 1", "value = 2");
    clear_fault(&project);
    project.ok(&["apply", "--yes", "-target=rehearsal_thing.c"]);
    assert_eq!(project.cloud.take_changes(), ["update c"]);
    assert_applies(&project, &[], &[]);
    assert_eq!(project.cloud.names(), ["a", "c"]);
}

#[test]
fn reverting_a_replacement_ends_its_failed_deletion() {
    let project = applied(&[]);
    let body = format!("place = \"x\"\n{}", fault(&project, "delete"));
    apply_initial(&project, &[thing("a", &body)]);
    project.edit("\"x\"", "\"y\"");
    project.fails(&["apply", "--yes"]);
    let state = project.ok(&["tofu", "state", "pull"]).out;
    assert!(state.contains("rehearsal_thing"), "{state}");
    assert!(
        !state.contains("deposed") && !state.contains("tainted"),
        "{state}"
    );
    project.edit("\"y\"", "\"x\"");
    assert_eq!(project.actions(&[]), [""; 0]);
    assert_applies(&project, &[], &[]);
}

#[test]
fn target_leaves_its_dependents_to_the_next_plan() {
    let project = applied(&[
        thing("a", "value = 1"),
        thing("b", "value = rehearsal_thing.a.value"),
        thing("c", "value = 5"),
    ]);
    project.edit("value = 1", "value = 2");
    project.edit("value = 5", "value = 6");
    for name in ["a", "c"] {
        project.ok(&["apply", "--yes", &format!("-target=rehearsal_thing.{name}")]);
        assert_eq!(project.cloud.take_changes(), [format!("update {name}")]);
    }
    assert_eq!(project.actions(&[]), ["rehearsal_thing.b: update"]);
    assert_applies(&project, &[], &["update b"]);
}

#[test]
fn drift_of_a_skipped_dependent_is_not_healed_with_unreviewed_inputs() {
    let project = applied(&[
        thing("a", "value = 1"),
        thing("b", "value = rehearsal_thing.a.value"),
    ]);
    project.ok(&["apply", "--yes", "--drift", "heal"]);
    project.edit("value = 1", "value = 2");
    let targeted = ["apply", "--yes", "-target=rehearsal_thing.a"];
    project.ok(&targeted);
    project.cloud.set_value("b", 9);
    let check = project.anneal().run(&["stack", "check", ROOT]);
    assert!(check.out.contains("rehearsal_thing.b"), "{check:#?}");
    // `stack check` must not trigger a repair of `b`. A second apply waits for running work, so an
    // unwanted repair would show up in the assertion below.
    project.ok(&targeted);
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    assert_applies(&project, &[], &["update b"]);
    assert_eq!(project.cloud.object("b")["value"], 2);
}

#[test]
fn failed_replacement_does_not_recreate_the_old_object() {
    let project = applied(&[thing("a", "place = \"x\"")]);
    let replacement = format!("place = \"y\"\n{}", fault(&project, "create"));
    project.write("main.tf", &thing("a", &replacement));
    project.fails(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
    clear_fault(&project);
    assert_applies(&project, &[], &["create a"]);
}

#[test]
fn create_first_object_stays_until_its_successor_passes_its_postcondition() {
    let project = Project::new(
        r#"
        resource "terraform_data" "db" {
          input            = "first"
          triggers_replace = uuid()
          lifecycle {
            create_before_destroy = true
            postcondition {
              condition     = self.output != upper("broken")
              error_message = "unhealthy"
            }
          }
        }
        "#,
    );
    let has_first = || {
        project
            .ok(&["tofu", "state", "pull"])
            .out
            .contains("\"first\"")
    };
    project.apply();
    project.edit("first", "BROKEN");
    project.fails(&["apply", "--yes", "--on-failure", "continue"]);
    assert!(has_first());
    project.edit("BROKEN", "third");
    project.apply();
    assert!(!has_first());
}
