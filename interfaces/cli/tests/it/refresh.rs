//! Tests for the refresh that `anneal up` runs before reporting "no changes", and for the exit
//! codes of `anneal stack check`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;

use crate::program::{CliOutput, anneal_in, command};
use anneal_test_support::wait_for_path;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const STACK: &str = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  note:
    type: Anneal::File
    properties: { path: HOME/note, content: as declared }
";

#[test]
fn unchanged_up_recreates_externally_deleted_object() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let up = |extra_flags: &[&str]| {
        let result = anneal_in(dir, &[&["up", "-f", "shop.yaml"], extra_flags].concat());
        assert_eq!(result.code, 0, "{}{}", result.stdout, result.stderr);
        result
    };
    up(&[]);
    assert!(up(&[]).stdout.contains("No changes. "));

    fs::remove_dir(dir.join("orders")).expect("the path exists");
    let preview = up(&["--preview"]);
    let shown = preview.stdout;
    assert!(shown.contains("1 resource has drifted"), "{shown}");
    assert!(up(&["--no-refresh"]).stdout.contains("No changes. "));
    assert!(
        !dir.join("orders").exists(),
        "--no-refresh must skip the refresh"
    );

    let repaired = up(&[]);
    assert!(dir.join("orders").exists(), "{}", repaired.stdout);
    assert!(
        repaired.stderr.contains("orders no longer exists"),
        "{}",
        repaired.stderr
    );
    assert!(
        !repaired.stdout.contains("No changes"),
        "{}",
        repaired.stdout
    );
}

#[test]
fn check_waits_for_engine_and_reports_drift_in_exit_code() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let run = |args: &[&str]| anneal_in(dir, args);
    let up = run(&["up", "-f", "shop.yaml", "--drift", "report"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);

    let check = ["stack", "check", "shop", "--detailed-exitcode"];
    let unchanged = run(&check);
    assert_eq!(
        unchanged.code, 0,
        "{}{}",
        unchanged.stdout, unchanged.stderr
    );
    assert!(
        unchanged.stdout.contains("2 resources read"),
        "{}",
        unchanged.stdout
    );

    fs::write(dir.join("note"), "manual edit").expect("the file can be written");
    let drifted = run(&check);
    assert_eq!(drifted.code, 6, "{}{}", drifted.stdout, drifted.stderr);
    assert_eq!(
        run(&check[..3]).code,
        0,
        "drift is not an error without --detailed-exitcode"
    );
}

/// Creates a stack with a single command resource that uses `read` as its read script.
fn create_database_stack(read: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = "heat_template_version: 2021-04-16
resources:
  database:
    type: Anneal::Command
    drift: heal
    properties:
      create: 'touch HOME/made'
      read: 'READ; test -e HOME/made'
      delete: 'rm HOME/made'
";
    let text = text.replace("READ", read);
    let text = text.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let up = anneal_in(dir, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    directory
}

/// Read script that creates a marker file and then blocks while the file `held` exists.
const BLOCKING_READ: &str = "touch HOME/looks; while [ -e HOME/held ]; do sleep 0.05; done";

#[test]
fn interrupted_refresh_detaches_with_resume_hint() {
    let directory = create_database_stack(BLOCKING_READ);
    let dir = directory.path();
    fs::write(dir.join("held"), "").expect("the file can be written");
    fs::remove_file(dir.join("looks")).expect("the read script has run");
    let up = command()
        .current_dir(dir)
        .args(["up", "-f", "shop.yaml"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    wait_for_path(&dir.join("looks"));
    let pid = Pid::from_raw(up.id().cast_signed()).expect("a process");
    kill_process(pid, Signal::INT).expect("the child accepts signals");
    let up: CliOutput = up.wait_with_output().expect("the process exits").into();
    assert_eq!(up.code, 4, "{}{}", up.stdout, up.stderr);
    let hint = "anneal stack resume shop --wait";
    assert!(up.stderr.contains(hint), "{}", up.stderr);
}

#[test]
fn refresh_stops_at_wait_timeout_and_reports_partial_result() {
    let directory = create_database_stack(BLOCKING_READ);
    let dir = directory.path();
    fs::write(dir.join("held"), "").expect("the file can be written");
    let up = anneal_in(dir, &["up", "-f", "shop.yaml", "--wait=3s"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let summary = "No changes, but not all resources could be refreshed. shop: converged";
    assert!(up.stdout.starts_with(summary), "{}", up.stdout);
    for expected in [
        "use --no-refresh to skip",
        "timed out before all resources were refreshed",
    ] {
        assert!(up.stderr.contains(expected), "{}", up.stderr);
    }
}

#[test]
fn report_only_drift_is_reported_and_not_repaired() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let up = || {
        let up = anneal_in(dir, &["up", "-f", "shop.yaml", "--drift", "report"]);
        assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
        up
    };
    up();
    fs::write(dir.join("note"), "manual edit").expect("the file can be written");
    let stderr = up().stderr;
    assert!(
        stderr.contains("note differs from the template"),
        "{stderr}"
    );
    assert!(
        stderr.contains("1 drifted (reported, not repaired)"),
        "{stderr}"
    );
    let note = fs::read_to_string(dir.join("note")).expect("the path exists");
    assert_eq!(note, "manual edit");
}

#[test]
fn check_fails_if_a_resource_cannot_be_read() {
    let directory = create_database_stack("test ! -e HOME/broken || exit 9");
    let dir = directory.path();
    fs::write(dir.join("broken"), "").expect("the file can be written");
    let up = anneal_in(dir, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let summary = "No changes, but not all resources could be refreshed. shop: converged";
    assert!(up.stdout.starts_with(summary), "{}", up.stdout);
    let check = anneal_in(dir, &["stack", "check", "shop"]);
    assert_eq!(check.code, 1, "{}{}", check.stdout, check.stderr);
    assert!(
        check.stdout.contains("1 could not be read"),
        "{}",
        check.stdout
    );
}

/// Writes the document `name`, which consists of `before` and an external file resource.
fn add_external_file(dir: &Path, name: &str, before: &str) {
    let external = "  theirs: { type: Anneal::File, external_id: HOME/theirs, properties: { path: HOME/theirs, content: x } }\n";
    fs::write(dir.join("theirs"), "x").expect("the unmanaged file can be written");
    let text = format!("{before}{external}").replace("HOME", &dir.display().to_string());
    fs::write(dir.join(name), text).expect("a document");
}

#[test]
fn no_refresh_skips_refresh_even_with_external_resources() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let up = anneal_in(dir, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    fs::write(dir.join("note"), "manual edit").expect("the file can be written");
    add_external_file(dir, "shop.yaml", STACK);
    let up = anneal_in(dir, &["up", "-f", "shop.yaml", "--no-refresh"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    // A background drift check may still be running when the command ends.
    let is_expected = |line: &str| line.starts_with("waiting for running actions");
    assert!(up.stderr.lines().all(is_expected), "{}", up.stderr);
    let note = fs::read_to_string(dir.join("note")).expect("the path exists");
    assert_eq!(note, "manual edit");
}

#[test]
fn drift_found_by_final_refresh_is_followed_to_completion() {
    for (is_repairable, code, expected) in [(true, 0, "1 created: database"), (false, 3, "")] {
        let directory = create_database_stack("true");
        let dir = directory.path();
        let marker = dir.join("made");
        fs::remove_file(&marker).expect("the path exists");
        if !is_repairable {
            symlink(dir.join("nowhere/made"), &marker).expect("the symlink can be created");
        }
        // Unlike `up`, a patch refreshes nothing before it waits.
        add_external_file(dir, "patch.yaml", "resources:\n");
        let update = ["stack", "patch", "shop", "-f", "patch.yaml", "--wait"];
        let update = anneal_in(dir, &update);
        assert_eq!(update.code, code, "{}{}", update.stdout, update.stderr);
        let reports_missing = update.stderr.contains("database no longer exists");
        assert!(reports_missing, "{}", update.stderr);
        assert!(update.stdout.contains(expected), "{}", update.stdout);
        assert_eq!(marker.exists(), is_repairable);
    }
}

#[test]
fn check_with_local_state_explains_how_to_finish_a_repair() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  job:
    type: Anneal::Command
    properties: { create: touch HOME/parent/done, read: test -e HOME/parent/done }
";
    let text = template.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let run = |args: &[&str]| {
        let result = anneal_in(dir, args);
        assert_eq!(result.code, 0, "{}{}", result.stdout, result.stderr);
        result.stderr
    };
    let hint = "anneal stack resume shop --wait";
    fs::create_dir(dir.join("parent")).expect("a directory");
    run(&["up", "shop.yaml", "--drift", "heal"]);
    assert!(!run(&["stack", "check", "shop"]).contains(hint));

    // Without the parent directory, the repair cannot finish before the check exits.
    fs::remove_dir_all(dir.join("parent")).expect("the directory exists");
    let notes = run(&["stack", "check", "shop"]);
    assert!(notes.contains(hint), "{notes}");

    fs::create_dir(dir.join("parent")).expect("a directory");
    run(&["stack", "resume", "shop", "--wait"]);
    assert!(dir.join("parent/done").exists());
}

#[test]
fn apply_reads_each_object_as_often_as_a_plan() {
    const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  watched:
    type: Anneal::Command
    properties: { create: touch made, read: echo >> reads; test -e made }
  label: { type: OS::Heat::Value, properties: { value: LABEL } }
";
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let reads = |label: &str, arguments: &[&str]| {
        fs::write(dir.join("shop.yaml"), TEMPLATE.replace("LABEL", label)).expect("a template");
        fs::write(dir.join("reads"), "").expect("a file");
        assert_eq!(anneal_in(dir, arguments).code, 0);
        fs::read(dir.join("reads")).expect("a file").len()
    };
    reads("old", &["up", "shop.yaml"]);
    assert_eq!(reads("new", &["plan", "shop.yaml"]), 1);
    assert_eq!(reads("new", &["apply", "shop.yaml", "--yes"]), 1);
}
