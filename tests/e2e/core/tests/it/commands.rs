//! Tests the CLI commands and flags for Terraform configurations.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::thread;

use anneal_test_configurations::Project;
use serde_json::{Value, json};

const MAIN: &str = r#"
variable "name" { default = "default" }
resource "terraform_data" "first" { input = var.name }
resource "terraform_data" "second" { input = "${terraform_data.first.output}!" }
output "name" { value = terraform_data.second.output }
"#;

const STATE: &str = r#"{
  "version": 4, "terraform_version": "1.11.5", "serial": 1, "lineage": "a", "outputs": {},
  "resources": [{
    "mode": "managed", "type": "terraform_data", "name": "old",
    "provider": "provider[\"terraform.io/builtin/terraform\"]",
    "instances": [{
      "schema_version": 0,
      "attributes": {"id": "old-id", "input": null, "output": null, "triggers_replace": null}
    }]
  }]
}"#;

const OLD: &str = r#"
resource "terraform_data" "old" {}
output "id" { value = terraform_data.old.id }
"#;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command that must succeed, and returns its standard output.
fn ok(project: &Project, line: &str) -> String {
    project.ok(&words(line)).out
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

#[track_caller]
fn assert_fails(project: &Project, line: &str, message: &str) {
    assert_contains(&project.fails(&words(line)), message);
}

#[test]
fn apply_plan_and_destroy_accept_the_flags_of_terraform() {
    for project in [Project::new(MAIN), Project::new(MAIN).served()] {
        let flags = "-input=false -no-color -lock-timeout=1m -parallelism=2 -var name=a";
        let text = ok(&project, &format!("apply -auto-approve {flags}"));
        assert_contains(&text, "Plan: 2 to add");
        assert_contains(&text, "name = \"a!\"");
        ok(&project, &format!("plan -detailed-exitcode {flags}"));
        let text = ok(&project, "apply -var name=a");
        assert_contains(&text, "No changes");
        assert_contains(&text, "name = \"a!\"");

        let text = ok(&project, &format!("destroy -auto-approve=true {flags}"));
        assert_contains(&text, "2 to destroy");
        assert_fails(&project, "destroy -auto-approve", "does not exist");
    }
}

#[test]
fn nothing_changes_without_confirmation() {
    let project = Project::new(MAIN);
    assert_fails(&project, "apply", "pass --yes");
    assert_eq!(project.actions(&[]).len(), 2);
    project.apply();
    assert_fails(&project, "apply -var name=a", "pass --yes");
    assert_fails(&project, "apply --drift heal", "pass --yes");
    assert_fails(&project, "destroy", "pass --yes");
    project.assert_no_changes();
}

#[test]
fn target_and_replace_limit_and_extend_an_apply() {
    let project = Project::new(MAIN);
    ok(&project, "apply -auto-approve -target=terraform_data.first");
    assert_eq!(project.actions(&[]), ["terraform_data.second: create"]);
    project.apply();
    let text = ok(
        &project,
        "apply -auto-approve -replace=terraform_data.second",
    );
    assert_contains(&text, "1 to add, 0 to change, 1 to destroy");
    ok(
        &project,
        "destroy -auto-approve -target=terraform_data.second",
    );
    assert_eq!(project.actions(&[]), ["terraform_data.second: create"]);
}

#[test]
fn output_masks_sensitive_values_only_in_the_list() {
    let project = Project::new(
        r#"
        output "list" { value = [1, "a"] }
        output "absent" { value = null }
        output "secret" {
          value     = join("-", ["top", "secret"])
          sensitive = true
        }"#,
    );
    assert_fails(&project, "output", "anneal apply");
    assert!(!project.apply().out.contains("top-secret"));
    let listing = "list = [\n  1,\n  \"a\",\n]\nsecret = <sensitive>\n";
    assert_eq!(ok(&project, "output"), listing);
    assert_eq!(ok(&project, "output secret"), "\"top-secret\"\n");
    assert_eq!(ok(&project, "output -raw secret"), "top-secret");
    let all: Value = serde_json::from_str(&ok(&project, "output -json")).unwrap();
    let secret = json!({"sensitive": true, "type": "string", "value": "top-secret"});
    assert_eq!(all["secret"], secret);
    assert_fails(&project, "output -raw list", "-json");
    assert_fails(&project, "output absent", "absent");
}

#[test]
fn local_state_stays_with_its_directory() {
    let project = Project::new("");
    project.write("site/main.tf", MAIN);
    ok(&project, "apply site --yes");
    assert!(project.path("site/.anneal").exists() && !project.path(".anneal").exists());
    fs::rename(project.path("site"), project.path("renamed")).unwrap();
    ok(&project, "plan renamed -detailed-exitcode");
    assert_eq!(ok(&project, "-chdir=renamed output -raw name"), "default!");
}

#[test]
fn saved_plan_applies_once_and_contains_its_files() {
    let project = Project::new(MAIN).served();
    ok(&project, "plan -out=saved -var name=a");
    let mode = project
        .path("saved")
        .metadata()
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    project.write("main.tf", "not valid");
    assert_fails(&project, "apply --yes -var name=b saved", "its variables");
    assert_contains(&ok(&project, "apply --yes saved"), "2 to add");
    assert_eq!(project.output("name"), "a!");
    assert_fails(&project, "apply --yes saved", "stale");
}

#[test]
fn saved_plan_of_local_state_is_stale_after_an_edit() {
    let project = Project::new("");
    project.write("site/main.tf", MAIN);
    ok(&project, "plan site -out=saved");
    project.write("site/main.tf", &MAIN.replace('!', "?"));
    assert_fails(&project, "apply --yes saved", "stale");
    project.write("site/main.tf", MAIN);
    assert_contains(&ok(&project, "apply --yes saved"), "name = \"default!\"");
}

#[test]
fn apply_does_not_duplicate_the_objects_of_a_terraform_state() {
    let project = Project::new(OLD);
    project.write("terraform.tfstate", STATE);
    assert_fails(&project, "apply --yes", "--import-state");
    assert!(!project.path(".anneal").exists());
    assert_contains(&ok(&project, "plan -out=saved"), "does not use the state");
    assert_fails(&project, "apply --yes saved", "--import-state");

    let mut import = project
        .anneal()
        .command(&words("apply --yes --import-state -"));
    let state = File::open(project.path("terraform.tfstate")).unwrap();
    let result = import.stdin(state).output().unwrap();
    assert!(result.status.success(), "{result:?}");
    assert_eq!(project.output("id"), "old-id");
    assert!(!project.apply().out.contains("does not use the state"));

    ok(&project, "destroy --yes");
    assert_contains(&ok(&project, "plan"), "which was destroyed");
    assert_fails(&project, "apply --yes", "which was destroyed");
    assert_fails(&project, "plan --import-state .", "put the directory first");
    ok(&project, "apply --yes --start-empty");
}

#[test]
fn local_state_moves_to_a_cluster_through_an_export() {
    let project = Project::new(OLD);
    project.apply();
    let id = project.output("id");
    ok(
        &project,
        "stack export app --tfstate moved.tfstate --show-secrets",
    );
    let project = project.served();
    assert_fails(&project, "apply --yes", "the local state in .anneal");
    ok(&project, "apply --yes --import-state moved.tfstate");
    assert_eq!(project.output("id"), id);
}

#[test]
fn concurrent_applies_need_no_lock() {
    let project = Project::new(MAIN).served();
    project.apply();
    let codes = thread::scope(|scope| {
        let applies = ["name=a", "name=b"].map(|variable| {
            let anneal = project.anneal();
            scope.spawn(move || anneal.run(&["apply", "--yes", "-var", variable]))
        });
        applies.map(|apply| apply.join().unwrap().code)
    });
    // At least one of the concurrent applies must succeed. The other may exit with 5, which means
    // that its change was committed but then superseded.
    assert!(matches!(codes, [0, 0] | [0, 5] | [5, 0]), "{codes:?}");
    let name = project.output("name");
    assert!(name == "a!" || name == "b!", "{name}");
}

#[test]
fn upload_omits_private_and_ignored_files() {
    let main = r#"
        module "shared" { source = "../shared" }
        resource "terraform_data" "files" {
          provisioner "local-exec" { command = "find * .[!.]* -type f | LC_ALL=C sort > ../files" }
        }
        output "directory" { value = abspath("..") }
        output "shared" { value = module.shared.text }
    "#;
    let project = Project::new(main).served();
    let shared = "output \"text\" { value = file(\"${path.module}/text\") }";
    project.write("../shared/main.tf", shared);
    project.write("../shared/text", "shared");
    project.write(".terraformignore", "*.log\nbuild/\n!build/kept\n");
    let omitted = "a.log build/a .git/HEAD .terraform/providers/a terraform.tfstate.backup \
                   terraform.tfvars values";
    for name in omitted.split_whitespace().chain(["build/kept"]) {
        project.write(name, "");
    }
    symlink("../shared/text", project.path("link")).unwrap();
    symlink(".", project.path("loop")).unwrap();
    ok(&project, "plan -out=saved -var-file=values");
    ok(&project, "apply --yes -var-file=values");
    let directory = project.output("directory");
    let files = fs::read_to_string(format!("{}/files", directory.as_str().unwrap())).unwrap();
    assert_eq!(files, ".terraformignore\nbuild/kept\nlink\nmain.tf\n");
    assert_eq!(project.output("shared"), "shared");
}

#[test]
fn upload_includes_a_state_file_that_a_data_source_reads() {
    let main = r#"
        data "terraform_remote_state" "network" {
          backend = "local"
          config  = { path = "${path.module}/../network/terraform.tfstate" }
        }
        output "zone" { value = data.terraform_remote_state.network.outputs.zone }
    "#;
    let project = Project::new(main).served();
    let outputs = r#""outputs": {"zone": {"value": "a", "type": "string"}}"#;
    let state = STATE.replace("\"outputs\": {}", outputs);
    project.write("../network/terraform.tfstate", &state);
    project.apply();
    assert_eq!(project.output("zone"), "a");
}

#[test]
fn errors_of_a_member_show_the_source() {
    let project = Project::new("output \"a\" { value = [][0] }").served();
    let text = project.fails(&["apply", "--yes"]);
    assert_contains(&text, "main.tf:1:");
    assert_contains(&text, "value = [][0]");
}
