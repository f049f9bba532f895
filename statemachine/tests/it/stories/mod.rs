//! Scenario tests: scripts of commands with their expected output, stored as text in
//! `tests/stories`.
//!
//! Each unindented line is a command for the state machine, and the indented lines below it are the
//! expected output. To regenerate the output, run `BLESS=1 make test CRATE=statemachine
//! ONLY=stories::`.
//!
//! A story runs at the newest feature level. To test an upgrade, or a rule that only the replay of
//! an old log needs, begin the story with `level N`, and give the reason in a comment. The command
//! `upgrade` raises the level to the newest.

mod access;
mod checks;
mod consent;
mod hosts;
mod lost_creates;
mod recorded;
mod runner;
mod scope;
mod script;
mod workers;

use runner::ScenarioRunner;
use std::fs;
use std::path::PathBuf;

fn scenario_files() -> Vec<PathBuf> {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/stories");
    let entries = fs::read_dir(directory).expect("`tests/stories` should exist");
    let mut scenarios: Vec<PathBuf> = entries
        .map(|entry| entry.expect("`tests/stories` should be readable").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    scenarios.sort();
    scenarios
}

fn is_command(line: &str) -> bool {
    !line.is_empty() && !line.starts_with('#')
}

/// Runs a script and returns its commands interleaved with the actual output.
fn run_scenario(script: &str) -> String {
    let mut runner = ScenarioRunner::new();
    let first_command = script.lines().find(|line| is_command(line));
    if !first_command.is_some_and(|line| line.starts_with("level ")) {
        runner.run_line("upgrade");
    }
    let mut actual = String::new();
    for line in script.lines().filter(|line| !line.starts_with("    ")) {
        actual.push_str(line);
        actual.push('\n');
        if !is_command(line) {
            continue;
        }
        for output in runner.run_line(line) {
            actual.push_str("    ");
            actual.push_str(&output);
            actual.push('\n');
        }
    }
    actual
}

#[test]
fn scenarios_match_expected_output() {
    let bless = std::env::var_os("BLESS").is_some();
    let scenarios = scenario_files();
    assert!(scenarios.len() >= 6, "expected at least six scenario files");
    let mut mismatches = Vec::new();
    for path in scenarios {
        let expected = fs::read_to_string(&path).expect("the scenario file should be readable");
        let actual = run_scenario(&expected);
        if actual == expected {
            continue;
        }
        if bless {
            fs::write(&path, actual).expect("the scenario file should be writable");
        } else {
            let line = expected
                .lines()
                .zip(actual.lines())
                .position(|(left, right)| left != right);
            let line = line.unwrap_or_else(|| expected.lines().count().min(actual.lines().count()));
            mismatches.push(format!(
                "{}:{}: expected {:?}, got {:?}",
                path.display(),
                line + 1,
                expected.lines().nth(line).unwrap_or_default(),
                actual.lines().nth(line).unwrap_or_default(),
            ));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}
