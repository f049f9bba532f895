//! Tests incremental plans after a provider upgrade.

use super::{create, last_omitted, served};

#[test]
fn module_is_not_omitted_while_its_objects_need_an_upgrade() {
    let main = r#"
terraform {
  required_providers {
    rehearsal = { source = "hashicorp/rehearsal", version = "1.0.0" }
  }
}
module "old" { source = "./part" }
module "plain" { source = "./plain" }
output "step" { value = "first" }
"#;
    let part = r#"
resource "rehearsal_thing" "thing" { name = "thing" }
output "comment" { value = rehearsal_thing.thing.comment }"#;
    let project = served("verify").with_provider();
    project.write("plain/main.tf", r#"resource "terraform_data" "item" {}"#);
    project.write("part/main.tf", part);
    project.write("main.tf", main);
    create(&project);
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 2);

    project.install_provider("1.1.0", "REHEARSAL_SCHEMA_VERSION=2");
    project.edit("1.0.0", "1.1.0");
    project.edit("first", "second");
    let applied = project.apply().out;
    assert!(!applied.contains("rehearsal_thing.thing"), "{applied}");
    project.edit(r#""second""#, "module.old.comment");
    let plan = project.ok(&["plan"]).out;
    assert!(plan.contains(r#""second" -> "upgraded""#), "{plan}");
    assert_eq!(last_omitted(&project), 1);
}
