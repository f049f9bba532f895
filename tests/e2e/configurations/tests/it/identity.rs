//! Tests how a configuration finds its stack.

use std::thread;

use anneal_test_configurations::Project;

const MAIN: &str = r#"
    variable "env" { default = "none" }
    resource "terraform_data" "database" {
      input            = var.env
      triggers_replace = var.env
    }
    output "env" { value = terraform_data.database.output }
"#;

const PARTIAL: &str = "terraform {\n backend \"s3\" { bucket = \"states\" }\n}";

fn ok(project: &Project, line: &str) -> String {
    let output = project.ok(&Vec::from_iter(line.split(' ')));
    output.out + &output.err
}

#[track_caller]
fn assert_fails(project: &Project, line: &str, expected: &str) {
    let error = project.fails(&Vec::from_iter(line.split(' ')));
    assert!(error.contains(expected), "{line}: {error}");
}

fn add_clone(project: &Project, name: &str, remote: &str) {
    let settings = format!("[remote \"origin\"]\n\turl = {remote}\n");
    project.write(&format!("{name}/.git/config"), &settings);
    project.write(&format!("{name}/main.tf"), MAIN);
}

fn check_two_environments(project: &Project) {
    project.write("backend.tf", PARTIAL);
    project.write("prod.hcl", "key = \"prod\"\nsecret_key = \"hunter2\"\n");
    ok(project, "init -backend-config=prod.hcl");
    ok(
        project,
        "apply --yes --start-empty --publish-state=false -var env=prod --tag blue",
    );

    ok(project, "init -reconfigure -backend-config=key=staging");
    for (command, hint) in [
        ("apply", "--start-empty"),
        ("destroy", "app-staging does not exist"),
        ("apply --stack app-prod", "--stack app-prod --move-identity"),
    ] {
        assert_fails(project, &format!("{command} --yes -var env=staging"), hint);
    }
    ok(
        project,
        "plan -out=saved --start-empty --publish-state=false -var env=staging",
    );

    // A saved plan keeps its stack, and a rotated credential selects the same stack.
    ok(
        project,
        "init -backend-config=key=prod -backend-config=secret_key=new",
    );
    ok(project, "apply --yes saved");
    assert_eq!(project.output("env"), "prod");
    assert_eq!(
        ok(project, "output -raw env --stack app-staging"),
        "staging"
    );
    ok(project, "apply --yes -var env=prod --tag green");
    ok(project, "init");
    ok(project, "plan -detailed-exitcode -var env=prod");

    ok(project, "init -backend-config=key=moved");
    ok(
        project,
        "apply --yes -var env=prod --stack app-prod --move-identity",
    );
    assert_eq!(project.output("env"), "prod");
    let shown = ok(project, "stack show app-prod");
    assert!(
        shown.contains("green") && shown.contains("s3:states/moved"),
        "{shown}"
    );
}

#[test]
fn two_environments_share_a_directory_with_local_state() {
    check_two_environments(&Project::new(MAIN));
}

#[test]
fn two_environments_share_a_directory_on_a_cluster() {
    let project = Project::new(MAIN).served();
    check_two_environments(&project);
    let reader = r#"
        data "terraform_remote_state" "app" {
          backend = "s3"
          config  = { bucket = "states", key = "staging" }
        }
        output "env" { value = data.terraform_remote_state.app.outputs.env }
    "#;
    project.write("reader/main.tf", reader);
    assert!(ok(&project, "plan ./reader").contains("env = \"staging\""));
}

#[test]
fn clones_share_a_stack_and_other_repositories_do_not() {
    let project = Project::new("").served();
    add_clone(&project, "one", "git@example.test:payments/infra.git");
    add_clone(&project, "two", "https://example.test/payments/infra");
    add_clone(&project, "other", "git@example.test:search/infra.git");
    ok(&project, "plan ./other -out=saved");

    thread::scope(|scope| {
        for clone in ["./one", "./two"] {
            let anneal = project.anneal();
            scope.spawn(move || anneal.ok(&["apply", clone, "--yes", "-var", "env=payments"]));
        }
    });
    let listing = ok(&project, "stack list");
    assert_eq!(listing.lines().filter(|it| it.contains("infra")).count(), 1);

    // By now, the name in the saved plan belongs to another repository.
    ok(&project, "apply --yes saved");
    assert_eq!(ok(&project, "-chdir=other output -raw env"), "none");
    ok(&project, "apply ./other --yes -var env=search");
    assert_eq!(ok(&project, "-chdir=two output -raw env"), "payments");
    assert_eq!(ok(&project, "-chdir=other output -raw env"), "search");

    // With an edited remote, a checkout neither takes over another stack nor starts a second one.
    add_clone(&project, "other", "git@example.test:payments/infra.git");
    assert_fails(&project, "apply ./other --yes", "now selects stack infra;");
    add_clone(&project, "one", "git@example.test:payments/renamed.git");
    let way_out = "--stack infra --move-identity";
    assert_fails(&project, "tofu -chdir=one apply -auto-approve", way_out);
    ok(
        &project,
        &format!("apply ./one --yes -var env=payments {way_out}"),
    );
    assert_eq!(ok(&project, "-chdir=one output -raw env"), "payments");
}

#[test]
fn directory_keeps_its_stack_when_its_repository_gets_a_remote() {
    let project = Project::new("").served();
    project.write("one/main.tf", MAIN);
    ok(&project, "apply ./one --yes");
    for clone in ["one", "two"] {
        add_clone(&project, clone, "git@example.test:team/infra.git");
        ok(&project, &format!("plan ./{clone} -detailed-exitcode"));
        ok(&project, &format!("apply ./{clone} --yes"));
    }
}

#[test]
fn arguments_in_the_environment_precede_the_command_line() {
    let project = Project::new(MAIN).served();
    project.write("../web.yaml", "heat_template_version: 2021-04-16");
    let mut variables = project.variables();
    for (name, value) in [
        (
            "TF_CLI_ARGS_apply",
            "-auto-approve -var env=first -input=false",
        ),
        ("TF_CLI_ARGS", "-var 'env=a b' -input=false"),
        ("AWS_PROFILE", "staging"),
    ] {
        variables.push((name.into(), value.into()));
    }
    let anneal = project.anneal().with_variables(variables);
    assert_eq!(anneal.run(&["apply", "-auto-approve=false"]).code, 1);
    let applied = anneal.ok(&["-chdir=.", "apply", "-auto-approve"]);
    assert!(!applied.err.contains("AWS_PROFILE"), "{applied:?}");
    project.write(
        "more.tf",
        "resource \"aws_vpc\" \"a\" {}\nresource \"local_file\" \"a\" {}",
    );
    let refused = anneal.run(&["tofu", "apply"]).err;
    assert!(refused.contains("uses your AWS_PROFILE"), "{refused}");
    assert!(refused.contains("--pass-env 'AWS_*'"), "{refused}");
    std::fs::remove_file(project.path("more.tf")).unwrap();
    assert_eq!(project.output("env"), "a b");
    anneal.ok(&["apply", "-var", "env=last"]);
    assert_eq!(project.output("env"), "last");
    anneal.ok(&["plan", "../web.yaml"]);

    for (name, value, is_refused) in [
        ("TF_CLI_ARGS_destroy", "-target=a.b", true),
        ("TF_WORKSPACE", "staging", true),
        ("TF_WORKSPACE", "default", false),
    ] {
        let variables = [project.variables(), vec![(name.into(), value.into())]].concat();
        let anneal = project.anneal().with_variables(variables);
        if is_refused {
            let deleted = anneal.run(&["stack", "delete", "app"]);
            let explains = deleted.err.contains("deletes all of app");
            assert!(explains && deleted.code != 0, "{deleted:?}");
        }
        let destroyed = anneal.run(&["destroy", "app", "--yes"]);
        let explains = destroyed.err.contains("deletes all of app");
        assert!(
            explains == is_refused && (destroyed.code != 0) == is_refused,
            "{destroyed:?}"
        );
    }
}

#[test]
fn deletion_by_name_honours_an_unapplied_prevent_destroy() {
    let project = Project::new(r#"module "m" { source = "./m" }"#);
    project.write("m/main.tf", MAIN);
    project.apply();
    let protected = MAIN.replace("input ", "lifecycle { prevent_destroy = true }\ninput ");
    project.write("m/main.tf", &protected);
    assert_fails(&project, "destroy app --yes", "`prevent_destroy`");
    project.edit(
        r#"module "m""#,
        "moved {\n from = module.m\n to = module.n\n}\nmodule \"n\"",
    );
    assert_fails(&project, "stack delete app", "`prevent_destroy`");
    project.write("m/main.tf", "broken {");
    assert_fails(&project, "stack delete app", "cannot check the .tf files");
    std::fs::remove_file(project.path("main.tf")).unwrap();
    ok(&project, "destroy app --yes");
}

#[test]
fn failed_stack_lists_the_outputs_that_have_a_value() {
    let project = Project::new(
        r#"
        resource "terraform_data" "a" {
          provisioner "local-exec" { command = "false" }
        }
        resource "terraform_data" "b" { input = terraform_data.a.id }
        output "known" { value = 1 }
        output "missing" { value = terraform_data.b.id }
        output "missing_tainted" { value = terraform_data.a.id }
        "#,
    );
    project.anneal().run(&["apply", "--yes"]);
    assert!(
        !project
            .ok(&["tofu", "state", "pull"])
            .out
            .contains("missing")
    );
    project.fails(&["apply", "--yes"]);
    let listing = project.ok(&["output", "-json"]).out;
    assert!(listing.contains("known") && !listing.contains("missing"));
}

#[test]
fn output_keeps_its_value_until_an_apply_computes_a_new_one() {
    let project = Project::new(
        r#"
        variable "v" {}
        resource "terraform_data" "a" {
          input = var.v
          lifecycle {
            postcondition {
              condition     = self.output != "0"
              error_message = "unhealthy"
            }
          }
        }
        output "o" { value = jsondecode(terraform_data.a.output) }
        "#,
    );
    assert_fails(&project, "apply --yes -var v=x", "output o has no value");
    project.ok(&["apply", "--yes", "-var=v=4711"]);
    for _ in 0..2 {
        project.fails(&["apply", "--yes", "-var=v=0", "-replace=terraform_data.a"]);
        assert_eq!(project.output("o"), 4711);
    }
    assert!(
        project
            .ok(&["tofu", "state", "pull"])
            .out
            .contains(": 4711")
    );
    project.edit(
        "{ value = jsondecode(terraform_data.a.output) }",
        "{\nvalue = terraform_data.a.output\nsensitive = true\n}",
    );
    project.fails(&["apply", "--yes", "-var=v=0", "-replace=terraform_data.a"]);
    assert!(!project.ok(&["output"]).out.contains("4711"));
}

#[test]
fn failed_destroy_lists_the_outputs_that_have_a_value() {
    let project = Project::new(
        r#"
        resource "rehearsal_thing" "a" {
          name  = "a"
          fault = "fail_before@delete"
        }
        resource "terraform_data" "b" { input = rehearsal_thing.a.id }
        output "known" { value = rehearsal_thing.a.id }
        output "missing" { value = terraform_data.b.id }
        "#,
    )
    .with_provider();
    project.apply();
    project.anneal().run(&["destroy", "--yes"]);
    let listing = project.ok(&["output", "-json"]).out;
    assert!(listing.contains("known") && !listing.contains("missing"));
}

#[test]
fn abandoned_stack_is_not_created_again_in_any_namespace() {
    let project = Project::new(r#"resource "terraform_data" "a" {}"#).served();
    project.apply();
    project.ok(&["apply", "--yes", "--namespace", "staging"]);
    project.ok(&["stack", "abandon", "app", "--wait"]);
    assert_fails(
        &project,
        "apply --yes --namespace default",
        "then abandoned",
    );
    project.ok(&["apply", "--yes", "--start-empty"]);
}
