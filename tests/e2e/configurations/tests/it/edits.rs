//! Tests `import`, `taint`, `untaint`, `state mv` and `state rm`. None of them may change an
//! object, neither at once nor in the background.

use anneal_test_configurations::{Project, ROOT};

use crate::lifecycle::{applied, assert_applies, thing};
use crate::order::{clear_fault, fault};

fn words(command: &str) -> Vec<&str> {
    ["tofu"].into_iter().chain(command.split(' ')).collect()
}

/// Runs an edit, asserts that no object has changed, and returns the output.
#[track_caller]
pub(crate) fn edit(project: &Project, command: &str) -> String {
    let out = project.ok(&words(command)).out;
    assert_eq!(project.cloud.take_changes(), [""; 0], "{command}");
    out
}

#[track_caller]
pub(crate) fn refused(project: &Project, command: &str, reason: &str) {
    let output = project.anneal().run(&words(command));
    let is_refused = output.code == 1 && output.err.contains(reason);
    assert!(is_refused, "{command}: {output:#?}");
}

fn using(name: &str, other: &str) -> String {
    thing(name, &format!("refs = [rehearsal_thing.{other}.id]"))
}

#[test]
fn removed_object_stays_and_is_not_recreated_by_drift_repair() {
    let outputs = "variable \"needed\" {}\noutput \"id\" { value = rehearsal_thing.b.id }\n\
                   output \"secret\" {\n value = rehearsal_thing.b.name\n sensitive = true\n}\n";
    let source = thing("a", "") + &using("b", "a") + &using("c", "b") + outputs;
    let project = Project::new(&source).with_provider().served();
    project.ok(&["apply", "--yes", "--drift=heal", "--var=needed=1"]);
    project.cloud.take_changes();
    let id = project.output("id");
    project.edit("name = \"a\"", "name = \"a\"\nvalue = 7");

    let listed = edit(&project, "state rm -dry-run rehearsal_thing.b other.x");
    assert_eq!(listed, "Would remove rehearsal_thing.b\n");
    refused(&project, "state rm other.x", "No matching objects");
    refused(&project, "state rm -state=x rehearsal_thing.b", "-state");
    let removed = edit(&project, "state rm rehearsal_thing.b");
    let expected = "Removed rehearsal_thing.b\nSuccessfully removed 1 resource instance(s).\n";
    assert_eq!(removed, expected);
    project.ok(&["stack", "check", ROOT]);
    assert_eq!(project.output("id"), id);
    assert!(!project.ok(&["output"]).out.contains("\"b\""));
    assert_eq!(project.cloud.take_changes(), [""; 0]);

    project.write("terraform.tfvars", "needed = 1");
    let actions = ["a: update", "b: create", "c: update"];
    let actions = actions.map(|action| format!("rehearsal_thing.{action}"));
    assert_eq!(project.actions(&[]), actions);
    // `c` depended on `a` only through `b`.
    project.write("main.tf", "");
    assert_applies(&project, &[], &["delete c", "delete a"]);
}

#[test]
fn instances_resources_and_modules_move_before_or_after_their_blocks() {
    let module = "module \"m\" { source = \"./m\" }\n";
    let output = "output \"id\" { value = rehearsal_thing.a.id }\n";
    let many = thing("many", "count = 2");
    let project = applied(&[thing("a", ""), using("b", "a"), many, output.into()]);
    let inner = "module \"inner\" { source = \"../inner\" }\n";
    let checked = "refs = [rehearsal_thing.y.id]\nlifecycle {\n postcondition {\n \
                   condition = self.id != \"\"\n error_message = \"no id\"\n}\n}";
    project.write(
        "m/main.tf",
        &(thing("y", "") + &thing("x", checked) + inner),
    );
    project.write("inner/main.tf", &thing("z", ""));
    project.write("module.tf", module);
    project.apply();
    project.cloud.take_changes();
    let id = project.output("id");

    for (addresses, reason) in [
        ("rehearsal_thing.a rehearsal_thing.b", "already has"),
        ("rehearsal_thing.many rehearsal_thing.b", "already has"),
        ("rehearsal_thing.a terraform_data.a", "types differ"),
        (
            "rehearsal_thing.many rehearsal_thing.n[0]",
            "whole resource",
        ),
        ("rehearsal_thing.none rehearsal_thing.n", "Invalid source"),
        ("module.m rehearsal_thing.n", "module"),
    ] {
        refused(&project, &format!("state mv {addresses}"), reason);
    }
    let listed = edit(&project, "state mv -dry-run module.m module.n");
    let expected = "Would move \"module.m\" to \"module.n\"\n\
                    Would move \"module.m.module.inner\" to \"module.n.module.inner\"\n";
    assert_eq!(listed, expected);
    project.assert_no_changes();

    project.write("module.tf", &module.replace("\"m\"", "\"n\""));
    edit(&project, "state mv module.m module.n");
    edit(
        &project,
        "state mv rehearsal_thing.many rehearsal_thing.more",
    );
    edit(
        &project,
        "state mv rehearsal_thing.a rehearsal_thing.more[2]",
    );
    edit(
        &project,
        "state mv rehearsal_thing.more[2] rehearsal_thing.new",
    );
    project.ok(&["stack", "check", ROOT]);
    assert_eq!(project.output("id"), id);
    let source = project.read("main.tf").replace("thing.a.", "thing.new.");
    let source = source.replace("\"a\" {", "\"new\" {");
    project.write("main.tf", &source.replace("\"many\" {", "\"more\" {"));
    project.assert_no_changes();
    assert_applies(&project, &[], &[]);

    let removed = edit(&project, "state rm module.n rehearsal_thing.more");
    assert!(removed.contains("removed 5 resource"), "{removed}");
    edit(
        &project,
        "state mv rehearsal_thing.new rehearsal_thing.last",
    );
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete b", "delete a"]);
}

#[test]
fn import_changes_nothing_until_the_next_apply() {
    let empty = "resource \"rehearsal_thing\" \"empty\" {\n provisioner \"local-exec\" {\n \
                 command = \"touch ../created\"\n}\n provisioner \"local-exec\" {\n when = destroy\n \
                 command = \"echo ${self.name} > ../destroyed\"\n}\n}\n";
    let source = thing("first", "") + &thing("a", "value = 2\nrefs = [rehearsal_thing.first.id]");
    let project = Project::new(&(source + empty)).with_provider();
    let (a, other) = (
        project.cloud.insert("a", 1),
        project.cloud.insert("other", 1),
    );
    let import = |address: &str, id: &str| format!("import rehearsal_thing.{address} {id}");

    let state = r#"{"version":4,"resources":[{"mode":"managed","type":"t","instances":[{}]}]}"#;
    project.write("terraform.tfstate", state);
    refused(&project, &import("a", &a), "duplicate");
    std::fs::remove_file(project.path("terraform.tfstate")).unwrap();
    refused(&project, &import("none", &a), "does not exist in the conf");
    refused(&project, &import("a[1]", &a), "does not exist in the conf");
    refused(&project, &import("a", "o9999"), "no such object");
    refused(&project, "state rm rehearsal_thing.a", "No state file");

    assert!(edit(&project, &import("a", &a)).contains("Import successful!"));
    refused(&project, &import("a", &other), "already managed");
    edit(&project, &import("empty", &other));
    project.anneal().run(&["stack", "check", ROOT]);
    project.edit("\"empty\" {", "\"empty\" {\n name = \"other\"");
    project.ok(&["destroy", "--yes", "-target=rehearsal_thing.empty"]);
    assert_eq!(project.cloud.take_changes(), ["delete other"]);
    assert_eq!(project.read("../destroyed"), "other\n");
    assert!(!project.path("../created").exists());

    let source = project.read("main.tf");
    let end = source
        .find("resource \"rehearsal_thing\" \"empty\"")
        .unwrap();
    project.write("main.tf", &source[..end]);
    assert_applies(&project, &[], &["create first", "update a"]);
    // The object can be imported again, and its dependents keep their values meanwhile.
    edit(&project, "state rm rehearsal_thing.first");
    let first = project.cloud.object("first");
    edit(&project, &import("first", first["id"].as_str().unwrap()));
    assert_applies(&project, &[], &[]);

    // One plan can hand an object to another address. Unless the plan forgets the old one, it
    // warns.
    let (source, heir) = (
        thing("first", ""),
        thing("a", "").replacen("\"a\"", "\"heir\"", 1),
    );
    let heir = format!("{heir}import {{\n to = rehearsal_thing.heir\n id = {a:?}\n}}\n");
    project.write("heir.tf", &heir);
    let warned = project.ok(&["plan"]).err;
    assert!(warned.contains("have the same id"), "{warned}");
    let removed = "removed {\n from = rehearsal_thing.a\n lifecycle { destroy = false }\n}\n";
    project.write("main.tf", &(source + removed));
    assert_applies(&project, &[], &["update a"]);
}

#[test]
fn taint_waits_for_the_next_plan_and_edits_leave_a_failed_apply_alone() {
    let project = applied(&[thing("a", "value = 1"), using("b", "a")]);
    project.ok(&["apply", "--yes", "--drift=heal"]);
    refused(&project, "taint rehearsal_thing.x", "No such resource");
    refused(&project, "untaint rehearsal_thing.a", "not tainted");
    edit(&project, "taint -allow-missing rehearsal_thing.x");
    let tainted = edit(&project, "taint rehearsal_thing.a");
    assert!(tainted.ends_with("rehearsal_thing.a has been marked as tainted.\n"));
    project.anneal().run(&["stack", "check", ROOT]);
    assert!(edit(&project, "state pull").contains("\"tainted\""));
    edit(&project, "untaint rehearsal_thing.a");
    assert_applies(&project, &[], &[]);
    edit(&project, "taint rehearsal_thing.b");
    assert_applies(&project, &[], &["delete b", "create b"]);

    // The apply leaves a tainted object, a create that waits for it, and a refused deletion.
    let arguments = fault(&project, "delete");
    project.write("old.tf", &thing("old", &arguments));
    project.apply();
    project.fails(&["destroy", "--yes", "-target=rehearsal_thing.old"]);
    let half = arguments.replace("fail_before@delete", "fail_after@create");
    project.write("old.tf", &(thing("half", &half) + &using("next", "half")));
    project.fails(&["apply", "--yes", "-target=rehearsal_thing.next"]);
    clear_fault(&project);
    assert_eq!(project.cloud.take_changes(), ["create old", "create half"]);
    edit(
        &project,
        "state mv rehearsal_thing.half rehearsal_thing.kept",
    );
    edit(
        &project,
        "state mv rehearsal_thing.kept rehearsal_thing.half",
    );
    let replaced = "rehearsal_thing.half: delete,create".to_owned();
    assert!(project.actions(&[]).contains(&replaced));
    edit(&project, "untaint rehearsal_thing.half");
    assert!(!edit(&project, "state pull").contains("\"tainted\""));
    edit(&project, "state rm rehearsal_thing.old");
    assert_applies(&project, &[], &["create next"]);

    project.ok(&["apply", "--yes", "--protect"]);
    refused(&project, "taint rehearsal_thing.a", "protect");
    refused(&project, "state rm rehearsal_thing.a", "protect");
}

#[test]
fn taint_survives_a_failed_replacement_until_it_is_cleared() {
    let create_first = "\nlifecycle { create_before_destroy = true }";
    for (operation, lifecycle, changes) in [
        ("delete", "", ["delete a", "create a"]),
        ("create", create_first, ["create a", "delete a"]),
    ] {
        let project = applied(&[thing("b", "")]);
        project.write(
            "a.tf",
            &thing("a", &(fault(&project, operation) + lifecycle)),
        );
        clear_fault(&project);
        assert_applies(&project, &[], &["create a"]);
        let fail_replacement = || {
            edit(&project, "taint rehearsal_thing.a");
            fault(&project, operation);
            project.fails(&["apply", "--yes"]);
            clear_fault(&project);
            assert!(edit(&project, "state pull").contains("\"tainted\""));
        };
        fail_replacement();
        edit(&project, "untaint rehearsal_thing.a");
        assert_applies(&project, &[], &[]);
        fail_replacement();
        project.ok(&["apply", "--yes", "-target=rehearsal_thing.b"]);
        assert_applies(&project, &[], &changes);
    }
}

#[test]
fn object_that_a_destroy_cannot_delete_can_be_removed_from_the_state() {
    let project = Project::new("").with_provider();
    let stuck = format!(
        "refs = [rehearsal_thing.a.id]\n{}",
        fault(&project, "delete")
    );
    project.write("main.tf", &(thing("a", "") + &thing("stuck", &stuck)));
    project.apply();
    project.fails(&["destroy", "--yes"]);
    project.cloud.take_changes();
    edit(&project, "state rm rehearsal_thing.stuck");
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn import_masks_the_arguments_that_the_configuration_makes_sensitive() {
    let source = r#"
        locals { names = { a = sensitive("swordfish") } }
        resource "rehearsal_thing" "a" {
          for_each = local.names
          name     = each.value
          value    = 1
        }
    "#;
    let project = Project::new(source).with_provider();
    let (address, id) = (
        r#"rehearsal_thing.a["a"]"#,
        project.cloud.insert("swordfish", 1),
    );
    let shown = edit(&project, &format!("import {address} {id}"))
        + &edit(&project, "show")
        + &project.ok(&["resource", "show", ROOT, address]).out;
    assert!(!shown.contains("swordfish"), "{shown}");
    assert_applies(&project, &[], &[]);
}
