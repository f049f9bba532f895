//! Tests that an ordinary apply or destroy repairs a failed `Anneal::Command`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use crate::plan::project::{Project, assert_contains};
use crate::program::Member;

const EDITED: &str = "deleted with the edited `delete` command";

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
    let failed = project.run("apply shop.yaml --yes", 3);
    assert_contains(&failed.stderr, &["correct the template"]);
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
fn destroy_plan_says_that_a_failed_create_recorded_no_object() {
    const NO_OBJECT: &str = "no object is recorded";
    let unread = Project::new(&SITE.replace("      read: test -d site\n", ""));
    unread.run("apply shop.yaml --yes", 3);
    let destroyed = unread.run("destroy shop.yaml --yes", 0);
    assert_contains(&(destroyed.stdout + &destroyed.stderr), &[NO_OBJECT]);
    assert!(unread.has("site") && !unread.has("deletions"));

    let tainted = failed_project(SITE).run("plan shop.yaml --destroy", 0);
    assert!(!tainted.stdout.contains(NO_OBJECT), "{}", tainted.stdout);

    // A background retry may yet create this file, whose parent is no directory.
    let file = "{ type: Anneal::File, properties: { path: HOME/shop.yaml/page, content: x } }";
    let retried = Project::new(&format!("\nresources: {{ page: {file} }}"));
    retried.run("apply shop.yaml --yes", 3);
    let plan = retried.run("plan shop.yaml --destroy", 0);
    assert!(!plan.stdout.contains(NO_OBJECT), "{}", plan.stdout);
}

#[test]
fn failed_deletion_is_the_stacks_reason_and_quotes_its_error() {
    let template = "
resources:
  a: { type: OS::Heat::None }
  b:
    type: Anneal::Command
    depends_on: a
    properties: { create: 'true', delete: 'echo still in use >&2; exit 1' }";
    let project = Project::deployed(template);
    project.write_template("shop.yaml", "\nresources: {}");
    for command in ["apply shop.yaml --yes", "destroy shop.yaml --yes"] {
        project.run(command, 3);
        let stack = project.json("stack show shop -o json");
        let reason = stack["reason"].as_str().unwrap();
        assert!(reason.starts_with('b'), "{reason}");
        assert_contains(reason, &["still in use"]);
    }
}

#[test]
fn leftover_outlives_every_request_without_a_plan() {
    let project = failed_project(SITE);
    project.write_template("shop.yaml", &SITE.replace("tuoch", "touch"));
    project.run("up shop.yaml", 3);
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
      read_needs_create: true
      delete: rm db
outputs: { id: { value: { get_resource: db } } }"#;
    project.write_template("shop.yaml", template);
    project.run("apply shop.yaml --yes", 3);
    project.run("resource resolve shop db --present --wait", 0);
    assert_contains(&project.run("output shop", 0).stdout, &["5432"]);
}

#[test]
fn leftover_is_replaced_with_the_corrected_delete_command() {
    let project = failed_project(&SITE.replace("rm -r", "rmm -r"));
    project.write_template("shop.yaml", &SITE.replace("tuoch", "touch"));
    let applied = project.run("apply shop.yaml --yes", 0);
    assert_contains(&applied.stdout, &[EDITED, "rmm -r site"]);
    assert!(!applied.stdout.contains("not set"), "{}", applied.stdout);
    assert!(project.has("site/index"));
    assert_eq!(project.read("deletions"), "\n");
}

#[test]
fn only_a_plan_destroys_a_leftover_with_the_corrected_delete_command() {
    let project = failed_project(&SITE.replace("rm -r", "rmm -r"));
    project.write_template("shop.yaml", SITE);
    project.run("stack delete shop --wait", 3);
    assert!(project.has("site"));
    project.run("destroy shop.yaml --yes", 0);
    assert!(!project.has("site"));
}

#[test]
fn next_request_finishes_a_failed_deletion_with_the_corrected_command() {
    let template = "
parameters: { dir: { type: string, default: other } }
resources:
  site:
    type: Anneal::Command
    properties:
      create: { list_join: [' ', [mkdir, { get_param: dir }]] }
      delete: { list_join: [' ', [rmdri, { get_param: dir }]] }";
    for (request, exists) in [
        ("destroy shop.yaml --yes", false),
        ("stack delete shop --wait", false),
        ("up shop.yaml -p dir=site", true),
    ] {
        let project = Project::new(template);
        project.run("up shop.yaml -p dir=site", 0);
        project.run("destroy shop.yaml --yes", 3);
        project.write_template("shop.yaml", &template.replace("rmdri", "rmdir"));
        assert_contains(
            &project.run("plan shop.yaml --destroy", 0).stdout,
            &[EDITED],
        );
        project.run(request, 0);
        assert_eq!(project.has("site"), exists, "{request}");
    }
}

#[test]
fn destroy_runs_a_delete_command_that_was_never_applied() {
    let template = "
resources:
  site: { type: Anneal::Command, properties: { create: mkdir site } }";
    let project = Project::deployed(template);
    project.write_template(
        "shop.yaml",
        &template.replace(" } }", ", delete: rmdir site } }"),
    );
    assert_contains(&project.run("destroy shop.yaml --yes", 0).stdout, &[EDITED]);
    assert!(!project.has("site"));
}

#[test]
fn edited_command_is_masked_in_its_error() {
    let template = "
parameters: { token: { type: string, hidden: true } }
resources:
  site: { type: Anneal::Command, properties: { create: pwd, idempotent: true, delete: pwd } }";
    let project = Project::new(template);
    project.run("up shop.yaml -p token=swordfish", 0);
    let fails_once = "test -e tried || (touch tried; echo denied KEY >&2; exit 2)";
    let command = format!(
        "delete: {{ str_replace: {{ template: '{fails_once}', params: {{ KEY: {{ get_param: token }} }} }} }}"
    );
    project.write_template("shop.yaml", &template.replace("delete: pwd", &command));
    let destroyed = project.run("destroy shop.yaml --yes", 0);
    assert_contains(&(destroyed.stdout + &destroyed.stderr), &["denied ******"]);
}

#[test]
fn destroy_keeps_the_applied_command_if_the_template_names_another_object() {
    let template = "
resources:
  site: { type: Anneal::Command, properties: { create: mkdir old, delete: rmdir old } }";
    let project = Project::deployed(template);
    std::fs::create_dir(project.path("new")).unwrap();
    project.write_template("shop.yaml", &template.replace("old", "new"));
    let destroyed = project.run("destroy shop.yaml --yes", 0);
    assert_contains(&destroyed.stdout, &["with the applied `delete` command"]);
    assert!(project.has("new") && !project.has("old"));
}

#[test]
fn heat_client_replaces_and_deletes_leftovers() {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::start(directory.path(), &[]);
    let call = |method: &str, path: &str, body: &Value| {
        let (mut connection, body) = (
            TcpStream::connect(&member.address).unwrap(),
            body.to_string(),
        );
        let head = format!("Host: localhost\r\nContent-Length: {}", body.len());
        write!(
            connection,
            "{method} /v1/default/{path} HTTP/1.0\r\n{head}\r\n\r\n{body}"
        )
        .unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        let (_, body) = response.split_once("\r\n\r\n").unwrap();
        serde_json::from_str::<Value>(body).unwrap_or_default()
    };
    let object = directory.path().join("object");
    let request = |last_step: &str| {
        let properties = json!({
            "environment": { "DIR": object },
            "create": format!("mkdir $DIR && {last_step}"),
            "read": "test -d $DIR",
            "delete": "rmdir $DIR",
        });
        let resources = json!({ "site": { "type": "Anneal::Command", "properties": properties } });
        let template = json!({ "heat_template_version": "rocky", "resources": resources });
        json!({ "stack_name": "shop", "template": template })
    };
    let created = call("POST", "stacks", &request("false"));
    let path = format!("stacks/shop/{}", created["stack"]["id"].as_str().unwrap());
    let until = |status: &str| {
        eventually(status, TEST_TIMEOUT, || {
            let stack = call("GET", &path, &json!({}))["stack"].take();
            let is_reached = stack["stack_status"] == status;
            is_reached
                .then(|| stack.to_string())
                .ok_or(stack.to_string())
        })
    };
    assert_contains(&until("CREATE_FAILED"), &["Resource CREATE failed"]);
    call("PUT", &path, &request("true"));
    until("UPDATE_COMPLETE");
    call("PUT", &path, &request("false"));
    until("UPDATE_FAILED");
    assert!(object.exists());
    call("DELETE", &path, &json!({}));
    until("DELETE_COMPLETE");
    assert!(!object.exists());
}

const COUNTED: &str = "
resources:
  site:
    type: Anneal::Command
    properties:
      create: mkdir -p site && echo >> creates
      read: test -d site
      delete: rm -r site";

#[test]
fn corrected_read_keeps_the_object_but_still_finds_it_missing() {
    let project = Project::new(&COUNTED.replace("-d site", "-d stie"));
    project.run("apply shop.yaml --yes", 0);
    project.write_template("shop.yaml", COUNTED);
    project.run("apply shop.yaml --yes", 0);
    assert_eq!(project.read("creates"), "\n");
    project.run("plan shop.yaml --detailed-exitcode", 0);

    std::fs::remove_dir(project.path("site")).unwrap();
    project.write_template("shop.yaml", &COUNTED.replace("-d site", "-e site"));
    project.run("apply shop.yaml --yes", 0);
    assert_eq!(project.read("creates"), "\n\n");
}

#[test]
fn missing_object_is_created_although_its_edited_read_works_only_afterwards() {
    let project = Project::new(COUNTED);
    project.run("apply shop.yaml --yes", 0);
    std::fs::remove_dir(project.path("site")).unwrap();
    // `ls` exits with 2, which means "cannot tell".
    let edited = COUNTED.replace("read: test -d", "read_needs_create: true\n      read: ls");
    project.write_template("shop.yaml", &edited);
    project.run("apply shop.yaml --yes", 0);
    assert_eq!(project.read("creates"), "\n\n");
}

#[test]
fn failed_update_runs_once_for_each_apply() {
    let template = |version: u32| {
        format!(
            "
resources:
  schema:
    type: Anneal::Command
    properties:
      environment: {{ VERSION: '{version}' }}
      create: 'true'
      update: echo >> migrations; exit 1"
        )
    };
    let project = Project::new(&template(1));
    project.run("apply shop.yaml --yes", 0);
    project.write_template("shop.yaml", &template(2));
    for migrations in ["\n", "\n\n"] {
        project.run("apply shop.yaml --yes", 3);
        assert_eq!(project.read("migrations"), migrations);
    }
}
