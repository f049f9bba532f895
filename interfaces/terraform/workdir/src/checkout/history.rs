//! Asks Git whether a checkout contains a commit, or shares its history with another.

use std::collections::BTreeSet;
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
    let exit_code = |arguments: &[&str]| history.run(arguments)?.status.code();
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
        Some(false) => Ancestry::Missing,
        Some(true) => Ancestry::Shallow,
        None => Ancestry::Unknown,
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
pub fn shared_commits(
    environment: &Environment,
    directory: &Path,
    commits: &[&str],
) -> SharedCommits {
    let Some(history) = History::of(environment, directory) else {
        return SharedCommits::default();
    };
    let is_shallow = history.is_shallow() == Some(true);
    let wanted = BTreeSet::from_iter(commits.iter().copied().filter(|commit| is_hash(commit)));
    let mut arguments = vec!["rev-list", "--no-walk", "--ignore-missing"];
    arguments.extend(&wanted);
    arguments.push("--");
    let mut found = history.lines(&arguments);
    if is_shallow {
        // The oldest commits of a shallow clone still name their parents.
        let oldest = history.lines(&["rev-list", "--max-parents=0", "--format=raw", "HEAD", "--"]);
        let parents = oldest.iter().filter_map(|it| it.strip_prefix("parent "));
        found.extend(parents.map(str::to_owned));
    } else {
        // A clone may borrow its objects from a cache that holds unrelated repositories too.
        found.retain(|commit| !history.lines(&["merge-base", commit, "HEAD"]).is_empty());
    }
    found.retain(|commit| wanted.contains(commit.as_str()));
    SharedCommits {
        commits: found,
        is_shallow,
    }
}

/// Returns whether Git shows that the checkouts that contain two canonical directories have no
/// commit in common.
pub fn are_unrelated(environment: &Environment, first: &Path, second: &Path) -> bool {
    let first_commits = |directory: &Path| {
        let history = History::of(environment, directory)?;
        let commits = history.lines(&["rev-list", "--max-parents=0", "HEAD", "--"]);
        (history.is_shallow() == Some(false) && !commits.is_empty()).then_some(commits)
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

    fn run(&self, arguments: &[&str]) -> Option<Output> {
        let mut command = git(self.environment, self.repository);
        // A partial clone would otherwise ask its remote for a missing commit.
        command.env("GIT_NO_LAZY_FETCH", "1").args(arguments);
        self.environment.ask_git(command).ok()
    }

    /// Returns the lines that Git prints, or none if Git fails.
    fn lines(&self, arguments: &[&str]) -> BTreeSet<String> {
        let output = self.run(arguments).filter(|it| it.status.success());
        let bytes = output.map(|it| it.stdout).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        text.lines().map(str::to_owned).collect()
    }

    fn is_shallow(&self) -> Option<bool> {
        let lines = self.lines(&["rev-parse", "--is-shallow-repository"]);
        lines.first()?.parse().ok()
    }
}
