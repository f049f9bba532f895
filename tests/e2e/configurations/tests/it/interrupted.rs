//! Tests the command that follows an interrupted call. With local state, and in a paused stack,
//! only that command has the call probed.

use std::fs;
use std::process::{Command, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::wait_for_path;

use crate::calls::wait_until;
use crate::edits::edit;
use crate::lifecycle::{assert_applies, spawn_apply, thing};
use crate::order::{clear_fault, fault};

/// Returns a project whose apply was killed during the provisioner of an object without an
/// identity.
fn killed_in_provisioner() -> Project {
    let project = Project::new("").with_provider();
    project.install_provider("1.0.0", "REHEARSAL_IDENTITY=none");
    let [started, gate] = ["../started", "../gate"].map(|name| project.path(name));
    let command = format!(
        "touch '{}'; while [ -e '{}' ]; do sleep 0.1; done",
        started.display(),
        gate.display()
    );
    let provisioner = format!("provisioner \"local-exec\" {{ command = {command:?} }}");
    project.write("main.tf", &thing("a", &provisioner));
    project.write("../gate", "");
    let mut apply = spawn_apply(&project);
    wait_for_path(&started);
    apply.kill().unwrap();
    apply.wait().unwrap();
    fs::remove_file(gate).unwrap();
    // Only the log may know the object.
    forget_responses(&project);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    project
}

fn forget_responses(project: &Project) {
    for entry in fs::read_dir(project.path("../host/terraform/calls")).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
}

#[test]
fn first_apply_after_a_kill_in_a_provisioner_replaces_the_object() {
    assert_applies(&killed_in_provisioner(), &[], &["delete a", "create a"]);
}

#[test]
fn destroy_after_a_kill_in_a_provisioner_deletes_the_object() {
    let project = killed_in_provisioner();
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn untaint_after_a_kill_in_a_provisioner_keeps_the_object() {
    let project = killed_in_provisioner();
    edit(&project, "untaint rehearsal_thing.a");
    assert_applies(&project, &[], &[]);
}

/// Returns a project whose apply was killed while the update of `a` kept crashing its plugin after
/// the effect. The update of the dependent `b` has not started.
fn killed_in_update() -> Project {
    let project = Project::new("").with_provider();
    let crash = fault(&project, "update").replace("fail_before", "crash_after");
    let dependent = thing("b", "value = 1\nrefs = [rehearsal_thing.a.id]");
    let source = thing("a", &format!("value = 1\n{crash}")) + &dependent;
    project.write("main.tf", &source);
    project.apply();

    project.write("main.tf", &source.replace("value = 1", "value = 2"));
    let mut apply = spawn_apply(&project);
    wait_until("a shows its value", || {
        project.cloud.object("a")["value"] == 2
    });
    apply.kill().unwrap();
    apply.wait().unwrap();
    clear_fault(&project);
    project.cloud.take_changes();
    project
}

#[test]
fn new_plan_repeats_an_interrupted_update_whose_values_are_visible() {
    let project = killed_in_update();
    let actions = ["rehearsal_thing.a: update", "rehearsal_thing.b: update"];
    assert_eq!(project.actions(&["-refresh=true"]), actions);
    assert_applies(&project, &["-refresh=true"], &["update a", "update b"]);
}

#[test]
fn partial_plans_do_not_end_an_interrupted_update() {
    let project = killed_in_update();
    project.write("c.tf", &thing("c", ""));
    project.ok(&["apply", "--yes", "-target=rehearsal_thing.c"]);
    project.ok(&["apply", "--yes", "-refresh-only"]);
    assert_eq!(project.cloud.take_changes(), ["create c"]);
    assert_applies(&project, &[], &["update a", "update b"]);
}

/// Declares `a` with the further arguments `rest`, and kills the apply while the create of `a`
/// hangs after its effect. `before_kill` runs meanwhile. Returns the id of the plugin's process.
fn kill_in_create(
    project: &Project,
    rest: &str,
    flags: &[&str],
    before_kill: fn(&Project),
) -> String {
    let hang = fault(project, "create").replace("fail_before", "hang");
    project.write("main.tf", &thing("a", &format!("{hang}\n{rest}")));
    let mut apply = project
        .anneal()
        .command(&[&["apply", "--yes"], flags].concat());
    let mut apply = apply.stdout(Stdio::null()).spawn().unwrap();
    wait_until("a is created", || project.cloud.names() == ["a"]);
    before_kill(project);
    apply.kill().unwrap();
    apply.wait().unwrap();
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    let calls = project.read("../calls");
    let call = calls.lines().rfind(|it| it.contains("ApplyResourceChange"));
    call.unwrap().split_once(' ').unwrap().0.to_owned()
}

/// Waits until no record says that its call is still running.
fn wait_for_response(project: &Project) {
    wait_until("the call has ended", || {
        let mut records = fs::read_dir(project.path("../host/terraform/calls")).unwrap();
        records.all(|it| fs::read(it.unwrap().path()).is_ok_and(|it| !it.starts_with(b"k")))
    });
}

/// Returns a project whose apply and plugin were killed after the create of `a` had its effect.
fn lost_create(flags: &[&str], before_kill: fn(&Project)) -> Project {
    let project = Project::new("").with_provider();
    let plugin = kill_in_create(&project, "", flags, before_kill);
    let kill = ["-c", "kill -KILL $0", &plugin];
    assert!(Command::new("sh").args(kill).status().unwrap().success());
    wait_for_response(&project);
    clear_fault(&project);
    project
}

fn id_of_a(project: &Project) -> String {
    project.cloud.object("a")["id"].as_str().unwrap().to_owned()
}

#[test]
fn first_apply_replaces_an_object_whose_provisioner_never_started() {
    let project = Project::new("").with_provider();
    let provisioner = "provisioner \"local-exec\" { command = \"true\" }";
    kill_in_create(&project, provisioner, &[], |_| {});
    clear_fault(&project);
    wait_for_response(&project);
    assert_applies(&project, &[], &["delete a", "create a"]);
}

/// Writes an `import` block for the object of `a`, and returns the object's id.
fn write_import_block(project: &Project) -> String {
    let id = id_of_a(project);
    project.write(
        "import.tf",
        &format!("import {{\nto = rehearsal_thing.a\nid = {id:?}\n}}"),
    );
    id
}

#[test]
fn import_block_clears_the_taint_of_a_lost_create_but_not_a_requested_one() {
    let found = lost_create(&["--replace-lost-creates"], |_| {});
    for project in [found, killed_in_provisioner()] {
        let id = write_import_block(&project);
        project.apply();
        let changes = project.cloud.take_changes();
        assert!(changes.iter().all(|it| it == "update a"), "{changes:?}");
        assert_eq!(id_of_a(&project), id);
        project.ok(&["plan", "--detailed-exitcode"]);
        edit(&project, "taint rehearsal_thing.a");
        assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete,create"]);
    }
}

#[test]
fn import_block_settles_a_lost_create_at_once() {
    let project = lost_create(&[], |_| {});
    let id = write_import_block(&project);
    project.apply();
    assert!(
        !project
            .cloud
            .take_changes()
            .contains(&"create a".to_owned())
    );
    assert_eq!(id_of_a(&project), id);
}

#[test]
fn first_resolve_lists_a_lost_create() {
    let project = lost_create(&[], |_| {});
    let listed = project.ok(&["stack", "resolve", ROOT]).out;
    assert!(listed.contains("--tainted"), "{listed}");
    assert!(project.cloud.take_changes().is_empty());
}

#[test]
fn plan_shows_the_replacement_of_a_lost_create_and_changes_nothing() {
    let cancel = |project: &Project| drop(project.ok(&["stack", "cancel", ROOT]));
    for before_kill in [(|_| {}) as fn(&Project), cancel] {
        let project = lost_create(&["--replace-lost-creates"], before_kill);
        assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete,create"]);
        assert!(project.cloud.take_changes().is_empty());
        assert_applies(&project, &[], &["delete a", "create a"]);
    }
}

#[test]
fn resolve_neither_waits_for_nor_denies_a_call_that_still_runs() {
    let project = Project::new("").with_provider();
    kill_in_create(&project, "", &[], |_| {});
    let listed = project.ok(&["stack", "resolve", ROOT]).out;
    clear_fault(&project);
    assert!(listed.contains("has not been checked yet"), "{listed}");
}
