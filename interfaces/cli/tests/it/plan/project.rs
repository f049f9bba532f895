//! Test fixture for a project directory that contains a template. Commands run against either local
//! state or a cluster member.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use crate::program::pty::Terminal;
use crate::program::{CliOutput, Member, anneal_in};

/// A template with one stateful resource (`data`) and one stateless resource (`page`). `HOME` is a
/// placeholder for the project directory.
pub(super) const SHOP: &str = "
parameters:
  folder: { type: string, default: data }
  greeting: { type: string, default: hello }
resources:
  data:
    type: Anneal::Directory
    properties: { path: { list_join: [/, [HOME, { get_param: folder }]] } }
  page:
    type: Anneal::File
    properties: { path: HOME/page, content: { get_param: greeting } }
";

pub(super) struct Project {
    directory: TempDir,
    /// The `--endpoints` flag, or an empty string for local state.
    endpoints: String,
}

impl Project {
    /// Creates a project with local state, whose `shop.yaml` has the given sections.
    pub(super) fn new(sections: &str) -> Self {
        let project = Self {
            directory: tempfile::tempdir().unwrap(),
            endpoints: String::new(),
        };
        project.write_template("shop.yaml", sections);
        project
    }

    /// Creates a project with local state, in which the stack `shop` has converged.
    pub(super) fn deployed(sections: &str) -> Self {
        let project = Self::new(sections);
        project.run("up shop.yaml", 0);
        project
    }

    /// Creates a project whose commands use `member`.
    pub(super) fn on(member: &Member, sections: &str) -> Self {
        Self {
            endpoints: format!("--endpoints {}", member.address),
            ..Self::new(sections)
        }
    }

    pub(super) fn dir(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    pub(super) fn write_template(&self, name: &str, sections: &str) {
        let sections = sections.replace("HOME", self.dir().to_str().unwrap());
        self.write(name, format!("heat_template_version: 2021-04-16{sections}"));
    }

    /// Makes the project a Git checkout without a remote.
    pub(super) fn make_checkout(&self) {
        fs::create_dir(self.path(".git")).unwrap();
        self.write(".git/config", "");
    }

    /// Runs a command without a terminal, and asserts its exit code.
    #[track_caller]
    pub(super) fn run(&self, arguments: &str, code: i32) -> CliOutput {
        let arguments = format!("{} {arguments}", self.endpoints);
        let words: Vec<&str> = arguments.split_whitespace().collect();
        let result = anneal_in(self.dir(), &words);
        let (stdout, stderr) = (&result.stdout, &result.stderr);
        assert_eq!(result.code, code, "{arguments}:\n{stdout}{stderr}");
        result
    }

    /// Runs a command that must succeed and print JSON.
    #[track_caller]
    pub(super) fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.run(arguments, 0).stdout).unwrap()
    }

    pub(super) fn revision(&self) -> Value {
        self.json("stack show shop -o json")["revision"].clone()
    }

    pub(super) fn terminal(&self, arguments: &str) -> Terminal {
        Terminal::start(self.dir(), &format!("{} {arguments}", self.endpoints))
    }
}

/// Starts a member in a new directory, which must outlive the member.
pub(super) fn member() -> (TempDir, Member) {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::start(directory.path(), &[]);
    (directory, member)
}

#[track_caller]
pub(super) fn assert_contains(text: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(text.contains(phrase), "missing {phrase:?} in:\n{text}");
    }
}
