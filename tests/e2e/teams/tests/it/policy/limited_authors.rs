//! Tests that a role which is limited to namespaces runs as `restricted` until its namespace has a
//! policy, and that other callers do not.

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, Launch, MemberProcess};

use super::{assert_contains, query, run, template, wait_for_output, with_token, words};

const TEAM: &str = "--role operator --namespace default";
const COMMAND: &str = "{type: 'Anneal::Command', properties: {create: 'true'}}";

#[track_caller]
fn assert_restricted(caller: &Anneal, line: &str) {
    let output = caller.run(&words(line));
    assert_ne!(output.code, 0, "{line}: {output:?}");
    let printed = format!("{line}: {}{}", output.out, output.err);
    assert_contains(&printed, "anneal namespace set default");
    assert_contains(&printed, "--user UID");
}

#[test]
fn limited_role_starts_no_program_through_any_request() {
    let mut project = Project::new("");
    let mut launch = Launch::new(project.path("../member"));
    launch.variables = project.variables();
    let key = ("ANNEAL_ENCRYPTION_KEY".into(), "0123456789abcdef".repeat(4));
    launch.variables.push(key);
    let member = project.member.insert(MemberProcess::start(launch));
    member.wait_until_serving();
    let team = with_token(&project, "--role admin --namespace default");
    let command = format!("resources: {{a: {COMMAND}}}");
    project.write("command.yaml", &template(&command));
    project.write("patch.yaml", &command);
    let harmless = template("resources: {b: {type: 'OS::Heat::None'}}");
    project.write("harmless.yaml", &harmless);
    let set_secret = || {
        project.write("../value", "value");
        let value = std::fs::File::open(project.path("../value")).unwrap();
        let mut command = team.command(&words("secret set NAME"));
        command.stdin(value).output().unwrap()
    };

    // Keep: what the preset allows needs no policy.
    team.ok(&words("up own -f harmless.yaml"));
    team.ok(&words("stack check own"));
    assert!(set_secret().status.success());

    // Keep: an administrator works in the same namespace.
    run(&project, "up site -f command.yaml");
    run(&project, "up former -f command.yaml");
    run(&project, "stack snapshot take former");
    let snapshots = query(&project, "stack snapshot list former");
    let snapshot = snapshots[0]["id"].as_str().unwrap();
    run(&project, "up former -f harmless.yaml");
    project.write("export.json", &project.ok(&words("stack export site")).out);

    for line in [
        "plan command.yaml",
        "plan command.yaml --request-review",
        "up new -f command.yaml",
        "stack patch own -f patch.yaml",
        "stack adopt copy -f export.json",
        "stack rollback former --to 1 --preview",
        "stack rollback former --to 1",
        &format!("stack snapshot restore former {snapshot}"),
        "up site -f harmless.yaml",
        "stack check site",
        "stack delete site",
        "resource retry site a",
        "resource mark site a",
        "resource restart site a",
    ] {
        assert_restricted(&team, line);
    }
    // A secret would become a variable of the administrator's command.
    let refused = String::from_utf8(set_secret().stderr).unwrap();
    assert_contains(&refused, "namespace default has no policy");
    team.ok(&words("stack pause site"));
    assert_restricted(&team, "stack resume site");

    // A rule that only tightens grants nothing.
    for rule in ["--max-stacks 50", "--deny-type Anneal::Process"] {
        run(&project, &format!("namespace set default {rule}"));
        assert_restricted(&team, "up new -f command.yaml");
        assert_restricted(&team, "resource restart site a");
        run(&project, "stack check site");
        run(&project, "namespace unset default");
    }

    // Keep: a policy decides instead, and its removal restricts the team's stack again.
    run(&project, "namespace set default --allow-type Anneal::*");
    team.ok(&words("up new -f command.yaml"));
    run(&project, "namespace unset default");
    assert_restricted(&project.anneal(), "resource restart new a");
}

#[test]
fn stack_stays_restricted_in_the_background_until_an_administrator_replaces_its_source() {
    let project = Project::new("").served();
    let team = with_token(&project, TEAM);
    let admin = project.anneal();

    // An empty group declares no command until a signal scales it.
    let group = format!(
        "resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties: {{min_size: 0, max_size: 1, resource: {COMMAND}}}
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      adjustment_type: change_in_capacity
      auto_scaling_group_id: {{get_resource: group}}
      scaling_adjustment: 1"
    );
    project.write("../group.yaml", &template(&group));
    team.ok(&words("up group -f ../group.yaml"));
    run(&project, "resource signal group grow");
    wait_for_output(&project, "stack history group -o json", "has no policy");

    project.write(
        "main.tf",
        r#"resource "terraform_data" "a" {
             provisioner "local-exec" { command = "true" }
           }"#,
    );
    assert_restricted(&team, "apply --yes");

    // Only the apply knows the path, so the first plan passes.
    project.write("../private", "of-the-member");
    let late = format!(
        r#"resource "terraform_data" "a" {{}}
           resource "terraform_data" "b" {{
             input = file(terraform_data.a.id == "" ? "" : {:?})
           }}
           output "read" {{ value = terraform_data.b.output }}"#,
        project.path("../private")
    );
    project.write("main.tf", &late);
    assert_restricted(&team, "apply --yes");
    assert_restricted(&admin, "plan -target=terraform_data.b");

    // Keep: the administrator's own source.
    project.write(
        "main.tf",
        &format!("{late}\nresource \"terraform_data\" \"c\" {{}}"),
    );
    project.apply();
    assert_eq!(project.output("read"), "of-the-member");
}
