//! What the binary makes of a cluster's answers, in both forms, with exit codes: held against the committed copy.
//!
//! `BLESS=1 make test CRATE=anneal ONLY=surface_answers::` writes the copy anew.

use std::path::Path;
use std::process::Stdio;

use crate::canned::CannedCluster;
use crate::program::{Ended, anneal_in, command, compare_with_golden};
use serde_json::Value;

const TEMPLATE: &str =
    "heat_template_version: 2021-04-16\nresources:\n  a: { type: OS::Heat::Nome }\n";

/// Every question, in both forms: at least one for each verb.
const QUESTIONS: &[&str] = &[
    "stack list",
    "stack list --namespace empty",
    "stack show web",
    "stack show web --show-secrets",
    "stack show nothing",
    "stack show web --template",
    "stack resources web",
    "stack resources web --phase failed",
    "stack resources nothing",
    "stack outputs web",
    "stack outputs web ports",
    "stack outputs web password",
    "stack outputs web later",
    "stack outputs web nonsense",
    "stack events web",
    "stack events web --last 1",
    "stack history web",
    "stack history web --last 1",
    "stack history nothing",
    "stack watch web",
    "stack graph web",
    "stack explain slow",
    "stack check web",
    "stack preview web -f stack.yaml",
    "stack import web page /srv/page",
    "stack import web page /srv/page --preview",
    "stack adopt slow -f stack.yaml",
    "stack export web",
    "stack abandon gone --wait",
    "stack suspend web --wait",
    "stack snapshot take web --name before",
    "stack snapshot list web",
    "stack snapshot restore web 0192b5d0-0000-7000-8000-000000000001",
    "stack snapshot delete web 0192b5d0-0000-7000-8000-000000000001",
    "stack update web --keep --clear-parameter size",
    "stack update web",
    "stack create web -f stack.yaml",
    "stack create bad -f stack.yaml",
    "stack create slow -f stack.yaml",
    "stack create slow -f stack.yaml --wait=200ms",
    "stack update web -f stack.yaml",
    "stack update web -f stack.yaml --wait",
    "stack update web -f stack.yaml --base-revision 2",
    "stack update nothing -f stack.yaml",
    "stack update broken -f stack.yaml --wait",
    "stack update rolled -f stack.yaml --wait",
    "stack patch web -p size=2 --wait",
    "stack delete gone",
    "stack delete gone --wait",
    "stack delete anew --wait",
    "stack delete nothing",
    "stack pause quiet --wait",
    "stack resume web --wait",
    "stack cancel web",
    "stack rollback web --to 2",
    "resource show web page",
    "resource show web page --show-secrets",
    "resource show web server",
    "resource show web nothing",
    "resource explain web server",
    "resource logs web server",
    "resource logs web server --tail 1",
    "resource logs web page",
    "resource retry broken server --wait",
    "resource restart web page",
    "resource restart web server",
    "resource resolve web server --absent",
    "resource signal web server --id disk",
    "resource signal web page",
    "resource metadata web server",
    "resource clear-hook web server pre-update",
    "resource mark web page --reason slow",
    "cluster members",
    "cluster status",
    "cluster promote 3",
    "cluster demote 9",
    "cluster demote 3 --wait",
    "cluster remove 3",
    "cluster transfer-leader --wait",
    "cluster revoke stack.yaml",
    "cluster revoked",
    "cluster upgrade",
    "cluster drain 3",
    "cluster undrain 3",
    "cluster alarms",
    "cluster alarms --clear clock_jumped",
    "cluster audit",
    "cluster audit shop",
    "cluster pause",
    "cluster resume --unread",
    "cluster inspect stack.yaml",
    "engine list",
    "engine forget host-b",
    "provider list",
    "provider schema OS::Heat::None",
    "provider schema OS::Heat::Nine",
    "up web -f stack.yaml",
    "up web -f stack.yaml -p size=2",
    "up broken -f stack.yaml",
    "up slow -f stack.yaml --wait=1s",
    "up web -f stack.yaml --preview",
    "up web -f missing.yaml",
    "down gone",
    "down",
    // One that is made is another each time; `access.rs` looks at it.
    "token create --role boss",
    "token list",
    "token revoke a1b2c3d4",
    "token revoke nothing1",
    "whoami",
    // What they make is another each time; `tls.rs` looks at it.
    "tls ca --dir stack.yaml",
    "tls member db.example",
    "tls client alice --role viewer",
    "tls show",
    "tls show stack.yaml",
    "validate -f stack.yaml",
    "version",
];

/// Verbs that ask no cluster, or one that changes while they ask: those are tried with real members.
const ASK_NOTHING: [&str; 10] = [
    "serve",
    "ui",
    "completion",
    "config check",
    "config example",
    "cluster backup",
    "cluster restore",
    "cluster recover",
    "cluster replace",
    "provider install",
];

#[test]
fn answers_are_as_committed() {
    let cluster = CannedCluster::start();
    let directory = directory();
    let mut text = String::new();
    for question in QUESTIONS {
        for form in ["table", "json"] {
            let ended = ask(&cluster, directory.path(), question, form);
            if form == "json" {
                assert_is_json(question, &ended);
            }
            text.push_str(&transcript(&cluster, question, form, &ended));
        }
    }
    compare_with_golden("answers.txt", &text);
}

#[test]
fn every_verb_of_the_help_is_asked() {
    let help = include_str!("../golden/help.txt");
    let commands: Vec<&str> = help
        .lines()
        .filter_map(|line| line.strip_prefix("$ anneal ")?.strip_suffix(" --help"))
        .collect();
    assert!(commands.len() > 30, "{commands:?}");
    let begins = |line: &str, command: &str| {
        let rest = line.strip_prefix(command);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let is_family = |command: &str| {
        let mut others = commands.iter().filter(|other| **other != command);
        others.any(|other| begins(other, command))
    };
    let is_asked = |command: &str| QUESTIONS.iter().any(|question| begins(question, command));
    let missing: Vec<&&str> = commands
        .iter()
        .filter(|command| !is_family(command) && !is_asked(command))
        .filter(|command| !ASK_NOTHING.contains(command))
        .collect();
    assert!(missing.is_empty(), "no question in QUESTIONS: {missing:?}");
}

#[test]
fn exit_codes_are_as_promised() {
    let cluster = CannedCluster::start();
    let directory = directory();
    for (question, code) in [
        ("stack show web", 0),
        ("stack show nothing", 1),
        ("stack create web -f stack.yaml", 1),
        ("stack create bad -f stack.yaml", 1),
        ("stack update nothing -f stack.yaml", 1),
        ("stack show", 2),
        ("stack show web --nonsense", 2),
        ("stack nonsense", 2),
        ("stack show web -o yaml", 2),
        ("stack create web", 2),
        ("up -f stack.yaml -p novalue", 2),
        ("stack update broken -f stack.yaml", 0),
        ("down anew", 0),
        ("stack update broken -f stack.yaml --wait", 3),
        ("up broken -f stack.yaml", 3),
        ("up rolled -f stack.yaml", 3),
        ("resource retry broken server --wait", 3),
        ("stack create slow -f stack.yaml --wait=100ms", 4),
        ("up slow -f stack.yaml --wait=100ms", 4),
        ("stack pause slow --wait=100ms", 4),
    ] {
        let ended = ask(&cluster, directory.path(), question, "table");
        assert_eq!(
            ended.code, code,
            "{question}: {}{}",
            ended.stdout, ended.stderr
        );
        assert_eq!(
            ended.stderr.is_empty(),
            code == 0,
            "{question}: {}",
            ended.stderr
        );
    }
}

#[test]
fn secrets_show_only_where_they_may() {
    let cluster = CannedCluster::start();
    let directory = directory();
    let random = "random-string-value";
    let hidden = "hidden-parameter-value";
    for (question, form, random_shown, hidden_shown) in [
        ("stack show web", "table", false, false),
        ("stack show web", "json", true, false),
        ("stack outputs web", "table", false, false),
        ("stack outputs web", "json", true, false),
        ("up web -f stack.yaml", "table", false, false),
        ("up web -f stack.yaml", "json", true, false),
        ("stack show web --show-secrets", "table", true, true),
        ("stack show web --show-secrets", "json", true, true),
    ] {
        let ended = ask(&cluster, directory.path(), question, form);
        assert_eq!(
            ended.stdout.contains(random),
            random_shown,
            "{question} {form}"
        );
        assert_eq!(
            ended.stdout.contains(hidden),
            hidden_shown,
            "{question} {form}"
        );
    }
}

#[test]
fn a_reader_that_goes_away_is_no_failure() {
    let cluster = CannedCluster::start();
    let mut child = command()
        .args([
            "--endpoints",
            &cluster.endpoint(),
            "stack",
            "list",
            "-o",
            "json",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    drop(child.stdout.take());
    let ended: Ended = child.wait_with_output().expect("it ends").into();
    assert_eq!((ended.code, ended.stderr.as_str()), (0, ""));
}

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("stack.yaml"), TEMPLATE).expect("a template");
    directory
}

fn ask(cluster: &CannedCluster, directory: &Path, question: &str, form: &str) -> Ended {
    let endpoint = cluster.endpoint();
    let mut arguments: Vec<&str> = question.split_whitespace().collect();
    arguments.extend(["--endpoints", &endpoint]);
    if !question.contains(" -o ") {
        arguments.extend(["-o", form]);
    }
    anneal_in(directory, &arguments)
}

/// Everything on standard output is JSON: one value, or one value a line.
fn assert_is_json(question: &str, ended: &Ended) {
    let text = ended.stdout.trim();
    let is_text = question.contains("--template");
    if text.is_empty() || is_text {
        return;
    }
    let whole = serde_json::from_str::<Value>(text).is_ok();
    let lines = text
        .lines()
        .all(|line| serde_json::from_str::<Value>(line).is_ok());
    assert!(whole || lines, "{question}: {text}");
}

fn transcript(cluster: &CannedCluster, question: &str, form: &str, ended: &Ended) -> String {
    let mut text = format!("{}\n$ anneal {question} -o {form}\n", "=".repeat(100));
    for (name, stream) in [("", &ended.stdout), ("! ", &ended.stderr)] {
        for line in stream.lines() {
            text.push_str(&format!("{name}{line}\n"));
        }
    }
    text.push_str(&format!("exit {}\n", ended.code));
    text.replace(&cluster.endpoint(), "ENDPOINT")
}
