//! Runs the tutorial and compares the output of its commands with the page.
//!
//! A `yaml` block that starts with `# FILE` is saved under that name. In a `console` block, each
//! line that starts with `$ ` is run, and the lines below it are the expected output.

use std::fs;
use std::path::Path;

use anneal_test_support::isolated_command;
use regex::Regex;

use super::{BINARY, is_blessing, repository};

/// The working directory that the page shows in place of the temporary one.
const SHOWN_DIRECTORY: &str = "/home/you/tutorial";

/// Runs a command line and returns its standard output and standard error.
fn run(command: &str, directory: &Path) -> String {
    let binaries = Path::new(BINARY).parent().unwrap().display();
    let output = isolated_command("bash")
        .args(["-c", &format!("exec 2>&1; {command}")])
        .current_dir(directory)
        .env("PATH", format!("{binaries}:/usr/bin:/bin"))
        .env("ANNEAL_HOST_DIR", directory.join(".host"))
        .env("USER", "you")
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "`{command}` failed:\n{text}");
    // Drop the note about another running member, which depends on what else runs on this machine.
    let lines = text
        .lines()
        .filter(|line| !line.starts_with(crate::program::LOCAL_MEMBER_NOTE));
    let text: String = lines.flat_map(|line| [line.trim_end(), "\n"]).collect();
    text.replace(directory.to_str().unwrap(), SHOWN_DIRECTORY)
}

/// Runs the page's commands and returns the page with their current output.
fn execute(page: &str, directory: &Path) -> String {
    let execute_block = |block: &str| {
        if let Some(file) = block.strip_prefix("yaml\n# ") {
            let (name, content) = file.split_once('\n').unwrap();
            fs::write(directory.join(name), content).unwrap();
        }
        let Some(transcript) = block.strip_prefix("console\n") else {
            return block.to_owned();
        };
        let mut executed = "console\n".to_owned();
        for command in transcript
            .lines()
            .filter_map(|line| line.strip_prefix("$ "))
        {
            executed += &format!("$ {command}\n{}", run(command, directory));
        }
        executed
    };
    let blocks: Vec<String> = page.split("```").map(execute_block).collect();
    blocks.join("```")
}

/// Removes the parts that depend on timing or on the machine: events and progress notes, plan ids,
/// and column widths.
fn normalize(page: &str) -> Vec<String> {
    let progress = Regex::new(r"^(\d{4}-\d\d-\d\dT|\d+ of \d+ settled|note: refreshing)").unwrap();
    let page = Regex::new("[0-9a-f]{32}").unwrap().replace_all(page, "ID");
    let squeeze = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = page.lines().filter(|line| !progress.is_match(line));
    lines.map(squeeze).collect()
}

#[test]
fn tutorial_output_is_current() {
    let path = repository().join("docs/getting-started/tutorial.md");
    let page = fs::read_to_string(&path).unwrap();
    assert!(page.matches("\n$ anneal ").count() > 5);
    // Make the temporary path as long as `SHOWN_DIRECTORY`. Plans wrap long lines, so a path of
    // another length would change the line breaks.
    let directory = tempfile::Builder::new()
        .prefix("")
        .rand_bytes(SHOWN_DIRECTORY.len() - "/tmp/".len())
        .tempdir_in("/tmp")
        .unwrap();
    let executed = execute(&page, &directory.path().canonicalize().unwrap());
    if is_blessing() {
        return fs::write(path, executed).unwrap();
    }
    let (shown, actual) = (normalize(&page), normalize(&executed));
    let difference = shown
        .iter()
        .zip(&actual)
        .find(|(shown, actual)| shown != actual);
    assert!(
        shown == actual,
        "the tutorial is out of date: {difference:#?}\n{executed}"
    );
}
