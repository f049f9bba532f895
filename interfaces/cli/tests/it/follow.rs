//! Tests for progress output while a change runs, and for reporting of changes that do not
//! complete.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::program::{CliOutput, anneal_in, command};
use anneal_test_support::{TEST_TIMEOUT, eventually, wait_for_path};
use serde_json::Value;
use tempfile::TempDir;

/// Template with a command that blocks until the file `go` exists, and a file that holds the
/// parameter `who`.
const GATED: &str = "heat_template_version: 2021-04-16
parameters:
  who: { type: string }
resources:
  live: { type: Anneal::File, properties: { path: HOME/live, content: { get_param: who } } }
  gate:
    type: Anneal::Command
    properties:
      create: 'touch HOME/begun; until [ -e HOME/go ]; do sleep 0.05; done'
      delete: 'true'
";

fn directory(template: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    write(directory.path(), template);
    directory
}

fn write(dir: &Path, template: &str) {
    let text = template.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
}

fn start(dir: &Path, arguments: &[&str]) -> Child {
    let child = command()
        .current_dir(dir)
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    child.expect("the binary starts")
}

fn wait_for_output(child: Child) -> CliOutput {
    child.wait_with_output().expect("the process exits").into()
}

/// Runs a command as a second user, connected to the embedded member that `anneal up` is running in
/// `dir`.
fn run_as_second_user(dir: &Path, arguments: &[&str]) -> CliOutput {
    let address = fs::read_to_string(dir.join(".anneal/address")).expect("the address file exists");
    let result = anneal_in(dir, &[&["--endpoints", address.trim()], arguments].concat());
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
    result
}

fn json(dir: &Path, arguments: &[&str]) -> Value {
    let result = anneal_in(dir, &[arguments, &["-o", "json"]].concat());
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
    serde_json::from_str(&result.stdout).expect("stdout is JSON")
}

#[test]
fn up_reports_being_superseded_by_newer_revision() {
    for output_format in ["table", "json"] {
        let directory = directory(GATED);
        let dir = directory.path();
        let up = [
            "up",
            "-f",
            "shop.yaml",
            "-p",
            "who=anna",
            "-o",
            output_format,
        ];
        let anna = start(dir, &up);
        wait_for_path(&dir.join("begun"));
        run_as_second_user(dir, &["stack", "patch", "shop", "-p", "who=ben"]);
        fs::write(dir.join("go"), "").expect("the gate opens");
        let anna = wait_for_output(anna);
        assert_eq!(anna.code, 5, "{}{}", anna.stdout, anna.stderr);
        assert!(anna.stderr.contains("revision 2"), "{}", anna.stderr);
        if output_format == "json" {
            let stack: Value = serde_json::from_str(&anna.stdout).expect("the stack as JSON");
            assert_eq!(stack["revision"], 2, "{stack}");
        }
    }
}

#[test]
fn identical_update_by_another_user_does_not_supersede() {
    let directory = directory(GATED);
    let dir = directory.path();
    let anna = start(dir, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&dir.join("begun"));
    run_as_second_user(dir, &["stack", "patch", "shop", "-p", "who=anna"]);
    fs::write(dir.join("go"), "").expect("the gate opens");
    let anna = wait_for_output(anna);
    assert_eq!(anna.code, 0, "{}{}", anna.stdout, anna.stderr);
    assert!(
        anna.stdout.contains("2 created: gate, live"),
        "{}",
        anna.stdout
    );
}

#[test]
fn up_reports_concurrent_deletion() {
    let directory = directory(GATED);
    let dir = directory.path();
    let anna = start(dir, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&dir.join("begun"));
    run_as_second_user(dir, &["stack", "delete", "shop"]);
    fs::write(dir.join("go"), "").expect("the gate opens");
    let anna = wait_for_output(anna);
    assert_eq!(anna.code, 5, "{}{}", anna.stdout, anna.stderr);
    assert!(anna.stderr.contains("delete"), "{}", anna.stderr);
}

#[test]
fn automatic_rollback_fails_command_and_records_target_revision() {
    let template = |command: &str| {
        format!(
            "heat_template_version: 2021-04-16
resources:
  c: {{ type: Anneal::Command, properties: {{ create: \"{command}\", delete: 'true' }} }}
"
        )
    };
    let directory = directory(&template("true"));
    let dir = directory.path();
    let up = ["up", "-f", "shop.yaml", "--on-failure", "rollback"];
    let first = anneal_in(dir, &up);
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
    write(dir, &template("echo the moon is full >&2; exit 7"));
    let second = anneal_in(dir, &up);
    assert_eq!(second.code, 3, "{}{}", second.stdout, second.stderr);
    assert!(
        second.stderr.contains("was rolled back"),
        "{}",
        second.stderr
    );
    let events = json(dir, &["stack", "events", "shop"]);
    let events = events.as_array().expect("a list");
    let revised = events.iter().filter(|event| event["kind"] == "revised");
    let revisions: Vec<_> = revised
        .map(|event| (event["revision"].as_u64(), event["back_to"].as_u64()))
        .collect();
    let expected = [(Some(1), None), (Some(2), None), (Some(3), Some(1))];
    assert_eq!(revisions, expected);
}

#[test]
fn non_interactive_progress_periodically_lists_running_actions() {
    let directory = directory(GATED);
    let dir = directory.path();
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    let log = dir.join("stdout");
    let child = command()
        .current_dir(dir)
        .args(up)
        .args(["--progress-interval", "600ms"])
        .stdout(fs::File::create(&log).expect("a file"))
        .spawn()
        .expect("the binary starts");
    // The first lines may be printed before `live` has settled.
    let is_expected = |line: &str| {
        line.starts_with("1 of 2 settled; ") && line.contains("running: gate (create, ")
    };
    eventually("the running action is listed", TEST_TIMEOUT, || {
        let output = fs::read_to_string(&log).expect("text");
        output.lines().any(is_expected).then_some(()).ok_or(output)
    });
    fs::write(dir.join("go"), "").expect("the gate opens");
    assert_eq!(wait_for_output(child).code, 0);
}

#[test]
fn json_output_contains_only_the_stack() {
    let template = GATED.replace("until [ -e HOME/go ]; do sleep 0.05; done", "sleep 1.5");
    let directory = directory(&template);
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna", "-o", "json"];
    let up = anneal_in(directory.path(), &up);
    assert_eq!((up.code, up.stderr.as_str()), (0, ""));
    let stack: Value = serde_json::from_str(&up.stdout).expect("one object");
    assert_eq!(stack["status"], "converged");
}

/// Runs a command that blocks until the file `go` exists, and creates that file once `expected`
/// appears on stderr.
fn run_until_stderr_contains(dir: &Path, arguments: &[&str], expected: &str) -> CliOutput {
    let mut child = start(dir, arguments);
    let stderr = child.stderr.take().expect("a pipe");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(stderr));
    let found = lines.any(|line| line.expect("text").contains(expected));
    assert!(found, "stderr does not contain {expected:?}");
    fs::write(dir.join("go"), "").expect("the gate opens");
    lines.for_each(drop);
    let result = wait_for_output(child);
    assert_eq!(result.code, 0, "{}", result.stdout);
    result
}

#[test]
fn json_output_prints_progress_to_stderr_if_interval_is_set() {
    let directory = directory(GATED);
    let interval_flags = ["--progress-interval", "600ms", "-o", "json"];
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    let up = [&up[..], &interval_flags].concat();
    let up = run_until_stderr_contains(directory.path(), &up, "running: gate (create, ");
    let stack: Value = serde_json::from_str(&up.stdout).expect("one object");
    assert_eq!(stack["status"], "converged");
}

#[test]
fn restart_reports_waiting_for_health_check() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  daemon:
    type: Anneal::Process
    properties:
      command: 'touch HOME/begun; exec sleep 1000'
      health: { command: 'test -e HOME/go' }
",
    );
    let dir = directory.path();
    let up = start(dir, &["up", "-f", "shop.yaml"]);
    wait_for_path(&dir.join("begun"));
    fs::write(dir.join("go"), "").expect("the health check file can be written");
    assert_eq!(wait_for_output(up).code, 0);
    fs::remove_file(dir.join("go")).expect("the path exists");
    let restart = ["resource", "restart", "shop", "daemon"];
    let interval_flags = ["--progress-interval", "200ms"];
    let restart = [&restart[..], &interval_flags].concat();
    run_until_stderr_contains(dir, &restart, "restarting daemon (");
    assert_eq!(
        anneal_in(dir, &["stack", "delete", "shop", "--wait"]).code,
        0
    );
}

#[test]
fn failure_reason_is_printed_once_with_blocked_count() {
    let mut template = "heat_template_version: 2021-04-16
resources:
  base:
    type: Anneal::Command
    properties: { create: 'echo the disk of the moon is full >&2; exit 7', delete: 'true' }
"
    .to_owned();
    for number in 0..10 {
        template.push_str(&format!(
            "  d{number}: {{ type: OS::Heat::Value, depends_on: base, properties: {{ value: 1 }} }}\n"
        ));
    }
    let directory = directory(&template);
    let up = anneal_in(directory.path(), &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    let reason = "the disk of the moon is full";
    assert_eq!(up.stderr.matches(reason).count(), 1, "{}", up.stderr);
    assert!(
        up.stderr.contains("10 resources are blocked by"),
        "{}",
        up.stderr
    );
    assert_eq!(up.stderr.matches("failed").count(), 2, "{}", up.stderr);
    assert_eq!(up.stdout.matches(reason).count(), 1, "{}", up.stdout);
}

#[test]
fn hints_never_undo_the_requested_operation() {
    let directory = directory(GATED);
    let dir = directory.path();
    fs::write(dir.join("go"), "").expect("the gate is open");
    let up = anneal_in(dir, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let assert_hint = |arguments: &[&str], hint: &str| {
        let result = anneal_in(dir, arguments);
        assert_eq!(result.code, 0, "{}", result.stderr);
        assert!(result.stderr.contains(hint), "{hint}: {}", result.stderr);
        assert!(!result.stderr.contains("anneal up"), "{}", result.stderr);
    };
    let resume = "anneal stack resume shop --wait";
    assert_hint(&["stack", "pause", "shop"], resume);
    assert_hint(&["stack", "patch", "shop", "-p", "who=ben"], resume);
    let resumed = anneal_in(dir, &["stack", "resume", "shop", "--wait"]);
    assert_eq!(resumed.code, 0, "{}", resumed.stderr);
    let live = fs::read_to_string(dir.join("live"));
    assert_eq!(live.expect("the path exists"), "ben");

    assert_hint(&["stack", "delete", "shop"], "anneal destroy shop");
    let deleted = anneal_in(dir, &["destroy", "shop", "--yes"]);
    assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
    assert!(
        deleted.stdout.contains("deleted: gate"),
        "{}",
        deleted.stdout
    );
    assert!(!dir.join("live").exists());
}

#[test]
fn pending_work_does_not_run_before_next_change() {
    let directory = directory(GATED);
    let dir = directory.path();
    fs::write(dir.join("go"), "").expect("the gate is open");
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    assert_eq!(anneal_in(dir, &up).code, 0);
    fs::remove_file(dir.join("begun")).expect("the marker file exists");
    assert_eq!(anneal_in(dir, &["stack", "delete", "shop"]).code, 0);

    assert_eq!(
        anneal_in(dir, &["stack", "delete", "another", "--wait"]).code,
        1
    );
    assert!(dir.join("live").exists());
    let again = anneal_in(dir, &up);
    assert_eq!(again.code, 0, "{}{}", again.stdout, again.stderr);
    assert!(!dir.join("begun").exists(), "{}", again.stdout);
}

#[test]
fn watch_starts_at_latest_revision() {
    let directory = directory(GATED);
    let dir = directory.path();
    fs::write(dir.join("go"), "").expect("the gate is open");
    for who in ["who=anna", "who=ben"] {
        let up = anneal_in(dir, &["up", "-f", "shop.yaml", "-p", who]);
        assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    }
    fs::remove_file(dir.join("go")).expect("the file exists");
    fs::remove_file(dir.join("begun")).expect("the marker file exists");
    write(
        dir,
        &GATED.replace("touch HOME/begun;", "touch HOME/begun; true;"),
    );
    let up = start(dir, &["up", "-f", "shop.yaml", "-p", "who=carl"]);
    wait_for_path(&dir.join("begun"));
    let address = fs::read_to_string(dir.join(".anneal/address")).expect("the address file exists");
    let watch = ["--endpoints", address.trim(), "stack", "watch", "shop"];
    let mut watch = start(dir, &watch);
    let stdout = watch.stdout.take().expect("a pipe");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(stdout));
    let mut next = || lines.next().expect("a line").expect("text");
    assert!(next().contains("earlier events not shown; see `anneal stack events shop`"));
    let first = next();
    assert!(first.contains("revision 3"), "{first}");
    watch.kill().expect("the process is running");
    watch.wait().expect("the process exits");
    fs::write(dir.join("go"), "").expect("the gate opens");
    let up = wait_for_output(up);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
}

/// Extracts the subject and the event kind from a progress line.
fn parse_event(line: &str) -> Option<String> {
    let mut columns = line.split_whitespace();
    let is_event = columns.next()?.ends_with('Z');
    is_event.then_some(())?;
    Some(format!("{} {}", columns.next()?, columns.next()?))
}

#[test]
fn fast_operations_report_every_event() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  f: { type: Anneal::File, properties: { path: HOME/f, content: x } }
  v: { type: OS::Heat::Value, properties: { value: 1 } }
",
    );
    let dir = directory.path();
    // The output must include `v created`, even though `v` may be created by the same log entry
    // that commits the change.
    let up = ["f created", "shop revised", "v created"];
    let deletion = ["f deleted", "shop deleting", "shop revised", "v deleted"];
    // Repeat to catch a race: in about half of the runs, the deletion used to finish before the
    // watch started.
    for round in 0..8 {
        for (arguments, events, summary) in [
            (
                ["up", "-f", "shop.yaml"].as_slice(),
                up.as_slice(),
                "2 created: f, v",
            ),
            (
                &["stack", "delete", "shop", "--wait"],
                &deletion,
                "2 deleted: f, v",
            ),
        ] {
            let result = anneal_in(dir, arguments);
            assert_eq!(result.code, 0, "{}{}", result.stdout, result.stderr);
            let mut printed: Vec<String> = result.stdout.lines().filter_map(parse_event).collect();
            printed.sort();
            assert_eq!(printed, events, "{arguments:?} {round}: {}", result.stdout);
            assert!(result.stdout.contains(summary), "{}", result.stdout);
        }
    }
    json(dir, &["up", "-f", "shop.yaml"]);
    let deleted = json(dir, &["stack", "delete", "shop", "--wait"]);
    assert_eq!(
        (&deleted["status"], &deleted["revision"]),
        (&"deleted".into(), &2.into())
    );
    assert!(deleted["id"].as_u64() > Some(0), "{deleted}");
}

#[test]
fn pending_output_prints_no_warning_in_json_mode() {
    let template = format!("{GATED}outputs:\n  o: {{ value: {{ get_attr: [live, path] }} }}\n");
    let directory = directory(&template);
    let dir = directory.path();
    let anna = start(dir, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&dir.join("begun"));
    let patch = "outputs: { o: { value: { get_attr: [gate, output] } } }";
    fs::write(dir.join("patch.yaml"), patch).expect("a patch document");
    let update = ["stack", "patch", "shop", "-f", "patch.yaml", "-o", "json"];
    let update = run_as_second_user(dir, &update);
    let stack: Value = serde_json::from_str(&update.stdout).expect("one object");
    assert_eq!(stack["outputs"]["o"], Value::Null, "{stack}");
    assert!(stack["output_errors"]["o"].is_string(), "{stack}");
    assert_eq!(update.stderr, "");
    fs::write(dir.join("go"), "").expect("the gate opens");
    wait_for_output(anna);
}

/// A user-controlled output name that imitates an error line.
const MISLEADING_NAME: &str = "odd\nerror: disk on fire";

#[test]
fn failed_output_reports_reason_in_json_mode() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  v: { type: OS::Heat::Value, properties: { value: [a] } }
outputs:
  good: { value: { get_attr: [v, value] } }
  url: { value: { str_replace: { template: x, params: { get_attr: [v, value] } } } }
  \"odd\\nerror: disk on fire\": { value: { str_replace: { template: x, params: { get_attr: [v, value] } } } }
",
    );
    let dir = directory.path();
    for arguments in [
        ["up", "-f", "shop.yaml"].as_slice(),
        &["stack", "show", "shop"],
    ] {
        let result = anneal_in(dir, &[arguments, &["-o", "json"]].concat());
        assert_eq!(result.code, 0, "{}", result.stderr);
        assert!(
            result.stderr.contains("output url is null: "),
            "{}",
            result.stderr
        );
        let has_fake_error_line = result.stderr.lines().any(|line| line.starts_with("error"));
        assert!(!has_fake_error_line, "{}", result.stderr);
        let response: Value = serde_json::from_str(&result.stdout).expect("one object");
        let expected = serde_json::json!({ "good": ["a"], "url": null, MISLEADING_NAME: null });
        assert_eq!(response["outputs"], expected);
        let errors = response["output_errors"].as_object().expect("an object");
        assert_eq!(errors.keys().collect::<Vec<_>>(), [MISLEADING_NAME, "url"]);
    }
    let single = anneal_in(dir, &["output", "shop", "url"]);
    assert_eq!(single.code, 1, "{}", single.stdout);
    assert!(
        single.stderr.contains("output url has no value: "),
        "{}",
        single.stderr
    );
}
