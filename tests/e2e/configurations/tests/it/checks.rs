//! Tests that an apply evaluates `check` blocks against the objects that it has changed.

mod reviews;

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

#[test]
fn checks_know_the_time_and_the_applied_value_of_an_argument_that_always_changes() {
    let project = Project::new(
        r#"
        resource "terraform_data" "stamp" { input = timestamp() }
        locals { expiry = "2001-01-01T00:00:00Z" }
        check "certificate" {
          assert {
            condition     = timecmp(timestamp(), local.expiry) < 0
            error_message = "the certificate has expired"
          }
        }
        check "stamp" {
          assert {
            condition     = terraform_data.stamp.output == ""
            error_message = "the stamp is set"
          }
        }
        "#,
    );
    let applied = project.apply().err;
    assert!(applied.contains("the certificate has expired"), "{applied}");
    assert!(applied.contains("the stamp is set"), "{applied}");
}

#[test]
fn apply_of_the_stored_source_evaluates_the_checks() {
    let project = service().served();
    // Only a stack that reads another stack keeps its source.
    project.write("../network/main.tf", r#"output "cidr" { value = "a" }"#);
    project.ok(&["apply", "../network", "--stack", "network", "--yes"]);
    let reader = r#"
        data "terraform_remote_state" "network" {
          backend = "anneal"
          config  = { stack = "network" }
        }
        output "cidr" { value = data.terraform_remote_state.network.outputs.cidr }
    "#;
    project.write("reader.tf", reader);
    project.ok(&["apply", "--stack", "app", "--yes"]);
    // The plan cannot decide the check, because the new object has no id yet.
    let replace = ["--replace", "rehearsal_thing.service"];
    let stored = ["apply", "--stored", "--stack", "app", "--yes"];
    let applied = project.ok(&[&stored[..], &replace].concat()).err;
    assert!(applied.contains("the service has an id"), "{applied}");
}

#[test]
fn apply_without_changes_evaluates_a_check_of_the_time() {
    let project = Project::new(
        r#"
        locals { expiry = "2001-01-01T00:00:00Z" }
        check "certificate" {
          assert {
            condition     = timecmp(timestamp(), local.expiry) < 0
            error_message = "the certificate has expired"
          }
        }
        "#,
    );
    for command in [
        ["apply", "--yes"].as_slice(),
        &["tofu", "apply", "-auto-approve"],
    ] {
        let applied = project.ok(command).err;
        assert!(applied.contains("the certificate has expired"), "{applied}");
    }
}
