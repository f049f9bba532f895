//! What a person sees while a change runs, and how it is told that it did not come to its end.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::program::{Ended, anneal_in, command};
use anneal_test_support::wait_for_path;
use serde_json::Value;
use tempfile::TempDir;

/// A command that ends when the file `go` is there, and what a parameter says.
const GATED: &str = "heat_template_version: 2021-04-16
parameters:
  who: { type: string }
resources:
  live: { type: Anneal::File, properties: { path: HOME/live, content: { get_param: who } } }
  gate:
    type: Anneal::Command
    properties:
      create: 'touch HOME/begun; until [ -e HOME/go ]; do sleep 0.05; done'
      delete: 'true'
";

fn directory(template: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    write(directory.path(), template);
    directory
}

fn write(here: &Path, template: &str) {
    let text = template.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
}

fn start(here: &Path, arguments: &[&str]) -> Child {
    let child = command()
        .current_dir(here)
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    child.expect("the binary starts")
}

fn ended(child: Child) -> Ended {
    child.wait_with_output().expect("it ends").into()
}

/// Somebody else, who asks the member that the `up` in this directory runs.
fn colleague(here: &Path, arguments: &[&str]) -> Ended {
    let address = fs::read_to_string(here.join(".anneal/address")).expect("it says where it is");
    let asked = anneal_in(
        here,
        &[&["--endpoints", address.trim()], arguments].concat(),
    );
    assert_eq!(asked.code, 0, "{arguments:?}: {}", asked.stderr);
    asked
}

fn json(here: &Path, arguments: &[&str]) -> Value {
    let ended = anneal_in(here, &[arguments, &["-o", "json"]].concat());
    assert_eq!(ended.code, 0, "{arguments:?}: {}", ended.stderr);
    serde_json::from_str(&ended.stdout).expect("an answer in JSON")
}

#[test]
fn who_is_overtaken_by_another_revision_is_told_so() {
    for form in ["table", "json"] {
        let directory = directory(GATED);
        let here = directory.path();
        let up = ["up", "-f", "shop.yaml", "-p", "who=anna", "-o", form];
        let anna = start(here, &up);
        wait_for_path(&here.join("begun"));
        colleague(
            here,
            &[
                "stack",
                "update",
                "shop",
                "-f",
                "shop.yaml",
                "-p",
                "who=ben",
            ],
        );
        fs::write(here.join("go"), "").expect("the gate opens");
        let anna = ended(anna);
        assert_eq!(anna.code, 5, "{}{}", anna.stdout, anna.stderr);
        assert!(anna.stderr.contains("revision 2"), "{}", anna.stderr);
        if form == "json" {
            let stack: Value = serde_json::from_str(&anna.stdout).expect("the stack as it is");
            assert_eq!(stack["revision"], 2, "{stack}");
        }
    }
}

#[test]
fn the_same_declaration_by_somebody_else_overtakes_nobody() {
    let directory = directory(GATED);
    let here = directory.path();
    let anna = start(here, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&here.join("begun"));
    colleague(
        here,
        &[
            "stack",
            "update",
            "shop",
            "-f",
            "shop.yaml",
            "-p",
            "who=anna",
        ],
    );
    fs::write(here.join("go"), "").expect("the gate opens");
    let anna = ended(anna);
    assert_eq!(anna.code, 0, "{}{}", anna.stdout, anna.stderr);
    assert!(
        anna.stdout.contains("2 created: gate, live"),
        "{}",
        anna.stdout
    );
}

#[test]
fn who_follows_a_stack_that_somebody_deletes_is_told_so() {
    let directory = directory(GATED);
    let here = directory.path();
    let anna = start(here, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&here.join("begun"));
    colleague(here, &["stack", "delete", "shop"]);
    fs::write(here.join("go"), "").expect("the gate opens");
    let anna = ended(anna);
    assert_eq!(anna.code, 5, "{}{}", anna.stdout, anna.stderr);
    assert!(anna.stderr.contains("delete"), "{}", anna.stderr);
}

#[test]
fn a_stack_that_goes_back_by_itself_has_failed_and_its_events_say_where_it_goes() {
    let template = |command: &str| {
        format!(
            "heat_template_version: 2021-04-16
resources:
  c: {{ type: Anneal::Command, properties: {{ create: \"{command}\", delete: 'true' }} }}
"
        )
    };
    let directory = directory(&template("true"));
    let here = directory.path();
    let up = ["up", "-f", "shop.yaml", "--on-failure", "rollback"];
    let first = anneal_in(here, &up);
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
    write(here, &template("echo the moon is full >&2; exit 7"));
    let second = anneal_in(here, &up);
    assert_eq!(second.code, 3, "{}{}", second.stdout, second.stderr);
    assert!(second.stderr.contains("went back"), "{}", second.stderr);
    let events = json(here, &["stack", "events", "shop"]);
    let events = events.as_array().expect("a list");
    let revised = events.iter().filter(|event| event["kind"] == "revised");
    let said: Vec<_> = revised
        .map(|event| (event["revision"].as_u64(), event["back_to"].as_u64()))
        .collect();
    let wanted = [(Some(1), None), (Some(2), None), (Some(3), Some(1))];
    assert_eq!(said, wanted);
}

#[test]
fn where_nobody_watches_it_is_said_from_time_to_time_what_runs() {
    let directory = directory(GATED);
    let here = directory.path();
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    let often = ["--progress-interval", "600ms"];
    let mut child = start(here, &[&up[..], &often].concat());
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(
        child.stdout.take().expect("a pipe"),
    ));
    let line = lines.find_map(|line| {
        let line = line.expect("text");
        line.contains("running: gate (create, ").then_some(line)
    });
    let line = line.expect("it says so before it ends");
    assert!(line.starts_with("1 of 2 settled; "), "{line}");
    fs::write(here.join("go"), "").expect("the gate opens");
    lines.for_each(drop);
    assert_eq!(ended(child).code, 0);
}

#[test]
fn a_program_reads_nothing_but_the_stack() {
    let template = GATED.replace("until [ -e HOME/go ]; do sleep 0.05; done", "sleep 1.5");
    let directory = directory(&template);
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna", "-o", "json"];
    let up = anneal_in(directory.path(), &up);
    assert_eq!((up.code, up.stderr.as_str()), (0, ""));
    let stack: Value = serde_json::from_str(&up.stdout).expect("one object");
    assert_eq!(stack["status"], "converged");
}

/// Runs a command that waits for the gate, which opens once these words were said on standard error.
fn told_aside(here: &Path, arguments: &[&str], words: &str) -> Ended {
    let mut child = start(here, arguments);
    let stderr = child.stderr.take().expect("a pipe");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(stderr));
    let told = lines.any(|line| line.expect("text").contains(words));
    assert!(told, "nobody said {words:?}");
    fs::write(here.join("go"), "").expect("the gate opens");
    lines.for_each(drop);
    let ended = ended(child);
    assert_eq!(ended.code, 0, "{}", ended.stdout);
    ended
}

#[test]
fn a_job_that_reads_json_is_told_beside_it_what_runs_if_it_says_how_often() {
    let directory = directory(GATED);
    let often = ["--progress-interval", "600ms", "-o", "json"];
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    let up = [&up[..], &often].concat();
    let up = told_aside(directory.path(), &up, "running: gate (create, ");
    let stack: Value = serde_json::from_str(&up.stdout).expect("one object");
    assert_eq!(stack["status"], "converged");
}

#[test]
fn it_is_said_that_a_restart_waits_for_a_process_to_be_healthy() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  daemon:
    type: Anneal::Process
    properties:
      command: 'touch HOME/begun; exec sleep 1000'
      health: { command: 'test -e HOME/go' }
",
    );
    let here = directory.path();
    let up = start(here, &["up", "-f", "shop.yaml"]);
    wait_for_path(&here.join("begun"));
    fs::write(here.join("go"), "").expect("it is healthy");
    assert_eq!(ended(up).code, 0);
    fs::remove_file(here.join("go")).expect("it is there");
    let restart = ["resource", "restart", "shop", "daemon"];
    let often = ["--progress-interval", "200ms"];
    let restart = [&restart[..], &often].concat();
    told_aside(here, &restart, "daemon is being started again, for ");
    assert_eq!(anneal_in(here, &["down", "shop"]).code, 0);
}

#[test]
fn the_reason_of_a_failure_is_told_once_with_how_many_wait_for_it() {
    let mut template = "heat_template_version: 2021-04-16
resources:
  base:
    type: Anneal::Command
    properties: { create: 'echo the disk of the moon is full >&2; exit 7', delete: 'true' }
"
    .to_owned();
    for number in 0..10 {
        template.push_str(&format!(
            "  d{number}: {{ type: OS::Heat::Value, depends_on: base, properties: {{ value: 1 }} }}\n"
        ));
    }
    let directory = directory(&template);
    let up = anneal_in(directory.path(), &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    let reason = "the disk of the moon is full";
    assert_eq!(up.stderr.matches(reason).count(), 1, "{}", up.stderr);
    assert!(up.stderr.contains("10 resources wait"), "{}", up.stderr);
    assert_eq!(up.stderr.matches("failed").count(), 2, "{}", up.stderr);
    assert_eq!(up.stdout.matches(reason).count(), 1, "{}", up.stdout);
}

#[test]
fn hints_never_undo_what_was_asked_for() {
    let directory = directory(GATED);
    let here = directory.path();
    fs::write(here.join("go"), "").expect("the gate is open");
    let up = anneal_in(here, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let hinted = |arguments: &[&str], hint: &str| {
        let ended = anneal_in(here, arguments);
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        assert!(ended.stderr.contains(hint), "{hint}: {}", ended.stderr);
        assert!(!ended.stderr.contains("anneal up"), "{}", ended.stderr);
    };
    let resume = "anneal stack resume shop --wait";
    hinted(&["stack", "pause", "shop"], resume);
    let update = [
        "stack",
        "update",
        "shop",
        "-f",
        "shop.yaml",
        "-p",
        "who=ben",
    ];
    hinted(&update, resume);
    let resumed = anneal_in(here, &["stack", "resume", "shop", "--wait"]);
    assert_eq!(resumed.code, 0, "{}", resumed.stderr);
    let live = fs::read_to_string(here.join("live"));
    assert_eq!(live.expect("it was made"), "ben");

    hinted(&["stack", "delete", "shop"], "anneal down shop");
    let down = anneal_in(here, &["down", "shop"]);
    assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
    assert!(down.stdout.contains("deleted: gate"), "{}", down.stdout);
    assert!(!here.join("live").exists());
}

#[test]
fn what_was_left_to_do_does_not_run_ahead_of_the_next_change() {
    let directory = directory(GATED);
    let here = directory.path();
    fs::write(here.join("go"), "").expect("the gate is open");
    let up = ["up", "-f", "shop.yaml", "-p", "who=anna"];
    assert_eq!(anneal_in(here, &up).code, 0);
    fs::remove_file(here.join("begun")).expect("it was begun");
    assert_eq!(anneal_in(here, &["stack", "delete", "shop"]).code, 0);

    assert_eq!(anneal_in(here, &["down", "another"]).code, 1);
    assert!(here.join("live").exists());
    let again = anneal_in(here, &up);
    assert_eq!(again.code, 0, "{}{}", again.stdout, again.stderr);
    assert!(!here.join("begun").exists(), "{}", again.stdout);
}

#[test]
fn a_watch_begins_with_the_newest_revision() {
    let directory = directory(GATED);
    let here = directory.path();
    fs::write(here.join("go"), "").expect("the gate is open");
    for who in ["who=anna", "who=ben"] {
        let up = anneal_in(here, &["up", "-f", "shop.yaml", "-p", who]);
        assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    }
    fs::remove_file(here.join("go")).expect("it was there");
    fs::remove_file(here.join("begun")).expect("it was begun");
    write(
        here,
        &GATED.replace("touch HOME/begun;", "touch HOME/begun; true;"),
    );
    let up = start(here, &["up", "-f", "shop.yaml", "-p", "who=carl"]);
    wait_for_path(&here.join("begun"));
    let address = fs::read_to_string(here.join(".anneal/address")).expect("it says where it is");
    let watch = ["--endpoints", address.trim(), "stack", "watch", "shop"];
    let mut watch = start(here, &watch);
    let stdout = watch.stdout.take().expect("a pipe");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(stdout));
    let mut next = || lines.next().expect("a line").expect("text");
    assert!(next().contains("earlier events: anneal stack events shop"));
    let first = next();
    assert!(first.contains("revision 3"), "{first}");
    watch.kill().expect("it runs");
    watch.wait().expect("it ends");
    fs::write(here.join("go"), "").expect("the gate opens");
    let up = ended(up);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
}

/// Whom and what a line of progress tells of.
fn event(line: &str) -> Option<String> {
    let mut columns = line.split("  ");
    let is_event = columns.next()?.ends_with('Z');
    is_event.then_some(())?;
    Some(format!("{} {}", columns.next()?, columns.next()?))
}

#[test]
fn what_was_done_is_told_each_time_however_quick_it_was() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  f: { type: Anneal::File, properties: { path: HOME/f, content: x } }
  v: { type: OS::Heat::Value, properties: { value: 1 } }
",
    );
    let here = directory.path();
    // What there is to say of a change in `v` may all be in the entry of the log that the change itself is.
    let up = ["f created", "shop converged", "shop revised", "v created"];
    let down = [
        "f instance deleted",
        "shop deleted",
        "shop deleting",
        "shop revised",
        "v instance deleted",
    ];
    // Every second deletion was over before it could be followed.
    for round in 0..8 {
        for (arguments, events, sum) in [
            (
                ["up", "-f", "shop.yaml"].as_slice(),
                up.as_slice(),
                "2 created: f, v",
            ),
            (&["down", "shop"], &down, "2 deleted: f, v"),
        ] {
            let ended = anneal_in(here, arguments);
            assert_eq!(ended.code, 0, "{}{}", ended.stdout, ended.stderr);
            let mut told: Vec<String> = ended.stdout.lines().filter_map(event).collect();
            told.sort();
            assert_eq!(told, events, "{arguments:?} {round}: {}", ended.stdout);
            assert!(ended.stdout.contains(sum), "{}", ended.stdout);
        }
    }
    json(here, &["up", "-f", "shop.yaml"]);
    let gone = json(here, &["down", "shop"]);
    assert_eq!(
        (&gone["status"], &gone["revision"]),
        (&"deleted".into(), &2.into())
    );
    assert!(gone["id"].as_u64() > Some(0), "{gone}");
}

#[test]
fn an_output_that_waits_for_its_resource_is_no_trouble_to_tell_programs_of() {
    let waits = format!("{GATED}outputs:\n  o: {{ value: {{ get_attr: [live, path] }} }}\n");
    let directory = directory(&waits);
    let here = directory.path();
    let anna = start(here, &["up", "-f", "shop.yaml", "-p", "who=anna"]);
    wait_for_path(&here.join("begun"));
    let update = [
        "stack",
        "update",
        "shop",
        "-f",
        "shop.yaml",
        "-p",
        "who=ben",
    ];
    let gate = fs::read_to_string(here.join("shop.yaml")).expect("a template");
    let gate = gate.replace("get_attr: [live, path]", "get_attr: [gate, output]");
    fs::write(here.join("shop.yaml"), gate).expect("a template");
    let update = colleague(here, &[&update[..], &["-o", "json"]].concat());
    let stack: Value = serde_json::from_str(&update.stdout).expect("one object");
    assert_eq!(stack["outputs"]["o"], Value::Null, "{stack}");
    assert!(stack["output_errors"]["o"].is_string(), "{stack}");
    assert_eq!(update.stderr, "");
    fs::write(here.join("go"), "").expect("the gate opens");
    ended(anna);
}

/// An output's name, which is anybody's text.
const ODD: &str = "odd\nerror: disk on fire";

#[test]
fn an_output_without_a_value_says_why_to_programs_too() {
    let directory = directory(
        "heat_template_version: 2021-04-16
resources:
  v: { type: OS::Heat::Value, properties: { value: [a] } }
outputs:
  good: { value: { get_attr: [v, value] } }
  url: { value: { str_replace: { template: x, params: { get_attr: [v, value] } } } }
  \"odd\\nerror: disk on fire\": { value: { str_replace: { template: x, params: { get_attr: [v, value] } } } }
",
    );
    let here = directory.path();
    for arguments in [
        ["up", "-f", "shop.yaml"].as_slice(),
        &["stack", "show", "shop"],
        &["stack", "outputs", "shop"],
    ] {
        let ended = anneal_in(here, &[arguments, &["-o", "json"]].concat());
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        assert!(
            ended.stderr.contains("output url is null: "),
            "{}",
            ended.stderr
        );
        let pretends = ended.stderr.lines().any(|line| line.starts_with("error"));
        assert!(!pretends, "{}", ended.stderr);
        let answer: Value = serde_json::from_str(&ended.stdout).expect("one object");
        let Some(outputs) = answer.get("outputs") else {
            let wanted = serde_json::json!({ "good": ["a"], "url": null, ODD: null });
            assert_eq!(answer, wanted);
            continue;
        };
        assert_eq!(outputs["url"], Value::Null);
        let errors = answer["output_errors"].as_object().expect("an object");
        assert_eq!(errors.keys().collect::<Vec<_>>(), [ODD, "url"]);
    }
    let one = anneal_in(here, &["stack", "outputs", "shop", "url"]);
    assert_eq!(one.code, 1, "{}", one.stdout);
    assert!(
        one.stderr.contains("output url has no value: "),
        "{}",
        one.stderr
    );
}
