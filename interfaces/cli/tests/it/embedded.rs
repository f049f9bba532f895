//! `anneal up` and `down` as people use them: with no cluster named, in a directory of their own.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::program::{Ended, anneal_in, command};
use anneal_test_support::wait_for_path;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn write(directory: &TempDir, name: &str, text: &str) {
    let home = directory.path().display().to_string();
    fs::write(directory.path().join(name), text.replace("HOME", &home)).expect("a file");
}

const SITE: &str = "heat_template_version: 2021-04-16
parameters:
  greeting: { type: string, default: hello }
resources:
  secret: { type: OS::Heat::RandomString }
  home: { type: Anneal::Directory, properties: { path: HOME/site } }
  page:
    type: Anneal::File
    properties:
      path: { list_join: ['/', [{ get_attr: [home, path] }, index.html]] }
      content:
        str_replace:
          template: { get_file: page.txt }
          params: { GREETING: { get_param: greeting }, SECRET: { get_attr: [secret, value] } }
outputs:
  page: { value: { get_attr: [page, path] } }
  secret: { value: { get_attr: [secret, value] } }
";

/// One command that takes its time, and writes down that it was done.
const SLOW: &str = "heat_template_version: 2021-04-16
resources:
  slow:
    type: Anneal::Command
    properties:
      create: 'touch HOME/begun; while [ -e HOME/held ]; do sleep 0.05; done; sleep 2; echo made >> HOME/journal'
      read: test -e HOME/journal
      delete: 'true'
";

/// Starts `up` on [`SLOW`] and keeps its create command running until `action` has returned.
fn during_slow_create(directory: &TempDir, action: impl FnOnce(&Child)) -> Child {
    let held = directory.path().join("held");
    fs::write(&held, "").expect("the directory is writable");
    let child = start(directory, &["up", "-f", "slow.yaml"]);
    wait_for_path(&directory.path().join("begun"));
    action(&child);
    fs::remove_file(held).expect("the file exists");
    child
}

fn json(directory: &Path, arguments: &[&str]) -> Value {
    let ended = anneal_in(directory, &[arguments, &["-o", "json"]].concat());
    assert_eq!(ended.code, 0, "{arguments:?}: {}", ended.stderr);
    serde_json::from_str(&ended.stdout).expect("an answer in JSON")
}

fn start(directory: &TempDir, arguments: &[&str]) -> Child {
    command()
        .current_dir(directory.path())
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts")
}

fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_raw(child.id().cast_signed()).expect("a process");
    kill_process(pid, signal).expect("our child takes signals");
}

fn ended(child: Child) -> Ended {
    child.wait_with_output().expect("it ends").into()
}

#[test]
fn a_stack_comes_up_changes_and_goes_down() {
    let directory = directory();
    let here = directory.path();
    write(&directory, "site.yaml", SITE);
    write(&directory, "page.txt", "GREETING SECRET");

    let up = anneal_in(here, &["up", "-f", "site.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let page = here.join("site/index.html");
    let stack = json(here, &["stack", "show", "site"]);
    let secret = stack["outputs"]["secret"].as_str().expect("a secret");
    assert_eq!(
        fs::read_to_string(&page).expect("a page"),
        format!("hello {secret}")
    );
    assert!(!up.stdout.contains(secret), "{}", up.stdout);

    let again = anneal_in(here, &["up", "-f", "site.yaml"]);
    assert_eq!(again.code, 0, "{}", again.stderr);
    assert!(
        again.stdout.starts_with("nothing to do"),
        "{}",
        again.stdout
    );

    let changed = anneal_in(here, &["up", "-f", "site.yaml", "-p", "greeting=bye"]);
    assert_eq!(changed.code, 0, "{}", changed.stderr);
    assert_eq!(
        fs::read_to_string(&page).expect("a page"),
        format!("bye {secret}")
    );

    let down = anneal_in(here, &["down"]);
    assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
    assert!(!here.join("site").exists());
    assert_eq!(json(here, &["stack", "list"]), Value::Array(Vec::new()));
    assert_eq!(anneal_in(here, &["stack", "show", "site"]).code, 1);
}

#[test]
fn a_reader_that_goes_away_does_not_stop_the_stack() {
    let directory = directory();
    write(&directory, "slow.yaml", SLOW);
    let mut child = start(&directory, &["up", "-f", "slow.yaml"]);
    drop(child.stdout.take());
    let up = ended(child);
    assert_eq!((up.code, up.stderr.as_str()), (0, ""));
    let journal = directory.path().join("journal");
    assert_eq!(fs::read_to_string(journal).expect("it was made"), "made\n");
}

#[test]
fn a_preview_changes_nothing_and_its_plan_is_applied_as_shown() {
    let directory = directory();
    let here = directory.path();
    write(&directory, "site.yaml", SITE);
    write(&directory, "page.txt", "GREETING SECRET");
    let preview = json(here, &["up", "-f", "site.yaml", "--preview"]);
    assert_eq!(preview["create"], 3, "{preview}");
    assert!(!here.join("site").exists());
    assert_eq!(anneal_in(here, &["stack", "show", "site"]).code, 1);
    let plan = preview["plan_id"].as_str().expect("a plan");
    let stale = anneal_in(
        here,
        &[
            "up",
            "-f",
            "site.yaml",
            "--plan",
            plan,
            "-p",
            "greeting=bye",
        ],
    );
    assert_eq!(stale.code, 1, "{}", stale.stdout);
    let up = anneal_in(here, &["up", "-f", "site.yaml", "--plan", plan]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
}

#[test]
fn who_only_asks_begins_nothing_of_what_is_left_to_do() {
    let directory = directory();
    let here = directory.path();
    let stack = |file: &str, content: &str| {
        format!(
            "heat_template_version: 2021-04-16
resources:
  note: {{ type: Anneal::File, properties: {{ path: HOME/{file}, content: {content} }} }}
"
        )
    };
    write(&directory, "shop.yaml", &stack("note", "old"));
    write(&directory, "other.yaml", &stack("other", "new"));
    json_or_text(here, &["up", "-f", "shop.yaml"]);
    write(&directory, "shop.yaml", &stack("note", "new"));
    json_or_text(here, &["stack", "update", "shop", "-f", "shop.yaml"]);
    for question in [
        ["up", "-f", "shop.yaml", "--preview"].as_slice(),
        &["stack", "preview", "shop", "-f", "shop.yaml"],
        &["stack", "create", "other", "-f", "other.yaml"],
        &["up", "-f", "shop.yaml", "--preview"],
    ] {
        json_or_text(here, question);
        let note = fs::read_to_string(here.join("note")).expect("it was made");
        assert_eq!(note, "old", "{question:?}");
        assert!(!here.join("other").exists(), "{question:?}");
    }
    json_or_text(here, &["up", "-f", "shop.yaml"]);
    let note = fs::read_to_string(here.join("note")).expect("it was made");
    assert_eq!(note, "new");
}

#[test]
fn a_failure_is_told_in_the_providers_words() {
    let directory = directory();
    write(
        &directory,
        "bad.yaml",
        "heat_template_version: 2021-04-16
resources:
  c:
    type: Anneal::Command
    properties: { create: 'echo the disk of the moon is full >&2; exit 7', delete: 'true' }
",
    );
    let up = anneal_in(directory.path(), &["up", "-f", "bad.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    for words in ["the disk of the moon is full", "exit code 7"] {
        assert!(up.stderr.contains(words), "{}", up.stderr);
    }
}

#[test]
fn a_failure_that_repeats_a_hidden_parameter_is_told_without_it() {
    let directory = directory();
    let template = "heat_template_version: 2021-04-16
parameters:
  password: { type: string, hidden: true, default: swordfish }
resources:
  leak:
    type: Anneal::Command
    properties:
      create:
        str_replace:
          template: 'echo \"{\\\"said\\\": \\\"it is PW\\\"}\"'
          params: { PW: { get_param: password } }
  login:
    type: Anneal::Command
    properties:
      environment: { PASSWORD: { get_param: password } }
      create: 'echo no such user with $PASSWORD >&2; exit 3'
";
    write(&directory, "stack.yaml", template);
    let up = ["up", "-f", "stack.yaml", "-p", "password=swordfish"];
    let ended = anneal_in(directory.path(), &up);
    let told = ended.stdout + &ended.stderr;
    assert!(told.contains("no such user with ***"), "{told}");
    let name = json(directory.path(), &["stack", "list"])[0]["name"].clone();
    let name = name.as_str().expect("a name");
    for question in [
        vec!["stack", "events", name],
        vec!["resource", "show", name, "login"],
        vec!["resource", "show", name, "leak"],
        vec!["resource", "show", name, "leak", "-o", "json"],
        vec!["stack", "show", name, "--template"],
    ] {
        let answer = json_or_text(directory.path(), &question);
        assert!(!answer.contains("swordfish"), "{question:?}: {answer}");
    }
}

fn json_or_text(directory: &Path, arguments: &[&str]) -> String {
    let ended = anneal_in(directory, arguments);
    assert_eq!(ended.code, 0, "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

#[test]
fn an_interrupted_up_finishes_what_runs_and_the_next_one_goes_on() {
    let directory = directory();
    // Longer than a member that others take over from waits when it is told to stop.
    write(
        &directory,
        "slow.yaml",
        &SLOW.replace("sleep 2", "sleep 12"),
    );
    let child = during_slow_create(&directory, |child| signal(child, Signal::INT));
    let detached = ended(child);
    assert_eq!(detached.code, 4, "{}{}", detached.stdout, detached.stderr);
    let told = detached.stderr.matches("finishing what runs").count();
    assert_eq!(told, 1, "{}", detached.stderr);
    let journal = directory.path().join("journal");
    assert_eq!(
        fs::read_to_string(&journal).expect("it was finished"),
        "made\n"
    );
    let up = anneal_in(directory.path(), &["up", "-f", "slow.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    assert_eq!(fs::read_to_string(&journal).expect("a journal"), "made\n");
}

#[test]
fn a_killed_up_is_resumed_by_the_next_one_and_nothing_is_made_twice() {
    let directory = directory();
    write(&directory, "slow.yaml", SLOW);
    let child = during_slow_create(&directory, |child| signal(child, Signal::KILL));
    ended_by_signal(child);
    let up = anneal_in(directory.path(), &["up", "-f", "slow.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let journal = fs::read_to_string(directory.path().join("journal")).expect("a journal");
    assert_eq!(journal, "made\n", "{}", up.stdout);
}

fn ended_by_signal(child: Child) {
    let status = child.wait_with_output().expect("it ends").status;
    assert_eq!(status.code(), None, "{status}");
}

#[test]
fn a_directory_in_use_can_be_asked_and_refuses_a_second_up() {
    let directory = directory();
    let here = directory.path();
    write(&directory, "slow.yaml", SLOW);
    let first = ended(during_slow_create(&directory, |_| {
        let second = anneal_in(here, &["up", "-f", "slow.yaml"]);
        assert_eq!(second.code, 1, "{}", second.stdout);
        assert!(second.stderr.contains("in use"), "{}", second.stderr);
        let shown = anneal_in(here, &["stack", "show", "slow"]);
        assert_eq!(shown.code, 0, "{}", shown.stderr);
    }));
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
}

#[test]
fn an_invalid_template_is_told_all_at_once_and_makes_nothing() {
    let directory = directory();
    let here = directory.path();
    write(
        &directory,
        "wrong.yaml",
        "heat_template_version: 2021-04-16
resources:
  a: { type: OS::Heat::Nome }
  b:
    type: Anneal::File
    properties: { path: /tmp/b, contents: { get_file: missing.txt } }
",
    );
    let problems = anneal_in(here, &["validate", "-f", "wrong.yaml", "-o", "json"]);
    assert_eq!(problems.code, 1, "{}", problems.stderr);
    let problems: Value = serde_json::from_str(&problems.stdout).expect("an array");
    let lines: Vec<_> = problems
        .as_array()
        .expect("an array")
        .iter()
        .map(|problem| problem["line"].as_u64())
        .collect();
    assert!(
        lines.contains(&Some(3)) && lines.contains(&Some(6)),
        "{problems}"
    );
    assert_eq!(anneal_in(here, &["up", "-f", "wrong.yaml"]).code, 1);
    write(
        &directory,
        "wrong.yaml",
        "heat_template_version: 2021-04-16\nresources: {}\n",
    );
    assert_eq!(anneal_in(here, &["validate", "wrong.yaml"]).code, 0);
}

#[test]
fn more_errors_than_are_listed_are_counted_everywhere() {
    let directory = directory();
    let here = directory.path();
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for number in 0..150 {
        template.push_str(&format!("  r{number}: {{ type: OS::Heat::Nome }}\n"));
    }
    write(&directory, "wrong.yaml", &template);
    let count = "150 errors, the first 100 listed";
    let validated = anneal_in(here, &["validate", "wrong.yaml"]);
    assert!(validated.stdout.contains(count), "{}", validated.stdout);
    let up = anneal_in(here, &["up", "-f", "wrong.yaml"]);
    assert!(up.stderr.contains(count), "{}", up.stderr);
    let listed = anneal_in(here, &["validate", "wrong.yaml", "-o", "json"]);
    let listed: Vec<Value> = serde_json::from_str(&listed.stdout).expect("an array");
    assert_eq!(listed.len(), 101);
    assert_eq!(listed[100]["message"], "50 more errors not listed");
}

#[test]
fn what_is_wrong_with_an_environment_is_counted_to_it_and_an_empty_one_is_named() {
    let directory = directory();
    let here = directory.path();
    let template = "heat_template_version: 2021-04-16
parameters: { city: { type: string } }
resources: {}
";
    write(&directory, "c.yaml", template);
    let validate = ["validate", "c.yaml", "-e", "e.yaml"];
    write(
        &directory,
        "e.yaml",
        "parameters: { city: Bern }\nparamters: {}\n",
    );
    let wrong = anneal_in(here, &validate);
    let last = wrong.stdout.lines().last();
    assert_eq!(last, Some("e.yaml: 1 error"), "{}", wrong.stdout);
    for empty in ["", "\n", "# parameters: { city: Bern }\n"] {
        write(&directory, "e.yaml", empty);
        let told = anneal_in(here, &validate).stdout;
        assert!(
            told.contains("e.yaml: warning: the text is empty"),
            "{told}"
        );
        assert!(told.contains("parameters.city: it has no value"), "{told}");
        assert_eq!(told.lines().last(), Some("1 error, 1 warning"));
    }
}

#[test]
fn what_no_option_allows_is_said_to_be_so() {
    let directory = directory();
    let here = directory.path();
    let value = format!("{}1{}", "[".repeat(300), "]".repeat(300));
    let resources =
        format!(r#"{{"v": {{"type": "OS::Heat::Value", "properties": {{"value": {value}}}}}}}"#);
    let json = format!(r#"{{"heat_template_version": "2021-04-16", "resources": {resources}}}"#);
    let yaml = format!("heat_template_version: 2021-04-16\nresources: {resources}\n");
    for (file, text, told) in [
        ("deep.json", json, "no option allows more"),
        ("deep.yaml", yaml, "properties and outputs 126 at most"),
    ] {
        write(&directory, file, &text);
        let ended = anneal_in(here, &["validate", file, "--max-nesting", "1024"]);
        assert_eq!(ended.code, 1);
        assert!(ended.stdout.contains(told), "{}", ended.stdout);
    }
}
