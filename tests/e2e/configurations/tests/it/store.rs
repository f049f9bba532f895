//! Tests for the `store` block of `terraform_data`. The expectations follow the source of
//! Terraform 1.16.

use anneal_test_configurations::Project;
use serde_json::{Value as Json, json};

const TOKEN: &str = r#"
    variable "token" {
      type      = string
      default   = "first"
      ephemeral = true
    }
    resource "terraform_data" "a" {
      store {
        input = toset([var.token])
      }
    }
    resource "terraform_data" "reader" { input = one(terraform_data.a.store.output) }
    output "read" { value = terraform_data.reader.output }"#;

const UPDATES: [&str; 2] = ["terraform_data.a: update", "terraform_data.reader: update"];

fn exported(project: &Project) -> Json {
    serde_json::from_str(&project.ok(&["tofu", "state", "pull"]).out).unwrap()
}

#[test]
fn store_follows_its_input_unless_it_has_a_version() {
    let project = Project::new(TOKEN);
    project.apply();
    assert_eq!(project.output("read"), "first");
    project.assert_no_changes();

    project.edit("first", "second");
    assert_eq!(project.actions(&[]), UPDATES);
    project.apply();
    assert_eq!(project.output("read"), "second");

    project.edit(
        "store {",
        "store {\n version = tolist([1])\n replace = false",
    );
    project.apply();
    project.edit("second", "third");
    project.assert_no_changes();
    // An update for another reason keeps the value.
    project.edit("store {", "input = 1\n store {");
    project.apply();
    assert_eq!(project.output("read"), "second");

    project.edit("[1])\n replace = false", "[2])\n replace = true");
    assert_eq!(project.actions(&[])[0], "terraform_data.a: delete,create");
    project.apply();
    assert_eq!(project.output("read"), "third");
    project.assert_no_changes();
}

#[test]
fn ignored_input_survives_an_update() {
    let ignoring = "lifecycle { ignore_changes = [store.input] }\n store {";
    let project = Project::new(&TOKEN.replace("store {", ignoring));
    project.apply();
    project.edit("first", "second");
    project.assert_no_changes();
    project.edit("store {", "input = 1\n store {");
    project.apply();
    assert_eq!(project.output("read"), "first");
}

#[test]
fn stored_secrets_are_masked() {
    let project = Project::new(
        r#"
        resource "terraform_data" "declared" {
          store {
            input     = "swordfish-of-the-deep-1"
            sensitive = true
          }
        }
        resource "terraform_data" "copied" {
          store { input = { key = sensitive("swordfish-of-the-deep-2") } }
        }
        resource "terraform_data" "reader" {
          input = [
            terraform_data.declared.store.sensitive_output,
            terraform_data.copied.store.output,
          ]
        }"#,
    );
    let mut shown = project.apply().out;
    project.assert_no_changes();
    for address in ["terraform_data.declared", "terraform_data.copied"] {
        shown += &project.ok(&["tofu", "state", "show", address]).out;
    }
    shown += &project.ok(&["plan", "-destroy"]).out;
    project.edit("swordfish-of-the-deep-1", "swordfish-of-the-deep-3");
    project.edit("swordfish-of-the-deep-2", "swordfish-of-the-deep-4");
    shown += &project.apply().out;
    assert!(!shown.contains("swordfish"), "{shown}");
    assert!(
        exported(&project)
            .to_string()
            .contains("swordfish-of-the-deep-4")
    );
}

#[test]
fn object_has_the_attribute_only_while_it_has_the_block() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" {
          input = 1
        }
        output "names" { value = keys(terraform_data.a) }"#,
    );
    let attributes = || exported(&project)["resources"][0]["instances"][0]["attributes"].clone();
    project.apply();
    let before = attributes();
    assert_eq!(
        project.output("names"),
        json!(["id", "input", "output", "triggers_replace"])
    );

    project.edit("input = 1", "input = 1\n store { input = 2 }");
    assert_eq!(project.actions(&[]), ["terraform_data.a: update"]);
    project.apply();
    assert_eq!(
        attributes()["store"]["output"],
        json!({"value": 2, "type": "number"})
    );

    project.edit("store { input = 2 }", "");
    assert_eq!(project.actions(&[]), ["terraform_data.a: update"]);
    project.apply();
    assert_eq!(attributes(), before);
    project.assert_no_changes();
}

#[test]
fn state_of_terraform_is_imported_without_changes() {
    let project = Project::new(
        r#"
        resource "terraform_data" "plain" { input = "x" }
        resource "terraform_data" "stored" {
          store { input = "x" }
        }"#,
    );
    let x = json!({"value": "x", "type": "string"});
    let resource = |name: &str, attributes: Json| {
        json!({
            "mode": "managed",
            "type": "terraform_data",
            "name": name,
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"schema_version": 0, "attributes": attributes}],
        })
    };
    let resources = [
        resource(
            "plain",
            json!({"id": "1", "input": x, "output": x, "store": null}),
        ),
        resource(
            "stored",
            json!({"id": "2", "store": {"input": null, "output": x}}),
        ),
    ];
    let state = json!({"version": 4, "serial": 1, "lineage": "l", "resources": resources});
    project.write("terraform.tfstate", &state.to_string());
    project.ok(&["apply", "--yes", "--import-state"]);
    project.assert_no_changes();
    let state = exported(&project);
    let attributes = |at: usize| &state["resources"][at]["instances"][0]["attributes"];
    assert!(attributes(0).get("store").is_none(), "{state}");
    assert_eq!(attributes(1)["store"]["output"], x);
}

#[test]
fn provisioner_may_print_a_public_output() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" {
          store { input = "eu-west" }
          provisioner "local-exec" { command = "echo in ${self.store.output}" }
        }"#,
    );
    let applied = project.apply();
    let shown = applied.out + &applied.err;
    assert!(shown.contains("| in eu-west"), "{shown}");
}
