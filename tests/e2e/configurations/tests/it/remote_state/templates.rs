//! Tests for templates that read an existing stack through an `OS::Heat::Stack` resource with
//! `external_id`.

use anneal_test_configurations::Project;
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use super::{apply_sibling, apply_template, assert_contains, net_was, show};

const READER: &str = "
heat_template_version: 2021-04-16
resources:
  net: { type: OS::Heat::Stack, external_id: net }
  server:
    type: OS::Heat::Value
    depends_on: net
    properties: { value: { get_attr: [net, outputs, address] } }
outputs:
  got: { value: { get_attr: [server, value] } }
  id: { value: { get_resource: net } }
";

fn set_address(project: &Project, address: &str) {
    let template = format!(
        "heat_template_version: 2021-04-16\n\
         resources: {{ port: {{ type: OS::Heat::Value, properties: {{ value: {address} }} }} }}\n\
         outputs: {{ address: {{ value: {{ get_attr: [port, value] }} }} }}"
    );
    apply_template(project, "net", &template, &[]);
}

fn project_with_net() -> Project {
    let project = Project::new("").served();
    set_address(&project, "first");
    project
}

fn plan_error(project: &Project, template: &str) -> String {
    project.write("../reader.yaml", template);
    project.fails(&["plan", "../reader.yaml"])
}

#[test]
fn reader_follows_the_source_only_when_applied_and_never_deletes_it() {
    let project = project_with_net();
    apply_template(&project, "web", READER, &[]);
    let outputs = json!({ "got": "first", "id": "net" });
    assert_eq!(show(&project, "web")["outputs"], outputs);

    set_address(&project, "second");
    let stack = show(&project, "web");
    assert_eq!(stack["out_of_date"], net_was("changed", &["address"]));
    assert_eq!(stack["outputs"], outputs);

    apply_template(&project, "web", READER, &[]);
    let stack = show(&project, "web");
    assert_eq!(stack["out_of_date"], Value::Null);
    assert_eq!(stack["outputs"]["got"], "second");

    project.ok(&["stack", "rollback", "web", "--to", "1", "--yes", "--wait"]);
    let stack = show(&project, "web");
    assert_eq!(stack["out_of_date"], net_was("changed", &["address"]));
    assert_eq!(stack["outputs"], outputs);

    project.ok(&["stack", "delete", "web", "--wait"]);
    assert_eq!(show(&project, "net")["outputs"]["address"], "second");
}

#[test]
fn template_reads_a_configuration_by_id() {
    let project = Project::new("").served();
    let source = r#"output "address" { value = { v4 = tolist(["a", "b"]) } }"#;
    apply_sibling(&project, "net", source, &[]);
    let id = format!("external_id: '{}'", show(&project, "net")["id"]);
    let reader = READER.replace("external_id: net", &id);
    let reader = reader.replace("address]", "address, v4, 1]");
    apply_template(&project, "web", &reader, &[]);
    assert_eq!(show(&project, "web")["outputs"]["got"], "b");
}

#[test]
fn missing_stack_or_output_fails_the_plan() {
    let project = project_with_net();
    let error = plan_error(&project, &READER.replace("id: net", "id: gone"));
    assert_contains(&error, "stack gone does not exist");
    let reader = READER.replace("[server, value]", "[net, outputs, adress]");
    assert_contains(&plan_error(&project, &reader), "did you mean `address`?");
}

#[test]
fn validation_without_a_cluster_warns_that_the_source_is_not_checked() {
    let project = Project::new("");
    project.write("../reader.yaml", READER);
    let output = project.ok(&["validate", "../reader.yaml"]);
    assert_contains(&(output.out + &output.err), "not checked without a cluster");
}

#[test]
fn template_cannot_forge_the_record_of_a_source() {
    let project = Project::new("").served();
    let template = "heat_template_version: 2021-04-16\n\
                    parameters: { $stack_outputs.net: { type: json, default: {} } }";
    assert_contains(&plan_error(&project, template), "is reserved");
}

#[test]
fn scaling_signal_reuses_the_recorded_outputs() {
    let template = "
heat_template_version: 2021-04-16
resources:
  net: { type: OS::Heat::Stack, external_id: net }
  group:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 2
      resource:
        type: OS::Heat::Value
        properties: { value: { get_attr: [net, outputs, address] } }
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: { get_resource: group }
      adjustment_type: change_in_capacity
      scaling_adjustment: 1
outputs:
  got: { value: { get_attr: [group, outputs_list, value] } }
";
    let project = project_with_net();
    apply_template(&project, "web", template, &[]);
    set_address(&project, "second");
    project.ok(&["resource", "signal", "web", "grow"]);
    let stack = eventually("the group has grown", TEST_TIMEOUT, || {
        let stack = show(&project, "web");
        if stack["outputs"]["got"][1].is_string() {
            Ok(stack)
        } else {
            Err(stack.to_string())
        }
    });
    assert_eq!(stack["outputs"]["got"], json!(["first", "first"]));
    assert_eq!(stack["out_of_date"], net_was("changed", &["address"]));
}
