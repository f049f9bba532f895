//! Moving objects between Terraform state files and stacks.

use anneal_test_configurations::Project;
use serde_json::{Value, json};

const STATE: &str = "../exported.tfstate";
const EXPORT: [&str; 6] = [
    "stack",
    "export",
    "app",
    "--show-secrets",
    "--tfstate",
    STATE,
];
const IMPORT: [&str; 4] = ["apply", "--yes", "--import-state", STATE];
/// The value of the `size` argument in [`MAIN`]. Neither a 64-bit integer nor a 64-bit float can
/// represent this number exactly.
const LARGE_NUMBER: &str = "12345678901234567890123";

const MAIN: &str = r#"
variable "token" {
  default   = "hunter2"
  sensitive = true
}
resource "rehearsal_thing" "base" {
  name = "base"
}
module "zone" {
  source   = "./zone"
  for_each = toset(["10.0.0.0/8"])
  base     = rehearsal_thing.base.id
}
resource "terraform_data" "settings" {
  input = { labels = tomap({ token = var.token, plain = "x" }), size = 12345678901234567890123 }
  lifecycle {
    precondition {
      condition     = rehearsal_thing.base.id != ""
      error_message = "The base has no id."
    }
  }
}
output "ids" { value = toset([rehearsal_thing.base.id]) }
output "nothing" { value = null }
output "token" {
  value     = var.token
  sensitive = true
}
"#;

const ZONE: &str = r#"
variable "base" {}
resource "rehearsal_thing" "node" {
  count = 1
  name  = "node"
  refs  = [var.base]
  lifecycle { create_before_destroy = true }
}
"#;

fn applied() -> Project {
    let project = Project::new(MAIN).with_provider();
    project.write("zone/main.tf", ZONE);
    project.apply();
    project.cloud.take_changes();
    project
}

fn export(project: &Project) -> Value {
    project.ok(&EXPORT);
    serde_json::from_str(&project.read(STATE)).expect("the state is JSON")
}

/// Returns a project and its exported Terraform state. The objects exist, but no stack manages them
/// any more.
fn moved_out() -> (Project, Value) {
    let project = applied();
    let state = export(&project);
    project.ok(&["stack", "abandon", "app", "--wait"]);
    (project, state)
}

fn resource<'a>(state: &'a mut Value, name: &str) -> &'a mut Value {
    let mut resources = state["resources"].as_array_mut().into_iter().flatten();
    resources.find(|it| it["name"] == name).expect(name)
}

#[test]
fn export_records_addresses_dependencies_marks_and_output_types() {
    let project = applied();
    let mut state = export(&project);
    assert_eq!(state["resources"].as_array().map(Vec::len), Some(3));

    let node = resource(&mut state, "node");
    assert_eq!(node["module"], r#"module.zone["10.0.0.0/8"]"#);
    let provider = r#"provider["registry.terraform.io/hashicorp/rehearsal"]"#;
    assert_eq!(node["provider"], provider);
    let node = &node["instances"][0];
    assert_eq!(node["index_key"], 0);
    assert_eq!(node["dependencies"], json!(["rehearsal_thing.base"]));
    assert_eq!(node["create_before_destroy"], true);
    assert_eq!(node["schema_version"], 1);
    assert!(node["private"].is_string(), "{node}");

    let settings = resource(&mut state, "settings");
    let provider = r#"provider["terraform.io/builtin/terraform"]"#;
    assert_eq!(settings["provider"], provider);
    let token = json!([
        {"type": "get_attr", "value": "input"},
        {"type": "get_attr", "value": "labels"},
        {"type": "index", "value": {"value": "token", "type": "string"}},
    ]);
    let marks = &settings["instances"][0]["sensitive_attributes"];
    assert_eq!(marks, &json!([token]));
    assert!(project.read(STATE).contains(&format!(":{LARGE_NUMBER}")));

    let id = resource(&mut state, "base")["instances"][0]["attributes"]["id"].clone();
    let outputs = json!({
        "ids": {"value": [id], "type": ["set", "string"]},
        "token": {"value": "hunter2", "type": "string", "sensitive": true},
    });
    assert_eq!(state["outputs"], outputs);
}

#[test]
fn export_keeps_indirect_dependencies_and_every_digit_of_outputs() {
    let project = Project::new(&format!(
        r#"
        resource "rehearsal_thing" "base" {{ name = "base" }}
        data "rehearsal_thing" "near" {{
          name       = "outside"
          depends_on = [rehearsal_thing.base]
        }}
        data "rehearsal_thing" "far" {{ name = data.rehearsal_thing.near.name }}
        resource "terraform_data" "reader" {{ input = data.rehearsal_thing.far.name }}
        resource "terraform_data" "empty" {{
          count = 0
          input = rehearsal_thing.base.id
        }}
        resource "terraform_data" "waiter" {{ depends_on = [terraform_data.empty] }}
        output "sizes" {{ value = [{LARGE_NUMBER}, "{LARGE_NUMBER}"] }}
        "#
    ));
    let project = project.with_provider();
    project.cloud.insert("outside", 1);
    project.apply();
    let mut state = export(&project);
    let through_data = json!([
        "data.rehearsal_thing.far",
        "data.rehearsal_thing.near",
        "rehearsal_thing.base"
    ]);
    let through_empty = json!(["rehearsal_thing.base", "terraform_data.empty"]);
    for (name, expected) in [("reader", through_data), ("waiter", through_empty)] {
        let instance = &resource(&mut state, name)["instances"][0];
        assert_eq!(instance["dependencies"], expected);
    }
    let exact = format!("[{LARGE_NUMBER},\"{LARGE_NUMBER}\"]");
    for text in [
        project.read(STATE),
        project.ok(&["output", "-json"]).out,
        project.ok(&["output", "-json", "sizes"]).out,
    ] {
        assert!(text.contains(&exact), "{text}");
    }
}

#[test]
fn export_continues_the_lineage_and_refuses_to_lose_objects() {
    let project = applied();
    let mut state = export(&project);
    (state["lineage"], state["serial"]) = ("theirs".into(), 7.into());
    project.write(STATE, &state.to_string());
    let mut state = export(&project);
    assert_eq!(
        (&state["lineage"], &state["serial"]),
        (&json!("theirs"), &json!(8))
    );

    resource(&mut state, "settings")["name"] = "other".into();
    project.write(STATE, &state.to_string());
    let error = project.fails(&EXPORT);
    assert!(
        error.contains("not in the stack: terraform_data.other"),
        "{error}"
    );
    assert_eq!(project.read(STATE), state.to_string());
}

#[test]
fn configuration_is_not_exported_as_a_template() {
    let project = applied();
    for args in [&EXPORT[..3], &EXPORT[..4]] {
        let error = project.fails(args);
        assert!(
            error.contains("--tfstate") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn import_adopts_every_object_without_changing_it() {
    let (project, before) = moved_out();
    assert_eq!(project.actions(&IMPORT[2..]), [""; 0]);
    let applied = project.ok(&IMPORT).out;
    assert!(applied.contains("3 objects will be imported"), "{applied}");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.assert_no_changes();
    let after = export(&project);
    assert_eq!(after["resources"], before["resources"]);
    assert_eq!(after["outputs"], before["outputs"]);
    let again = project.ok(&["plan", "--stack", "second", "--import-state", STATE]);
    assert!(again.err.contains("have the same id"), "{again:#?}");
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["delete node", "delete base"]);
}

#[test]
fn failed_import_is_continued_by_an_ordinary_plan() {
    let (project, _) = moved_out();
    project.write("../mode", "defer_read");
    project.fails(&[&IMPORT[..], &["-refresh=false"]].concat());
    project.write("../mode", "");
    project.edit("name = \"base\"", "name = \"base\"\nvalue = 2");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.base: update"]);
    assert_eq!(project.actions(&["-destroy"]).len(), 3);
    project.cloud.remove("node");
    project.cloud.take_changes();
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update base", "create node"]);
    project.assert_no_changes();
}

#[test]
fn replaced_import_outlives_the_update_of_a_dependent() {
    let (project, _) = moved_out();
    project.edit("name = \"base\"", "name = \"next\"\nplace = \"other\"");
    project.ok(&[&IMPORT[..], &["--accept-changes"]].concat());
    let expected = ["create next", "update node", "delete base"];
    assert_eq!(project.cloud.take_changes(), expected);
}

#[test]
fn replaced_import_is_deleted_before_its_parent_is_renamed() {
    let project = Project::new(
        r#"
        resource "rehearsal_thing" "user" {
          name = "ann"
        }
        resource "rehearsal_thing" "login" {
          name  = "login"
          place = rehearsal_thing.user.name
        }
        "#,
    )
    .with_provider();
    project.apply();
    export(&project);
    project.ok(&["stack", "abandon", "app", "--wait"]);
    project.edit("ann", "anne");
    project.cloud.take_changes();
    project.ok(&[&IMPORT[..], &["--accept-changes"]].concat());
    let expected = ["delete login", "update anne", "create login"];
    assert_eq!(project.cloud.take_changes(), expected);
}

#[test]
fn import_upgrades_objects_of_an_older_schema() {
    let (project, mut state) = moved_out();
    let base = &mut resource(&mut state, "base")["instances"][0];
    base["schema_version"] = 0.into();
    let attributes = base["attributes"].as_object_mut().expect("an object");
    let name = attributes.remove("name").expect("a name");
    attributes.insert("title".to_owned(), name);
    // Restore the exact digits of `LARGE_NUMBER`, which `serde_json` rounded when parsing the
    // state.
    let rounded: Value = LARGE_NUMBER.parse().expect("a number");
    let text = state.to_string();
    project.write(STATE, &text.replace(&rounded.to_string(), LARGE_NUMBER));
    project.ok(&IMPORT);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.assert_no_changes();
}

#[test]
fn import_keeps_and_upgrades_the_resource_identity() {
    let project = Project::new(
        r#"terraform {
             required_providers {
               rehearsal = { source = "hashicorp/rehearsal", version = "1.1.0" }
             }
           }
           resource "rehearsal_thing" "a" { name = "a" }"#,
    )
    .with_provider();
    project.install_provider("1.1.0", "REHEARSAL_IDENTITY_VERSION=1");
    project.install_provider("1.2.0", "REHEARSAL_IDENTITY_VERSION=2");
    project.apply();
    export(&project);
    project.ok(&["stack", "abandon", "app", "--wait"]);
    project.edit("1.1.0", "1.2.0");
    project.ok(&IMPORT);
    let mut state = export(&project);
    let object = &resource(&mut state, "a")["instances"][0];
    assert_eq!(object["identity_schema_version"], 2);
    assert_eq!(object["identity"]["name"], "identity 2");
    project.destroy();
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn import_block_finds_an_object_by_its_identity() {
    let import = "import {\n to = rehearsal_thing.a\n identity = { stack = \"s\" }\n}\n";
    let project =
        Project::new(&(crate::lifecycle::thing("a", "value = 1") + import)).with_provider();
    let id = project.cloud.insert("a", 1);
    assert!(
        project
            .fails(&["plan"])
            .contains("the attribute `name` is required")
    );
    project.edit("stack = \"s\"", "nmae = \"a\"");
    assert!(
        project
            .fails(&["plan"])
            .contains("`nmae` is not one of its attributes")
    );
    project.edit("nmae", "name");
    let change = &project.plan_json(&[])["resource_changes"][0]["change"];
    assert_eq!(change["importing"], json!({"identity": {"name": "a"}}));
    assert_eq!(change["before"]["id"], id);
    project.apply();
    assert_eq!(project.cloud.names(), ["a"]);
    project.assert_no_changes();
}
