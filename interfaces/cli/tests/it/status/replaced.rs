//! Tests for replaced instances that cannot be deleted, and for what a failed `up` says about
//! retries.

use std::fs;

use anneal_test_support::free_port;

use super::{Project, assert_says};

fn directory_at(name: &str) -> String {
    format!("  home: {{ type: Anneal::Directory, properties: {{ path: HOME/{name} }} }}\n")
}

#[test]
fn failed_deletion_of_replaced_instance_is_reported_with_its_error() {
    let project = Project::in_cluster(&directory_at("one"));
    project.run("up app.yaml", 0);
    fs::write(project.path("one/foreign"), "").expect("a file");
    project.write_template(&directory_at("two"));
    let error = "the directory is not empty (contains foreign)";

    let up = project.run("up app.yaml", 3);
    let (_, result) = up.split_once("error: app: failed").expect("a verdict");
    let advice = ["resolve app home --absent", "retries continue"];
    assert_says(result, &[error, advice[0], advice[1]], &["settled"]);
    for arguments in [
        "stack list",
        "stack show app",
        "stack explain app",
        "stack resources app",
        "resource explain app home",
    ] {
        let expected = ["replaced instance", error];
        assert_says(&project.run(arguments, 0), &expected, &[]);
    }

    // Deleting the stack removes the current instance. Only the replaced instance, which cannot be
    // deleted, remains, and the status must still show that instance.
    project.run("stack delete app", 0);
    let resources = project.wait_for("stack resources app", "unwanted");
    assert_says(&resources, &["Anneal::Directory"], &["settled"]);
    let explanation = project.wait_for("stack explain app", "\n  home: replaced instance");
    assert_says(&explanation, &[error], &["settled"]);
}

#[test]
fn failed_up_says_whether_retries_continue() {
    let broken = "  job: { type: OS::Heat::TestResource, properties: { fail: true } }\n";
    let local = Project::local(broken).run("up app.yaml", 3);
    assert_says(
        &local,
        &["retries stop when this command exits"],
        &["retries continue"],
    );

    let cluster = Project::in_cluster(broken);
    let retried = cluster.run("up app.yaml", 3);
    assert_says(&retried, &["retries continue in the background"], &[]);
    let halted = cluster.run("up other -f app.yaml --on-failure halt", 3);
    assert_says(&halted, &["no retry is scheduled"], &["retries continue"]);

    cluster.write_template(
        "  job: { type: Anneal::Command, placement: { host: away }, properties: { create: 'true' } }\n",
    );
    let waiting = cluster.run("up remote -f app.yaml", 3);
    assert_says(&waiting, &["anneal stack pause remote"], &["no retry"]);
}

/// Deletes the example's stack on drop, which stops its web server even if the test fails.
struct ExampleSite(Project);

impl Drop for ExampleSite {
    fn drop(&mut self) {
        let _ = self.0.command("stack delete web --wait").output();
    }
}

#[test]
fn web_example_moves_to_a_new_root_without_leaving_files() {
    let site = ExampleSite(Project::local(""));
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/web.yaml");
    let port = free_port();
    for root in ["one", "two"] {
        let root = format!("root={}", site.0.path(root).display());
        let mut up = site.0.command(&format!("up -p port={port}"));
        let up = up.args(["-p", &root, "-f", example]).output();
        let up = up.expect("the binary starts");
        assert!(up.status.success(), "{up:?}");
    }
    assert!(!site.0.path("one").exists());
    assert!(site.0.path("two/announced").exists());
}
