//! Tests how a new plan treats the pending, failed and running actions of an earlier apply.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::calls::wait_until;
use crate::lifecycle::{applied, assert_applies, release, spawn_apply, start_hanging_apply, thing};
use crate::order::{clear_fault, fault};

/// Creates a project with local state, so that nothing runs between commands. Applies `initial`,
/// and then fails to apply `failing`. Both get the arguments that make `operation` fail.
fn after_failed_apply(
    operation: &str,
    initial: impl Fn(&str) -> String,
    failing: impl Fn(&str) -> String,
) -> Project {
    let project = Project::new("").with_provider();
    let arguments = fault(&project, operation);
    clear_fault(&project);
    project.write("main.tf", &initial(&arguments));
    project.apply();
    fault(&project, operation);
    project.write("main.tf", &failing(&arguments));
    project.fails(&["apply", "--yes"]);
    clear_fault(&project);
    project.cloud.take_changes();
    project
}

#[track_caller]
fn assert_target_applies_alone(project: &Project) {
    project.write("target.tf", &thing("target", ""));
    project.ok(&["apply", "--yes", "-target=rehearsal_thing.target"]);
    assert_eq!(project.cloud.take_changes(), ["create target"]);
}

#[test]
fn target_leaves_a_failed_create_and_its_dependents_to_the_next_plan() {
    let project = after_failed_apply(
        "create",
        |_| thing("b", ""),
        |fault| {
            let output = "output \"id\" { value = rehearsal_thing.a.id }\n";
            thing("a", fault) + &thing("b", "refs = [rehearsal_thing.a.id]") + output
        },
    );
    assert_target_applies_alone(&project);
    assert_applies(&project, &[], &["create a", "update b"]);
}

#[test]
fn target_leaves_a_failed_update_and_a_waiting_replacement_to_the_next_plan() {
    let blocks = |fault: &str, value: u8| {
        let user =
            format!("resource \"terraform_data\" \"b\" {{\n triggers_replace = {value}\n}}\n");
        let first = thing("a", &format!("value = {value}\n{fault}"));
        let last = user.replace("{\n", "{\n input = rehearsal_thing.a.id\n");
        first + if value == 1 { &user } else { &last }
    };
    let project = after_failed_apply("update", |it| blocks(it, 1), |it| blocks(it, 2));
    assert_target_applies_alone(&project);
    let actions = [
        "rehearsal_thing.a: update",
        "terraform_data.b: delete,create",
    ];
    assert_eq!(project.actions(&[]), actions);
    assert_applies(&project, &[], &["update a"]);
}

#[test]
fn target_leaves_a_failed_create_before_destroy_replacement_to_the_next_plan() {
    let blocks = |fault: &str, place: &str| {
        let lifecycle = "lifecycle { create_before_destroy = true }";
        thing("a", &format!("place = \"{place}\"\n{fault}\n{lifecycle}"))
    };
    let project = after_failed_apply("create", |it| blocks(it, "x"), |it| blocks(it, "y"));
    assert_target_applies_alone(&project);
    assert_applies(&project, &[], &["create a", "delete a"]);
}

#[test]
fn target_leaves_a_half_finished_replacement_and_its_dependents_to_the_next_plan() {
    let blocks = |fault: &str, place: &str| {
        thing("a", &format!("place = \"{place}\"\n{fault}"))
            + &thing("b", "refs = [rehearsal_thing.a.id]")
    };
    let project = after_failed_apply("create", |it| blocks(it, "x"), |it| blocks(it, "y"));
    assert_target_applies_alone(&project);
    assert_applies(&project, &[], &["create a", "update b"]);
}

#[test]
fn target_leaves_the_old_object_of_a_replacement_to_the_next_plan() {
    let lifecycle = "lifecycle { create_before_destroy = true }";
    for (settings, rest) in [
        (lifecycle, &["delete a"][..]),
        ("", &["delete a", "create a"]),
    ] {
        let blocks = |fault: &str, place: &str| {
            thing("a", &format!("place = \"{place}\"\n{fault}\n{settings}"))
        };
        let project = after_failed_apply("delete", |it| blocks(it, "x"), |it| blocks(it, "y"));
        assert_target_applies_alone(&project);
        assert_eq!(
            project.anneal().run(&["plan", "--detailed-exitcode"]).code,
            2
        );
        assert_applies(&project, &[], rest);
    }
}

#[test]
fn target_leaves_a_failed_deletion_to_the_next_plan_or_to_destroy() {
    let initial = |fault: &str| {
        thing("base", "") + &thing("a", &format!("refs = [rehearsal_thing.base.id]\n{fault}"))
    };
    let project = after_failed_apply("delete", initial, |_| thing("base", ""));
    assert_target_applies_alone(&project);
    let base = [
        "-target=rehearsal_thing.base",
        "-replace=rehearsal_thing.base",
    ];
    let error = project.fails(&[&["apply", "--yes"], &base[..]].concat());
    assert!(error.contains("omits rehearsal_thing.a"), "{error}");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete"]);
    project.ok(&["stack", "delete", ROOT, "--wait"]);
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn target_stops_a_deletion_that_is_queued_behind_a_running_one() {
    let project = applied(&[]);
    let hang = project.path("../hang");
    let web = format!(
        "refs = [rehearsal_thing.database.id]\nfault = \"hang@delete\"\nwhile_file = {hang:?}"
    );
    project.write("main.tf", &(thing("database", "") + &thing("web", &web)));
    project.apply();
    project.write("../hang", "");
    project.write("main.tf", "");
    let mut first = spawn_apply(&project);
    let wait_for = |expected: &[&str]| {
        eventually("the objects change", TEST_TIMEOUT, || {
            let names = project.cloud.names();
            (names == expected)
                .then_some(())
                .ok_or(format!("{names:?}"))
        });
    };
    wait_for(&["database"]);
    project.write("main.tf", &thing("target", ""));
    let mut second =
        project
            .anneal()
            .command(&["apply", "--yes", "-target=rehearsal_thing.target"]);
    let mut second = second.stdout(Stdio::null()).spawn().unwrap();
    wait_for(&["database", "target"]);
    release(&project);
    assert!(second.wait().unwrap().success());
    first.wait().unwrap();
    assert_eq!(project.cloud.names(), ["database", "target"]);
}

/// Starts a command, and returns once the command reports that it waits for a running action.
fn spawn_waiting(project: &Project, args: &[&str]) -> Child {
    let mut command = project.anneal().command(args);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.stdin(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("waits for an earlier apply")));
    child
}

#[test]
fn apply_waits_for_a_running_create_with_other_values() {
    let (project, mut first) = start_hanging_apply();
    project.edit("name = \"a\"", "name = \"a\"\nplace = \"y\"");
    let second = spawn_waiting(&project, &["apply", "--yes"]);
    release(&project);
    let output = second.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    first.wait().unwrap();
    assert_eq!(project.cloud.names(), ["a", "b"]);
    assert_eq!(project.cloud.object("a")["place"], "y");
    project.assert_no_changes();
}

#[test]
fn plan_uses_the_object_of_a_create_that_outlived_the_command() {
    let project = Project::new("").with_provider();
    project.write("../hang", "");
    let hang = project.path("../hang");
    let body = format!("place = \"x\"\nfault = \"hang@create\"\nwhile_file = {hang:?}");
    project.write("main.tf", &thing("a", &body));
    let mut apply = spawn_apply(&project);
    eventually("a is created", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
    apply.kill().unwrap();
    apply.wait().unwrap();
    release(&project);
    project.edit("\"x\"", "\"y\"");
    eventually("the plan replaces a", TEST_TIMEOUT, || {
        let actions = project.actions(&[]);
        let is_replaced = actions == ["rehearsal_thing.a: delete,create"];
        is_replaced.then_some(()).ok_or(format!("{actions:?}"))
    });
    assert_applies(&project, &[], &["create a", "delete a", "create a"]);
}

#[test]
fn update_is_held_if_a_planned_create_finds_the_object_of_an_earlier_create() {
    let project = Project::new("").with_provider();
    project.write("../hang", "");
    let hang = project.path("../hang");
    let body = format!("value = 1\nfault = \"hang@create\"\nwhile_file = {hang:?}");
    project.write("main.tf", &thing("a", &body));
    let mut apply = spawn_apply(&project);
    wait_until("a is created", || project.cloud.names() == ["a"]);
    apply.kill().unwrap();
    apply.wait().unwrap();
    project.edit("value = 1", "value = 2");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: create"]);
    let mut apply = project.anneal().command(&["apply", "--yes"]);
    let mut apply = apply.stdout(Stdio::piped()).spawn().unwrap();
    let events = || project.ok(&["stack", "events", ROOT]).out;
    let mut lines = BufReader::new(apply.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("revision 2")));
    release(&project);
    assert_eq!(
        apply.wait_with_output().unwrap().status.code(),
        Some(3),
        "{}",
        events()
    );
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: update"]);
    assert_applies(&project, &[], &["update a"]);
}

#[test]
fn pending_replacement_is_not_drift_and_its_cancellation_is_not_an_update() {
    let database = thing("database", "place = \"x\"");
    let project = applied(std::slice::from_ref(&database));
    let network = "resource \"terraform_data\" \"network\" {\n\
                   provisioner \"local-exec\" { command = \"false\" }\n}\n";
    let moved = thing("database", "place = terraform_data.network.id");
    project.write("main.tf", &(moved + network));
    project.fails(&["apply", "--yes"]);
    let json = |args: &[&str]| -> serde_json::Value {
        serde_json::from_str(&project.ok(&[args, &["-o", "json"]].concat()).out).unwrap()
    };
    let resource = json(&["resource", "show", ROOT, "rehearsal_thing.database"]);
    assert_ne!(resource["drifted"], true);
    assert_eq!(json(&["stack", "show", ROOT])["drifted"], 0);

    project.write("main.tf", &database);
    project.take_calls();
    assert_applies(&project, &[], &[]);
    assert!(!project.take_calls().contains_key("ApplyResourceChange"));
    let events = project.ok(&["stack", "events", ROOT]).out;
    assert!(!events.contains("updated"), "{events}");
}

#[test]
fn plan_does_not_replace_the_untouched_objects_of_a_paused_destroy() {
    let project = applied(&[]);
    let hang = project.path("../hang");
    let web = format!(
        "refs = [rehearsal_thing.database.id]\nfault = \"hang@delete\"\nwhile_file = {hang:?}"
    );
    project.write("main.tf", &(thing("database", "") + &thing("web", &web)));
    project.apply();
    project.write("../hang", "");
    let mut destroy = project.anneal().command(&["destroy", "--yes"]);
    let mut destroy = destroy.stdout(Stdio::null()).spawn().unwrap();
    eventually("web is deleted", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == ["database"])
            .then_some(())
            .ok_or(format!("{names:?}"))
    });
    project.ok(&["stack", "pause", ROOT]);
    let plan = spawn_waiting(&project, &["plan"]);
    release(&project);
    let text = String::from_utf8(plan.wait_with_output().unwrap().stdout).unwrap();
    assert!(
        text.contains("1 to add, 0 to change, 0 to destroy"),
        "{text}"
    );
    destroy.kill().unwrap();
    destroy.wait().unwrap();
}
