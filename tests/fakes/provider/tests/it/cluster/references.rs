//! Tests the template that is generated when a Terraform state is imported. A property may become a
//! reference to another resource only if the `.tf` source has that reference.

use std::fs;

use super::{ClusterFixture, is_deleted};

const RESOURCES: &str = "  role: { type: rehearsal_thing, properties: { name: orders } }
  table:
    type: rehearsal_thing
    properties:
      name: table
      place: { get_resource: role }
      comment: { get_attr: [role, name] }
      refs: [{ get_resource: role }]
outputs:
  literal: { value: { get_resource: role } }
  traced: { value: [{ get_resource: role }] }
";

#[test]
fn equal_strings_do_not_become_references() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fixture.up(RESOURCES);
    let id = &fixture.attributes("role")["id"];
    anneal.ok(&[
        "stack",
        "export",
        "stack",
        "--show-secrets",
        "--tfstate",
        "in.tfstate",
    ]);
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
    fixture.write_main_tf(&format!(
        r#"provider "rehearsal" {{ endpoint = "{}" }}
variable "place" {{}}
locals {{ roles = [rehearsal_thing.role.id] }}
resource "rehearsal_thing" "role" {{ name = "orders" }}
resource "rehearsal_thing" "table" {{
  name    = "table"
  place   = var.place
  comment = rehearsal_thing.role.name
  refs    = local.roles
}}
output "literal" {{ value = {id} }}
output "traced" {{ value = local.roles }}
"#,
        fixture.url
    ));
    anneal.ok(&[
        "stack",
        "import",
        "moved",
        "--tfstate",
        "in.tfstate",
        "--wait=90s",
    ]);
    let template = fixture.read("moved.yaml");
    let compact: String = template.split_whitespace().collect();
    for expected in [
        "comment:get_attr:-role-name",
        "refs:-get_resource:role",
        "traced:value:-get_resource:role",
        &format!("literal:value:{}", id.as_str().expect("an id")),
    ] {
        assert!(compact.contains(expected), "{expected} in {template}");
    }

    // The `place` property of `table` is a literal that happens to equal the id of `role`. The
    // import must not mistake the literal for a reference. To check this, replace `role` and verify
    // that `table` is not replaced.
    let changed = template.replace("name: orders", "name: orders\n      place: elsewhere");
    fs::write(fixture.in_dir("moved.yaml"), changed).unwrap();
    anneal.ok(&["up", "moved.yaml"]);
    assert_eq!(fixture.count(is_deleted), 1);
}

#[test]
fn ignored_and_unavailable_arguments_do_not_become_references() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    let role = "{ get_attr: [role, name] }";
    fixture.up(&format!(
        "  role: {{ type: rehearsal_thing, properties: {{ name: orders }} }}
  table:
    type: rehearsal_thing
    properties:
      name: table
      place: {role}
      stack: {role}
      comment: {role}
      refs: [{{ get_resource: role }}]
"
    ));
    let export = ["stack", "export", "stack", "--show-secrets"];
    anneal.ok(&[&export[..], &["--tfstate", "in.tfstate"]].concat());
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
    fixture.write_main_tf(&format!(
        r#"provider "rehearsal" {{ endpoint = "{}" }}
variable "given" {{}}
resource "rehearsal_thing" "role" {{ name = "orders" }}
resource "rehearsal_thing" "table" {{
  name    = "table"
  place   = coalesce(var.given, rehearsal_thing.role.name)
  comment = var.given != "" ? lower("ORDERS") : rehearsal_thing.role.name
  stack   = rehearsal_thing.role.name
  refs    = concat(data.rehearsal_thing.other[*].id, [rehearsal_thing.role.id])
  lifecycle {{ ignore_changes = [stack] }}
}}
"#,
        fixture.url
    ));
    let import = ["stack", "import", "moved", "--wait=90s"];
    anneal.ok(&[&import[..], &["--tfstate", "in.tfstate"]].concat());
    let template = fixture.read("moved.yaml");
    let compact: String = template.split_whitespace().collect();
    assert!(!compact.contains("get_attr"), "{template}");
    assert!(!compact.contains("get_resource"), "{template}");
    assert!(compact.contains("depends_on:-role"), "{template}");
}
