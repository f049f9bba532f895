//! Tests for provider configurations that are computed from other resources, and for ephemeral and
//! write-only values.

use std::fs;
use std::path::Path;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Launch, MemberProcess};
use serde_json::json;

#[test]
fn provider_is_configured_from_a_resource() {
    let project = Project::new(
        r#"
        resource "terraform_data" "cloud" { input = "@ENDPOINT@" }
        provider "rehearsal" { endpoint = terraform_data.cloud.output }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    project.apply();
    project.assert_no_changes();
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["create a", "delete a"]);
}

#[test]
fn new_credentials_change_no_object() {
    let project = Project::new(
        r#"
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = "first-token"
        }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    project.apply();
    project.edit("first-token", "second-token");
    project.assert_no_changes();
    project.edit(
        "resource",
        "resource \"rehearsal_thing\" \"b\" { name = \"b\" }\nresource",
    );
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["create a", "create b"]);
}

const PASSWORD: &str = r#"
    variable "password" {
      type      = string
      default   = null
      ephemeral = true
    }
    resource "rehearsal_thing" "a" {
      name     = "a"
      password = var.password
    }
    output "length" { value = rehearsal_thing.a.password_length }"#;

const APPLY_WITH_PASSWORD: [&str; 4] = ["apply", "--yes", "-var", "password=hunter2"];

/// Creates a project with the test provider in `keep_password` mode. Like real providers, the test
/// provider then ignores a changed password unless another argument changes too.
fn with_password(source: &str) -> Project {
    let project = Project::new(source).with_provider();
    project.write("../mode", "keep_password");
    project
}

/// Creates a project in which the provider gets its token from a `rehearsal_login` block. `mode` is
/// the block's keyword, such as `data` or `ephemeral`.
fn with_login(mode: &str) -> Project {
    let project = Project::new(r#"resource "rehearsal_thing" "a" { name = "a" }"#);
    project.install_provider("1.0.0", "REHEARSAL_LOGIN=1");
    expire_token(&project, "first-secret");
    let file = project.path("../login");
    let providers = format!(
        r#"
        provider "rehearsal" {{ alias = "login" }}
        {mode} "rehearsal_login" "this" {{
          provider = rehearsal.login
          file     = {file:?}
        }}
        locals {{ token = {mode}.rehearsal_login.this.token }}
        provider "rehearsal" {{
          endpoint = "@ENDPOINT@"
          token    = local.token
        }}"#
    );
    project.write("provider.tf", &providers);
    project
}

fn expire_token(project: &Project, next: &str) {
    project.write("../login", next);
}

/// Returns whether any file at or below `path` contains `text`.
pub(crate) fn contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|it| contains(&it.path(), text)),
        Err(_) => {
            path.is_file() && {
                let bytes = fs::read(path).unwrap_or_default();
                bytes.windows(text.len()).any(|it| it == text.as_bytes())
            }
        }
    }
}

/// Asserts that neither the stack nor the host directory contains `secret`.
fn assert_not_stored(project: &Project, secret: &str) {
    let state = project.path(project.member.as_ref().map_or(".anneal", |_| "../member"));
    assert!(contains(&state, "rehearsal_thing"), "the state is readable");
    assert!(!contains(&state, secret), "the state contains {secret}");
    assert!(!contains(&project.path("../host"), secret));
}

fn assert_no_drift(project: &Project) {
    let out = project.ok(&["stack", "check", ROOT, "--report-only"]).out;
    assert!(out.contains("0 drifted, 0 could not be read"), "{out}");
}

#[test]
fn write_only_value_reaches_only_the_provider() {
    for project in [with_password(PASSWORD), with_password(PASSWORD).served()] {
        let plan = project.plan_json(&APPLY_WITH_PASSWORD[2..]);
        let applied = project.ok(&APPLY_WITH_PASSWORD);
        assert_eq!(project.output("length"), 7);
        let shown = project.ok(&["resource", "show", ROOT, "rehearsal_thing.a"]);
        assert!(!format!("{plan} {applied:?} {shown:?}").contains("hunter2"));
        assert_not_stored(&project, "hunter2");
        assert_no_drift(&project);
        project.destroy();
        assert_eq!(project.cloud.take_changes(), ["create a", "delete a"]);
    }
}

#[test]
fn upgraded_object_is_planned_with_its_write_only_value() {
    let project = with_password(PASSWORD);
    project.write("../mode", "needs_password");
    project.ok(&APPLY_WITH_PASSWORD);
    project.install_provider("1.1.0", "REHEARSAL_SCHEMA_VERSION=2");
    project.ok(&["init", "--upgrade"]);
    project.ok(&APPLY_WITH_PASSWORD);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    let shown = project.ok(&["resource", "show", ROOT, "rehearsal_thing.a"]);
    assert!(shown.out.contains("upgraded"), "{shown:?}");
    assert_not_stored(&project, "hunter2");
}

#[test]
fn new_write_only_value_is_sent_only_with_another_change() {
    let project = with_password(PASSWORD);
    project.ok(&APPLY_WITH_PASSWORD);
    let apply = ["apply", "--yes", "-var", "password=swordfish"];
    assert!(project.ok(&apply).out.contains("No changes"));
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    project.edit("password = var", "value = 2\npassword = var");
    project.ok(&apply);
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    assert_eq!(project.output("length"), 9);
}

#[test]
fn write_only_value_in_a_module_uses_each_value_and_other_resources() {
    let project = with_password(
        r#"
        variable "suffix" { default = "" }
        resource "terraform_data" "seed" { input = "abc" }
        module "user" {
          source   = "./user"
          for_each = toset(["x", "yy"])
          prefix   = "${terraform_data.seed.output}${each.key}${var.suffix}"
        }
        output "lengths" { value = [for user in module.user : user.length] }"#,
    );
    project.write(
        "user/main.tf",
        r#"
        variable "prefix" {}
        ephemeral "rehearsal_token" "this" { name = var.prefix }
        resource "rehearsal_thing" "this" {
          for_each = { only = "!" }
          name     = var.prefix
          password = "${ephemeral.rehearsal_token.this.value}${each.value}"
        }
        output "length" { value = rehearsal_thing.this["only"].password_length }"#,
    );
    project.ok(&["apply", "--yes", "-var", "suffix=${s}"]);
    let lengths = ["token of abcx${s}!".len(), "token of abcyy${s}!".len()];
    assert_eq!(project.output("lengths"), json!(lengths));
    assert_not_stored(&project, "token of abc");
}

#[test]
fn ephemeral_resource_is_opened_once_for_an_apply_and_closed() {
    let project = with_password(
        r#"
        ephemeral "rehearsal_token" "shared" { name = "shared" }
        resource "rehearsal_thing" "a" {
          count    = 5
          name     = "a${count.index}"
          password = ephemeral.rehearsal_token.shared.value
        }"#,
    );
    project.apply();
    // The ephemeral resource is opened three times. The first open is for the plan that the user
    // sees. The second is for the plan that the apply recomputes. All five creates share the third.
    let calls = project.take_calls();
    assert_eq!(calls["OpenEphemeralResource"], 3);
    assert_eq!(calls["CloseEphemeralResource"], 3);
}

#[test]
fn ephemeral_resource_is_renewed_while_an_action_runs() {
    let project = with_password(
        r#"
        ephemeral "rehearsal_token" "lease" { name = "lease" }
        resource "terraform_data" "a" {
          provisioner "local-exec" {
            command     = "timeout 60 sh -c 'until grep -q RenewEph ../calls; do sleep 0.1; done'"
            environment = { LEASE = ephemeral.rehearsal_token.lease.value }
          }
        }"#,
    );
    project.write("../mode", "renew");
    project.apply();
    assert_eq!(project.take_calls()["RenewEphemeralResource"], 1);
}

#[test]
fn saved_plan_takes_its_ephemeral_variables_again() {
    let source = format!("{PASSWORD}\nvariable \"zone\" {{ type = list(string) }}");
    for project in [with_password(&source), with_password(&source).served()] {
        project.write("../given.tfvars", "password = \"hunter2\"\nzone = [\"a\"]");
        project.ok(&["plan", "-out=../saved", "-var-file=../given.tfvars"]);
        assert!(!contains(&project.path("../saved"), "hunter2"));
        let apply = ["apply", "--yes", "../saved", "-var", "password=swordfish"];
        let text = project.fails(&apply[..3]);
        assert!(text.contains("`password` must be set again"), "{text}");
        let text = project.fails(&[&apply[..], &["-var", "zone=[]"]].concat());
        assert!(text.contains("its variables"), "{text}");
        project.ok(&apply);
        assert_eq!(project.output("length"), 9);
    }
}

#[test]
fn engine_of_another_member_receives_the_ephemeral_variable() {
    let mut project = with_password(PASSWORD);
    let start = |directory: &str, join: Vec<String>, flags: &[&str]| {
        let mut member = MemberProcess::start(Launch {
            variables: project.variables(),
            join,
            ..Launch::new(project.path(directory)).with_flags(flags)
        });
        member.wait_until_serving();
        member
    };
    let leader = start("../member", Vec::new(), &["--capacity", "0"]);
    let _follower = start("../follower", vec![leader.address().to_owned()], &[]);
    project.member = Some(leader);
    project.ok(&APPLY_WITH_PASSWORD);
    assert_eq!(project.output("length"), 7);
    assert_not_stored(&project, "hunter2");
    assert!(!contains(&project.path("../follower"), "hunter2"));
}

#[test]
fn lost_variable_stops_a_repair_until_the_next_apply() {
    let project = with_password(PASSWORD);
    project.ok(&[&APPLY_WITH_PASSWORD[..], &["--drift", "heal"]].concat());
    project.cloud.remove("a");
    // Without `--wait`, the embedded member can shut down before it attempts the repair.
    let check = project.fails(&["stack", "check", ROOT, "--wait=120s"]);
    assert!(
        check.contains("`password` is no longer in memory"),
        "{check}"
    );
    let text = project
        .ok(&["resource", "show", ROOT, "rehearsal_thing.a"])
        .out;
    assert!(text.contains("`password` is no longer in memory"), "{text}");
    assert!(project.cloud.names().is_empty());
    project.ok(&APPLY_WITH_PASSWORD);
    assert_eq!(project.cloud.names(), ["a"]);
    assert_eq!(project.output("length"), 7);
}

#[test]
fn lost_ephemeral_resource_stops_the_apply_until_the_next_apply() {
    let mut project = with_password("").served();
    let source = format!(
        r#"
        ephemeral "rehearsal_token" "shared" {{ name = "shared" }}
        resource "rehearsal_thing" "a" {{
          name     = "a"
          password = ephemeral.rehearsal_token.shared.value
          provisioner "local-exec" {{
            command = "timeout 60 sh -c 'until test -e {}; do sleep 0.1; done'"
          }}
        }}
        resource "rehearsal_thing" "b" {{
          name     = "b"
          refs     = [rehearsal_thing.a.id]
          password = ephemeral.rehearsal_token.shared.value
        }}"#,
        project.path("../go").display()
    );
    project.write("main.tf", &source);
    let mut apply = crate::lifecycle::spawn_apply(&project);
    let shows = |project: &Project, name: &str, text: &str| {
        anneal_test_support::eventually(text, anneal_test_support::TEST_TIMEOUT, || {
            let shown = project.anneal().run(&["resource", "show", ROOT, name]).out;
            shown.contains(text).then_some(()).ok_or(shown)
        });
    };
    anneal_test_support::eventually("a exists", anneal_test_support::TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
    project.ok(&["stack", "pause", ROOT]);
    apply.kill().unwrap();
    apply.wait().unwrap();
    project.write("../go", "");
    shows(&project, "rehearsal_thing.a", "password_length");
    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    project.anneal().run(&["stack", "resume", ROOT]);
    shows(&project, "rehearsal_thing.b", "is no longer in memory");
    assert_eq!(project.cloud.names(), ["a"]);
    project.apply();
    assert_eq!(project.cloud.names(), ["a", "b"]);
}

#[test]
fn provisioner_combines_self_with_ephemeral_values() {
    let project = with_password(
        r#"
        variable "password" { ephemeral = true }
        ephemeral "rehearsal_token" "this" { name = "job" }
        resource "rehearsal_thing" "a" {
          name = "a"
          provisioner "local-exec" {
            command = "echo ${self.name} ${var.password} $TOKEN ${terraform.applying} | tee ../out"
            environment = { TOKEN = ephemeral.rehearsal_token.this.value }
          }
        }"#,
    );
    let applied = project.ok(&APPLY_WITH_PASSWORD);
    assert_eq!(project.read("../out"), "a hunter2 token of job true\n");
    assert!(!format!("{applied:?}").contains("hunter2"));
    assert_not_stored(&project, "hunter2");
    assert_not_stored(&project, "token of job");
}

#[test]
fn expired_token_is_read_again_and_changes_no_object() {
    for mode in ["data", "ephemeral"] {
        for project in [with_login(mode), with_login(mode).served()] {
            project.apply();
            expire_token(&project, "second-secret");
            assert_no_drift(&project);
            project.assert_no_changes();
            expire_token(&project, "third-secret");
            project.edit("name = \"a\"", "\nname = \"a\"\nvalue = 2\n");
            project.apply();
            assert_not_stored(&project, "second-secret");
            assert_not_stored(&project, "third-secret");
            expire_token(&project, "fourth-secret");
            project.destroy();
            let changes = project.cloud.take_changes();
            assert_eq!(changes, ["create a", "update a", "delete a"]);
        }
    }
}

#[test]
fn token_that_expires_during_an_apply_is_renewed_once_but_repeats_no_create() {
    let project = with_login("data");
    project.write(
        "main.tf",
        r#"
        locals { round = 1 }
        resource "terraform_data" "expiry" {
          triggers_replace = [local.round, rehearsal_thing.first.value]
          provisioner "local-exec" { command = "printf round${local.round} > ../login" }
        }
        resource "rehearsal_thing" "first" {
          name  = "first"
          value = local.round
        }
        resource "rehearsal_thing" "later" {
          count      = 8
          name       = "later-${count.index}"
          value      = local.round
          depends_on = [terraform_data.expiry]
        }"#,
    );
    // A create can fail to authenticate after its object exists, so the create is not repeated.
    assert!(project.fails(&["apply", "--yes"]).contains("has expired"));
    assert_eq!(project.take_calls()["ApplyResourceChange"], 9);
    project.apply();
    assert_eq!(project.cloud.names().len(), 9);

    // An update begins with a read, which is repeated with a new token.
    project.take_calls();
    project.edit("round = 1", "round = 2");
    project.apply();
    // The data source that supplies the token is read only three times: for the plan, for the first
    // provider call, and when the token is renewed.
    assert_eq!(project.take_calls()["ReadDataSource"], 3);
}

#[test]
fn failed_read_for_a_write_only_value_masks_the_token_of_the_provider() {
    let project = Project::new(
        r#"
        variable "token" { ephemeral = true }
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = var.token
        }
        data "rehearsal_thing" "seed" { name = "seed" }
        resource "terraform_data" "expiry" {
          provisioner "local-exec" { command = "printf second > ../login" }
        }
        resource "rehearsal_thing" "a" {
          name     = terraform_data.expiry.id
          password = data.rehearsal_thing.seed.id
        }"#,
    );
    project.install_provider("1.0.0", "REHEARSAL_LOGIN=1");
    project.cloud.insert("seed", 1);
    expire_token(&project, "first-secret");
    let file = project.path("../login");
    let token = format!("token=login:{}:first-secret", file.display());
    let text = project.fails(&["apply", "--yes", "-var", &token]);
    assert!(text.contains("cannot evaluate"), "{text}");
    assert!(text.contains("has expired"), "{text}");
    assert!(!text.contains("first-secret"), "{text}");
    assert_not_stored(&project, "first-secret");
}

#[test]
fn provider_takes_an_ephemeral_variable_and_an_impure_function() {
    let project = Project::new(
        r#"
        variable "endpoint" { ephemeral = true }
        provider "rehearsal" {
          endpoint = var.endpoint
          token    = "session-${timestamp()}-${uuid()}"
        }
        resource "rehearsal_thing" "a" { name = "a" }"#,
    );
    let endpoint = format!("endpoint={}", project.cloud.endpoint());
    project.ok(&["apply", "--yes", "-var", &endpoint]);
    assert_not_stored(&project, project.cloud.endpoint());
    let check = (project.anneal()).run(&["stack", "check", ROOT, "--report-only"]);
    let text = format!("{check:?}");
    assert!(text.contains("`endpoint` is no longer in memory"), "{text}");
    project.ok(&["destroy", "--yes", "-var", &endpoint]);
    assert_eq!(project.cloud.take_changes(), ["create a", "delete a"]);
}
