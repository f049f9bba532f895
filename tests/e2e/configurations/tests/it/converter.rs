//! Converting a state file and its configuration into a template.

use anneal_test_configurations::Project;
use serde_json::{Value, json};

const STATE: &str = "terraform.tfstate";
const IMPORT: [&str; 5] = ["stack", "import", "moved", "--tfstate", STATE];
const BASE: &str = "resource \"rehearsal_thing\" \"base\" {\n  name = \"base\"\n}\n";

/// Applies the configuration with `flags`, exports the state to [`STATE`], and abandons the stack.
/// The objects still exist, but Anneal no longer manages them.
fn move_out(project: &Project, flags: &[&str]) {
    project.ok(&[&["apply", "--yes"], flags].concat());
    let export = ["stack", "export", "app", "--show-secrets", "--tfstate"];
    project.ok(&[&export[..], &[STATE]].concat());
    project.ok(&["stack", "abandon", "app", "--wait=60s"]);
    project.cloud.take_changes();
    // Rewrite the provider's address, because the mirror has the test provider only under
    // `registry.opentofu.org`.
    let state = project.read(STATE);
    project.write(STATE, &state.replace("terraform.io", "opentofu.org"));
}

fn moved_out(source: &str) -> Project {
    let project = Project::new(source).with_provider();
    move_out(&project, &[]);
    project
}

fn edit_state(project: &Project, edit: impl FnOnce(&mut Vec<Value>)) {
    let mut state: Value = serde_json::from_str(&project.read(STATE)).expect("the state is JSON");
    edit(state["resources"].as_array_mut().expect("resources"));
    project.write(STATE, &state.to_string());
}

/// Converts the Terraform state into a template and imports its objects, asserting that no object
/// changes. Returns the generated template, with whitespace and quotes removed, and the command's
/// standard error.
fn import(project: &Project) -> (String, String) {
    let output = project.ok(&[&IMPORT[..], &["--wait=90s"]].concat());
    assert_eq!(project.cloud.take_changes(), [""; 0], "{}", output.err);
    let is_noise = |it: char| it.is_whitespace() || it == '"' || it == '\'';
    (project.read("moved.yaml").replace(is_noise, ""), output.err)
}

/// Applies the template after replacing `old` with `new`.
fn update(project: &Project, old: &str, new: &str, flags: &[&str]) {
    let template = project.read("moved.yaml");
    assert!(template.contains(old), "{template}");
    project.write("moved.yaml", &template.replacen(old, new, 1));
    project.ok(&[&["up", "moved.yaml"], flags].concat());
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn null_argument_is_omitted_although_the_state_has_a_value() {
    let project = moved_out(
        r#"variable "comment" { default = null }
        resource "rehearsal_thing" "logs" {
          name    = "logs"
          comment = var.comment
          port { number = 80 }
        }"#,
    );
    assert_contains(&project.read(STATE), &["\"comment\":\"", "\"protocol\":\""]);
    let (template, _) = import(&project);
    assert!(
        template.ends_with("properties:name:logsport:-number:80"),
        "{template}"
    );
}

#[test]
fn template_has_the_configured_value_if_the_state_has_a_digest() {
    let project = Project::new(
        r#"variable "script" {}
        resource "rehearsal_thing" "box" {
          name  = "box"
          stack = var.script
        }"#,
    )
    .with_provider();
    move_out(&project, &["--var", "script=run-me"]);
    edit_state(&project, |resources| {
        resources[0]["instances"][0]["attributes"]["stack"] = "digest".into();
    });
    let rejected = project.fails(&[&IMPORT[..], &["--accept-changes"]].concat());
    assert_contains(&rejected, &["cannot evaluate stack of rehearsal_thing.box"]);

    project.write("terraform.tfvars", "script = \"run-me\"\n");
    assert_contains(&import(&project).0, &["stack:run-me"]);
}

#[test]
fn secrets_become_references_or_hidden_parameters() {
    let project = moved_out(
        r#"variable "key" {
          default   = "hunter3"
          sensitive = true
        }
        resource "rehearsal_thing" "db" {
          name   = "db"
          secret = "hunter2"
        }
        resource "rehearsal_thing" "user" {
          name   = "user"
          secret = rehearsal_thing.db.secret
          stack  = "url:${rehearsal_thing.db.secret}"
          tags   = { key = var.key, plain = "visible", url = "${var.key}@${rehearsal_thing.db.id}" }
        }
        resource "rehearsal_thing" "joined" {
          name   = "joined"
          secret = "hunter4@${rehearsal_thing.db.id}"
        }
        output "key" {
          value     = var.key
          sensitive = true
        }"#,
    );
    let (template, notes) = import(&project);
    assert!(
        !(notes.clone() + &template).contains("hunter"),
        "{template}"
    );
    assert_contains(
        &template,
        &[
            "secret:get_attr:-db-secret",
            "key:get_param:user_tags_keyplain:visible",
            "template:get_param:user_tags_url",
            "template:get_param:joined_secret",
        ],
    );
    assert_contains(&notes, &["sensitive outputs were not imported"]);

    let secrets = ["-e", "moved.secrets.yaml", "-p", "db_secret=renewed"];
    project.ok(&[&["up", "moved.yaml"], &secrets[..]].concat());
    assert_eq!(project.cloud.object("user")["stack"], "url:renewed");
    let shown = project.ok(&["resource", "show", "moved", "user"]).out;
    assert!(!shown.contains("renewed"), "{shown}");
}

#[test]
fn keys_of_a_sensitive_map_stay_out_of_the_template() {
    let project = moved_out(
        r#"variable "tags" {
          default   = { hunter_key = "hunter_value" }
          sensitive = true
        }
        resource "rehearsal_thing" "db" {
          name = "db"
        }
        resource "rehearsal_thing" "user" {
          name = "user"
          tags = merge(var.tags, { db = rehearsal_thing.db.id })
        }"#,
    );
    let (template, notes) = import(&project);
    assert!(!template.contains("hunter"), "{template}");
    assert!(!notes.contains("hunter"), "{notes}");
    assert_contains(&template, &["tags:get_param:user_tags", "depends_on:-db"]);
    assert_contains(
        &notes,
        &["tags of rehearsal_thing.user was imported as a fixed value"],
    );
    assert_contains(&project.read("moved.secrets.yaml"), &["hunter_key"]);
}

#[test]
fn references_in_strings_follow_their_target() {
    let project = moved_out(
        r#"resource "rehearsal_thing" "topic" {
          name  = "topic"
          value = 7
        }
        locals { topic = rehearsal_thing.topic }
        resource "rehearsal_thing" "policy" {
          name = "policy"
          tags = { topic = local.topic.arn }
          refs = [
            "$${topic.value}:${local.topic.value}",
            jsonencode({ Port = local.topic.value, Resource = ["<${local.topic.name}>/*"] }),
            join("-", [local.topic.name, format("%s!", local.topic.name)]),
          ]
        }
        resource "rehearsal_thing" "computed" {
          name = upper(local.topic.name)
        }"#,
    );
    let (template, notes) = import(&project);
    assert_contains(
        &template,
        &[
            "tags:topic:get_attr:-topic-arn",
            "depends_on:-topicproperties:name:TOPIC",
        ],
    );
    let note = "name of rehearsal_thing.computed was imported as a fixed value";
    assert_contains(&notes, &[note]);
    assert!(!notes.contains("rehearsal_thing.policy"), "{notes}");

    let old = "name: topic\n      value: 7";
    update(&project, old, "name: news\n      value: 8", &[]);
    let policy = r#"{"Port":8,"Resource":["\u003cnews\u003e/*"]}"#;
    let expected = json!(["${topic.value}:8", policy, "news-news!"]);
    assert_eq!(project.cloud.object("policy")["refs"], expected);
}

#[test]
fn references_pass_through_modules_and_select_a_single_instance() {
    let project = Project::new(
        r#"resource "rehearsal_thing" "net" {
          count = 2
          name  = "same"
        }
        resource "rehearsal_thing" "unused" {
          count = 0
          name  = "unused"
        }
        module "label" {
          source   = "./label"
          for_each = toset(["x"])
        }
        module "node" {
          source = "./node"
          count  = 2
          name   = "${module.label["x"].prefix}${count.index}"
          net    = try(rehearsal_thing.unused[0].id, element(rehearsal_thing.net[*].id, count.index))
        }
        output "net" { value = module.node[1].net }"#,
    )
    .with_provider();
    project.write("label/main.tf", "output \"prefix\" { value = \"n\" }");
    project.write(
        "node/main.tf",
        r#"variable "name" {}
        variable "net" { type = string }
        resource "rehearsal_thing" "this" {
          name  = var.name
          stack = var.net != null ? coalesce("", var.net) : "none"
          refs  = compact(concat([var.net], [""]))
        }
        output "net" { value = var.net }"#,
    );
    move_out(&project, &[]);
    let (template, notes) = import(&project);
    assert_contains(
        &template,
        &[
            "name:n0refs:-get_resource:net_0stack:get_resource:net_0",
            "name:n1refs:-get_resource:net_1stack:get_resource:net_1",
            "net:value:get_resource:net_1",
        ],
    );
    assert!(!template.contains("depends_on"), "{template}");
    assert!(!notes.contains("from the state"), "{notes}");
}

#[test]
fn provider_and_arguments_use_locals_and_the_data_sources_of_the_state() {
    let project = moved_out(BASE);
    project.write(
        "provider.tf",
        r#"terraform { required_version = "= 1.5.7" }
        variable "scheme" { default = "HTTP" }
        data "uninstalled_lookup" "it" {}
        locals { found = data.uninstalled_lookup.it }
        provider "rehearsal" {
          endpoint = try("${lower(var.scheme)}://${local.found.host}", "wrong")
        }"#,
    );
    project.edit("name = \"base\"", "name = local.found.name");
    let host = project.cloud.endpoint().trim_start_matches("http://");
    edit_state(&project, |resources| {
        resources.push(json!({
            "mode": "data", "type": "uninstalled_lookup", "name": "it",
            "provider": "provider[\"registry.opentofu.org/hashicorp/uninstalled\"]",
            "instances": [{ "attributes": { "host": host, "name": "base" } }],
        }));
    });
    let (template, notes) = import(&project);
    assert_contains(&template, &[&format!("endpoint:http://{host}")]);
    assert_contains(&notes, &["default values: scheme"]);
    assert!(!notes.contains("from the state"), "{notes}");
}

#[test]
fn state_is_used_if_the_configuration_yields_another_value_or_none() {
    let project = Project::new(
        r#"variable "size" { default = 1 }
        variable "place" {}
        resource "rehearsal_thing" "base" {
          name  = "base"
          value = var.size
          place = var.place
        }"#,
    )
    .with_provider();
    move_out(&project, &["--var", "size=2", "--var", "place=here"]);
    let (template, notes) = import(&project);
    assert_contains(&template, &["name:baseplace:herevalue:2"]);
    assert_contains(
        &notes,
        &[
            "value of rehearsal_thing.base differs between the .tf files and the state file",
            "place of rehearsal_thing.base was copied from the state file",
        ],
    );
}

#[test]
fn provisioners_triggers_and_conditions_are_listed_as_omitted() {
    let migrate = r#"resource "rehearsal_thing" "migrate" {
          name = "migrate"
          provisioner "local-exec" { command = "echo up >> ran.txt" }
          provisioner "local-exec" {
            when    = destroy
            command = "echo down >> ran.txt"
          }
          lifecycle {
            replace_triggered_by = [rehearsal_thing.base]
            precondition {
              condition     = rehearsal_thing.base.name != ""
              error_message = "The base has no name."
            }
          }
        }"#;
    let project = moved_out(&format!("{BASE}{migrate}"));
    let (template, notes) = import(&project);
    let note = "omits these parts of rehearsal_thing.migrate: provisioner \"local-exec\", \
                destroy-time provisioner \"local-exec\", replace_triggered_by, precondition;";
    assert_contains(&notes, &[note]);
    assert_contains(&template, &["depends_on:-base"]);
    assert_eq!(project.read("ran.txt"), "up\n");
}

#[test]
fn configuration_that_cannot_be_loaded_is_reported() {
    let project = moved_out(BASE);
    project.write("broken.tf", "resource {");
    let providers = "providers: { rehearsal: { source: registry.opentofu.org/hashicorp/rehearsal, \
                     config: { endpoint: \"@ENDPOINT@\" } } }";
    project.write("where.yaml", providers);
    let output = project.ok(&[&IMPORT[..], &["--preview", "-e", "where.yaml"]].concat());
    assert_contains(&output.err, &["ignored the configuration", "broken.tf:1"]);
    assert_contains(&output.out, &["1 to import"]);
}
