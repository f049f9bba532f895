//! Tests for the built-in resource types such as `terraform_data`, and for the values, metadata and
//! working directory that Anneal passes to provider plugins.

use std::process::Stdio;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually, wait_for_path};
use serde_json::json;

use crate::lifecycle::thing;

#[test]
fn terraform_data_is_updated_by_input_and_replaced_by_triggers() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
             input            = "one"
             triggers_replace = [1]
           }
           output "id" { value = terraform_data.a.id }
           output "output" { value = terraform_data.a.output }"#,
    );
    project.apply();
    let id = project.output("id");
    assert_eq!(id.as_str().map(str::len), Some(36));
    project.edit("one", "two");
    project.apply();
    assert_eq!(project.output("output"), "two");
    assert_eq!(project.output("id"), id);
    project.edit("[1]", "[2]");
    project.apply();
    assert_ne!(project.output("id"), id);
    project.assert_no_changes();
    project.destroy();
}

#[test]
fn dynamic_values_keep_their_types_and_precision() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
             input = {
               set   = toset(["b", "a"])
               map   = tomap({ k = 1 })
               large = 12345678901234567890123
               text  = "12345678901234567890123"
               null  = tostring(null)
               empty = slice(tolist(["x"]), 0, 0)
             }
           }
           resource "terraform_data" "b" { triggers_replace = terraform_data.a.output }
           output "same" { value = terraform_data.b.triggers_replace == terraform_data.a.input }
           output "next" { value = "${terraform_data.a.output.large + 1}!" }"#,
    );
    project.apply();
    assert_eq!(project.output("same"), true);
    assert_eq!(project.output("next"), "12345678901234567890124!");
    project.assert_no_changes();
}

#[test]
fn ignored_value_keeps_its_type() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
             input            = 1
             triggers_replace = toset(["x"])
             lifecycle { ignore_changes = [triggers_replace] }
           }
           output "id" { value = terraform_data.a.id }
           output "output" { value = terraform_data.a.output }"#,
    );
    project.apply();
    let id = project.output("id");
    project.edit(r#"toset(["x"])"#, r#"["y"]"#);
    project.edit("= 1", "= 2");
    project.apply();
    assert_eq!(project.output("output"), 2);
    assert_eq!(project.output("id"), id);
    project.assert_no_changes();
}

#[test]
fn failed_condition_reports_its_message_and_blocks_the_resource() {
    let project = Project::new(
        r#"resource "terraform_data" "a" { input = "bad" }
           resource "rehearsal_thing" "b" {
             name = "b"
             lifecycle {
               precondition {
                 condition     = terraform_data.a.output == "good"
                 error_message = "The input is ${terraform_data.a.output}."
               }
             }
           }"#,
    )
    .with_provider();
    let printed = project.fails(&["apply", "--yes"]);
    assert!(printed.contains("The input is bad."), "{printed}");
    assert!(project.cloud.names().is_empty());
    project.edit("bad", "good");
    project.apply();
    assert_eq!(project.cloud.names(), ["b"]);
}

#[test]
fn plugin_receives_nulls_empty_values_and_blocks_unchanged() {
    let project = Project::new(
        r#"resource "rehearsal_thing" "a" {
             name  = "a"
             place = ""
             tags  = { empty = "", null = null }
             port { number = 12345678901234567890123 }
             rule { name = "y" }
             rule { name = "x" }
           }
           locals { a = rehearsal_thing.a }
           output "seen" {
             value = [local.a.place, local.a.fault, local.a.tags, local.a.disk, local.a.label,
                      "${local.a.port[0].number}!", local.a.rule[*].name]
           }"#,
    )
    .with_provider();
    project.apply();
    let tags = json!({"empty": "", "null": null});
    assert_eq!(
        project.output("seen"),
        json!([
            "",
            null,
            tags,
            null,
            {},
            "12345678901234567890123!",
            ["x", "y"]
        ])
    );
}

#[test]
fn plugin_runs_in_the_directory_of_the_configuration() {
    let project = Project::new(
        r#"resource "rehearsal_thing" "a" {
             name       = "a"
             fault      = "inconsistent"
             while_file = "relative"
           }"#,
    )
    .with_provider();
    project.write("relative", "");
    let printed = project.fails(&["apply", "--yes"]);
    assert!(printed.contains("inconsistent result"), "{printed}");
}

#[test]
fn provider_meta_reaches_the_plugin() {
    let project = Project::new(
        r#"terraform {
             required_providers { rehearsal = { source = "hashicorp/rehearsal" } }
             provider_meta "rehearsal" { comment = "from meta" }
           }
           resource "rehearsal_thing" "a" { name = "a" }
           output "comment" { value = rehearsal_thing.a.comment }"#,
    )
    .with_provider();
    project.apply();
    assert_eq!(project.output("comment"), "from meta");
}

#[test]
fn resource_identity_is_stored_upgraded_and_sent_back() {
    let project = Project::new(
        r#"terraform {
             required_providers {
               rehearsal = { source = "hashicorp/rehearsal", version = "1.1.0" }
             }
           }
           resource "rehearsal_thing" "a" {
             name  = "a"
             value = 1
           }"#,
    )
    .with_provider();
    project.install_provider("1.1.0", "REHEARSAL_IDENTITY_VERSION=1");
    project.install_provider("1.2.0", "REHEARSAL_IDENTITY_VERSION=2");
    project.apply();
    project.edit("value = 1", "value = 2");
    project.apply();
    assert!(!project.take_calls().contains_key("UpgradeResourceIdentity"));
    project.edit("1.1.0", "1.2.0");
    project.edit("value = 2", "value = 3");
    project.apply();
    assert!(project.take_calls().contains_key("UpgradeResourceIdentity"));
    project.destroy();
    assert!(project.cloud.names().is_empty());
}

#[test]
fn changed_region_replaces_nothing_that_the_plan_does_not_show() {
    let project = Project::new(
        r#"provider "rehearsal" {
             endpoint = "@ENDPOINT@"
             region   = "west"
           }
           resource "rehearsal_thing" "a" {
             name  = "a"
             value = 1
           }"#,
    );
    project.apply();
    project.cloud.take_changes();
    project.edit("west", "east");
    project.edit("value = 1", "value = 2");
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: update"]);
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update a"]);
}

#[test]
fn object_that_is_missing_after_a_provider_change_is_not_abandoned_silently() {
    let providers = r#"
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          region   = "west"
        }
        provider "rehearsal" {
          alias    = "other"
          endpoint = "@ENDPOINT@"
        }"#;
    let project = Project::new(providers).served();
    project.write("a.tf", &thing("a", ""));
    project.apply();
    // The test cloud has no regions.
    project.cloud.remove("a");
    let plan = project.ok(&["plan", "--refresh"]).out;
    assert!(
        plan.contains(FINDS_NONE) && !plan.contains("since"),
        "{plan}"
    );
    project.write("a.tf", &thing("a", "provider = rehearsal.other"));
    let plan = project.ok(&["plan"]).out;
    assert!(plan.contains("since the provider changed from"), "{plan}");

    project.edit("west", "east");
    project.write("a.tf", &thing("a", "lifecycle { prevent_destroy = true }"));
    let warning = project.ok(&["apply", "--yes"]).err;
    assert!(warning.contains("not found since `region`"), "{warning}");
    assert_eq!(project.cloud.names(), ["a"]);
}

const FINDS_NONE: &str = "finds none of its objects";

/// Returns a runner whose provider has another profile and key for the same cloud.
fn with_profile(project: &Project, profile: &str) -> Anneal {
    let mut variables = project.variables();
    for name in ["REHEARSAL_PROFILE", "REHEARSAL_ACCESS_KEY"] {
        variables.push((name.into(), profile.into()));
    }
    project.anneal().with_variables(variables)
}

#[test]
fn provider_that_finds_nothing_with_new_credentials_only_warns() {
    let project = Project::new(&(thing("a", "") + &thing("b", ""))).with_provider();
    let warns = |profile: &str, command: &str| {
        let result = with_profile(&project, profile).ok(&[command, "--yes"]);
        result.err.contains(FINDS_NONE)
    };
    assert!(!warns("first", "apply"));
    project.cloud.remove("a");
    assert!(!warns("second", "apply"), "`b` identifies the account");
    project.cloud.remove("a");
    project.cloud.remove("b");
    assert!(warns("third", "apply"));
    assert_eq!(project.cloud.names(), ["a", "b"]);
    project.cloud.remove("a");
    project.cloud.remove("b");
    assert!(warns("fourth", "destroy"));
}

#[test]
fn repair_and_deletion_need_no_plan_after_a_change_of_credentials() {
    let project = Project::new(&(thing("a", "") + &thing("b", ""))).with_provider();
    with_profile(&project, "first").ok(&["apply", "--yes", "--drift", "heal"]);
    project.cloud.remove("a");
    with_profile(&project, "second").run(&["stack", "check", ROOT, "--wait=120s"]);
    assert_eq!(project.cloud.names(), ["a", "b"]);
    project.cloud.remove("a");
    with_profile(&project, "third").ok(&["stack", "delete", ROOT, "--wait"]);
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn interrupted_provisioner_is_not_repeated_until_the_next_apply() {
    let mut project = Project::new("").served();
    let [log, go] = ["../log", "../go"].map(|name| project.path(name).display().to_string());
    let source = format!(
        r#"resource "rehearsal_thing" "a" {{
             name = "a"
             provisioner "local-exec" {{
               command = "echo run >> {log}; while [ -e {log} -a ! -e {go} ]; do sleep 0.1; done"
             }}
           }}"#
    );
    project.write("main.tf", &source);
    project = project.with_provider();
    let mut apply = project.anneal().command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::null()).stderr(Stdio::null());
    let mut apply = apply.spawn().unwrap();
    wait_for_path(&project.path("../log"));
    apply.kill().unwrap();
    apply.wait().unwrap();
    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    project.write("../go", "");

    eventually("the resource fails", TEST_TIMEOUT, || {
        let explained = project.anneal().run(&["stack", "explain", "app"]);
        let has_failed = explained.out.contains("a provisioner was interrupted");
        has_failed
            .then_some(())
            .ok_or(explained.out + &explained.err)
    });
    assert_eq!(project.read("../log"), "run\n");
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: delete,create"]);
    project.apply();
    assert_eq!(project.read("../log"), "run\nrun\n");
    assert_eq!(project.cloud.take_changes(), ["delete a", "create a"]);
}

#[test]
fn plan_masks_the_output_of_a_sensitive_input() {
    let project = Project::new(
        r#"resource "terraform_data" "a" { input = { password = sensitive("swordfish") } }
           output "keys" { value = keys(terraform_data.a.output) }"#,
    );
    project.apply();
    project.assert_no_changes();
    project.edit("swordfish", "hunter22");
    let printed = project.ok(&["plan", "-o", "json"]).out;
    assert!(!printed.contains("swordfish"), "{printed}");
}

#[test]
fn false_precondition_does_not_set_its_output() {
    let checked = |name: &str, expected: &str| {
        format!(
            r#"output "{name}" {{
                 value = toset(["value-of-{name}"])
                 precondition {{
                   condition     = terraform_data.a.output == sensitive("{expected}")
                   error_message = "unexpected"
                 }}
               }}
            "#
        )
    };
    let resource = "resource \"terraform_data\" \"a\" { input = \"right\" }\n";
    let call = "module \"m\" { source = \"./m\" }\noutput \"outer\" { value = module.m.inner }\n";
    let (good, bad) = (checked("good", "right"), checked("bad", "wrong"));
    let project = Project::new(&[resource, call, &good, &bad].concat());
    let child = |expected| [resource, &checked("inner", expected)].concat();
    project.write("m/main.tf", &child("wrong"));
    project.fails(&["apply", "--yes"]);
    let printed = project.ok(&["output"]).out;
    assert_eq!(printed.matches("value-of-").count(), 1, "{printed}");
    assert!(printed.contains("value-of-good"), "{printed}");

    project.edit("wrong", "right");
    project.write("m/main.tf", &child("right"));
    project.apply();
    assert_eq!(project.output("outer"), json!(["value-of-inner"]));
    project.assert_no_changes();
}

#[test]
fn warnings_of_an_apply_are_shown_without_secrets() {
    let project = Project::new(
        r#"variable "password" {
             default   = "swordfish"
             ephemeral = true
           }
           resource "rehearsal_thing" "a" {
             name     = "a"
             comment  = "warn"
             password = var.password
           }"#,
    );
    let project = project.with_provider();
    let printed = project.apply().out;
    assert!(printed.contains("weak password: ******"), "{printed}");
    let printed = project.destroy().out;
    assert!(printed.contains("weak password: none"), "{printed}");
    project.edit("\"warn\"", "\"warn\"\nfault = \"fail_after\"");
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("weak password: ******"), "{error}");
}

#[test]
fn module_can_be_removed_together_with_its_provider_block() {
    let project = Project::new("module \"m\" { source = \"./m\" }");
    let child = r#"
        provider "rehearsal" { endpoint = sensitive("@ENDPOINT@") }
        resource "rehearsal_thing" "a" {
          name = "a"
          provisioner "local-exec" {
            when    = destroy
            command = "false"
          }
        }"#;
    project.write("m/main.tf", child);
    project.apply();
    project.write("main.tf", r#"resource "terraform_data" "other" {}"#);
    project.ok(&["apply", "--yes", "-target=terraform_data.other"]);
    assert_eq!(project.cloud.names(), ["a"]);
    project.apply();
    assert_eq!(project.cloud.names(), [""; 0]);
    project.assert_no_changes();
}

#[test]
fn destroy_needs_only_the_data_sources_of_providers() {
    let project = Project::new(
        r#"data "rehearsal_thing" "seed" { name = "seed" }
           resource "terraform_data" "cloud" {
             input            = "@ENDPOINT@"
             triggers_replace = data.rehearsal_thing.seed.value
           }
           provider "rehearsal" {
             alias    = "inner"
             endpoint = terraform_data.cloud.input
           }
           resource "rehearsal_thing" "a" {
             provider = rehearsal.inner
             count    = data.rehearsal_thing.seed.value
             name     = "a"
           }"#,
    );
    let project = project.with_provider();
    project.cloud.insert("seed", 1);
    project.apply();
    project.cloud.remove("seed");
    project.fails(&["plan"]);

    let (old, new) = (
        "terraform_data.cloud.input",
        "data.rehearsal_thing.seed.name",
    );
    project.edit(old, new);
    let error = project.fails(&["destroy", "--yes"]);
    assert!(error.contains("anneal destroy STACK"), "{error}");
    project.edit(new, old);
    project.destroy();
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn untargeted_object_does_not_identify_the_account() {
    let project = Project::new(&(thing("a", "") + &thing("b", ""))).with_provider();
    project.apply();
    project.cloud.remove("a");
    project.cloud.remove("b");
    let warning = project.ok(&["plan", "-target=rehearsal_thing.a"]).err;
    assert!(warning.contains(FINDS_NONE), "{warning}");
}

#[test]
fn plan_does_not_trust_the_drift_check_of_another_account() {
    let mut project = Project::new(&thing("a", "")).with_provider().served();
    project.apply();
    project.ok(&["stack", "check", ROOT]);
    let mut first = project.member.take().unwrap();
    first.kill();
    project.cloud.remove("a");
    let mut launch = Launch::new(first.data_dir().to_owned());
    launch.variables = project.variables();
    (launch.variables).push(("REHEARSAL_PROFILE".into(), "other".into()));
    (project.member.insert(MemberProcess::start(launch))).wait_until_serving();
    let warning = project.ok(&["plan"]).err;
    assert!(warning.contains(FINDS_NONE), "{warning}");
}
