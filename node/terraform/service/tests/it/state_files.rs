//! The Terraform states that a plan imports or reads, and those that it refuses.

use serde_json::{Value as Json, json};

use crate::project::{Project, actions, assert_invalid};

const ONE: &str = r#"resource "terraform_data" "a" { input = "new" }"#;

/// Returns a state with a `terraform_data` resource for each name and input.
fn state_file(objects: &[(&str, &str)]) -> Json {
    let resources = objects.iter().map(|(name, input)| {
        let input = json!({"value": input, "type": "string"});
        let id = format!("id-of-{name}");
        let attributes = json!({"id": id, "input": input, "output": input});
        json!({
            "mode": "managed",
            "type": "terraform_data",
            "name": name,
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"schema_version": 0, "attributes": attributes}],
        })
    });
    let resources: Vec<_> = resources.collect();
    let outputs = json!({"zones": {"value": ["x", "y"], "type": ["set", "string"]}});
    json!({"version": 4, "serial": 1, "lineage": "l", "outputs": outputs, "resources": resources})
}

fn importing(source: &str, state: &Json) -> Project {
    let mut project = Project::new(source);
    project.terraform_state = Some(state.to_string());
    project
}

#[test]
fn import_records_what_the_plan_keeps_or_deletes_but_not_what_it_forgets() {
    let mut project = importing(
        r#"resource "terraform_data" "a" { input = "new" }
        moved {
          from = terraform_data.old
          to   = terraform_data.a
        }
        removed {
          from = terraform_data.forgotten
          lifecycle { destroy = false }
        }"#,
        &state_file(&[("old", "new"), ("deleted", ""), ("forgotten", "")]),
    );
    let reviewed = project.preview().unwrap();
    assert_eq!(
        actions(&reviewed),
        ["import a", "delete deleted", "forget forgotten"]
    );
    assert_invalid(project.apply(&reviewed), "change terraform_data.deleted");
    project.configuration.accept_changes = true;
    let objects = project.apply(&reviewed).unwrap().objects;
    let names = Vec::from_iter(objects.iter().map(|object| &*object.resource.name));
    assert_eq!(names, ["terraform_data.deleted", "terraform_data.a"]);
}

#[test]
fn partial_import_keeps_the_other_objects_and_outputs_declared() {
    let mut project = importing(ONE, &state_file(&[("a", "new"), ("b", "secret")]));
    project.configuration.targets = vec!["terraform_data.a".to_owned()];
    let plan = project.apply(&project.preview().unwrap()).unwrap();
    assert_eq!(plan.summary.import, 2);
    let compiled = plan.compiled.unwrap();
    let bare = compiled.resources[1].definition.as_ref().unwrap();
    assert!(bare.meta.restricted_actions.contains("update"));
    assert_eq!(compiled.outputs[0].name, "zones");
}

#[test]
fn deposed_object_needs_its_provider_block() {
    let mut state = state_file(&[("a", "new"), ("b", "")]);
    let provider = "provider[\"terraform.io/builtin/terraform\"].gone";
    state["resources"][1]["provider"] = provider.into();
    state["resources"][1]["instances"][0]["deposed"] = "0000abcd".into();
    let plan = importing(ONE, &state).preview().unwrap();
    let warnings = format!("{:?}", plan.summary.warnings);
    assert!(warnings.contains("is no longer configured"), "{warnings}");
    assert!(plan.record.is_empty());
}

#[test]
fn unfinished_adoption_must_be_continued() {
    let mut project = Project::applied(ONE);
    let state = json!({"schema_version": 0, "attributes": r#"{"id":"1"}"#});
    let stack = project.stack();
    stack.instances.clear();
    (stack.importing).insert("terraform_data.a".to_owned(), state.to_string().into());
    assert_eq!(actions(&project.preview().unwrap()), ["update a"]);
    project.write("main.tf", "");
    assert_invalid(project.preview(), "this plan leaves it out");
}

#[test]
fn import_rejects_an_encrypted_state() {
    let encrypted = json!({"encrypted_data": "AAAA", "encryption_version": "v0"});
    assert_invalid(
        importing(ONE, &encrypted).preview(),
        "encrypted by OpenTofu",
    );
}

#[test]
fn unfinished_adoption_refuses_a_forced_replacement() {
    let mut project = Project::applied(ONE);
    let state = json!({"schema_version": 0, "attributes": r#"{"id":"1"}"#});
    let stack = project.stack();
    stack.instances.clear();
    (stack.importing).insert("terraform_data.a".to_owned(), state.to_string().into());
    project.replace = vec!["terraform_data.a".to_owned()];
    assert_invalid(project.preview(), "cannot import terraform_data.a");
}

#[test]
fn import_replaces_objects_only_if_changes_are_accepted() {
    let mut project = importing(
        r#"resource "terraform_data" "a" { triggers_replace = timestamp() }
        resource "terraform_data" "b" { triggers_replace = terraform_data.a.id }
        resource "terraform_data" "c" { input = terraform_data.b.id }
        output "ids" { value = [terraform_data.c.id, terraform_data.c.output] }"#,
        &state_file(&[("a", ""), ("b", ""), ("c", "")]),
    );
    let reviewed = project.preview().unwrap();
    assert_invalid(project.apply(&reviewed), "pass --accept-changes");
    project.configuration.accept_changes = true;
    project.apply(&reviewed).unwrap();
}

#[test]
fn remote_state_rejects_other_backends() {
    let project = Project::new(r#"data "terraform_remote_state" "a" { backend = "s3" }"#);
    assert_invalid(project.display(), "the \"s3\" backend");
}

#[test]
fn missing_state_file_is_named() {
    let source = r#"
        data "terraform_remote_state" "network" {
          backend  = "local"
          config   = { path = "network/terraform.tfstate" }
          defaults = { zone = "default", size = 1 }
        }
        resource "terraform_data" "server" { input = data.terraform_remote_state.network.outputs }
        output "server" { value = terraform_data.server.output }"#;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("main.tf"), source).unwrap();
    let mut project = Project::new("");
    project.allows_local_directory = true;
    project.configuration.local_directory = directory.path().display().to_string();
    assert_invalid(
        project.display(),
        "cannot read the state file network/terraform.tfstate",
    );
}
