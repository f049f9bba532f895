//! Tests that incremental plans mask what full plans mask, and log no secrets.

use super::{last_omitted, verified_with};

#[test]
fn module_is_evaluated_again_if_an_unknown_value_has_met_a_secret() {
    let main = r#"
resource "terraform_data" "store" { input = { key = sensitive("hunter2") } }
resource "terraform_data" "late" {}
module "repeated" {
  source = "./part"
  list   = split("-", terraform_data.late.id)
  value  = terraform_data.store.input.key
}
module "merged" {
  source = "./part"
  map    = { for part in split("-", terraform_data.late.id) : part => "" }
  extra  = { key = sensitive("hunter2") }
}
module "plain" { source = "./part" }"#;
    let part = r#"
variable "list" { default = [] }
variable "value" { default = "" }
variable "map" { default = {} }
variable "extra" { default = {} }
resource "terraform_data" "repeated" { input = [for item in var.list : var.value] }
resource "terraform_data" "merged" { input = merge(var.map, var.extra) }
output "value" { value = terraform_data.repeated.input }"#;
    let project = verified_with(main, part);
    let reader = r#"resource "terraform_data" "reader" { input = module.repeated.value }"#;
    project.write("reader.tf", reader);
    let applied = project.apply().out;
    assert!(!applied.contains("hunter2"), "{applied}");
    assert_eq!(last_omitted(&project), 2);
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 6);
}

#[test]
fn failed_attempt_is_logged_without_its_message() {
    let main = r#"module "only" { source = "./part" }"#;
    let project = verified_with(main, r#"resource "terraform_data" "item" {}"#);
    project.write("bad.tf", r#"output "bad" { value = tonumber("hunter2") }"#);
    assert!(project.fails(&["plan"]).contains("hunter2"));
    let log = project.member.as_ref().unwrap().log();
    let line = (log.lines()).find(|line| line.contains("incremental plan failed"));
    assert!(line.is_some_and(|line| line.contains("bad.tf:1")), "{log}");
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn copy_of_a_secret_from_a_skipped_module_is_masked() {
    let part = r#"
resource "terraform_data" "store" { input = sensitive("hunter2-at-length") }
resource "terraform_data" "second" { input = terraform_data.store.output }
output "copy" { value = terraform_data.second.output }"#;
    let project = verified_with(r#"module "only" { source = "./part" }"#, part);
    let reader = r#"resource "terraform_data" "reader" { input = module.only.copy }"#;
    project.write("reader.tf", reader);
    let plan = project.ok(&["plan"]).out;
    assert!(!plan.contains("hunter2"), "{plan}");
}

#[test]
fn text_that_equals_a_short_secret_of_a_skipped_module_is_no_mismatch() {
    let part = r#"resource "terraform_data" "store" { input = sensitive("orders") }"#;
    let project = verified_with(r#"module "only" { source = "./part" }"#, part);
    let queue = r#"resource "terraform_data" "queue" { input = "orders-1" }"#;
    project.write("queue.tf", queue);
    project.apply();
    assert_eq!(last_omitted(&project), 1);
}
