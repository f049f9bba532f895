//! An apply must do only what the reviewed plan showed.

use serde_json::json;

use crate::project::{Project, assert_stale, object};

const SOURCE: &str = r#"
    variable "name" { default = "old" }
    resource "terraform_data" "a" { input = var.name }
    resource "terraform_data" "b" { triggers_replace = "old" }"#;

#[test]
fn apply_reproduces_the_reviewed_definitions() {
    let project =
        Project::new(r#"resource "terraform_data" "a" { input = "${plantimestamp()} ${uuid()}" }"#);
    let reviewed = project.preview().unwrap();
    let applied = project.apply(&reviewed).unwrap();
    assert_eq!(applied.record, reviewed.record);
    assert_eq!(applied.compiled.unwrap(), reviewed.compiled.unwrap());
}

#[test]
fn apply_is_refused_if_an_input_has_changed() {
    let edits: [fn(&mut Project); 6] = [
        |project| project.write("main.tf", &format!("{SOURCE}\nlocals {{}}")),
        |project| project.write(".terraform.lock.hcl", "# Edited.\n"),
        |project| project.set_variable("name", "new"),
        |project| project.configuration.destroy = true,
        |project| {
            project
                .configuration
                .targets
                .push("terraform_data.a".to_owned())
        },
        |project| project.replace.push("terraform_data.a".to_owned()),
    ];
    for edit in edits {
        let mut project = Project::applied(SOURCE);
        let reviewed = project.preview().unwrap();
        edit(&mut project);
        assert_stale(
            project.apply(&reviewed),
            "its variables or its options have changed",
        );
    }
}

#[test]
fn apply_is_refused_if_a_file_that_a_function_read_has_changed() {
    let mut project = Project::new(r#"resource "terraform_data" "a" { input = file("data") }"#);
    project.write("data", "old");
    let reviewed = project.preview().unwrap();
    project.write("unread", "new");
    project.apply(&reviewed).unwrap();
    project.write("data", "new");
    assert_stale(project.apply(&reviewed), "the file data has changed");
}

#[test]
fn apply_is_refused_if_another_apply_came_first() {
    let mut project = Project::new(SOURCE);
    let first = project.preview().unwrap();
    project.converge();
    assert_stale(project.apply(&first), "the stack has changed");

    let second = project.preview().unwrap();
    project.converge();
    assert_stale(project.apply(&second), "the stack has changed");

    project.deleted_stack = project.stack.take().map(|stack| stack.id);
    assert_stale(project.apply(&first), "created and then deleted");
}

#[test]
fn apply_is_refused_if_an_object_needs_an_unreviewed_action() {
    for drift in [
        json!({"triggers_replace": "other"}),
        json!({"triggers_replace": "old", "input": "other"}),
    ] {
        let mut project = Project::applied(SOURCE);
        project.set_variable("name", "new");
        let reviewed = project.preview().unwrap();
        let instance = &mut project.stack().instances[1];
        instance.private = object(instance.id, &drift).into();
        assert_stale(
            project.apply(&reviewed),
            "terraform_data.b now needs a different change",
        );
    }
}

#[test]
fn apply_is_refused_if_the_same_action_would_write_another_value() {
    let mut project = Project::applied(SOURCE);
    project.write(
        "main.tf",
        &SOURCE.replace("input = var.name", r#"input = "x${terraform_data.b.id}""#),
    );
    let reviewed = project.preview().unwrap();
    project.stack().instances[1].private = object(7, &json!({"triggers_replace": "old"})).into();
    assert_stale(
        project.apply(&reviewed),
        "terraform_data.a now needs a different change",
    );
}

#[test]
fn apply_is_refused_if_it_would_overwrite_or_delete_other_values() {
    let without_a = r#"resource "terraform_data" "b" { triggers_replace = "old" }"#;
    for source in [&SOURCE.replace("var.name", r#""new""#), without_a] {
        let mut project = Project::applied(SOURCE);
        project.write("main.tf", source);
        let reviewed = project.preview().unwrap();
        let stored = &mut project.stack().instances[0];
        stored.private = object(stored.id, &json!({"input": "other"})).into();
        assert_stale(
            project.apply(&reviewed),
            "terraform_data.a now needs a different change",
        );
    }
}

#[test]
fn apply_is_refused_if_the_record_belongs_to_another_plan_id() {
    let project = Project::new(SOURCE);
    let mut reviewed = project.preview().unwrap();
    reviewed.record = project.preview().unwrap().record;
    assert_stale(project.apply(&reviewed), "belongs to another plan");
}
