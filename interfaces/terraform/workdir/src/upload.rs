//! Selects and reads the files that a cluster needs to plan and apply a configuration.

pub(crate) mod git;
pub(crate) mod ignore;
mod reads;
mod rule;
mod scan;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::UNIX_EPOCH;

use anneal_budget::{Budget, Limits};
use anneal_proto::v1::{self, InstalledModule};
use anneal_tf_eval::evaluate_constant;
use anneal_tf_modules::{Config, Loaded, ModuleNode, Resource};
use anneal_tf_plan_io::providers::LOCK_FILE;
use anneal_tf_syntax::{Diagnostic, Diagnostics, Source, parse_expression};

use self::reads::Recorder;
pub use self::walk::SAVED_PLAN_MAGIC;
use self::walk::Selection;
pub(crate) use self::walk::{
    InputFiles, MAX_BYTES, MAX_FILES, is_absent, is_private, is_tool_data,
};
use crate::environment::Environment;
use crate::identity::repository_root;
use crate::path::normalized;

/// Where an upload holds the packages that are installed at an absolute path.
const UPLOADED_PACKAGES: &str = ".terraform/modules";

/// Maximum number of ignored paths that a request names for each of the plan's notes.
const MAX_NOTED_PATHS: usize = 1000;

/// The paths that a configuration uses, relative to the root module.
pub(crate) struct Layout<'a> {
    environment: &'a Environment,
    /// The canonical path of the root module.
    pub(crate) root: &'a Path,
    /// The directories of the root module, the local modules outside it, and installed packages.
    pub(crate) directories: BTreeSet<PathBuf>,
    /// The directories of the installed packages, each with its path in the upload. The two differ
    /// if `TF_DATA_DIR` is absolute.
    packages: BTreeMap<PathBuf, PathBuf>,
    /// Files that must be uploaded even if an ignore rule, such as in `.terraformignore`, matches
    /// them.
    pub(crate) required: BTreeSet<PathBuf>,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(
        environment: &'a Environment,
        root: &'a Path,
        config: &Config,
        installed: &[InstalledModule],
    ) -> Self {
        let modules = config.modules().map(|node| PathBuf::from(&*node.directory));
        let outside = modules.filter(|directory| directory.starts_with(".."));
        let downloaded = installed.iter().filter(|module| !module.package.is_empty());
        let packages = BTreeMap::from_iter(downloaded.map(|module| {
            let package = normalized(Path::new(&module.package));
            if package.is_absolute() {
                (package, Path::new(UPLOADED_PACKAGES).join(&module.key))
            } else {
                (package.clone(), package)
            }
        }));
        let directories = outside.chain(packages.keys().cloned()).chain([".".into()]);
        let mut required = BTreeSet::from([PathBuf::from(LOCK_FILE)]);
        for node in config.modules() {
            required.extend(node.module.sources.iter().map(|it| it.name().into()));
            let resources = node.module.resources.values();
            required.extend(resources.filter_map(|resource| local_state_file(node, resource)));
        }
        Self {
            environment,
            root,
            directories: directories.collect(),
            packages,
            required,
        }
    }

    /// Chooses the lowest directory above the root module that holds all modules. Returns that directory,
    /// and the path from there to the root module.
    ///
    /// The directory must contain every relative path that the configuration uses. For example, a
    /// module at `../../shared` moves the directory two levels above the root module.
    pub(crate) fn top(&self) -> (&'a Path, String) {
        let contains_all = |top: &&Path| {
            let paths = self.directories.iter().chain(&self.required);
            let mut relative = paths.filter(|path| path.is_relative());
            // No path may step outside `top`, even temporarily. For example, `../../envs/shared`
            // needs `top` to be two levels above the root module, wherever the path ends. Therefore
            // count each path's leading `..` components.
            let depth = self.root.components().count() - top.components().count();
            let is_parent = |it: &Component<'_>| *it == Component::ParentDir;
            relative
                .all(|path| normalized(path).components().take_while(is_parent).count() <= depth)
        };
        let top = self.root.ancestors().skip(1).find(contains_all);
        let top = top.unwrap_or(Path::new("/"));
        let root = self.root.strip_prefix(top).unwrap_or(self.root);
        (top, root.display().to_string())
    }

    /// Returns the directory at which the names of an upload start.
    pub(crate) fn upload_top(&self) -> &'a Path {
        let modules_top = self.top().0;
        let repository = repository_root(self.root).filter(|path| modules_top.starts_with(path));
        repository.unwrap_or(modules_top)
    }

    /// Reads the files to upload: the repository's tracked and unignored files, and the ignored files
    /// that the configuration names or that its programs may open.
    /// Describes the upload in `configuration`.
    ///
    /// `cwd` is the value of `path.cwd`. Adds the ways in which the upload may surprise the user to
    /// `warnings`.
    pub(crate) fn read(
        &self,
        loaded: &Loaded,
        cwd: &Path,
        inputs: &InputFiles,
        limits: &Limits,
        configuration: &mut v1::Configuration,
        warnings: &mut Diagnostics,
    ) -> Result<Vec<(String, Vec<u8>)>, Diagnostic> {
        let modules_top = self.top().0;
        let repository = repository_root(self.root);
        let top = self.upload_top();
        let [root, parents] = [self.root, modules_top].map(|path| below(top, path));
        let cwd = name_of_cwd(&loaded.config, top, cwd)?.unwrap_or(root);
        let selection = self.select_modules(top, inputs)?;
        let recorder = Recorder::new(selection, top, root, configuration.destroy);
        // The scan has its own budget, because an incomplete scan is not an error.
        Budget::new(limits).run(|| scan::scan(loaded, &configuration.workspace, cwd, &recorder));
        let (mut selection, found) = recorder.finish()?;
        warnings.extend(found);
        let (config, variables) = (&loaded.config, &configuration.variables);
        warnings.extend(rule::complete(&mut selection, root, config, variables)?);
        if let Some(repository) = repository.filter(|_| rule::runs_programs(config)) {
            (configuration.commit, configuration.branch) = git::head(self.environment, repository);
        }
        let contents = selection.read()?;
        let Selection {
            files,
            inventory,
            git_ignored,
            temporary,
            omitted,
            private_directories,
            ..
        } = selection;
        let is_sent = |name: &&PathBuf| {
            let next = temporary.range((*name).clone()..).next();
            next.is_some_and(|file| file.starts_with(name))
        };
        let shown = |name: &PathBuf| relative(root, name).display().to_string();
        let temporary_paths = git_ignored.iter().filter(is_sent).take(MAX_NOTED_PATHS);
        let temporary_paths = temporary_paths.map(shown).collect();
        let omitted_paths = omitted.iter().take(MAX_NOTED_PATHS).map(shown).collect();
        for module in &mut configuration.modules {
            for path in [&mut module.directory, &mut module.package] {
                if let Some(relocated) = self.relocated(Path::new(path)) {
                    *path = relocated.display().to_string();
                }
            }
        }
        let uploaded = |name: &Path| {
            let relocated = self.relocated(name);
            relocated.map_or_else(|| name.to_owned(), |path| root.join(path))
        };

        // Name the files from the lowest possible directory. A stack that an earlier release has
        // created keeps its paths only as long as the name of the root module stays the same.
        let fits = cwd.starts_with(parents)
            && files.keys().all(|name| uploaded(name).starts_with(parents));
        let parents = if fits { parents } else { Path::new("") };
        let entries = inventory
            .into_iter()
            .filter(|(name, _)| !files.contains_key(name));
        let entries = entries.map(|(name, kind)| v1::InventoryEntry {
            kind: kind.into(),
            mode: private_directories.get(&name).copied().unwrap_or(0),
            path: uploaded(&name).display().to_string(),
        });
        configuration.root = below(parents, root).display().to_string();
        if cwd != root {
            configuration.cwd = Path::new(".")
                .join(below(parents, cwd))
                .display()
                .to_string();
        }
        configuration.inventory = Some(v1::Inventory {
            parents: parents.display().to_string(),
            entries: entries.collect(),
            temporary_paths,
            omitted_paths,
        });
        let named = files
            .into_iter()
            .zip(contents)
            .map(|((name, metadata), data)| {
                let is_temporary = temporary.contains(&name);
                let name = below(parents, &uploaded(&name)).display().to_string();
                describe(configuration, &name, &metadata, is_temporary);
                (name, data)
            });
        Ok(named.collect())
    }

    /// Returns the path from the root module to the uploaded copy of `path`, if `path` is absolute
    /// and lies in a package.
    pub(crate) fn relocated(&self, path: &Path) -> Option<PathBuf> {
        let path = path.is_absolute().then(|| normalized(path))?;
        path.ancestors().find_map(|package| {
            let uploaded = self.packages.get(package)?;
            Some(uploaded.iter().chain(below(package, &path)).collect())
        })
    }

    fn select_modules(&self, top: &Path, inputs: &InputFiles) -> Result<Selection, Diagnostic> {
        let name = |path| normalized(&below(top, self.root).join(path));
        let repository = repository_root(self.root);
        let boundaries = self.directories.iter().map(|it| self.root.join(it));
        let boundaries = boundaries.chain(repository.map(Path::to_owned));
        let boundaries = boundaries.filter_map(|it| it.canonicalize().ok()).collect();
        let mut selection = Selection::new(
            self.environment,
            top,
            repository,
            boundaries,
            inputs.canonical(),
        );
        for file in &self.required {
            selection.add_required(&name(file))?;
        }
        let local = (self.directories.iter()).filter(|it| !self.packages.contains_key(*it));
        let local = local.map(name).collect();
        selection.add_modules(local, self.packages.keys().map(name).collect())?;
        Ok(selection)
    }
}

fn describe(
    configuration: &mut v1::Configuration,
    name: &str,
    metadata: &fs::Metadata,
    is_temporary: bool,
) {
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o111 != 0 {
        configuration.executables.push(name.to_owned());
    }
    let modified = metadata.modified().unwrap_or(UNIX_EPOCH);
    let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    configuration.file_metadata.push(v1::FileMetadata {
        name: name.to_owned(),
        mode,
        is_temporary,
        // Only the listing of the inputs knows this.
        is_outside_digest: false,
        modified_ns: u64::try_from(modified.as_nanos()).unwrap_or(u64::MAX),
    });
}

/// Returns the path from `top` to `cwd`, or `None` if the configuration does not use `path.cwd`.
pub(crate) fn name_of_cwd<'a>(
    config: &Config,
    top: &Path,
    cwd: &'a Path,
) -> Result<Option<&'a Path>, Diagnostic> {
    let mut sources = config.modules().flat_map(|node| &node.module.sources);
    if !sources.any(|source| source.text().contains("path.cwd")) {
        return Ok(None);
    }
    cwd.strip_prefix(top).map(Some).map_err(|_| {
        let summary = format!(
            "`path.cwd` is {}, which a cluster cannot see",
            cwd.display()
        );
        let detail = "Run the command in the configuration's directory or Git repository.";
        Diagnostic::error(summary).with_detail(detail)
    })
}

/// Returns the part of `path` below its ancestor `top`.
pub(crate) fn below<'a>(top: &Path, path: &'a Path) -> &'a Path {
    path.strip_prefix(top).unwrap_or(path)
}

/// Returns the path from `base` to `directory` with all symbolic links resolved, or `None` if that
/// is the path that `directory` already spells.
pub(crate) fn link_target(base: &Path, directory: &Path) -> Option<PathBuf> {
    let base = base.canonicalize().ok()?;
    let written = normalized(&base.join(directory));
    let target = written
        .canonicalize()
        .ok()
        .filter(|path| *path != written)?;
    Some(relative(&base, &target))
}

/// Returns the path that leads from the directory `base` to `target`.
pub(crate) fn relative(base: &Path, target: &Path) -> PathBuf {
    let shared = base.iter().zip(target).take_while(|(a, b)| a == b).count();
    let mut path = PathBuf::from_iter(base.iter().skip(shared).map(|_| ".."));
    path.extend(target.iter().skip(shared));
    path
}

/// Returns the relative path of the state file that a `terraform_remote_state` data source with the
/// `local` backend reads, if the path is a constant.
fn local_state_file(node: &ModuleNode, resource: &Resource) -> Option<PathBuf> {
    if &*resource.address.type_name != "terraform_remote_state" {
        return None;
    }
    let content = resource.body.content(|_| None, &mut Vec::new());
    let backend = evaluate_constant(&content.attribute("backend")?.expr).ok()?;
    let config = &content.attribute("config")?.expr;
    let config = evaluate_constant(config).ok().or_else(|| {
        let text = config.span().text().replace("${path.root}", ".");
        let source = Source::new("", text.replace("${path.module}", &node.directory));
        evaluate_constant(&parse_expression(&source).ok()?).ok()
    })?;
    let path = PathBuf::from(config.get("path")?.as_str()?);
    (backend.as_str() == Some("local") && path.is_relative()).then_some(path)
}

#[cfg(test)]
mod tests;
