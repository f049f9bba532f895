//! Tests for managing policies, and for their effect on existing stacks.

use std::{fs, thread};

use anneal_test_configurations::Project;
use serde_json::json;

use super::{
    assert_contains, assert_forbidden, query, run, submit, template, wait_for_output, with_token,
    words,
};

const HARMLESS: &str = "resources: {other: {type: 'OS::Heat::None'}}";

/// Starts a member and writes the test's templates. `file.yaml` and `patch.yaml` declare the file
/// `../page`. `harmless.yaml` changes nothing outside Anneal.
fn served() -> Project {
    let project = Project::new("").served();
    let path = project.path("../page");
    let file = format!(
        "resources: {{page: {{type: 'Anneal::File', properties: {{path: {path:?}, content: a}}}}}}"
    );
    project.write("file.yaml", &template(&file));
    project.write("patch.yaml", &file);
    project.write("harmless.yaml", &template(HARMLESS));
    project
}

#[test]
fn new_token_explains_a_missing_policy() {
    let project = served();
    let create = |flags: &str| run(&project, &format!("token create {flags}"));
    let team = "--role operator --namespace web";
    assert_contains(&create(team), "anneal namespace set web");
    assert_contains(&create("--role operator"), "warning");
    run(&project, "namespace set web --preset restricted");
    for flags in [team, "--role viewer"] {
        assert!(!create(flags).contains("no policy"), "{flags}");
    }
}

#[test]
fn only_a_cluster_admin_changes_a_policy_which_is_audited_and_durable() {
    let mut project = served();
    run(&project, "namespace set web --max-stacks 2 --user 61801");
    run(&project, "namespace set web --preset restricted");
    run(&project, "namespace set shop --deny-type Anneal::*");
    let repeated = query(&project, "namespace set shop --deny-type Anneal::*");
    assert_eq!(repeated["changed"], false);
    assert_eq!(repeated["policy"]["types"], json!(["*", "!Anneal::*"]));
    let shared = project.fails(&words("namespace set shop --user 61801:7"));
    assert_contains(&shared, "namespace web already runs as");
    let member = project.member.as_mut().unwrap();
    member.kill();
    member.restart();
    member.wait_until_serving();

    let team_admin = with_token(&project, "--role admin --namespace web");
    for caller in [&team_admin, &with_token(&project, "--role operator")] {
        for line in ["namespace set web --max-stacks 9", "namespace unset web"] {
            assert_contains(&caller.run(&words(line)).err, "role admin in all");
        }
    }
    let visible = team_admin.json(&words("namespace list")).unwrap();
    assert_eq!(visible, json!([query(&project, "namespace show web")]));
    assert_eq!(visible[0]["policy"]["max_stacks"], 2);
    assert_ne!(team_admin.run(&words("namespace show shop")).code, 0);

    let up = "up app -f file.yaml --namespace web";
    assert_forbidden(&project, up, "types");
    run(&project, "namespace unset web");
    run(&project, up);
    let audit = query(&project, "cluster audit --namespace web").to_string();
    for expected in ["\"set_policy", "unset_policy", "max-stacks,user"] {
        assert_contains(&audit, expected);
    }
}

#[test]
fn no_kind_of_change_brings_a_forbidden_type_back() {
    let project = served();
    run(&project, "up app -f file.yaml");
    project.write("export.json", &project.ok(&words("stack export app")).out);
    run(&project, "stack snapshot take app");
    let snapshots = query(&project, "stack snapshot list app");
    let snapshot = snapshots[0]["id"].as_str().unwrap();
    run(&project, "up app -f harmless.yaml --no-refresh");
    let reply = query(&project, "namespace set default --preset restricted");
    assert_eq!(reply["warnings"], json!([]));
    for line in [
        "up app -f file.yaml",
        "stack patch app -f patch.yaml",
        "stack rollback app --to 1 --yes",
        "stack rollback app --to 1 --preview",
        "stack adopt copy -f export.json",
        &format!("stack snapshot restore app {snapshot} --yes"),
    ] {
        assert_forbidden(&project, line, "types");
    }
    assert!(!project.path("../page").exists());
    run(&project, "namespace set default --allow-type Anneal::File");
    run(&project, "stack rollback app --to 1 --yes --wait");
    assert_eq!(project.read("../page"), "a");
}

#[test]
fn tightened_policy_freezes_a_stack_without_touching_its_objects() {
    let project = served();
    run(&project, "up app -f file.yaml");
    let restrict = "namespace set default --preset restricted";
    let preview = run(&project, &format!("{restrict} --preview"));
    assert_contains(&preview, "stack app is frozen");
    assert!(query(&project, "namespace show")["policy"].is_null());
    run(&project, restrict);

    project.write("../page", "edited");
    for line in [
        "stack check app",
        "up app -f harmless.yaml --preview",
        "up app -f harmless.yaml",
        "apply --stack app --import page=other --yes",
        "plan --stack app --import page=other",
        "resource restart app page",
        "stack delete app",
    ] {
        assert_forbidden(&project, line, "types");
    }
    assert_eq!(project.read("../page"), "edited");
    run(&project, "stack abandon app --wait");
    assert_eq!(project.read("../page"), "edited");
}

#[test]
fn accepted_change_is_checked_again_before_execution_and_is_not_rolled_back() {
    let project = served();
    // Restrict the namespace to a pool that has no engines, so that no action runs until the policy
    // changes below.
    run(&project, "namespace set default --pool later");
    submit(&project, "app -f file.yaml");
    let careful = project.read("file.yaml").replace("/page", "/second");
    project.write("careful.yaml", &careful);
    submit(&project, "careful -f careful.yaml --on-failure rollback");

    let restrict = "namespace set default --preset restricted --clear pool";
    assert_contains(&run(&project, restrict), "the stack is also paused");
    wait_for_output(&project, "stack events app", "(rule `types`)");
    assert!(!fs::exists(project.path("../page")).unwrap());

    run(&project, "namespace set default --allow-type Anneal::File");
    run(&project, "resource retry app page --wait");
    run(&project, "stack resume careful --wait");
    assert_eq!(project.read("../page") + &project.read("../second"), "aa");
}

#[test]
fn concurrent_submissions_cannot_exceed_a_limit_together() {
    let project = served();
    run(&project, "namespace set default --max-resources 3");
    let anneal = &project.anneal();
    thread::scope(|scope| {
        for index in 0..10 {
            let line = format!("s{index} -f harmless.yaml");
            scope.spawn(move || anneal.try_submit(&words(&line)));
        }
    });
    assert_eq!(query(&project, "namespace show")["resources"], 3);
}

#[test]
fn scaling_stops_at_the_limit_and_can_still_shrink() {
    let project = served();
    let policy = |step: i32| {
        format!(
            "{{type: 'OS::Heat::ScalingPolicy', properties: {{adjustment_type: change_in_capacity, \
             auto_scaling_group_id: {{get_resource: group}}, scaling_adjustment: {step}}}}}"
        )
    };
    let body = format!(
        "resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties: {{min_size: 1, desired_capacity: 2, max_size: 9, resource: {{type: 'OS::Heat::None'}}}}
  grow: {}
  shrink: {}",
        policy(1),
        policy(-1)
    );
    project.write("group.yaml", &template(&body));
    run(&project, "up app -f group.yaml");
    let resources = || query(&project, "namespace show")["resources"].as_u64();
    let before = resources().unwrap();
    let warnings = run(&project, "namespace set default --max-resources 1");
    assert_contains(&warnings, "cannot grow");

    run(&project, "resource signal app grow");
    wait_for_output(&project, "stack history app -o json", "max-resources");
    assert_eq!(resources(), Some(before));
    run(&project, "resource signal app shrink");
    wait_for_output(&project, "namespace show", &format!("{} of 1", before - 1));
}
