//! Who made a revision: asked for with it, kept with it, and told by `anneal stack history`.

use std::fs;
use std::path::Path;

use crate::program::{Ended, anneal_in, command};
use serde_json::{Value, json};

const STACK: &str = "heat_template_version: 2021-04-16
parameters: { size: { type: number, default: 1 } }
resources:
  sum: { type: OS::Heat::Value, properties: { value: { get_param: size } } }
";

fn run_as(variables: &[(&str, &str)], directory: &Path, arguments: &[&str]) -> Ended {
    let mut command = command();
    let command = command.current_dir(directory).args(arguments);
    let output = command.envs(variables.iter().copied()).output();
    output.expect("the binary starts").into()
}

fn history(directory: &Path) -> Vec<Value> {
    let ended = anneal_in(directory, &["stack", "history", "shop", "-o", "json"]);
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    serde_json::from_str(&ended.stdout).expect("an array")
}

/// Variables, and the arguments of a command that runs with them.
type Run<'a> = (&'a [(&'a str, &'a str)], &'a [&'a str]);

#[test]
fn every_revision_says_who_made_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("shop.yaml"), STACK).expect("a template");
    let changes: [Run; 4] = [
        (&[("USER", "ann")], &["up", "-f", "shop.yaml"]),
        (
            &[("USER", "runner"), ("ANNEAL_BY", "bob, job 7")],
            &["up", "-f", "shop.yaml", "-p", "size=2"],
        ),
        (
            &[("ANNEAL_BY", "carol")],
            &["stack", "rollback", "shop", "--to", "1", "--wait"],
        ),
        (&[("ANNEAL_BY", "dave")], &["stack", "delete", "shop"]),
    ];
    for (variables, arguments) in changes {
        let ended = run_as(variables, here, arguments);
        assert_eq!(
            ended.code, 0,
            "{arguments:?}: {}{}",
            ended.stdout, ended.stderr
        );
    }

    let revisions = history(here);
    let told = |of: &str| -> Vec<Value> {
        let told = revisions.iter().map(|revision| revision[of].clone());
        told.collect()
    };
    let by = told("by");
    let first = by[0].as_str().expect("somebody");
    assert!(first.starts_with("ann@") && first.len() > 4, "{first}");
    assert_eq!(by[1..], ["bob, job 7", "carol", "dave"]);
    assert_eq!(told("change"), ["create", "update", "rollback", "delete"]);
    assert_eq!(told("current"), [false, false, false, true]);
    assert_eq!(
        told("rollback_to"),
        [json!(null), json!(null), json!(1), json!(null)]
    );

    let last = anneal_in(here, &["stack", "history", "shop", "--last", "1"]);
    assert!(last.stdout.contains("dave"), "{}", last.stdout);
    assert!(!last.stdout.contains("carol"), "{}", last.stdout);
    let events = anneal_in(here, &["stack", "events", "shop"]);
    assert!(
        events.stdout.contains("revision 2, by bob, job 7"),
        "{}",
        events.stdout
    );
}

#[test]
fn who_asks_in_more_than_a_line_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("shop.yaml"), STACK).expect("a template");
    let long = "x".repeat(256);
    for by in ["ann\nrevision 9, by bob", "\u{1b}[2J", &long] {
        let ended = run_as(&[("ANNEAL_BY", by)], here, &["up", "-f", "shop.yaml"]);
        assert_eq!(ended.code, 1, "{by:?}: {}", ended.stdout);
        assert!(
            ended.stderr.contains("one line of at most 255"),
            "{}",
            ended.stderr
        );
    }
    // Of a longer name than a login has, as much is told as fits.
    let ended = run_as(&[("USER", &long)], here, &["up", "-f", "shop.yaml"]);
    assert_eq!(ended.code, 0, "{}", ended.stderr);
}
