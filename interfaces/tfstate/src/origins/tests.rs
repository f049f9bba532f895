//! Tests for tracing an argument back to the references in the Terraform source.

use serde_json::json;

use super::*;
use crate::outline::read;

const ROOT: &str = r#"
variable "name" {}
locals {
  role     = a_role.r.name
  settings = { label = var.name, role = a_role.r.id }
  cycle    = concat(local.cycle, local.cycle)
}
module "net" {
  source = "./net"
  owner  = local.role
}
"#;
const MODULE: &str = r#"
output "ids" { value = a_net.n[*].id }
resource "a_net" "n" { owner = var.owner }
"#;

/// Traces the string `"same"`, located at `path` in instance 1 of `resource`. `body` is the source
/// of the block `a_thing.it`. In `path`, `*` and numbers select elements.
fn origins_in(resource: &str, body: &str, path: &str) -> String {
    let root = format!("{ROOT}resource \"a_thing\" \"it\" {{\n{body}\n}}\n");
    let mut sources = Sources::default();
    sources.add("", &[read(&root).unwrap()], &Values::new());
    sources.add("net", &[read(MODULE).unwrap()], &Values::new());
    let steps = path.split('.').map(|step| match step.parse::<u64>() {
        Ok(index) => Step::Element(Some(index.into())),
        Err(_) if step == "*" => Step::Element(None),
        Err(_) => Step::Name(step.to_owned()),
    });
    let path: Vec<Step> = steps.collect();
    let targets = sources.of_argument(resource, Some(&json!(1)), &path, "same");
    let shown = targets.into_iter().map(|target| {
        let key = target.key.map(|key| format!("[{key}]")).unwrap_or_default();
        format!("{}{key}.{}", target.resource, target.attribute)
    });
    shown.collect::<Vec<_>>().join(" ")
}

#[test]
fn references_are_followed_through_value_preserving_expressions() {
    let dynamic = "dynamic \"b\" {\n for_each = a_net.n\n content { x = b.value.id }\n}";
    for (body, path, expected) in [
        ("x = a_role.r.arn", "x", "a_role.r.arn"),
        ("x = \"${a_role.r.arn}\"", "x", "a_role.r.arn"),
        ("x = local.role", "x", "a_role.r.name"),
        ("x = local.settings", "x.role", "a_role.r.id"),
        ("x = a_net.n[count.index].id", "x", "a_net.n[1].id"),
        ("x = a_net.n.0.id", "x", "a_net.n[0].id"),
        (
            "x = element(a_net.n.*.id, count.index + 1)",
            "x",
            "a_net.n.id",
        ),
        (
            "x = [for k, n in a_net.n : n.id if k != \"a\"]",
            "x.0",
            "a_net.n.id",
        ),
        (
            "x = var.n > 0 ? try(a_net.n[0].id, \"\") : null",
            "x",
            "a_net.n[0].id",
        ),
        (
            "x = flatten([module.net.ids, [\"b\"]])",
            "x.*",
            "module.net.a_net.n.id",
        ),
        (
            "x = lookup({\n a = a_role.r.id\n b = 1\n}, \"a\", null)",
            "x",
            "a_role.r.id",
        ),
        (
            "for_each = a_net.n\nx = each.value.id",
            "x",
            "a_net.n[1].id",
        ),
        (
            "b { x = var.name }\nb { x = a_role.r.id }",
            "b.1.x",
            "a_role.r.id",
        ),
        (dynamic, "b.0.x", "a_net.n.id"),
    ] {
        assert_eq!(origins_in("a_thing.it", body, path), expected, "{body}");
    }
    assert_eq!(
        origins_in("module.net.a_net.n", "", "owner"),
        "a_role.r.name"
    );
}

#[test]
fn other_values_have_no_origin() {
    let deep = format!("x = a_role.r{}.id", ".*[0]".repeat(10_000));
    for (body, path) in [
        ("x = \"same\"\ny = a_role.r.id", "x"),
        ("x = var.name\ndepends_on = [a_role.r]", "x"),
        ("x = \"a_role.r.id\" # a_role.r.id", "x"),
        ("x = \"${a_role.r.id}${var.name}\"", "x"),
        ("x = lower(a_role.r.id)", "x"),
        ("x = a_role.r.id != \"\" ? var.name : null", "x"),
        ("x = var.names[a_role.r.id]", "x"),
        ("x = local.settings", "x.label"),
        ("x = [a_role.r.id, \"same\"]", "x.1"),
        ("x = [a_role.r.id, \"same\"]", "x.*"),
        ("x = [for a_role in var.all : a_role.r.id]", "x.0"),
        ("x = concat([a_role.r.id], local.cycle)", "x.*"),
        ("b { x = var.name }\nb { x = a_role.r.id }", "b.0.x"),
        (&deep, "x"),
    ] {
        assert_eq!(origins_in("a_thing.it", body, path), "", "{body}");
    }
}
