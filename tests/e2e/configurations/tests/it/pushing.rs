//! Tests `state push` and `state replace-provider`, which must not change an object, neither at
//! once nor in the background.

use anneal_test_configurations::{Project, ROOT};
use serde_json::{Value, json};

use crate::cluster::publishing::Backend;
use crate::edits::{edit, refused};
use crate::lifecycle::{applied, assert_applies, thing};

const FILE: &str = "../pushed.tfstate";

fn pull(project: &Project) -> Value {
    serde_json::from_str(&edit(project, "state pull")).unwrap()
}

/// Writes `state` to [`FILE`], and returns the command that pushes that file.
fn push(project: &Project, state: &Value, flags: &str) -> String {
    project.write(FILE, &state.to_string());
    format!("state push {flags}{FILE}")
}

fn raise_serial(state: &mut Value, by: u64) {
    state["serial"] = (state["serial"].as_u64().unwrap() + by).into();
}

#[test]
fn edited_state_needs_the_lineage_and_a_higher_serial() {
    let output = "output \"id\" { value = rehearsal_thing.a.id }\n".to_owned();
    let project = applied(&[thing("a", ""), output]);
    let pulled = pull(&project);
    edit(&project, &push(&project, &pulled, ""));
    assert_eq!(pull(&project), pulled);

    let mut edited = pulled.clone();
    edited["outputs"]["id"]["value"] = "edited".into();
    refused(&project, &push(&project, &edited, ""), "the same serial");
    raise_serial(&mut edited, 1000);
    let mut unrelated = edited.clone();
    unrelated["lineage"] = "other".into();
    refused(&project, &push(&project, &unrelated, ""), "unrelated state");
    refused(
        &project,
        &push(&project, &json!([]), "-force "),
        "cannot read",
    );

    edit(&project, &push(&project, &edited, ""));
    assert_eq!(project.output("id"), "edited");
    let after = pull(&project);
    assert_eq!(after["lineage"], pulled["lineage"]);
    assert!(after["serial"].as_u64() > edited["serial"].as_u64());
    refused(&project, &push(&project, &pulled, ""), "over newer state");

    edit(&project, &push(&project, &unrelated, "-force "));
    assert_applies(&project, &[], &[]);
    assert_eq!(pull(&project)["lineage"], "other");
    assert_eq!(project.output("id"), pulled["outputs"]["id"]["value"]);
}

#[test]
fn push_drops_overwrites_and_adds_objects_without_touching_them() {
    let user = thing("c", "refs = [rehearsal_thing.a.id, rehearsal_thing.b.id]");
    let source = thing("a", "") + &thing("b", "value = 1\nsecret = \"hunter2\"") + &user;
    let project = Project::new(&source).with_provider().served();
    project.ok(&["apply", "--yes", "--drift=heal"]);
    project.cloud.take_changes();
    let mut state = pull(&project);
    raise_serial(&mut state, 1);
    state["resources"][0]["name"] = "stray".into();
    state["resources"][1]["instances"][0]["attributes"]["value"] = 5.into();
    project.cloud.set_value("b", 5);
    edit(&project, &push(&project, &state, ""));
    project.anneal().run(&["stack", "check", ROOT]);
    let pulled = pull(&project);
    assert_eq!(pulled["resources"][0], state["resources"][1]);
    assert_eq!(pulled["resources"][2], state["resources"][0]);
    let shown = project.ok(&["resource", "show", ROOT, "rehearsal_thing.b"]);
    assert!(!shown.out.contains("hunter2"), "{shown:#?}");

    let actions = ["a: create", "b: update", "c: update", "stray: delete"];
    let actions = actions.map(|action| format!("rehearsal_thing.{action}"));
    assert_eq!(project.actions(&[]), actions);
    project.destroy();
    let mut deleted = project.cloud.take_changes();
    deleted.retain(|change| change != "delete a");
    assert_eq!(deleted, ["delete c", "delete b"]);
    assert!(project.cloud.names().is_empty());
}

#[test]
fn overwritten_object_keeps_its_sensitive_parts() {
    let input = "{ key = sensitive(\"hunter2\"), tags = tomap({ a = sensitive(\"b\") }), c = 1 }";
    let project = applied(&[format!(
        "resource \"terraform_data\" \"a\" {{ input = {input} }}"
    )]);
    let mut state = pull(&project);
    raise_serial(&mut state, 1);
    state["resources"][0]["instances"][0]["attributes"]["id"] = "other".into();
    edit(&project, &push(&project, &state, ""));
    assert_eq!(pull(&project)["resources"], state["resources"]);
    let shown = project.ok(&["resource", "show", ROOT, "terraform_data.a"]);
    assert!(!shown.out.contains("hunter2"), "{shown:#?}");
    project.assert_no_changes();
}

#[test]
fn pulled_state_brings_back_an_older_provider() {
    let required =
        "terraform {\n required_providers {\n rehearsal = { version = \"1.0.0\" }\n}\n}\n";
    let project = applied(&[required.to_owned(), thing("a", "value = 1")]);
    let before = pull(&project);
    project.install_provider("2.0.0", "REHEARSAL_SCHEMA_VERSION=2");
    project.edit("1.0.0", "2.0.0");
    assert_applies(&project, &[], &[]);
    project.edit("2.0.0", "1.0.0");
    refused(&project, "plan", "newer");

    edit(&project, &push(&project, &before, "-force "));
    project.anneal().run(&["stack", "check", ROOT]);
    assert_eq!(pull(&project)["resources"], before["resources"]);
    project.edit("value = 1", "value = 2");
    assert_applies(&project, &[], &["update a"]);
}

#[test]
fn push_creates_a_missing_stack() {
    let project = applied(&[thing("a", "")]);
    let state = pull(&project);
    project.ok(&["stack", "abandon", ROOT, "--wait", "--yes"]);
    project.write("new.tf", &thing("b", ""));
    edit(&project, &push(&project, &state, ""));
    let pulled = pull(&project);
    assert_eq!(pulled["lineage"], state["lineage"]);
    assert_eq!(pulled["resources"], state["resources"]);
    assert_applies(&project, &[], &["create b"]);
}

#[test]
fn push_takes_the_settings_of_a_new_provider_from_the_configuration() {
    let project = applied(&[thing("a", "")]);
    let state = pull(&project);
    edit(&project, "state rm rehearsal_thing.a");
    project.write("main.tf", "resource \"terraform_data\" \"b\" {}\n");
    project.apply();
    edit(&project, &push(&project, &state, "-force "));
    assert_eq!(edit(&project, "state list"), "rehearsal_thing.a\n");
    assert_applies(&project, &[], &["delete a"]);
}

#[test]
fn protected_stack_gives_up_no_object() {
    let project = applied(&[thing("a", "")]);
    project.ok(&["apply", "--yes", "--protect"]);
    let mut state = pull(&project);
    state["resources"][0]["instances"][0]["attributes"]["id"] = "other".into();
    refused(&project, &push(&project, &state, "-force "), "protected");
    state["resources"] = json!([]);
    refused(&project, &push(&project, &state, "-force "), "protected");
}

#[test]
fn replaced_provider_is_no_longer_needed() {
    let project = applied(&[thing("a", "count = 2"), thing("b", "")]);
    let command = "state replace-provider hashicorp/rehearsal acme/rehearsal";
    refused(&project, command, "cannot read the approval");
    let other = edit(&project, "state replace-provider acme/other acme/rehearsal");
    assert_eq!(other, "No matching resources found.\n");
    let replaced = edit(&project, &command.replacen(" h", " -auto-approve h", 1));
    assert!(
        replaced.ends_with("replaced provider for 2 resources.\n"),
        "{replaced}"
    );
    let provider = &pull(&project)["resources"][0]["provider"];
    assert!(provider.as_str().unwrap().contains("/acme/rehearsal"));

    let mirror = |namespace| project.path(&format!("../mirror/registry.opentofu.org/{namespace}"));
    std::fs::rename(mirror("hashicorp"), mirror("acme")).unwrap();
    let fork =
        "terraform {\n required_providers {\n rehearsal = { source = \"acme/rehearsal\" }\n}\n}\n";
    project.write("main.tf", &(thing("a", "count = 2") + fork));
    assert_applies(&project, &[], &["delete b"]);
}

#[test]
fn push_creates_no_stack_while_terraform_holds_the_lock() {
    let backend = Backend::start();
    let project = backend.project(&thing("a", "")).served();
    edit(&project, "init");
    let state = json!({"version": 4, "lineage": "l", "serial": 1, "resources": []});
    backend.set_lock(Some(json!({"ID": "1", "Who": "alice"})));
    for flags in ["", "-force "] {
        refused(&project, &push(&project, &state, flags), "locked by alice");
    }
    let waiting = push(&project, &state, "-lock-timeout=1s ");
    refused(&project, &waiting, "waiting for the lock");

    backend.set_lock(None);
    assert_eq!(edit(&project, "state pull"), "");
    edit(&project, &push(&project, &state, ""));
    assert_eq!(pull(&project)["lineage"], "l");
}

#[test]
fn push_may_continue_the_imported_file() {
    let project = applied(&[thing("a", "")]);
    let mut state = pull(&project);
    project.ok(&["stack", "abandon", ROOT, "--wait", "--yes"]);
    state["lineage"] = "imported".into();
    project.write(FILE, &state.to_string());
    project.ok(&["apply", "--yes", "--import-state", FILE]);
    // With the imported lineage, a pulled state could overwrite objects that the stack lacks.
    assert_ne!(pull(&project)["lineage"], "imported");
    refused(&project, &push(&project, &state, ""), "over newer state");

    raise_serial(&mut state, 1000);
    let mut unrelated = state.clone();
    unrelated["lineage"] = "other".into();
    refused(&project, &push(&project, &unrelated, ""), "unrelated state");
    edit(&project, &push(&project, &state, ""));
    assert_eq!(pull(&project)["lineage"], "imported");

    edit(&project, &push(&project, &unrelated, "-force "));
    raise_serial(&mut state, 1000);
    refused(&project, &push(&project, &state, ""), "unrelated state");
}

#[test]
fn push_may_continue_only_the_current_publication() {
    let backend = Backend::start();
    let project = backend
        .project(&(thing("a", "") + &thing("b", "")))
        .served();
    edit(&project, "init");
    project.ok(&["apply", "--yes", "--start-empty", "--publish-state"]);
    project.cloud.take_changes();
    let mut outdated = [backend.state(), pull(&project)];
    project.write("c.tf", &thing("c", ""));
    project.apply();
    project.cloud.take_changes();
    for state in &mut outdated {
        raise_serial(state, 2);
        refused(&project, &push(&project, state, ""), "over newer state");
    }

    for remaining in [2, 1] {
        let mut state = backend.state();
        state["resources"].as_array_mut().unwrap().pop();
        refused(&project, &push(&project, &state, ""), "the same serial");
        raise_serial(&mut state, 1);
        edit(&project, &push(&project, &state, ""));
        assert_eq!(edit(&project, "state list").lines().count(), remaining);
    }

    // The backend keeps the last publication, but the stack moves on.
    project.ok(&["apply", "--yes", "--publish-state=false"]);
    project.cloud.take_changes();
    let mut state = backend.state();
    raise_serial(&mut state, 1);
    refused(&project, &push(&project, &state, ""), "over newer state");
}

#[test]
fn forced_push_creates_a_stack_despite_an_unreadable_backend() {
    let project = Project::new(&thing("a", "")).with_provider();
    project.write("terraform.tfstate", "damaged");
    let state = json!({"version": 4, "lineage": "l", "serial": 1, "resources": []});
    refused(&project, &push(&project, &state, ""), "pass -force");
    edit(&project, &push(&project, &state, "-force "));
    assert_eq!(pull(&project)["lineage"], "l");
}
