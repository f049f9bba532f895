//! Tests the outputs that a template marks with `sensitive: true`.

use anneal_test_configurations::Project;
use anneal_test_support::Anneal;

use crate::masks::viewer;

const SECRET: &str = "swordfish";

const DATABASE: &str = "
heat_template_version: 2021-04-16
resources:
  host: { type: OS::Heat::Value, properties: { value: db.internal } }
outputs:
  host: { value: { get_attr: [host, value] }, sensitive: false }
  password: { value: swordfish, sensitive: true }
  url:
    value: { list_join: ['@', [swordfish, { get_attr: [host, value] }]] }
    sensitive: true
";

/// Uses the outputs of `DATABASE`, which the resource `db` provides.
const USER: &str = "
heat_template_version: 2021-04-16
resources:
  db: { type: db.yaml }
  app: { type: OS::Heat::Value, properties: { value: { get_attr: [db, url] } } }
outputs:
  host: { value: { get_attr: [db, host] } }
  url: { value: { get_attr: [app, value] } }
";

fn project() -> Project {
    let project = Project::new("").served();
    project.write("../db.yaml", DATABASE);
    project
}

/// Runs each command, whose words are separated by spaces, as text and as JSON.
#[track_caller]
fn assert_hidden(anneal: &Anneal, commands: &[&str]) {
    for command in commands {
        for format in ["table", "json"] {
            let args = Vec::from_iter(command.split(' ').chain(["-o", format]));
            let printed = format!("{:?}", anneal.ok(&args));
            assert!(!printed.contains(SECRET), "{command}: {printed}");
        }
    }
}

/// Applies `../STACK.yaml`, and checks that only an operator who asks for `url` sees the secret.
fn assert_only_host_is_shown(project: &Project, stack: &str, resources: &[&str]) {
    let file = format!("../{stack}.yaml");
    let operator = project.anneal();
    let changes = [format!("plan {file}"), format!("apply --yes {file}")];
    assert_hidden(&operator, &changes.each_ref().map(String::as_str));
    let viewer = viewer(project);
    let reads = ["show", "history", "events"].map(|it| format!("stack {it} {stack}"));
    let resources = resources.iter();
    let resources = resources.map(|name| format!("resource show {stack} {name}"));
    for command in reads.into_iter().chain(resources) {
        assert_hidden(&operator, &[&command]);
        assert_hidden(&viewer, &[&command]);
    }
    let outputs = ["stack", "show", stack, "--show-secrets"];
    let shown = operator.json(&outputs).unwrap();
    assert_eq!(shown["outputs"]["url"], "swordfish@db.internal");
    let shown = viewer.json(&outputs[..3]).unwrap();
    assert_eq!(shown["outputs"]["host"], "db.internal");
    let refused = viewer.run(&outputs);
    assert!(!format!("{refused:?}").contains(SECRET), "{refused:?}");
    let exported = viewer.ok(&["stack", "export", stack]).out;
    assert!(!exported.contains(SECRET), "{exported}");
}

#[test]
fn sensitive_output_is_shown_only_on_request() {
    let project = project();
    assert_only_host_is_shown(&project, "db", &["host"]);
    assert_eq!(
        project
            .ok(&["output", "--stack", "db", "--raw", "password"])
            .out,
        SECRET
    );
}

#[test]
fn sensitive_output_of_a_nested_template_stays_masked_in_its_parent() {
    let project = project();
    project.write("../app.yaml", USER);
    assert_only_host_is_shown(&project, "app", &["db", "app"]);
}

#[test]
fn sensitive_output_stays_masked_in_a_linked_stack() {
    let project = project();
    project.ok(&["apply", "--yes", "../db.yaml"]);
    let linked = USER.replace("db.yaml", "OS::Heat::Stack, external_id: db");
    project.write("../app.yaml", &linked.replace("[db, ", "[db, outputs, "));
    assert_only_host_is_shown(&project, "app", &["app"]);
}

#[test]
fn sensitive_must_be_a_boolean() {
    let project = Project::new("");
    for value in ["maybe", "1", "null", "{ get_param: is_secret }"] {
        let template = DATABASE.replace("sensitive: false", &format!("sensitive: {value}"));
        project.write("../db.yaml", &template);
        let error = project.fails(&["validate", "../db.yaml"]);
        let expected = "outputs.host.sensitive: must be true or false";
        assert!(error.contains(expected), "{error}");
    }
}
