//! Tests that a rollback to a revision and a snapshot restore ask on a terminal, and that a script
//! destroys no data without `--yes`.

use super::project::{Project, SHOP, assert_contains, member};

/// Applies two revisions, of which the second replaces the directory `data` with `new`. Returns the
/// two commands that restore the first revision.
fn apply_two_revisions(project: &Project) -> [String; 2] {
    project.run("up shop.yaml", 0);
    let taken = project.json("stack snapshot take shop -o json");
    project.run("up shop.yaml -p folder=new", 0);
    let id = taken["snapshot_id"].as_str().unwrap();
    [
        "stack rollback shop --to 1 --wait".to_owned(),
        format!("stack snapshot restore shop {id} --wait"),
    ]
}

#[test]
fn terminal_shows_the_plan_and_asks() {
    let project = Project::new(SHOP);
    for (command, action) in apply_two_revisions(&project)
        .iter()
        .zip(["rollback", "restore"])
    {
        let revision = project.revision();
        let (code, screen) = project.terminal(command).answer("no\n");
        assert_eq!(code, 1, "{screen}");
        assert_contains(&screen, &["will be DESTROYED", "to revision 1?"]);
        assert_eq!(project.revision(), revision);

        let (code, screen) = project.terminal(command).answer("yes\n");
        assert_eq!(code, 0, "{screen}");
        assert!(project.has("data") && !project.has("new"));
        assert_eq!(project.json("stack show shop -o json")["action"], action);

        // A plan without changes needs no answer.
        let (code, screen) = project.terminal(command).finish();
        assert_eq!(code, 0, "{screen}");

        project.run("up shop.yaml -p folder=new", 0);
        let (code, screen) = project.terminal(&format!("{command} --yes")).finish();
        assert_eq!(code, 0, "{screen}");
        assert_contains(&screen, &["will be DESTROYED"]);
        assert!(project.has("data") && !project.has("new"));
        project.run("up shop.yaml -p folder=new", 0);
    }
}

#[test]
fn change_during_the_question_makes_the_plan_stale() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    for command in apply_two_revisions(&project) {
        let terminal = project.terminal(&command);
        terminal.question();
        project.run("up shop.yaml -p folder=other", 0);
        let (code, screen) = terminal.answer("yes\n");
        assert_eq!(code, 1, "{screen}");
        assert_contains(&screen, &["the plan is stale"]);
        assert!(project.has("other") && !project.has("data"));
        project.run("up shop.yaml -p folder=new", 0);
    }
}

#[test]
fn script_needs_yes_only_to_destroy_a_stateful_object() {
    let project = Project::new(SHOP);
    for command in apply_two_revisions(&project) {
        let refusal = project.run(&command, 1).stderr;
        assert_contains(&refusal, &["may destroy 1 stateful object (data)", "--yes"]);
        assert!(project.has("new") && !project.has("data"));
        project.run(&format!("{command} --yes"), 0);
        assert!(project.has("data") && !project.has("new"));

        project.run("up shop.yaml -p greeting=hi", 0);
        project.run(&command, 0);
        assert_eq!(project.read("page"), "hello");
        project.run("up shop.yaml -p folder=new", 0);
    }
}

#[test]
fn script_needs_yes_to_undo_a_failed_change_that_created_a_stateful_object() {
    let project = Project::deployed(SHOP);
    let added = "  new: { type: Anneal::Directory, properties: { path: HOME/new } }
  broken: { type: Anneal::Command, depends_on: new, properties: { create: 'false' } }
";
    project.write_template("shop.yaml", &format!("{SHOP}{added}"));
    project.run("up shop.yaml", 3);
    for command in ["stack rollback shop", "stack cancel shop --rollback"] {
        let refusal = project.run(&format!("{command} --wait"), 1).stderr;
        assert_contains(&refusal, &["may destroy 1 stateful object (new)", "--yes"]);
        assert!(project.has("new"));
    }
    project.run("stack rollback shop --wait --yes", 0);
    assert!(project.has("data") && !project.has("new"));
}

#[test]
fn rollback_without_a_revision_asks_nothing() {
    let project = Project::deployed(SHOP);
    // With local state and without `--wait`, the change stays unfinished.
    project.run("stack patch shop -p folder=new", 0);
    let (code, screen) = project.terminal("stack rollback shop --wait").finish();
    assert_eq!(code, 0, "{screen}");
    assert!(project.has("data") && !project.has("new"));
}

#[test]
fn restore_on_a_terminal_reports_an_unknown_snapshot() {
    let project = Project::deployed(SHOP);
    let (code, screen) = project.terminal("stack snapshot restore shop 1").finish();
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["stack shop has no snapshot 1"]);
}
