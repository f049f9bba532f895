//! Tests `terraform_remote_state` when the configuration that it refers to is managed by Anneal.
//! The outputs must then come from that configuration's stack instead of a Terraform state file.

use anneal_test_configurations::Project;
use serde_json::{Value, json};

use super::{apply_sibling, apply_template, assert_contains, net_was, show, write_state};

const NET: &str = r#"
    terraform {
      backend "s3" {
        bucket     = "states"
        key        = "net.tfstate"
        secret_key = "never-stored"
      }
    }
    resource "terraform_data" "vpc" { input = "10.0.0.0/16" }
    output "cidr" { value = terraform_data.vpc.output }
    output "zones" { value = toset(["a", "b"]) }
    output "unused" { value = 1 }
"#;

const BY_BACKEND: &str = r#"
    data "terraform_remote_state" "net" {
      backend  = "s3"
      # The unsupported setting keeps a plan without the stack from contacting AWS.
      config   = { bucket = "states", key = "net.tfstate", use_fips_endpoint = true }
      defaults = { size = 3, cidr = "default" }
    }
"#;

const BY_NAME: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "anneal"
      config  = { stack = "net" }
    }
"#;

const SERVER: &str = r#"
    resource "terraform_data" "server" { input = data.terraform_remote_state.net.outputs.cidr }
    output "cidr" { value = terraform_data.server.output }
"#;

/// Returns a project whose `main.tf` consists of `data_source` and `body`. Also applies a second
/// stack, `net`, whose outputs the data source can read.
fn reader(data_source: &str, body: &str) -> Project {
    let project = Project::new(&format!("{data_source}{body}")).served();
    apply_sibling(&project, "net", NET, &[]);
    project
}

#[test]
fn same_backend_resolves_to_the_stack_and_keeps_types() {
    let body = r#"
        locals { net = data.terraform_remote_state.net.outputs }
        output "read" { value = [local.net.cidr, local.net.size, local.net.zones == toset(["a", "b"])] }
    "#;
    let project = reader(BY_BACKEND, body);
    project.apply();
    assert_eq!(project.output("read"), json!(["10.0.0.0/16", 3, true]));
    project.assert_no_changes();

    apply_sibling(
        &project,
        "net",
        &format!("{NET}output \"size\" {{ value = 5 }}"),
        &[],
    );
    assert_eq!(
        show(&project, "app")["out_of_date"],
        net_was("changed", &[])
    );
    project.apply();
    assert_eq!(project.output("read")[1], 5);
}

#[test]
fn outputs_keep_their_collection_types() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" { input = tomap({ ports = tolist([1, 2]) }) }
        output "map" { value = terraform_data.a.output }
        output "set" {
          value     = toset(["x"])
          sensitive = true
        }
        "#,
    );
    project.apply();
    let listing = project.ok(&["output", "-json"]).out;
    let state = project.ok(&["stack", "export", "app", "--tfstate", "--show-secrets"]);
    let state: Value = serde_json::from_str(&state.out).unwrap();
    for outputs in [&serde_json::from_str(&listing).unwrap(), &state["outputs"]] {
        assert_eq!(outputs["map"]["type"], json!(["map", ["list", "number"]]));
        assert_eq!(outputs["set"]["type"], json!(["set", "string"]));
    }
}

#[test]
fn reader_is_out_of_date_until_it_applies_the_changed_output() {
    let project = reader(BY_BACKEND, SERVER);
    project.apply();
    apply_sibling(&project, "net", &NET.replace("value = 1", "value = 2"), &[]);
    assert_eq!(show(&project, "app")["out_of_date"], Value::Null);
    project.assert_no_changes();

    apply_sibling(&project, "net", &NET.replace("10.0.", "10.1."), &[]);
    let expected = net_was("changed", &["cidr"]);
    assert_eq!(show(&project, "app")["out_of_date"], expected);
    let change = "output cidr of stack net has changed";
    assert_contains(&project.ok(&["stack", "list"]).out, change);
    let shown = project.ok(&["stack", "show", "app"]).out;
    assert_contains(&shown, change);
    assert_contains(&shown, "anneal apply --stack app");
    assert_eq!(project.output("cidr"), "10.0.0.0/16");

    project.apply();
    assert_eq!(project.output("cidr"), "10.1.0.0/16");
    assert_eq!(show(&project, "app")["out_of_date"], Value::Null);
}

#[test]
fn apply_clears_the_report_even_if_no_resource_changes() {
    let body = r#"output "set" { value = data.terraform_remote_state.net.outputs.cidr != "" }"#;
    let project = reader(BY_NAME, body);
    project.apply();
    apply_sibling(&project, "net", &NET.replace("10.0.", "10.1."), &[]);
    let plan = project.anneal().run(&["plan", "--detailed-exitcode"]);
    assert_eq!(plan.code, 2, "{plan:?}");
    assert_contains(&plan.out, "reads from other stacks have changed");
    project.apply();
    assert_eq!(show(&project, "app")["out_of_date"], Value::Null);
    project.assert_no_changes();
}

#[test]
fn targeted_apply_leaves_the_reader_out_of_date() {
    let other = r#"
        resource "terraform_data" "other" { input = data.terraform_remote_state.net.outputs.cidr }
    "#;
    let project = reader(BY_NAME, &format!("{SERVER}{other}"));
    project.apply();
    apply_sibling(&project, "net", &NET.replace("10.0.", "10.1."), &[]);
    project.ok(&["apply", "--yes", "-target", "terraform_data.other"]);
    let expected = net_was("changed", &["cidr"]);
    assert_eq!(show(&project, "app")["out_of_date"], expected);
}

#[test]
fn saved_plan_is_stale_once_an_output_has_changed() {
    let body = r#"output "cidr" { value = data.terraform_remote_state.net.outputs.cidr }"#;
    let project = reader(BY_NAME, body);
    project.ok(&["plan", "--out", "../saved"]);
    apply_sibling(&project, "net", &NET.replace("10.0.", "10.1."), &[]);
    let error = project.fails(&["apply", "--yes", "../saved"]);
    assert_contains(&error, "an output of another stack has changed");
}

#[test]
fn saved_plan_depends_only_on_the_outputs_that_it_reads_through_a_local() {
    let alias = "locals { net = data.terraform_remote_state.net.outputs }";
    for (value, edit, is_stale) in [
        ("local.net.cidr", ("value = 1", "value = 2"), false),
        ("local.net.cidr", ("10.0.", "10.1."), true),
        ("length(local.net)", ("value = 1", "value = 2"), true),
    ] {
        let project = reader(BY_NAME, alias);
        project.write("use.tf", &format!("output \"v\" {{ value = {value} }}"));
        project.ok(&["plan", "--out", "../saved"]);
        apply_sibling(&project, "net", &NET.replace(edit.0, edit.1), &[]);
        let applied = project.anneal().run(&["apply", "--yes", "../saved"]);
        let is_refused = applied.err.contains("an output of another stack");
        assert_eq!(
            (applied.code != 0, is_refused),
            (is_stale, is_stale),
            "{applied:#?}"
        );
    }
}

#[test]
fn output_that_becomes_sensitive_reaches_its_reader() {
    let project = reader(BY_NAME, SERVER);
    project.apply();
    let marked = NET.replace(
        "{ value = terraform",
        "{\nsensitive = true\nvalue = terraform",
    );
    let marked = marked.replace("vpc.output }", "vpc.output\n}");
    project.write("../net/main.tf", &marked);
    let preview = project.anneal().run(&["plan", "../net", "--downstream"]);
    assert_contains(&preview.out, "reads the output cidr");
    apply_sibling(&project, "net", &marked, &[]);
    assert_eq!(
        show(&project, "app")["out_of_date"],
        net_was("changed", &["cidr"])
    );
}

#[test]
fn reader_reports_a_deleted_or_recreated_source_and_can_be_destroyed() {
    let project = reader(BY_BACKEND, SERVER);
    project.apply();
    project.ok(&["destroy", "--yes", "../net"]);
    assert_eq!(
        show(&project, "app")["out_of_date"],
        net_was("deleted", &[])
    );
    let error = project.fails(&["plan"]);
    assert_contains(&error, "s3:states/net.tfstate");

    apply_sibling(&project, "net", NET, &[]);
    let expected = net_was("recreated", &[]);
    assert_eq!(show(&project, "app")["out_of_date"], expected);
    project.ok(&["destroy", "--yes", "../net"]);
    project.destroy();
}

#[test]
fn several_stacks_with_the_same_backend_are_ambiguous() {
    let project = reader(BY_BACKEND, SERVER);
    apply_sibling(&project, "foreign", NET, &["--namespace", "other"]);
    project.ok(&["plan"]);
    apply_sibling(&project, "copy", NET, &["--stack", "copy"]);
    let error = project.fails(&["plan"]);
    assert_contains(&error, "default/copy,");
    assert_contains(&error, "default/net;");
}

#[test]
fn local_backend_prefers_the_stack_to_its_former_state_file() {
    let project = Project::new(super::READER).served();
    write_state(&project, "stale");
    let network = r#"output "zone" { value = "current" }"#;
    project.write("network/main.tf", network);
    project.ok(&["apply", "--yes", "--start-empty", "./network"]);
    project.apply();
    assert_eq!(project.output("server")["zone"], "current");
}

#[test]
fn configuration_reads_the_outputs_of_a_template() {
    let project = Project::new(&format!("{BY_NAME}{SERVER}")).served();
    let template = "heat_template_version: 2021-04-16\noutputs: { cidr: { value: [a, 1] } }";
    apply_template(&project, "net", template, &[]);
    project.apply();
    assert_eq!(project.output("cidr"), json!(["a", 1]));
}

#[test]
fn output_without_a_value_is_an_error() {
    let project = Project::new(&format!("{BY_NAME}{SERVER}")).served();
    let failing = r#"
        resource "terraform_data" "vpc" {
          lifecycle {
            postcondition {
              condition     = self.id == ""
              error_message = "Never holds."
            }
          }
        }
        resource "terraform_data" "subnet" { input = terraform_data.vpc.id }
        output "cidr" { value = terraform_data.subnet.output }
    "#;
    project.write("../net/main.tf", failing);
    project.fails(&["apply", "--yes", "../net"]);
    let error = project.fails(&["plan"]);
    assert_contains(&error, "output cidr of stack net is not available");
}

#[test]
fn output_of_a_failed_apply_has_its_last_value() {
    let project = Project::new(&format!("{BY_NAME}{SERVER}")).served();
    let net = r#"
        variable "cidr" { default = "old" }
        resource "terraform_data" "vpc" {
          input            = var.cidr
          triggers_replace = var.cidr
          provisioner "local-exec" { command = "test ${var.cidr} != broken" }
        }
        output "cidr" { value = terraform_data.vpc.output }
    "#;
    project.write("../net/main.tf", net);
    project.ok(&["apply", "--yes", "../net"]);
    let added = r#"output "added" { value = terraform_data.vpc.id }"#;
    project.write("../net/added.tf", added);
    project.fails(&["apply", "--yes", "../net", "-var=cidr=broken"]);
    let whole = r#"
        locals { net = data.terraform_remote_state.net.outputs }
        output "added" { value = try(local.net.added, "none") }
    "#;
    project.write("whole.tf", whole);
    project.apply();
    assert_eq!(project.output("cidr"), "old");
    assert_eq!(project.output("added"), "none");

    let repair = project.ok(&["plan", "../net", "-var=cidr=new"]).out;
    assert_contains(&repair, r#""old" -> (known after apply)"#);
    project.ok(&["apply", "--yes", "../net", "-var=cidr=new"]);
    project.apply();
    assert_eq!(project.output("cidr"), "new");
}
