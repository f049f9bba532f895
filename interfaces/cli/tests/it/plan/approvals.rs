//! Tests of `stack approve`, `--allow-destructive-repair` and `stack check --report-only`.

use std::fs;

use super::project::{Project, SHOP, assert_contains, member};

/// Two directories whose paths depend on the id of `port`. The id changes with every create.
const PORT: &str = "
resources:
  port:
    type: Anneal::Command
    drift: heal
    properties:
      working_directory: HOME
      create: 'echo >> count; touch port; echo \"{\\\"id\\\": \\\"$(wc -l < count)\\\"}\"'
      read: test -f port
      delete: 'true'
  data:
    type: Anneal::Directory
    properties: { path: { list_join: [-, [HOME/data, { get_resource: port }]] } }
  logs:
    type: Anneal::Directory
    properties: { path: { list_join: [-, [HOME/logs, { get_resource: port }]] } }
";

/// Causes drift by deleting the file `port`, and runs a drift check that must exit with `code`.
///
/// Drift repair recreates the `port` resource with a new id. The template's two directory resources
/// depend on that id, so both then need to be replaced.
fn lose_port(project: &Project, code: i32) {
    fs::remove_file(project.path("port")).unwrap();
    project.run("stack check shop --wait", code);
}

#[test]
fn approve_shows_the_objects_and_releases_only_the_selected_actions() {
    let project = Project::deployed(PORT);
    let result = project.run("stack approve shop", 0);
    assert_contains(&result.stdout, &["no actions are held"]);
    lose_port(&project, 3);
    assert_eq!(project.json("stack show shop -o json")["held"], 2);
    let data = project.json("resource show shop data -o json");
    assert_eq!(data["held_action"], "replace");
    assert_eq!(data["stateful"], true);
    let held = project.json("stack approve shop --preview -o json");
    assert_eq!(held[0]["code"], "replacement_held");

    let unconfirmed = project.run("stack approve shop --wait", 1);
    let expected = [
        "data-1",
        "needs approval",
        "2 stateful objects will be DESTROYED",
    ];
    assert_contains(&unconfirmed.stdout, &expected);
    let unknown = project.run("stack approve shop data dat --yes --wait", 1);
    assert_contains(
        &unknown.stderr,
        &["resource dat has no action that needs approval;"],
    );
    let declined = project.terminal("stack approve shop --wait").answer("no\n");
    assert_eq!(declined.0, 1, "{}", declined.1);
    assert!(project.has("data-1") && !project.has("data-2"));

    // Approve only `data`. The command exits with 3 (stack failed), because the replacement of
    // `logs` still awaits approval.
    project.run("stack approve shop data --yes --wait", 3);
    assert!(project.has("data-2") && project.has("logs-1") && !project.has("logs-2"));
    let (code, screen) = project
        .terminal("stack approve shop --wait")
        .answer("yes\n");
    assert_eq!(code, 0, "{screen}");
    assert!(project.has("logs-2") && !project.has("logs-1") && !project.has("data-1"));
}

#[test]
fn action_held_during_the_question_is_not_approved() {
    let (_directory, member) = member();
    let project = Project::on(&member, PORT);
    let opted_in = "  logs:\n    allow_destructive_repair: true\n";
    project.write_template("shop.yaml", &PORT.replace("  logs:\n", opted_in));
    project.run("up shop.yaml", 0);
    lose_port(&project, 3);
    let terminal = project.terminal("stack approve shop --wait");
    assert_contains(&terminal.question(), &["1 action held", "data-1"]);

    // While the prompt is open, approve the same action from another command. Then cause more
    // drift, so that a new action needs approval. Answering the stale prompt must not approve the
    // new action.
    project.run("stack approve shop --yes --wait", 0);
    lose_port(&project, 3);
    let (_, screen) = terminal.answer("yes\n");
    assert_contains(&screen, &["nothing was approved"]);
    assert!(project.has("data-2") && !project.has("data-3"));
}

#[test]
fn stack_option_allows_destructive_repair_until_it_is_turned_off() {
    let project = Project::new(PORT);
    let is_allowed = |flag: &str| {
        let stack = project.json(&format!("up shop.yaml -o json {flag}"));
        stack["allow_destructive_repair"] == true
    };
    assert!(is_allowed("--allow-destructive-repair") && is_allowed(""));
    lose_port(&project, 0);
    assert!(project.has("data-2") && !project.has("data-1"));
    assert!(!is_allowed("--allow-destructive-repair=false"));
    lose_port(&project, 3);
    assert!(project.has("data-2"));
}

#[test]
fn report_only_check_exits_with_6_and_leaves_the_drift() {
    let (_directory, member) = member();
    for project in [Project::new(SHOP), Project::on(&member, SHOP)] {
        project.run("up shop.yaml --observe-interval 0", 0);
        project.run("stack check shop --report-only", 0);
        project.write("page", "defaced");
        let result = project.run("stack check shop --report-only", 6);
        assert_contains(&result.stdout, &["is defaced, expected hello"]);
        // `--report-only` must not record the drift. If it did, this `up` would repair the page.
        project.run("up shop.yaml --no-refresh", 0);
        assert_eq!(project.read("page"), "defaced");
        project.run("stack check shop --report-only --wait", 2);
    }
}

#[test]
fn report_only_check_lists_held_actions_and_exits_with_6() {
    let project = Project::deployed(PORT);
    lose_port(&project, 3);
    let result = project.run("stack check shop --report-only", 6);
    assert_contains(&result.stdout, &["replace  data", ", 2 held for approval"]);
    assert_contains(&result.stderr, &["anneal stack approve shop"]);
    let result = project.run("stack check shop --report-only -o json", 6);
    let check: serde_json::Value = serde_json::from_str(&result.stdout).unwrap();
    assert_eq!(check["held"][0]["action"], "replace");
}

#[test]
fn approve_with_local_state_runs_the_actions_without_wait() {
    let project = Project::deployed(PORT);
    lose_port(&project, 3);
    project.run("stack approve shop --yes", 0);
    assert!(project.has("data-2") && !project.has("data-1"));
    project.run("stack check shop --report-only", 0);
}
