//! The commands and settings of OpenTofu that wrappers and scripts use besides `plan` and `apply`.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, binary};

use crate::lifecycle::thing;
use crate::transient::contains;

const APPLY: [&str; 3] = ["tofu", "apply", "-auto-approve"];

fn with_variables(project: &Project, added: &[(&str, &str)]) -> Anneal {
    let mut variables = project.variables();
    variables.extend(
        added
            .iter()
            .map(|&(name, value)| (name.into(), value.into())),
    );
    project.anneal().with_variables(variables)
}

#[test]
fn log_has_the_lines_of_the_plan_and_the_apply() {
    for is_served in [false, true] {
        let project = Project::new(&thing("a", "")).with_provider();
        let project = if is_served { project.served() } else { project };
        let logging = with_variables(&project, &[("TF_LOG", "TRACE"), ("TF_LOG_PATH", "../log")]);
        logging.ok(&["tofu", "plan"]);
        assert!(
            project
                .read("../log")
                .contains("[TRACE] provider.rehearsal: planning")
        );
        logging.ok(&APPLY);
        assert!(
            project
                .read("../log")
                .contains("provider.rehearsal: applying")
        );
        let unwritable = [("TF_LOG", "TRACE"), ("TF_LOG_PATH", "absent/log")];
        let printed = with_variables(&project, &unwritable)
            .ok(&["tofu", "plan"])
            .err;
        assert!(printed.contains("cannot open") && printed.contains("[TRACE]"));
        let quiet = with_variables(&project, &[("TF_LOG", "info")]);
        assert!(
            !quiet
                .ok(&["tofu", "destroy", "-auto-approve"])
                .err
                .contains("applying")
        );
    }
}

#[test]
fn log_has_the_lines_of_a_reviewed_apply() {
    let project = Project::new(&thing("a", "")).with_provider().served();
    let anneal = project.anneal();
    let token = anneal.ok(&["token", "create", "reviewer", "--role", "operator"]);
    let review = anneal.json(&["plan", "--request-review"]).unwrap();
    let id = review["id"].as_str().unwrap();
    let variables = [("ANNEAL_TOKEN", token.out.trim()), ("TF_LOG", "TRACE")];
    let reviewer = with_variables(&project, &variables);
    reviewer.ok(&["review", "approve", id, "--yes"]);
    let printed = reviewer.ok(&["review", "apply", id]).err;
    assert!(
        printed.contains("provider.rehearsal: applying"),
        "{printed}"
    );
}

#[test]
fn declared_encryption_needs_a_key() {
    let block = "terraform {\nencryption {\nstate { method = method.aes_gcm.main }\n}\n}\n";
    let project = Project::new(r#"resource "terraform_data" "a" { input = "plain-password" }"#);
    let enforcing = with_variables(&project, &[("TF_ENCRYPTION", "state { enforced = true }")]);
    assert!(enforcing.run(&APPLY).err.contains("ANNEAL_ENCRYPTION_KEY"));
    project.write("encryption.tf", block);
    assert!(project.fails(&APPLY).contains("ANNEAL_ENCRYPTION_KEY"));
    let unencrypted = Project::new(r#"resource "terraform_data" "a" {}"#);
    unencrypted.apply();
    unencrypted.write("encryption.tf", block);
    let refusal = unencrypted.fails(&["tofu", "taint", "terraform_data.a"]);
    assert!(refusal.contains("ANNEAL_ENCRYPTION_KEY"), "{refusal}");
    with_variables(&project, &[("ANNEAL_ENCRYPTION_KEY", &"k".repeat(32))]).ok(&APPLY);
    assert!(!contains(&project.path(".anneal"), "plain-password"));

    unencrypted.write("encryption.tf", &block.replace("aes_gcm", "unencrypted"));
    unencrypted.ok(&APPLY);
}

#[test]
fn saved_plan_takes_only_the_flags_that_it_was_made_with() {
    let project = Project::new(&(thing("a", "") + &thing("b", ""))).with_provider();
    project.ok(&["tofu", "plan", "-target=rehearsal_thing.a", "-out=saved"]);
    for flag in [
        "-target=rehearsal_thing.b",
        "-destroy",
        "-refresh-only",
        "-replace=rehearsal_thing.a",
    ] {
        project.fails(&["tofu", "apply", flag, "saved"]);
    }
    project.ok(&["tofu", "apply", "-target=rehearsal_thing.a", "saved"]);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
}

#[test]
fn refresh_records_drift_and_changes_no_object() {
    let source = thing("a", "value = 1") + "output \"value\" { value = rehearsal_thing.a.value }";
    let project = Project::new(&source).with_provider();
    project.ok(&["tofu", "refresh"]);
    project.apply();
    project.cloud.set_value("a", 2);
    project.cloud.take_changes();
    project.ok(&["tofu", "refresh"]);
    assert_eq!(project.output("value"), 2);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn configuration_is_described_without_a_stack() {
    let project = Project::new("");
    fs::remove_file(project.path("main.tf")).unwrap();
    project.write(
        "main.tf",
        "module \"m\" { source = \"./m\" }\nresource \"terraform_data\" \"a\" { input = module.m.tags }",
    );
    project.write(
        "m/main.tf",
        "resource \"random_id\" \"b\" {}\noutput \"tags\" { value = random_id.b.hex }",
    );
    project.ok(&["tofu", "get", "-update"]);
    let tree = project.ok(&["tofu", "providers"]).out;
    assert!(
        tree.contains("└── module.m\n    └── provider[registry.opentofu.org/hashicorp/random]"),
        "{tree}"
    );
    project.write(
        "m/main.tf",
        "resource \"terraform_data\" \"b\" {}\noutput \"tags\" { value = terraform_data.b.id }",
    );
    let graph = project.ok(&["tofu", "graph"]).out;
    assert!(
        graph.contains(
            r#"terraform_data.a (expand)" -> "[root] module.m.terraform_data.b (expand)""#
        ),
        "{graph}"
    );
    project.write("empty/README", "");
    assert!(
        project
            .ok(&["tofu", "-chdir=empty", "validate", "-json"])
            .out
            .contains(r#""valid":true"#)
    );
}

#[test]
fn state_list_has_the_data_sources_and_each_line_can_be_shown_and_removed() {
    let read = "data \"terraform_remote_state\" \"other\" {\nbackend = \"local\"\nconfig = { path = \"other.json\" }\n}";
    let project = Project::new(r#"resource "terraform_data" "a" {}"#);
    project.write("data.tf", read);
    project.write(
        "other.json",
        r#"{"version":4,"serial":1,"lineage":"l","outputs":{},"resources":[]}"#,
    );
    project.apply();
    let list = || project.ok(&["tofu", "state", "list"]).out;
    assert_eq!(
        list(),
        "data.terraform_remote_state.other\nterraform_data.a\n"
    );
    project.ok(&["tofu", "apply", "-auto-approve", "-target=terraform_data.a"]);
    for line in list().lines() {
        project.ok(&["tofu", "state", "show", line]);
        project.ok(&["tofu", "state", "rm", line]);
    }
    assert_eq!(list(), "data.terraform_remote_state.other\n");
    project.write("data.tf", "");
    project.apply();
    assert_eq!(list(), "terraform_data.a\n");
}

#[test]
fn test_is_handed_to_the_first_program_that_is_not_anneal() {
    let project = Project::new("");
    let script = |name: &str, text: &str| {
        project.write(name, &format!("#!/bin/sh\n{text}"));
        fs::set_permissions(project.path(name), fs::Permissions::from_mode(0o755)).unwrap();
    };
    script("wrapper/tofu", &format!("exec {:?} tofu \"$@\"", binary()));
    let real = "[ $2 = init ] && { echo $TF_DATA_DIR \"$@\" > init.log; exit; }";
    script("real/tofu", &format!("{real}\necho real \"$@\"; exit 7"));
    symlink(binary(), project.path("tofu")).unwrap();
    let run = |directories: &[&str]| {
        let path = std::env::join_paths(directories.iter().map(|it| project.path(it))).unwrap();
        with_variables(&project, &[("PATH", path.to_str().unwrap())])
            .run(&["tofu", "-chdir=.", "test", "-verbose"])
    };
    let handed = run(&[".", "wrapper", "real"]);
    assert_eq!(
        (handed.code, &*handed.out),
        (7, "real -chdir=. test -verbose\n")
    );
    assert_eq!(
        project.read("init.log"),
        ".terraform/opentofu -chdir=. init -backend=false -input=false\n"
    );
    assert!(handed.err.contains("real/tofu"), "{}", handed.err);
    let refused = run(&[".", "wrapper"]);
    assert!(
        refused.code == 1 && refused.err.contains("install OpenTofu"),
        "{refused:?}"
    );
}

#[test]
fn plugin_directory_of_init_supplies_the_providers() {
    let project = Project::new(&thing("a", "")).with_provider();
    project.write("../offline.tfrc", "provider_installation {}");
    let settings = project.path("../offline.tfrc");
    let offline = with_variables(
        &project,
        &[("TF_CLI_CONFIG_FILE", settings.to_str().unwrap())],
    );
    assert_eq!(offline.run(&["tofu", "init"]).code, 1);
    offline.ok(&["tofu", "init", "-plugin-dir=../mirror"]);
    offline.ok(&APPLY);
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn migration_moves_the_stack_to_the_new_backend() {
    let backend = "terraform {\nbackend \"pg\" { conn_str = \"postgres://db.invalid/old\" }\n}\n";
    let project = Project::new(&(backend.to_owned() + &thing("a", "")))
        .with_provider()
        .served();
    project.ok(&["tofu", "init"]);
    project.ok(&["tofu", "apply", "-auto-approve", "-start-empty"]);
    project.edit("/old", "/new");
    assert!(
        project
            .fails(&["tofu", "init", "-migrate-state", "-input=false"])
            .contains("-force-copy")
    );
    project.ok(&["tofu", "init", "-force-copy"]);
    fs::remove_dir_all(project.path(".terraform")).unwrap();
    project.ok(&["tofu", "init"]);
    project.ok(&["tofu", "plan", "-detailed-exitcode"]);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
}

#[test]
fn migration_adds_and_removes_a_backend_for_all_workspaces_and_evaluates_nothing() {
    let source = r#"
        variable "v" { default = "default" }
        resource "terraform_data" "a" {}
        output "v" { value = var.v }
    "#;
    let project = Project::new(source).served();
    project.ok(&["tofu", "init"]);
    project.ok(&["tofu", "apply", "-auto-approve", "-var=v=default-value"]);
    project.ok(&["tofu", "workspace", "new", "prod"]);
    project.ok(&["tofu", "apply", "-auto-approve", "-var=v=prod-value"]);
    let backend = "terraform {\nbackend \"pg\" { conn_str = \"postgres://db.invalid/a\" }\n}\n";
    for backend in [backend, ""] {
        project.write("backend.tf", backend);
        assert!(project.ok(&["tofu", "init"]).err.contains("-migrate-state"));
        assert!(project.fails(&APPLY).contains("--move-identity"));
        project.ok(&["tofu", "init", "-force-copy"]);
        for workspace in ["default", "prod"] {
            project.ok(&["tofu", "workspace", "select", workspace]);
            let value = project.ok(&["tofu", "output", "-raw", "v"]).out;
            assert_eq!(value, format!("{workspace}-value"));
            project.ok(&[
                "tofu",
                "plan",
                "-detailed-exitcode",
                &format!("-var=v={value}"),
            ]);
        }
    }
}

#[test]
fn reconfigure_starts_a_new_stack_after_a_backend_was_removed() {
    let project = Project::new(r#"resource "terraform_data" "a" {}"#).served();
    let backend = "terraform {\nbackend \"local\" { path = \"other.tfstate\" }\n}\n";
    project.write("backend.tf", backend);
    project.ok(&["tofu", "init"]);
    project.ok(&APPLY);
    project.write("backend.tf", "");
    project.ok(&["tofu", "init", "-reconfigure"]);
    assert!(project.ok(&APPLY).out.contains("1 added"));
}

#[test]
fn other_checkouts_follow_a_migration_and_never_duplicate_the_stack() {
    let project = Project::new(r#"resource "terraform_data" "a" {}"#).served();
    // Without a backend, an apply needs no `init`.
    project.ok(&APPLY);
    let backend = |name: &str| {
        let block = format!("backend \"pg\" {{ conn_str = \"postgres://db.invalid/{name}\" }}");
        project.write("backend.tf", &format!("terraform {{\n{block}\n}}\n"));
    };
    backend("old");
    project.ok(&["tofu", "init", "-force-copy"]);
    let colleague = with_variables(&project, &[("TF_DATA_DIR", ".other")]);
    colleague.ok(&["tofu", "init"]);
    assert!(colleague.ok(&APPLY).out.contains("0 added"));
    backend("new");
    project.ok(&["tofu", "init", "-force-copy"]);
    backend("old");
    let refused = colleague.run(&["tofu", "apply", "-auto-approve"]);
    assert!(refused.err.contains("has since moved"), "{refused:?}");
    backend("new");
    colleague.ok(&["tofu", "init", "-force-copy"]);
    colleague.ok(&["tofu", "plan", "-detailed-exitcode"]);
}

#[test]
fn state_file_without_a_list_of_resources_is_empty() {
    let project = Project::new(r#"resource "terraform_data" "a" {}"#);
    project.write(
        "terraform.tfstate",
        r#"{"version":4,"serial":7,"lineage":"l"}"#,
    );
    project.ok(&APPLY);
}
