//! Tests for namespace policies.

mod changes;
mod entry_points;
mod limited_authors;
mod limits;
mod scheduling;

use std::time::Duration;

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, eventually};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn template(body: &str) -> String {
    format!("heat_template_version: 2021-04-16\n{body}\n")
}

/// Runs a command line that must succeed, and returns both output streams.
fn run(project: &Project, line: &str) -> String {
    let output = project.ok(&words(line));
    output.out + &output.err
}

/// Submits a template without waiting for the stack, and returns both output streams.
fn submit(project: &Project, arguments: &str) -> String {
    let output = project.anneal().submit(&words(arguments));
    output.out + &output.err
}

fn query(project: &Project, line: &str) -> Value {
    project.anneal().json(&words(line)).unwrap()
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    // Undo the line wrapping and the `│` margin of diagnostics, so that `expected` can match across
    // lines.
    let text = words(&text.replace('│', " ")).join(" ");
    assert!(text.contains(expected), "expected {expected:?} in: {text}");
}

#[track_caller]
fn assert_forbidden(project: &Project, line: &str, rule: &str) {
    let error = project.fails(&words(line)).replace('`', "");
    assert_contains(&error, &format!("(rule {rule})"));
}

fn wait_for_output(project: &Project, line: &str, expected: &str) {
    eventually(&format!("`{line}` prints {expected}"), TIMEOUT, || {
        let out = project.anneal().run(&words(line)).out;
        out.contains(expected).then_some(()).ok_or(out)
    });
}

/// Returns a runner that authenticates with a new token.
fn with_token(project: &Project, flags: &str) -> Anneal {
    let token = project.ok(&words(&format!("token create {flags}"))).out;
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.trim().into()));
    project.anneal().with_variables(variables)
}
