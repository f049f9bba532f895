//! Locks that someone else holds, and locks that cannot be released.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anneal_test_configurations::ROOT;
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::json;

use super::{Backend, OPT_IN};

const SOURCE: &str = "resource \"terraform_data\" \"a\" { input = \"v1\" }\n";

#[test]
fn lock_is_reported_as_left_only_if_new_settings_cannot_recover_it() {
    let backend = Backend::start();
    let project = backend.project(SOURCE);
    backend.stored().fails_to_unlock = true;
    assert!(project.fails(&OPT_IN).contains("cannot publish"));

    let settings = project.read("backend.tf");
    project.write(
        "backend.tf",
        &settings.replace("/state\"\n}", "/state/new\"\n}"),
    );
    let recovered = project.ok(&["apply", "--yes"]).err;
    assert!(!recovered.contains("force-unlock"), "{recovered}");
    assert_eq!(backend.stored().lock, None);

    project.write("backend.tf", &settings);
    project.edit("v1", "v2");
    assert!(
        project
            .fails(&["apply", "--yes"])
            .contains("cannot publish")
    );
    let refusal = project.fails(&["stack", "abandon", ROOT, "--wait", "--yes"]);
    assert!(refusal.contains("not in its backend"), "{refusal}");
    project.ok(&["stack", "export", ROOT, "--tfstate", "--show-secrets"]);
    let warning = project.ok(&["stack", "abandon", ROOT, "--wait"]).err;
    let lock = backend.stored().lock.take().unwrap();
    let id = lock["ID"].as_str().unwrap();
    assert!(
        warning.contains(id) && warning.contains("force-unlock"),
        "{warning}"
    );
}

#[test]
fn command_says_once_that_it_waits_for_a_lock() {
    let backend = Backend::start();
    let project = backend.project(SOURCE);
    project.ok(&OPT_IN);
    backend.stored().lock = Some(json!({ "ID": "foreign", "Who": "alice" }));
    let mut command = project
        .anneal()
        .command(&["stack", "delete", ROOT, "--wait=60s"]);
    let mut delete = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(delete.stderr.take().unwrap()).lines();
    let mut notices = (lines.map_while(Result::ok)).filter(|line| line.contains("locked by alice"));
    let first = notices.next();
    backend.stored().lock = None;
    let repeated = notices.count();
    assert!(delete.wait().unwrap().success());
    assert_eq!((first.is_some(), repeated), (true, 0));
}

#[test]
fn state_edit_fails_with_its_publication() {
    let backend = Backend::start();
    let project = backend.project(SOURCE);
    project.ok(&OPT_IN);
    backend.stored().fails_to_unlock = true;
    project.ok(&["tofu", "init"]);
    let error = project.fails(&["tofu", "state", "rm", "terraform_data.a"]);
    assert!(error.contains("serial 2 is written"), "{error}");
}

#[test]
fn hang_up_publishes_and_releases_the_lock() {
    let backend = Backend::start();
    let project = backend.project("");
    let hold = project.path("../hold");
    let command = format!("touch {hold:?}; while test -e {hold:?}; do sleep 0.05; done");
    let source = format!(
        "resource \"terraform_data\" \"a\" {{\nprovisioner \"local-exec\" {{ command = {command:?} }}\n}}\n"
    );
    project.write("main.tf", &source);
    let mut command = project.anneal().command(&OPT_IN);
    let mut apply = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the provisioner runs", TEST_TIMEOUT, || {
        hold.exists().then_some(()).ok_or_else(String::new)
    });
    let kill = format!("kill -HUP {}", apply.id());
    assert!(
        Command::new("sh")
            .args(["-c", &kill])
            .status()
            .unwrap()
            .success()
    );
    std::fs::remove_file(hold).unwrap();
    apply.wait().unwrap();
    assert_eq!(backend.summary(), json!([1, ["a"], null]));
}
