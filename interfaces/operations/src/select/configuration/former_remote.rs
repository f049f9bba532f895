//! Notices the stacks that a clone's roots had before its Git remote changed.
//!
//! The identity of a root without a remote backend includes the remote's address, so such a root
//! selects no stack after its repository is renamed. The same path in another repository proves
//! nothing. The commit that the stack applied last does, if the clone has that commit.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anneal_client::conflict::{Conflict, ConflictCode};
use anneal_client::v1;
use anneal_tf_syntax::printable;
use anneal_tf_workdir::checkout::shared_commits;

use crate::context::Context;

/// Number of digits of a commit in messages.
const SHOWN_DIGITS: usize = 12;

/// Returns a conflict, by the stack's id, for each of the `lookalikes` that was applied from the
/// history of the checkout that contains `directory`. If Git fails, none of them is ruled out. Warns
/// if a shallow clone cannot tell.
pub(crate) fn conflicts(
    ctx: &Context<'_>,
    directory: &Path,
    mut lookalikes: Vec<&v1::Stack>,
) -> BTreeMap<u64, Conflict> {
    lookalikes.retain(|stack| !stack.commit.is_empty());
    if lookalikes.is_empty() {
        return BTreeMap::new();
    }
    let commits = Vec::from_iter(lookalikes.iter().map(|stack| stack.commit.as_str()));
    let shared = match shared_commits(ctx.environment, directory, &commits) {
        Ok(shared) => shared,
        Err(error) => {
            let stacks = lookalikes.iter();
            return stacks
                .map(|it| (it.id, unchecked(ctx, it, &error)))
                .collect();
        }
    };
    let (proved, others): (Vec<&v1::Stack>, Vec<&v1::Stack>) = lookalikes
        .into_iter()
        .partition(|stack| shared.commits.contains(&stack.commit));
    if let Some(first) = others.first()
        && shared.is_shallow
    {
        ctx.warn(&format!(
            "cannot tell whether stack {} belongs to this repository, because the clone is \
             shallow; the stack was applied from {}, with another Git remote\n  if this repository \
             was renamed or moved, run `git fetch --unshallow` before you apply",
            first.name,
            printable(&first.directory)
        ));
    }
    proved.iter().map(|it| (it.id, conflict(ctx, it))).collect()
}

/// Returns the name of the program, and the start of a flag.
fn spelling<'a>(ctx: &'a Context<'_>) -> (&'a str, &'static str) {
    match ctx.compatible {
        Some(mode) => (mode.program, "-"),
        None => ("anneal", "--"),
    }
}

/// Describes a root that has no stack, if Git cannot tell whether `stack` was applied from that root.
fn unchecked(ctx: &Context<'_>, stack: &v1::Stack, error: &io::Error) -> Conflict {
    let (program, dashes) = spelling(ctx);
    Conflict::new(
        ConflictCode::RemoteChanged,
        format!(
            "stack {} was applied from {} with another Git remote, and `git` cannot tell whether \
             that is this repository: {}",
            stack.name,
            printable(&stack.directory),
            printable(&error.to_string())
        ),
        format!(
            "install Git, or repair the clone\n  if this root has objects of its own, run \
             `{program} apply` in the directory, and pass {dashes}stack with another name"
        ),
    )
}

/// Describes a root that has no stack, although `stack` was applied from that root.
fn conflict(ctx: &Context<'_>, stack: &v1::Stack) -> Conflict {
    let name = &stack.name;
    let digits = stack.commit.chars().filter(char::is_ascii_hexdigit);
    let commit = String::from_iter(digits.take(SHOWN_DIGITS));
    let (program, dashes) = spelling(ctx);
    Conflict::new(
        ConflictCode::RemoteChanged,
        format!(
            "stack {name} was applied from this directory at commit {commit}, but with another Git \
             remote, so a new stack would create its objects again"
        ),
        format!(
            "if this clone still has the repository's old address, run: git remote set-url origin \
             NEW_URL\n  if this clone has the new address of a renamed or moved repository, run in \
             the directory: {program} apply {dashes}stack {name} {dashes}move-identity\n  if this \
             is a fork with objects of its own, run `{program} apply` in the directory, and pass \
             {dashes}stack with another name"
        ),
    )
}
