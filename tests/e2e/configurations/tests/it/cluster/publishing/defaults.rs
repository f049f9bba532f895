//! Tests whether a new stack publishes if nobody passes `--publish-state`.

use std::fs;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use super::Backend;

const SOURCE: &str = r#"
    variable "value" {
      type    = number
      default = 1
    }
    resource "terraform_data" "a" {}
    output "value" { value = var.value }
"#;

const DECLINED: &str = "does not publish its state";

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn ok(project: &Project, command: &str) -> String {
    let output = project.ok(&words(command));
    output.out + &output.err
}

fn abandon(project: &Project) {
    project.ok(&["stack", "abandon", ROOT, "--wait"]);
}

fn published_value(backend: &Backend) -> Value {
    backend.summary()[2].clone()
}

#[test]
fn new_stack_publishes_only_over_nothing_or_over_the_state_that_it_imports() {
    let backend = Backend::start();
    let project = backend.project(SOURCE).served();

    // The stack keeps the setting of its plan.
    backend.stored().state = json!({ "encrypted_data": "x" });
    assert!(ok(&project, "plan --start-empty --out=../saved").contains(DECLINED));
    backend.stored().state = Value::Null;
    ok(&project, "apply --yes ../saved");
    ok(&project, "apply --yes --var value=2");
    abandon(&project);

    assert!(ok(&project, "plan --start-empty").contains("publishes its state"));
    assert_eq!(backend.state(), Value::Null);
    ok(&project, "apply --yes --start-empty");
    assert_eq!(published_value(&backend), 1);
    abandon(&project);

    assert!(ok(&project, "apply --yes --start-empty --var value=3").contains(DECLINED));
    assert_eq!(published_value(&backend), 1);
    abandon(&project);

    ok(&project, "namespace set default --deny-type Anneal::Http");
    let error = project.fails(&words("apply --yes --import-state"));
    assert!(error.contains("--publish-state=false"), "{error}");
    ok(&project, "namespace set default --clear types");
    ok(&project, "apply --yes --import-state");
    ok(&project, "apply --yes --var value=4");
    assert_eq!(published_value(&backend), 4);
    abandon(&project);

    project.write("../pulled.tfstate", &backend.state().to_string());
    ok(
        &project,
        "apply --yes --import-state=../pulled.tfstate --var value=4",
    );
    ok(&project, "apply --yes --var value=5");
    assert_eq!(published_value(&backend), 5);

    // OpenTofu's apply without changes raises the serial, and drops the publisher's name.
    backend.set_serial(40);
    backend.stored().state["anneal_publisher"].take();
    ok(&project, "apply --yes --var value=6");
    assert_eq!(backend.summary(), json!([41, ["a"], 6]));
}

#[test]
fn unreadable_backend_stops_a_new_stack_unless_it_opts_out() {
    let backend = Backend::start();
    let project = backend.project(SOURCE).served();
    let start = "apply --yes --start-empty";

    backend.stored().forbids_reads = true;
    let error = project.fails(&words(start));
    assert!(error.contains("--pass-env 'TF_HTTP_*'"), "{error}");
    backend.stored().forbids_reads = false;

    // No server can listen on port 0, so the connection is refused.
    let settings = project.read("backend.tf");
    let closed = settings.replace(&backend.url, "http://127.0.0.1:0/state");
    project.write("backend.tf", &closed);
    let error = project.fails(&words(start));
    assert!(error.contains("--publish-state=false"), "{error}");
    project.write("backend.tf", &settings);

    backend.stored().is_down = true;
    let error = project.fails(&words(start));
    assert!(error.contains("once the backend answers"), "{error}");
    ok(&project, "plan --start-empty --publish-state=false");
    backend.stored().is_down = false;

    ok(&project, start);
    assert_eq!(published_value(&backend), 1);
}

/// The member forgets the credentials of a run when it removes the run's home directory.
fn wait_until_runs_have_ended(project: &Project) {
    let entries = |path| fs::read_dir(path).into_iter().flatten().flatten();
    eventually("no run has a home", TEST_TIMEOUT, || {
        let clusters = entries(project.path("../host/runs"));
        let mut homes = clusters.flat_map(|cluster| entries(cluster.path()));
        match homes.find(|home| home.path().is_dir()) {
            Some(home) => Err(home.path().display().to_string()),
            None => Ok(()),
        }
    });
}

#[test]
fn job_that_changes_nothing_succeeds_after_the_passed_credentials_have_ended() {
    let backend = Backend::start();
    let project = backend.project(SOURCE).served();
    let mut variables = project.variables();
    variables.push(("JOB_TOKEN".into(), "token-of-the-job".to_owned()));
    let job = project.anneal().with_variables(variables);
    let apply = "apply --yes --pass-env JOB_TOKEN";
    job.ok(&words(&format!("{apply} --start-empty")));

    for _ in 0..3 {
        wait_until_runs_have_ended(&project);
        job.ok(&words(apply));
    }
    assert_eq!(backend.summary(), json!([1, ["a"], 1]));

    let apply = format!("{apply} --var value=2 --cluster-credentials=checks");
    job.ok(&words(&apply));
    assert_eq!(published_value(&backend), 2);

    // The job finds another writer, and the publisher has no credentials with which to look.
    wait_until_runs_have_ended(&project);
    backend.set_serial(40);
    let refused = job.run(&words(&apply));
    assert!(refused.err.contains("someone else"), "{refused:?}");
    let abandoned = project.ok(&["stack", "abandon", ROOT, "--wait"]).err;
    assert!(!abandoned.contains("not in its backend"), "{abandoned}");
}

#[test]
fn state_that_must_be_encrypted_is_never_published() {
    let backend = Backend::start();
    let project = backend.project(SOURCE);
    let mut variables = project.variables();
    variables.push(("ANNEAL_ENCRYPTION_KEY".into(), "k".repeat(32)));
    let anneal = project.anneal().with_variables(variables);
    let declare = |method: &str| {
        let state = format!("state {{ method = method.{method}.main }}");
        project.write(
            "encryption.tf",
            &format!("terraform {{\nencryption {{\n{state}\n}}\n}}"),
        );
    };
    let abandon = ["stack", "abandon", ROOT, "--wait"];
    let start = words("apply --yes --start-empty");

    declare("aes_gcm");
    assert!(anneal.ok(&start).err.contains(DECLINED));
    assert_eq!(backend.state(), Value::Null);
    anneal.ok(&abandon);

    declare("unencrypted");
    anneal.ok(&start);
    assert_eq!(backend.summary(), json!([1, ["a"], 1]));

    declare("aes_gcm");
    let assert_refused = |command: &str| {
        let output = anneal.run(&words(command));
        assert!(
            output.code == 1 && output.err.contains("plain text"),
            "{output:?}"
        );
    };
    assert_refused("apply --yes --var value=2");
    anneal.ok(&words("tofu init"));
    assert_refused("tofu taint terraform_data.a");
    anneal.ok(&abandon);
    assert_refused("apply --yes --import-state");
    anneal.ok(&words("apply --yes --import-state --publish-state=false"));
    assert_eq!(published_value(&backend), 1);
}

#[test]
fn import_of_a_local_state_outside_the_root_needs_the_opt_out() {
    let block = "terraform {\nbackend \"local\" { path = \"../shared.tfstate\" }\n}";
    let project = Project::new(&format!("{SOURCE}{block}"));
    let object = json!({
        "mode": "managed", "type": "terraform_data", "name": "a",
        "provider": "provider[\"terraform.io/builtin/terraform\"]",
        "instances": [{ "schema_version": 0, "attributes": { "id": "a" } }],
    });
    let state = json!({ "version": 4, "serial": 1, "lineage": "l", "resources": [object] });
    project.write("../shared.tfstate", &state.to_string());
    let import = "apply --yes --import-state --accept-changes";
    let error = project.fails(&words(import));
    assert!(error.contains("--publish-state=false"), "{error}");
    ok(&project, &format!("{import} --publish-state=false"));
}
