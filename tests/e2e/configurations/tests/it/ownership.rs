//! Tests imports of objects whose ids another stack or another account already has.

use anneal_test_configurations::Project;

use crate::lifecycle::{applied, assert_applies, thing};

const REMOVED: &str = "removed {\n from = rehearsal_thing.a\n lifecycle { destroy = false }\n}\n";

/// Returns a project whose stack has the object `a` in account 1, and whose directory `../other`
/// imports an object with the same id.
fn with_importer() -> Project {
    let project = applied(&[thing("a", "")]);
    project.write("../mode", "account=1");
    project.ok(&["apply", "--yes", "--refresh-only"]);
    let id = &project.cloud.object("a")["id"];
    let import = format!("import {{\n to = rehearsal_thing.a\n id = {id}\n}}\n");
    project.write("../other/main.tf", &(thing("a", "") + &import));
    project.write("../other/provider.tf", &project.read("provider.tf"));
    project
}

#[test]
fn plan_of_a_move_warns_and_applies_once_the_owner_has_let_go() {
    let project = with_importer();
    let planned = project.ok(&["plan", "../other", "--out", "../move.plan"]);
    let owner = "rehearsal_thing.a of stack app already manages the rehearsal_thing";
    assert!(planned.err.contains(owner), "{planned:#?}");
    let refusal = project.fails(&["apply", "--yes", "../move.plan"]);
    assert!(refusal.contains(owner), "{refusal}");
    assert!(!project.ok(&["stack", "list"]).out.contains("other"));

    project.write("main.tf", REMOVED);
    assert_applies(&project, &[], &[]);
    project.ok(&["apply", "--yes", "../move.plan"]);
    project.ok(&["destroy", "../other", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn equal_id_in_another_account_is_imported_without_a_warning() {
    let project = with_importer();
    project.write("../mode", "account=2");
    let imported = project.ok(&["apply", "../other", "--yes"]);
    assert!(!imported.err.contains("warning"), "{imported:#?}");
    // The namesake in the first stack must not keep the object alive.
    project.ok(&["destroy", "../other", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
    let first = project.ok(&["tofu", "state", "list"]).out;
    assert_eq!(first, "rehearsal_thing.a\n");
}

#[test]
fn namesake_in_another_account_is_taken_only_by_an_explicit_move() {
    let project = with_importer();
    let importer = project.read("../other/main.tf");
    project.write("../other/main.tf", &thing("a", ""));
    project.write(
        "../old.tfstate",
        &project.ok(&["tofu", "state", "pull"]).out,
    );
    project.write("../mode", "account=2");
    for command in [
        "plan",
        "apply --yes --refresh-only",
        "destroy --yes",
        "apply ../other --yes --import-state ../old.tfstate",
    ] {
        let error = project.fails(&Vec::from_iter(command.split(' ')));
        let fact = "rehearsal_thing.a belongs to account 1";
        assert!(
            error.contains(fact) && error.contains("state rm"),
            "{error}"
        );
    }

    project.ok(&["tofu", "state", "rm", "rehearsal_thing.a"]);
    project.write("main.tf", &importer);
    project.ok(&["apply", "--yes"]);
    project.ok(&["plan", "-detailed-exitcode"]);

    project.write("../mode", "account=3");
    project.write("main.tf", REMOVED);
    assert_applies(&project, &[], &[]);
}

/// Returns a project in which `a` has only a deposed object, and imports the object `imported`.
fn with_deposed_object(imported: &str) -> Project {
    let project = applied(&[thing("a", "")]);
    project.cloud.insert("other", 1);
    project.cloud.take_changes();
    let pulled = project.ok(&["tofu", "state", "pull"]).out;
    let mut state: serde_json::Value = serde_json::from_str(&pulled).unwrap();
    state["resources"][0]["instances"][0]["deposed"] = "00000001".into();
    project.write("../deposed.tfstate", &state.to_string());
    project.ok(&["tofu", "state", "push", "-force", "../deposed.tfstate"]);
    let id = &project.cloud.object(imported)["id"];
    let import = format!("import {{\n to = rehearsal_thing.a\n id = {id}\n}}\n");
    let resource = thing("a", "lifecycle { ignore_changes = all }");
    project.write("main.tf", &(resource + &import));
    project
}

#[test]
fn import_of_a_deposed_object_keeps_the_object() {
    let project = with_deposed_object("a");
    let applied = project.ok(&["apply", "--yes"]);
    assert!(applied.out.contains("no longer deposed"), "{applied:#?}");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.ok(&["destroy", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn import_of_another_object_deletes_the_deposed_object() {
    let project = with_deposed_object("other");
    project.ok(&["apply", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}
