//! Tests that an ordinary apply or destroy repairs a failed `Anneal::Command`.

use crate::plan::project::{Project, assert_contains};

const SITE: &str = "
resources:
  site:
    type: Anneal::Command
    properties:
      create: mkdir site && tuoch site/index
      read: test -d site
      delete: rm -r site && echo >> deletions";

fn failed_project(template: &str) -> Project {
    let project = Project::new(template);
    project.run("apply shop.yaml --yes", 3);
    assert!(project.has("site") && !project.has("deletions"));
    project
}

#[test]
fn corrected_apply_replaces_the_leftover() {
    let project = failed_project(SITE);
    project.write_template("shop.yaml", &SITE.replace("tuoch", "touch"));
    let plan = project.run("plan shop.yaml", 0);
    assert_contains(
        &plan.stdout,
        &["1 will be replaced", "may have existed before"],
    );
    project.run("apply shop.yaml --yes", 0);
    assert!(project.has("site/index"));
    assert_eq!(project.read("deletions"), "\n");
}

#[test]
fn leftover_outlives_every_request_without_a_plan() {
    let project = failed_project(SITE);
    project.write_template("shop.yaml", &SITE.replace("tuoch", "touch"));
    project.run("stack update shop -f shop.yaml --wait", 3);
    assert!(project.has("site") && !project.has("deletions"));
}

#[test]
fn corrected_apply_finishes_a_failed_replacement() {
    let template = "
resources:
  site:
    type: Anneal::Command
    replacement_policy: create_first
    properties:
      environment: { DIR: old }
      create: mkdir $DIR && touch $DIR/index
      read: test -d $DIR
      delete: rm -r $DIR";
    let project = Project::deployed(template);
    let moved = template.replace("DIR: old", "DIR: new");
    project.write_template("shop.yaml", &moved.replace("touch", "tuoch"));
    project.run("apply shop.yaml --yes", 3);
    assert!(project.has("old/index") && project.has("new"));
    project.write_template("shop.yaml", &moved);
    project.run("apply shop.yaml --yes", 0);
    assert!(project.has("new/index") && !project.has("old"));
}

#[test]
fn destroy_deletes_the_leftover() {
    let project = failed_project(SITE);
    let plan = project.run("plan shop.yaml --destroy", 0);
    assert_contains(&plan.stdout, &["1 to destroy"]);
    project.run("destroy shop.yaml --yes", 0);
    assert!(!project.has("site"));
}

#[test]
fn leftover_is_deleted_by_the_id_that_read_prints() {
    let template = r#"
resources:
  site:
    type: Anneal::Command
    properties:
      create: mkdir site; exit 2
      read: test -d site && echo '{"id":"site"}'
      delete: rmdir $ANNEAL_PHYSICAL_ID"#;
    let project = failed_project(template);
    project.run("destroy shop.yaml --yes", 0);
    assert!(!project.has("site"));
}

#[test]
fn killed_create_is_complete_if_read_succeeds() {
    let project = Project::new(&SITE.replace("tuoch site/index", "kill -9 $PPID"));
    project.run("apply shop.yaml --yes", 0);
    assert!(project.has("site") && !project.has("deletions"));
    let events = project.run("stack events shop", 0);
    assert_contains(&events.stdout, &["exists and matches the template"]);
}

#[test]
fn command_that_is_resolved_without_an_id_takes_the_id_from_read() {
    let project = Project::deployed("\nresources: { a: { type: OS::Heat::None } }");
    // The first `read` fails, so the object of the killed create has no known origin.
    let template = r#"
resources:
  db:
    type: Anneal::Command
    properties:
      create: echo '{"id":"5432"}' > db; kill -9 $PPID
      read: cat db || exit 2
      delete: rm db
outputs: { id: { value: { get_resource: db } } }"#;
    project.write_template("shop.yaml", template);
    project.run("apply shop.yaml --yes", 3);
    project.run("resource resolve shop db --present --wait", 0);
    assert_contains(&project.run("output shop", 0).stdout, &["5432"]);
}
