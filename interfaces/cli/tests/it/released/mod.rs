//! Backward compatibility tests for the CLI.
//!
//! `tests/released/` holds the recorded help and output of each release. The README in that
//! directory lists the guarantees and explains how to record a new release.

mod answers;
mod config;
mod help_parser;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::canned::CannedCluster;
use crate::program::{anneal, anneal_in, commands};

/// Returns the recording directory of every release.
fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let entries = std::fs::read_dir(&root).expect("the recordings of releases");
    let paths = entries.map(|entry| entry.expect("a readable directory").path());
    let mut releases: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    releases.sort();
    assert!(!releases.is_empty(), "{} is empty", root.display());
    releases
}

fn read_recording(release: &Path, name: &str) -> String {
    let path = release.join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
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
    // Releases share most of their command lines, and each check starts a process.
    let mut distinct = BTreeSet::new();
    for release in releases() {
        let help = read_recording(&release, "help.txt");
        let extra = read_recording(&release, "also_taken.txt");
        let extra = extra.lines().filter(|line| !line.starts_with('#'));
        let lines: Vec<String> = blocks(&help)
            .flat_map(|(command, help_text)| help_parser::command_lines(command, help_text))
            .chain(extra.map(str::to_owned))
            .collect();
        assert!(lines.len() > 80, "{}: {lines:?}", release.display());
        distinct.extend(lines);
    }
    let mut broken = Vec::new();
    for line in distinct {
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
    let files = releases().into_iter().map(|it| it.join("tofu.txt"));
    let recorded: String = files.flat_map(std::fs::read_to_string).collect();
    assert!(!recorded.is_empty(), "no release has a tofu.txt");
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
    let mut current_variables = BTreeMap::new();
    let mut broken = Vec::new();
    for release in releases() {
        let help = read_recording(&release, "help.txt");
        for (command, help_text) in blocks(&help) {
            let name = command.trim_end_matches("--help").trim();
            let current = current_variables
                .entry(command.to_owned())
                .or_insert_with(|| help_parser::variables(&commands::help(name)));
            for variable in help_parser::variables(help_text).difference(current) {
                broken.push(format!("anneal {command}: {variable}"));
            }
        }
    }
    assert!(
        broken.is_empty(),
        "no longer in the help:\n{}",
        broken.join("\n")
    );
}

/// Intentional bug fixes that are exempt from the check, as pairs of command prefix and difference
/// prefix.
const INTENTIONAL_CHANGES: [(&str, &str); 1] = [
    // Earlier releases exited with 0 even if some resources could not be read.
    ("stack check", "exit code 1 was 0"),
];

#[test]
fn released_exit_codes_and_json_fields_are_preserved() {
    let cluster = CannedCluster::start();
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("stack.yaml"), answers::TEMPLATE).expect("a template");
    // The canned cluster has no state, so a command that several releases recorded runs only once.
    let mut current_outputs = BTreeMap::new();
    let mut broken = Vec::new();
    for release in releases() {
        let text = read_recording(&release, "answers.txt");
        for (command_line, old) in blocks(&text) {
            let endpoint = cluster.endpoint();
            let mut arguments: Vec<&str> = command_line.split_whitespace().collect();
            arguments.extend(["--endpoints", &endpoint]);
            let current = current_outputs
                .entry(command_line.to_owned())
                .or_insert_with(|| anneal_in(directory.path(), &arguments));
            let mut regressions =
                answers::find_regressions(&answers::RecordedOutput::parse(old), current);
            regressions.retain(|regressions| {
                let is_corrected = |entry: &&(&str, &str)| {
                    command_line.starts_with(entry.0) && regressions.starts_with(entry.1)
                };
                !INTENTIONAL_CHANGES.iter().any(|entry| is_corrected(&entry))
            });
            broken.extend(
                regressions
                    .iter()
                    .map(|regressions| format!("anneal {command_line}: {regressions}")),
            );
        }
    }
    assert!(
        broken.is_empty(),
        "incompatible output changes:\n{}",
        broken.join("\n")
    );
}
