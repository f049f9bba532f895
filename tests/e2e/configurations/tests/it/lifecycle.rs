//! Tests the lifecycle of objects that a Terraform configuration manages. Covers drift,
//! replacements, moves, related CLI commands, concurrency and crashes.

use std::process::{Child, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

/// Returns the HCL of a `rehearsal_thing` resource. `name` is both the block's label and its `name`
/// argument, and `body` holds any further arguments.
pub(crate) fn thing(name: &str, body: &str) -> String {
    format!("resource \"rehearsal_thing\" \"{name}\" {{\n  name = \"{name}\"\n{body}\n}}\n")
}

/// Creates a project from `blocks`, starts a member and applies the project. Clears the fake
/// cloud's change log, so that the test sees only later changes.
pub(crate) fn applied(blocks: &[String]) -> Project {
    let project = Project::new(&blocks.concat()).with_provider().served();
    project.apply();
    project.cloud.take_changes();
    project
}

#[track_caller]
pub(crate) fn assert_applies(project: &Project, args: &[&str], changes: &[&str]) {
    project.ok(&[&["apply", "--yes"], args].concat());
    assert_eq!(project.cloud.take_changes(), changes);
    project.assert_no_changes();
}

#[test]
fn drift_is_reported_and_then_repaired_by_apply() {
    let project = applied(&[thing("a", "value = 1")]);
    project.cloud.set_value("a", 9);
    let check = project.anneal().run(&["stack", "check", ROOT]);
    assert!(check.out.contains("rehearsal_thing.a"), "{check:#?}");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: update"]);
    assert_eq!(project.cloud.object("a")["value"], 9);
    assert_applies(&project, &[], &["update a"]);
    assert_eq!(project.cloud.object("a")["value"], 1);
}

#[test]
fn repair_that_replaces_an_object_with_dependents_waits_for_its_approval() {
    let blocks = [
        // The plans of the dependents must get a setting that the stack does not store.
        "variable \"endpoint\" { ephemeral = true }\n".to_owned(),
        "provider \"rehearsal\" { endpoint = var.endpoint }\n".to_owned(),
        thing("a", "place = \"x\""),
        thing("updated", "refs = [rehearsal_thing.a.id]"),
        thing("replaced", "place = rehearsal_thing.a.id"),
    ];
    let project = Project::new(&blocks.concat()).served();
    project.write("terraform.tfvars", "endpoint = \"@ENDPOINT@\"");
    project.ok(&["apply", "--yes", "--drift", "heal"]);
    project.cloud.take_changes();
    project.cloud.set_field("a", "place", "y".into());
    project.anneal().run(&["stack", "check", ROOT]);
    let mut changes = Vec::new();
    eventually("the repair is held", TEST_TIMEOUT, || {
        let explained = project.anneal().run(&["stack", "explain", ROOT]).out;
        assert!(
            !explained.contains("could not be determined"),
            "{explained}"
        );
        explained.contains("approve").then_some(()).ok_or(explained)
    });
    assert_eq!(project.cloud.take_changes(), [""; 0]);

    eventually("the approved repair ends", TEST_TIMEOUT, || {
        project.anneal().run(&["stack", "approve", ROOT, "--yes"]);
        changes.extend(project.cloud.take_changes());
        (changes.len() >= 5).then_some(()).ok_or(changes.join(", "))
    });
    assert_eq!(changes[..3], ["delete replaced", "delete a", "create a"]);
    assert_eq!(project.cloud.object("a")["place"], "x");
    project.apply();
    project.assert_no_changes();
}

#[test]
fn plan_after_a_failure_finds_that_a_dependency_has_vanished() {
    let project = applied(&[thing("parent", "")]);
    project.cloud.remove("parent");
    let fault = crate::order::fault(&project, "create");
    let body = format!("refs = [rehearsal_thing.parent.id]\n{fault}");
    project.write("child.tf", &thing("child", &body));
    assert_eq!(project.actions(&[]), ["rehearsal_thing.child: create"]);
    project.fails(&["apply", "--yes"]);
    crate::order::clear_fault(&project);
    assert_applies(&project, &[], &["create parent", "create child"]);
}

#[test]
fn moved_resources_get_their_planned_repairs_and_replacements() {
    let names = ["drifted", "forced", "tainted", "vanished"];
    let project = applied(&["drifted", "forced", "vanished"].map(|name| thing(name, "value = 1")));
    let fault = crate::order::fault(&project, "create").replace("fail_before", "fail_after");
    project.write("tainted.tf", &thing("tainted", &fault));
    project.fails(&["apply", "--yes"]);
    crate::order::clear_fault(&project);
    project.cloud.set_value("drifted", 9);
    project.cloud.remove("vanished");
    project.cloud.take_changes();

    let moved = names.map(|name| {
        let block = thing(name, "value = 1").replacen(name, &format!("new_{name}"), 1);
        format!("{block}moved {{\n from = rehearsal_thing.{name}\n to = rehearsal_thing.new_{name}\n}}\n")
    });
    project.write("tainted.tf", "");
    project.write("main.tf", &moved.concat());
    project.ok(&[
        "apply",
        "--yes",
        "--refresh",
        "-replace=rehearsal_thing.new_forced",
    ]);
    let mut changes = project.cloud.take_changes();
    changes.sort();
    let expected = [
        "create forced",
        "create tainted",
        "create vanished",
        "delete forced",
        "delete tainted",
        "update drifted",
    ];
    assert_eq!(changes, expected);
    project.assert_no_changes();
}

#[test]
fn apply_recreates_many_vanished_objects() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let project = applied(&names.map(|name| thing(name, "")));
    names.iter().for_each(|name| project.cloud.remove(name));
    project.ok(&["apply", "--yes", "--refresh"]);
    assert_eq!(project.cloud.names(), names);
    project.assert_no_changes();
}

#[test]
fn ignored_drift_is_not_repaired_but_reaches_dependents() {
    let project = applied(&[
        thing("a", "value = 1\nlifecycle { ignore_changes = [value] }"),
        thing("b", "value = rehearsal_thing.a.value"),
    ]);
    project.edit("value = 1", "value = 2");
    assert_applies(&project, &[], &[]);
    project.cloud.set_value("a", 9);
    assert_applies(&project, &["--refresh"], &["update b"]);
    assert_eq!(project.cloud.object("b")["value"], 9);
}

#[test]
fn prevent_destroy_holds_only_while_the_block_exists() {
    let kept = thing("kept", "");
    let project = applied(&[
        kept.clone(),
        thing("a", "place = \"x\"\nlifecycle { prevent_destroy = true }"),
    ]);
    assert!(
        project
            .fails(&["destroy", "--yes"])
            .contains("prevent_destroy")
    );
    project.edit("\"x\"", "\"y\"");
    assert!(
        project
            .fails(&["apply", "--yes"])
            .contains("prevent_destroy")
    );
    project.write("main.tf", &kept);
    assert_applies(&project, &[], &["delete a"]);
}

#[test]
fn destroy_follows_a_prevent_destroy_that_was_lifted_but_not_applied() {
    let project = applied(&[thing("a", "lifecycle { prevent_destroy = true }")]);
    project.edit("true", "false");
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn replacement_deletes_replaced_dependents_first() {
    let project = applied(&[
        thing("a", "place = \"x\""),
        thing("b", "place = rehearsal_thing.a.id"),
    ]);
    project.edit("\"x\"", "\"y\"");
    assert_applies(
        &project,
        &[],
        &["delete b", "delete a", "create a", "create b"],
    );
}

#[test]
fn replacement_waits_for_a_chain_of_removed_dependents() {
    let project = applied(&[
        thing("a", "place = \"x\""),
        thing("b", "refs = [rehearsal_thing.a.id]"),
        thing("c", "refs = [rehearsal_thing.b.id]"),
    ]);
    project.write("main.tf", &thing("a", "place = \"y\""));
    assert_applies(
        &project,
        &[],
        &["delete c", "delete b", "delete a", "create a"],
    );
}

#[test]
fn create_before_destroy_deletes_after_dependents_are_updated() {
    let project = applied(&[
        thing(
            "a",
            "place = \"x\"\nlifecycle { create_before_destroy = true }",
        ),
        thing("b", "refs = [rehearsal_thing.a.id]"),
    ]);
    project.edit("\"x\"", "\"y\"");
    assert_applies(&project, &[], &["create a", "update b", "delete a"]);
}

#[test]
fn replace_flag_also_replaces_triggered_dependents() {
    let project = applied(&[
        thing("a", "value = 1"),
        thing(
            "b",
            "lifecycle { replace_triggered_by = [rehearsal_thing.a] }",
        ),
    ]);
    let changes = ["delete b", "delete a", "create a", "create b"];
    assert_applies(&project, &["-replace=rehearsal_thing.a"], &changes);
    project.edit("value = 1", "value = 2");
    assert_applies(&project, &[], &["delete b", "update a", "create b"]);
}

#[test]
fn reverting_a_failed_change_cancels_its_pending_replacement() {
    let database = thing("database", "place = \"x\"");
    let project = applied(std::slice::from_ref(&database));
    // The network has another type. A create of the same type would wait for the deletion.
    let network = "resource \"terraform_data\" \"network\" {\n\
                   provisioner \"local-exec\" { command = \"false\" }\n}\n";
    let moved = thing("database", "place = terraform_data.network.id");
    project.write("main.tf", &(moved + network));
    project.fails(&["apply", "--yes"]);
    project.write("main.tf", &database);
    assert_applies(&project, &[], &[]);
}

#[test]
fn marked_object_is_replaced_only_by_a_plan_that_shows_it() {
    let project = applied(&[thing("a", ""), thing("b", "value = 1")]);
    project.ok(&["resource", "mark", ROOT, "rehearsal_thing.a"]);
    project.edit("value = 1", "value = 2");
    project.ok(&["apply", "--yes", "-target=rehearsal_thing.b"]);
    assert_eq!(project.cloud.take_changes(), ["update b"]);
    assert_applies(&project, &[], &["delete a", "create a"]);
}

#[test]
fn moved_block_keeps_the_object() {
    let project = applied(&[thing("a", "")]);
    let id = project.cloud.object("a")["id"].clone();
    project.write("child/main.tf", &thing("a", ""));
    let source = "module \"child\" { source = \"./child\" }\n\
                  moved {\n from = rehearsal_thing.a\n to = module.child.rehearsal_thing.a\n}\n";
    project.write("main.tf", source);
    assert_applies(&project, &[], &[]);
    assert_eq!(project.cloud.object("a")["id"], id);
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn move_to_another_type_is_not_counted_as_an_import() {
    let project = applied(&[thing("a", "").replace("rehearsal_thing", "rehearsal_old")]);
    let moved = "moved {\n from = rehearsal_old.a\n to = rehearsal_thing.a\n}\n";
    project.write("main.tf", &(thing("a", "") + moved));
    let output = project.ok(&["tofu", "apply", "-auto-approve"]).out;
    assert!(output.contains("Resources: 0 added"), "{output}");
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn targeted_destroy_deletes_an_object_whose_address_changes() {
    let moved = "moved {\n from = rehearsal_thing.old\n to = rehearsal_thing.a\n}\n";
    for (label, source) in [
        ("a", thing("a", "count = 1")),
        ("old", thing("a", "") + moved),
    ] {
        let project = applied(&[thing(label, ""), thing("kept", "")]);
        project.write("main.tf", &(source + &thing("kept", "")));
        project.ok(&["destroy", "--yes", "-target=rehearsal_thing.a"]);
        assert_eq!(project.cloud.names(), ["kept"]);
    }
}

#[test]
fn saved_first_plan_is_stale_after_its_stack_was_abandoned() {
    let project = Project::new(&thing("a", "")).with_provider();
    for _ in 0..2 {
        project.ok(&["plan", "-out=../saved"]);
        project.ok(&["apply", "--yes", "../saved"]);
        project.ok(&["stack", "abandon", ROOT, "--wait"]);
        let error = project.fails(&["apply", "--yes", "../saved"]);
        assert!(error.contains("deleted or abandoned"), "{error}");
        assert_eq!(project.cloud.take_changes(), ["create a"]);
    }
}

#[test]
fn removed_block_never_deletes_the_object() {
    let removed = |name: &str| {
        format!(
            "removed {{\n from = rehearsal_thing.{name}\n lifecycle {{ destroy = false }}\n}}\n"
        )
    };
    let project = applied(&[thing("a", ""), thing("b", ""), thing("c", "")]);
    project.write(
        "main.tf",
        &[removed("a"), thing("b", ""), thing("c", "")].concat(),
    );
    assert_applies(&project, &[], &[]);
    project.destroy();
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn stack_refuses_the_operations_that_its_language_lacks() {
    let project = applied(&[thing("a", "value = 1")]);
    project.write("main.tf", &(thing("a", "value = 2") + &thing("b", "")));
    project.apply();
    project.cloud.take_changes();
    let template = "heat_template_version: 2021-04-16\nresources:\n  n: {type: OS::Heat::None}\n";
    project.write("../hot.yaml", template);
    project.ok(&["up", "hot", "-f", "../hot.yaml"]);

    let (edit, check_out) = ("edit the configuration", "check out its files");
    for (command, verb, advice) in [
        ("up ROOT -f ../hot.yaml", "apply a template", edit),
        ("stack suspend ROOT", "suspend", edit),
        ("stack rollback ROOT --to 1", "roll back", check_out),
        ("stack cancel ROOT --rollback", "roll back", check_out),
        ("review rollback ROOT --to 1", "roll back", check_out),
        ("stack snapshot take ROOT", "take or restore", check_out),
        ("stack export ROOT", "export", "--tfstate"),
        ("apply . --yes --stack hot", "apply a Terraform", "--stack"),
    ] {
        let command = command.replace("ROOT", ROOT);
        let error = project.fails(&Vec::from_iter(command.split(' ')));
        let is_explained = error.contains(&format!("cannot {verb} ")) && error.contains(advice);
        assert!(is_explained, "{command}: {error}");
    }
    let error = project.fails(&["apply", "--yes", "--on-failure", "rollback"]);
    assert!(error.contains("Terraform configuration"), "{error}");
    project.assert_no_changes();
    assert!(project.cloud.take_changes().is_empty());

    project.ok(&["stack", "delete", "hot", "--wait"]);
    project.ok(&["stack", "delete", ROOT, "--wait"]);
    assert!(project.cloud.names().is_empty());
}

#[test]
fn stack_delete_honours_prevent_destroy() {
    let project = applied(&[thing("a", "lifecycle { prevent_destroy = true }")]);
    let error = project.fails(&["stack", "delete", ROOT, "--wait"]);
    assert!(error.contains("has `prevent_destroy`"), "{error}");
    assert_eq!(project.cloud.names(), ["a"]);
    project.edit("prevent_destroy = true", "");
    project.destroy();
    assert!(project.cloud.names().is_empty());
}

#[test]
fn local_apply_does_not_continue_the_work_of_another_stack() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
  provisioner "local-exec" { command = "test -e go" }
}"#,
    );
    project.fails(&["apply", "--yes"]);
    project.write("go", "");
    project.ok(&["apply", ".", "--yes", "--stack", "other"]);
    // The provisioner would succeed now, so a resumed stack would have no pending change.
    project.fails(&["stack", "check", ROOT, "--wait"]);
}

/// Starts an apply of `a` and its dependent `b`, and returns once the provider has created `a`. The
/// provider withholds its response until the file `../hang` is removed.
pub(crate) fn start_hanging_apply() -> (Project, Child) {
    let project = Project::new("").with_provider().served();
    project.write("../hang", "");
    let fault = format!(
        "fault = \"hang@create\"\nwhile_file = {:?}",
        project.path("../hang")
    );
    project.write(
        "main.tf",
        &(thing("a", &fault) + &thing("b", "refs = [rehearsal_thing.a.id]")),
    );
    let apply = spawn_apply(&project);
    eventually("a is created", TEST_TIMEOUT, || {
        match project.cloud.names() {
            names if names == ["a"] => Ok(()),
            names => Err(format!("{names:?}")),
        }
    });
    (project, apply)
}

pub(crate) fn spawn_apply(project: &Project) -> Child {
    let mut command = project.anneal().command(&["apply", "--yes"]);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

pub(crate) fn release(project: &Project) {
    std::fs::remove_file(project.path("../hang")).unwrap();
}

#[test]
fn second_apply_is_accepted_while_the_first_is_running() {
    let (project, mut first) = start_hanging_apply();
    project.write("more.tf", &thing("c", ""));
    let mut second = spawn_apply(&project);
    eventually("c is created", TEST_TIMEOUT, || {
        match project.cloud.names() {
            names if names == ["a", "c"] => Ok(()),
            names => Err(format!("{names:?}")),
        }
    });
    release(&project);
    assert!(second.wait().unwrap().success());
    first.wait().unwrap();
    assert_eq!(
        project.cloud.take_changes(),
        ["create a", "create c", "create b"]
    );
    project.assert_no_changes();
}

#[test]
fn killing_the_cli_and_the_member_loses_and_duplicates_nothing() {
    let (mut project, mut apply) = start_hanging_apply();
    apply.kill().unwrap();
    apply.wait().unwrap();
    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    release(&project);
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = project.anneal().json(&["stack", "show", ROOT])?;
        (stack["status"] == "converged")
            .then_some(())
            .ok_or_else(|| stack.to_string())
    });
    assert_applies(&project, &[], &["create a", "create b"]);
}

#[test]
fn removing_one_of_two_resources_with_the_same_object_keeps_the_object() {
    let old = thing("file-a", "");
    let project = applied(std::slice::from_ref(&old));
    project.write("main.tf", &old.replacen("file-a", "new", 1));
    project.ok(&["apply", "--yes", "-target=rehearsal_thing.new"]);
    project.cloud.take_changes();
    let plan = project.ok(&["plan", "-destroy", "-target=rehearsal_thing.new"]);
    let shown = plan.out + &plan.err;
    assert!(shown.contains("also removes it from"), "{shown}");
    let replacing = project.actions(&["-replace=rehearsal_thing.new"]);
    assert_eq!(replacing[0], "rehearsal_thing.file-a: forget");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.file-a: forget"]);
    assert_applies(&project, &[], &[]);
}
