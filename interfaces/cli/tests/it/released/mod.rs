//! What earlier releases offered is still offered. Each of them left in `tests/released/` what its binary said of itself
//! and what it answered; the README there says what is held, and how a release adds its own.

mod answers;
mod config;
mod offer;

#[path = "../../../../../tests/released/4b966fbe/client.rs"]
mod client_of_4b966fbe;
#[path = "../../../../../tests/released/ece02ab/client.rs"]
mod client_of_ece02ab;

use std::path::{Path, PathBuf};

use crate::canned::CannedCluster;
use crate::program::{anneal, anneal_in};

/// The directory of each release.
fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    let entries = std::fs::read_dir(&root).expect("the recordings of releases");
    let paths = entries.map(|entry| entry.expect("a readable directory").path());
    let mut releases: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    releases.sort();
    assert!(!releases.is_empty(), "{} is empty", root.display());
    releases
}

fn recorded(release: &Path, name: &str) -> String {
    let path = release.join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The blocks of a recording: what follows `$ anneal ` on its first line, and the rest.
fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let line = "=".repeat(100);
    let blocks: Vec<&str> = text.split(line.as_str()).collect();
    blocks.into_iter().filter_map(|block| {
        let block = block.trim_start().strip_prefix("$ anneal ")?;
        Some(block.split_once('\n').unwrap_or((block, "")))
    })
}

/// `--help` last: everything before it is read, and nothing is done.
fn refusal_of(arguments: &[&str]) -> Option<String> {
    let ended = anneal(&[arguments, &["--help"]].concat());
    (ended.code != 0).then_some(ended.stderr)
}

#[test]
fn every_verb_and_flag_is_still_taken() {
    let made_up = refusal_of(&["stack", "show", "--made-up"]);
    assert!(made_up.is_some(), "a flag that nobody knows is refused");
    let mut broken = Vec::new();
    for release in releases() {
        let help = recorded(&release, "help.txt");
        let more = recorded(&release, "also_taken.txt");
        let more = more.lines().filter(|line| !line.starts_with('#'));
        let lines: Vec<String> = blocks(&help)
            .flat_map(|(command, shown)| offer::command_lines(command, shown))
            .chain(more.map(str::to_owned))
            .collect();
        assert!(lines.len() > 80, "{}: {lines:?}", release.display());
        for line in lines {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let Some(why) = refusal_of(&words) {
                broken.push(format!("anneal {line}\n{why}"));
            }
        }
    }
    assert!(broken.is_empty(), "no longer taken:\n{}", broken.join("\n"));
}

#[test]
fn every_variable_is_still_heeded() {
    let mut broken = Vec::new();
    for release in releases() {
        let help = recorded(&release, "help.txt");
        for (command, shown) in blocks(&help) {
            let words: Vec<&str> = command.split_whitespace().collect();
            let now = anneal(&words).stdout;
            let now = offer::variables(&now);
            for variable in offer::variables(shown).difference(&now) {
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

/// Wrong results that programs can't have relied on, by command and by what is said of the difference.
const CORRECTED: [(&str, &str); 1] = [
    // It was 0 although some resources could not be read.
    ("stack check", "exit code 1 was 0"),
];

#[test]
fn every_answer_still_has_what_programs_read_from_it() {
    let cluster = CannedCluster::start();
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("stack.yaml"), answers::TEMPLATE).expect("a template");
    let mut broken = Vec::new();
    for release in releases() {
        let text = recorded(&release, "answers.txt");
        for (question, then) in blocks(&text) {
            let endpoint = cluster.endpoint();
            let mut arguments: Vec<&str> = question.split_whitespace().collect();
            arguments.extend(["--endpoints", &endpoint]);
            let now = anneal_in(directory.path(), &arguments);
            let mut lost = answers::lost(&answers::Recorded::read(then), &now);
            lost.retain(|lost| {
                let is_corrected =
                    |it: &&(&str, &str)| question.starts_with(it.0) && lost.starts_with(it.1);
                !CORRECTED.iter().any(|it| is_corrected(&it))
            });
            broken.extend(lost.iter().map(|lost| format!("anneal {question}: {lost}")));
        }
    }
    assert!(
        broken.is_empty(),
        "programs relied on it:\n{}",
        broken.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn programs_written_against_the_client_library_still_run() {
    let cluster = CannedCluster::start();
    let done = client_of_ece02ab::run(&cluster.endpoint()).await;
    done.expect("the program of ece02ab runs to its end");
    // This program only has to compile.
    let _ = client_of_4b966fbe::program;
}
