//! Tests that previews and drift checks show old and new values, but never hidden values.

use std::fs;
use std::path::Path;

use crate::program::{CliOutput, anneal_in};
use serde_json::Value;
use tempfile::TempDir;

const STACK: &str = "heat_template_version: 2021-04-16
parameters:
  port: { type: number, default: 80 }
  password: { type: string, hidden: true, default: swordfish }
resources:
  conf:
    type: Anneal::File
    properties:
      path: HOME/conf
      content:
        str_replace:
          template: \"first\\nport = PORT\\nlast\\n\"
          params: { PORT: { get_param: port } }
  login:
    type: Anneal::File
    properties: { path: HOME/login, content: { get_param: password } }
  vault:
    type: Anneal::Directory
    properties: { path: { list_join: [/, [HOME, { get_param: password }]] } }
  copy:
    type: Anneal::Command
    properties:
      environment: { PORT: { get_param: port }, PASSWORD: { get_param: password } }
      create: 'true'
      update: 'true'
      delete: 'true'
outputs:
  password: { value: { get_param: password } }
";

fn directory() -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    run(dir, &["up", "-f", "shop.yaml"]);
    directory
}

fn run(dir: &Path, arguments: &[&str]) -> CliOutput {
    let result = anneal_in(dir, arguments);
    let output = format!("{}{}", result.stdout, result.stderr);
    assert_eq!(result.code, 0, "{arguments:?}: {output}");
    assert!(!output.contains("swordfish"), "{arguments:?}: {output}");
    result
}

#[test]
fn preview_shows_old_and_new_values() {
    let directory = directory();
    let dir = directory.path();
    let preview = ["up", "-f", "shop.yaml", "--preview", "-p", "port=8080"];
    let output = run(dir, &preview).stdout;
    for line in ["- port = 80\n", "+ port = 8080\n", "environment.PORT: "] {
        assert!(output.contains(line), "{line}: {output}");
    }
    assert!(
        !output.contains("first") && !output.contains("last"),
        "{output}"
    );
    assert!(output.contains("--plan "), "{output}");

    let output = run(dir, &[&preview[..], &["-o", "json"]].concat()).stdout;
    let output: Value = serde_json::from_str(&output).expect("JSON");
    let resources = output["resources"].as_array().expect("a list");
    let conf = resources.iter().find(|resource| resource["name"] == "conf");
    let change = &conf.expect("the resource is in the preview")["changes"][0];
    assert_eq!(change["property"], "content");
    assert_eq!(change["before"], "first\nport = 80\nlast\n");
    assert_eq!(change["after"], "first\nport = 8080\nlast\n");
}

#[test]
fn drifted_and_edited_property_shows_the_actual_value() {
    let directory = directory();
    let dir = directory.path();
    let added = "x".repeat(600);
    let actual = format!("first\n{added}\nport = 81\nlast\n");
    fs::write(dir.join("conf"), actual).expect("the file can be written");
    fs::write(dir.join("login"), "halibut").expect("the file can be written");
    let edits = ["-p", "port=8080", "-p", "password=herring"];
    let plan = run(dir, &[&["plan", "shop.yaml"][..], &edits].concat()).stdout;
    let expected =
        format!("content:\n        - {added}\n        - port = 81\n        + port = 8080\n");
    assert!(plan.contains(&expected), "{plan}");
    assert!(
        !plan.contains("halibut") && !plan.contains("herring"),
        "{plan}"
    );
}

#[test]
fn restarted_process_has_not_drifted() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  web: { type: Anneal::Process, properties: { command: exec sleep 120 } }
";
    fs::write(dir.join("shop.yaml"), template).expect("a template");
    run(dir, &["up", "-f", "shop.yaml", "--drift", "report"]);
    run(dir, &["resource", "restart", "shop", "web"]);
    let plan = anneal_in(dir, &["plan", "shop.yaml"]).stdout;
    let check = anneal_in(dir, &["stack", "check", "shop"]).stdout;
    run(dir, &["stack", "delete", "shop", "--wait"]);
    assert!(plan.contains("The stack matches the template"), "{plan}");
    assert!(check.contains(" 0 drifted"), "{check}");
}

#[test]
fn hidden_value_change_is_reported_without_values() {
    let directory = directory();
    let dir = directory.path();
    let with = |password| ["up", "-f", "shop.yaml", "--preview", "-p", password];
    let table = run(dir, &with("password=halibut")).stdout;
    assert!(table.contains("content: a hidden value differs"), "{table}");
    let arguments = [&with("password=halibut")[..], &["-o", "json"]].concat();
    let json = run(dir, &arguments).stdout;
    for output in [table, json] {
        assert!(!output.contains("halibut"), "{output}");
    }

    fs::write(dir.join("login"), "manual edit").expect("the file can be written");
    fs::write(dir.join("conf"), "first\nport = 81\nlast\n").expect("the file can be written");
    let check = run(dir, &["stack", "check", "shop"]).stdout;
    assert!(check.contains("content: a hidden value differs"), "{check}");
    for line in ["- port = 81\n", "+ port = 80\n"] {
        assert!(check.contains(line), "{check}");
    }
}

#[test]
fn hidden_values_appear_in_no_output() {
    let directory = directory();
    let dir = directory.path();
    for arguments in [
        &["stack", "show", "shop"][..],
        &["stack", "resources", "shop"],
        &["stack", "events", "shop"],
        &["stack", "graph", "shop"],
        &["stack", "show", "shop", "--template"],
        &["resource", "show", "shop", "login"],
        &["resource", "show", "shop", "copy"],
        &["resource", "show", "shop", "vault"],
        &["up", "-f", "shop.yaml"],
    ] {
        run(dir, arguments);
        run(dir, &[arguments, &["-o", "json"]].concat());
    }
    // As in Terraform, `output` masks secrets only in the table of all outputs.
    run(dir, &["output", "shop"]);
    let named = ["output", "shop", "password"];
    assert!(anneal_in(dir, &named).stdout.contains("swordfish"));
}

#[test]
fn resource_show_includes_report_only_drift() {
    let directory = directory();
    let dir = directory.path();
    run(dir, &["up", "-f", "shop.yaml", "--drift", "report"]);
    fs::write(dir.join("conf"), "first\nport = 81\nlast\n").expect("the file can be written");
    run(dir, &["stack", "check", "shop"]);
    let output = run(dir, &["resource", "show", "shop", "conf"]).stdout;
    assert!(
        output.contains("port = 81") && output.contains("port = 80"),
        "{output}"
    );
}
