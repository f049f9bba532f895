//! Tests that, with local state, only a change to a stack resumes that stack's unfinished work.

use std::fs;

use super::local_state::start_ui;
use super::{Project, assert_says};

const DATA: &str = "  data: { type: Anneal::Directory, properties: { path: HOME/data } }\n";
const PAGE: &str =
    "  page: { type: Anneal::File, properties: { path: HOME/page, content: one } }\n";
const RESUME: &str = "anneal stack resume app --wait";

/// Commits a change to the stack `app`. Without `--wait`, the command runs no actions.
fn commit_patch(project: &Project, patch: &str) {
    project.write("patch.yaml", patch);
    project.run("stack patch app -f patch.yaml", 0);
}

/// Returns a project in which the deletion of `data` is committed, but has not started.
fn with_pending_deletion() -> Project {
    let project = Project::local(&format!("{DATA}{PAGE}"));
    project.run("up app.yaml", 0);
    project.write_template(PAGE);
    commit_patch(&project, "remove: [data]");
    project
}

#[test]
fn check_repairs_drift_only_if_no_work_is_unfinished() {
    let project = with_pending_deletion();
    let page = project.path("page");
    fs::write(&page, "drifted").expect("a file");
    assert_says(&project.run("stack check app", 0), &["page", RESUME], &[]);
    assert_says(&project.run("stack check app --wait", 4), &[RESUME], &[]);
    project.run("cluster resume --preview", 0);
    project.run("stack rollback app --preview", 0);
    // Without a terminal, the plan is not confirmed.
    project.run("apply app.yaml", 1);
    assert!(project.path("data").exists());
    assert_eq!(fs::read_to_string(&page).expect("a file"), "drifted");

    project.run("stack resume app --wait", 0);
    assert!(!project.path("data").exists());
    fs::write(&page, "drifted").expect("a file");
    project.run("stack check app --wait", 0);
    assert_eq!(fs::read_to_string(&page).expect("a file"), "one");
}

#[test]
fn request_about_one_resource_continues_a_blocked_change_but_no_stopped_deletion() {
    let data = DATA.replace("{ type", "{ stateful: true, type");
    let handle = "  handle: { type: OS::Heat::WaitConditionHandle }\n";
    let user = PAGE.replace("{ type", "{ depends_on: data, type");
    let project = Project::local(&format!("{data}{handle}{user}"));
    project.run("up app.yaml", 0);
    // `data` is deleted after the update of `page`, which waits for a create that fails.
    let check = "  check: { type: Anneal::File, properties: { path: HOME/d/f, content: x } }\n";
    fs::write(project.path("d"), "").expect("a file");
    let user = user
        .replace("data", "check")
        .replace("content: one", "content: two");
    let patch = format!("remove: [data]\nresources:\n{check}{user}");
    commit_patch(&project, &patch);
    for request in [
        "retry app page",
        "resolve app page --absent",
        "signal app handle",
    ] {
        let refusal = project.run(&format!("resource {request} --wait"), 1);
        assert_says(&refusal, &["stateful object of data", RESUME], &[]);
    }

    project.run("stack resume app --wait", 3);
    assert!(project.path("data").exists());
    fs::remove_file(project.path("d")).expect("a removed file");
    fs::create_dir(project.path("d")).expect("a directory");
    project.run("resource retry app check --wait", 0);
    assert!(!project.path("data").exists());
}

#[test]
fn change_to_one_stack_leaves_the_work_of_another_stack_pending() {
    let project = with_pending_deletion();
    project.write_template(&PAGE.replace("page", "other"));
    let expected = ["stack app has an unfinished change", RESUME];
    assert_says(&project.run("up other -f app.yaml", 0), &expected, &[]);
    project.run("stack check other --wait", 0);
    project.run("stack delete other --wait", 0);
    assert!(project.path("data").exists());
}

#[test]
fn ui_works_only_on_the_stacks_that_are_changed_or_resumed() {
    let project = with_pending_deletion();
    let ui = start_ui(&project);
    assert_says(&ui.log(), &[RESUME], &[]);
    project.write_template(&PAGE.replace("page", "other"));
    project.run("up other -f app.yaml", 0);
    assert_says(&project.run("stack check app", 0), &[RESUME], &[]);
    project.run("up app.yaml --base-revision 9", 1);
    assert!(project.path("data").exists());
    project.run("stack resume app --wait", 0);
    assert!(!project.path("data").exists());
}

#[test]
fn apply_follows_the_rollback_of_a_first_revision() {
    let broken = "  broken:
    type: Anneal::Command
    depends_on: page
    properties: { create: 'exit 1' }
";
    let page = PAGE.replace("{ type", "{ depends_on: data, type");
    let project = Project::local(&format!("{DATA}{page}{broken}"));
    let output = project.run("apply app.yaml --yes --on-failure rollback", 3);
    assert_says(&output, &["was rolled back"], &["superseded"]);
    assert!(!project.path("data").exists());
}
