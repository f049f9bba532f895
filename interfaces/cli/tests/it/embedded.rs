//! Tests for `anneal up` and `anneal destroy` with local state instead of a remote cluster.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::program::{CliOutput, anneal_in, command};
use anneal_test_support::wait_for_path;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn write(directory: &TempDir, name: &str, text: &str) {
    let home = directory.path().display().to_string();
    fs::write(directory.path().join(name), text.replace("HOME", &home)).expect("a file");
}

const SITE: &str = "heat_template_version: 2021-04-16
parameters:
  greeting: { type: string, default: hello }
resources:
  secret: { type: OS::Heat::RandomString }
  home: { type: Anneal::Directory, properties: { path: HOME/site } }
  page:
    type: Anneal::File
    properties:
      path: { list_join: ['/', [{ get_attr: [home, path] }, index.html]] }
      content:
        str_replace:
          template: { get_file: page.txt }
          params: { GREETING: { get_param: greeting }, SECRET: { get_attr: [secret, value] } }
outputs:
  page: { value: { get_attr: [page, path] } }
  secret: { value: { get_attr: [secret, value] } }
";

/// Template with a slow command that records each create in a journal file.
const SLOW: &str = "heat_template_version: 2021-04-16
resources:
  slow:
    type: Anneal::Command
    properties:
      create: 'touch HOME/begun; while [ -e HOME/held ]; do sleep 0.05; done; sleep 2; echo made >> HOME/journal'
      read: test -e HOME/journal
      delete: 'true'
";

/// Starts `up` on [`SLOW`] and keeps its create command running until `action` has returned.
fn during_slow_create(directory: &TempDir, action: impl FnOnce(&Child)) -> Child {
    let held = directory.path().join("held");
    fs::write(&held, "").expect("the directory is writable");
    let child = start(directory, &["up", "-f", "slow.yaml"]);
    wait_for_path(&directory.path().join("begun"));
    action(&child);
    fs::remove_file(held).expect("the file exists");
    child
}

fn json(directory: &Path, arguments: &[&str]) -> Value {
    let result = anneal_in(directory, &[arguments, &["-o", "json"]].concat());
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
    serde_json::from_str(&result.stdout).expect("stdout is JSON")
}

fn start(directory: &TempDir, arguments: &[&str]) -> Child {
    command()
        .current_dir(directory.path())
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts")
}

fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_raw(child.id().cast_signed()).expect("a process");
    kill_process(pid, signal).expect("the child accepts signals");
}

fn wait_for_output(child: Child) -> CliOutput {
    child.wait_with_output().expect("the process exits").into()
}

#[test]
fn up_creates_and_updates_stack_and_destroy_deletes_it() {
    let directory = directory();
    let dir = directory.path();
    write(&directory, "site.yaml", SITE);
    write(&directory, "page.txt", "GREETING SECRET");

    let up = anneal_in(dir, &["up", "-f", "site.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let page = dir.join("site/index.html");
    let stack = json(dir, &["stack", "show", "site"]);
    let secret = stack["outputs"]["secret"].as_str().expect("a secret");
    assert_eq!(
        fs::read_to_string(&page).expect("a page"),
        format!("hello {secret}")
    );
    assert!(!up.stdout.contains(secret), "{}", up.stdout);

    let again = anneal_in(dir, &["up", "-f", "site.yaml"]);
    assert_eq!(again.code, 0, "{}", again.stderr);
    assert!(again.stdout.starts_with("No changes. "), "{}", again.stdout);

    let changed = anneal_in(dir, &["up", "-f", "site.yaml", "-p", "greeting=bye"]);
    assert_eq!(changed.code, 0, "{}", changed.stderr);
    assert_eq!(
        fs::read_to_string(&page).expect("a page"),
        format!("bye {secret}")
    );

    let deleted = anneal_in(dir, &["destroy", "--yes"]);
    assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
    assert!(!dir.join("site").exists());
    assert_eq!(json(dir, &["stack", "list"]), Value::Array(Vec::new()));
    assert_eq!(anneal_in(dir, &["stack", "show", "site"]).code, 1);
}

#[test]
fn closed_stdout_does_not_interrupt_up() {
    let directory = directory();
    write(&directory, "slow.yaml", SLOW);
    let mut child = start(&directory, &["up", "-f", "slow.yaml"]);
    drop(child.stdout.take());
    let up = wait_for_output(child);
    assert_eq!((up.code, up.stderr.as_str()), (0, ""));
    let journal = directory.path().join("journal");
    assert_eq!(
        fs::read_to_string(journal).expect("the path exists"),
        "made\n"
    );
}

#[test]
fn preview_changes_nothing_and_plan_applies_as_shown() {
    let directory = directory();
    let dir = directory.path();
    write(&directory, "site.yaml", SITE);
    write(&directory, "page.txt", "GREETING SECRET");
    let preview = json(dir, &["up", "-f", "site.yaml", "--preview"]);
    assert_eq!(preview["create"], 3, "{preview}");
    assert!(!dir.join("site").exists());
    assert_eq!(anneal_in(dir, &["stack", "show", "site"]).code, 1);
    let plan = preview["plan_id"].as_str().expect("a plan");
    let stale = anneal_in(
        dir,
        &[
            "up",
            "-f",
            "site.yaml",
            "--plan",
            plan,
            "-p",
            "greeting=bye",
        ],
    );
    assert_eq!(stale.code, 1, "{}", stale.stdout);
    let up = anneal_in(dir, &["up", "-f", "site.yaml", "--plan", plan]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
}

#[test]
fn previews_do_not_start_pending_work() {
    let directory = directory();
    let dir = directory.path();
    let stack = |file: &str, content: &str| {
        format!(
            "heat_template_version: 2021-04-16
resources:
  note: {{ type: Anneal::File, properties: {{ path: HOME/{file}, content: {content} }} }}
"
        )
    };
    write(&directory, "shop.yaml", &stack("note", "old"));
    let export = serde_json::json!({ "template": stack("other", "new"), "resources": {} });
    write(&directory, "other.json", &export.to_string());
    run_ok(dir, &["up", "-f", "shop.yaml"]);
    let edited = stack("note", "new");
    write(&directory, "shop.yaml", &edited);
    let (_version, patch) = edited.split_once('\n').expect("several lines");
    write(&directory, "patch.yaml", patch);
    run_ok(dir, &["stack", "patch", "shop", "-f", "patch.yaml"]);
    for arguments in [
        ["up", "-f", "shop.yaml", "--preview"].as_slice(),
        &["plan", "shop.yaml"],
        &["stack", "patch", "shop", "-f", "patch.yaml", "--preview"],
        &["stack", "adopt", "other", "-f", "other.json"],
        &["up", "-f", "shop.yaml", "--preview"],
    ] {
        run_ok(dir, arguments);
        let note = fs::read_to_string(dir.join("note")).expect("the path exists");
        assert_eq!(note, "old", "{arguments:?}");
        assert!(!dir.join("other").exists(), "{arguments:?}");
    }
    run_ok(dir, &["up", "-f", "shop.yaml"]);
    let note = fs::read_to_string(dir.join("note")).expect("the path exists");
    assert_eq!(note, "new");
}

#[test]
fn failure_includes_provider_message() {
    let directory = directory();
    write(
        &directory,
        "bad.yaml",
        "heat_template_version: 2021-04-16
resources:
  c:
    type: Anneal::Command
    properties: { create: 'echo the disk of the moon is full >&2; exit 7', delete: 'true' }
",
    );
    let up = anneal_in(directory.path(), &["up", "-f", "bad.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    for expected in ["the disk of the moon is full", "exit code 7"] {
        assert!(up.stderr.contains(expected), "{}", up.stderr);
    }
}

fn run_ok(directory: &Path, arguments: &[&str]) -> String {
    let result = anneal_in(directory, arguments);
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
    result.stdout
}

#[test]
fn interrupted_up_finishes_running_actions_and_can_be_resumed() {
    let directory = directory();
    // Make the action outlast the grace period that a regular cluster member allows at shutdown.
    // The embedded member must still wait for the action to finish.
    write(
        &directory,
        "slow.yaml",
        &SLOW.replace("sleep 2", "sleep 12"),
    );
    let child = during_slow_create(&directory, |child| signal(child, Signal::INT));
    let detached = wait_for_output(child);
    assert_eq!(detached.code, 4, "{}{}", detached.stdout, detached.stderr);
    let notices = detached
        .stderr
        .matches("waiting for running actions to finish")
        .count();
    assert_eq!(notices, 1, "{}", detached.stderr);
    let journal = directory.path().join("journal");
    assert_eq!(
        fs::read_to_string(&journal).expect("the create has finished"),
        "made\n"
    );
    let up = anneal_in(directory.path(), &["up", "-f", "slow.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    assert_eq!(fs::read_to_string(&journal).expect("a journal"), "made\n");
}

#[test]
fn killed_up_resumes_without_duplicate_create() {
    let directory = directory();
    write(&directory, "slow.yaml", SLOW);
    let child = during_slow_create(&directory, |child| signal(child, Signal::KILL));
    assert_killed_by_signal(child);
    let up = anneal_in(directory.path(), &["up", "-f", "slow.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let journal = fs::read_to_string(directory.path().join("journal")).expect("a journal");
    assert_eq!(journal, "made\n", "{}", up.stdout);
}

fn assert_killed_by_signal(child: Child) {
    let status = child.wait_with_output().expect("the process exits").status;
    assert_eq!(status.code(), None, "{status}");
}

#[test]
fn locked_directory_allows_queries_but_rejects_second_up() {
    let directory = directory();
    let dir = directory.path();
    write(&directory, "slow.yaml", SLOW);
    let first = wait_for_output(during_slow_create(&directory, |_| {
        let second = anneal_in(dir, &["up", "-f", "slow.yaml"]);
        assert_eq!(second.code, 1, "{}", second.stdout);
        assert!(second.stderr.contains("in use"), "{}", second.stderr);
        let shown = anneal_in(dir, &["stack", "show", "slow"]);
        assert_eq!(shown.code, 0, "{}", shown.stderr);
    }));
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
}

#[test]
fn invalid_template_reports_all_errors_at_once() {
    let directory = directory();
    let dir = directory.path();
    write(
        &directory,
        "wrong.yaml",
        "heat_template_version: 2021-04-16
resources:
  a: { type: OS::Heat::Nome }
  b:
    type: Anneal::File
    properties: { path: /tmp/b, contents: { get_file: missing.txt } }
",
    );
    let problems = anneal_in(dir, &["validate", "-f", "wrong.yaml", "-o", "json"]);
    assert_eq!(problems.code, 1, "{}", problems.stderr);
    let problems: Value = serde_json::from_str(&problems.stdout).expect("an array");
    let lines: Vec<_> = problems
        .as_array()
        .expect("an array")
        .iter()
        .map(|problem| problem["line"].as_u64())
        .collect();
    assert!(
        lines.contains(&Some(3)) && lines.contains(&Some(6)),
        "{problems}"
    );
    assert_eq!(anneal_in(dir, &["up", "-f", "wrong.yaml"]).code, 1);
    write(
        &directory,
        "wrong.yaml",
        "heat_template_version: 2021-04-16\nresources: {}\n",
    );
    assert_eq!(anneal_in(dir, &["validate", "wrong.yaml"]).code, 0);
}

#[test]
fn truncated_error_list_reports_total_count() {
    let directory = directory();
    let dir = directory.path();
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for number in 0..150 {
        template.push_str(&format!("  r{number}: {{ type: OS::Heat::Nome }}\n"));
    }
    write(&directory, "wrong.yaml", &template);
    let count = "150 errors, the first 100 listed";
    let validated = anneal_in(dir, &["validate", "wrong.yaml"]);
    assert!(validated.stdout.contains(count), "{}", validated.stdout);
    let up = anneal_in(dir, &["up", "-f", "wrong.yaml"]);
    assert!(up.stderr.contains(count), "{}", up.stderr);
    let listed = anneal_in(dir, &["validate", "wrong.yaml", "-o", "json"]);
    let listed: Vec<Value> = serde_json::from_str(&listed.stdout).expect("an array");
    assert_eq!(listed.len(), 101);
    assert_eq!(listed[100]["message"], "50 more errors not listed");
}

#[test]
fn environment_errors_and_warnings_name_the_environment_file() {
    let directory = directory();
    let dir = directory.path();
    let template = "heat_template_version: 2021-04-16
parameters: { city: { type: string } }
resources: {}
";
    write(&directory, "c.yaml", template);
    let validate = ["validate", "c.yaml", "-e", "e.yaml"];
    write(
        &directory,
        "e.yaml",
        "parameters: { city: Bern }\nparamters: {}\n",
    );
    let invalid = anneal_in(dir, &validate);
    let last = invalid.stdout.lines().last();
    assert_eq!(last, Some("e.yaml: 1 error"), "{}", invalid.stdout);
    for empty in ["", "\n", "# parameters: { city: Bern }\n"] {
        write(&directory, "e.yaml", empty);
        let output = anneal_in(dir, &validate).stdout;
        assert!(
            output.contains("e.yaml: warning: the environment is empty"),
            "{output}"
        );
        assert!(
            output.contains("parameters.city: missing parameter value"),
            "{output}"
        );
        assert_eq!(output.lines().last(), Some("1 error, 1 warning"));
    }
}

#[test]
fn nesting_beyond_hard_limit_is_reported_as_not_configurable() {
    let directory = directory();
    let dir = directory.path();
    let value = format!("{}1{}", "[".repeat(300), "]".repeat(300));
    let resources =
        format!(r#"{{"v": {{"type": "OS::Heat::Value", "properties": {{"value": {value}}}}}}}"#);
    let json = format!(r#"{{"heat_template_version": "2021-04-16", "resources": {resources}}}"#);
    let yaml = format!("heat_template_version: 2021-04-16\nresources: {resources}\n");
    for (file, text, expected) in [
        (
            "deep.json",
            json,
            "this limit on properties and outputs cannot be raised",
        ),
        (
            "deep.yaml",
            yaml,
            "Properties and outputs are limited to 126 levels",
        ),
    ] {
        write(&directory, file, &text);
        let result = anneal_in(dir, &["validate", file, "--max-nesting", "1024"]);
        assert_eq!(result.code, 1);
        assert!(result.stdout.contains(expected), "{}", result.stdout);
    }
}
