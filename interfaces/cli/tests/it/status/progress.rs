//! Tests that an action is not reported as running until an engine has started it.

use std::fs;

use anneal_test_support::wait_for_path;

use super::{Project, assert_says};

/// Returns a template with three commands, each depending on the previous command. Each create and
/// delete records its start, and then waits for a file that the test writes.
///
/// The commands define a `read` script, which lets the whole chain be assigned to an engine in one
/// batch.
fn chain() -> String {
    let gate = |step: String| {
        format!("touch HOME/{step}.begun; until [ -e HOME/{step}.go ]; do sleep 0.05; done")
    };
    let step = |(name, dependencies)| {
        let (create, delete) = (
            gate(format!("create-{name}")),
            gate(format!("delete-{name}")),
        );
        format!(
            "  {name}:
    type: Anneal::Command
    depends_on: [{dependencies}]
    properties:
      create: '{create}; touch HOME/{name}'
      read: test -e HOME/{name}
      delete: '{delete}; rm HOME/{name}'
      timeout_seconds: 120
"
        )
    };
    [("a", ""), ("b", "a"), ("c", "b")].map(step).concat()
}

/// Returns the names of the resources that have a running action.
fn running(project: &Project) -> Vec<String> {
    let table = project.run("stack resources app", 0);
    let actions = ["in_flight", "(create)", "(delete)"];
    let rows = table
        .lines()
        .filter(|row| actions.iter().any(|it| row.contains(it)));
    let names = rows.filter_map(|row| row.split(' ').next());
    names.map(String::from).collect()
}

#[test]
fn actions_that_are_queued_on_an_engine_are_not_shown_as_running() {
    let project = Project::in_cluster(&chain());
    let release = |step: &str| fs::write(project.path(&format!("{step}.go")), "").expect("a file");
    project.run("up app.yaml --wait=0", 4);
    wait_for_path(&project.path("create-a.begun"));
    let assigned = &project.json("engine list")[0]["in_flight"];
    assert_eq!(assigned, 3, "the engine holds the whole chain");
    assert_eq!(running(&project), ["a"]);
    let show = project.run("stack show app", 0);
    assert_says(&show, &["1 in flight, 2 waiting"], &[]);
    let explanation = project.run("stack explain app", 0);
    assert_says(
        &explanation,
        &["a: create in progress", "c: waiting for b"],
        &[],
    );

    release("create-a");
    project.wait_for("stack show app", "1 settled, 1 in flight, 1 waiting");
    assert_eq!(running(&project), ["b"]);
    ["create-b", "create-c"].into_iter().for_each(release);
    project.wait_for("stack show app", "3 of 3 settled");

    project.run("stack delete app", 0);
    wait_for_path(&project.path("delete-c.begun"));
    assert_eq!(running(&project), ["c"]);
    ["delete-a", "delete-b", "delete-c"]
        .into_iter()
        .for_each(release);
    project.wait_for("stack list", "no stacks");
}
