//! Asks Git whether a checkout contains a commit, or shares its history with another.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::Output;

use crate::environment::Environment;
use crate::identity::repository_root;
use crate::upload::git::git;

/// The relation of a commit to the checked-out history, according to Git.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ancestry {
    /// The commit is `HEAD` or one of its ancestors.
    Contained,
    /// The commit is a descendant of `HEAD`.
    Ahead,
    /// The commit is on another branch, or was never fetched. A squash merge or a rebase has the same
    /// effect, although the checkout then has the commit's changes.
    Missing,
    /// The clone is shallow, and the commit may be in the part that was not fetched.
    Shallow,
    /// The directory is in no repository, or Git fails.
    Unknown,
}

/// Looks for `commit` in the history of the checkout that contains the canonical `directory`.
pub fn ancestry(environment: &Environment, directory: &Path, commit: &str) -> Ancestry {
    let Some(history) = History::of(environment, directory).filter(|_| is_hash(commit)) else {
        return Ancestry::Unknown;
    };
    let exit_code = |arguments: &[&str]| history.run(arguments).ok()?.status.code();
    let in_history = exit_code(&["merge-base", "--is-ancestor", commit, "HEAD"]);
    if in_history == Some(0) {
        return Ancestry::Contained;
    }
    if exit_code(&["merge-base", "--is-ancestor", "HEAD", commit]) == Some(0) {
        return Ancestry::Ahead;
    }
    // Git answers "no" with 1, and reports every error with 128, including an unknown commit.
    let object = format!("{commit}^{{commit}}");
    if in_history != Some(1) && exit_code(&["rev-parse", "--quiet", "--verify", &object]) != Some(1)
    {
        return Ancestry::Unknown;
    }
    match history.is_shallow() {
        Ok(false) => Ancestry::Missing,
        Ok(true) => Ancestry::Shallow,
        Err(_) => Ancestry::Unknown,
    }
}

/// The result of [`shared_commits`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SharedCommits {
    pub commits: BTreeSet<String>,
    /// Whether further commits may be in a part of the history that was not fetched.
    pub is_shallow: bool,
}

/// Finds the `commits` that belong to the history of the checkout that contains the canonical
/// `directory`, on any branch.
///
/// # Errors
///
/// Fails if Git cannot be started, or cannot read the repository.
pub fn shared_commits(
    environment: &Environment,
    directory: &Path,
    commits: &[&str],
) -> io::Result<SharedCommits> {
    let Some(history) = History::of(environment, directory) else {
        return Ok(SharedCommits::default());
    };
    let wanted = BTreeSet::from_iter(commits.iter().copied().filter(|commit| is_hash(commit)));
    let is_shallow = history.is_shallow()?;
    // A new repository has no history.
    if wanted.is_empty() || !history.confirms(&["rev-parse", "--quiet", "--verify", "HEAD"])? {
        return Ok(SharedCommits::default());
    }
    let mut arguments = vec!["rev-list", "--no-walk", "--ignore-missing"];
    arguments.extend(&wanted);
    arguments.push("--");
    let mut found = BTreeSet::new();
    for commit in history.lines(&arguments)? {
        // A clone may borrow its objects from a cache that holds unrelated repositories too.
        if is_shallow || history.confirms(&["merge-base", &commit, "HEAD"])? {
            found.insert(commit);
        }
    }
    if is_shallow {
        // The oldest commits of a shallow clone still name their parents.
        let oldest =
            history.lines(&["rev-list", "--max-parents=0", "--format=raw", "HEAD", "--"])?;
        let parents = oldest.iter().filter_map(|it| it.strip_prefix("parent "));
        found.extend(parents.map(str::to_owned));
    }
    found.retain(|commit| wanted.contains(commit.as_str()));
    Ok(SharedCommits {
        commits: found,
        is_shallow,
    })
}

/// Returns whether Git shows that the checkouts that contain two canonical directories have no
/// commit in common.
pub fn are_unrelated(environment: &Environment, first: &Path, second: &Path) -> bool {
    let first_commits = |directory: &Path| {
        let history = History::of(environment, directory)?;
        let commits = history
            .lines(&["rev-list", "--max-parents=0", "HEAD", "--"])
            .ok()?;
        (!history.is_shallow().ok()? && !commits.is_empty()).then_some(commits)
    };
    let both = first_commits(first).zip(first_commits(second));
    both.is_some_and(|(first, second)| first.is_disjoint(&second))
}

/// A commit's id comes from the cluster, and Git must not take it for an option or a branch.
fn is_hash(commit: &str) -> bool {
    !commit.is_empty() && commit.bytes().all(|it| it.is_ascii_hexdigit())
}

struct History<'a> {
    environment: &'a Environment,
    repository: &'a Path,
}

impl<'a> History<'a> {
    fn of(environment: &'a Environment, directory: &'a Path) -> Option<Self> {
        Some(Self {
            environment,
            repository: repository_root(directory)?,
        })
    }

    fn run(&self, arguments: &[&str]) -> io::Result<Output> {
        let mut command = git(self.environment, self.repository);
        // A partial clone would otherwise ask its remote for a missing commit.
        command.env("GIT_NO_LAZY_FETCH", "1").args(arguments);
        self.environment.ask_git(command)
    }

    /// Returns the answer to a question, for which Git exits with 1 to say no.
    fn confirms(&self, arguments: &[&str]) -> io::Result<bool> {
        let output = self.run(arguments)?;
        match output.status.code() {
            Some(0) => Ok(true),
            Some(1) => Ok(false),
            _ => Err(failure(&output)),
        }
    }

    /// Returns the lines that Git prints.
    fn lines(&self, arguments: &[&str]) -> io::Result<BTreeSet<String>> {
        let output = self.run(arguments)?;
        if !output.status.success() {
            return Err(failure(&output));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().map(str::to_owned).collect())
    }

    fn is_shallow(&self) -> io::Result<bool> {
        let lines = self.lines(&["rev-parse", "--is-shallow-repository"])?;
        let answer = lines.first().map_or("", String::as_str);
        answer.parse().map_err(io::Error::other)
    }
}

fn failure(output: &Output) -> io::Error {
    let text = String::from_utf8_lossy(&output.stderr);
    let line = text.lines().next();
    io::Error::other(line.map_or_else(|| output.status.to_string(), str::to_owned))
}
