//! Tests that the `stack` commands use Terraform's addresses and terms for a stack that was
//! declared by a Terraform configuration.

use anneal_test_configurations::Project;

use super::events;

const NAME: &str = r#"module.a["eu%2Fwest"]/terraform_data.x[0]"#;
const ADDRESS: &str = r#"module.a["eu/west"].terraform_data.x[0]"#;

fn project(resource_body: &str) -> Project {
    let project = Project::new(
        r#"
variable "password" {
  default   = "swordfish"
  sensitive = true
}
module "a" {
  source   = "./a"
  for_each = toset(["eu/west"])
}
resource "terraform_data" "after" { depends_on = [module.a] }"#,
    );
    let child = format!("resource \"terraform_data\" \"x\" {{\n count = 1\n{resource_body}\n}}\n");
    project.write("a/main.tf", &child);
    project
}

#[test]
fn commands_show_and_accept_addresses() {
    let project = project("input = toset([1])");
    let shown = [
        project.apply().out,
        events(&project),
        project.ok(&["stack", "resources", "app"]).out,
        project
            .ok(&["stack", "events", "app", "--resource", ADDRESS])
            .out,
        project.ok(&["resource", "show", "app", ADDRESS]).out,
        project.ok(&["resource", "show", "app", NAME]).out,
        project
            .ok(&["resource", "show", "app", "terraform_data.after"])
            .out,
        project.ok(&["resource", "explain", "app", ADDRESS]).out,
    ];
    for text in shown {
        assert!(text.contains(ADDRESS), "{text}");
        assert!(!text.contains("%2F") && !text.contains('$'), "{text}");
    }
    let resource = project.anneal().json(&["resource", "show", "app", ADDRESS]);
    assert_eq!(resource.unwrap()["name"], NAME);
}

#[test]
fn failures_and_wait_reasons_show_addresses() {
    let project = project("provisioner \"local-exec\" { command = \"false\" }");
    let shown = [
        project.fails(&["apply", "--yes"]),
        project.ok(&["stack", "explain", "app"]).out,
        project
            .ok(&["resource", "explain", "app", "terraform_data.after"])
            .out,
    ];
    for text in shown {
        assert!(text.contains(ADDRESS) && !text.contains("%2F"), "{text}");
    }
}

#[test]
fn stack_show_prints_the_sources() {
    let project = project("");
    project.apply();
    let masked = project.ok(&["stack", "show", "app", "--template"]).out;
    assert!(
        masked.contains("a/main.tf\nresource \"terraform_data\" \"x\""),
        "{masked}"
    );
    assert!(!masked.contains("swordfish"), "{masked}");
    let full = project.ok(&["stack", "show", "app", "--template", "--show-secrets"]);
    assert!(full.out.contains(&project.read("main.tf")), "{}", full.out);
}
