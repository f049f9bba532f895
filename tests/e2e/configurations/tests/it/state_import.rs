//! Importing a state whose next plan has changes.

use anneal_test_configurations::{Project, ROOT};
use serde_json::{Value, json};

use crate::lifecycle::thing;

pub(crate) const STATE: &str = "../old.tfstate";
pub(crate) const IMPORT: [&str; 4] = ["apply", "--yes", "--import-state", STATE];
const NONE: [&str; 0] = [];

pub(crate) fn export(project: &Project) -> Value {
    project.ok(&[
        "stack",
        "export",
        ROOT,
        "--show-secrets",
        "--tfstate",
        STATE,
    ]);
    serde_json::from_str(&project.read(STATE)).expect("the state is JSON")
}

/// Applies `blocks`, and returns their state. The objects exist, but no stack manages them.
pub(crate) fn moved_out(blocks: &[String]) -> (Project, Value) {
    let project = Project::new(&blocks.concat()).with_provider().served();
    project.apply();
    let state = export(&project);
    project.ok(&["stack", "abandon", ROOT, "--wait"]);
    project.cloud.take_changes();
    (project, state)
}

pub(crate) fn objects<'a>(state: &'a mut Value, name: &str) -> &'a mut Vec<Value> {
    let mut resources = state["resources"].as_array_mut().into_iter().flatten();
    let resource = resources.find(|it| it["name"] == name).expect(name);
    resource["instances"].as_array_mut().expect("a list")
}

fn import(project: &Project, flag: &str) -> Vec<String> {
    project.ok(&[&IMPORT[..], &[flag]].concat());
    project.cloud.take_changes()
}

/// Returns a state in which `tainted` is tainted and has the deposed object `old`, and in which
/// `user` and its dependency `used` are no longer declared.
fn unfinished() -> Project {
    let (project, mut state) = moved_out(&[
        thing("tainted", ""),
        thing("old", ""),
        thing("used", ""),
        thing("user", "refs = [rehearsal_thing.used.id]"),
    ]);
    let mut old = objects(&mut state, "old").remove(0);
    old["deposed"] = "0000abcd".into();
    objects(&mut state, "tainted")[0]["status"] = "tainted".into();
    objects(&mut state, "tainted").push(old);
    project.write(STATE, &state.to_string());
    project.write("main.tf", &thing("tainted", ""));
    project
}

#[track_caller]
fn assert_finished(project: &Project, changes: &[String]) {
    let position = |change| changes.iter().position(|it| it == change).expect(change);
    assert_eq!(changes.len(), 5, "{changes:?}");
    assert!(position("delete user") < position("delete used"));
    assert!(position("delete tainted") < position("create tainted"));
    assert!(position("create tainted") < position("delete old"));
    project.assert_no_changes();
}

#[test]
fn undeclared_tainted_and_deposed_objects_are_deleted_only_with_accept_changes() {
    let project = unfinished();
    let plan = project.ok(&["plan", "--import-state", STATE]).out;
    assert!(plan.contains("0000abcd"), "{plan}");
    let error = project.fails(&IMPORT);
    assert!(error.contains("and 3 more"), "{error}");
    let error = project.fails(&[&IMPORT[..], &["--accept-changes", "--protect"]].concat());
    assert!(error.contains("the stack is protected"), "{error}");
    assert_eq!(project.cloud.take_changes(), NONE);
    assert_finished(&project, &import(&project, "--accept-changes"));
}

#[test]
fn refresh_only_import_leaves_every_change_to_a_later_plan() {
    let project = unfinished();
    let mut before: Value = serde_json::from_str(&project.read(STATE)).unwrap();
    assert_eq!(import(&project, "-refresh-only"), NONE);
    project.anneal().run(&["stack", "check", ROOT]);
    project.ok(&["apply", "--yes", "-refresh-only", "--drift", "heal"]);
    project.write("other.tf", r#"resource "terraform_data" "other" {}"#);
    project.ok(&["apply", "--yes", "-target=terraform_data.other"]);
    assert_eq!(project.cloud.take_changes(), NONE);

    let mut after = export(&project);
    assert_eq!(objects(&mut after, "user"), objects(&mut before, "user"));
    let tainted = objects(&mut after, "tainted");
    assert_eq!(tainted[0]["status"], "tainted");
    assert!(tainted[1]["deposed"].is_string());
    assert_eq!(tainted.len(), 2);
    project.apply();
    assert_finished(&project, &project.cloud.take_changes());
}

#[test]
fn plan_counts_the_imported_objects_that_it_deletes() {
    let project = unfinished();
    for flag in ["--accept-changes", "-refresh-only"] {
        let plan = project.ok(&["plan", "--import-state", STATE, flag]).out;
        assert!(plan.contains("imports 4 objects"), "{plan}");
    }
}

#[test]
fn destroy_refuses_to_import_and_names_the_way_out() {
    let (project, state) = moved_out(&[thing("a", "")]);
    project.write("terraform.tfstate", &state.to_string());
    let destroy = ["tofu", "destroy", "-auto-approve"];
    for (flags, refused) in [
        (&["-import-state"][..], "with --import-state"),
        (&["-import-state", "-accept-changes"], "or --accept-changes"),
        (&["-import-state=terraform.tfstate"], "with --import-state"),
    ] {
        let error = project.anneal().run(&[&destroy, flags].concat()).err;
        for part in ["cannot be combined", refused, "--refresh-only"] {
            assert!(error.contains(part), "{error}");
        }
    }
    project.ok(&["apply", "--yes", "--import-state", "--refresh-only"]);
    project.ok(&destroy);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn chain_of_replacements_runs_in_order_at_its_new_address() {
    let child = thing("child", "place = rehearsal_thing.parent.id");
    let (project, _) = moved_out(&[thing("parent", ""), child]);
    project.edit(
        "\"rehearsal_thing\" \"child\"",
        "\"rehearsal_thing\" \"new\"",
    );
    let moved = "moved {\n from = rehearsal_thing.child\n to = rehearsal_thing.new\n}\n";
    project.write("moved.tf", moved);
    let flags = ["--accept-changes", "-replace=rehearsal_thing.parent"];
    project.ok(&[&IMPORT[..], &flags].concat());
    let expected = [
        "delete child",
        "delete parent",
        "create parent",
        "create child",
    ];
    assert_eq!(project.cloud.take_changes(), expected);
    project.assert_no_changes();
}

#[test]
fn two_addresses_may_share_an_object() {
    let (project, mut state) = moved_out(&[thing("a", "count = 1")]);
    let mut second = objects(&mut state, "a")[0].clone();
    second["index_key"] = 1.into();
    objects(&mut state, "a").push(second);
    project.write(STATE, &state.to_string());
    project.edit("count = 1", "count = 2");
    project.ok(&IMPORT);
    assert_eq!(project.cloud.take_changes(), NONE);
    project.assert_no_changes();
}

#[test]
fn update_through_one_address_does_not_hold_the_other() {
    let (project, mut state) = moved_out(&[thing("a", "value = 1")]);
    let resources = state["resources"].as_array_mut().unwrap();
    let mut twin = resources[0].clone();
    twin["name"] = "twin".into();
    resources.push(twin);
    project.write(STATE, &state.to_string());
    let twin = thing("a", "value = 2").replacen("\"a\"", "\"twin\"", 1);
    let unchanged = thing("a", "value = 1\ndepends_on = [rehearsal_thing.twin]");
    project.write("main.tf", &(twin + &unchanged));
    assert_eq!(import(&project, "--accept-changes"), ["update a"]);
    assert_eq!(
        project.actions(&["--refresh"]),
        ["rehearsal_thing.a: update"]
    );
}

#[test]
fn deferred_object_is_recorded_and_planned_in_the_second_round() {
    let late = thing("late", "count = length(terraform_data.size.output)");
    let size = "resource \"terraform_data\" \"size\" { input = [1] }\n".to_owned();
    let (project, _) = moved_out(&[size, late]);
    project.edit("[1]", "[2]");
    assert_eq!(import(&project, "--accept-changes"), NONE);
    project.assert_no_changes();
    assert_eq!(project.cloud.names(), ["late"]);
}

#[test]
fn large_state_is_recorded_with_its_dependencies() {
    let block = |name: &str, dependencies: &[&str]| {
        let instances = (0..300).map(|index| {
            let attributes = json!({"id": format!("{name}{index}")});
            json!({"index_key": index, "attributes": attributes, "dependencies": dependencies})
        });
        json!({
            "mode": "managed",
            "type": "terraform_data",
            "name": name,
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": Vec::from_iter(instances),
        })
    };
    let resources = [block("a", &["terraform_data.b"]), block("b", &[])];
    let project = Project::new(r#"resource "terraform_data" "b" { count = 299 }"#).served();
    project.write(
        STATE,
        &json!({"version": 4, "resources": resources}).to_string(),
    );
    import(&project, "-refresh-only");
    assert_eq!(project.actions(&[]).len(), 301);
    project.apply();
    std::fs::remove_file(project.path(STATE)).unwrap();
    let mut state = export(&project);
    assert_eq!(objects(&mut state, "b")[298]["attributes"]["id"], "b298");
    project.assert_no_changes();
}

#[test]
fn import_block_may_replace_its_object() {
    let project = Project::new(&thing("a", "place = \"other\"")).with_provider();
    let id = project.cloud.insert("a", 1);
    let block = format!("import {{\n to = rehearsal_thing.a\n id = {id:?}\n}}\n");
    project.write("import.tf", &block);
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["delete a", "create a"]);
    project.assert_no_changes();
}
