//! Where a token that the cluster has issued may go. A token is recognized by its form, so these
//! tests pass a file of that form.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::Anneal;

use crate::credentials::{served, wait_until_gone};
use crate::transient::contains;

const PREFIX: &str = "eyJraWQiOiJhbm5lYWwta2V5";

fn job(project: &Project) -> Anneal {
    let token = format!("{PREFIX}.passed-claims.signature");
    project.write("../job/.anneal-tokens/x/token", &token);
    project.write("../job/.anneal-tokens/x/role", "planted-role");
    project.write("../job/.anneal-tokens/x/prefix", PREFIX);
    let mut variables = project.variables();
    let home = project.path("../job").display().to_string();
    variables.push(("HOME".into(), home));
    variables.push(("ANNEAL_PASS_FILE".into(), "~/.anneal-tokens".into()));
    project.anneal().with_variables(variables)
}

#[test]
fn token_reaches_providers_and_programs_but_no_log_or_stored_file() {
    // No list of secrets has the token that the provisioner makes, as after a renewal.
    let project = served(
        r#"
        module "login" {
          source = "./login"
          token  = file("~/.anneal-tokens/x/token")
        }
        resource "rehearsal_thing" "a" {
          name     = "a"
          password = module.login.header
          provisioner "local-exec" {
            command = "printf 'got %s.%s-claims.signature' $(cat ~/.anneal-tokens/x/prefix) renewed | tee copy"
          }
        }
        output "length" { value = rehearsal_thing.a.password_length }"#,
    );
    project.write(
        "provider.tf",
        r#"
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = module.login.header
        }"#,
    );
    project.install_provider("1.0.0", "REHEARSAL_LOGIN=1");
    project.write("../mode", "keep_password");
    project.write(
        "login/main.tf",
        r#"
        variable "token" { sensitive = true }
        output "header" { value = "${file("~/.anneal-tokens/x/role")} ${var.token}" }"#,
    );
    let job = job(&project);
    let planned = job.ok(&["plan", "-out=../saved"]);
    let applied = job.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.output("length"), 61);
    let events = project.ok(&["stack", "events", ROOT]);
    assert!(events.out.contains("got ******"), "{events:#?}");
    assert!(events.out.contains("hold a token"), "{events:#?}");

    project.ok(&["cluster", "backup", "../backup"]);
    let state = project.ok(&["stack", "export", ROOT, "--tfstate", "--show-secrets"]);
    let log = project.member.as_ref().unwrap().log();
    let shown = format!("{planned:?} {applied:?} {events:?} {state:?} {log}");
    for text in ["passed-claims", "renewed-claims", "planted-role"] {
        assert!(!shown.contains(text), "{shown}");
        for stored in ["../saved", "../backup", "../member", "../host/output"] {
            assert!(
                !contains(&project.path(stored), text),
                "{stored} has {text}"
            );
        }
    }
    wait_until_gone(&project, "../host", "passed-claims");

    project.write(
        "read.tf",
        r#"data "rehearsal_login" "a" { file = pathexpand("~/.anneal-tokens/x/token") }"#,
    );
    let refused = job.run(&["plan"]);
    assert!(refused.err.contains("returns a token"), "{refused:#?}");
}
