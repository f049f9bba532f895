//! Tests that the settings of providers and the outputs of other stacks are masked or left out only
//! if they are secret.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::Anneal;

pub(crate) fn viewer(project: &Project) -> Anneal {
    let token = project.ok(&["token", "create", "viewer", "--role", "viewer"]);
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().to_owned()));
    project.anneal().with_variables(variables)
}

#[test]
fn computed_provider_setting_is_masked_only_if_sensitive() {
    let project = Project::new(
        r#"
        provider "rehearsal" {
          alias    = "lookup"
          endpoint = "@ENDPOINT@"
        }
        data "rehearsal_thing" "region" {
          provider = rehearsal.lookup
          name     = "northern-region"
        }
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          region   = data.rehearsal_thing.region.name
          token    = "swordfish-at-length"
        }
        resource "rehearsal_thing" "a" {
          name    = "a"
          comment = "northern-region swordfish-at-length"
        }"#,
    )
    .served();
    project.cloud.insert("northern-region", 1);
    project.apply();
    let viewer = viewer(&project);
    let show = ["resource", "show", ROOT, "rehearsal_thing.a"];
    for shown in [project.ok(&show).out, viewer.ok(&show).out] {
        assert!(shown.contains("northern-region ******"), "{shown}");
    }

    let region = "data.rehearsal_thing.region.name";
    project.edit(region, &format!("sensitive({region})"));
    project.apply();
    let shown = viewer.ok(&show).out;
    assert!(!shown.contains("northern-region"), "{shown}");
}

#[test]
fn public_output_of_another_stack_stays_readable_beside_a_secret() {
    let project = Project::new(
        r#"
        data "terraform_remote_state" "db" {
          backend = "anneal"
          config  = { stack = "db" }
        }
        locals { db = data.terraform_remote_state.db.outputs }
        resource "terraform_data" "app" {
          input            = local.db.host
          triggers_replace = "postgres://app:${local.db.password}@${local.db.host}"
        }"#,
    )
    .served();
    let publish = |host: &str| {
        let source = format!(
            r#"output "host" {{ value = "{host}" }}
               output "password" {{
                 value     = "swordfish-at-length"
                 sensitive = true
               }}"#
        );
        project.write("../db/main.tf", &source);
        project.ok(&["apply", "--yes", "../db"]);
    };
    publish("old.example.internal");
    project.apply();
    publish("new.example.internal");
    let plan = project.ok(&["plan"]).out;
    let change = r#""old.example.internal" -> "new.example.internal""#;
    assert!(plan.contains(change), "{plan}");
    assert!(!plan.contains("swordfish"), "{plan}");
}

#[test]
fn deletion_without_the_setting_of_a_token_names_a_way_out() {
    let providers = r#"
        provider "rehearsal" {
          alias    = "vault"
          endpoint = "@ENDPOINT@"
        }
        data "rehearsal_thing" "login" {
          provider = rehearsal.vault
          name     = "@ACCOUNT@"
        }
        provider "rehearsal" {
          region = "north"
          token  = data.rehearsal_thing.login.name
        }"#;
    for without_token in ["", r#"provider "rehearsal" { region = "other" }"#] {
        let project = Project::new(r#"resource "rehearsal_thing" "a" { name = "a" }"#).served();
        // Only this token tells the test provider in which directory its objects are.
        std::fs::create_dir(project.path("../account")).unwrap();
        let token = format!("file://{}", project.path("../account").display());
        project.cloud.insert(&token, 1);
        let with_token = providers.replace("@ACCOUNT@", &token);
        project.write("provider.tf", &with_token);
        project.apply();

        project.write("provider.tf", without_token);
        project.edit("resource", "# resource");
        // A read would already fail in the plan, as in OpenTofu.
        let error = project.fails(&["apply", "--yes", "-refresh=false"]);
        assert!(error.contains("does not store `token`"), "{error}");
        assert!(error.contains("restore the setting"), "{error}");

        project.write("provider.tf", &with_token);
        let applied = project.apply().out;
        assert!(applied.contains("1 deleted"), "{applied}");
    }
}

#[test]
fn unreadable_source_of_a_token_names_a_way_out() {
    let project = Project::new(
        r#"
        provider "rehearsal" {
          alias    = "vault"
          endpoint = "@ENDPOINT@"
        }
        data "rehearsal_thing" "login" {
          provider = rehearsal.vault
          name     = "login"
        }
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = data.rehearsal_thing.login.id
        }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    project.cloud.insert("login", 1);
    project.apply();
    project.ok(&["plan", "-destroy", "-out=saved"]);
    project.cloud.remove("login");
    let error = project.fails(&["apply", "--yes", "saved"]);
    assert!(error.contains("does not store `token`"), "{error}");
    assert!(error.contains("set another value"), "{error}");

    project.edit("data.rehearsal_thing.login.id", "\"new-token\"");
    project.destroy();
    assert_eq!(project.cloud.names(), [""; 0]);
}
