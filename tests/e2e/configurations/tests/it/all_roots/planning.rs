//! Tests which roots `plan --all` plans, and what it reports about them.

use anneal_test_support::isolated_command;

use super::{APPLY, LONE, NET, PLAN, Repository, copying};
use crate::lifecycle::thing;

/// Lists every file of the checkout, which has no commit.
fn files(repository: &Repository) -> Vec<u8> {
    let mut git = isolated_command("git");
    git.args(["status", "--short", "--untracked-files=all", "--ignored"]);
    let output = git.current_dir(repository.project.path("")).output();
    output.unwrap().stdout
}

#[test]
fn root_is_skipped_only_on_proof() {
    let repository = Repository::applied(&[("a", LONE), ("b", LONE)]);
    let detailed = "plan --all --detailed-exitcode";
    let report = repository.report(detailed, 0);
    report.assert("a source_unchanged, b source_unchanged");
    let report = repository.report("plan --all --refresh", 0);
    report.assert("a no_changes, b no_changes");
    let report = repository.report("plan --all --tag blue", 0);
    report.assert("a changes, b changes");

    repository.edit("b", "first", "second");
    let before = files(&repository);
    let report = repository.report(detailed, 2);
    report.assert("a source_unchanged, b changes");
    report.assert_says("b", "/plan/text", "second");
    repository
        .report("plan --all a", 0)
        .assert("a source_unchanged");
    let (comment, _) = repository.run("plan --all -o markdown", 0);
    assert!(comment.starts_with("<!-- anneal-repository-report -->"));
    assert_eq!(files(&repository), before);
}

#[test]
fn root_is_planned_if_an_output_of_another_root_names_one_of_its_files() {
    let source = r#"output "name" { value = "policy.json" }"#;
    let reader = copying("source", "name");
    let repository = Repository::new(&[("named", &reader), ("plain", &reader), ("source", source)]);
    repository.project.write("named/policy.json", "{}");
    repository.project.write("plain/README.md", "Unread.");
    repository.report(APPLY, 0);
    repository.project.write("plain/README.md", "Edited.");
    repository
        .report(PLAN, 0)
        .assert("named no_changes, plain source_unchanged, source source_unchanged")
        .assert_says("named", "/reason", "names a file");
}

#[test]
fn readers_get_planned_outputs_unless_their_source_fails() {
    let repository = Repository::applied(&[
        ("app", &copying("db", "copy")),
        ("db", &copying("net", "vpc")),
        ("lone", LONE),
        ("net", NET),
        ("tags", &copying("net", "label")),
    ]);
    repository.edit("net", "10.1", "10.2");
    repository
        .report(PLAN, 0)
        .assert(
            "app changes, db changes, lone source_unchanged, net changes, tags source_unchanged",
        )
        .assert_says("app", "/reason", "the plan of db changes")
        .assert_says("app", "/plan/planned_sources", "db");

    repository.edit("net", "terraform_data.vpc.id", "terraform_data.gone.id");
    repository.edit("lone", "first", "second");
    repository
        .report("plan --all --detailed-exitcode", 1)
        .assert("app blocked, db blocked, lone changes, net failed, tags blocked")
        .assert_says("net", "/error", "terraform_data.gone")
        .assert_says("app", "/blocked_by/directory", "db");
    repository
        .report(APPLY, 1)
        .assert("app blocked, db blocked, lone applied, net failed, tags blocked");
}

#[test]
fn one_commit_adds_an_output_and_its_reader() {
    let repository = Repository::applied(&[("app", LONE), ("net", NET), ("web", LONE)]);
    repository.write("net", &format!("{NET}output \"zone\" {{ value = \"z1\" }}"));
    repository.edit("net", "old", "new");
    // Without the planned outputs, the first plan fails, and the second has an outdated value.
    repository.write("app", &copying("net", "zone"));
    repository.write("web", &copying("net", "label"));
    repository
        .report(PLAN, 0)
        .assert_says("app", "/plan/text", "z1")
        .assert_says("web", "/plan/text", "new");
    let report = repository.report(APPLY, 0);
    report.assert("app applied, net applied, web applied");
    assert_eq!(repository.output("app", "copy"), "z1");
    assert_eq!(repository.output("web", "copy"), "new");
}

#[test]
fn plan_that_may_duplicate_objects_fails_its_root() {
    let provider = "provider \"rehearsal\" { endpoint = \"@ENDPOINT@\" }\n";
    let source = provider.to_owned() + &thing("a", "");
    let repository = Repository::applied(&[("cloud", &source), ("lone", LONE)]);
    repository.project.cloud.remove("a");
    let backend = "terraform {\n backend \"local\" {}\n}\n";
    repository.write("old", &format!("{backend}{LONE}"));
    repository
        .report("apply --all --yes --refresh", 1)
        .assert("cloud failed, lone no_changes, old failed")
        .assert_says("cloud", "/error", "directory still works")
        .assert_says("old", "/error", "would duplicate");
    assert!(repository.project.cloud.names().is_empty());

    repository.run("apply --yes --refresh cloud", 0);
    assert_eq!(repository.project.cloud.names(), ["a"]);
}

#[test]
fn flags_for_a_single_root_are_refused() {
    let repository = Repository::new(&[("a", LONE)]);
    for flags in [
        "--out plan.bin",
        "--downstream",
        "--destroy",
        "--target terraform_data.lone",
        "--exclude terraform_data.lone",
        "--replace terraform_data.lone",
        "--stack a",
        "--stored --stack a",
        "--import-state a/main.tf",
        "--refresh-only",
        "--show-sensitive",
        "-o terraform-json",
    ] {
        let (_, error) = repository.run(&format!("{PLAN} {flags}"), 1);
        let flag = flags.split(' ').next().unwrap();
        assert!(error.contains(flag) && error.contains("--all"), "{error}");
    }
    for command in [PLAN, APPLY] {
        let (_, error) = repository.run(&format!("{command} --pass-to web/a"), 1);
        assert!(error.contains("--pass-to needs --pass-env"), "{error}");
    }
    let (_, error) = repository.run("apply --all --yes --wait=0", 1);
    assert!(error.contains("--wait=0"), "{error}");

    let mut variables = repository.project.variables();
    variables.extend([("TF_CLI_ARGS_apply".into(), "-destroy".into())]);
    let anneal = repository.project.anneal().with_variables(variables);
    let output = anneal.run(&["apply", "--all", "--yes"]);
    assert_eq!(output.code, 1);
    assert!(output.err.contains("--destroy"), "{output:?}");
}
