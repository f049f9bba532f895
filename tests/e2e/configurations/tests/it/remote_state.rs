//! Reading the outputs of state files and of other stacks.

pub(crate) mod access;
mod backends;
mod configurations;
mod downstream;
mod stored_source;
mod templates;

use anneal_test_configurations::Project;
use serde_json::{Value, json};

const READER: &str = r#"
    data "terraform_remote_state" "network" {
      backend  = "local"
      config   = { path = "network/terraform.tfstate" }
      defaults = { zone = "default", size = 1 }
    }
    resource "terraform_data" "server" { input = data.terraform_remote_state.network.outputs }
    output "server" { value = terraform_data.server.output }
"#;

fn write_state(project: &Project, zone: &str) {
    let outputs = json!({ "zone": { "value": zone, "type": "string" } });
    let state = json!({ "version": 4, "serial": 1, "outputs": outputs, "resources": [] });
    project.write("network/terraform.tfstate", &state.to_string());
}

#[test]
fn local_state_overrides_the_defaults_and_is_read_by_every_plan() {
    for project in [Project::new(READER), Project::new(READER).served()] {
        write_state(&project, "a");
        project.apply();
        assert_eq!(project.output("server"), json!({ "zone": "a", "size": 1 }));
        project.assert_no_changes();
        write_state(&project, "b");
        assert_eq!(project.actions(&[]), ["terraform_data.server: update"]);
    }
}

#[test]
fn local_state_of_another_directory_replaces_its_state_file() {
    let project = Project::new(READER);
    write_state(&project, "stale");
    project.write("network/main.tf", r#"output "zone" { value = "b" }"#);
    project.ok(&["apply", "--yes", "./network"]);
    project.apply();
    assert_eq!(project.output("server")["zone"], "b");

    std::fs::remove_file(project.path("network/terraform.tfstate")).unwrap();
    project.assert_no_changes();
    project.write("network/main.tf", r#"output "zone" { value = "c" }"#);
    project.ok(&["apply", "--yes", "./network"]);
    assert_eq!(project.actions(&[]), ["terraform_data.server: update"]);

    project.ok(&["destroy", "--yes", "./network"]);
    project.apply();
    assert_eq!(project.output("server")["zone"], "default");

    project.ok(&["tofu", "-chdir=network", "workspace", "new", "dev"]);
    project.ok(&["apply", "--yes", "./network"]);
    project.edit("network/", "network/terraform.tfstate.d/dev/");
    project.apply();
    assert_eq!(project.output("server")["zone"], "c");
}

/// Applies `source` from the directory `name`, which is next to the project's root module.
fn apply_sibling(project: &Project, name: &str, source: &str, args: &[&str]) {
    project.write(&format!("../{name}/main.tf"), source);
    let directory = format!("../{name}");
    // The backends of these tests only identify a stack, and must not be contacted.
    let apply = [
        "apply",
        "--yes",
        "--start-empty",
        "--publish-state=false",
        &directory,
    ];
    project.ok(&[&apply, args].concat());
}

/// Applies a template to the stack `name`.
fn apply_template(project: &Project, name: &str, template: &str, args: &[&str]) {
    project.write("../template.yaml", template);
    let command = ["apply", "--yes", "../template.yaml", "--stack", name];
    project.ok(&[&command, args].concat());
}

fn show(project: &Project, stack: &str) -> Value {
    project.anneal().json(&["stack", "show", stack]).unwrap()
}

/// Builds the expected `out_of_date` field of a stack that reads outputs from the stack `net`.
/// `change` says what happened to `net`, and `outputs` names the affected outputs.
fn net_was(change: &str, outputs: &[&str]) -> Value {
    json!([{ "namespace": "default", "name": "net", "change": change, "outputs": outputs }])
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

#[test]
fn sensitive_output_of_a_state_file_is_masked_but_stays_usable() {
    let project = Project::new(READER);
    let uses = r#"
        locals { key = data.terraform_remote_state.network.outputs.key }
        resource "terraform_data" "keyed" { for_each = { (length(local.key)) = true } }
        output "length" { value = length(local.key) }
    "#;
    project.write("uses.tf", uses);
    project.edit("output \"server\"", "# output \"server\"");
    for key in ["swordfish-at-length", "stickleback-at-length"] {
        let outputs = json!({ "key": { "value": key, "type": "string", "sensitive": true } });
        let state = json!({ "version": 4, "serial": 1, "outputs": outputs, "resources": [] });
        project.write("network/terraform.tfstate", &state.to_string());
        let shown = project.apply().out;
        assert!(
            !shown.contains("swordfish") && !shown.contains(key),
            "{shown}"
        );
        assert_eq!(project.output("length"), key.len());
    }
    project.assert_no_changes();
}

#[test]
fn output_beside_a_secret_is_valid_in_for_each() {
    let reader = r#"
        data "terraform_remote_state" "db" {
          backend = "anneal"
          config  = { stack = "db" }
        }
        resource "terraform_data" "a" {
          for_each = toset([data.terraform_remote_state.db.outputs.host])
        }
        output "copy" { value = data.terraform_remote_state.db.outputs.host }"#;
    let source = r#"
        variable "key" { sensitive = true }
        resource "terraform_data" "db" {
          input            = { key = upper(var.key), host = "db.local" }
          triggers_replace = sha256(var.key)
        }
        output "host" { value = terraform_data.db.output.host }
        output "key" { value = strrev(terraform_data.db.output.key) }"#;
    let project = Project::new(reader).served();
    apply_sibling(&project, "db", source, &["-var=key=swordfish"]);
    project.apply();
    assert_contains(&project.ok(&["output"]).out, r#"copy = "db.local""#);
    project.edit("outputs.host]", "outputs.key]");
    assert_contains(&project.fails(&["plan"]), "must not be sensitive");
}

#[test]
fn ignored_secret_stays_marked_after_its_rotation() {
    let reader = r#"
        data "terraform_remote_state" "db" {
          backend = "anneal"
          config  = { stack = "db" }
        }
        output "copy" { value = strrev(data.terraform_remote_state.db.outputs.first) }"#;
    let source = r#"
        variable "key" { sensitive = true }
        resource "terraform_data" "db" {
          input = { first = upper(var.key), current = upper(var.key) }
          lifecycle { ignore_changes = [input["first"]] }
        }
        output "first" { value = terraform_data.db.output.first }"#;
    let project = Project::new(reader).served();
    for key in ["-var=key=swordfish", "-var=key=rotated"] {
        apply_sibling(&project, "db", source, &[key]);
    }
    assert_contains(&project.fails(&["plan"]), "sensitive");
}
