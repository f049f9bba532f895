//! Tests that an apply stores the objects whose state has changed without an action.

use anneal_test_configurations::{Project, ROOT};

use super::{create, last_omitted, served};
use crate::calls::wait_until;

const THING: &str = "module.old.rehearsal_thing.thing";

const MAIN: &str = r#"
terraform {
  required_providers {
    rehearsal = { source = "hashicorp/rehearsal", version = "1.0.0" }
  }
}
module "old" { source = "./part" }
module "plain" { source = "./plain" }
"#;

const PART: &str = r#"
resource "rehearsal_thing" "thing" {
  name  = "thing"
  value = 1
}
output "comment" { value = rehearsal_thing.thing.comment }"#;

const READERS: &str = r#"
resource "terraform_data" "reader" { input = module.old.comment }
output "comments" { value = [module.old.comment, terraform_data.reader.output] }"#;

const GATE: &str = r#"
resource "terraform_data" "gate" {
  provisioner "local-exec" { command = "touch DIR/waiting; until [ -e DIR/go ]; do sleep 0.05; done" }
}"#;

fn applied() -> Project {
    let project = served("verify").with_provider();
    project.write("plain/main.tf", r#"resource "terraform_data" "item" {}"#);
    project.write("part/main.tf", PART);
    project.write("main.tf", MAIN);
    create(&project);
    project.cloud.take_changes();
    project
}

fn select_new_schema(project: &Project) {
    project.install_provider("1.1.0", "REHEARSAL_SCHEMA_VERSION=2");
    project.edit("1.0.0", "1.1.0");
}

#[track_caller]
fn assert_stored(project: &Project, comment: &str) {
    assert_eq!(
        project.output("comments"),
        serde_json::json!([comment, comment])
    );
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.assert_no_changes();
    assert_eq!(last_omitted(project), 2);
}

#[test]
fn apply_without_changes_stores_upgraded_objects() {
    let project = applied();
    select_new_schema(&project);
    project.assert_no_changes();
    project.apply();
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 2);
    let events = project.ok(&["stack", "events", ROOT]).out;
    assert!(!events.contains("updated"), "{events}");

    project.write("readers.tf", READERS);
    project.apply();
    assert_stored(&project, "upgraded");
}

#[test]
fn dependents_get_attributes_that_are_upgraded_without_a_new_schema_version() {
    let project = applied();
    project.write("readers.tf", READERS);
    project.write("../mode", "normalize");
    project.ok(&["apply", "--yes", "--refresh"]);
    assert_stored(&project, "upgraded");
}

#[test]
fn storing_an_upgrade_does_not_revert_drift_that_the_plan_has_not_read() {
    let project = applied();
    select_new_schema(&project);
    project.cloud.set_value("thing", 9);
    let error = project.fails(&["apply", "--yes", "-refresh=false"]);
    assert!(error.contains("approve"), "{error}");
    project.fails(&["resource", "retry", ROOT, THING, "--wait"]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update thing"]);
}

#[test]
fn storing_an_upgrade_accepts_ignored_changes() {
    let project = applied();
    let ignoring = "value = 1\n  lifecycle { ignore_changes = [value] }";
    project.write("part/main.tf", &PART.replace("value = 1", ignoring));
    project.apply();
    select_new_schema(&project);
    project.cloud.set_value("thing", 9);
    project.ok(&["apply", "--yes", "-refresh=false"]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn storing_a_refresh_does_not_revert_drift_that_appears_during_the_apply() {
    let project = applied();
    let signals = tempfile::tempdir().unwrap();
    let gate = GATE.replace("DIR", signals.path().to_str().unwrap());
    let gated = "value = 2\n  depends_on = [terraform_data.gate]";
    project.write("part/main.tf", &(PART.replace("value = 1", gated) + &gate));
    project.cloud.set_value("thing", 2);
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| project.fails(&["apply", "--yes", "--refresh"]));
        wait_until("the gate waits", || signals.path().join("waiting").exists());
        project.cloud.set_value("thing", 9);
        std::fs::write(signals.path().join("go"), "").unwrap();
        let error = apply.join().unwrap();
        assert!(error.contains("approve"), "{error}");
    });
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn dependent_gets_the_planned_value_of_an_object_that_changes_during_the_apply() {
    for (planned, arguments) in [("planned", "value = 1"), ("", "value = 0 + var.one")] {
        let project = applied();
        let signals = tempfile::tempdir().unwrap();
        let gate = GATE.replace("DIR", signals.path().to_str().unwrap());
        let gated = format!("{arguments}\n  depends_on = [terraform_data.gate]");
        let part = PART.replace("value = 1", &gated);
        let variable = "\nvariable \"one\" { default = 1 }";
        project.write("part/main.tf", &(part + &gate + variable));
        project.write("readers.tf", READERS);
        if !planned.is_empty() {
            project.write("../mode", &format!("comment={planned}"));
        }
        std::thread::scope(|scope| {
            let apply = scope.spawn(|| project.ok(&["apply", "--yes", "--refresh"]));
            wait_until("the gate waits", || signals.path().join("waiting").exists());
            project.write("../mode", "comment=later");
            std::fs::write(signals.path().join("go"), "").unwrap();
            apply.join().unwrap();
        });
        let comments = project.output("comments");
        assert!(!comments.to_string().contains("later"), "{comments}");
        assert!(comments.to_string().contains(planned), "{comments}");
        project.ok(&["apply", "--yes", "--refresh"]);
        assert_eq!(project.output("comments")[1], "later");
    }
}

#[test]
fn module_is_omitted_again_after_a_refresh_only_apply() {
    let project = applied();
    project.write("../mode", "comment=refreshed");
    project.ok(&["apply", "--yes", "-refresh-only"]);
    project.write("readers.tf", READERS);
    project.apply();
    assert_stored(&project, "refreshed");
}
