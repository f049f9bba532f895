//! Tests `plan -generate-config-out`.

use anneal_test_configurations::Project;

use crate::showing::{document, text, words};

fn import(to: &str, id: &str) -> String {
    format!("import {{\n  to = {to}\n  id = \"{id}\"\n}}\n")
}

#[track_caller]
fn assert_fails(project: &Project, command: &str, expected: &str) {
    let error = project.fails(&words(command));
    assert!(error.contains(expected), "{command}: {error}");
}

#[test]
fn generated_blocks_are_planned_saved_and_applied_on_a_cluster() {
    let project = Project::new("").with_provider().served();
    let id = project.cloud.insert("old", 7);
    project.write("main.tf", &import("rehearsal_thing.a", &id));
    text(&project, "validate");
    let plan = text(&project, "plan -generate-config-out=new.tf -out=../saved");
    assert!(plan.contains("# (config will be generated)"), "{plan}");
    assert!(
        plan.contains("1 to import, 0 to add, 0 to change"),
        "{plan}"
    );
    let generated = project.read("new.tf");
    assert!(generated.contains("= null # sensitive\n"), "{generated}");
    let json = document(&project, "show -json ../saved");
    let block = json["resource_changes"][0]["change"]["generated_config"].as_str();
    assert!(
        generated.ends_with(&format!("{id}\"\n{}\n", block.unwrap())),
        "{generated}"
    );
    assert_fails(
        &project,
        "plan -generate-config-out=new.tf",
        "already exists",
    );

    text(&project, "apply ../saved");
    project.assert_no_changes();
    text(&project, "plan -generate-config-out=none.tf");
    assert!(!project.path("none.tf").exists());

    project.write("new.tf", "");
    assert_fails(
        &project,
        "plan -generate-config-out=none.tf",
        "already has an object",
    );
}

#[test]
fn only_single_targeted_blocks_of_the_root_module_are_generated() {
    let both = import("terraform_data.a", "a") + &import("terraform_data.b", "b");
    let project = Project::new(&both);
    let plan = text(
        &project,
        "plan -generate-config-out=../b.txt -target=terraform_data.b",
    );
    assert!(plan.contains("terraform_data.b will be imported"), "{plan}");
    assert!(!project.read("../b.txt").contains("\"a\""));

    let command = "plan -generate-config-out=new.tf";
    assert_fails(&project, &format!("{command} -destroy"), "--destroy");
    assert_fails(&project, "plan -generate-config-out=no/new.tf", "no/new.tf");
    for (to, expected) in [
        ("terraform_data.a[0]", "`count` or `for_each`"),
        ("module.m.terraform_data.a", "root module"),
    ] {
        project.write("main.tf", &import(to, "a"));
        assert_fails(&project, command, expected);
    }
    assert!(!project.path("new.tf").exists());

    // The user can repair a file whose plan has failed.
    let output = "output \"a\" { value = tonumber(terraform_data.a.id) }\n";
    project.write("main.tf", &(import("terraform_data.a", "a") + output));
    assert_fails(&project, command, "tonumber");
    assert!(
        project
            .read("new.tf")
            .contains("resource \"terraform_data\" \"a\"")
    );
}
