//! Runs the tutorial and the self-contained guides, and compares the output with each page.
//!
//! A `yaml` or `hcl` block that starts with `# FILE` is saved under that name. In a `console`
//! block, each line that starts with `$ ` is run, and the lines below it are the expected output.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anneal_test_support::{
    Daemon, TEST_TIMEOUT, eventually, free_address, free_port, isolated_command,
};
use regex::Regex;

use super::{BINARY, is_blessing, repository};

/// The working directory that the page shows in place of the temporary one.
const SHOWN_DIRECTORY: &str = "/home/you/tutorial";

/// The member addresses that the page shows in place of free ones.
const SHOWN_ADDRESSES: [&str; 3] = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"];

/// The port that a page's files give to an example service, in place of a free one.
const SHOWN_SERVICE_PORT: &str = "8080";

/// The state that the reader's shell keeps between commands.
struct Shell {
    directory: PathBuf,
    addresses: [String; 3],
    service_port: String,
    /// The commands that failed. The page runs to its end regardless, because its last commands
    /// stop the processes that it started.
    failures: Vec<String>,
    /// The `export` commands so far.
    exports: String,
    /// The background jobs, `%1` first. Every job is a member.
    jobs: Vec<Daemon>,
}

impl Shell {
    fn command(&self, line: &str) -> Command {
        let mut script = format!("exec 2>&1; {}{line}", self.exports);
        for (shown, address) in SHOWN_ADDRESSES.iter().zip(&self.addresses) {
            script = script.replace(shown, address);
        }
        for (number, job) in (1..).zip(&self.jobs) {
            script = script.replace(&format!("%{number}"), &job.pid().to_string());
        }
        let binaries = Path::new(BINARY).parent().unwrap().display();
        let mut command = isolated_command("bash");
        command
            .args(["-c", &script])
            .current_dir(&self.directory)
            .env("PATH", format!("{binaries}:/usr/bin:/bin"))
            .env("ANNEAL_HOST_DIR", self.directory.join(".host"))
            .env("USER", "you")
            .env_remove("TF_CLI_CONFIG_FILE");
        command
    }

    /// Repeats a command line until it succeeds.
    fn repeat(&self, line: &str) {
        eventually(line, TEST_TIMEOUT, || {
            let output = self.command(line).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            output.status.success().then_some(()).ok_or(text)
        });
    }

    /// Starts a member as a background job, and waits until the member votes.
    fn start_member(&mut self, line: &str) {
        let command = self.command(&format!("exec {line}"));
        let log = self.directory.join("jobs.log");
        self.jobs.push(Daemon::spawn(&command, &log));
        let (first, voters) = (SHOWN_ADDRESSES[0], self.jobs.len());
        self.repeat(&format!(
            "anneal cluster members --endpoints {first} | grep -cE 'leader|voter' | grep {voters}"
        ));
    }

    /// Runs a command line and returns its standard output and standard error.
    fn run(&mut self, line: &str) -> String {
        if let Some(line) = line.strip_suffix(" &") {
            self.start_member(line);
            return String::new();
        }
        if line.starts_with("export ") {
            self.exports += &format!("{line}; ");
        }
        if line == "kill -9 %1" {
            // On a busy machine, another member may have been elected.
            self.repeat("anneal cluster transfer-leader 1");
        }
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        if !output.status.success() {
            self.failures.push(format!("`{line}` failed:\n{text}"));
        }
        // The note about another running member depends on what else runs on this machine.
        let lines = text
            .lines()
            .filter(|line| !line.starts_with(crate::program::LOCAL_MEMBER_NOTE));
        let mut text: String = lines.flat_map(|line| [line.trim_end(), "\n"]).collect();
        for (shown, address) in SHOWN_ADDRESSES.iter().zip(&self.addresses) {
            // Padding keeps the columns of a table.
            let width = address.len() + 1;
            text = text.replace(&format!("{address} "), &format!("{shown:width$}"));
            text = text.replace(address, shown);
        }
        let port = Regex::new(&format!(r"\b{}\b", self.service_port)).unwrap();
        port.replace_all(&text, SHOWN_SERVICE_PORT)
            .replace(self.directory.to_str().unwrap(), SHOWN_DIRECTORY)
    }
}

/// Runs the page's commands and returns the page with their current output.
fn execute(page: &str, directory: &Path) -> String {
    let mut shell = Shell {
        directory: directory.to_owned(),
        addresses: SHOWN_ADDRESSES.map(|_| free_address()),
        service_port: free_port().to_string(),
        failures: Vec::new(),
        exports: String::new(),
        jobs: Vec::new(),
    };
    let execute_block = |block: &str| {
        if let Some(("yaml" | "hcl", file)) = block.split_once("\n# ") {
            let (name, content) = file.split_once('\n').unwrap();
            let path = directory.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let content = content.replace(SHOWN_SERVICE_PORT, &shell.service_port);
            fs::write(path, content).unwrap();
        }
        let Some(transcript) = block.strip_prefix("console\n") else {
            return block.to_owned();
        };
        let mut executed = "console\n".to_owned();
        for command in transcript
            .lines()
            .filter_map(|line| line.strip_prefix("$ "))
        {
            executed += &format!("$ {command}\n{}", shell.run(command));
        }
        executed
    };
    let blocks: Vec<String> = page.split("```").map(execute_block).collect();
    assert!(shell.failures.is_empty(), "{}", shell.failures.join("\n"));
    blocks.join("```")
}

/// Removes the parts that depend on timing or on the machine: events and progress notes, ids,
/// the roles and log positions of members, and column widths.
fn normalize(page: &str) -> Vec<String> {
    let progress = Regex::new(r"^(\d{4}-\d\d-\d\dT|\d+ of \d+ settled|note: refreshing)").unwrap();
    let id = Regex::new("[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4,12}){4}").unwrap();
    let page = id.replace_all(page, "ID");
    let member = Regex::new(r"(?m)^(\d +127\.0\.0\.1:\d+) .*$").unwrap();
    let page = member.replace_all(&page, "$1");
    let squeeze = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = page.lines().filter(|line| !progress.is_match(line));
    lines.map(squeeze).collect()
}

/// Runs a page in `docs/`, and compares the output with the page.
fn assert_output_is_current(name: &str) {
    let path = repository().join("docs").join(name);
    let page = fs::read_to_string(&path).unwrap();
    assert!(page.matches("\n$ anneal ").count() > 3);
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
        "docs/{name} is out of date: {difference:#?}\n{executed}"
    );
}

#[test]
fn tutorial_output_is_current() {
    assert_output_is_current("getting-started/tutorial.md");
}

#[test]
fn command_and_process_examples_are_current() {
    assert_output_is_current("guides/commands-and-processes.md");
}

#[test]
fn nested_template_group_and_environment_examples_are_current() {
    assert_output_is_current("guides/reuse-templates.md");
}

#[test]
fn linked_stack_examples_are_current() {
    assert_output_is_current("guides/share-outputs.md");
}
