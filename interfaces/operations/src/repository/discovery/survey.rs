//! Asks the directories of a checkout which stacks they select, for [`super::assign`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::slice;

use anneal_client::v1;
use anneal_report::exit::Outcome;
use anneal_tf_workdir::identity::{Choice, Recorded, StackIdentity};
use anneal_tf_workdir::run::{self, RootModule, VariableOption};
use anneal_tf_workdir::tree::{Content, Listing, is_generated_by_terragrunt};

use super::assign::{Claimant, Home};
use crate::context::Context;
use crate::roots_file::{Paths, RootsFile};
use crate::select::configuration::invocation;

const INCOMPLETE: &str = "the backend's settings are incomplete\n  run `anneal init` in the root's \
    directory, with the -backend-config arguments of its environment";

/// A stack of a Terraform configuration, and what the checkout says about it.
pub(super) struct Surveyed {
    pub(super) stack: v1::Stack,
    pub(super) recorded: Recorded,
    /// The path of the stack's home, if that is in this repository.
    pub(super) path: Option<PathBuf>,
    pub(super) home: Home,
    /// Whether the stack was applied before its repository had a remote. Its name does not select it.
    pub(super) gains_repository: bool,
    pub(super) claimants: Vec<Claimant>,
}

pub(super) struct Survey<'a> {
    pub(super) ctx: &'a Context<'a>,
    pub(super) paths: &'a Paths,
    pub(super) file: &'a RootsFile,
    /// The arguments of `--var`, which a backend block may use.
    pub(super) variables: &'a [VariableOption],
}

impl Surveyed {
    pub(super) fn recorded_files(&self) -> &[String] {
        (self.stack.inputs.as_ref()).map_or(&[], |inputs| &inputs.variable_files)
    }
}

impl Survey<'_> {
    /// Returns whether the command covers `path`.
    pub(super) fn covers(&self, path: &Path) -> bool {
        path.starts_with(&self.paths.scope) && !self.file.excludes(path)
    }

    /// Calls `job` with the module in `path`.
    pub(super) fn probe<T: Send>(
        &self,
        path: &Path,
        job: impl FnOnce(&mut RootModule<'_>) -> T + Send,
    ) -> Result<T, String> {
        let mut invocation = invocation(self.ctx, &self.paths.absolute(path), self.variables);
        invocation.original_directory = None;
        run::probe(&invocation, job)
    }

    /// Omits the stacks of templates. Every home is [`Home::Elsewhere`] until it has been visited.
    pub(super) fn start(&self, stacks: Vec<v1::Stack>) -> Vec<Surveyed> {
        let mut surveyed = Vec::new();
        for stack in stacks {
            let Some(recorded) = Recorded::of(&stack) else {
                continue;
            };
            surveyed.push(Surveyed {
                path: self.paths.repository.path_of(&recorded),
                home: Home::Elsewhere,
                gains_repository: false,
                claimants: Vec::new(),
                stack,
                recorded,
            });
        }
        surveyed
    }

    /// Finds out what has become of each home that `is_wanted`.
    pub(super) fn visit_homes(
        &self,
        stacks: &mut [Surveyed],
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Outcome {
        let mut by_home = BTreeMap::<_, Vec<_>>::new();
        for stack in stacks {
            if let Some(path) = stack.path.clone().filter(|path| is_wanted(path)) {
                by_home.entry(path).or_default().push(stack);
            }
        }
        for (path, mut stacks) in by_home {
            self.visit_home(&path, &mut stacks)?;
            for stack in stacks.into_iter().filter(|it| it.home != Home::Selects) {
                let repository = &self.paths.repository;
                if repository.is_namesake(&stack.stack, &stack.recorded.workspace, &path) {
                    stack.home = Home::Namesake;
                }
            }
        }
        Ok(())
    }

    fn visit_home(&self, path: &Path, stacks: &mut [&mut Surveyed]) -> Outcome {
        let absolute = self.paths.absolute(path);
        // A link in the place of a moved directory is not the directory.
        let is_link = absolute.canonicalize().is_ok_and(|it| it != absolute);
        let home = match Listing::read(&absolute) {
            _ if is_generated_by_terragrunt(path) => Home::Terragrunt,
            _ if is_link => Home::Gone,
            Err(error) => Home::Unclear(format!("cannot read the directory: {error}")),
            Ok(listing) => match listing.content() {
                Content::Terragrunt => Home::Terragrunt,
                Content::Nothing if listing.has_terragrunt_cache() => Home::Terragrunt,
                Content::Nothing => Home::Gone,
                Content::Module => match self.identify_at_home(path, stacks)? {
                    Ok(()) => return Ok(()),
                    Err(reason) => Home::Unclear(reason),
                },
            },
        };
        for stack in stacks {
            stack.home = home.clone();
        }
        Ok(())
    }

    fn identify_at_home(
        &self,
        path: &Path,
        stacks: &mut [&mut Surveyed],
    ) -> Outcome<Result<(), String>> {
        let files = stacks.iter().map(|stack| self.variable_files(path, stack));
        let files = files.collect::<Outcome<Vec<_>>>()?;
        Ok(self.probe(path, |module| {
            for (stack, files) in stacks.iter_mut().zip(files) {
                let identity = module.identify(&stack.recorded.workspace, &files);
                stack.home = match identity.map(|identity| compare(&identity, stack)) {
                    // The plan reports these errors better, and selects the stack by its name.
                    _ if module.has_errors => Home::Selects,
                    Ok(home) => home,
                    Err(reason) => Home::Unclear(reason),
                };
            }
        }))
    }

    /// Adds each of the `modules` to the claimants of the `stacks` that it selects. Returns the
    /// modules that have a backend and are not the home of a stack.
    pub(super) fn claim(
        &self,
        modules: &[PathBuf],
        stacks: &mut [Surveyed],
    ) -> Outcome<BTreeSet<PathBuf>> {
        let homes = stacks.iter().filter(|stack| stack.home.keeps_stack());
        let homes = BTreeSet::from_iter(homes.filter_map(|stack| stack.path.clone()));
        let mut with_backend = BTreeSet::new();
        for path in modules {
            let is_home = homes.contains(path);
            let mut candidates = Vec::from_iter(stacks.iter_mut().filter(|stack| {
                stack.path.as_ref() != Some(path) && !(is_home && stack.home.keeps_stack())
            }));
            if is_home && candidates.is_empty() {
                continue;
            }
            if !run::may_have_backend(&self.paths.absolute(path)) {
                // Without a backend, the identity includes the path.
                candidates.retain(|it| it.path.is_none() && self.resembles(it, path));
                if candidates.is_empty() {
                    continue;
                }
            }
            if self.claim_for(path, is_home, candidates)? && !is_home {
                with_backend.insert(path.clone());
            }
        }
        Ok(with_backend)
    }

    /// Returns whether the module in `path` has a backend.
    fn claim_for(&self, path: &Path, is_home: bool, stacks: Vec<&mut Surveyed>) -> Outcome<bool> {
        let mut by_workspace = BTreeMap::<_, Vec<_>>::new();
        for stack in stacks {
            let workspace = stack.recorded.workspace.clone();
            by_workspace.entry(workspace).or_default().push(stack);
        }
        let mut groups = Vec::new();
        for (workspace, stacks) in by_workspace {
            let files = self.file.settings(path, &workspace)?.variable_files;
            groups.push((workspace, files.map(|files| files.value), stacks));
        }
        let found = self.probe(path, |module| {
            let mut selected = Vec::new();
            for (workspace, files, stacks) in groups {
                selected.extend(select(module, &workspace, files.as_deref(), stacks));
            }
            (module.has_backend(), selected)
        });
        let (has_backend, selected) = found.unwrap_or_else(|reason| {
            if !is_home && self.covers(path) {
                let path = self.paths.printable(path);
                (self.ctx).warn(&format!("cannot tell whether {path} is a root: {reason}"));
            }
            (false, Vec::new())
        });
        for stack in selected {
            let resembles_home = self.resembles(stack, path);
            stack.claimants.push(Claimant {
                path: path.to_owned(),
                is_home,
                resembles_home,
            });
        }
        Ok(has_backend)
    }

    /// Returns whether the module in `path` would select `stack` if it had the stack's Git remote.
    pub(super) fn could_select(&self, path: &Path, stack: &Surveyed) -> bool {
        let files = self.variable_files(path, stack).unwrap_or_default();
        let found = self.probe(path, |module| {
            module.identify(&stack.recorded.workspace, &files)
        });
        let identity = found.flatten();
        identity.is_ok_and(|it| it.depends_on_remote() && it.has_backend_of(&stack.stack))
    }

    fn variable_files(&self, path: &Path, stack: &Surveyed) -> Outcome<Vec<String>> {
        let settings = self.file.settings(path, &stack.recorded.workspace)?;
        let files = settings.variable_files.map(|files| files.value);
        Ok(files.unwrap_or_else(|| stack.recorded_files().to_vec()))
    }

    fn resembles(&self, stack: &Surveyed, path: &Path) -> bool {
        self.paths.repository.resembles(&stack.recorded, path)
    }
}

/// Compares `stack` with the present `identity` of its home.
fn compare(identity: &StackIdentity, stack: &mut Surveyed) -> Home {
    let stacks = slice::from_ref(&stack.stack);
    let by_name = Choice::Named(stack.stack.name.clone());
    if identity.select(stacks, &by_name).is_ok() {
        return Home::Selects;
    }
    let selection = identity.select(stacks, &Choice::ByIdentity);
    stack.gains_repository = selection.is_ok_and(|it| it.gains_repository);
    if stack.gains_repository {
        Home::Selects
    } else if let Err(reason) = require_complete(identity) {
        Home::Unclear(reason)
    } else {
        Home::Differs
    }
}

pub(super) fn require_complete(identity: &StackIdentity) -> Result<(), String> {
    if identity.is_incomplete() {
        return Err(INCOMPLETE.to_owned());
    }
    Ok(())
}

/// Returns those of the `stacks` of `workspace` that `module` selects, with the `given` variable
/// files or else with each stack's own.
fn select<'a>(
    module: &mut RootModule<'_>,
    workspace: &str,
    given: Option<&[String]>,
    mut stacks: Vec<&'a mut Surveyed>,
) -> Vec<&'a mut Surveyed> {
    let identity = module.identify(workspace, given.unwrap_or_default()).ok();
    if given.is_some() || identity.as_ref().is_some_and(StackIdentity::is_constant) {
        let matches = identity.map(|identity| identity.matcher());
        stacks.retain(|it| matches.as_ref().is_some_and(|matches| matches(&it.stack)));
        return stacks;
    }
    let mut matchers = BTreeMap::new();
    stacks.retain(|stack| {
        let files = stack.recorded_files();
        let matches = matchers.entry(files.to_vec()).or_insert_with(|| {
            let identity = module.identify(workspace, files).ok();
            identity.map(|identity| identity.matcher())
        });
        matches
            .as_ref()
            .is_some_and(|matches| matches(&stack.stack))
    });
    stacks
}
