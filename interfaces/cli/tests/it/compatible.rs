//! Tests of the OpenTofu-compatible command line: prompts, exit codes, workspaces and the place of
//! the state.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::program::{CliOutput, command};

const MAIN: &str = r#"
variable "name" { description = "The name." }
resource "terraform_data" "a" { input = "${var.name}-${terraform.workspace}" }
output "name" { value = terraform_data.a.output }
"#;

struct Estate(TempDir);

impl Estate {
    fn new(files: &[(&str, &str)]) -> Self {
        let estate = Self(tempfile::tempdir().unwrap());
        for (name, text) in files {
            estate.write(name, text);
        }
        estate
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn tofu(&self, arguments: &str) -> Command {
        let mut tofu = command();
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"TF_") {
                tofu.env_remove(name);
            }
        }
        tofu.arg0("/usr/local/bin/tofu").args(arguments.split(' '));
        tofu.current_dir(self.0.path()).stdin(Stdio::piped());
        tofu.stdout(Stdio::piped()).stderr(Stdio::piped());
        tofu
    }

    fn run(&self, arguments: &str, input: &str) -> CliOutput {
        let mut child = self.tofu(arguments).spawn().unwrap();
        // The command may exit without reading its input.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        finish(child)
    }

    fn spawn_with_state_directory(&self, arguments: &str) -> Child {
        let (mut tofu, directory) = (self.tofu(arguments), self.0.path().join("state"));
        fs::create_dir_all(&directory).unwrap();
        tofu.env("ANNEAL_STATE_DIR", directory).spawn().unwrap()
    }
}

fn finish(child: Child) -> CliOutput {
    child.wait_with_output().unwrap().into()
}

#[track_caller]
fn expect(output: CliOutput, code: i32, text: &str) {
    let stream = if code == 1 {
        &output.stderr
    } else {
        &output.stdout
    };
    assert!(output.code == code && stream.contains(text), "{output:#?}");
}

#[test]
fn prompts_exit_codes_and_closing_lines_follow_opentofu() {
    let estate = Estate::new(&[("main.tf", MAIN)]);
    let run = |arguments| estate.run(arguments, "");
    assert_eq!(run("output -json").stdout, "{}\n");
    expect(
        run("destroy -var name=a"),
        0,
        "Destroy complete! Resources: 0 destroyed.",
    );
    expect(run("plan -bogus"), 1, "-bogus");
    expect(estate.run("plan -input=false", "a\n"), 1, "name");
    expect(
        estate.run("apply -input=false -var name=a", "yes\n"),
        1,
        "-auto-approve",
    );
    expect(estate.run("apply", "a\nno\n"), 1, "cancelled");
    let closing = "\nApply complete! Resources: 1 added, 0 changed, 0 destroyed.\n\nOutputs:\n\n\
                   name = \"a-default\"\n";
    expect(estate.run("apply", "a\nyes\n"), 0, closing);
    expect(
        run("plan -detailed-exitcode -var name=b -out saved"),
        2,
        "tofu apply saved",
    );
    let heading = "OpenTofu will perform the following actions:\n";
    expect(run("show saved"), 0, heading);
    let piped = estate.run("plan -var-file=/dev/stdin", "name = \"piped\"");
    assert!(piped.stdout.starts_with(heading), "{piped:#?}");
    expect(piped, 0, "piped-default");
    let mut encrypted = estate.tofu("plan -var name=b -out clear");
    encrypted.env("TF_ENCRYPTION", "plan {}");
    expect(finish(encrypted.spawn().unwrap()), 1, "TF_ENCRYPTION asks");
    let encryption = |kind| format!("terraform {{\nencryption {{\n{kind} {{}}\n}}\n}}");
    estate.write("encryption.tf", &encryption("plan"));
    expect(run("plan -var name=b -out clear"), 1, "block asks");
    estate.write("encryption.tf", &encryption("state"));
    let mut plain = estate.tofu("plan -var name=b -out plain");
    plain.env("TF_ENCRYPTION", r#"{"state": {}}"#);
    expect(finish(plain.spawn().unwrap()), 0, "1 to change");
    fs::remove_file(estate.0.path().join("encryption.tf")).unwrap();
    assert!(!estate.0.path().join("clear").exists());
    expect(run("apply -var name=c saved"), 1, "its variables");
    expect(run("apply main.tf"), 1, "not an intact plan");
    expect(run("apply nope.plan"), 1, "nope.plan does not exist");
    estate.write("foreign", "PK\x03\x04");
    expect(run("apply foreign"), 1, "OpenTofu or Terraform saved");
    expect(run("show -json foreign"), 1, "OpenTofu or Terraform saved");
    expect(
        run("apply -input=false -parallelism=2 -var name=b saved"),
        0,
        "0 added, 1 changed",
    );
    assert_eq!(run("output -raw name").stdout, "b-default");
    expect(
        estate.run("destroy", "b\nyes\n"),
        0,
        "Destroy complete! Resources: 1 destroyed.",
    );
}

#[test]
fn a_workspace_exists_as_long_as_its_stack() {
    let estate = Estate::new(&[("main.tf", MAIN), ("terraform.tfvars", "name = \"a\"")]);
    let run = |arguments| estate.run(arguments, "");
    expect(run("workspace select prod"), 1, "select -or-create prod");
    expect(run("workspace new .."), 1, "invalid");
    expect(run("plan -out=saved"), 0, "1 to add");
    expect(run("workspace select -or-create prod"), 0, "Created");
    expect(run("apply saved"), 1, "default, but prod is selected");
    expect(run("apply -auto-approve"), 0, "a-prod");
    fs::remove_dir_all(estate.0.path().join(".terraform")).unwrap();
    assert_eq!(run("workspace list").stdout, "* default\n  prod\n\n");
    expect(run("workspace delete -force prod"), 1, "may manage objects");
    expect(run("workspace select prod"), 0, "Switched");
    expect(run("destroy -auto-approve"), 0, "1 destroyed");
    expect(run("workspace select default"), 0, "Switched");
    expect(run("workspace delete prod"), 0, "Deleted");
    expect(run("workspace delete prod"), 1, "doesn't exist");
}

#[test]
fn terragrunt_units_share_a_state_directory_and_survive_their_cache() {
    let estate = Estate::new(&[]);
    let copy = |unit: &str, hash: &str| {
        let cache = format!("{unit}/vpc/.terragrunt-cache/{hash}/module");
        estate.write(&format!("{unit}/vpc/terragrunt.hcl"), "inputs = {}");
        estate.write(&format!("{cache}/terragrunt.hcl"), "inputs = {}");
        estate.write(&format!("{cache}/main.tf"), MAIN);
        estate.write(
            &format!("{cache}/terraform.tfvars"),
            &format!("name = {unit:?}"),
        );
        format!("-chdir={cache}")
    };
    let apply = |unit| format!("{} apply -auto-approve", copy(unit, "first"));
    expect(estate.run(&apply("dev"), ""), 1, "ANNEAL_STATE_DIR");
    let applies = ["dev", "prod"].map(|unit| estate.spawn_with_state_directory(&apply(unit)));
    for child in applies {
        expect(finish(child), 0, "1 added");
    }
    for unit in ["dev", "prod"] {
        fs::remove_dir_all(estate.0.path().join(unit).join("vpc/.terragrunt-cache")).unwrap();
        let plan = format!("{} plan -detailed-exitcode", copy(unit, "second"));
        expect(
            finish(estate.spawn_with_state_directory(&plan)),
            0,
            "No changes.",
        );
    }
    // Another unit's `download_dir` is this unit's cache.
    let plan = format!("{} plan", copy("dev", "other"));
    estate.write("dev/vpc/.terragrunt-cache/other/module/terragrunt.hcl", "");
    expect(
        finish(estate.spawn_with_state_directory(&plan)),
        1,
        "which unit",
    );
}

#[test]
fn a_remote_backend_needs_a_lasting_state() {
    let backend = "terraform {\n  backend \"pg\" { conn_str = \"postgres://db.invalid/a\" }\n}";
    let estate = Estate::new(&[("main.tf", "")]);
    let requires_init = |reason| {
        for arguments in ["apply -auto-approve -start-empty", "state list"] {
            expect(estate.run(arguments, ""), 1, reason);
        }
    };
    expect(estate.run("init", ""), 0, "initialized");
    estate.write("main.tf", backend);
    requires_init("added after the last `init`");
    fs::remove_dir_all(estate.0.path().join(".terraform")).unwrap();
    expect(estate.run("init -backend=false", ""), 0, "initialized");
    requires_init("has not configured the backend");
    expect(estate.run("init -force-copy", ""), 0, "initialized");
    expect(estate.run("init -backend-config=absent", ""), 1, "absent");
    requires_init("the last `init` failed");
    let native = |arguments| finish(estate.tofu(arguments).arg0("anneal").spawn().unwrap());
    expect(native("apply . --yes"), 1, "the last `init` failed");
    fs::remove_dir_all(estate.0.path().join(".terraform")).unwrap();
    expect(native("init"), 0, "ready");
    expect(estate.run("output", ""), 1, "ANNEAL_STATE_DIR");
    expect(estate.run("init", ""), 0, "initialized");
    // A module that cannot be installed leaves the backend configured.
    estate.write("absent.tf", r#"module "a" { source = "./absent" }"#);
    expect(estate.run("init", ""), 1, "absent");
    fs::remove_file(estate.0.path().join("absent.tf")).unwrap();
    for arguments in [
        "apply -auto-approve -start-empty",
        "plan -out=saved",
        "output -json",
    ] {
        expect(estate.run(arguments, ""), 1, "ANNEAL_STATE_DIR");
    }
    assert!(!estate.0.path().join(".anneal").exists());
    expect(
        estate.run("init -force-copy", ""),
        0,
        "successfully initialized",
    );
    let moved = "init -migrate-state -backend-config=schema_name=other";
    expect(estate.run(moved, ""), 1, "cannot migrate");

    // The directory now selects another backend, whose stack would create every object again.
    let run = |arguments| finish(estate.spawn_with_state_directory(arguments));
    expect(run("init"), 1, "Backend configuration changed");
    requires_init("the last `init` failed");
    let confirmed = "init -reconfigure -backend-config=schema_name=other";
    expect(run(confirmed), 0, "successfully initialized");
    expect(run("plan -start-empty"), 0, "");
    estate.write("main.tf", &backend.replace("/a", "/b"));
    requires_init("Backend configuration changed");
}

#[test]
fn a_state_that_was_not_imported_does_not_count_as_empty() {
    let state = r#"{"version": 4, "serial": 1, "lineage": "l", "terraform_version": "1.11.0",
        "outputs": {"name": {"value": "old", "type": "string"}},
        "resources": [{"mode": "managed", "type": "terraform_data", "name": "a",
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"schema_version": 0, "attributes": {"id": "1"}}]}]}"#;
    let estate = Estate::new(&[("main.tf", MAIN), ("terraform.tfstate", state)]);
    assert_eq!(estate.run("output -raw name", "").stdout, "old");
    expect(
        estate.run("destroy -auto-approve -var name=a", ""),
        1,
        "terraform.tfstate",
    );
    let (outputs, _) = state.split_once(r#""resources""#).unwrap();
    estate.write(
        "terraform.tfstate",
        &format!(r#"{outputs}"resources": []}}"#),
    );
    assert_eq!(estate.run("output -raw name", "").stdout, "old");
    expect(estate.run("state pull", ""), 1, "-import-state");
}

#[test]
fn another_checkout_selects_the_workspace_and_applies_the_plan() {
    let main = r#"resource "terraform_data" "a" {
      provisioner "local-exec" { command = "touch applied" }
    }"#;
    let estate = Estate::new(&[]);
    let origin = "[remote \"origin\"]\nurl = https://git.invalid/team/site.git\n";
    for checkout in ["first", "second"] {
        estate.write(&format!("{checkout}/.git/config"), origin);
        estate.write(&format!("{checkout}/main.tf"), main);
    }
    let run = |arguments| finish(estate.spawn_with_state_directory(arguments));
    expect(run("-chdir=first workspace new test"), 0, "Created");
    expect(run("-chdir=first plan -out=../saved"), 0, "1 to add");
    expect(run("-chdir=second workspace select test"), 0, "Switched");
    estate.write("second/main.tf", &main.replace("applied", "edited"));
    expect(run("-chdir=second apply ../saved"), 1, "have changed");
    estate.write("second/main.tf", main);
    expect(run("-chdir=second apply ../saved"), 0, "1 added");
    assert!(estate.0.path().join("second/applied").exists());
}

#[test]
fn an_import_neither_finds_nothing_nor_ignores_terraforms_objects() {
    let state = r#"{"version": 4, "serial": 1, "lineage": "l", "terraform_version": "1.11.0",
        "resources": [{"mode": "managed", "type": "terraform_data", "name": "theirs",
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{"schema_version": 0, "attributes": {"id": "1"}}]}]}"#;
    let main = r#"resource "terraform_data" "ours" {}"#;
    let estate = Estate::new(&[
        ("main.tf", main),
        ("beside/main.tf", main),
        ("outputs/main.tf", r#"output "a" { value = 1 }"#),
    ]);
    let run = |arguments: &str| estate.run(arguments, "");
    let import = "apply -auto-approve -import-state";
    expect(run(&format!("-chdir=outputs {import}")), 0, "0 added");
    for arguments in [import, "plan -import-state -out=saved"] {
        expect(run(arguments), 1, "has no objects to import, and the plan");
    }
    expect(run(&format!("{import} -accept-changes")), 0, "1 added");
    expect(run(import), 0, "0 added");
    estate.write("terraform.tfstate", state);
    for arguments in [import, "plan"] {
        expect(
            run(arguments),
            1,
            "only the stack records terraform_data.ours;",
        );
    }

    // A stack that was told to start empty may ignore the state, but cannot pretend to import it.
    let start = "-chdir=beside apply -auto-approve -start-empty";
    expect(run(start), 0, "1 added");
    estate.write("beside/terraform.tfstate", state);
    let lacks = "lacks: terraform_data.theirs";
    expect(run(&format!("-chdir=beside {import}")), 1, lacks);
    let plan = run("-chdir=beside plan");
    assert!(plan.code == 0 && plan.stderr.contains(lacks), "{plan:#?}");
}

#[test]
fn fmt_has_its_own_exit_codes() {
    let estate = Estate::new(&[("main.tf", "a=1\n")]);
    expect(estate.run("fmt -check", ""), 3, "main.tf\n");
    expect(estate.run("fmt", ""), 0, "main.tf\n");
    expect(estate.run("fmt -check", ""), 0, "");
    expect(estate.run("fmt -", "a=["), 2, "");
}

#[test]
fn a_saved_plan_needs_the_backend_that_it_was_made_for() {
    let main = format!("{MAIN}terraform {{\n  backend \"local\" {{ path = var.name }}\n}}");
    let estate = Estate::new(&[("main.tf", &main), ("other/main.tf", &main)]);
    let run = |arguments| finish(estate.spawn_with_state_directory(arguments));
    expect(run("init"), 0, "initialized");
    expect(run("plan -var name=prod -out=saved"), 0, "1 to add");
    expect(run("-chdir=other apply ../saved"), 1, "another stack");
    expect(run("init -backend-config=path=dev"), 0, "initialized");
    expect(run("apply saved"), 1, "another stack");
    expect(run("init -reconfigure"), 0, "initialized");
    expect(run("apply saved"), 0, "1 added");
    // The check of the backend reads the variables before the plan does.
    expect(run("init -reconfigure -var name=prod"), 0, "initialized");
    let mut child = estate.spawn_with_state_directory("plan -var-file=/dev/stdin");
    (child.stdin.take().unwrap().write_all(b"name = \"prod\"")).unwrap();
    expect(finish(child), 0, "No changes.");
}

#[test]
fn a_state_that_terraform_wrote_or_a_stack_elsewhere_stops_a_command() {
    let estate = Estate::new(&[("main.tf", r#"resource "terraform_data" "a" {}"#)]);
    let write = |serial: u32| {
        let state = r#"{"version": 4, "serial": @, "lineage": "l", "terraform_version": "1.11.0",
            "resources": [{"mode": "managed", "type": "terraform_data", "name": "a",
                "provider": "provider[\"terraform.io/builtin/terraform\"]",
                "instances": [{"schema_version": 0, "attributes": {"id": "1"}}]}]}"#;
        estate.write(
            "terraform.tfstate",
            &state.replace('@', &serial.to_string()),
        );
    };
    let run = |arguments| finish(estate.spawn_with_state_directory(arguments));
    let warns = |output: CliOutput, text| {
        assert!(
            output.code == 0 && output.stderr.contains(text),
            "{output:#?}"
        );
    };
    let mut mistyped = estate.tofu("destroy -auto-approve");
    mistyped.env("ANNEAL_STATE_DIR", estate.0.path().join("typo"));
    expect(finish(mistyped.spawn().unwrap()), 1, "existing directory");

    warns(run("plan -out=saved"), "this plan creates stack");
    write(1);
    expect(run("apply saved"), 1, "has changed since the plan");
    expect(run("plan -import-state -out=saved"), 0, "");
    write(2);
    expect(run("apply saved"), 1, "has changed since the plan");
    write(1);
    estate.write(".terraform.tfstate.lock.info", "{}");
    expect(run("apply saved"), 1, "locked");
    fs::remove_file(estate.0.path().join(".terraform.tfstate.lock.info")).unwrap();
    warns(run("apply saved"), "now frozen");

    for arguments in [
        "output",
        "plan",
        "plan -import-state",
        "destroy -auto-approve",
    ] {
        expect(estate.run(arguments, ""), 1, "last applied");
    }
    expect(run("apply -auto-approve"), 0, "0 added");
    expect(run("plan -destroy -out=saved"), 0, "1 to destroy");
    write(2);
    fs::remove_dir_all(estate.0.path().join(".terraform")).unwrap();
    for arguments in ["plan", "apply saved", "state rm terraform_data.a"] {
        expect(run(arguments), 1, "serial 1, now 2");
    }
    write(1);
    expect(run("plan -import-state -stack=other"), 1, "already manages");
    warns(run("destroy -auto-approve"), "still lists objects");
    for arguments in ["plan", "apply -auto-approve -import-state"] {
        expect(run(arguments), 1, "which was destroyed");
    }
    expect(run("plan -start-empty"), 0, "1 to add");

    fs::remove_file(estate.0.path().join("terraform.tfstate")).unwrap();
    expect(estate.run("apply -auto-approve", ""), 0, "1 added");
    fs::remove_dir_all(estate.0.path().join(".terraform")).unwrap();
    for arguments in ["apply -auto-approve", "destroy -auto-approve"] {
        expect(run(arguments), 1, "unset ANNEAL_ENDPOINTS");
    }
}
