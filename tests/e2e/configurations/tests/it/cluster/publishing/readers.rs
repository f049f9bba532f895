//! Readers of a stack that publishes its state, or that once did.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::json;

use super::{Backend, OPT_IN};

const SOURCE: &str = "resource \"terraform_data\" \"a\" {}\noutput \"value\" { value = \"v1\" }\n";
const PLAN_READER: [&str; 2] = ["plan", "../reader"];

fn with_reader(backend: &Backend, address: &str) -> Project {
    let project = backend.project(SOURCE).served();
    let reader = format!(
        "data \"terraform_remote_state\" \"a\" {{\nbackend = \"http\"\n\
         config = {{ address = {address:?} }}\n}}\n\
         output \"read\" {{ value = data.terraform_remote_state.a.outputs.value }}\n"
    );
    project.write("../reader/main.tf", &reader);
    project.ok(&OPT_IN);
    project
}

#[track_caller]
fn assert_reads(project: &Project, value: &str) {
    let plan = project.ok(&PLAN_READER).out;
    assert!(plan.contains(value), "{plan}");
}

#[track_caller]
fn refusal(project: &Project, arguments: &[&str], reason: &str) -> String {
    let error = Vec::from_iter(project.fails(arguments).split_whitespace()).join(" ");
    assert!(error.contains(reason), "{error}");
    error
}

fn wait_for_status(project: &Project, status: &str) {
    eventually(status, TEST_TIMEOUT, || {
        let shown = project.anneal().json(&["stack", "show", ROOT])?;
        let publication = &shown["publication"];
        (publication["status"] == status)
            .then_some(())
            .ok_or_else(|| publication.to_string())
    });
}

#[test]
fn published_state_is_read_only_until_its_stack_changes_without_publishing() {
    const OUTDATED: &str = "may have changed since without publishing";
    let backend = Backend::start();
    // The server has a single state, but this address matches no stack.
    let project = with_reader(&backend, &format!("{}/alias", backend.url));
    let abandon = ["stack", "abandon", ROOT, "--wait"];
    assert_reads(&project, "v1");
    project.ok(&["apply", "--yes", "--tag", "blue"]);
    project.ok(&abandon);
    assert_reads(&project, "v1");

    project.ok(&["apply", "--yes", "--import-state"]);
    assert_reads(&project, "v1");
    project.edit("v1", "v2");
    project.ok(&["apply", "--yes", "--publish-state=false"]);
    refusal(&project, &PLAN_READER, OUTDATED);
    project.ok(&abandon);
    refusal(&project, &PLAN_READER, OUTDATED);

    // Terraform drops the stack's name when it writes.
    backend.stored().state["anneal_publisher"].take();
    assert_reads(&project, "v1");
}

#[test]
fn conflict_stops_readers_until_the_backend_holds_the_stacks_state_again() {
    let backend = Backend::start();
    let project = with_reader(&backend, &backend.url);
    let own = backend.stored().state.take();
    let error = refusal(&project, &["plan"], "the state no longer exists");
    assert!(!error.contains("abandon"), "{error}");
    wait_for_status(&project, "failed");
    assert_reads(&project, "v1");
    backend.stored().state = own.clone();
    wait_for_status(&project, "published");

    backend.stored().state["resources"] = json!([]);
    refusal(&project, &["plan"], "with Terraform: terraform_data.a.");
    wait_for_status(&project, "conflict");
    refusal(&project, &PLAN_READER, "someone else has written");
    backend.stored().state = own;
    project.ok(&["apply", "--yes"]);
    wait_for_status(&project, "published");
    assert_reads(&project, "v1");
}
