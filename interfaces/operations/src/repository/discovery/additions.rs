//! Decides about the directories without a stack: those that `anneal-roots.toml` adds, those that
//! `--import-state` imports or `--start-empty` starts, and those that are only listed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anneal_client::{StackName, v1};
use anneal_report::exit::Outcome;
use anneal_tf_workdir::backend::StateLocation;
use anneal_tf_workdir::identity::{Choice, DEFAULT_WORKSPACE};
use anneal_tf_workdir::run::has_default_state;
use futures_util::{StreamExt as _, stream};
use tokio::task::block_in_place;

use super::assign::{Home, assign};
use super::existing::Existing;
use super::settings::other_namespace;
use super::survey::{Survey, require_complete};
use super::{Candidate, Namespaces};
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::options::StateOptions;
use crate::roots_file::FILE_NAME;

/// Maximum number of Terraform's states that are read at once. Each is held in memory.
const MAX_PARALLEL_READS: usize = 8;

#[derive(Default)]
pub(super) struct Additions {
    pub(super) roots: Vec<Candidate>,
    pub(super) not_switched: BTreeSet<PathBuf>,
}

impl Additions {
    /// Finds the `modules` and workspaces that have no root among the `existing` ones.
    pub(super) fn propose(
        survey: &Survey<'_>,
        modules: &[PathBuf],
        existing: &Existing,
        state: &StateOptions,
    ) -> Outcome<Self> {
        let mut additions = Self::default();
        for path in modules {
            let roots = existing.roots.iter().filter(|root| root.path == *path);
            let taken = BTreeSet::from_iter(roots.map(|root| root.workspace.as_str()));
            let has_backend = existing.with_backend.contains(path);
            let is_unswitched = taken.is_empty()
                && (has_backend || has_default_state(&survey.paths.absolute(path)));
            let is_wanted = state.import_state.is_some() || (state.start_empty && has_backend);
            let mut workspaces = match survey.file.workspaces(path) {
                Some(workspaces) => workspaces,
                None if is_unswitched && is_wanted => BTreeSet::new(),
                None if is_unswitched => {
                    additions.not_switched.insert(path.clone());
                    continue;
                }
                None => continue,
            };
            if workspaces.is_empty() && taken.is_empty() {
                workspaces.insert(DEFAULT_WORKSPACE);
            }
            for workspace in workspaces.difference(&taken) {
                let namespace = survey.file.settings(path, workspace)?.namespace;
                let namespace = (namespace.as_ref()).map_or(survey.ctx.namespace, |it| &it.value);
                let root = Candidate::new(path.clone(), workspace, namespace);
                additions.roots.push(root);
            }
        }
        Ok(additions)
    }

    /// Drops the directories whose stack is in a namespace that the command does not cover.
    pub(super) async fn check_other_namespaces(
        &mut self,
        survey: &Survey<'_>,
        cluster: &dyn Cluster,
        namespaces: &Namespaces,
    ) -> Outcome {
        let added = self.roots.iter().map(|root| &root.path);
        let paths = BTreeSet::from_iter(added.chain(&self.not_switched).cloned());
        if paths.is_empty() {
            return Ok(());
        }
        let query = v1::ListStacksRequest {
            all_namespaces: true,
            with_inputs: true,
            ..Default::default()
        };
        let mut stacks = cluster.find_stacks(query).await.map_err(failure)?;
        stacks.retain(|stack| !namespaces.is_listed(&stack.namespace));
        if !stacks.is_empty() {
            block_in_place(|| self.drop_owned(survey, &Vec::from_iter(paths), stacks))?;
        }
        Ok(())
    }

    fn drop_owned(
        &mut self,
        survey: &Survey<'_>,
        paths: &[PathBuf],
        stacks: Vec<v1::Stack>,
    ) -> Outcome {
        let mut stacks = survey.start(stacks);
        survey.visit_homes(&mut stacks, |_| true)?;
        survey.claim(paths, &mut stacks)?;
        let mut left_out = BTreeMap::<_, BTreeSet<_>>::new();
        for stack in stacks.iter().filter(|it| it.home != Home::Namesake) {
            let assignment = assign(&stack.home, stack.path.as_deref(), &stack.claimants);
            let owner = assignment.owner.map(|(path, _)| path);
            let copies = assignment.refused.into_iter().map(|(path, _)| path);
            let name = StackName::within(&stack.stack.namespace, &stack.stack.name);
            for path in owner.into_iter().chain(copies) {
                if self.drop_root(survey, &path, &stack.recorded.workspace, &name)? {
                    let paths = left_out.entry(name.namespace.clone()).or_default();
                    paths.insert(survey.paths.printable(&path));
                }
            }
        }
        for (namespace, paths) in left_out {
            survey.ctx.warn(&format!(
                "directories whose stack is in namespace {namespace} are left out: {} in all, such \
                 as {}\n  to cover them, select that namespace, or name it in {FILE_NAME}",
                paths.len(),
                paths.first().map_or("", String::as_str)
            ));
        }
        Ok(())
    }

    /// Returns whether anything was dropped. A root fails instead if the file asks for a namespace.
    fn drop_root(
        &mut self,
        survey: &Survey<'_>,
        path: &Path,
        workspace: &str,
        stack: &StackName,
    ) -> Outcome<bool> {
        let count = self.roots.len();
        let asked = survey.file.settings(path, workspace)?.namespace;
        let is_added = survey
            .file
            .workspaces(path)
            .is_some_and(|it| !it.is_empty());
        // The default workspace only stands for a directory that has no stack at all.
        let has_stack =
            |root: &Candidate| root.path == *path && (root.workspace == workspace || !is_added);
        match asked {
            Some(asked) => (self.roots.iter_mut().filter(|root| has_stack(root)))
                .for_each(|root| root.fail(other_namespace(&asked, stack))),
            None => self.roots.retain(|root| !has_stack(root)),
        }
        Ok(self.not_switched.remove(path) || self.roots.len() < count)
    }

    /// Fails the roots that would not get a stack of their own. Unless the command `imports`, only
    /// lists the roots whose objects are in Terraform's state.
    pub(super) async fn check_backends(&mut self, survey: &Survey<'_>, imports: bool) {
        let locations = block_in_place(|| self.locate(survey));
        if imports {
            return;
        }
        let backend = survey.ctx.backend;
        let mut reads = Vec::new();
        for (index, location) in &locations {
            // The plan warns that it cannot use such a state, and the apply needs `--start-empty`.
            if location.is_remote() && !location.is_supported() {
                continue;
            }
            reads.push(async move {
                let has_objects = match backend.read(location, &|| {}).await {
                    Ok((Some(state), _)) if state.has_objects => Ok(true),
                    Ok((_, None)) => Ok(false),
                    Ok((_, Some(reason))) | Err(reason) => Err(reason),
                };
                (*index, location.is_remote(), has_objects)
            });
        }
        let reads = stream::iter(reads).buffered(MAX_PARALLEL_READS);
        let results: Vec<_> = reads.collect().await;
        for (index, is_remote, has_objects) in results.into_iter().rev() {
            match has_objects {
                Ok(true) => _ = self.not_switched.insert(self.roots.remove(index).path),
                Ok(false) => self.roots[index].has_empty_backend = is_remote,
                Err(reason) => self.roots[index].fail(format!(
                    "this root has no stack, and Terraform may own its objects: {reason}"
                )),
            }
        }
    }

    /// Returns the index of each root that can have a stack, with the place of Terraform's state.
    fn locate(&mut self, survey: &Survey<'_>) -> Vec<(usize, StateLocation)> {
        let mut by_identity = BTreeMap::<_, Vec<_>>::new();
        for (index, root) in self.roots.iter_mut().enumerate() {
            if root.problem.is_some() {
                continue;
            }
            let found = survey.probe(&root.path, |module| {
                let identity = module.identify(&root.workspace, &root.variable_files)?;
                require_complete(&identity)?;
                let selection = identity.select(&[], &Choice::ByIdentity);
                let selection = selection.map_err(|refusal| refusal.message)?;
                let location = module.state_location(&root.workspace, &root.variable_files)?;
                Ok((selection.identity, location))
            });
            match found.flatten() {
                Ok((tag, location)) => by_identity.entry(tag).or_default().push((index, location)),
                Err(reason) => root.fail(format!("cannot select a stack: {reason}")),
            }
        }
        let mut locations = Vec::from_iter(by_identity.into_values().flat_map(|roots| {
            if let [(first, _), (second, _), ..] = roots[..] {
                for (index, _) in &roots {
                    let other = &self.roots[if *index == first { second } else { first }];
                    let problem = format!(
                        "this root has the same backend as {} in workspace {}\n  give one of them \
                         a backend of its own, or add it to `exclude` in {FILE_NAME}",
                        survey.paths.printable(&other.path),
                        other.workspace
                    );
                    self.roots[*index].fail(problem);
                }
            }
            roots
        }));
        locations.sort_by_key(|(index, _)| *index);
        locations
    }
}
