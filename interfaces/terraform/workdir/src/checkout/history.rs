//! Asks Git whether a checkout contains a commit.

use std::path::Path;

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
    // The text comes from the cluster, and Git must not take it for an option or a branch.
    let is_hash = !commit.is_empty() && commit.bytes().all(|it| it.is_ascii_hexdigit());
    let Some(repository) = repository_root(directory).filter(|_| is_hash) else {
        return Ancestry::Unknown;
    };
    let run = |arguments: &[&str]| {
        let mut command = git(environment, repository);
        // A partial clone would otherwise ask its remote for a missing commit.
        command.env("GIT_NO_LAZY_FETCH", "1").args(arguments);
        environment.ask_git(command).ok()
    };
    let exit_code = |arguments: &[&str]| run(arguments)?.status.code();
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
    let answer = run(&["rev-parse", "--is-shallow-repository"]);
    match answer.as_ref().map(|it| it.stdout.trim_ascii()) {
        Some(b"false") => Ancestry::Missing,
        Some(b"true") => Ancestry::Shallow,
        _ => Ancestry::Unknown,
    }
}
