//! Tests that an apply evaluates `check` blocks against the objects that it has changed.

use anneal_test_configurations::Project;

const SERVICE: &str = r#"
    resource "rehearsal_thing" "service" {
      name  = "service"
      value = 1
    }
    module "health" {
      source = "./health"
      id     = rehearsal_thing.service.id
    }
"#;

const HEALTH: &str = r#"
    variable "id" {}
    check "id" {
      assert {
        condition     = var.id == ""
        error_message = "the service has an id"
      }
    }
    check "value" {
      data "rehearsal_thing" "found" { name = var.id == "" ? "" : "service" }
      assert {
        condition     = data.rehearsal_thing.found.value == 1
        error_message = "the value has changed"
      }
    }
"#;

fn service() -> Project {
    let project = Project::new(SERVICE).with_provider();
    project.write("health/main.tf", HEALTH);
    project
}

#[test]
fn apply_warns_about_the_checks_that_fail_afterwards() {
    let project = service();
    let created = project.apply().err;
    assert!(created.contains("the service has an id"), "{created}");
    assert!(!created.contains("the value has changed"), "{created}");

    // The check passes in the plan, which reads the object before the update.
    project.edit("value = 1", "value = 2");
    let updated = project.apply().err;
    assert!(updated.contains("the value has changed"), "{updated}");
    let destroyed = project.destroy().err;
    assert!(!destroyed.contains("check"), "{destroyed}");
}

#[test]
fn saved_plan_evaluates_the_checks_on_a_member() {
    let project = service().served();
    let planned = project.ok(&["tofu", "plan", "-out=../saved"]).err;
    assert!(!planned.contains("the service has an id"), "{planned}");
    let applied = project.ok(&["tofu", "apply", "../saved"]).err;
    assert!(applied.contains("the service has an id"), "{applied}");
}
