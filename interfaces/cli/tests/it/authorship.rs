//! Tests that each revision records its author, and that `anneal stack history` shows the author.

use std::fs;
use std::path::Path;

use crate::program::{CliOutput, anneal_in, command};
use serde_json::{Value, json};

const STACK: &str = "heat_template_version: 2021-04-16
parameters: { size: { type: number, default: 1 } }
resources:
  sum: { type: OS::Heat::Value, properties: { value: { get_param: size } } }
";

fn run_as(variables: &[(&str, &str)], directory: &Path, arguments: &[&str]) -> CliOutput {
    let mut command = command();
    let command = command.current_dir(directory).args(arguments);
    let output = command.envs(variables.iter().copied()).output();
    output.expect("the binary starts").into()
}

fn history(directory: &Path) -> Vec<Value> {
    let result = anneal_in(directory, &["stack", "history", "shop", "-o", "json"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    serde_json::from_str(&result.stdout).expect("an array")
}

/// Environment variables and arguments for a single command.
type Invocation<'a> = (&'a [(&'a str, &'a str)], &'a [&'a str]);

#[test]
fn every_revision_records_its_author() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    fs::write(dir.join("shop.yaml"), STACK).expect("a template");
    let changes: [Invocation; 4] = [
        (&[("USER", "ann")], &["up", "-f", "shop.yaml"]),
        (
            &[("USER", "runner"), ("ANNEAL_BY", "bob, job 7")],
            &["up", "-f", "shop.yaml", "-p", "size=2"],
        ),
        (
            &[("ANNEAL_BY", "carol")],
            &["stack", "rollback", "shop", "--to", "1", "--wait", "-y"],
        ),
        (&[("ANNEAL_BY", "dave")], &["stack", "delete", "shop"]),
    ];
    for (variables, arguments) in changes {
        let result = run_as(variables, dir, arguments);
        assert_eq!(
            result.code, 0,
            "{arguments:?}: {}{}",
            result.stdout, result.stderr
        );
    }

    let revisions = history(dir);
    let column = |field: &str| -> Vec<Value> {
        let column = revisions.iter().map(|revision| revision[field].clone());
        column.collect()
    };
    let authors = column("by");
    let first = authors[0].as_str().expect("an author");
    assert!(first.starts_with("ann@") && first.len() > 4, "{first}");
    assert_eq!(authors[1..], ["bob, job 7", "carol", "dave"]);
    assert_eq!(column("change"), ["create", "update", "rollback", "delete"]);
    assert_eq!(column("current"), [false, false, false, true]);
    assert_eq!(
        column("rollback_to"),
        [json!(null), json!(null), json!(1), json!(null)]
    );

    let last = anneal_in(dir, &["stack", "history", "shop", "--last", "1"]);
    assert!(last.stdout.contains("dave"), "{}", last.stdout);
    assert!(!last.stdout.contains("carol"), "{}", last.stdout);
    let events = anneal_in(dir, &["stack", "events", "shop"]);
    assert!(
        events.stdout.contains("revision 2, by bob, job 7"),
        "{}",
        events.stdout
    );
}

#[test]
fn multi_line_or_overlong_author_is_rejected() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    fs::write(dir.join("shop.yaml"), STACK).expect("a template");
    let long = "x".repeat(256);
    for author in ["ann\nrevision 9, by bob", "\u{1b}[2J", &long] {
        let result = run_as(&[("ANNEAL_BY", author)], dir, &["up", "-f", "shop.yaml"]);
        assert_eq!(result.code, 1, "{author:?}: {}", result.stdout);
        assert!(
            result.stderr.contains("one line of at most 255"),
            "{}",
            result.stderr
        );
    }
    // An overlong login name is truncated instead of rejected.
    let result = run_as(&[("USER", &long)], dir, &["up", "-f", "shop.yaml"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
}
