//! Tests that the CLI reports the correct status for stacks, resources and engines, and suggests
//! next steps that work.

mod data_source;
mod holds;
mod local_state;
mod progress;
mod quorum;
mod replaced;
mod resumption;
mod sync;
mod width;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anneal_test_support::{Daemon, TEST_TIMEOUT, eventually};
use serde_json::Value;
use tempfile::TempDir;

use crate::program::{CliOutput, Member, command};

/// A directory with the template of the stack `app`.
struct Project {
    /// The cluster's only member, or `None` if the project uses local state.
    member: Option<Member>,
    directory: TempDir,
}

impl Project {
    /// Creates a project with local state. `HOME` in `resources` expands to its directory.
    fn local(resources: &str) -> Self {
        let project = Self {
            member: None,
            directory: tempfile::tempdir().expect("a directory"),
        };
        project.write_template(resources);
        project
    }

    fn in_cluster(resources: &str) -> Self {
        let mut project = Self::local(resources);
        project.member = Some(Member::start(project.directory.path(), &[]));
        project
    }

    fn write_template(&self, resources: &str) {
        let template = format!("heat_template_version: 2021-04-16\nresources:\n{resources}");
        self.write("app.yaml", &template);
    }

    /// Writes a file, in which `HOME` expands to the project's directory.
    fn write(&self, name: &str, text: &str) {
        let home = self.directory.path().display().to_string();
        fs::write(self.path(name), text.replace("HOME", &home)).expect("a file");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Builds a command from space-separated arguments.
    fn command(&self, arguments: &str) -> Command {
        let mut command = command();
        if let Some(member) = &self.member {
            command.args(["--endpoints", &member.address]);
        }
        command.args(arguments.split(' '));
        command.current_dir(self.directory.path());
        command
    }

    /// Starts a command in the background, with its output in the file `log`.
    fn spawn(&self, arguments: &str, log: &str) -> Daemon {
        Daemon::spawn(&self.command(arguments), &self.path(log))
    }

    /// Runs a command, checks its exit code, and returns standard output and standard error.
    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        let output = self.command(arguments).output();
        let output = CliOutput::from(output.expect("the binary starts"));
        let text = output.stdout + &output.stderr;
        assert_eq!(output.code, code, "{arguments}:\n{text}");
        text
    }

    #[track_caller]
    fn json(&self, arguments: &str) -> Value {
        let text = self.run(&format!("{arguments} -o json"), 0);
        serde_json::from_str(&text).expect("the output is JSON")
    }

    /// Repeats a command until its output contains `phrase`, and returns that output.
    #[track_caller]
    fn wait_for(&self, arguments: &str, phrase: &str) -> String {
        wait_for_text(phrase, || self.run(arguments, 0))
    }
}

#[track_caller]
fn wait_for_text(phrase: &str, mut read: impl FnMut() -> String) -> String {
    eventually(phrase, TEST_TIMEOUT, || match read() {
        text if text.contains(phrase) => Ok(text),
        text => Err(text),
    })
}

/// Asserts that `text` contains all `expected` phrases and no `misleading` phrase.
#[track_caller]
fn assert_says(text: &str, expected: &[&str], misleading: &[&str]) {
    for phrase in expected {
        assert!(text.contains(phrase), "missing {phrase:?} in:\n{text}");
    }
    for phrase in misleading {
        assert!(!text.contains(phrase), "unexpected {phrase:?} in:\n{text}");
    }
}
