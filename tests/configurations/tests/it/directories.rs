//! The working directories of stacks on a cluster.

use std::fs;
use std::path::PathBuf;

use anneal_test_configurations::{Project, ROOT};

const SOURCE: &str = r#"
resource "terraform_data" "a" {
  triggers_replace = file("${path.cwd}/note.txt")
  provisioner "local-exec" {
    command = "cat note.txt >> log.txt"
  }
}

output "cwd" {
  value = path.cwd
}
"#;

/// Runs `anneal apply`, and returns the root module's working directory on the cluster member.
fn apply(project: &Project) -> PathBuf {
    project.apply();
    project.output("cwd").as_str().unwrap().into()
}

fn project() -> Project {
    let project = Project::new(SOURCE).served();
    project.write("note.txt", "one\n");
    project
}

#[test]
fn generated_files_survive_and_dropped_files_disappear() {
    let project = project();
    project.write("old/file.txt", "");
    let directory = apply(&project);
    assert!(directory.starts_with(project.path("../host")));
    assert!(directory.ends_with(ROOT));
    assert!(directory.join("old/file.txt").exists());

    fs::remove_dir_all(project.path("old")).unwrap();
    project.write("note.txt", "two\n");
    assert_eq!(apply(&project), directory);
    let log = fs::read_to_string(directory.join("log.txt")).unwrap();
    assert_eq!(log, "one\ntwo\n");
    assert!(!directory.join("old").exists());
    assert!(!project.path("log.txt").exists());
}

#[test]
fn preview_sees_new_and_generated_files_but_alters_nothing() {
    let project = project();
    let directory = apply(&project);
    project.write("note.txt", "two\n");
    project.write("log.tf", r#"output "log" { value = file("log.txt") }"#);
    assert_eq!(project.actions(&[]), ["terraform_data.a: delete,create"]);
    let plan = project.plan_json(&[]);
    assert_eq!(plan["output_changes"]["log"]["after"], "one\n");
    let note = fs::read_to_string(directory.join("note.txt")).unwrap();
    assert_eq!(note, "one\n");
    assert!(!directory.join("log.tf").exists());
}

#[test]
fn new_stack_does_not_inherit_the_files_of_a_destroyed_stack() {
    let project = project();
    apply(&project);
    project.destroy();
    let log = fs::read_to_string(apply(&project).join("log.txt")).unwrap();
    assert_eq!(log, "one\n");
}
