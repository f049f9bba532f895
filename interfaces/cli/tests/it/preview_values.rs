//! Previews and checks show old and new values, without what is hidden.

use std::fs;
use std::path::Path;

use crate::program::{Ended, anneal_in};
use serde_json::Value;
use tempfile::TempDir;

const STACK: &str = "heat_template_version: 2021-04-16
parameters:
  port: { type: number, default: 80 }
  password: { type: string, hidden: true, default: swordfish }
resources:
  conf:
    type: Anneal::File
    properties:
      path: HOME/conf
      content:
        str_replace:
          template: \"first\\nport = PORT\\nlast\\n\"
          params: { PORT: { get_param: port } }
  login:
    type: Anneal::File
    properties: { path: HOME/login, content: { get_param: password } }
  vault:
    type: Anneal::Directory
    properties: { path: { list_join: [/, [HOME, { get_param: password }]] } }
  copy:
    type: Anneal::Command
    properties:
      environment: { PORT: { get_param: port }, PASSWORD: { get_param: password } }
      create: 'true'
      update: 'true'
      delete: 'true'
outputs:
  password: { value: { get_param: password } }
";

fn directory() -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    run(here, &["up", "-f", "shop.yaml"]);
    directory
}

fn run(here: &Path, arguments: &[&str]) -> Ended {
    let ended = anneal_in(here, arguments);
    let told = format!("{}{}", ended.stdout, ended.stderr);
    assert_eq!(ended.code, 0, "{arguments:?}: {told}");
    assert!(!told.contains("swordfish"), "{arguments:?}: {told}");
    ended
}

#[test]
fn a_preview_shows_from_what_to_what() {
    let directory = directory();
    let here = directory.path();
    let preview = ["up", "-f", "shop.yaml", "--preview", "-p", "port=8080"];
    let shown = run(here, &preview).stdout;
    for line in ["- port = 80\n", "+ port = 8080\n", "environment.PORT: "] {
        assert!(shown.contains(line), "{line}: {shown}");
    }
    assert!(
        !shown.contains("first") && !shown.contains("last"),
        "{shown}"
    );
    assert!(shown.contains("--plan "), "{shown}");

    let shown = run(here, &[&preview[..], &["-o", "json"]].concat()).stdout;
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    let resources = shown["resources"].as_array().expect("a list");
    let conf = resources.iter().find(|it| it["name"] == "conf");
    let change = &conf.expect("it changes")["changes"][0];
    assert_eq!(change["property"], "content");
    assert_eq!(change["before"], "first\nport = 80\nlast\n");
    assert_eq!(change["after"], "first\nport = 8080\nlast\n");
}

#[test]
fn a_hidden_value_is_only_said_to_differ() {
    let directory = directory();
    let here = directory.path();
    let with = |password| ["up", "-f", "shop.yaml", "--preview", "-p", password];
    let table = run(here, &with("password=halibut")).stdout;
    assert!(table.contains("content: a hidden value differs"), "{table}");
    let whole = [&with("password=halibut")[..], &["-o", "json"]].concat();
    let json = run(here, &whole).stdout;
    for shown in [table, json] {
        assert!(!shown.contains("halibut"), "{shown}");
    }

    fs::write(here.join("login"), "somebody's").expect("it is there");
    fs::write(here.join("conf"), "first\nport = 81\nlast\n").expect("it is there");
    let check = run(here, &["stack", "check", "shop"]).stdout;
    assert!(check.contains("content: a hidden value differs"), "{check}");
    for line in ["- port = 81\n", "+ port = 80\n"] {
        assert!(check.contains(line), "{check}");
    }
}

#[test]
fn what_is_hidden_is_in_no_answer() {
    let directory = directory();
    let here = directory.path();
    for question in [
        &["stack", "show", "shop"][..],
        &["stack", "outputs", "shop"],
        &["stack", "resources", "shop"],
        &["stack", "events", "shop"],
        &["stack", "graph", "shop"],
        &["stack", "show", "shop", "--template"],
        &["resource", "show", "shop", "login"],
        &["resource", "show", "shop", "copy"],
        &["resource", "show", "shop", "vault"],
        &["up", "-f", "shop.yaml"],
    ] {
        run(here, question);
        run(here, &[question, &["-o", "json"]].concat());
    }
    let asked = ["stack", "outputs", "shop", "password", "--show-secrets"];
    assert!(anneal_in(here, &asked).stdout.contains("swordfish"));
}

#[test]
fn a_difference_that_is_only_reported_is_shown_with_its_resource() {
    let directory = directory();
    let here = directory.path();
    run(here, &["up", "-f", "shop.yaml", "--drift", "report"]);
    fs::write(here.join("conf"), "first\nport = 81\nlast\n").expect("it is there");
    run(here, &["stack", "check", "shop"]);
    let shown = run(here, &["resource", "show", "shop", "conf"]).stdout;
    assert!(
        shown.contains("port = 81") && shown.contains("port = 80"),
        "{shown}"
    );
}
