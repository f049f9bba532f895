//! Tests that every view of a stack shows the actions that await approval and the detected drift.

use std::fs;

use super::{Project, assert_says};

const APPROVE: &str = "anneal stack approve app";

/// A server that is replaced whenever its port is recreated, because the port's id changes.
const SERVER: &str = r#"  port:
    type: Anneal::Command
    drift: heal
    properties:
      create: 'touch HOME/port; echo "{\"id\": \"$ANNEAL_INSTANCE_ID\"}"'
      read: test -e HOME/port
      delete: rm -f HOME/port
  server:
    type: Anneal::Command
    properties:
      environment: { PORT: { get_resource: port } }
      create: 'true'
      delete: touch HOME/destroyed
  dns: { type: OS::Heat::None, depends_on: server }
"#;

#[test]
fn held_replacement_is_explained_everywhere_and_leads_to_approve() {
    let project = Project::local(SERVER);
    project.run("up app.yaml", 0);
    fs::remove_file(project.path("port")).expect("the port exists");
    let why = "replacement needs approval";
    let up = project.run("up app.yaml", 3);
    let expected = [
        "server  approval required",
        "app: needs approval",
        why,
        APPROVE,
    ];
    assert_says(&up, &expected, &["resolve", "failed", "retry"]);
    for arguments in [
        "stack list",
        "stack show app",
        "stack explain app",
        "stack resources app",
        "resource show app server",
        "resource explain app server",
        "resource explain app dns",
    ] {
        let text = project.run(arguments, 0);
        assert_says(&text, &["server", why, APPROVE], &["resolve"]);
    }
    let server = project.json("resource show app server");
    assert_eq!(server["held_action"], "replace");
    assert_eq!(server["stateful"], true);
    assert_eq!(project.json("resource show app dns")["stateful"], false);
    assert!(!project.path("destroyed").exists());

    project.run("stack approve app --yes", 0);
    assert_says(&project.run("up app.yaml", 0), &[], &["approv"]);
    let events = project.run("stack events app", 0);
    assert_says(
        &events,
        &["server  approved   approved by an operator"],
        &[],
    );
}

#[test]
fn held_recreations_are_shown_although_the_stack_is_converged() {
    let names = ["a", "b", "c", "d", "e"];
    let object = |name| {
        format!(
            "  {name}:
    type: Anneal::Command
    properties: {{ create: touch HOME/{name}, read: test -e HOME/{name} }}
"
        )
    };
    let project = Project::local(&names.map(object).concat());
    project.run("up app.yaml --drift heal", 0);
    for name in names {
        fs::remove_file(project.path(name)).expect("the object exists");
    }
    let expected = ["recreation needs approval", APPROVE];
    assert_says(&project.run("stack check app --wait", 0), &expected, &[]);
    // Pick an object that is still missing. Anneal recreates the first missing objects
    // automatically, and requires approval only after too many have vanished.
    let held = names.into_iter().find(|name| !project.path(name).exists());
    let held = held.expect("a recreation is held");
    for arguments in [
        "stack list",
        "stack explain app",
        "stack resources app",
        &format!("resource show app {held}"),
        &format!("resource explain app {held}"),
    ] {
        assert_says(&project.run(arguments, 0), &expected, &["up to date"]);
    }
    assert_eq!(project.json("stack show app")["status"], "converged");

    project.run("up app.yaml --no-refresh", 0);
    assert!(names.into_iter().all(|name| project.path(name).exists()));
}

#[test]
fn check_recreates_a_stateful_object_only_after_heal_was_chosen() {
    let data = "  data: { type: Anneal::Directory, properties: { path: HOME/data } }\n";
    let project = Project::local(data);
    let is_recreated_by = |arguments: &str| {
        let _ = fs::remove_dir_all(project.path("data"));
        project.run(arguments, 0);
        project.path("data").exists()
    };
    project.run("up app.yaml", 0);
    assert!(!is_recreated_by("stack check app --wait"));
    let expected = ["drift=repair", "recreation needs approval", APPROVE];
    assert_says(&project.run("stack show app", 0), &expected, &[]);
    assert!(is_recreated_by("apply app.yaml --yes"));
    assert!(is_recreated_by("apply app.yaml --yes"));

    let plan = project.run("apply app.yaml --yes --drift heal", 0);
    assert_says(&plan, &["drift: repair → heal"], &[]);
    project.run("up app.yaml", 0);
    assert!(is_recreated_by("stack check app --wait"));
    project.run("up app.yaml --drift repair", 0);
    assert!(!is_recreated_by("stack check app --wait"));
}

#[test]
fn reported_drift_is_shown_by_up_and_list() {
    let page = "  page: { type: Anneal::File, properties: { path: HOME/page, content: one } }\n";
    let project = Project::local(page);
    project.run("up app.yaml --drift report", 0);
    fs::write(project.path("page"), "edited").expect("a file");
    for (arguments, phrase) in [
        ("up app.yaml", "1 of 1 settled, 1 drifted"),
        ("up app.yaml --no-refresh", "but 1 of 1 resource drifted"),
        ("stack list", "1 drifted (reported, not repaired)"),
        ("resource explain app page", "differs from the template"),
    ] {
        assert_says(&project.run(arguments, 0), &[phrase], &["up to date"]);
    }
}

#[test]
fn check_says_that_a_repair_is_held() {
    let project = Project::local(SERVER);
    project.run("up app.yaml", 0);
    fs::remove_file(project.path("port")).expect("the port exists");
    assert_says(&project.run("stack check app --wait", 3), &[APPROVE], &[]);
    let expected = ["1 held for approval", APPROVE];
    assert_says(&project.run("stack check app", 0), &expected, &[]);
}
