//! Computed provider configurations, and ephemeral and write-only values.

use anneal_test_configurations::Project;

#[test]
fn provider_is_configured_from_a_resource() {
    let project = Project::new(
        r#"
        resource "terraform_data" "cloud" { input = "@ENDPOINT@" }
        provider "rehearsal" { endpoint = terraform_data.cloud.output }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    project.apply();
    project.assert_no_changes();
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["create a", "delete a"]);
}

#[test]
fn new_credentials_change_no_object() {
    let project = Project::new(
        r#"
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = "first-token"
        }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    project.apply();
    project.edit("first-token", "second-token");
    project.assert_no_changes();
    project.edit(
        "resource",
        "resource \"rehearsal_thing\" \"b\" { name = \"b\" }\nresource",
    );
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["create a", "create b"]);
}

#[test]
fn write_only_argument_is_accepted_only_while_null() {
    let project = Project::new(
        r#"
        variable "password" {
          type      = string
          default   = null
          ephemeral = true
        }
        resource "rehearsal_thing" "a" {
          name     = "a"
          password = var.password
        }"#,
    )
    .with_provider();
    let text = project.fails(&["apply", "--yes", "-var", "password=hunter2"]);
    assert!(
        text.contains("a write-only argument") && !text.contains("hunter2"),
        "{text}"
    );
    assert!(project.cloud.names().is_empty());
    project.apply();
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn ephemeral_provider_argument_is_rejected() {
    let project = Project::new(
        r#"
        variable "token" { ephemeral = true }
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = var.token
        }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    let text = project.fails(&["apply", "--yes", "-var", "token=hunter2"]);
    assert!(
        text.contains("an ephemeral value in a provider configuration"),
        "{text}"
    );
    assert!(project.cloud.names().is_empty());
}
