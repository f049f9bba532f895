//! The actions that a plan shows.

use anneal_planner::{InstanceAction, SubmitError};
use anneal_policy::Policy;
use anneal_proto::v1;

use crate::project::{Project, actions, assert_invalid, text};

const ONE: &str = r#"resource "terraform_data" "a" { input = "one" }"#;

#[test]
fn plan_shows_each_action_against_the_stored_stack() {
    let mut project = Project::applied(
        r#"resource "terraform_data" "deleted" {}
        resource "terraform_data" "kept" { input = "old" }
        resource "terraform_data" "replaced" { triggers_replace = "old" }
        resource "terraform_data" "updated" { input = "old" }"#,
    );
    project.write(
        "main.tf",
        r#"resource "terraform_data" "created" {}
        resource "terraform_data" "kept" { input = "old" }
        resource "terraform_data" "replaced" { triggers_replace = "new" }
        resource "terraform_data" "updated" { input = "new" }"#,
    );
    let plan = project.preview().unwrap();
    assert_eq!(
        actions(&plan),
        [
            "create created",
            "delete deleted",
            "replace replaced",
            "update updated"
        ]
    );
    let v1::PreviewSummary {
        create,
        update,
        replace,
        delete,
        unchanged,
        ..
    } = plan.summary;
    assert_eq!([create, update, replace, delete, unchanged], [1; 5]);
    assert!(plan.summary.has_changes);
    assert!(
        text(&plan).contains("2 to add, 1 to change, 2 to destroy"),
        "{}",
        text(&plan)
    );
    let change = |resource: usize, property: &str| {
        let mut changes = plan.resources[resource].changes.iter();
        let change = changes.find(|change| change.property == property).unwrap();
        (&*change.before, &*change.after, change.forces_replacement)
    };
    assert_eq!(change(2, "triggers_replace"), ("\"old\"", "\"new\"", true));
    assert_eq!(change(3, "input"), ("\"old\"", "\"new\"", false));
}

#[test]
fn applied_configuration_has_no_changes_once_the_stack_has_converged() {
    let mut project = Project::applied(ONE);
    let plan = project.preview().unwrap();
    assert!(
        !plan.summary.has_changes && plan.instances.is_empty(),
        "{}",
        text(&plan)
    );

    project.stack().is_converged = false;
    let plan = project.preview().unwrap();
    assert!(plan.summary.has_changes);
    assert!(text(&plan).contains("an earlier apply is unfinished"));
}

#[test]
fn displayed_plan_cannot_be_applied() {
    let plan = Project::new(ONE).display().unwrap();
    assert_eq!(actions(&plan), ["create a"]);
    assert!(plan.compiled.is_none() && plan.record.is_empty() && plan.summary.plan_id.is_empty());
}

#[test]
fn tainted_or_named_object_is_replaced_by_force() {
    let forced = InstanceAction::Replace { is_forced: true };
    let mut project = Project::applied(ONE);
    project.replace = vec!["terraform_data.a".to_owned()];
    assert_eq!(project.preview().unwrap().instances[0].action, forced);

    project.replace.clear();
    project.stack().instances[0].is_tainted = true;
    assert_eq!(project.preview().unwrap().instances[0].action, forced);
}

#[test]
fn unfinished_create_is_shown_again_or_deleted() {
    let mut project = Project::applied(ONE);
    project.stack().instances[0].private.clear();
    assert_eq!(actions(&project.preview().unwrap()), ["create a"]);
    project.write("main.tf", "");
    assert_eq!(actions(&project.preview().unwrap()), ["delete a"]);

    let removed = "removed {\nfrom = terraform_data.a\nlifecycle { destroy = false }\n}";
    project.write("main.tf", removed);
    assert_eq!(
        project.preview().unwrap().instances[0].action,
        InstanceAction::Forget
    );
    project.write("main.tf", r#"resource "terraform_data" "a" { count = 1 }"#);
    assert!(project.preview().unwrap().compiled.is_none());
}

#[test]
fn unreadable_stored_object_is_an_error_instead_of_a_create() {
    let mut project = Project::applied(ONE);
    project.stack().instances[0].private = vec![0xff].into();
    assert_invalid(project.preview(), "cannot read the stored state");
}

#[test]
fn moved_block_renames_the_stored_instance() {
    let mut project = Project::applied(ONE);
    project.write(
        "main.tf",
        r#"resource "terraform_data" "b" { input = "one" }"#,
    );
    assert_eq!(
        actions(&project.preview().unwrap()),
        ["delete a", "create b"]
    );

    project.write(
        "moved.tf",
        "moved {\nfrom = terraform_data.a\nto = terraform_data.b\n}",
    );
    let plan = project.preview().unwrap();
    assert_eq!(actions(&plan), ["unchanged b"]);
    assert_eq!(
        plan.instances[0].instance,
        Some(project.stack().instances[0].id)
    );
    assert_eq!(
        plan.compiled.unwrap().moved["terraform_data.a"],
        "terraform_data.b"
    );
}

#[test]
fn removed_block_decides_between_forgetting_and_deleting() {
    let mut project = Project::applied(ONE);
    for (destroy, action) in [
        (false, InstanceAction::Forget),
        (true, InstanceAction::Delete),
    ] {
        let source =
            format!("removed {{\nfrom = terraform_data.a\nlifecycle {{ destroy = {destroy} }}\n}}");
        project.write("main.tf", &source);
        assert_eq!(project.preview().unwrap().instances[0].action, action);
    }
}

#[test]
fn prevent_destroy_refuses_a_replacement_and_a_destroy() {
    let mut project = Project::applied(
        r#"variable "trigger" { default = "old" }
        resource "terraform_data" "a" {
          triggers_replace = var.trigger
          lifecycle { prevent_destroy = true }
        }"#,
    );
    project.configuration.destroy = true;
    assert_invalid(project.preview(), "an object that has `prevent_destroy`");
    project.configuration.destroy = false;
    project.set_variable("trigger", "new");
    assert_invalid(project.preview(), "an object that has `prevent_destroy`");
}

#[test]
fn target_retains_the_definitions_of_other_resources() {
    let mut project = Project::applied(
        r#"resource "terraform_data" "a" {}
        resource "terraform_data" "b" {}
        resource "terraform_data" "c" {}"#,
    );
    project.write("main.tf", ONE);
    project.write("b.tf", r#"resource "terraform_data" "b" { input = "new" }"#);
    project.configuration.targets = vec!["terraform_data.a".to_owned()];
    let plan = project.preview().unwrap();
    assert_eq!(actions(&plan), ["update a"]);
    assert_eq!(
        Vec::from_iter(plan.retained),
        ["terraform_data.b", "terraform_data.c"]
    );

    project.configuration.targets = vec!["terraform_data.a[".to_owned()];
    assert_invalid(project.preview(), "invalid value for --target");
}

#[test]
fn targeted_destroy_deletes_only_the_target_and_its_dependents() {
    let mut project = Project::applied(
        r#"resource "terraform_data" "a" {}
        resource "terraform_data" "b" { depends_on = [terraform_data.a] }
        resource "terraform_data" "c" {}"#,
    );
    project.configuration.destroy = true;
    assert_eq!(
        actions(&project.preview().unwrap()),
        ["delete a", "delete b", "delete c"]
    );
    project.configuration.targets = vec!["terraform_data.a".to_owned()];
    let plan = project.preview().unwrap();
    assert_eq!(actions(&plan), ["delete a", "delete b"]);
    assert_eq!(Vec::from_iter(plan.retained), ["terraform_data.c"]);
}

#[test]
fn policy_refuses_a_provisioner_even_without_instances() {
    let mut project = Project::new(
        r#"resource "terraform_data" "a" {
          count = 0
          provisioner "local-exec" { command = "true" }
        }"#,
    );
    project.preview().unwrap();
    let rules = v1::NamespacePolicy {
        provisioners: Some(Default::default()),
        ..Default::default()
    };
    project.policy = Policy::new("default", rules);
    assert!(matches!(project.preview(), Err(SubmitError::Policy(_))));
}

#[test]
fn plan_with_an_unsupported_connection_cannot_be_applied() {
    let remote = |connection: &str| {
        format!(
            "resource \"terraform_data\" \"a\" {{\n connection {{\n{connection}\n}}\n\
             provisioner \"remote-exec\" {{ inline = [] }}\n}}"
        )
    };
    for (source, expected) in [
        (remote("host = \"localhost\"\ntype = \"winrm\""), "winrm"),
        (
            remote("host = \"localhost\"\nproxy_port = 1"),
            "`proxy_port`",
        ),
        (remote("user = \"root\""), "`host`"),
    ] {
        let summary = Project::new(&source).preview().unwrap().summary;
        let mut warnings = summary.warnings.iter();
        assert!(
            warnings.any(|warning| warning.rendered.contains(expected)),
            "{summary:?}"
        );
        assert_eq!(summary.plan_id, "");
    }
}
