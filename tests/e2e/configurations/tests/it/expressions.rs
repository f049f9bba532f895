//! Tests for expressions in Terraform configurations whose values are known only during the apply.

use anneal_test_configurations::Project;
use serde_json::json;

#[test]
fn values_keep_their_types_between_resources() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" { input = toset(["y", "x"]) }
        resource "terraform_data" "b" {
          input = { for key, value in terraform_data.a.output : key => upper(value) }
        }
        output "b" { value = terraform_data.b.output }
        output "set" { value = terraform_data.a.output }
        output "map" { value = tomap({ big = 18446744073709551617 }) }"#,
    );
    project.apply();
    assert_eq!(project.output("b"), json!({ "x": "X", "y": "Y" }));
    project.assert_no_changes();
}

#[test]
fn templates_and_files_use_values_from_resources() {
    let project = Project::new(
        r#"
        resource "terraform_data" "name" { input = "web" }
        resource "terraform_data" "page" {
          input = templatefile("page.tftpl", { name = terraform_data.name.output })
        }
        resource "terraform_data" "file" { input = file("${terraform_data.name.output}.txt") }
        output "all" { value = [terraform_data.page.output, terraform_data.file.output] }"#,
    );
    project.write("page.tftpl", r#"${upper(name)}: ${file("web.txt")}"#);
    project.write("web.txt", "text");
    project.apply();
    assert_eq!(project.output("all"), json!(["WEB: text", "text"]));
    project.assert_no_changes();
}

#[test]
fn output_that_needs_a_file_is_set_by_the_first_apply() {
    let project = Project::new(
        r#"
        resource "terraform_data" "name" { input = "web.txt" }
        output "text" { value = file(terraform_data.name.output) }"#,
    );
    project.write("web.txt", "text");
    project.apply();
    assert_eq!(project.output("text"), "text");
    project.assert_no_changes();
}

#[test]
fn impure_functions_change_at_each_apply_unless_ignored() {
    let project = Project::new(
        r#"
        resource "terraform_data" "fresh" { input = uuid() }
        resource "terraform_data" "first" {
          input = "${timestamp()} ${uuid()}"
          lifecycle { ignore_changes = [input] }
        }
        output "fresh" { value = terraform_data.fresh.output }
        output "first" { value = terraform_data.first.output }"#,
    );
    let apply = || {
        project.apply();
        ["fresh", "first"].map(|name| project.output(name))
    };
    let [fresh, first] = apply();
    assert_eq!(project.actions(&[]), ["terraform_data.fresh: update"]);
    let second = apply();
    assert_ne!(second[0], fresh);
    assert_eq!(second[1], first);
}

#[test]
fn failed_conditions_stop_the_dependents() {
    let project = Project::new(
        r#"
        resource "rehearsal_thing" "a" {
          name = "a"
          lifecycle {
            postcondition {
              condition     = self.id == "impossible"
              error_message = "Unexpected id for ${self.name}."
            }
          }
        }
        resource "rehearsal_thing" "b" {
          name       = "b"
          depends_on = [rehearsal_thing.a]
        }
        resource "terraform_data" "size" { input = 1 }
        resource "rehearsal_thing" "c" {
          name = "c"
          lifecycle {
            precondition {
              condition     = terraform_data.size.output > 1
              error_message = "Too small."
            }
          }
        }"#,
    )
    .with_provider();
    let text = project.fails(&["apply", "--yes"]);
    assert!(
        text.contains("Unexpected id for a.") && text.contains("Too small."),
        "{text}"
    );
    assert_eq!(project.cloud.names(), ["a"]);
    project.edit("==", "!=");
    project.edit("input = 1", "input = 2");
    project.apply();
    assert_eq!(project.cloud.names(), ["a", "b", "c"]);
    project.assert_no_changes();
    project.destroy();
    assert!(project.cloud.names().is_empty());
}

#[test]
fn data_source_that_depends_on_a_resource_is_read_again_for_each_apply() {
    let project = Project::new(
        r#"
        resource "terraform_data" "name" { input = "outside" }
        data "rehearsal_thing" "found" { name = terraform_data.name.output }
        resource "rehearsal_thing" "copy" {
          name  = "copy"
          value = data.rehearsal_thing.found.value
        }"#,
    )
    .with_provider();
    project.cloud.insert("outside", 1);
    project.apply();
    project.assert_no_changes();
    project.cloud.set_value("outside", 2);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.copy: update"]);
    project.apply();
    assert_eq!(project.cloud.object("copy")["value"], 2);
    project.assert_no_changes();
}

#[test]
fn removing_prevent_destroy_allows_the_deletion() {
    let project = Project::new(
        "resource \"terraform_data\" \"a\" {\n lifecycle { prevent_destroy = true }\n}",
    );
    project.apply();
    assert!(
        project
            .fails(&["destroy", "--yes"])
            .contains("prevent_destroy")
    );
    project.edit("true", "false");
    project.destroy();
}

#[test]
fn deepest_argument_is_applied_and_exported() {
    let value = format!("{}1{}", "{ a = ".repeat(61), " }".repeat(61));
    let project = Project::new(&format!(
        r#"
        resource "terraform_data" "a" {{ input = {value} }}
        output "a" {{ value = terraform_data.a.output }}"#
    ));
    project.apply();
    project.assert_no_changes();
    let state = project.ok(&["tofu", "state", "pull"]).out;
    assert!(state.contains("terraform_data"), "{state}");
}
