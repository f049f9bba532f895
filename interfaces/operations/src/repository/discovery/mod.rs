//! Finds the roots of a repository, and decides with which inputs they may run.
//!
//! | Module | Job |
//! |---|---|
//! | `walk` | list the directories that `anneal-roots.toml` does not exclude |
//! | `survey`, `assign`, `existing` | match the directories with the stacks |
//! | `additions` | decide about the directories that have no stack |
//! | `settings`, `options` | give each root its variables and credentials |
//! | `inputs` | load a root |

mod additions;
mod assign;
mod existing;
mod inputs;
mod options;
mod settings;
mod survey;
mod walk;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anneal_client::{StackName, v1};
use anneal_report::exit::Outcome;
use anneal_report::repository::{OtherDirectory, OtherKind, RootId};
use tokio::task::block_in_place;

use self::additions::Additions;
pub use self::inputs::{inputs, load};
use self::survey::Survey;
use self::walk::Tree;
use super::{Options, Root};
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::roots_file::{Paths, RootsFile};

#[derive(Debug, Default)]
pub struct Discovery {
    /// Sorted by their ids.
    pub roots: Vec<Root>,
    pub others: Vec<OtherDirectory>,
    pub missing: Vec<RootId>,
}

/// A root before it has its options.
struct Candidate {
    /// Relative to the repository's top.
    path: PathBuf,
    workspace: String,
    namespace: String,
    stack: Option<v1::Stack>,
    /// Whether only its identity selects `stack`, which is from before the repository had a remote.
    gains_repository: bool,
    /// Whether the root has no stack, and its remote backend was read and has no objects.
    has_empty_backend: bool,
    /// Relative to `path`.
    variable_files: Vec<String>,
    problem: Option<String>,
}

/// The namespaces that the command covers, each with the reason why it could not be listed.
struct Namespaces(BTreeMap<String, Option<String>>);

/// Finds the roots below the directory of `options`, without loading the modules that they call.
pub async fn discover(
    ctx: &Context<'_>,
    cluster: &dyn Cluster,
    options: &Options,
) -> Outcome<Discovery> {
    let data_dir = options::check(ctx, options)?;
    let paths = Paths::new(ctx, &options.directory)?;
    let file = RootsFile::find(&paths)?;
    let tree = block_in_place(|| Tree::of_scope(&paths, &file, &data_dir))?;
    for warning in file.unmatched(&paths.scope, &tree.modules, &tree.excluded) {
        ctx.warn(&warning);
    }
    let survey = Survey {
        ctx,
        paths: &paths,
        file: &file,
        variables: &options.terraform.variables,
    };
    let (namespaces, stacks) = Namespaces::list(&survey, cluster).await?;
    let mut existing = block_in_place(|| existing::find(&survey, &tree, &data_dir, stacks))?;
    settings::apply(&paths, &file, &mut existing.roots)?;

    let state = &options.change.state;
    let imports = state.import_state.is_some();
    let mut additions = Additions::propose(&survey, &tree.modules, &existing, state)?;
    settings::apply(&paths, &file, &mut additions.roots)?;
    namespaces.fail_unlisted(&mut additions.roots);
    (additions.check_other_namespaces(&survey, cluster, &namespaces)).await?;
    additions.check_backends(&survey, imports).await;

    existing.roots.extend(additions.roots);
    let mut roots = block_in_place(|| options::distribute(&survey, options, existing.roots))?;
    roots.sort_by(|a, b| a.id.cmp(&b.id));
    existing.missing.sort();
    let not_switched = (additions.not_switched.iter()).map(|path| (path, OtherKind::NotSwitched));
    let units = tree.units.iter().map(|path| (path, OtherKind::Terragrunt));
    let others = not_switched.chain(units).map(|(path, kind)| {
        let directory = paths.shown(path);
        OtherDirectory { directory, kind }
    });
    Ok(Discovery {
        roots,
        others: others.collect(),
        missing: existing.missing,
    })
}

impl Candidate {
    fn new(path: PathBuf, workspace: &str, namespace: &str) -> Self {
        Self {
            path,
            workspace: workspace.to_owned(),
            namespace: namespace.to_owned(),
            stack: None,
            gains_repository: false,
            has_empty_backend: false,
            variable_files: Vec::new(),
            problem: None,
        }
    }

    fn stack_name(&self) -> Option<StackName> {
        let stack = self.stack.as_ref()?;
        Some(StackName::within(&self.namespace, &stack.name))
    }

    /// Returns whether only their stacks tell the two roots apart.
    fn is_sibling_of(&self, other: &Self) -> bool {
        self.path == other.path
            && self.workspace == other.workspace
            && self.namespace == other.namespace
    }

    /// Keeps an earlier problem.
    fn fail(&mut self, problem: String) {
        self.problem.get_or_insert(problem);
    }
}

impl Namespaces {
    /// Also returns their stacks. A namespace that only the file names fails only its own roots.
    async fn list(survey: &Survey<'_>, cluster: &dyn Cluster) -> Outcome<(Self, Vec<v1::Stack>)> {
        let selected = survey.ctx.namespace;
        let mut names = survey.file.namespaces(&survey.paths.scope);
        names.insert(selected);
        let mut namespaces = BTreeMap::new();
        let mut stacks = Vec::new();
        for name in names {
            let query = v1::ListStacksRequest {
                namespace: name.to_owned(),
                with_inputs: true,
                ..Default::default()
            };
            let mut problem = None;
            match cluster.find_stacks(query).await {
                Ok(found) => stacks.extend(found),
                Err(error) if name == selected => return Err(failure(error)),
                Err(error) => {
                    let text = format!("cannot list the stacks of namespace {name}: {error}");
                    survey.ctx.warn(&text);
                    problem = Some(text);
                }
            }
            namespaces.insert(name.to_owned(), problem);
        }
        Ok((Self(namespaces), stacks))
    }

    fn is_listed(&self, namespace: &str) -> bool {
        self.0.get(namespace).is_some_and(Option::is_none)
    }

    /// Fails the `roots` that only seem to have no stack.
    fn fail_unlisted(&self, roots: &mut [Candidate]) {
        for root in roots {
            if let Some(Some(problem)) = self.0.get(&root.namespace) {
                root.problem = Some(problem.clone());
            }
        }
    }
}
