//! Asks a Git repository which paths it ignores, and which commit is checked out.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::{fs, io};

use super::ignore::{self, IGNORE_FILE, Rules, names_below};
use crate::environment::Environment;
use crate::path::normalized;

/// The variables that name the branch in CI jobs, which check out a bare commit.
const BRANCH_VARIABLES: [&str; 3] = ["GITHUB_HEAD_REF", "GITHUB_REF_NAME", "CI_COMMIT_REF_NAME"];

/// Decides which paths Git ignores. All names are relative to `top`.
///
/// The `.gitignore` files decide even without the `git` program. That program adds what only it
/// knows: the tracked files, and the user's own rules.
pub(super) struct GitIgnore {
    environment: Environment,
    top: PathBuf,
    repository: PathBuf,
    rules: BTreeMap<PathBuf, Rules>,
    /// The tracked files that a rule matches, and their directories.
    tracked: BTreeSet<PathBuf>,
    untracked: BTreeSet<PathBuf>,
    /// The paths that a `!` rule in `.terraformignore` spells out.
    pub(super) included: Vec<PathBuf>,
}

impl GitIgnore {
    pub(super) fn new(environment: &Environment, top: &Path, repository: &Path) -> Self {
        Self {
            environment: environment.clone(),
            top: top.to_owned(),
            repository: repository.to_owned(),
            rules: BTreeMap::new(),
            tracked: BTreeSet::new(),
            untracked: BTreeSet::new(),
            included: Vec::new(),
        }
    }

    /// Asks Git about the paths in `directories`.
    pub(super) fn survey<'a>(&mut self, directories: impl Iterator<Item = &'a PathBuf>) {
        let mut command = git(&self.environment, &self.top.join(&self.repository));
        command.args([
            "ls-files",
            "-ztcoi",
            "--exclude-standard",
            "--directory",
            "--",
        ]);
        if self.environment.remembers_git_answers() {
            // One walk of the repository costs less than a process for each root.
            command.arg(".");
        } else {
            let inner = directories.filter_map(|name| name.strip_prefix(&self.repository).ok());
            command.args(inner.map(|name| Path::new(".").join(name)));
        }
        let listing = stdout(self.environment.ask_git(command)).unwrap_or_default();
        for entry in listing.split(|byte| *byte == 0) {
            if let [status, b' ', path @ ..] = entry {
                let name = normalized(&self.repository.join(OsStr::from_bytes(path)));
                if *status == b'?' {
                    self.untracked.insert(name);
                } else {
                    self.tracked.extend(name.ancestors().map(Path::to_owned));
                }
            }
        }
    }

    /// Returns whether Git ignores `name` itself, unless a `!` rule in `.terraformignore` matches.
    pub(super) fn ignores(&mut self, name: &Path, is_directory: bool) -> bool {
        match self.last_rule(name, is_directory) {
            Some(matches) => matches && !self.tracked.contains(name),
            None => self.untracked.contains(name),
        }
    }

    /// Returns whether the rules ignore a new file in `directory`, whatever its name.
    pub(super) fn ignores_contents(&mut self, directory: &Path) -> bool {
        // Only a wildcard matches this name.
        self.last_rule(&directory.join("\0"), false) == Some(true)
            || self.last_rule(directory, true) == Some(true)
    }

    /// Returns whether the rule that decides about `name` ignores it, or `None` without such a rule.
    fn last_rule(&mut self, name: &Path, is_directory: bool) -> Option<bool> {
        for parent in name.ancestors().skip(1) {
            if !parent.starts_with(&self.repository) {
                break;
            }
            if !self.rules.contains_key(parent) {
                self.read_rules(parent);
            }
            let rules = &self.rules[parent];
            if !rules.is_empty()
                && let Some(matches) = rules.ignores_entry(&names_below(parent, name), is_directory)
            {
                return Some(matches);
            }
        }
        None
    }

    fn read_rules(&mut self, directory: &Path) {
        let path = self.top.join(directory);
        let read = |name| fs::read_to_string(path.join(name)).unwrap_or_default();
        let (git, terraform) = (read(".gitignore"), read(IGNORE_FILE));
        let kept = ignore::lines(&terraform).filter(|line| line.starts_with('!'));
        let spelled = kept
            .clone()
            .map(|line| line[1..].trim().trim_start_matches('/'));
        (self.included).extend(spelled.map(|name| normalized(&directory.join(name))));
        // Git itself ends no line at a lone CR.
        let git = git.trim_start_matches('\u{feff}').lines();
        let rules = Rules::of_lines(git.chain(kept));
        self.rules.insert(directory.to_owned(), rules);
    }
}

/// Returns the commit and the branch of `repository`. Each is empty if unknown.
pub(crate) fn head(environment: &Environment, repository: &Path) -> (String, String) {
    let ask = |arguments: &[&str]| {
        let mut command = git(environment, repository);
        command.args(arguments);
        let answer = stdout(environment.ask_git(command))?;
        Some(String::from_utf8(answer).ok()?.trim().to_owned())
    };
    let variables = BRANCH_VARIABLES
        .into_iter()
        .filter_map(|name| Some(environment.variable(name)?.to_str()?.to_owned()));
    let mut branches = ask(&["symbolic-ref", "--quiet", "--short", "HEAD"])
        .into_iter()
        .chain(variables);
    let commit = ask(&["rev-parse", "--quiet", "--verify", "HEAD"]);
    let branch = branches.find(|name| !name.is_empty());
    (commit.unwrap_or_default(), branch.unwrap_or_default())
}

pub(crate) fn git(environment: &Environment, repository: &Path) -> Command {
    let mut command = environment.command("git");
    // A repository's own settings must not make Git start a program.
    command.args(["-c", "core.fsmonitor=false", "--literal-pathspecs"]);
    command.args(["--git-dir=.git", "--work-tree=."]);
    command.current_dir(repository).stdin(Stdio::null());
    command
}

/// Returns `None` if Git is not installed, or does not take the directory for a repository.
fn stdout(output: io::Result<Output>) -> Option<Vec<u8>> {
    let output = output.ok()?;
    output.status.success().then_some(output.stdout)
}
