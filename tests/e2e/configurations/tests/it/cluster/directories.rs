//! Tests how a leader change or a host failure affects a stack's working directory.

use std::fs;
use std::path::{Path, PathBuf};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::{Cluster, MEMBERS};

/// More than a Raft log entry or a file of a template may hold.
const ARCHIVE_BYTES: u64 = 41 << 20;

const SOURCE: &str = r#"
resource "terraform_data" "a" {
  triggers_replace = file("note.txt")
  provisioner "local-exec" {
    command = "cat note.txt >> log.txt"
  }
}

resource "terraform_data" "b" {
  input = "@FAREWELL@"
  provisioner "local-exec" {
    when    = destroy
    command = "cat note.txt >> '${self.input}'"
  }
}

output "cwd" {
  value = path.cwd
}
"#;

/// Returns a cluster with an applied stack, and the index of the stack's home, which is a follower.
pub(super) fn at_home_on_follower() -> (Cluster, usize) {
    let project = Project::new("");
    let farewell = project.path("../farewell").display().to_string();
    project.write("main.tf", &SOURCE.replace("@FAREWELL@", &farewell));
    project.write("note.txt", "one\n");
    project.write("empty.txt", "");
    let cluster = Cluster::start(project);
    let home = host_of(&cluster, &apply(&cluster));
    cluster.make_leader((home + 1) % MEMBERS);
    (cluster, home)
}

fn host_of(cluster: &Cluster, directory: &Path) -> usize {
    let top = |host| cluster.project.path(&format!("../host-{host}"));
    (0..MEMBERS)
        .find(|host| directory.starts_with(top(*host)))
        .unwrap()
}

/// Runs `anneal apply`, and returns the working directory in which the root module was planned.
fn apply(cluster: &Cluster) -> PathBuf {
    cluster.anneal().ok(&["apply", "--yes"]);
    directory(cluster)
}

fn directory(cluster: &Cluster) -> PathBuf {
    cluster.anneal().ok(&["output", "-raw", "cwd"]).out.into()
}

fn log(cluster: &Cluster) -> String {
    fs::read_to_string(directory(cluster).join("log.txt")).unwrap()
}

/// Removes the generated file, which would by itself keep `directory` after a destroy.
fn without_log(directory: PathBuf) -> PathBuf {
    fs::remove_file(directory.join("log.txt")).unwrap();
    directory
}

fn wait_until_removed(directory: &Path) {
    let stack = directory.ancestors().find(|it| it.join("lock").exists());
    let stack = stack.unwrap_or(directory);
    eventually("the directory is removed", TEST_TIMEOUT, || {
        (!stack.exists()).then_some(()).ok_or(String::new())
    });
}

#[test]
fn directory_stays_on_its_host_until_the_stack_is_destroyed() {
    let (cluster, _) = at_home_on_follower();
    let first = directory(&cluster);
    cluster.assert_no_changes();
    cluster.project.write("note.txt", "two\n");
    let output = r#"output "log" { value = file("log.txt") }"#;
    cluster.project.write("log.tf", output);
    assert_eq!(apply(&cluster), first);
    assert_eq!(log(&cluster), "one\ntwo\n");
    assert_eq!(cluster.anneal().ok(&["output", "-raw", "log"]).out, "one\n");

    cluster.project.write("log.tf", "output {");
    let invalid = cluster.anneal().run(&["plan"]);
    assert!(invalid.err.contains("log.tf:1"), "{invalid:#?}");

    cluster.project.write("log.tf", "");
    cluster.project.write("note.txt", "three\n");
    let first = without_log(first);
    cluster.anneal().ok(&["destroy", "--yes"]);
    assert_eq!(cluster.project.read("../farewell"), "three\n");
    wait_until_removed(&first);
    assert_eq!(cluster.project.read("note.txt"), "three\n");
}

#[test]
fn first_provisioner_of_a_stack_runs_where_its_files_are() {
    let block = |name: &str| format!("resource \"terraform_data\" \"{name}\" {{ count = 6 }}\n");
    let removed = r#"removed {
      from = terraform_data.a
      lifecycle { destroy = true }
      provisioner "local-exec" {
        when    = destroy
        command = "sh ./farewell"
      }
    }"#;
    let cluster = Cluster::start(Project::new(""));
    let (project, log) = (&cluster.project, cluster.project.path("../log"));
    for verb in ["apply", "destroy"] {
        project.write("../log", "");
        project.write("main.tf", &(block("a") + &block("b")));
        cluster.anneal().ok(&["apply", "--yes"]);
        project.write("main.tf", &(block("b") + removed));
        project.write("farewell", "exit 1");
        assert_ne!(cluster.anneal().run(&[verb, "--yes"]).code, 0);
        project.write("farewell", &format!("echo bye >> {log:?}"));
        cluster.anneal().ok(&[verb, "--yes"]);
        assert_eq!(project.read("../log"), "bye\n".repeat(6), "{verb}");
        cluster.anneal().run(&["destroy", "--yes"]);
    }
}

#[test]
fn files_follow_the_stack_to_another_host_and_back() {
    let (mut cluster, home) = at_home_on_follower();
    let archive = fs::File::create(cluster.project.path("lambda.zip")).unwrap();
    archive.set_len(ARCHIVE_BYTES).unwrap();
    cluster.project.write("note.txt", "two\n");
    let first = apply(&cluster);

    // The plan waits for the home to move.
    cluster.members[home].kill();
    cluster.project.write("note.txt", "three\n");
    let second = apply(&cluster);
    assert_ne!(host_of(&cluster, &second), home);
    assert_eq!(log(&cluster), "one\ntwo\nthree\n");
    assert_eq!(
        fs::metadata(second.join("lambda.zip")).unwrap().len(),
        ARCHIVE_BYTES
    );

    // The apply has made the second host the home. Without it, the first host catches up.
    cluster.restart(home);
    for member in (0..MEMBERS).filter(|member| *member != home) {
        let address = cluster.members[member].address();
        cluster.anneal().ok(&["cluster", "drain", address]);
    }
    cluster.project.write("note.txt", "four\n");
    eventually("the stack is back", TEST_TIMEOUT, || {
        (apply(&cluster) == first)
            .then_some(())
            .ok_or(String::new())
    });
    assert_eq!(log(&cluster), "one\ntwo\nthree\nfour\n");

    // The second host follows the home's changes, and removes its copy after the destroy.
    eventually("the copy is updated", TEST_TIMEOUT, || {
        let copy = fs::read_to_string(second.join("log.txt")).unwrap();
        copy.ends_with("four\n").then_some(()).ok_or(copy)
    });
    let first = without_log(first);
    cluster.anneal().ok(&["destroy", "--yes"]);
    wait_until_removed(&first);
    wait_until_removed(&second);
}

#[test]
fn committed_destroy_runs_its_provisioner_on_another_host() {
    let (mut cluster, home) = at_home_on_follower();
    on_members(&cluster, "drain", &[0, 1, 2]);
    cluster.project.write("note.txt", "two\n");
    cluster.submit("destroy");
    cluster.members[home].kill();
    assert!(!cluster.project.path("../farewell").exists());
    on_members(&cluster, "undrain", &[0, 1, 2]);
    cluster.wait_until_idle();
    assert_eq!(cluster.project.read("../farewell"), "two\n");
}

/// Submits a destroy that no host accepts, and puts a file in place of the home's directories.
/// Returns the path of that file.
fn destroy_with_broken_home(cluster: &Cluster, home: usize) -> PathBuf {
    // In this order, no other host ever accepts work while the home does not.
    on_members(cluster, "drain", &[home + 2, home + 1, home]);
    cluster.project.write("note.txt", "two\n");
    cluster.submit("destroy");
    let top = (cluster.project).path(&format!("../host-{home}/configurations"));
    fs::rename(&top, top.with_extension("away")).unwrap();
    fs::write(&top, "").unwrap();
    top
}

fn on_members(cluster: &Cluster, verb: &str, members: &[usize]) {
    for member in members {
        let address = cluster.members[member % MEMBERS].address();
        cluster.anneal().ok(&["cluster", verb, address]);
    }
}

#[test]
fn stack_leaves_a_home_that_cannot_write_its_directory() {
    let (cluster, home) = at_home_on_follower();
    destroy_with_broken_home(&cluster, home);
    on_members(&cluster, "undrain", &[home, home + 1, home + 2]);
    cluster.wait_until_idle();
    assert_eq!(cluster.project.read("../farewell"), "two\n");
}

#[test]
fn stack_that_no_host_can_take_explains_why_and_resumes_after_a_repair() {
    let (cluster, home) = at_home_on_follower();
    let top = destroy_with_broken_home(&cluster, home);
    on_members(&cluster, "undrain", &[home]);
    let stack = cluster.wait_for(["stack", "list"], |stacks| {
        Some(stacks.first()?["name"].as_str()?.to_owned())
    });
    eventually("the cause is shown", TEST_TIMEOUT, || {
        let shown = cluster.anneal().run(&["stack", "explain", &stack]).out;
        let has_cause = shown.contains("cannot update the stack's working directory");
        has_cause.then_some(()).ok_or(shown)
    });
    fs::remove_file(&top).unwrap();
    fs::rename(top.with_extension("away"), &top).unwrap();
    cluster.wait_until_idle();
    assert_eq!(cluster.project.read("../farewell"), "two\n");
}

#[test]
fn plan_names_the_resources_that_store_a_path_of_one_host() {
    let source = r#"resource "terraform_data" "free" { input = "./note.txt" }
        resource "terraform_data" "tied" { input = abspath("note.txt") }"#;
    let cluster = Cluster::start(Project::new(source));
    cluster.project.write("note.txt", "");
    let plan = cluster.anneal().ok(&["plan"]).out;
    assert!(
        plan.contains("terraform_data.tied stores an absolute path"),
        "{plan}"
    );
}

#[test]
fn only_the_accepted_one_of_two_plans_changes_the_directory() {
    let (cluster, _) = at_home_on_follower();
    let notes = ["two", "three"];
    for note in notes {
        cluster.project.write("note.txt", note);
        cluster.anneal().ok(&["plan", &format!("-out=../{note}")]);
    }
    let applies = notes.map(|note| cluster.spawn(&["apply", "--yes", &format!("../{note}")]));
    let succeeded = applies.map(|it| it.wait_with_output().unwrap().status.success());
    assert_ne!(succeeded[0], succeeded[1]);
    let accepted = notes[usize::from(succeeded[1])];
    let note = fs::read_to_string(directory(&cluster).join("note.txt")).unwrap();
    assert_eq!(note, accepted);
    assert_eq!(log(&cluster), format!("one\n{accepted}"));
}

/// Waits until the cleanup has seen the stack's deletion, and asserts that it has kept the files.
fn assert_kept_by_cleanup(directory: &Path) {
    let stack = directory.ancestors().find(|it| it.join("lock").exists());
    let marker = stack.expect("the directory exists").join("stored.json");
    eventually("the cleanup has run", TEST_TIMEOUT, || {
        (!marker.exists()).then_some(()).ok_or(String::new())
    });
    assert!(directory.join("note.txt").exists());
}

#[test]
fn directory_of_an_abandoned_stack_is_kept() {
    let (cluster, _) = at_home_on_follower();
    let abandoned = without_log(directory(&cluster));
    let anneal = cluster.anneal();
    anneal.ok(&["stack", "abandon", ROOT, "--wait"]);
    assert_kept_by_cleanup(&abandoned);
}

#[test]
fn directory_is_kept_if_an_unfinished_destroy_is_abandoned_while_its_host_is_down() {
    let (mut cluster, home) = at_home_on_follower();
    let abandoned = without_log(directory(&cluster));
    let anneal = cluster.anneal();
    on_members(&cluster, "drain", &[0, 1, 2]);
    cluster.submit("destroy");
    cluster.kill(home);
    anneal.ok(&["stack", "abandon", ROOT, "--wait"]);
    on_members(&cluster, "undrain", &[0, 1, 2]);
    cluster.restart(home);
    assert_kept_by_cleanup(&abandoned);
}

#[test]
fn directory_is_kept_if_the_destroyed_stack_has_forgotten_an_object() {
    let (cluster, _) = at_home_on_follower();
    let kept = without_log(directory(&cluster));
    let source = cluster.project.read("main.tf");
    let rest = &source[source.find("resource \"terraform_data\" \"b\"").unwrap()..];
    let removed =
        "removed {\n  from = terraform_data.a\n  lifecycle {\n    destroy = false\n  }\n}";
    cluster
        .project
        .write("main.tf", &format!("{removed}\n{rest}"));
    assert_eq!(apply(&cluster), kept);
    cluster.anneal().ok(&["destroy", "--yes"]);
    assert_kept_by_cleanup(&kept);
}
