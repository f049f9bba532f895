//! Tests which work an apply takes over from its preview, and a plan from earlier drift checks.

use std::fs::File;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Launch, MemberProcess, TEST_TIMEOUT, eventually};

use crate::lifecycle::thing;

fn served(mut project: Project) -> Project {
    let mut variables = project.variables();
    let log = "info,anneal_changes::configuration=debug";
    variables.push(("ANNEAL_LOG".into(), log.into()));
    variables.push(("ANNEAL_ENCRYPTION_KEY".into(), "0123456789abcdef".repeat(4)));
    let mut member = MemberProcess::start(Launch {
        variables,
        ..Launch::new(project.path("../member"))
    });
    member.wait_until_serving();
    project.member = Some(member);
    project
}

fn restart(project: &mut Project) {
    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
}

/// Runs a command that may read a secret from its standard input.
fn run_with_secret(project: &Project, args: &[&str]) {
    project.write("../secret", "swordfish");
    let mut command = project.anneal().command(args);
    let output = command
        .stdin(File::open(project.path("../secret")).unwrap())
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

/// Asserts why the last apply planned a second time. The reason `none` means that it did not.
#[track_caller]
fn assert_reason(project: &Project, reason: &str) {
    let log = project.member.as_ref().unwrap().log();
    let line = log
        .lines()
        .rfind(|line| line.contains("applying a configuration"));
    assert!(line.unwrap().contains(reason), "{line:?}");
}

#[test]
fn auto_approved_create_change_and_destroy_plan_once() {
    let local = || Project::new(&thing("a", "value = 1")).with_provider();
    for project in [local(), local().served()] {
        // Each plan validates the resource twice: as a block, and as an instance.
        let validations = |args: &[&str]| {
            project.take_calls();
            project.ok(args);
            let calls = project.take_calls().into_iter();
            let calls = calls.filter(|(method, _)| method.starts_with("ValidateResource"));
            calls.map(|(_, count)| count).sum::<usize>()
        };
        let create = validations(&["apply", "--yes", "--observe-interval", "0"]);
        project.edit("value = 1", "value = 2");
        let change = validations(&["apply", "--yes"]);
        let plan = validations(&["plan"]);
        let (unchanged, paused) = (validations(&["apply", "--yes"]), validations(&["apply"]));
        assert_eq!(project.cloud.object("a")["value"], 2);
        assert_eq!([plan, unchanged, paused], [2, 2, 4]);
        // The engine validates once more.
        assert_eq!([create, change], [3, 3]);
        project.destroy();
        assert_eq!(project.cloud.names(), [""; 0]);
    }
}

#[test]
fn apply_plans_again_if_any_input_of_its_preview_may_have_changed() {
    let source = "resource \"terraform_data\" \"a\" { input = 0 }";
    let project = served(Project::new(source));
    project.apply();
    assert_reason(&project, "none");
    let apply = ["apply", "--yes", "../saved"];
    let namespace = "changed stack or namespace";
    let cases: [(&[&str], &str); 5] = [
        (&["stack", "list"], "none"),
        (&["plan"], "no kept preview"),
        (&["secret", "set", "TOKEN"], namespace),
        (
            &["namespace", "set", "default", "--max-stacks", "5"],
            namespace,
        ),
        (
            &["resource", "mark", ROOT, "terraform_data.a"],
            "changed resources",
        ),
    ];
    for (step, (between, reason)) in cases.into_iter().enumerate() {
        project.edit(&format!("= {step}"), &format!("= {}", step + 1));
        project.ok(&["plan", "--out", "../saved"]);
        run_with_secret(&project, between);
        let output = project.anneal().run(&apply);
        assert_reason(&project, reason);
        assert_eq!(output.code == 0, between[0] != "resource", "{output:?}");
    }
    project.apply();
    project.ok(&["plan", "--out", "../saved", "--replace", "terraform_data.a"]);
    let other = project
        .anneal()
        .with_variables([("ANNEAL_BY".into(), "other".into())].into());
    other.ok(&apply);
    assert_reason(&project, "another request");
    project.destroy();
    assert_reason(&project, "none");
}

#[test]
fn plans_rely_on_a_check_from_before_a_restart_unless_it_failed_or_is_old() {
    let mut project = served(Project::new(&thing("a", "")).with_provider());
    let reads = |project: &Project| {
        project.take_calls();
        project.ok(&["plan"]);
        project.take_calls().contains_key("ReadResource")
    };
    let interval = |project: &Project, interval| {
        project.ok(&["apply", "--yes", "--observe-interval", interval]);
    };
    interval(&project, "10000h");
    restart(&mut project);
    assert!(!reads(&project), "the objects of a new stack are known");

    project.write("../mode", "defer_read");
    assert_ne!(project.anneal().run(&["stack", "check", ROOT]).code, 0);
    project.write("../mode", "");
    restart(&mut project);
    assert!(reads(&project), "the last check has failed");
    project.ok(&["stack", "check", ROOT]);
    restart(&mut project);
    assert!(!reads(&project), "the last check has passed");

    // New secrets may select another account. An applied plan then counts as a check.
    run_with_secret(&project, &["secret", "set", "TOKEN"]);
    assert!(reads(&project));
    // A plan's time is rounded down to seconds.
    eventually("an apply counts as a check", TEST_TIMEOUT, || {
        project.apply();
        (!reads(&project)).then_some(()).ok_or_else(String::new)
    });
    restart(&mut project);
    assert!(!reads(&project));
    interval(&project, "0");
    assert!(reads(&project), "drift checks are disabled");
}

/// Commands for a cluster that issues tokens, and whether each may switch accounts.
const TOKEN_CHANGES: [(&str, bool); 4] = [
    ("cluster issuer rotate", false),
    (
        "namespace credentials set default vault --stacks other",
        true,
    ),
    ("cluster issuer activate", false),
    (
        "namespace credentials unset default vault --stacks other",
        true,
    ),
];

fn run_line(project: &Project, line: &str) {
    project.ok(&Vec::from_iter(line.split(' ')));
}

#[test]
fn credential_rules_void_a_preview_but_a_key_rotation_does_not() {
    let source = "resource \"terraform_data\" \"a\" { input = 0 }";
    let project = served(Project::new(source));
    run_line(&project, "cluster issuer enable https://id.example.com");
    project.apply();
    for (step, (change, may_switch_accounts)) in TOKEN_CHANGES.into_iter().enumerate() {
        project.edit(&format!("= {step}"), &format!("= {}", step + 1));
        run_line(&project, "plan --out ../saved");
        run_line(&project, change);
        run_line(&project, "apply --yes ../saved");
        if may_switch_accounts {
            assert_reason(&project, "changed stack or namespace");
        } else {
            assert_reason(&project, "none");
        }
    }
}

#[test]
fn credential_rules_void_a_drift_check_but_a_key_rotation_does_not() {
    let project = served(Project::new(&thing("a", "")).with_provider());
    run_line(&project, "cluster issuer enable https://id.example.com");
    run_line(&project, "apply --yes --observe-interval 10000h");
    for (change, may_switch_accounts) in TOKEN_CHANGES {
        project.ok(&["stack", "check", ROOT]);
        run_line(&project, change);
        project.take_calls();
        project.ok(&["plan"]);
        let has_read = project.take_calls().contains_key("ReadResource");
        assert_eq!(has_read, may_switch_accounts, "{change}");
    }
}
