//! Tests that a drift repair deploys no file that has changed since its object was applied.

use anneal_test_configurations::{Project, ROOT};

use crate::lifecycle::thing;

const HELD: &str = "it may deploy ./chart, which has changed";

/// Like a Helm release, `a` names a directory whose edits its provider's plan does not show.
fn release(body: &str) -> String {
    thing(
        "a",
        &format!("value = 1\ncomment = \"${{path.module}}/chart\"\n{body}"),
    )
}

fn healed(project: Project) -> Project {
    project.write("chart/templates/a.yaml", "1");
    project.write("setup.sh", "echo applied");
    project.ok(&["apply", "--yes", "--drift=heal", "--observe-interval=0"]);
    project.cloud.take_changes();
    project
}

const CHECK: [&str; 4] = ["stack", "check", ROOT, "--wait"];

#[track_caller]
fn assert_repaired(project: &Project, changes: &[&str]) {
    project.ok(&CHECK);
    assert_eq!(project.cloud.take_changes(), changes);
}

#[track_caller]
fn assert_held(project: &Project, reason: &str) {
    project.anneal().run(&CHECK);
    let explained = project.anneal().run(&["stack", "explain", ROOT]).out;
    assert!(explained.contains(reason), "{explained}");
    assert!(explained.contains("converged"), "{explained}");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn repair_waits_for_an_apply_that_deploys_the_edited_directory() {
    let project = healed(Project::new(&release("")).with_provider().served());
    project.write("chart/templates/a.yaml", "2");
    project.apply();
    project.cloud.set_value("a", 9);
    project.cloud.take_changes();
    assert_held(&project, HELD);

    // This plan does not see the drift, so it must not start the repair.
    project.write("more.tf", "output \"more\" { value = 1 }");
    project.ok(&["apply", "--yes", "--refresh=false"]);
    assert_eq!(project.cloud.object("a")["value"], 9);

    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    project.cloud.set_value("a", 9);
    project.cloud.take_changes();
    assert_repaired(&project, &["update a"]);
}

#[test]
fn local_state_recreates_an_object_only_after_the_edit_is_undone() {
    let project = healed(Project::new(&release("")).with_provider());
    project.write("chart/templates/b.yaml", "unfinished");
    project.cloud.remove("a");
    project.cloud.take_changes();
    assert_held(&project, HELD);

    std::fs::remove_file(project.path("chart/templates/b.yaml")).unwrap();
    project.write("README.md", "not part of the chart");
    assert_repaired(&project, &["create a"]);
}

#[test]
fn edited_script_of_a_provisioner_holds_only_a_recreation() {
    let provisioner = "provisioner \"local-exec\" { command = \"sh setup.sh\" }";
    let project = healed(Project::new(&release(provisioner)).with_provider());
    project.write("setup.sh", "echo newer");
    project.cloud.set_value("a", 9);
    project.cloud.take_changes();
    assert_repaired(&project, &["update a"]);

    project.cloud.remove("a");
    project.cloud.take_changes();
    assert_held(&project, "it may deploy setup.sh");
}

#[test]
fn file_that_the_resource_writes_does_not_hold_its_repair() {
    let provisioner = "provisioner \"local-exec\" { command = \"echo ran >>log\" }";
    let project = Project::new(&release(provisioner)).with_provider();
    project.write("log", "");
    let project = healed(project);
    project.write("log", "rotated");
    project.cloud.remove("a");
    project.cloud.take_changes();
    assert_repaired(&project, &["create a"]);
}

#[test]
fn repair_of_a_dependency_does_not_update_a_dependent_with_edited_files() {
    let source = thing("base", "") + &thing("other", "");
    let source = source + &release("refs = [rehearsal_thing.base.id]");
    let project = healed(Project::new(&source).with_provider().served());
    project.write("chart/templates/a.yaml", "2");
    project.apply();
    project.cloud.remove("base");
    project.cloud.take_changes();
    project.fails(&CHECK);
    let explained = project.anneal().run(&["stack", "explain", ROOT]).out;
    assert!(explained.contains("might deploy ./chart"), "{explained}");
    assert_eq!(project.cloud.take_changes(), ["create base"]);

    project.apply();
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    project.assert_no_changes();
}

#[test]
fn name_that_equals_a_directory_does_not_hold_a_repair() {
    let source = thing("chart", "value = 1\ncomment = \".\"");
    let project = healed(Project::new(&source).with_provider());
    project.write("chart/templates/a.yaml", "2");
    project.cloud.set_value("chart", 9);
    project.cloud.take_changes();
    assert_repaired(&project, &["update chart"]);
}
