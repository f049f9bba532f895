//! Selects and reads the files that a cluster needs to plan and apply a configuration.

mod ignore;
mod walk;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anneal_hcl_config::{Config, ModuleNode, Resource};
use anneal_hcl_eval::evaluate_constant;
use anneal_hcl_host::providers::LOCK_FILE;
use anneal_hcl_syntax::{Diagnostic, Source, parse_expression};
use anneal_proto::v1::InstalledModule;

pub use self::walk::SAVED_PLAN_MAGIC;
use self::walk::{Selection, unreadable};
use crate::identity::repository_root;

/// The paths that a configuration uses, relative to the root module.
pub(crate) struct Layout<'a> {
    /// The canonical path of the root module.
    root: &'a Path,
    /// The directories of the root module, the local modules outside it, and installed packages.
    directories: BTreeSet<PathBuf>,
    /// Files that must be uploaded even if an ignore rule, such as in `.terraformignore`, matches
    /// them.
    required: BTreeSet<PathBuf>,
}

/// A file of an upload.
pub(crate) struct UploadedFile {
    /// The path relative to the top directory of the upload. See `Layout::top`.
    pub(crate) name: String,
    pub(crate) data: Vec<u8>,
    pub(crate) is_executable: bool,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(root: &'a Path, config: &Config, installed: &[InstalledModule]) -> Self {
        let modules = config.modules().map(|node| PathBuf::from(&*node.directory));
        let outside = modules.filter(|directory| directory.starts_with(".."));
        let packages = installed
            .iter()
            .map(|module| PathBuf::from(&module.package));
        let mut required = BTreeSet::from([PathBuf::from(LOCK_FILE)]);
        for node in config.modules() {
            required.extend(node.module.sources.iter().map(|it| it.name().into()));
            let resources = node.module.resources.values();
            required.extend(resources.filter_map(|resource| local_state_file(node, resource)));
        }
        Self {
            root,
            directories: outside.chain(packages).chain([".".into()]).collect(),
            required,
        }
    }

    /// Chooses the directory to which the paths in the upload are relative. Returns that directory,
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

    /// Reads the files to upload. Skips `inputs`, which are the command's variable and state files.
    pub(crate) fn read(
        &self,
        inputs: &[PathBuf],
        max_file_bytes: usize,
    ) -> Result<Vec<UploadedFile>, Diagnostic> {
        if let Some(directory) = self.directories.iter().find(|it| it.is_absolute()) {
            let summary = format!("cannot upload the module in {}", directory.display());
            let detail = "On a cluster, TF_DATA_DIR must be a relative path.";
            return Err(Diagnostic::error(summary).with_detail(detail));
        }
        let (top, root) = self.top();
        let name = |path| {
            normalized(&Path::new(&root).join(path))
                .display()
                .to_string()
        };
        let boundaries = self.directories.iter().map(|it| self.root.join(it));
        let boundaries = boundaries.chain(repository_root(self.root).map(Path::to_owned));
        let boundaries = boundaries.filter_map(|it| it.canonicalize().ok()).collect();
        let inputs = inputs.iter().filter_map(|it| it.canonicalize().ok());
        let mut selection =
            Selection::new(top, boundaries, inputs.collect(), max_file_bytes as u64);
        for file in &self.required {
            selection.add_required(&name(file))?;
        }
        for directory in &self.directories {
            selection.add_tree(&name(directory))?;
        }
        let read = |(name, is_executable): (String, bool)| {
            let path = top.join(&name);
            let data = fs::read(&path).map_err(|error| unreadable(&path, &error))?;
            Ok(UploadedFile {
                name,
                data,
                is_executable,
            })
        };
        selection.files.into_iter().map(read).collect()
    }
}

/// Removes `.`, and every `..` that follows a name.
fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if result.file_name().is_some() => drop(result.pop()),
            _ => result.push(component),
        }
    }
    result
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
