//! An idle stack keeps only its generated files on a member, and gets the others back when needed.

use std::fs;
use std::path::{Path, PathBuf};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

const SOURCE: &str = r#"
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "echo generated > key" }
  provisioner "local-exec" {
    when    = destroy
    command = "cat key lib/note > @LOG@"
  }
}
resource "terraform_data" "mount" { input = "${abspath("conf")}:/etc/app" }
resource "rehearsal_thing" "b" { name = "b" }
output "cwd" { value = path.cwd }
"#;

/// Returns an applied project, and the root module's directory on the member.
fn applied() -> (Project, PathBuf) {
    let project = Project::new("").with_provider().served();
    let log = project.path("../log").display().to_string();
    project.write("main.tf", &SOURCE.replace("@LOG@", &log));
    project.write("large", &"x".repeat(300_000));
    project.write("lib/note", "uploaded\n");
    project.write("conf/app.ini", "");
    project.write("../other/main.tf", "");
    project.apply();
    let directory = project.output("cwd").as_str().unwrap().into();
    (project, directory)
}

/// Plans another stack, for which the idle stack in `directory` makes way.
fn wait_until_trimmed(project: &Project, directory: &Path) {
    project.ok(&["plan", "../other"]);
    eventually("the upload is trimmed", TEST_TIMEOUT, || {
        let is_trimmed = ["large", "lib"]
            .iter()
            .all(|it| !directory.join(it).exists());
        is_trimmed.then_some(()).ok_or(String::new())
    });
}

#[test]
fn destroy_provisioner_gets_the_files_of_a_trimmed_stack_after_a_restart() {
    let (mut project, directory) = applied();
    let member = project.member.as_mut().unwrap();
    member.kill();
    member.restart();
    member.wait_until_serving();
    wait_until_trimmed(&project, &directory);
    assert!(directory.join("key").exists() && directory.join("conf/app.ini").exists());
    let plan = directory.display().to_string().replace("/apply", "/plan");
    assert_eq!(fs::read_dir(plan).unwrap().count(), 0);
    project.destroy();
    assert_eq!(project.read("../log"), "generated\nuploaded\n");
}

#[test]
fn daemon_of_a_provisioner_keeps_the_uploaded_files() {
    let (project, idle) = applied();
    // The daemon ends when the test removes its directories.
    let source = r#"
    resource "terraform_data" "a" {
      provisioner "local-exec" {
        command = <<-EOT
          setsid sh -c 'touch started; while test -e started; do sleep 0.2; done' >/dev/null 2>&1 &
          until test -e started; do sleep 0.1; done
        EOT
      }
    }
    output "cwd" { value = path.cwd }"#;
    project.write("../served/main.tf", source);
    project.write("../served/large", &"x".repeat(300_000));
    project.ok(&["apply", "../served", "--yes"]);
    let served = project
        .ok(&["tofu", "-chdir=../served", "output", "-raw", "cwd"])
        .out;
    let served = Path::new(served.trim());
    project.ok(&["plan", "../other"]);

    // The pass that empties `plan/` has ended once a later pass has trimmed another directory.
    let planned = served.display().to_string().replace("/apply", "/plan");
    eventually("the plan's copy is removed", TEST_TIMEOUT, || {
        let is_removed = !Path::new(&planned).join("large").exists();
        is_removed.then_some(()).ok_or(String::new())
    });
    project.ok(&["stack", "check", ROOT]);
    wait_until_trimmed(&project, &idle);
    assert!(served.join("large").exists());
}

#[test]
fn drift_check_restores_the_files_and_the_next_plan_is_empty() {
    let (project, directory) = applied();
    wait_until_trimmed(&project, &directory);
    project.ok(&["stack", "check", ROOT]);
    assert!(directory.join("lib/note").exists());
    project.assert_no_changes();
}

#[test]
fn abandoned_stack_gets_its_trimmed_files_back() {
    let (project, directory) = applied();
    wait_until_trimmed(&project, &directory);
    project.ok(&["stack", "abandon", ROOT, "--wait"]);
    eventually("the directory is whole", TEST_TIMEOUT, || {
        fs::read(directory.join("lib/note")).map_err(|error| error.to_string())
    });
}

#[test]
fn uncommitted_upload_is_removed_once_its_plan_is_stale() {
    let (project, directory) = applied();
    let apply = directory.ancestors().find(|it| it.ends_with("apply"));
    let storage = apply.unwrap().parent().unwrap();
    let installed = fs::read(storage.join("manifest.json")).unwrap();
    let mut manifest: serde_json::Value = serde_json::from_slice(&installed).unwrap();
    // A caller that is killed just before its commit leaves such a directory.
    let [outdated, current] = [2, 3].map(|revision| {
        let staged = storage.join(format!("staged/for-{revision}"));
        manifest["id"] = format!("for-{revision}").into();
        manifest["revision"] = revision.into();
        fs::create_dir_all(staged.join("files")).unwrap();
        fs::write(staged.join("manifest.json"), manifest.to_string()).unwrap();
        staged
    });

    project.write("added.tf", r#"resource "terraform_data" "added" {}"#);
    project.apply();
    eventually("the outdated upload is removed", TEST_TIMEOUT, || {
        (!outdated.exists()).then_some(()).ok_or(String::new())
    });
    assert!(current.exists());
}
