//! Tests that an incremental plan sees edits to the constructs of recent Terraform releases.

use super::{create, headings, last_omitted, served, write_files};

const FILES: [(&str, &str); 2] = [("main.tf", MAIN), ("leaf/main.tf", LEAF)];

/// The stored input starts as null, because a stack with a write-only value is always planned in
/// full.
const MAIN: &str = r#"
resource "terraform_data" "base" { input = «null|2» }
module "leaf" {
  source = "./leaf"
  count  = 2
  token  = terraform_data.base.output
  id     = "id-${count.index}"
}
module "reader" {
  source = "./reader"
  value  = module.leaf[0].port
}
"#;

const LEAF: &str = r#"
variable "token" {}
variable "id" {}
resource "terraform_data" "plain" { input = convert("1", «string|number») }
resource "terraform_data" "stored" {
  store { input = var.token }
}
resource "terraform_data" "found" { count = «0|1» }
import {
  for_each = «[]|[var.id]»
  to       = terraform_data.found[each.key]
  id       = each.value
}
output "port" {
  value = 80
  type  = «number|string»
}
"#;

const READER: &str = r#"
variable "value" {}
resource "terraform_data" "copy" { input = var.value }
"#;

#[test]
fn edits_of_types_imports_and_stored_inputs_are_seen() {
    let project = served("verify");
    project.write("reader/main.tf", READER);
    write_files(&project, &FILES, 0);
    create(&project);
    project.assert_no_changes();
    assert!(last_omitted(&project) > 0);
    for (choices, change) in [
        (0b1, "module.leaf[1].terraform_data.stored will be updated"),
        (0b10, "module.leaf[1].terraform_data.plain will be updated"),
        (
            0b1100,
            "module.leaf[1].terraform_data.found[0] will be imported",
        ),
        (0b10000, "module.reader.terraform_data.copy will be updated"),
    ] {
        write_files(&project, &FILES, choices);
        let changes = headings(&project, &[]);
        assert!(
            changes.iter().any(|it| it.starts_with(change)),
            "{change}: {changes:?}"
        );
    }
    write_files(&project, &FILES, 0b11111);
    project.apply();
    project.assert_no_changes();
}
