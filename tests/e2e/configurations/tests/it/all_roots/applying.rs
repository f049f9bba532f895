//! Tests that `apply --all` makes the reported changes, in order, and no others.

use std::fs;
use std::process::{Child, Stdio};

use anneal_test_support::{Daemon, TEST_TIMEOUT, wait_for_path};

use super::{APPLY, LONE, NET, PLAN, Report, Repository, copying, reading};

impl Repository {
    /// Returns a resource whose create waits until [`Self::open_gate`].
    fn gate(&self) -> String {
        let started = self.project.path("../started");
        let open = self.project.path("../open");
        let command = format!(
            "touch {}; until [ -e {} ]; do sleep 0.05; done",
            started.display(),
            open.display()
        );
        format!(
            "resource \"terraform_data\" \"gate\" {{\n provisioner \"local-exec\" {{ command = \
             {command:?} }}\n}}\n"
        )
    }

    fn open_gate(&self) {
        self.project.write("../open", "");
    }

    /// Starts `apply --all`, and returns once that command has reached the gate.
    fn apply_until_gate(&self) -> Child {
        let arguments = ["apply", "--all", "--yes", "-o", "json"];
        let mut command = self.project.anneal().command(&arguments);
        let child = command.stdout(Stdio::piped()).spawn().unwrap();
        wait_for_path(&self.project.path("../started"));
        child
    }

    fn finish(&self, apply: Child, code: i32) -> Report {
        self.open_gate();
        let output = apply.wait_with_output().unwrap();
        let json = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{json}");
        Report::parse(&json)
    }
}

#[test]
fn new_roots_are_applied_in_order_after_one_approval() {
    let repository = Repository::new(&[
        ("dev/app", &copying("db", "vpc")),
        ("dev/db", NET),
        ("prod/app", &copying("db", "vpc")),
        ("prod/db", NET),
    ]);
    let (report, error) = repository.run("apply --all", 1);
    assert!(
        report.contains("prod/app") && error.contains("--yes"),
        "{error}"
    );
    let planned = repository.report(PLAN, 0);
    let names = Vec::from_iter(planned.roots().map(|root| root["stack"].clone()));
    assert_eq!(names, ["app", "db", "prod-app", "prod-db"]);

    let (_, progress) = repository.run(APPLY, 0);
    let position = |line| progress.find(line).unwrap_or_else(|| panic!("{progress}"));
    assert!(position("prod/db: applied") < position("prod/app: applying"));
    for place in ["dev", "prod"] {
        let vpc = repository.output(&format!("{place}/db"), "vpc");
        assert_eq!(repository.output(&format!("{place}/app"), "copy"), vpc);
    }

    // Without changes there is no question, and the stack of a deleted root stays.
    fs::remove_dir_all(repository.project.path("prod/app")).unwrap();
    repository.write("dev/db", &format!("# A comment.\n{NET}"));
    let report = repository.report("apply --all", 0);
    report.assert("dev/app source_unchanged, dev/db no_changes, prod/db source_unchanged");
    assert_eq!(report.0["missing"][0]["stack"], "prod-app");
    repository.run("stack show prod-app", 0);
    let report = repository.report(PLAN, 0);
    assert_eq!(report.root("dev/db")["status"], "source_unchanged");
}

#[test]
fn failure_blocks_only_its_readers_and_the_next_run_continues() {
    let failing = NET.replace(
        r#"{ triggers_replace = "10.1" }"#,
        "{\n provisioner \"local-exec\" { command = \"false\" }\n}",
    );
    let repository = Repository::new(&[
        ("app", &copying("net", "vpc")),
        ("lone", LONE),
        ("net", &failing),
    ]);
    repository
        .report(APPLY, 1)
        .assert("app blocked, lone applied, net apply_failed")
        .assert_says("net", "/error", "terraform_data.vpc");
    repository.edit("net", "false", "echo ready");
    let (json, progress) = repository.run(&format!("{APPLY} -o json"), 0);
    Report::parse(&json).assert("app applied, lone source_unchanged, net applied");
    assert!(
        progress.contains("net: terraform_data.vpc: ready\n"),
        "{progress}"
    );
}

#[test]
fn reader_stops_at_actions_that_the_report_could_not_show() {
    let body = r#"
        resource "terraform_data" "each" { for_each = toset([READ.vpc]) }
        output "copy" { value = READ.vpc }
    "#;
    let repository = Repository::applied(&[("net", NET)]);
    repository.write("db", &reading("net", body));
    repository.write("app", &copying("db", "copy"));
    repository.report(APPLY, 0);
    let old = repository.output("db", "copy");
    repository.edit("net", "10.1", "10.2");
    repository
        .report(APPLY, 1)
        .assert("app blocked, db stopped, net applied")
        .assert_says("db", "/new_plan/text", "terraform_data.each");
    assert_eq!(repository.output("db", "copy"), old);
    let report = repository.report(APPLY, 0);
    report.assert("app applied, db applied, net source_unchanged");
}

#[test]
fn deferred_blocks_wait_for_the_next_run() {
    let each = r#"resource "terraform_data" "each" { for_each = toset([terraform_data.vpc.id]) }"#;
    let repository = Repository::new(&[("net", &format!("{NET}{each}"))]);
    repository
        .report(APPLY, 1)
        .assert("net stopped")
        .assert_says("net", "/error", "were applied");
    repository.report(APPLY, 0).assert("net applied");
}

#[test]
fn changes_after_the_report_add_no_action() {
    let reader = copying("net", "label") + LONE;
    let repository = Repository::applied(&[
        ("net", NET),
        ("skipped", &reader),
        ("stale", &reader),
        ("touched", &reader),
        ("untouched", &reader),
    ]);
    repository.write("net", &(repository.gate() + NET));
    repository.edit("stale", "first", "second");
    repository.edit("touched", "first", "second");
    let apply = repository.apply_until_gate();
    // Each of these stacks gets an object that `apply --all` would have to destroy.
    for root in ["skipped", "stale"] {
        let extra = format!("{root}/extra.tf");
        let project = &repository.project;
        project.write(&extra, "resource \"terraform_data\" \"extra\" {}");
        repository.run(
            &format!("apply --yes {root} --target terraform_data.extra"),
            0,
        );
        fs::remove_file(project.path(&extra)).unwrap();
    }
    // This only makes the reported plan stale.
    repository.run(
        "apply --yes touched --replace terraform_data.copy --target terraform_data.copy",
        0,
    );
    repository
        .finish(apply, 1)
        .assert(
            "net applied, skipped stopped, stale stopped, touched applied, untouched \
             source_unchanged",
        )
        .assert_says("skipped", "/error", "terraform_data.extra")
        .assert_says("stale", "/error", "terraform_data.extra");
}

#[test]
fn interrupt_and_timeout_start_no_further_root() {
    let repository = Repository::applied(&[("app", &copying("net", "label")), ("net", NET)]);
    repository.write("net", &(repository.gate() + &NET.replace("old", "new")));
    let command = (repository.project.anneal()).command(&["apply", "--all", "--yes", "-o", "json"]);
    let mut apply = Daemon::spawn(&command, &repository.project.path("../log"));
    wait_for_path(&repository.project.path("../started"));
    assert_eq!(apply.terminate(TEST_TIMEOUT).code(), Some(4));
    let log = apply.log();
    Report::parse(&log[log.find('{').unwrap()..])
        .assert("app not_started, net apply_failed")
        .assert_says("net", "/error", "continues in the cluster");
    repository.open_gate();
    repository.run("apply --yes net", 0);

    fs::remove_file(repository.project.path("../open")).unwrap();
    repository.edit("net", "\"gate\"", "\"second\"");
    let report = repository.report("apply --all --yes --wait=1s", 4);
    report.assert("app not_started, net apply_failed");
    repository.open_gate();
    assert_eq!(repository.output("app", "copy"), "old");
}

#[test]
fn required_review_fails_only_the_roots_with_changes() {
    let repository = Repository::applied(&[("a", LONE), ("b", LONE)]);
    repository.run("namespace set default --require-approval always", 0);
    repository.write("a", &format!("# A comment.\n{LONE}"));
    let report = repository.report(APPLY, 0);
    report.assert("a no_changes, b no_changes");
    repository.edit("b", "first", "second");
    repository
        .report(APPLY, 1)
        .assert("a no_changes, b apply_failed")
        .assert_says("b", "/error", "review");
}

#[test]
fn imported_reader_is_linked_to_its_imported_source() {
    let backend = "terraform {\n backend \"local\" {}\n}\n";
    let net = format!("{backend}{NET}");
    let app = backend.to_owned() + &copying("net", "label");
    let earlier = Repository::applied(&[("app", &copying("net", "label")), ("net", NET)]);
    let repository = Repository::new(&[("app", &app), ("net", &net)]);
    fs::remove_file(repository.project.path("anneal-roots.toml")).unwrap();
    for root in ["app", "net"] {
        let state = repository
            .project
            .path(&format!("{root}/terraform.tfstate"));
        let export = ["stack", "export", root, "--show-secrets", "--tfstate"];
        earlier
            .project
            .ok(&[&export[..], &[state.to_str().unwrap()]].concat());
    }
    assert_eq!(repository.report(APPLY, 0).0["not_switched"][1], "net");

    repository.edit("net", "10.1", "10.2");
    let import = "apply --all --yes --import-state";
    repository
        .report("plan --all --import-state", 1)
        .assert_says("net", "/error", "--accept-changes");
    repository
        .report(&format!("{import} --accept-changes"), 0)
        .assert("app applied, net applied")
        .assert_says("app", "/plan/imports_state", "true");
    let ids = [&earlier, &repository].map(|it| it.output("net", "vpc"));
    assert_ne!(ids[0], ids[1]);

    repository.edit("net", "old", "new");
    let report = repository.report(import, 0);
    report.assert("app applied, net applied");
    assert_eq!(repository.output("app", "copy"), "new");
}

#[test]
fn report_warns_that_the_apply_resumes_a_paused_stack() {
    let repository = Repository::new(&[("db", NET)]);
    repository.run(APPLY, 0);
    repository.run("stack pause db", 0);
    repository.write("db", &format!("{NET}\noutput \"new\" {{ value = 1 }}\n"));
    let warning = "the stack is paused, and applying a change resumes it";
    for (command, warns) in [(PLAN, true), (APPLY, true), (PLAN, false)] {
        let (report, progress) = repository.run(command, 0);
        assert_eq!((report + &progress).contains(warning), warns, "{command}");
    }
}
