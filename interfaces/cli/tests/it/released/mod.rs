//! Backward compatibility tests for the CLI.
//!
//! `tests/released/` holds the recorded help and output of the latest release. The README in that
//! directory lists the guarantees and explains how to record a new release.

mod answers;
mod config;
mod help_parser;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use crate::canned::CannedCluster;
use crate::program::{anneal, anneal_in, commands};

/// Reads a file that was recorded for the latest release.
fn recording(name: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let versions = fs::read_to_string(root.join("versions.txt")).expect("the released versions");
    let commit = versions.split_whitespace().last().expect("a release");
    let path = root.join(commit).join(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Splits a recording into pairs of command line (the text after `$ anneal `) and output.
fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let line = "=".repeat(100);
    let blocks: Vec<&str> = text.split(line.as_str()).collect();
    blocks.into_iter().filter_map(|block| {
        let block = block.trim_start().strip_prefix("$ anneal ")?;
        Some(block.split_once('\n').unwrap_or((block, "")))
    })
}

/// Returns the usage error for `arguments`, if any. Appending `--help` parses the arguments without
/// running the command.
fn usage_error(arguments: &[&str]) -> Option<String> {
    let result = anneal(&[arguments, &["--help"]].concat());
    (result.code != 0).then_some(result.stderr)
}

#[test]
fn released_commands_and_flags_are_still_accepted() {
    let unknown_flag = usage_error(&["stack", "show", "--made-up"]);
    assert!(unknown_flag.is_some(), "an unknown flag must be rejected");
    let help = recording("help.txt");
    let extra = recording("also_taken.txt");
    let extra = extra.lines().filter(|line| !line.starts_with('#'));
    // A command without short flags yields the same line twice, and each check starts a process.
    let lines: BTreeSet<String> = blocks(&help)
        .flat_map(|(command, help_text)| help_parser::command_lines(command, help_text))
        .chain(extra.map(str::to_owned))
        .collect();
    assert!(lines.len() > 80, "{lines:?}");
    let mut broken = Vec::new();
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let Some(error) = usage_error(&words) {
            broken.push(format!("anneal {line}\n{error}"));
        }
    }
    assert!(
        broken.is_empty(),
        "no longer accepted:\n{}",
        broken.join("\n")
    );
}

#[test]
fn released_compatible_command_lines_are_still_accepted() {
    let recorded = recording("tofu.txt");
    // With `-help`, the binary would not look at the other flags, so this calls the parser.
    let environment = |_: &str| None::<OsString>;
    for line in recorded.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        if let Err(error) = anneal_tf_compatible_cli::parse(
            anneal_tf_compatible_cli::Program::Tofu,
            &words,
            &environment,
        ) {
            panic!("no longer accepted: tofu {line}\n{error}");
        }
    }
}

#[test]
fn released_environment_variables_are_still_documented() {
    let help = recording("help.txt");
    let mut broken = Vec::new();
    for (command, help_text) in blocks(&help) {
        let name = command.trim_end_matches("--help").trim();
        let current = help_parser::variables(&commands::help(name));
        for variable in help_parser::variables(help_text).difference(&current) {
            broken.push(format!("anneal {command}: {variable}"));
        }
    }
    assert!(
        broken.is_empty(),
        "no longer in the help:\n{}",
        broken.join("\n")
    );
}

#[test]
fn released_exit_codes_and_json_fields_are_preserved() {
    let cluster = CannedCluster::start();
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("stack.yaml"), answers::TEMPLATE).expect("a template");
    let endpoint = cluster.endpoint();
    let recorded = recording("answers.txt");
    let mut broken = Vec::new();
    for (command_line, old) in blocks(&recorded) {
        let mut arguments: Vec<&str> = command_line.split_whitespace().collect();
        arguments.extend(["--endpoints", &endpoint]);
        let current = anneal_in(directory.path(), &arguments);
        let old = answers::RecordedOutput::parse(old);
        for regression in answers::find_regressions(&old, &current) {
            broken.push(format!("anneal {command_line}: {regression}"));
        }
    }
    assert!(
        broken.is_empty(),
        "incompatible output changes:\n{}",
        broken.join("\n")
    );
}
