//! Tests plans and applies of a reader from the source that its last apply has stored.

use std::fs;

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, Launch, MemberProcess};
use serde_json::Value;

use super::access::{text, with_token};
use super::{apply_sibling, apply_template, assert_contains, show};

const READS: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "anneal"
      config  = { stack = "net", namespace = "default" }
    }
    resource "terraform_data" "server" { input = data.terraform_remote_state.net.outputs.cidr }
    output "cidr" { value = terraform_data.server.output }
"#;

const PROGRAM: &str = r#"
    resource "terraform_data" "setup" {
      triggers_replace = terraform_data.server.output
      provisioner "local-exec" { command = "./run.sh ${terraform_data.server.output}" }
    }
"#;

const PLAN: [&str; 5] = ["plan", "--stored", "--stack", "app", "--detailed-exitcode"];
const APPLY: [&str; 5] = ["apply", "--stored", "--stack", "app", "--yes"];

fn apply_net(project: &Project, cidr: &str) {
    let source = format!("output \"cidr\" {{ value = {cidr:?} }}");
    apply_sibling(project, "net", &source, &[]);
}

fn reader(body: &str) -> Project {
    let project = Project::new(&format!("{READS}{body}")).served();
    apply_net(&project, "first");
    project
}

/// Returns a runner in a directory without any configuration.
fn elsewhere(project: &Project) -> Anneal {
    project.write("../empty/.keep", "");
    let address = project.member.as_ref().unwrap().address();
    Anneal::against(address, &project.path("../empty")).with_variables(project.variables())
}

fn can_apply_stored(project: &Project) -> bool {
    elsewhere(project).run(&PLAN).code != 1
}

fn revision(project: &Project) -> Value {
    show(project, "app")["revision"].clone()
}

/// Returns whether any stored file of the member contains `secret`.
fn is_stored(project: &Project, secret: &str) -> bool {
    let mut pending = vec![project.path("../member/files")];
    while let Some(path) = pending.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.map(|entry| entry.unwrap().path()));
        } else if String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(secret) {
            return true;
        }
    }
    false
}

#[test]
fn stored_source_has_the_files_and_the_variables_but_not_the_options() {
    let project = reader(
        r#"
        variable "any" { type = any }
        variable "untyped" {}
        variable "key" { sensitive = true }
        variable "size" { default = 1 }
        module "child" { source = "../child" }
        resource "terraform_data" "all" {
          input = [
            var.any, var.untyped, var.key, var.size, terraform.workspace, module.child.path, path.cwd,
            templatefile("parts/a.tpl", { size = var.size }), fileset(path.module, "parts/*"),
            fileexists("missing"),
          ]
        }"#,
    );
    project.write(
        "../child/main.tf",
        "output \"path\" { value = path.module }",
    );
    project.write("parts/a.tpl", "size ${size}");
    let any = r#"any = { "//" = [1, "2", null, 0.1, 123456789012345678901234], b = "$${a} %%{" }"#;
    project.write("terraform.tfvars", any);
    project.ok(&["tofu", "workspace", "new", "dev"]);
    let apply = ["apply", "--yes", "--stack", "app"];
    let variables = ["-var=untyped=[1]", "-var=key=swordfish"];
    project.ok(&[&apply[..], &variables].concat());
    let replace = ["-replace=terraform_data.all", "-target=terraform_data.all"];
    project.ok(&[&apply[..], &variables, &replace].concat());
    assert!(can_apply_stored(&project));
    let anneal = elsewhere(&project);
    anneal.ok(&PLAN);

    apply_net(&project, "second");
    let shown = anneal.ok(&[&APPLY[..], &["-var=size=2"]].concat()).out;
    assert_contains(&shown, "size 2");
    assert!(!shown.contains("swordfish"), "{shown}");
    assert_eq!(show(&project, "app")["out_of_date"], Value::Null);
    anneal.ok(&PLAN);
    let same = [
        "plan",
        "--stack",
        "app",
        "-detailed-exitcode",
        "-var=size=2",
    ];
    project.ok(&[&same[..], &variables].concat());
}

#[test]
fn ephemeral_and_undeclared_values_are_not_stored() {
    let project = reader(
        r#"
        variable "token" { ephemeral = true }
        variable "name" {}"#,
    );
    project.write("terraform.tfvars", "other = \"undeclared-value\"");
    project.ok(&["apply", "--yes", "-var=token=short-lived", "-var=name=kept"]);
    assert!(is_stored(&project, "kept"));
    let anneal = elsewhere(&project);
    assert_contains(&text(&anneal, &PLAN, 1), "token");
    anneal.ok(&[&PLAN[..], &["-var=token=short-lived"]].concat());

    apply_net(&project, "second");
    let review = ["--request-review", "-var=token=short-lived"];
    anneal.ok(&[&PLAN[..4], &review].concat());
    assert!(!is_stored(&project, "short-lived") && !is_stored(&project, "undeclared-value"));
}

#[test]
fn new_source_alone_is_no_change() {
    let project = reader("variable \"unused\" { default = \"\" }");
    project.apply();
    let before = revision(&project);
    project.write("notes.md", "a new note");
    project.assert_no_changes();
    project.apply();
    assert!(is_stored(&project, "a new note"));
    assert_eq!(revision(&project), before);
}

#[test]
fn source_lasts_until_the_stack_reads_no_other() {
    let project = reader("resource \"terraform_data\" \"other\" {}");
    let anneal = elsewhere(&project);
    assert_contains(&text(&anneal, &PLAN, 1), "app");
    project.apply();
    project.write("main.tf", "resource \"terraform_data\" \"other\" {}");
    project.ok(&["apply", "--yes", "-refresh-only"]);
    project.ok(&["destroy", "--yes", "-target=terraform_data.other"]);
    assert_contains(&text(&anneal, &PLAN, 2), "terraform_data.other");
    assert!(can_apply_stored(&project));

    project.apply();
    assert!(!can_apply_stored(&project));
    assert_contains(&text(&anneal, &PLAN, 1), "no stored source");
}

#[test]
fn targeted_apply_stores_no_source_that_it_has_not_planned() {
    let project = reader("");
    project.apply();
    let targeted = ["apply", "--yes", "-target=terraform_data.server"];
    apply_net(&project, "second");
    let warning = "removes the stack's stored source";
    assert!(!text(&project.anneal(), &targeted, 0).contains(warning));
    assert!(can_apply_stored(&project));

    project.write("more.tf", "resource \"terraform_data\" \"unplanned\" {}");
    assert_contains(&text(&project.anneal(), &targeted, 0), warning);
    assert_contains(&text(&elsewhere(&project), &PLAN, 1), "without -target");
}

#[test]
fn programs_run_from_the_stored_source_unless_it_had_ignored_files() {
    let project = reader(PROGRAM);
    project.write("../.git/HEAD", "");
    project.write("../.gitignore", "/*\n!/app\n!/net\ndist");
    let script = "#!/bin/sh\necho \"$1\" >> log; cat log dist/app\n";
    anneal_test_support::write_executable(project.path("run.sh"), script);
    project.write("dist/app", "built");
    project.apply();
    let anneal = elsewhere(&project);
    assert!(!can_apply_stored(&project));
    assert_contains(&text(&anneal, &PLAN, 1), "files that Git ignores");

    project.write(".terraformignore", "!dist");
    project.apply();
    anneal.ok(&PLAN);
    let before = revision(&project);
    anneal.ok(&APPLY);
    assert_eq!(revision(&project), before);
    apply_net(&project, "second");
    assert_contains(&text(&anneal, &APPLY, 0), "built");
    anneal.ok(&PLAN);
    project.assert_no_changes();
}

#[test]
fn reviews_of_an_outdated_stack_need_a_cluster() {
    let refused = Project::new("").fails(&["apply", "--yes", "--when-out-of-date", "review"]);
    assert_contains(&refused, "needs a cluster");
}

#[test]
fn planner_cannot_add_variables_to_a_stored_source() {
    let project = reader("variable \"size\" { default = 1 }");
    project.apply();
    project.ok(&["namespace", "set", "default", "--preset", "restricted"]);
    let planner = with_token(&project, "--role planner");
    text(&planner, &PLAN, 0);
    let refused = planner.run(&[&PLAN[..], &["-var=size=2"]].concat());
    assert_contains(&refused.err, "requires the operator role");
}

#[test]
fn template_is_planned_from_its_stored_source() {
    let template = "
heat_template_version: 2021-04-16
parameters: { suffix: { type: string } }
resources:
  net: { type: OS::Heat::Stack, external_id: net }
  server:
    type: OS::Heat::Value
    properties:
      value: { list_join: ['-', [{ get_attr: [net, outputs, cidr] }, { get_param: suffix }]] }
outputs:
  got: { value: { get_attr: [server, value] } }
";
    let project = reader("");
    apply_template(&project, "app", template, &["-p", "suffix=a"]);
    assert!(can_apply_stored(&project));
    let anneal = elsewhere(&project);
    anneal.ok(&PLAN);
    apply_net(&project, "second");
    anneal.ok(&APPLY);
    let got = anneal.ok(&["output", "--stack", "app", "got", "--raw"]).out;
    assert_eq!(got.trim(), "second-a");
}

#[test]
fn backup_includes_the_stored_source() {
    let mut project = reader("");
    project.apply();
    project.ok(&["cluster", "backup", "../backup"]);
    project.member = None;
    project.ok(&[
        "cluster",
        "restore",
        "../backup",
        "--data-dir",
        "../restored",
    ]);
    let mut member = MemberProcess::start(Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../restored"))
    });
    member.wait_until_serving();
    project.member = Some(member);
    elsewhere(&project).ok(&PLAN);
}
