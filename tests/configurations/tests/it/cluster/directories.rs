//! Tests how a leader change or a host failure affects a stack's working directory.

use std::fs;
use std::path::PathBuf;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::Cluster;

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

/// Returns a cluster in which the stack's working directory is on a follower's host. The project is
/// applied while member 0 leads, which places the directory on host 0. Member 1 then becomes the
/// leader.
fn pinned_to_follower() -> Cluster {
    let project = Project::new("");
    let farewell = project.path("../farewell").display().to_string();
    project.write("main.tf", &SOURCE.replace("@FAREWELL@", &farewell));
    project.write("note.txt", "one\n");
    project.write("empty.txt", "");
    let cluster = Cluster::start(project);
    cluster.make_leader(0);
    assert!(apply(&cluster).starts_with(cluster.project.path("../host-0")));
    cluster.make_leader(1);
    cluster
}

/// Runs `anneal apply` against member 2, a follower. Returns the working directory in which the
/// cluster ran the root module.
fn apply(cluster: &Cluster) -> PathBuf {
    cluster.through(2).ok(&["apply", "--yes"]);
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

fn wait_until_removed(directory: &std::path::Path) {
    let stack = directory.ancestors().find(|it| it.join("lock").exists());
    let stack = stack.unwrap_or(directory);
    eventually("the directory is removed", TEST_TIMEOUT, || {
        (!stack.exists()).then_some(()).ok_or(String::new())
    });
}

#[test]
fn directory_stays_on_its_host_until_the_stack_is_destroyed() {
    let cluster = pinned_to_follower();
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
fn plan_names_a_host_that_is_down_and_resumes_when_the_host_returns() {
    let mut cluster = pinned_to_follower();
    cluster.project.write("note.txt", "two\n");
    let archive = fs::File::create(cluster.project.path("lambda.zip")).unwrap();
    archive.set_len(ARCHIVE_BYTES).unwrap();
    cluster.anneal().ok(&["plan", "-out=saved"]);
    cluster.kill(0);
    for command in [&["plan"][..], &["apply", "--yes", "saved"]] {
        let failed = cluster.anneal().run(command);
        assert_eq!(failed.code, 1, "{failed:#?}");
        for advice in ["Start the member", "anneal engine forget host-0"] {
            assert!(failed.err.contains(advice), "{failed:#?}");
        }
    }
    cluster.restart(0);
    cluster.anneal().ok(&["apply", "--yes", "saved"]);
    assert_eq!(log(&cluster), "one\ntwo\n");
    let archive = fs::metadata(directory(&cluster).join("lambda.zip")).unwrap();
    assert_eq!(archive.len(), ARCHIVE_BYTES);
}

#[test]
fn directory_of_a_removed_host_starts_empty_after_a_review() {
    let mut cluster = pinned_to_follower();
    cluster.project.write("note.txt", "two\n");
    cluster.anneal().ok(&["plan", "-out=saved"]);
    cluster.kill(0);
    cluster.remove(0);
    let unreviewed = cluster.anneal().run(&["apply", "--yes", "saved"]);
    assert!(unreviewed.err.contains("was lost"), "{unreviewed:#?}");

    // Remove `b` by setting `count = 0`. The stack's working directory was on the lost host, so the
    // stack gets an empty directory on another host. The deletion of `b` must run on that new host.
    let source = cluster.project.read("main.tf");
    let header = "resource \"terraform_data\" \"b\" {";
    let source = source.replace(header, &format!("{header}\n  count = 0"));
    cluster.project.write("main.tf", &source);
    let plan = cluster.anneal().ok(&["plan"]).out;
    for fact in ["host-0, which was removed", "empty directory on host host-"] {
        assert!(plan.contains(fact), "{plan}");
    }
    assert!(!apply(&cluster).starts_with(cluster.project.path("../host-0")));
    assert_eq!(log(&cluster), "two\n");
    assert_eq!(cluster.project.read("../farewell"), "two\n");
    cluster.assert_no_changes();
}

#[test]
fn destroy_that_loses_its_host_finishes_on_another_host() {
    let mut cluster = pinned_to_follower();
    let anneal = cluster.anneal();
    anneal.ok(&["cluster", "drain", cluster.members[0].address()]);
    cluster.submit("destroy");
    cluster.kill(0);
    cluster.remove(0);
    assert!(!cluster.project.path("../farewell").exists());
    anneal.ok(&["destroy", "--yes"]);
    assert_eq!(cluster.project.read("../farewell"), "one\n");
}

#[test]
fn files_of_a_committed_apply_survive_a_crash_of_their_host() {
    let mut cluster = pinned_to_follower();
    let anneal = cluster.anneal();
    anneal.ok(&["cluster", "drain", cluster.members[0].address()]);
    cluster.project.write("note.txt", "two\n");
    cluster.submit("apply");
    cluster.kill(0);
    anneal.ok(&["cluster", "undrain", cluster.members[0].address()]);
    cluster.restart(0);
    cluster.wait_until_idle();
    assert_eq!(log(&cluster), "one\ntwo\n");
}

#[test]
fn only_the_accepted_one_of_two_plans_changes_the_directory() {
    let cluster = pinned_to_follower();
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

/// Waits for host 0 to run its background cleanup of working directories, then asserts that the
/// generated file `log.txt` still exists. The cleanup has run once the marker file `destroyed.json`
/// is gone.
fn assert_kept_by_cleanup(directory: &std::path::Path) {
    let stack = directory.ancestors().find(|it| it.join("lock").exists());
    let marker = stack.expect("the directory exists").join("destroyed.json");
    eventually("the cleanup has run", TEST_TIMEOUT, || {
        (!marker.exists()).then_some(()).ok_or(String::new())
    });
    assert!(directory.join("note.txt").exists());
}

#[test]
fn directory_of_an_abandoned_stack_is_kept() {
    let cluster = pinned_to_follower();
    let abandoned = without_log(directory(&cluster));
    let anneal = cluster.anneal();
    anneal.ok(&["stack", "abandon", ROOT, "--wait"]);

    // Check that the background cleanup spares the abandoned stack's working directory. To know
    // when the cleanup has run, create and delete a second stack, and wait until that stack's
    // directory is removed.
    cluster.make_leader(0);
    anneal.ok(&["apply", "--yes", "--stack", "other"]);
    let other = anneal.ok(&["output", "--stack", "other", "-raw", "cwd"]);
    without_log(other.out.clone().into());
    anneal.ok(&["stack", "delete", "other", "--wait"]);
    wait_until_removed(other.out.as_ref());
    assert!(abandoned.join("note.txt").exists());
}

#[test]
fn directory_is_kept_if_an_unfinished_destroy_is_abandoned_while_its_host_is_down() {
    let mut cluster = pinned_to_follower();
    let abandoned = without_log(directory(&cluster));
    let anneal = cluster.anneal();
    anneal.ok(&["cluster", "drain", cluster.members[0].address()]);
    cluster.submit("destroy");
    cluster.kill(0);
    anneal.ok(&["stack", "abandon", ROOT, "--wait"]);
    anneal.ok(&["cluster", "undrain", cluster.members[0].address()]);
    cluster.restart(0);
    assert_kept_by_cleanup(&abandoned);
}

#[test]
fn directory_is_kept_if_the_destroyed_stack_has_forgotten_an_object() {
    let cluster = pinned_to_follower();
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
