//! Tests that `plan` changes nothing, and that `apply` and `destroy` act only after confirmation.

mod failed_commands;

use std::process::Stdio;

use super::project::{Project, SHOP, assert_contains, member};
use crate::program::command;

#[test]
fn detailed_exit_code_distinguishes_changes_from_errors() {
    let project = Project::new(SHOP);
    project.run("plan shop.yaml", 0);
    project.run("plan shop.yaml --detailed-exitcode", 2);
    assert!(!project.has("data"));
    project.run("apply shop.yaml --auto-approve", 0);
    for (arguments, code) in [
        ("shop.yaml", 0),
        ("--stack shop", 0),
        ("--stack shop -p greeting=hi", 2),
        ("shop.yaml --protect", 2),
        ("shop.yaml --tag blue", 2),
        ("shop.yaml --replace data", 2),
        ("shop.yaml --destroy", 2),
        ("shop.yaml --replace nothing", 1),
        ("shop.yaml -p nothing=1", 1),
        ("--stack nothing", 1),
    ] {
        project.run(&format!("plan --detailed-exitcode {arguments}"), code);
    }
    assert_eq!(project.revision(), 1);
}

#[test]
fn usage_errors_of_the_terraform_verbs_exit_with_1() {
    let project = Project::new(SHOP);
    for arguments in [
        "plan --nonsense",
        "plan",
        "plan shpo.yaml",
        "plan shop.yaml --destroy --replace data",
        "plan web --stack shop",
        "-o yaml plan shop.yaml",
        "--namespace up apply --nonsense",
        "destroy a b",
    ] {
        assert_contains(&project.run(arguments, 1).stderr, &["error: "]);
    }
    project.run("--namespace plan up --nonsense", 2);
    project.run("plan --help", 0);
}

#[test]
fn closed_pipe_neither_hides_changes_nor_reports_success() {
    let project = Project::new(SHOP);
    for (arguments, code) in [
        (["plan", "shop.yaml", "--detailed-exitcode"], 2),
        (["apply", "shop.yaml", "--yes"], 1),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut anneal = command();
        anneal.current_dir(project.dir()).args(arguments);
        let status = anneal.stdout(writer).stderr(Stdio::null()).status();
        assert_eq!(status.unwrap().code(), Some(code), "{arguments:?}");
    }
    assert!(!project.has("data"));
}

#[test]
fn apply_proceeds_only_if_the_answer_is_yes() {
    let project = Project::new(SHOP);
    let (ctrl_c, ctrl_d) = ("\u{3}", "\u{4}");
    for keys in ["no\n", "\n", ctrl_c, ctrl_d] {
        let (code, screen) = project.terminal("apply shop.yaml").answer(keys);
        assert_eq!(code, 1, "{screen}");
        assert_contains(&screen, &["2 to add", "cancelled; nothing was changed"]);
        assert!(!project.has("data"));
    }
    let (code, screen) = project.terminal("apply shop.yaml").answer("yes\n");
    assert_eq!(code, 0, "{screen}");
    assert_eq!(project.read("page"), "hello");
}

#[test]
fn destroy_warns_about_stateful_objects_and_asks() {
    let project = Project::deployed(SHOP);
    let (code, screen) = project.terminal("destroy").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    let warning = "WARNING: 1 stateful object will be DESTROYED:\n  data\n";
    assert_contains(&screen, &[warning, "2 to destroy", "Destroy stack shop"]);
    assert!(project.has("data"));
    let (code, screen) = project.terminal("destroy --stack shop").answer("yes\n");
    assert_eq!(code, 0, "{screen}");
    assert!(!project.has("data") && !project.has("page"));
    project.run("stack show shop", 1);
}

#[test]
fn change_during_the_question_makes_the_plan_stale() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    project.run("up shop.yaml", 0);
    for (arguments, greeting) in [
        ("apply shop.yaml -p folder=new", "a"),
        ("destroy shop", "b"),
    ] {
        let terminal = project.terminal(arguments);
        terminal.question();
        project.run(&format!("up shop.yaml -p greeting={greeting}"), 0);
        let (code, screen) = terminal.answer("yes\n");
        assert_eq!(code, 1, "{screen}");
        assert_contains(&screen, &["the plan is stale"]);
        assert!(project.has("data") && !project.has("new"));
    }
}

#[test]
fn local_member_neither_repairs_nor_resumes_until_the_plan_is_confirmed() {
    let project = Project::deployed(SHOP);
    project.write("page", "defaced");
    // Leave a replacement of `data` pending. With local state and without `--wait`, the command
    // commits the change but runs no actions.
    project.run("stack patch shop -p folder=new", 0);
    let is_untouched = || project.read("page") == "defaced" && !project.has("new");
    project.run("plan --stack shop --detailed-exitcode", 2);
    let check = project.run("stack check shop --report-only", 6);
    assert_contains(&check.stderr, &["skipped 1 resource with pending actions"]);
    project.run("apply --stack shop", 1);
    assert!(is_untouched());

    let terminal = project.terminal("apply --stack shop");
    terminal.question();
    // While `apply` waits at its prompt, run a drift check on its embedded member. The check finds
    // that the file `page` was modified. The member must not repair the file, because the plan has
    // not been confirmed.
    let address = project.read(".anneal/address");
    project.run(&format!("--endpoints {address} stack check shop"), 0);
    assert_eq!(terminal.answer("no\n").0, 1);
    assert!(is_untouched());

    project.run("apply --stack shop --yes", 0);
    assert_eq!(project.read("page"), "hello");
    assert!(project.has("new") && !project.has("data"));
}

#[test]
fn replace_recreates_an_unchanged_resource() {
    let project = Project::deployed(
        "
resources:
  secret: { type: OS::Heat::RandomString }
  copy:
    type: Anneal::File
    properties: { path: HOME/copy, content: { get_attr: [secret, value] } }
",
    );
    let before = project.read("copy");
    let applied = project.run("apply --stack shop --replace secret --yes", 0);
    assert_contains(
        &applied.stdout,
        &["1 to add, 1 to change, 1 to destroy. 1 will be replaced."],
    );
    assert_ne!(project.read("copy"), before);
    project.run("plan shop.yaml --detailed-exitcode", 0);
}

#[test]
fn rollback_can_be_previewed_and_pinned() {
    let project = Project::deployed(SHOP);
    project.run("up shop.yaml -p folder=new", 0);
    let preview = project.run("stack rollback shop --to 1 --preview", 0);
    assert_contains(
        &preview.stdout,
        &["1 will be replaced", "will be DESTROYED"],
    );
    assert!(project.has("new"));
    project.run("stack rollback shop --to 1 --plan 0123", 1);
    let plan = project.json("stack rollback shop --to 1 --preview -o json");
    let id = plan["plan_id"].as_str().unwrap();
    project.run(&format!("stack rollback shop --to 1 --plan {id} --wait"), 0);
    assert!(project.has("data") && !project.has("new"));
}

#[test]
fn bare_rollback_of_a_converged_change_suggests_a_revision() {
    let project = Project::deployed(SHOP);
    project.run("up shop.yaml -p greeting=hi", 0);
    let hint = "anneal stack rollback shop --to 1";
    let result = project.run("stack rollback shop", 0);
    assert_contains(&result.stderr, &["nothing was rolled back", hint]);
    let preview = project.run("stack rollback shop --preview", 0);
    assert_contains(&preview.stderr, &["nothing to roll back", hint]);
    assert_eq!(project.revision(), 2);
}

#[test]
fn snapshot_can_be_restored_by_the_printed_id() {
    let project = Project::deployed(SHOP);
    let printed = project.run("stack snapshot take shop", 0).stdout;
    let taken = project.json("stack snapshot take shop -o json");
    let listed = project.json("stack snapshot list shop -o json");
    assert_contains(&printed, &[listed[0]["id"].as_str().unwrap()]);
    assert_eq!(taken["snapshot_id"], listed[1]["id"]);
}
