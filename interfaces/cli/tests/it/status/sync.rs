//! Tests that the sync status is shown apart from the result of the last change.

use std::fs;

use serde_json::json;

use super::{Project, assert_says};

const FILES: &str = "  logo: { type: Anneal::File, properties: { path: HOME/logo, content: one } }
  page: { type: Anneal::File, properties: { path: HOME/page, content: one } }
";

/// Returns the stack's status, sync status, missing objects, and settled and on-hold resources.
fn summary(project: &Project) -> serde_json::Value {
    let stack = project.json("stack show app");
    let counts = &stack["counts"];
    json!([
        stack["status"],
        stack["sync"],
        stack["missing"],
        counts["settled"],
        counts["on_hold"]
    ])
}

#[test]
fn sync_status_follows_drift_checks_while_the_stack_stays_converged() {
    let project = Project::local(FILES);
    project.run("up app.yaml --drift report", 0);
    assert_eq!(
        summary(&project),
        json!(["converged", "not_checked", 0, 2, 0])
    );
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "in_sync", 0, 2, 0]));

    fs::write(project.path("logo"), "edited").expect("a file");
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "drifted", 0, 2, 0]));
    assert_eq!(project.json("resource show app logo")["sync"], "drifted");
    assert_eq!(project.json("resource show app page")["sync"], "in_sync");

    fs::rename(project.path("page"), project.path("moved")).expect("the file exists");
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "missing", 1, 1, 1]));
    let explained = [
        "app: converged (sync: missing)",
        "1 missing, 1 drifted",
        "page: drifted (not repaired): the object has vanished\n  logo: drifted",
    ];
    assert_says(
        &project.run("stack explain app", 0),
        &explained,
        &["blocked"],
    );
    assert_says(&project.run("stack list", 0), &["converged  missing"], &[]);
    let on_hold = project.run("stack resources app --phase on_hold", 0);
    assert_says(&on_hold, &["page", "on_hold  missing"], &["logo"]);
    assert_says(
        &project.run("stack check app --report-only", 6),
        &[],
        &["skipped"],
    );

    fs::write(project.path("logo"), "one").expect("a file");
    fs::rename(project.path("moved"), project.path("page")).expect("the file exists");
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "in_sync", 0, 2, 0]));
}

#[test]
fn missing_protected_object_is_on_hold_until_its_recreation_is_approved() {
    let data =
        "  data: { type: Anneal::Directory, protect: true, properties: { path: HOME/data } }\n";
    let project = Project::local(data);
    project.run("up app.yaml", 0);
    fs::remove_dir_all(project.path("data")).expect("the directory exists");
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "missing", 1, 0, 1]));
    let data = project.json("resource show app data");
    assert_eq!(
        json!([data["phase"], data["sync"]]),
        json!(["on_hold", "missing"])
    );

    project.run("stack approve app --yes", 0);
    project.run("stack check app", 0);
    assert_eq!(summary(&project), json!(["converged", "in_sync", 0, 1, 0]));
}
