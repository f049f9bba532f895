//! Tests the read-only and machine-readable commands of the OpenTofu-compatible command line.

use anneal_test_configurations::Project;
use serde_json::{Value, json};

use crate::lifecycle::{applied, thing};
use crate::order::{clear_fault, fault};

pub(crate) fn words(command: &str) -> Vec<&str> {
    ["tofu"].into_iter().chain(command.split(' ')).collect()
}

pub(crate) fn text(project: &Project, command: &str) -> String {
    project.ok(&words(command)).out
}

pub(crate) fn document(project: &Project, command: &str) -> Value {
    serde_json::from_str(&text(project, command)).unwrap()
}

/// Runs a command with `-json`, and returns its messages after the version.
#[track_caller]
pub(crate) fn stream(project: &Project, command: &str, code: i32) -> Vec<Value> {
    let output = project.anneal().run(&words(command));
    assert_eq!(output.code, code, "{output:#?}");
    let lines = output
        .out
        .lines()
        .map(|line| serde_json::from_str(line).expect(line));
    let mut messages: Vec<Value> = lines.collect();
    assert_eq!(messages.remove(0)["type"], "version");
    messages
}

fn sentences(messages: &[Value]) -> Vec<&str> {
    let texts = messages
        .iter()
        .map(|message| message["@message"].as_str().unwrap());
    texts
        .map(|text| text.split(" after ").next().unwrap())
        .collect()
}

#[test]
fn saved_plan_shows_everything_that_applying_it_does() {
    let old = |place: &str, fault: &str| {
        let arguments = format!("place = \"{place}\"\n{fault}\n");
        thing(
            "a",
            &(arguments + "lifecycle { create_before_destroy = true }"),
        )
        .replace("name = \"a\"", &format!("name = \"{place}\""))
    };
    let project = applied(&[]);
    project.write("main.tf", &old("west", &fault(&project, "delete")));
    project.apply();
    project.write("main.tf", &old("east", ""));
    let failed = stream(&project, "apply -json -auto-approve", 1);
    assert!(
        sentences(&failed).contains(&"rehearsal_thing.a: Destruction errored"),
        "{failed:#?}"
    );

    let deferred = thing("c", "count = length(rehearsal_thing.b.id) > 0 ? 1 : 0");
    project.write("main.tf", &(old("east", "") + &thing("b", "") + &deferred));
    text(&project, "plan -out=../saved");
    let source = project.read("main.tf");
    project.write("main.tf", "");
    assert!(text(&project, "show ../saved").contains("rehearsal_thing.b will be created"));
    let plan = document(&project, "show -json -plan=../saved");
    let changes = plan["resource_changes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|change| {
            let (name, change) = (&change["name"], &change["change"]);
            json!([name, change["actions"][0], change["before"]["place"]])
        });
    assert_eq!(
        Value::from_iter(changes),
        json!([
            ["a", "no-op", "east"],
            ["b", "create", null],
            ["a", "delete", "west"]
        ])
    );

    project.write("main.tf", &source);
    clear_fault(&project);
    let error = project.fails(&words("apply ../saved"));
    assert!(
        error.contains("does not include rehearsal_thing.c"),
        "{error}"
    );
    assert_eq!(project.cloud.names(), ["b", "east"]);
}

const STORED: &str = r#"
resource "terraform_data" "a" {
  input = { key = sensitive("PLANTED"), "a b" = [1] }
}
resource "terraform_data" "n" { count = 2 }
output "big" { value = 12345678901234567890123 }
output "secret" {
  value     = "PLANTED"
  sensitive = true
}
"#;

#[test]
fn state_is_listed_shown_and_pulled() {
    let project = Project::new(STORED).served();
    assert_eq!(
        document(&project, "show -json"),
        json!({"format_version": "1.0"})
    );
    assert_eq!(text(&project, "state pull"), "");
    assert_eq!(text(&project, "state list"), "");
    let applied = text(&project, "apply -json -auto-approve");
    assert!(
        applied.contains("12345678901234567890123") && !applied.contains("PLANTED"),
        "{applied}"
    );

    let listed = text(&project, "state list terraform_data.n");
    assert_eq!(listed, "terraform_data.n[0]\nterraform_data.n[1]\n");
    project.fails(&words("state list terraform_data.other"));
    project.fails(&words("state show terraform_data.n"));
    let state = document(&project, "show -json");
    let object = &state["values"]["root_module"]["resources"][0];
    assert_eq!(object["values"]["input"]["key"], "PLANTED");
    assert_eq!(object["sensitive_values"]["input"]["key"], true);
    let id = object["values"]["id"].as_str().unwrap();
    assert_eq!(
        text(&project, &format!("state list -id={id}")),
        "terraform_data.a\n"
    );
    assert_eq!(
        text(&project, "state show terraform_data.a").replace(id, "ID"),
        r#"# terraform_data.a:
resource "terraform_data" "a" {
    id     = "ID"
    input  = {
        "a b" = [
            1,
        ]
        key   = (sensitive value)
    }
    output = (sensitive value)
}
"#
    );
    assert!(text(&project, "show").ends_with("secret = (sensitive value)\n"));

    let before = document(&project, "state pull");
    project.edit("count = 2", "count = 1");
    project.apply();
    let after = document(&project, "state pull");
    assert_eq!(before["lineage"], after["lineage"]);
    assert!(before["serial"].as_u64() < after["serial"].as_u64());

    // Terraform's state gives the lineage, unless replacing that state would lose an object.
    for (mut state, is_continued) in [(after, true), (before, false)] {
        (state["lineage"], state["serial"]) = (json!("old"), json!(9000));
        project.write("terraform.tfstate", &state.to_string());
        let pulled = document(&project, "state pull");
        assert_eq!(pulled["lineage"] == "old", is_continued);
        assert_eq!(pulled["serial"] == 9001, is_continued);
    }
}

#[test]
fn streams_report_changes_and_errors_as_messages() {
    let project = applied(&[thing("a", "place = \"west\"")]);
    project.edit("west", "east");
    assert_eq!(
        sentences(&stream(&project, "apply -json -auto-approve", 0)),
        [
            "rehearsal_thing.a: Plan to replace",
            "Plan: 1 to add, 0 to change, 1 to destroy.",
            "rehearsal_thing.a: Destroying...",
            "rehearsal_thing.a: Destruction complete",
            "rehearsal_thing.a: Creating...",
            "rehearsal_thing.a: Creation complete",
            "Apply complete! Resources: 1 added, 0 changed, 1 destroyed.",
            "Outputs: 0",
        ]
    );
    // The client finds the first error, and the member finds the second.
    for invalid in [
        "resource {",
        "output \"o\" { value = rehearsal_thing.a.missing }",
    ] {
        project.write("invalid.tf", invalid);
        let diagnostic = &stream(&project, "plan -json", 1)[0]["diagnostic"];
        assert_eq!(
            diagnostic["range"]["filename"], "invalid.tf",
            "{diagnostic}"
        );
    }
    let failing = "provisioner \"local-exec\" { command = \"exit 1\" }";
    project.write("invalid.tf", &thing("b", failing));
    let failed = stream(&project, "apply -json -auto-approve", 1);
    assert!(
        sentences(&failed).contains(&"rehearsal_thing.b: Creation errored"),
        "{failed:#?}"
    );
    let destroyed = stream(&project, "destroy -json -auto-approve", 0);
    assert!(sentences(&destroyed).contains(&"Destroy complete! Resources: 2 destroyed."));
}

#[test]
fn providers_report_schemas_and_are_locked_for_other_platforms() {
    let project = Project::new(&thing("a", "")).with_provider();
    let schemas = document(&project, "providers schema -json");
    let provider = &schemas["provider_schemas"]["registry.opentofu.org/hashicorp/rehearsal"];
    let attributes = &provider["resource_schemas"]["rehearsal_thing"]["block"]["attributes"];
    assert_eq!(attributes["name"]["type"], "string");

    let package = "../mirror/registry.opentofu.org/hashicorp/rehearsal/1.0.0/windows_386";
    project.write(
        &format!("{package}/terraform-provider-rehearsal.exe"),
        "other build",
    );
    text(&project, "init");
    let lock = "providers lock -fs-mirror=../mirror -platform=windows_386";
    let before = project.read(".terraform.lock.hcl");
    project.fails(&words(&format!("{lock} -platform=plan9_arm")));
    assert_eq!(project.read(".terraform.lock.hcl"), before);
    text(&project, lock);
    assert_eq!(
        project.read(".terraform.lock.hcl").matches("h1:").count(),
        2
    );
}

#[test]
fn json_goes_into_a_file_next_to_the_text() {
    let project = Project::new(STORED);
    for (command, printed, written) in [
        ("validate", "is valid", "\"valid\":true"),
        ("plan", "will be created", "\"planned_change\""),
        (
            "apply -auto-approve",
            "Apply complete!",
            "\"apply_complete\"",
        ),
        ("output", "secret = <sensitive>", "PLANTED"),
        ("show", "# terraform_data.a:", "\"root_module\""),
    ] {
        let shown = text(&project, &format!("{command} -json-into=../json"));
        assert!(
            shown.contains(printed) && !shown.contains(written),
            "{shown}"
        );
        let json = project.read("../json");
        let documents = serde_json::Deserializer::from_str(&json).into_iter::<Value>();
        documents.for_each(|document| drop(document.unwrap()));
        assert!(
            json.replace("\": ", "\":").contains(written),
            "{command}: {json}"
        );
    }
    project.write("bad.tf", "output \"bad\" { value = var.missing }");
    for command in ["validate", "plan"] {
        let error = project.fails(&words(&format!("{command} -json-into=../json")));
        assert!(error.contains("missing") && project.read("../json").contains("missing"));
    }
}

#[test]
fn json_plan_has_identities_and_says_whether_it_is_applyable_and_complete() {
    let project = Project::new(&(thing("a", "") + &thing("b", ""))).with_provider();
    project.install_provider("1.0.0", "REHEARSAL_IDENTITY_VERSION=2");
    project.apply();
    let identity = json!({"name": "identity 2", "stack": null});
    let plan = project.plan_json(&[]);
    assert_eq!([&plan["applyable"], &plan["complete"]], [false, true]);
    let state = document(&project, "show -json");
    for values in [
        &plan["planned_values"],
        &plan["prior_state"]["values"],
        &state["values"],
    ] {
        let object = &values["root_module"]["resources"][0];
        assert_eq!(object["identity"], identity);
        assert_eq!(object["identity_schema_version"], 2);
    }

    project.write("main.tf", &(thing("a", "value = 1") + &thing("c", "")));
    let plan = project.plan_json(&["--exclude=rehearsal_thing.other"]);
    assert_eq!([&plan["applyable"], &plan["complete"]], [true, false]);
    let changes = plan["resource_changes"].as_array().unwrap().iter();
    let identities = changes.map(|it| {
        json!([
            it["change"]["before_identity"],
            it["change"]["after_identity"]
        ])
    });
    assert_eq!(
        Value::from_iter(identities),
        json!([[identity, identity], [identity, null], [null, null]])
    );
}
