//! Tests for the namespace policy rules that are enforced when actions are assigned to engines.

use anneal_test_configurations::Project;
use anneal_test_support::{Launch, MemberProcess};

use super::{query, run, submit, template, wait_for_output};

/// Writes `commands.yaml`, which declares four commands that run in the project's directory.
fn write_commands(project: &Project, properties: &str) {
    let directory = project.path("");
    let resource = |name| {
        let properties = properties.replace("@NAME@", name);
        format!(
            "  {name}: {{type: 'Anneal::Command', properties: {{scope: cluster, \
             working_directory: {directory:?}, {properties}}}}}\n"
        )
    };
    let resources = ["a", "b", "c", "d"].map(resource).concat();
    let source = template(&format!("resources:\n{resources}"));
    project.write("commands.yaml", &source);
}

#[test]
fn actions_reads_and_plans_run_only_in_the_pool() {
    let source = r#"resource "terraform_data" "a" {
        provisioner "local-exec" { command = "true" }
    }"#;
    let project = Project::new(source).served();
    let properties = "create: 'echo $WHERE >> log; touch @NAME@', \
                      read: 'echo $WHERE >> log; test -e @NAME@'";
    write_commands(&project, properties);
    run(&project, "namespace set default --pool blue");
    submit(&project, "web -f commands.yaml");
    wait_for_output(&project, "stack show web", "pool=blue");
    wait_for_output(&project, "resource explain web a", "pool=blue");
    assert!(!run(&project, "stack show web").contains("converged"));

    let mut launch = Launch::new(project.path("../second")).with_flags(&["--label=pool=blue"]);
    launch.join = vec![project.member.as_ref().unwrap().address().to_owned()];
    let host_dir = project.path("../second-host").display().to_string();
    launch.variables = project.variables();
    launch.variables.push(("ANNEAL_HOST_DIR".into(), host_dir));
    launch.variables.push(("WHERE".into(), "blue".into()));
    launch.flags.push("--host-id=second".into());
    let _second = MemberProcess::start(launch);
    wait_for_output(&project, "stack show web", "converged");
    run(&project, "stack check web");
    run(&project, "plan web -f commands.yaml");
    let log = project.read("log");
    assert!(log.lines().count() >= 12, "{log}");
    assert!(log.lines().all(|line| line == "blue"), "{log}");
    // Check that a Terraform configuration also works when the namespace is restricted to a pool of
    // engines. This configuration has a provisioner, so its actions must run on the host that
    // computed the plan.
    project.apply();
}

#[test]
fn stacks_of_a_namespace_share_its_limit_on_concurrent_actions() {
    let project = Project::new("").served();
    let create = "create: 'echo 1 >> log; until test -e go; do sleep 0.05; done; echo -1 >> log', \
                  timeout_seconds: 90";
    write_commands(&project, create);
    run(&project, "namespace set default --max-concurrent-actions 2");
    submit(&project, "first -f commands.yaml");
    wait_for_output(&project, "namespace show", "2 of 2");
    submit(&project, "second -f commands.yaml");
    wait_for_output(&project, "stack show second", "max-concurrent-actions");

    write_commands(&project, "create: 'true'");
    run(&project, "up other -f commands.yaml --namespace shop");
    assert_eq!(query(&project, "namespace show")["running_actions"], 2);
    project.write("go", "");
    wait_for_output(&project, "stack show first", "converged");
    wait_for_output(&project, "stack show second", "converged");
    let mut running = 0;
    for step in project.read("log").lines() {
        running += step.parse::<i32>().unwrap();
        assert!(running <= 2);
    }
}
