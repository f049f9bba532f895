//! Tests planning a Terraform configuration whose stack already exists.

use anneal_test_configurations::{Project, ROOT};
use serde_json::json;

const CHAIN: &str = r#"
resource "terraform_data" "a" {
  input = "one"
}

resource "terraform_data" "b" {
  input = terraform_data.a.output
}

output "b" {
  value = terraform_data.b.output
}
"#;

const THING: &str = r#"
resource "rehearsal_thing" "a" {
  name  = "a"
  value = 1
}
"#;

/// A state file with a `terraform_data` resource for each name and input.
fn state_file(objects: &[(&str, &str)]) -> String {
    let resources = objects.iter().map(|(name, input)| {
        let input = json!({"value": input, "type": "string"});
        let id = format!("id-of-{name}");
        let attributes = json!({"id": id, "input": input, "output": input});
        json!({
            "mode": "managed",
            "type": "terraform_data",
            "name": name,
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"schema_version": 0, "attributes": attributes}],
        })
    });
    let resources: Vec<_> = resources.collect();
    let outputs = json!({"zones": {"value": ["x", "y"], "type": ["set", "string"]}});
    json!({"version": 4, "serial": 1, "lineage": "l", "outputs": outputs, "resources": resources})
        .to_string()
}

#[test]
fn values_keep_their_types_and_marks_between_plans() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" {
          input = { set = toset(["x"]), map = tomap({ n = 1 }), key = sensitive("hunter22") }
        }
        output "set" { value = terraform_data.a.output.set }
        output "none" { value = null }
        output "key" {
          value     = terraform_data.a.input.key
          sensitive = true
        }
        "#,
    );
    project.apply();
    project.assert_no_changes();
}

#[test]
fn saved_plan_is_stale_after_another_apply() {
    let project = Project::new(CHAIN).served();
    project.apply();
    project.edit("one", "two");
    project.ok(&["plan", "--out", "../saved"]);
    project.edit("two", "three");
    project.apply();
    let error = project.fails(&["apply", "--yes", "../saved"]);
    assert!(error.contains("the plan is stale"), "{error}");
    assert_eq!(project.output("b"), "three");
}

#[test]
fn saved_plan_and_review_survive_applies_without_changes() {
    let project = Project::new(CHAIN).served();
    project.apply();
    project.edit("one", "two");
    project.ok(&["plan", "--out", "../saved"]);
    let review: serde_json::Value = (project.anneal())
        .json(&["plan", "--request-review"])
        .unwrap();
    let state = || {
        let show = ["review", "show", review["id"].as_str().unwrap()];
        project.anneal().json(&show).unwrap()["state"].clone()
    };
    project.edit("two", "one");
    for comment in ["# first", "# second"] {
        project.write("note.tf", comment);
        project.apply();
    }
    assert_eq!(state(), "pending");

    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.output("b"), "two");
    project.write("note.tf", "# third");
    project.edit("one", "two");
    project.apply();
    assert_eq!(state(), "stale");
}

#[test]
fn saved_plan_is_stale_if_an_object_has_vanished() {
    let project = Project::new(THING).with_provider();
    project.apply();
    project.edit("value = 1", "value = 2");
    project.ok(&["plan", "--refresh", "--out", "../saved"]);
    project.cloud.remove("a");
    project.cloud.take_changes();
    let error = project.fails(&["apply", "--yes", "../saved"]);
    assert!(error.contains("the plan is stale"), "{error}");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn apply_uses_the_reviewed_results_of_data_sources() {
    let project = Project::new(
        r#"
        data "terraform_remote_state" "other" {
          backend = "local"
          config  = { path = "other.json" }
        }
        output "zones" { value = data.terraform_remote_state.other.outputs.zones }
        "#,
    );
    project.write("other.json", &state_file(&[]));
    project.ok(&["plan", "--out", "../saved"]);
    project.write("other.json", &state_file(&[]).replace("\"y\"", "\"z\""));
    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.output("zones"), json!(["x", "y"]));
    project.apply();
    assert_eq!(project.output("zones"), json!(["x", "z"]));
}

#[test]
fn provider_of_a_removed_resource_still_deletes_the_object() {
    let project = Project::new(THING).with_provider();
    project.apply();
    project.write("main.tf", "");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete"]);
    // Without its block, the provider cannot find the object.
    project.write("provider.tf", "");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete"]);
    project.apply();
    assert!(project.cloud.names().is_empty());
}

#[test]
fn targeted_destroy_keeps_the_other_objects() {
    let project = Project::new(&format!("{CHAIN}{THING}")).with_provider();
    project.apply();
    project.ok(&["destroy", "--yes", "--target", "terraform_data.a"]);
    assert_eq!(project.output("b"), "one");
    assert_eq!(
        project.actions(&[]),
        ["terraform_data.a: create", "terraform_data.b: create"]
    );
    assert_eq!(project.cloud.take_changes(), ["create a"]);
}

#[test]
fn targeted_deletion_keeps_the_last_value_of_an_output() {
    let project = Project::new(
        r#"
        resource "terraform_data" "kept" { input = 1 }
        resource "terraform_data" "gone" { input = sensitive(2) }
        output "both" {
          value     = [terraform_data.kept.input, terraform_data.gone.input]
          sensitive = true
        }
        "#,
    );
    project.apply();
    project.write(
        "main.tf",
        r#"
        resource "terraform_data" "kept" { input = 1 }
        output "both" { value = [terraform_data.kept.input] }
        "#,
    );
    project.ok(&["apply", "--yes", "-target=terraform_data.gone"]);
    assert_eq!(project.ok(&["output"]).out, "both = <sensitive>\n");
    assert_eq!(project.output("both"), json!([1, 2]));
    project.apply();
    assert_eq!(project.output("both"), json!([1]));
}

#[test]
fn data_source_that_depends_on_a_resource_is_read_again() {
    let project = Project::new(
        r#"
        resource "terraform_data" "name" { input = "outside" }
        data "rehearsal_thing" "found" { name = terraform_data.name.output }
        resource "rehearsal_thing" "copy" {
          name  = "copy"
          value = data.rehearsal_thing.found.value
        }
        "#,
    );
    let project = project.with_provider();
    project.cloud.insert("outside", 1);
    project.apply();
    project.assert_no_changes();
    project.cloud.set_value("outside", 2);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.copy: update"]);
    project.apply();
    assert_eq!(project.cloud.object("copy")["value"], 2);
    project.assert_no_changes();
}

/// Applies a configuration in which `copy` takes its value from a data source that depends on a
/// resource. The data source finds the object `outside`, whose value is 1.
fn with_dependent_data_source() -> Project {
    let project = Project::new(
        r#"
        resource "terraform_data" "name" { input = "outside" }
        data "rehearsal_thing" "found" { name = terraform_data.name.output }
        resource "rehearsal_thing" "copy" {
          name  = "copy"
          value = data.rehearsal_thing.found.value
        }"#,
    )
    .with_provider();
    project.cloud.insert("outside", 1);
    project.apply();
    project.cloud.take_changes();
    project
}

#[test]
fn saved_plan_applies_the_data_that_it_read() {
    let project = with_dependent_data_source();
    for (planned, changes) in [(1, &[][..]), (2, &["update copy"])] {
        project.cloud.set_value("outside", planned);
        project.ok(&["plan", "-out=../saved"]);
        project.cloud.set_value("outside", 9);
        project.take_calls();
        project.ok(&["apply", "--yes", "../saved"]);
        assert!(!project.take_calls().contains_key("ReadDataSource"));
        assert_eq!(project.cloud.take_changes(), changes);
        assert_eq!(project.cloud.object("copy")["value"], planned);
    }
    let check = project.anneal().run(&["stack", "check", "app"]);
    assert!(check.out.contains("1 drifted"), "{check:#?}");
    project.cloud.set_value("outside", 2);
    let check = project.anneal().run(&["stack", "check", "app"]);
    assert!(check.out.contains("0 drifted"), "{check:#?}");
}

#[test]
fn targeted_apply_does_not_pass_new_data_to_other_resources() {
    let project = with_dependent_data_source();
    project.cloud.set_value("outside", 2);
    project.write("other.tf", r#"resource "terraform_data" "other" {}"#);
    project.ok(&["apply", "--yes", "-target=terraform_data.other"]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update copy"]);
}

#[test]
fn plan_without_a_refresh_shows_a_change_of_type() {
    let project = Project::new(r#"resource "terraform_data" "a" { input = tolist(["x"]) }"#);
    let project = project.served();
    project.apply();
    project.ok(&["stack", "check", "app"]);
    project.edit("tolist", "toset");
    assert_eq!(project.actions(&[]), ["terraform_data.a: update"]);
}

#[test]
fn state_import_changes_an_object_only_with_accept_changes() {
    let project = Project::new(r#"resource "terraform_data" "a" { input = "new" }"#);
    let import = ["apply", "--yes", "--import-state", "../state"];
    project.write("../state", &state_file(&[("a", "old")]));
    let error = project.fails(&import);
    assert!(error.contains("would change terraform_data.a"), "{error}");
    project.ok(&[&import[..], &["--accept-changes"]].concat());
    let plan = project.plan_json(&[]);
    let object = &plan["resource_changes"][0]["change"]["before"];
    assert_eq!(object["id"], "id-of-a");
    assert_eq!(object["output"], "new");
}

#[test]
fn state_import_accepts_an_object_that_every_apply_replaces() {
    let project = Project::new(
        r#"resource "terraform_data" "a" { triggers_replace = timestamp() }
           resource "terraform_data" "b" { triggers_replace = terraform_data.a.id }
           resource "terraform_data" "c" { input = terraform_data.b.id }
           output "ids" { value = [terraform_data.c.id, terraform_data.c.output] }"#,
    );
    project.write("../state", &state_file(&[("a", ""), ("b", ""), ("c", "")]));
    let import = ["apply", "--yes", "--import-state", "../state"];
    project.ok(&[&import[..], &["--accept-changes"]].concat());
    let ids = project.output("ids");
    assert_eq!(ids[0], "id-of-c");
    assert_eq!(ids[1].as_str().map(str::len), Some(36));
}

#[test]
fn null_with_a_type_is_not_a_change() {
    let project = Project::new(
        r#"resource "terraform_data" "a" { input = tostring(null) }
           resource "terraform_data" "b" { triggers_replace = tostring(null) }"#,
    );
    project.apply();
    assert_eq!(project.actions(&["--refresh"]), [""; 0]);
}

#[test]
fn import_block_adopts_the_object_and_then_updates_it() {
    let project = Project::new(THING).with_provider();
    let id = project.cloud.insert("a", 7);
    let block = format!("import {{\n to = rehearsal_thing.a\n id = {id:?}\n}}\n");
    project.write("import.tf", &block);
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    project.assert_no_changes();
}

#[test]
fn plan_without_changes_plans_each_object_once_and_reads_none() {
    let project = Project::new(THING).with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval", "1000h"]);
    project.ok(&["stack", "check", ROOT]);
    project.take_calls();
    assert_eq!(project.actions(&[]), [""; 0]);
    let calls = project.take_calls();
    assert_eq!(calls["PlanResourceChange"], 1);
    let is_skipped = |method: &String| method.starts_with("Read") || method.starts_with("Upgrade");
    assert!(!calls.keys().any(is_skipped), "{calls:?}");
}

#[test]
fn recently_checked_objects_are_read_only_if_they_change() {
    let other = THING.replace("\"a\"", "\"b\"").replace("= 1", "= 5");
    let project = Project::new(&format!("{THING}{other}"));
    let project = project.with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval", "1000h"]);
    project.ok(&["stack", "check", ROOT]);
    let reads = |args: &[&str], actions: &[&str]| {
        project.take_calls();
        assert_eq!(project.actions(args), actions);
        project.take_calls().get("ReadResource").copied()
    };
    assert_eq!(reads(&[], &[]), None);
    assert_eq!(reads(&["--refresh"], &[]), Some(2));
    let has_note = |args: &[&str]| project.ok(args).out.contains("recorded drift check");
    assert!(has_note(&["plan"]));
    assert!(!has_note(&["plan", "--refresh"]));
    project.edit("value = 1", "value = 2");
    assert_eq!(reads(&[], &["rehearsal_thing.a: update"]), Some(1));
    let deletions = ["rehearsal_thing.a: delete", "rehearsal_thing.b: delete"];
    assert_eq!(reads(&["--destroy"], &deletions), None);
    assert_eq!(reads(&["--destroy", "--refresh"], &deletions), Some(2));
}

#[test]
fn plan_shows_recorded_drift_and_report_only_says_that_it_records_nothing() {
    let project = Project::new(THING).with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval", "1000h"]);
    project.ok(&["stack", "check", ROOT]);
    let plan = project.ok(&["plan"]).out;
    assert!(plan.contains(" s before the plan.\n"), "{plan}");
    project.cloud.set_value("a", 7);
    let report = project
        .anneal()
        .run(&["stack", "check", ROOT, "--report-only"]);
    assert!(report.err.contains("pass -refresh=true"), "{}", report.err);
    assert_eq!(
        project.actions(&["--refresh"]),
        ["rehearsal_thing.a: update"]
    );
    project.ok(&["stack", "check", ROOT]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: update"]);
}

#[test]
fn json_plan_has_the_form_of_a_templates_plan_and_masks_secrets() {
    let source = |place: &str, password: &str| {
        let body = format!("place = \"{place}\"\nsecret = \"secret-{place}\"");
        let input = format!("{{ host = rehearsal_thing.a.id, password = {password}, port = 80 }}");
        crate::lifecycle::thing("a", &body)
            + &format!(
                "resource \"terraform_data\" \"b\" {{\n triggers_replace = {input}\n input = {password}\n}}\n"
            )
    };
    let project = Project::new(&source("x", "\"plain-old\"")).with_provider();
    let plan = |project: &Project| {
        let text = project.ok(&["plan", "-o", "json"]).out;
        for secret in ["secret-", "plain-old", "hidden-new"] {
            assert!(!text.contains(secret), "{text}");
        }
        serde_json::from_str::<serde_json::Value>(&text).unwrap()
    };
    let first = plan(&project);
    assert_eq!(
        (&first["create"], &first["resources"][0]["action"]),
        (&2.into(), &"create".into())
    );
    project.apply();

    project.write("main.tf", &source("y", "sensitive(\"hidden-new\")"));
    let second = plan(&project);
    assert_eq!(second["replace"], 2);
    let change = |resource: usize, property: &str| {
        let mut changes = second["resources"][resource]["changes"]
            .as_array()
            .unwrap()
            .iter();
        changes
            .find(|it| it["property"] == property)
            .unwrap()
            .clone()
    };
    let place = change(0, "place");
    assert_eq!(
        (&place["before"], &place["after"]),
        (&"x".into(), &"y".into())
    );
    assert_eq!(place["forces_replacement"], true);
    assert_eq!(change(0, "secret")["hidden"], true);
    let triggers = change(1, "triggers_replace");
    let after = serde_json::json!({"host": null, "password": "******", "port": 80});
    assert_eq!(triggers["after"], after);
    assert_eq!(triggers["unknown_paths"], serde_json::json!(["/host"]));
}
