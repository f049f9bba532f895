//! The working directories of stacks on a cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use anneal_test_configurations::{Project, ROOT};
use serde_json::json;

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
    fs::create_dir(project.path("old/empty")).unwrap();
    let note = fs::File::open(project.path("note.txt")).unwrap();
    let long_ago = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    note.set_permissions(fs::Permissions::from_mode(0o600))
        .unwrap();
    note.set_modified(long_ago).unwrap();
    let directory = apply(&project);
    let metadata = |name: &str| fs::metadata(directory.join(name)).unwrap();
    assert_eq!(metadata("note.txt").permissions().mode() & 0o777, 0o600);
    assert_eq!(metadata("note.txt").modified().unwrap(), long_ago);
    assert!(metadata("old/empty").is_dir());
    assert!(directory.starts_with(project.path("../host")));
    assert!(directory.ends_with(ROOT));
    assert!(directory.join("old/file.txt").exists());

    fs::write(directory.join("file.o"), "built from old/file.txt").unwrap();
    fs::remove_dir_all(project.path("old")).unwrap();
    project.write("note.txt", "two\n");
    let refusal = project.fails(&["apply", "--yes"]);
    assert!(refusal.contains("keeps file.o"), "{refusal}");
    project.ok(&["plan", "--clean-workdir=false", "-out=../saved"]);
    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(apply(&project), directory);
    let log = fs::read_to_string(directory.join("log.txt")).unwrap();
    assert_eq!(log, "one\ntwo\n");
    assert!(!directory.join("old").exists());
    assert!(!project.path("log.txt").exists());

    fs::write(directory.join("note.txt"), "edited").unwrap();
    assert!(
        project
            .ok(&["plan"])
            .out
            .contains("modified 1 of the uploaded files")
    );
    // A clean checkout reverts the edit, and is newer than any generated file.
    note.set_modified(long_ago).unwrap();
    let generated = metadata("log.txt").modified().unwrap();
    project.ok(&["apply", "--yes", "-replace=terraform_data.a"]);
    let log = fs::read_to_string(directory.join("log.txt")).unwrap();
    assert_eq!(log, "one\ntwo\ntwo\n");
    assert!(metadata("note.txt").modified().unwrap() > generated);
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

#[test]
fn cluster_reads_the_repository_and_never_takes_a_missing_upload_for_an_absent_file() {
    let main = r#"
        locals { teams = "${path.module}/../teams" }
        resource "terraform_data" "team" {
          for_each = fileset(local.teams, "*.json")
          input    = file("${abspath(local.teams)}/${each.key}")
        }
        output "teams" { value = { for name, team in terraform_data.team : name => team.input } }
        output "optional" { value = try(file("../optional"), "absent") }
    "#;
    let project = Project::new(main).served();
    for name in ["../teams/a.json", "../teams/b.md", "a.log"] {
        project.write(name, "text");
    }
    assert!(project.fails(&["plan"]).contains("was not uploaded"));

    project.write("../.git/HEAD", "");
    project.write(".terraformignore", "*.log");
    project.ok(&["plan", "-out=../saved"]);
    project.write("../teams/a.json", "edited");
    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.output("teams"), json!({ "a.json": "text" }));
    assert_eq!(project.output("optional"), "absent");

    for (expression, reason) in [
        (r#"fileset(".", "*")"#, "is excluded"),
        (r#"can(file("a.log"))"#, "is excluded"),
        (r#"fileset("../..", "*.json")"#, "was not uploaded"),
        (r#"fileexists("~/anneal-absent")"#, "on the member's host"),
    ] {
        project.write("a.tf", &format!("output \"a\" {{ value = {expression} }}"));
        let error = project.fails(&["plan"]);
        assert!(error.contains(reason), "{expression}: {error}");
    }

    let computed = r#"file("../teams/${terraform_data.team["a.json"].input == "" ? "" : "b.md"}")"#;
    project.write(
        "a.tf",
        &format!("output \"a\" {{ value = try({computed}, 0) }}"),
    );
    assert_eq!(
        project.plan_json(&[])["output_changes"]["a"]["after"],
        "text"
    );
    project.write("../.gitignore", "b.md");
    assert!(project.fails(&["plan"]).contains("was not uploaded"));
}

#[test]
fn archive_with_a_computed_directory_does_not_silently_lack_a_file() {
    let main = r#"
        resource "terraform_data" "name" { input = "src" }
        data "archive_file" "code" {
          provider   = rehearsal
          source_dir = terraform_data.name.output
        }
    "#;
    let project = Project::new(main).with_provider().served();
    project.install_provider("1.0.0", "REHEARSAL_ARCHIVE=1");
    project.write("../.git/HEAD", "");
    project.write(".gitignore", ".deploy");
    project.write("src/main.py", "");
    project.write("src/.deploy", "");
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("src/.deploy was not uploaded"), "{error}");

    project.write(".terraformignore", "!src/.deploy");
    project.apply();
}

#[test]
fn root_module_keeps_its_parents_in_the_repository() {
    let project = project();
    project.write("../.git/HEAD", "");
    project.write("iam/note.txt", "");
    project.write("iam/main.tf", SOURCE);
    project.ok(&["apply", "--yes", "./iam"]);
    let directory = project.ok(&["-chdir=iam", "output", "-raw", "cwd"]).out;
    assert!(directory.ends_with("/apply/app/iam"), "{directory}");

    project.write("note.txt", "outer");
    project.ok(&["-chdir=iam", "apply", "--yes"]);
    let cwd = project.ok(&["-chdir=iam", "output", "-raw", "cwd"]).out;
    assert_eq!(format!("{cwd}/iam"), directory);
    assert_eq!(
        fs::read_to_string(format!("{cwd}/note.txt")).unwrap(),
        "outer"
    );
}

#[test]
fn modules_behind_a_link_or_in_an_absolute_data_directory_read_their_own_files() {
    let project = Project::new("").served();
    let installed = project.path("../installed");
    let main = format!(
        r#"
        module "linked" {{ source = "./link" }}
        module "installed" {{ source = "{}//m" }}
        output "texts" {{ value = [module.linked.text, module.installed.text] }}
        "#,
        installed.display()
    );
    project.write("main.tf", &main);
    project.write("text", "beside the link");
    for package in ["linked", "installed"] {
        let module = r#"output "text" { value = file("${path.module}/../text") }"#;
        project.write(&format!("../{package}/m/main.tf"), module);
        project.write(&format!("../{package}/text"), package);
    }
    project.write("../.git/HEAD", "");
    std::os::unix::fs::symlink("../linked/m", project.path("link")).unwrap();
    let mut variables = project.variables();
    variables.push((
        "TF_DATA_DIR".into(),
        project.path("../data").display().to_string(),
    ));
    let anneal = project.anneal().with_variables(variables);
    anneal.ok(&["apply", "--yes"]);
    assert_eq!(project.output("texts"), json!(["linked", "installed"]));
}
