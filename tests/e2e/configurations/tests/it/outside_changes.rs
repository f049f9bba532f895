//! Tests which outside changes the text of a plan lists.
//!
//! OpenTofu 1.11 lists the same objects, with two exceptions. It misses `splat`, and it also lists
//! the objects behind module outputs that nothing reads.

use anneal_test_configurations::Project;

/// Every object's `value` is changed outside. The names say how a changed block refers to it.
const SOURCE: &str = r#"
    variable "version_number" { default = 1 }
    resource "rehearsal_thing" "all" {
      for_each = toset([
        "unread", "direct", "local", "module_input", "unused_input", "output", "same_result",
        "other_attribute", "condition", "argument", "other_argument", "gone", "gone_unread",
      ])
      name  = each.key
      value = 1
      lifecycle { ignore_changes = [value] }
    }
    resource "rehearsal_thing" "splat" {
      count = 1
      name  = "splat"
      value = 1
      lifecycle { ignore_changes = [value] }
    }
    resource "rehearsal_thing" "reverted" {
      name  = "reverted"
      value = 1
    }
    resource "rehearsal_thing" "between" {
      name = "between"
      tags = { a = rehearsal_thing.all["argument"].value * 0 }
      refs = [rehearsal_thing.all["other_argument"].value * 0]
      lifecycle { ignore_changes = [value] }
    }
    locals { value = rehearsal_thing.all["local"].value }
    module "child" {
      source = "./child"
      count  = 2
      name   = "child${count.index}"
      used   = rehearsal_thing.all["module_input"].value
      unused = rehearsal_thing.all["unused_input"].value
    }
    resource "terraform_data" "changed" {
      input = [
        var.version_number,
        local.value,
        module.child[1].value,
        rehearsal_thing.all["direct"].value,
        rehearsal_thing.all["other_attribute"].name,
        rehearsal_thing.all["gone"].id,
        rehearsal_thing.between.tags,
        rehearsal_thing.splat[*].value,
      ]
      depends_on = [rehearsal_thing.reverted]
      lifecycle {
        precondition {
          condition     = rehearsal_thing.all["condition"].value > 0
          error_message = "never"
        }
      }
    }
    resource "terraform_data" "same" { input = rehearsal_thing.all["same_result"].value * 0 }
    output "changed" { value = rehearsal_thing.all["output"].value }
"#;

const CHILD: &str = r#"
    variable "name" {}
    variable "used" {}
    variable "unused" {}
    resource "rehearsal_thing" "inner" {
      name  = var.name
      value = 1
      lifecycle { ignore_changes = [value] }
    }
    resource "terraform_data" "changed" { input = var.used }
    output "value" { value = rehearsal_thing.inner.value }
"#;

fn listed(plan: &str) -> Vec<&str> {
    let headings = plan.lines().filter_map(|line| line.strip_prefix("  # "));
    let addresses = headings.filter_map(|heading| {
        (heading.strip_suffix(" has changed")).or(heading.strip_suffix(" has been deleted"))
    });
    addresses.collect()
}

#[test]
fn plan_lists_only_the_outside_changes_that_contribute_to_its_changes() {
    let project = Project::new(SOURCE).with_provider();
    project.write("child/main.tf", CHILD);
    project.apply();
    let names = project.cloud.names();
    for name in &names {
        if name.starts_with("gone") {
            project.cloud.remove(name);
        } else {
            project.cloud.set_value(name, 7);
        }
    }
    let expected = [
        r#"rehearsal_thing.all["argument"]"#,
        r#"rehearsal_thing.all["direct"]"#,
        r#"rehearsal_thing.all["gone"]"#,
        r#"rehearsal_thing.all["local"]"#,
        r#"rehearsal_thing.all["module_input"]"#,
        r#"rehearsal_thing.all["output"]"#,
        "rehearsal_thing.splat[0]",
        "module.child[1].rehearsal_thing.inner",
    ];
    for command in [
        &["plan"][..],
        &["tofu", "plan"],
        &["plan", "-o", "markdown"],
    ] {
        assert_eq!(listed(&project.ok(command).out), expected, "{command:?}");
    }
    assert!(listed(&project.ok(&["plan", "-destroy"]).out).is_empty());

    let refresh_only = project.ok(&["plan", "-refresh-only"]).out;
    assert_eq!(listed(&refresh_only).len(), names.len(), "{refresh_only}");
    let json = project.plan_json(&[]);
    assert_eq!(
        json["resource_drift"].as_array().unwrap().len(),
        names.len()
    );
}
