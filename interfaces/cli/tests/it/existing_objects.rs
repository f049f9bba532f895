//! Tests that `anneal up` reports and preserves existing objects that it did not create.

use std::fs;
use std::path::Path;

use anneal_test_support::{Observation as _, TEST_TIMEOUT, eventually};

use crate::program::anneal_in;

/// Writes a template whose command creates and deletes a directory. `read` is an additional
/// property, such as a read script.
fn write(home: &Path, file: &str, read: &str) {
    let text = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'mkdir HOME/orders', delete: 'rm -r HOME/orders', READ }
";
    let text = text.replace("READ", read);
    let text = text.replace("HOME", &home.display().to_string());
    fs::write(home.join(file), text).expect("a template");
}

#[test]
fn unmanaged_object_survives_failed_create_and_stack_deletion() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let rows = dir.join("orders/rows");
    fs::create_dir(dir.join("orders")).expect("the unmanaged directory can be created");
    fs::write(&rows, "three years").expect("the unmanaged file can be written");
    for (name, read, expected) in [
        (
            "seen",
            "read: 'test -d HOME/orders'",
            "found an existing object",
        ),
        ("blind", "adopt: false", "Nothing was deleted"),
    ] {
        let file = format!("{name}.yaml");
        write(dir, &file, read);
        let up = anneal_in(dir, &["up", "-f", &file, name]);
        assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
        assert!(up.stderr.contains(expected), "{}", up.stderr);
        let shown = anneal_in(dir, &["resource", "show", name, "orders"]);
        assert!(shown.stdout.contains(expected), "{}", shown.stdout);
        let deleted = anneal_in(dir, &["stack", "delete", name, "--wait"]);
        assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
        assert_eq!(
            fs::read_to_string(&rows).expect("the path exists"),
            "three years"
        );
    }
}

#[test]
fn failed_delete_suggests_resolve_which_leaves_the_object() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'mkdir HOME/orders', delete: 'rmdir HOME/orders' }
";
    let template = template.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), template).expect("a template");
    let run = |arguments: &[&str], code: i32| {
        let result = anneal_in(dir, arguments);
        let output = format!("{}{}", result.stdout, result.stderr);
        assert_eq!(result.code, code, "{arguments:?}: {output}");
        output
    };
    run(&["up", "-f", "shop.yaml"], 0);
    fs::write(dir.join("orders/rows"), "three years").expect("the file can be written");
    let output = run(&["stack", "delete", "shop", "--wait"], 3);
    let hint = "anneal resource resolve shop orders --absent";
    assert!(output.contains(hint), "{output}");
    let arguments: Vec<&str> = hint.split(' ').skip(1).collect();
    run(&arguments, 0);
    let remaining = run(&["stack", "list"], 0);
    assert!(!remaining.contains("shop"), "{remaining}");
    assert!(dir.join("orders/rows").exists());
}

#[test]
fn adopt_creates_a_possible_duplicate_only_from_a_reviewed_plan() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = "heat_template_version: 2021-04-16
resources:
  notes: { type: Anneal::File, properties: { path: HOME/notes, content: x } }
  blind: { type: Anneal::Command, depends_on: notes, properties: { create: echo >> HOME/runs } }
  password: { type: OS::Heat::RandomString, depends_on: notes }
";
    let text = text.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let run = |line: &str, code| {
        let result = anneal_in(dir, &Vec::from_iter(line.split(' ')));
        assert_eq!(
            result.code, code,
            "{line}: {}{}",
            result.stdout, result.stderr
        );
        result.stderr
    };
    let assert_refused = |line: &str| {
        let error = run(&format!("{line} --adopt"), 1);
        assert!(
            error.contains("already exist for blind, so"),
            "{line}: {error}"
        );
    };
    let runs = || {
        fs::read(dir.join("runs"))
            .expect("the command has run")
            .len()
    };
    run("up shop.yaml", 0);
    fs::remove_dir_all(dir.join(".anneal")).expect("the cluster's data");
    assert_refused("up shop.yaml");

    // The stack now exists, and `--adopt` changes no definition.
    run("up shop.yaml", 3);
    assert_refused("apply shop.yaml --yes");
    assert_refused("up shop.yaml");
    assert_eq!(runs(), 1);
    assert!(!run("plan shop.yaml --adopt --import blind=1", 0).contains("blind may already"));
    assert!(run("plan shop.yaml --adopt --out saved", 0).contains("blind may already"));
    run("apply saved --yes", 0);
    assert_eq!(runs(), 2);
}

#[test]
fn adopt_takes_a_file_only_from_a_lost_cluster_and_only_as_planned() {
    let directory = tempfile::tempdir().expect("a directory");
    let (dir, file) = (directory.path(), directory.path().join("notes"));
    for name in ["old", "new"] {
        let text = format!(
            "heat_template_version: 2021-04-16
resources:
  notes: {{ type: Anneal::File, properties: {{ path: {file:?}, content: {name} }} }}
"
        );
        fs::create_dir(dir.join(name)).expect("a directory");
        fs::write(dir.join(name).join("shop.yaml"), text).expect("a template");
    }
    let run = |name: &str, line: &str, is_ok: bool, content: &str| {
        let mut anneal = crate::program::command();
        anneal.env("ANNEAL_HOST_DIR", dir.join("host"));
        let output = anneal.current_dir(dir.join(name)).args(line.split(' '));
        let output = output.output().expect("the binary starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.success(), is_ok, "{line}: {text}");
        let found = fs::read_to_string(&file).unwrap_or_default();
        assert_eq!(found, content, "{line}: {text}");
        text
    };
    run("new", "plan shop.yaml --adopt --out saved", true, "");
    run("old", "up shop.yaml", true, "old");
    let stale = run("new", "apply saved --yes", false, "old");
    assert!(stale.contains("the plan is stale"), "{stale}");
    let refused = run("new", "up shop.yaml --adopt", false, "old");
    assert!(refused.contains("belongs to another cluster"), "{refused}");
    fs::remove_dir_all(dir.join("old/.anneal")).expect("the cluster's data");
    run("new", "up shop.yaml --adopt", true, "new");
}

#[test]
fn up_adopt_recovers_objects_of_lost_cluster() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  notes:
    type: Anneal::File
    properties: { path: HOME/notes, content: as declared }
  queue:
    type: Anneal::Command
    properties: { create: mkdir HOME/queue, read: test -d HOME/queue, delete: rm -r HOME/queue }
  daemon:
    type: Anneal::Process
    properties: { command: 'echo $$ >> HOME/pids; exec sleep 1000' }
  later:
    type: Anneal::File
    properties: { path: HOME/later, content: new }
";
    let text = text.replace("HOME", &dir.display().to_string());
    let (before, rest) = text.split_at(
        text.find("  later")
            .expect("the template has the resource `later`"),
    );
    fs::write(dir.join("shop.yaml"), before).expect("a template");
    let run = |args: &[&str]| anneal_in(dir, args);
    let up = run(&["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    fs::write(dir.join("orders/rows"), "three years").expect("the file can be written");
    fs::remove_dir_all(dir.join(".anneal")).expect("the cluster's data");
    fs::write(dir.join("shop.yaml"), format!("{before}{rest}")).expect("a template");

    let up = run(&["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    assert!(up.stderr.contains("--adopt"), "{}", up.stderr);
    let deleted = run(&["stack", "delete", "shop", "--wait"]);
    assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
    assert!(dir.join("orders/rows").exists());

    let preview = run(&["up", "-f", "shop.yaml", "--adopt", "--preview"]);
    assert_eq!(preview.code, 0, "{}{}", preview.stdout, preview.stderr);
    assert!(
        preview
            .stdout
            .contains("adopts an object left by a lost cluster"),
        "{}",
        preview.stdout
    );
    assert!(preview.stdout.contains("1 to add"), "{}", preview.stdout);

    let up = run(&["up", "-f", "shop.yaml", "--adopt"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    assert!(dir.join("orders/rows").exists());
    assert!(dir.join("later").exists());
    assert!(dir.join("queue").exists());
    // Three clusters have started the process in turn: the original cluster whose state was lost,
    // an intermediate cluster, and the current cluster. Only the last process may still be running.
    let is_running = |pid: &str| Path::new("/proc").join(pid).exists();
    let pids = eventually("only the last process runs", TEST_TIMEOUT, || {
        let pids = fs::read_to_string(dir.join("pids")).expect("the PID file exists");
        let running: Vec<bool> = pids.lines().map(is_running).collect();
        if running == [false, false, true] {
            Ok(pids)
        } else {
            Err(format!("{pids:?}: {running:?}"))
        }
    });

    fs::remove_file(dir.join("orders/rows")).expect("the path exists");
    let deleted = run(&["stack", "delete", "shop", "--wait"]);
    assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
    assert!(
        !dir.join("notes").exists(),
        "the new cluster owns the adopted file"
    );
    assert!(!dir.join("queue").exists());
    eventually("the last process is reaped", TEST_TIMEOUT, || {
        (!pids.lines().any(is_running)).into_result()
    });
}

#[test]
fn external_object_is_not_created_and_drift_is_reported() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let name = dir.join("name");
    fs::write(&name, "own").expect("the unmanaged file can be written");
    let text = "heat_template_version: 2021-04-16
resources:
  f: { type: Anneal::File, external_id: HOME/name, properties: { path: HOME/name, content: x } }
";
    let text = text.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), text).expect("a template");
    let up = ["up", "-f", "shop.yaml"];
    let preview = anneal_in(dir, &[&up[..], &["--preview"]].concat());
    assert!(
        preview.stdout.contains("references the external object "),
        "{}",
        preview.stdout
    );

    let first = anneal_in(dir, &up);
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
    assert!(!first.stdout.contains("created"), "{}", first.stdout);
    for expected in [
        "f differs from the template",
        "1 drifted (reported, not repaired)",
    ] {
        assert!(first.stderr.contains(expected), "{}", first.stderr);
    }
    let deleted = anneal_in(dir, &["stack", "delete", "shop", "--wait"]);
    assert_eq!(deleted.code, 0, "{}{}", deleted.stdout, deleted.stderr);
    assert_eq!(fs::read_to_string(&name).expect("the path exists"), "own");
}
