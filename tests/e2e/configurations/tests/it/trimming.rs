//! An idle stack keeps only some files of its repository on a member, and gets the others back when
//! it needs them.

use std::fs;
use std::path::{Path, PathBuf};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

const LIBRARY: &str = r#"
module "lib" { source = "../lib" }
output "cwd" { value = path.cwd }
"#;
const SOURCE: &str = r#"
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "echo generated > ../lib/key; ls ${abspath("../lib/linked")}" }
  provisioner "local-exec" {
    when    = destroy
    command = "cd ../lib; cat key texts/note > @LOG@"
  }
}
resource "terraform_data" "mount" { input = "${abspath("../lib/conf")}:/etc/app" }
resource "rehearsal_thing" "b" { name = "b" }
"#;

/// Returns an applied project, and the directory of its module `lib` on the member.
fn applied() -> (Project, PathBuf) {
    let project = Project::new("").with_provider().served();
    let log = project.path("../log").display().to_string();
    project.write("main.tf", &(SOURCE.replace("@LOG@", &log) + LIBRARY));
    project.write("../lib/large", &"x".repeat(1_100_000));
    project.write("../lib/texts/note", "uploaded\n");
    for empty in [
        "lib/main.tf",
        "lib/conf/app.ini",
        "lib/linked",
        "other/main.tf",
    ] {
        project.write(&format!("../{empty}"), "");
    }
    project.apply();
    let root = PathBuf::from(project.output("cwd").as_str().unwrap());
    (project, root.with_file_name("lib"))
}

fn wait_until_removed(path: &Path) {
    eventually("the file is removed", TEST_TIMEOUT, || {
        (!path.exists()).then_some(()).ok_or(format!("{path:?}"))
    });
}

/// Plans another stack, for which the idle stack with the module in `lib` makes way.
fn wait_until_trimmed(project: &Project, lib: &Path) {
    project.ok(&["plan", "../other"]);
    wait_until_removed(&lib.join("large"));
    wait_until_removed(&lib.join("texts"));
}

#[test]
fn destroy_provisioner_gets_the_files_of_a_trimmed_stack_after_a_restart() {
    let (mut project, lib) = applied();
    let member = project.member.as_mut().unwrap();
    member.kill();
    member.restart();
    member.wait_until_serving();
    wait_until_trimmed(&project, &lib);
    for kept in ["key", "conf/app.ini", "linked", "../app/main.tf"] {
        assert!(lib.join(kept).exists(), "{kept}");
    }
    let plan = lib.display().to_string().replace("/apply/", "/plan/");
    assert!(!Path::new(&plan).exists());

    project.destroy();
    assert_eq!(project.read("../log"), "generated\nuploaded\n");
    wait_until_removed(&lib.join("large"));
    assert!(
        lib.join("key").exists(),
        "a destroy provisioner's backup would stay"
    );
}

#[test]
fn links_that_a_provisioner_has_handed_out_keep_their_targets() {
    let project = Project::new("").served();
    let module = r#"
    resource "terraform_data" "a" {
      provisioner "local-exec" { command = "ln -s $PWD/${path.module}/unit @OUT@/module" }
      provisioner "local-exec" {
        working_dir = "../lib/conf"
        command     = "ln -s $PWD/site @OUT@/directory"
      }
    }"#;
    let out = project.path("../links");
    fs::create_dir(&out).unwrap();
    let module = module.replace("@OUT@", out.to_str().unwrap());
    project.write("main.tf", LIBRARY);
    project.write("../lib/main.tf", &module);
    project.write("../lib/unit", "module");
    project.write("../lib/conf/site", "directory");
    project.write("../lib/large", &"x".repeat(1_100_000));
    project.write("../other/main.tf", "");
    project.apply();

    project.ok(&["plan", "../other"]);
    let root = PathBuf::from(project.output("cwd").as_str().unwrap());
    wait_until_removed(&root.with_file_name("lib/large"));
    for name in ["module", "directory"] {
        assert_eq!(fs::read_to_string(out.join(name)).unwrap(), name);
    }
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
    }"#;
    project.write("../served/main.tf", &(source.to_owned() + LIBRARY));
    project.ok(&["apply", "../served", "--yes"]);
    let served = project.ok(&["tofu", "-chdir=../served", "output", "-raw", "cwd"]);
    let large = Path::new(served.out.trim()).with_file_name("lib/large");
    project.ok(&["plan", "../other"]);

    // The pass that empties `plan/` has ended once a later pass has trimmed another directory.
    let planned = large.display().to_string().replace("/apply/", "/plan/");
    wait_until_removed(Path::new(&planned));
    project.ok(&["stack", "check", ROOT]);
    wait_until_trimmed(&project, &idle);
    assert!(large.exists());
}

#[test]
fn drift_check_restores_the_files_and_the_next_plan_is_empty() {
    let (project, lib) = applied();
    wait_until_trimmed(&project, &lib);
    project.ok(&["stack", "check", ROOT]);
    assert!(lib.join("texts/note").exists());
    project.assert_no_changes();
}

#[test]
fn abandoned_stack_gets_its_trimmed_files_back() {
    let (project, lib) = applied();
    wait_until_trimmed(&project, &lib);
    project.ok(&["stack", "abandon", ROOT, "--wait"]);
    eventually("the directory is whole", TEST_TIMEOUT, || {
        fs::read(lib.join("texts/note")).map_err(|error| error.to_string())
    });
}
