//! Tests that the current build continues with the working directories, imported states and
//! published states of an earlier release. `scripts/record-states.sh` describes the stacks.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_test_harness::{Anneal, Daemon, TEST_TIMEOUT, eventually};
use serde_json::Value;

use super::{
    OBJECTS_ROOT, ObjectDirectory, Recording, ok, read_json, refused, releases, source, wait_for,
};

/// The address that the recorded stacks have stored. The lock of the [`ObjectDirectory`] also covers
/// this port, which is below the range of `free_port`.
const BACKEND_ADDRESS: &str = "127.0.0.1:11740";

pub(super) fn start_backend() -> Daemon {
    let root = Path::new(OBJECTS_ROOT);
    let mut command = Command::new("python3");
    command.arg(releases().join("http_backend.py"));
    command.arg(BACKEND_ADDRESS).arg(root.join("backend"));
    let backend = Daemon::spawn(&command, &root.join("backend.log"));
    eventually("the backend listens", TEST_TIMEOUT, || {
        let log = backend.current_log();
        log.contains("listening").then_some(()).ok_or(log)
    });
    backend
}

fn state_file(stack: &str) -> PathBuf {
    Path::new(OBJECTS_ROOT).join(format!("backend/{stack}.json"))
}

/// Returns the state of `stack` in its backend, once the backend is unlocked.
fn unlocked_state(stack: &str) -> Value {
    let lock = state_file(stack).with_extension("lock");
    eventually("the backend is unlocked", TEST_TIMEOUT, || {
        (!lock.exists()).then_some(()).ok_or(stack.to_owned())
    });
    read_json(&state_file(stack))
}

pub(super) fn finish(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    let anneal = recording.start_in_sources();
    assert_lock_is_recovered(&anneal, objects);
    assert_publishing_continues(&anneal, objects);
    assert_conflict_lasts_until_resumed(&anneal, objects);
    assert_import_is_remembered(&anneal, objects);
    assert_eq!(
        objects.deleted_since(&before),
        ["tf-locked-first-1", "tf-locked-removed"]
    );
    assert_working_directory_is_kept(&anneal);
    assert_module_digests_change_no_plan(&anneal);
    recording.stop();
}

/// The earlier release was killed during an apply, for which it had locked the backend.
fn assert_lock_is_recovered(anneal: &Anneal, objects: &ObjectDirectory) {
    wait_for(anneal, "tf-locked", "/status", "converged");
    wait_for(anneal, "tf-locked", "/publication/status", "published");
    assert_eq!(
        objects.values("tf-locked"),
        ["added=2", "first-2=2", "kept=1", "last-2=2", "updated=2"]
    );
    let state = unlocked_state("tf-locked");
    let resources = state["resources"].as_array().expect("a list of resources");
    let mut published: Vec<&str> = resources
        .iter()
        .flat_map(|resource| resource["instances"].as_array().expect("a list"))
        .filter_map(|instance| instance["attributes"]["id"].as_str())
        .collect();
    published.sort_unstable();
    let mut existing = objects.names();
    existing.retain(|name| name.starts_with("tf-locked-"));
    assert_eq!(existing, published);
}

/// Asserts that `stack` has published the value 3, in the imported lineage and after `old_serial`.
fn assert_published(objects: &ObjectDirectory, stack: &str, old_serial: u64) {
    assert_eq!(objects.values(stack), ["data=3"]);
    let state = unlocked_state(stack);
    assert_eq!(state["lineage"], stack);
    assert!(state["serial"].as_u64() > Some(old_serial), "{state}");
    assert_eq!(state["outputs"]["value"]["value"], 3);
}

fn assert_publishing_continues(anneal: &Anneal, objects: &ObjectDirectory) {
    // The backend selects the stack, whatever the name of the directory.
    fs::rename(source("tf-published"), source("renamed")).expect("the sources are writable");
    ok(anneal, "apply renamed --yes --wait=120s --var value=3");
    assert_published(objects, "tf-published", 9);
}

fn assert_conflict_lasts_until_resumed(anneal: &Anneal, objects: &ObjectDirectory) {
    let apply = "apply tf-conflict --yes --wait=120s --var value=3";
    wait_for(anneal, "tf-conflict", "/publication/status", "conflict");
    refused(anneal, apply, "--publish-state=resume");
    assert_eq!(objects.values("tf-conflict"), ["data=1"]);
    assert_eq!(unlocked_state("tf-conflict")["serial"], 40);
    ok(anneal, &format!("{apply} --publish-state=resume"));
    assert_published(objects, "tf-conflict", 40);
}

/// The stack must tell the state that it imported from a state that Terraform wrote later.
fn assert_import_is_remembered(anneal: &Anneal, objects: &ObjectDirectory) {
    let apply = "apply tf-imported --yes --wait=120s --var value=3";
    let file = state_file("tf-imported");
    let imported = fs::read(&file).expect("the state was recorded");
    ok(anneal, "plan tf-imported --refresh --detailed-exitcode");

    let mut later = read_json(&file);
    later["serial"] = Value::from(8);
    later["resources"][0]["instances"][0]["attributes"]["value"] = Value::from(2);
    fs::write(&file, later.to_string()).expect("the backend is writable");
    refused(anneal, apply, "serial 7, now 8");
    assert_eq!(objects.values("tf-imported"), ["data=1"]);

    // The first publication may overwrite only the imported state.
    fs::write(&file, imported).expect("the backend is writable");
    ok(anneal, &format!("{apply} --publish-state"));
    assert_published(objects, "tf-imported", 7);
}

/// Each apply adds a line to `read.txt`, with the file that the first apply generated and the file
/// that the latest apply uploaded.
fn assert_working_directory_is_kept(anneal: &Anneal) {
    let read = |name: &str| fs::read_to_string(source(name)).expect("the provisioner ran");
    assert_eq!(read("read.txt"), "first,first\n");
    ok(anneal, "stack resume tf-files --wait=120s");
    assert_eq!(read("read.txt"), "first,first\nfirst,second\n");
    // A resource stores `abspath(path.root)`, so another path would be a change.
    ok(anneal, "plan tf-files --refresh --detailed-exitcode");

    fs::write(source("tf-files/input.txt"), "third").expect("the sources are writable");
    ok(anneal, "apply tf-files --yes --wait=120s");
    assert_eq!(read("read.txt"), "first,first\nfirst,second\nfirst,third\n");
    ok(anneal, "destroy tf-files --yes --wait=120s");
    assert_eq!(read("destroyed.txt"), "first");
}

/// The stored digests of modules depend on the release that computed them.
fn assert_module_digests_change_no_plan(anneal: &Anneal) {
    ok(anneal, "plan tf-modules --detailed-exitcode");
    ok(anneal, "apply tf-modules.plan --yes --wait=120s");
    wait_for(anneal, "tf-modules", "/outputs/text", "new,fixed");
}
