//! Tests access control for plans. Planning a Terraform configuration executes programs on a
//! cluster member, so the caller needs the operator role.

use anneal_test_configurations::Project;

use super::Cluster;

#[test]
fn viewer_can_neither_plan_nor_apply_through_any_member() {
    let source = "data \"rehearsal_thing\" \"a\" {\n  name = \"a\"\n}\n";
    let cluster = Cluster::start(Project::new(source).with_provider());
    cluster.project.cloud.insert("a", 1);
    cluster.make_leader(0);
    let as_role = |role: &str, member: usize| {
        let name = format!("{role}-{member}");
        let create = ["token", "create", &name, "--role", role];
        let token = cluster.anneal().ok(&create).out.trim().to_owned();
        let mut variables = cluster.project.variables();
        variables.push(("ANNEAL_TOKEN".into(), token));
        cluster.through(member).with_variables(variables)
    };
    as_role("operator", 1).ok(&["plan", "-out=saved"]);
    assert!(!cluster.project.take_calls().is_empty());

    for member in [0, 1] {
        let viewer = as_role("viewer", member);
        for (command, role) in [
            (&["plan"][..], "planner"),
            (&["apply", "--yes"], "planner"),
            (&["apply", "--yes", "saved"], "operator"),
        ] {
            let refused = viewer.run(command);
            assert_ne!(refused.code, 0, "{refused:#?}");
            assert!(refused.err.contains(role), "{refused:#?}");
        }
    }
    assert_eq!(cluster.project.take_calls(), [].into());
    as_role("operator", 2).ok(&["apply", "--yes", "saved"]);
}
