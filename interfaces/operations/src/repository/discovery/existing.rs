//! Turns the stacks of the covered namespaces into roots.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anneal_client::{StackName, v1};
use anneal_report::exit::Outcome;
use anneal_report::repository::RootId;
use anneal_tf_syntax::printable;

use super::Candidate;
use super::assign::{Conflict, Home, assign};
use super::survey::{Survey, Surveyed};
use super::walk::Tree;
use crate::roots_file::FILE_NAME;
use crate::select::configuration::former_remote;

#[derive(Default)]
pub(super) struct Existing {
    pub(super) roots: Vec<Candidate>,
    pub(super) missing: Vec<RootId>,
    /// The modules that have a backend. May omit those that are among the `roots`.
    pub(super) with_backend: BTreeSet<PathBuf>,
}

pub(super) fn find(
    survey: &Survey<'_>,
    tree: &Tree,
    data_dir: &Path,
    stacks: Vec<v1::Stack>,
) -> Outcome<Existing> {
    let mut stacks = survey.start(stacks);
    let mut existing = Existing {
        with_backend: search(survey, tree, data_dir, &mut stacks)?,
        ..Existing::default()
    };
    let is_covered = |path: &Path| survey.covers(path);
    for stack in &stacks {
        let assignment = assign(&stack.home, stack.path.as_deref(), &stack.claimants);
        let home = stack.path.as_deref().filter(|path| is_covered(path));
        if let Some(home) = home.filter(|_| assignment.is_missing) {
            existing.missing.push(RootId {
                directory: survey.paths.shown(home),
                workspace: stack.recorded.workspace.clone(),
                namespace: stack.stack.namespace.clone(),
                stack: Some(stack.stack.name.clone()),
            });
        }
        if let Some((path, conflict)) = assignment.owner.filter(|(path, _)| is_covered(path)) {
            existing.roots.push(Candidate {
                stack: Some(stack.stack.clone()),
                gains_repository: stack.gains_repository,
                variable_files: stack.recorded_files().to_vec(),
                ..candidate(survey, stack, path, conflict)
            });
        }
        let refused = assignment.refused.into_iter();
        for (path, conflict) in refused.filter(|(path, _)| is_covered(path)) {
            let root = candidate(survey, stack, path, Some(conflict));
            if !existing.roots.iter().any(|it| it.is_sibling_of(&root)) {
                existing.roots.push(root);
            }
        }
    }
    let left_behind = left_behind(survey, tree, &stacks, &existing.roots);
    if left_behind.is_empty() {
        warn_about_namesakes(survey, &stacks);
    }
    existing.roots.extend(left_behind);
    Ok(existing)
}

/// Returns a failing root for each directory that has lost its stack to a change of the Git remote,
/// and is not among the `roots`.
fn left_behind(
    survey: &Survey<'_>,
    tree: &Tree,
    stacks: &[Surveyed],
    roots: &[Candidate],
) -> Vec<Candidate> {
    let mut lookalikes = Vec::new();
    for stack in stacks {
        let is_foreign = matches!(stack.home, Home::Elsewhere | Home::Namesake);
        if !is_foreign || stack.stack.commit.is_empty() {
            continue;
        }
        let counterpart = survey.paths.repository.counterpart(&stack.stack);
        let Some(path) = counterpart.filter(|path| tree.modules.contains(path)) else {
            continue;
        };
        let root = candidate(survey, stack, path, None);
        // The directory of a fork may have a stack of its own.
        if !roots.iter().any(|it| it.is_sibling_of(&root)) && survey.could_select(&root.path, stack)
        {
            lookalikes.push((&stack.stack, root));
        }
    }
    let suspects = lookalikes.iter().map(|(stack, _)| *stack).collect();
    let conflicts = former_remote::conflicts(survey.ctx, &survey.paths.repository.top, suspects);
    let mut failing = Vec::<Candidate>::new();
    for (stack, mut root) in lookalikes {
        if let Some(conflict) = conflicts.get(&stack.id)
            && !failing.iter().any(|it| it.is_sibling_of(&root))
        {
            root.fail(format!("{conflict}\n  {}", conflict.way_out));
            failing.push(root);
        }
    }
    failing
}

/// Finds the home and the claimants of each stack that concerns the `tree`. Returns
/// [`Existing::with_backend`].
fn search(
    survey: &Survey<'_>,
    tree: &Tree,
    data_dir: &Path,
    stacks: &mut [Surveyed],
) -> Outcome<BTreeSet<PathBuf>> {
    survey.visit_homes(stacks, |path| survey.covers(path))?;
    let with_backend = survey.claim(&tree.modules, stacks)?;
    // A stack may have moved into the tree or out of it, and the original of a copy may be outside.
    let may_cross = |stack: &Surveyed| match stack.home {
        Home::Gone | Home::Differs => true,
        Home::Elsewhere => stack.path.is_some() && !stack.claimants.is_empty(),
        _ => false,
    };
    if stacks.iter().any(may_cross) {
        survey.visit_homes(stacks, |path| !survey.covers(path))?;
        let mut others = Tree::all_modules(survey.paths, data_dir);
        others.retain(|path| !survey.covers(path));
        survey.claim(&others, stacks)?;
    }
    Ok(with_backend)
}

fn candidate(
    survey: &Survey<'_>,
    stack: &Surveyed,
    path: PathBuf,
    conflict: Option<Conflict>,
) -> Candidate {
    Candidate {
        problem: conflict.map(|conflict| explain(survey, stack, conflict)),
        ..Candidate::new(path, &stack.recorded.workspace, &stack.stack.namespace)
    }
}

fn explain(survey: &Survey<'_>, stack: &Surveyed, conflict: Conflict) -> String {
    let name = StackName::within(&stack.stack.namespace, &stack.stack.name);
    let home = match &stack.path {
        Some(path) => survey.paths.printable(path),
        None => printable(&stack.recorded.directory),
    };
    match conflict {
        Conflict::Unclear(reason) => format!("cannot select stack {name}: {reason}"),
        Conflict::OtherBackend => format!(
            "stack {name} was applied from this directory, whose backend now selects another \
             state\n  if the stack needs -backend-config, run `anneal init` with it here\n  if the \
             backend has moved, run here: anneal apply --stack {} --move-identity\n  to leave the \
             directory to separate commands, add it to `exclude` in {FILE_NAME}",
            stack.stack.name
        ),
        Conflict::Copy => format!(
            "this directory has the same backend as {home}, which stack {name} belongs to\n  if \
             this directory is a copy, give it a backend of its own, or add it to `exclude` in \
             {FILE_NAME}\n  if the root has moved here, run `anneal apply` here once"
        ),
        Conflict::Rival(rival) => format!(
            "both this directory and {} have the backend of stack {name}, which was applied from \
             {home}\n  give one of them a backend of its own",
            survey.paths.printable(&rival)
        ),
        Conflict::SharedBackend => format!(
            "this directory has the backend of stack {name}, which was applied from {home}\n  if \
             that root has moved here, run `anneal apply` here once in its workspace\n  if that \
             root was deleted, destroy or abandon the stack"
        ),
    }
}

/// The stacks of this repository also look like those of a namesake after its remote has changed.
fn warn_about_namesakes(survey: &Survey<'_>, stacks: &[Surveyed]) {
    let is_namesake = |stack: &&Surveyed| {
        stack.home == Home::Namesake && stack.path.as_ref().is_some_and(|it| survey.covers(it))
    };
    let namesakes = Vec::from_iter(stacks.iter().filter(is_namesake));
    if let Some(Surveyed { stack, .. }) = namesakes.first() {
        survey.ctx.warn(&format!(
            "stacks of another repository with the same name are left out: {} in all, such as \
             {}\n  if they belong to this repository, check its Git remote",
            namesakes.len(),
            StackName::within(&stack.namespace, &stack.name)
        ));
    }
}
