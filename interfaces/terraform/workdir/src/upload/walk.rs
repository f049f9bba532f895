//! Finds the files to upload. Sizes are checked before any file is read.
//!
//! Also takes an inventory of the paths that are left out, so that a member does not mistake them
//! for paths that do not exist.

mod exclusion;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io, num::NonZero, panic::resume_unwind, thread};

use anneal_proto::v1::inventory_entry::Kind;
use anneal_tf_syntax::Diagnostic;

pub use self::exclusion::SAVED_PLAN_MAGIC;
use self::exclusion::{Level, is_saved_plan};
pub(crate) use self::exclusion::{is_private, is_tool_data};
use super::git::GitIgnore;
use crate::environment::Environment;

/// Maximum total size of an upload. The files are uploaded again for every plan and every apply.
pub(crate) const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of files in an upload. The server accepts a few more documents per request,
/// which are needed for the plan and the state.
pub(crate) const MAX_FILES: usize = 20_000;
/// Maximum size of the inventory, which must fit into one gRPC message with the variables.
const MAX_INVENTORY_BYTES: usize = 2 << 20;
/// The size of an encoded inventory entry, apart from its path.
const ENTRY_BYTES: usize = 8;

/// Fewer files are read in less time than another thread takes to start.
const MIN_FILES_PER_THREAD: usize = 256;

/// The widest mode that a member gives an uploaded directory.
const PUBLIC_DIRECTORY: u32 = 0o755;

const IGNORE_HINT: &str = "To exclude files from the upload, list them in .terraformignore.";

/// The files that a command names.
#[derive(Default)]
pub(crate) struct InputFiles {
    /// The arguments of `-var-file`, which count as variable files whatever their names are.
    pub(crate) variable_files: Vec<PathBuf>,
    /// The files that are never uploaded: a state to import, and credentials.
    pub(crate) private_files: Vec<PathBuf>,
}

impl InputFiles {
    pub(super) fn canonical(&self) -> Self {
        let resolve =
            |paths: &[PathBuf]| Vec::from_iter(paths.iter().flat_map(|it| it.canonicalize()));
        Self {
            variable_files: resolve(&self.variable_files),
            private_files: resolve(&self.private_files),
        }
    }
}

/// The files found so far. All names are relative to `top`.
pub(super) struct Selection {
    pub(super) top: PathBuf,
    /// The name of the top of the Git repository. Without a repository, nothing outside the modules'
    /// directories is uploaded.
    repository: Option<PathBuf>,
    /// Canonical paths of the directories that make up the project. A symbolic link is followed
    /// only if its target is inside one of them.
    boundaries: Vec<PathBuf>,
    /// With canonical paths.
    inputs: InputFiles,
    git: Option<GitIgnore>,
    /// The paths in local modules that were passed over because Git ignores them. Such a path can
    /// still be added.
    pub(super) git_ignored: BTreeSet<PathBuf>,
    /// Whether the configuration reads a path that is not known before planning.
    pub(super) has_unknown_path: bool,
    /// Whether a provider gets a directory, from which it may follow references to other files.
    pub(super) names_directory: bool,
    /// The unignored directories outside the modules that strings spell out.
    pub(super) named_directories: BTreeSet<PathBuf>,
    /// The directories of the modules and packages, which are walked first.
    modules: BTreeSet<PathBuf>,
    /// The directories of the downloaded packages.
    packages: Vec<PathBuf>,
    file_bytes: u64,
    inventory_bytes: usize,
    /// The selected files.
    pub(super) files: BTreeMap<PathBuf, fs::Metadata>,
    /// What is known about other paths. An entry for a selected file is obsolete.
    pub(super) inventory: BTreeMap<PathBuf, Kind>,
    /// The selected files that only a program may need.
    pub(super) temporary: BTreeSet<PathBuf>,
    /// The ignored paths that a program does not get: hidden ones outside ignored directories, and
    /// links out of the project.
    pub(super) omitted: BTreeSet<PathBuf>,
    /// The modes of the walked directories that group or others cannot read.
    pub(super) private_directories: BTreeMap<PathBuf, u32>,
    /// The selected files that may be unreadable, or saved plans.
    unchecked: HashSet<PathBuf>,
    /// The changes of the running [`Self::attempt`].
    journal: Vec<Undo>,
}

/// What a walk does with the paths that Git ignores, and with those that cannot be uploaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Passes over ignored paths, and lists them in `git_ignored`.
    Module,
    /// Takes ignored paths, because the configuration names their directory.
    Named,
    /// Passes over ignored paths. The run may never open the others, so none is an error.
    Repository,
    /// Takes ignored paths as temporary files. No path is an error.
    Temporary,
}

enum Undo {
    File(PathBuf),
    Entry(PathBuf, Option<Kind>),
}

impl Selection {
    pub(super) fn new(
        environment: &Environment,
        top: &Path,
        repository: Option<&Path>,
        boundaries: Vec<PathBuf>,
        inputs: InputFiles,
    ) -> Self {
        let repository = repository.and_then(|path| path.strip_prefix(top).ok());
        Self {
            top: top.to_owned(),
            repository: repository.map(Path::to_owned),
            boundaries,
            inputs,
            git: repository.map(|repository| GitIgnore::new(environment, top, repository)),
            git_ignored: BTreeSet::new(),
            has_unknown_path: false,
            names_directory: false,
            named_directories: BTreeSet::new(),
            modules: BTreeSet::new(),
            temporary: BTreeSet::new(),
            omitted: BTreeSet::new(),
            private_directories: BTreeMap::new(),
            unchecked: HashSet::new(),
            journal: Vec::new(),
            packages: Vec::new(),
            file_bytes: 0,
            inventory_bytes: 0,
            files: BTreeMap::new(),
            inventory: BTreeMap::new(),
        }
    }

    /// Adds a file whatever the ignore rules say, if the file exists.
    pub(super) fn add_required(&mut self, name: &Path) -> Result<(), Diagnostic> {
        match fs::metadata(self.top.join(name)) {
            Ok(metadata) if metadata.is_file() => self.add(name),
            Err(error) if is_absent(&error) => self.record(name, Kind::Absent),
            _ => Ok(()),
        }
    }

    /// Adds the files of the `local` modules and the downloaded `packages` that are not excluded. In a
    /// local module, also passes over what Git ignores, unless Git ignores the module itself.
    pub(super) fn add_modules(
        &mut self,
        local: Vec<PathBuf>,
        packages: Vec<PathBuf>,
    ) -> Result<(), Diagnostic> {
        self.git.iter_mut().for_each(|git| git.survey(local.iter()));
        for directory in local.iter().chain(&packages) {
            let is_whole = packages.contains(directory) || self.is_in_ignored(directory);
            let scope = if is_whole {
                Scope::Named
            } else {
                Scope::Module
            };
            self.walk(directory, &mut Vec::new(), scope)?;
        }
        self.modules = local.into_iter().chain(packages.clone()).collect();
        self.packages = packages;
        Ok(())
    }

    /// Adds the repository's tracked and unignored files.
    pub(super) fn add_repository(&mut self) -> Result<(), Diagnostic> {
        let Some(repository) = self.repository.clone() else {
            return Ok(());
        };
        if self.modules.contains(&repository) {
            return Ok(());
        }
        (self.git.iter_mut()).for_each(|git| git.survey([&repository].into_iter()));
        self.walk(&repository, &mut Vec::new(), Scope::Repository)
    }

    /// Adds the ignored paths that a `!` rule in `.terraformignore` spells out, and that a walk has
    /// not reached because Git ignores their directory.
    pub(super) fn add_included(&mut self) -> Result<(), Diagnostic> {
        let included = self
            .git
            .as_mut()
            .map(|git| std::mem::take(&mut git.included));
        let mut included = included.unwrap_or_default();
        included.retain(|name| {
            let mut ancestors = name.ancestors().skip(1);
            ancestors.any(|it| self.inventory.get(it) == Some(&Kind::UnreadDirectory))
                && self.top.join(name).exists()
        });
        included.iter().try_for_each(|name| self.add_path(name))
    }

    /// Calls `add`, and takes back what it has added if it fails.
    pub(super) fn attempt(
        &mut self,
        add: impl FnOnce(&mut Self) -> Result<(), Diagnostic>,
    ) -> Result<(), Diagnostic> {
        self.journal.clear();
        let sizes = (self.file_bytes, self.inventory_bytes);
        add(self).inspect_err(|_| {
            (self.file_bytes, self.inventory_bytes) = sizes;
            while let Some(undo) = self.journal.pop() {
                match undo {
                    Undo::File(name) => {
                        self.files.remove(&name);
                        self.temporary.remove(&name);
                    }
                    Undo::Entry(name, Some(kind)) => drop(self.inventory.insert(name, kind)),
                    Undo::Entry(name, None) => {
                        self.inventory.remove(&name);
                        self.omitted.remove(&name);
                    }
                }
            }
        })
    }

    /// Reads the selected files. Unselects those that have disappeared, because other tools may be
    /// working in the repository, and those that turn out to be excluded.
    pub(super) fn read(&mut self) -> Result<Vec<Vec<u8>>, Diagnostic> {
        let paths = Vec::from_iter(self.files.keys().map(|name| self.top.join(name)));
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        let chunks = paths.chunks(paths.len().div_ceil(threads).max(MIN_FILES_PER_THREAD));
        let results: Vec<_> = thread::scope(|scope| {
            let readers =
                chunks.map(|paths| scope.spawn(|| Vec::from_iter(paths.iter().map(fs::read))));
            let joined = Vec::from_iter(readers).into_iter().map(|it| it.join());
            joined
                .flat_map(|it| it.unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        let mut contents = Vec::new();
        for ((name, metadata), result) in std::mem::take(&mut self.files).into_iter().zip(results) {
            let is_checked = !self.unchecked.contains(&name);
            match result {
                Ok(content) if is_checked || !is_saved_plan(&content) => {
                    contents.push(content);
                    self.files.insert(name, metadata);
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) if is_checked => return Err(unreadable(&self.top.join(name), &error)),
                _ => drop(self.inventory.insert(name, Kind::ExcludedFile)),
            }
        }
        Ok(contents)
    }

    fn is_git_ignored(&mut self, name: &Path, is_directory: bool) -> bool {
        (self.git.as_mut()).is_some_and(|git| git.ignores(name, is_directory))
    }

    /// Returns whether Git ignores `directory`, or a directory above it.
    fn is_in_ignored(&mut self, directory: &Path) -> bool {
        let mut ancestors = directory.ancestors();
        ancestors.any(|name| self.is_git_ignored(name, true))
    }

    /// Returns whether `directory` was walked although it is for ignored files alone, as after the
    /// rule `dist/*` or with a tracked `.gitkeep`.
    pub(super) fn holds_only_ignored(&mut self, directory: &Path) -> bool {
        let below = self.files.range(directory.to_owned()..);
        let mut below = below.take_while(|(name, _)| name.starts_with(directory));
        // A repository may ignore everything but its sources, and so also its `.env`.
        let has_sources = below.any(|(name, _)| {
            !is_hidden(name) && !name.ancestors().any(|it| self.git_ignored.contains(it))
        });
        !has_sources && (self.git.as_mut()).is_some_and(|git| git.ignores_contents(directory))
    }

    /// Adds the path that a string names, if the walk of the modules has left the path out.
    pub(super) fn add_named(
        &mut self,
        name: &Path,
        may_be_directory: bool,
    ) -> Result<(), Diagnostic> {
        let is_ignored = name.ancestors().any(|it| self.git_ignored.contains(it));
        let is_walked = !is_ignored && name.ancestors().any(|it| self.modules.contains(it));
        if is_walked || name.is_absolute() || name.starts_with("..") {
            return Ok(());
        }
        let path = self.top.join(name);
        let is_directory = may_be_directory && path.is_dir();
        self.names_directory |= is_directory && !is_ignored;
        if path.is_file() || (is_directory && (is_ignored || self.is_in_ignored(name))) {
            self.add_path(name)?;
        } else if is_directory {
            self.named_directories.insert(name.to_owned());
        }
        Ok(())
    }

    /// Returns whether `name` is a selected file, or a directory that was walked.
    pub(super) fn is_uploaded(&self, name: &Path) -> bool {
        self.files.contains_key(name) || self.inventory.get(name) == Some(&Kind::Directory)
    }

    pub(super) fn is_downloaded(&self, name: &Path) -> bool {
        let mut packages = self.packages.iter();
        packages.any(|package| name.starts_with(package))
    }

    /// Returns the paths inside `directory` that exist, but may not be uploaded. Anneal's own data
    /// does not count, nor does the `.git` that remains from downloading a package.
    pub(super) fn withheld(&self, directory: &Path) -> impl Iterator<Item = &Path> {
        let below = self.inventory.range(directory.to_owned()..);
        let below = below.take_while(move |(name, _)| name.starts_with(directory));
        below.filter_map(move |(name, kind)| {
            let is_excluded = matches!(
                kind,
                Kind::ExcludedFile | Kind::ExcludedDirectory | Kind::VariableFile
            ) || (*kind == Kind::ToolData
                && name.ends_with(".git")
                && !self.is_downloaded(name));
            let is_withheld = is_excluded && name != directory && !self.files.contains_key(name);
            is_withheld.then_some(name.as_path())
        })
    }

    /// Adds the file or the tree at `name`, if the path is in the repository and is not excluded.
    pub(super) fn add_path(&mut self, name: &Path) -> Result<(), Diagnostic> {
        self.add_tree_in(name, Scope::Named)
    }

    /// Adds `name` if it is a variable file. No walk adds such a file, because the file may hold the
    /// secrets of another environment.
    pub(super) fn add_variable_file(&mut self, name: &Path) -> Result<(), Diagnostic> {
        if self.examine(name)? == Kind::VariableFile {
            self.add(name)?;
        }
        Ok(())
    }

    pub(super) fn add_tree_in(&mut self, name: &Path, scope: Scope) -> Result<(), Diagnostic> {
        if self.known(name).is_some() && !self.has_unread(name) {
            return Ok(());
        }
        let mut levels = Vec::new();
        match self.descend(name, &mut levels)? {
            Some((found, kind @ (Kind::UnreadFile | Kind::UnreadDirectory))) if found == name => {
                self.visit(name, kind, &mut levels, scope)
            }
            _ => Ok(()),
        }
    }

    /// Returns what is at `name`, and records the answer. A file that may be uploaded is
    /// `UnreadFile`, and a path outside the repository is `Unspecified`.
    pub(super) fn examine(&mut self, name: &Path) -> Result<Kind, Diagnostic> {
        if self.known(name).is_none()
            && let Some((found, kind)) = self.descend(name, &mut Vec::new())?
        {
            self.record(&found, kind)?;
        }
        Ok(self.known(name).unwrap_or_default())
    }

    /// Records the `children` of a directory without adding them. Returns the names that a wildcard
    /// may match.
    pub(super) fn list(
        &mut self,
        directory: &Path,
        children: impl Iterator<Item = OsString>,
    ) -> Result<Vec<String>, Diagnostic> {
        let mut names = Vec::new();
        for child in children {
            if self.examine(&directory.join(&child))? != Kind::ToolData {
                names.push(child.to_string_lossy().into_owned());
            }
        }
        self.record(directory, Kind::Directory)?;
        Ok(names)
    }

    /// Returns what the selection so far says about `name`.
    pub(super) fn known(&self, name: &Path) -> Option<Kind> {
        let entry = |path| {
            let selected = self.files.contains_key(path).then_some(Kind::UnreadFile);
            selected.or_else(|| self.inventory.get(path).copied())
        };
        entry(name).or_else(|| match name.ancestors().find_map(entry)? {
            Kind::UnreadDirectory => None,
            kind @ (Kind::ExcludedDirectory | Kind::ToolData) => Some(kind),
            _ => Some(Kind::Absent),
        })
    }

    /// Returns whether the inventory has a path at or below `directory` that could still be added.
    fn has_unread(&self, directory: &Path) -> bool {
        let below = self.inventory.range(directory.to_owned()..);
        let mut below = below.take_while(|(name, _)| name.starts_with(directory));
        below.any(|(name, kind)| {
            matches!(kind, Kind::UnreadFile | Kind::UnreadDirectory)
                && !self.files.contains_key(name)
        })
    }

    /// Follows `name` from the top of the repository, and adds each directory on the way to `levels`.
    /// Returns the first path that is not a plain directory, or else `name`, with its kind. Returns
    /// `None` if `name` is outside the repository.
    fn descend(
        &self,
        name: &Path,
        levels: &mut Vec<Level>,
    ) -> Result<Option<(PathBuf, Kind)>, Diagnostic> {
        let Some(mut current) = self.repository.clone() else {
            return Ok(None);
        };
        let Ok(parts) = name.strip_prefix(&current) else {
            return Ok(None);
        };
        for part in parts {
            levels.push(self.level(&current)?);
            current.push(part);
            // The configuration may never open this path, so a link that leaves the repository is
            // not an error yet.
            match self
                .classify(&current, levels, true)
                .unwrap_or(Kind::ExcludedDirectory)
            {
                Kind::UnreadDirectory => {}
                kind => return Ok(Some((current, kind))),
            }
        }
        Ok(Some((current, Kind::UnreadDirectory)))
    }

    /// Adds the files below `directory` to the upload, recursively. `levels` is the stack of parent
    /// directories whose rules apply.
    fn walk(
        &mut self,
        directory: &Path,
        levels: &mut Vec<Level>,
        scope: Scope,
    ) -> Result<(), Diagnostic> {
        let path = self.top.join(directory);
        let failed = |error| unreadable(&path, &error);
        let is_optional = matches!(scope, Scope::Repository | Scope::Temporary);
        let entries = match fs::read_dir(&path) {
            Err(_) if is_optional => return self.record(directory, Kind::ExcludedDirectory),
            entries => entries.map_err(failed)?,
        };
        levels.push(self.level(directory)?);
        for entry in entries {
            let name = directory.join(entry.map_err(failed)?.file_name());
            if self.files.contains_key(&name) || (is_optional && self.modules.contains(&name)) {
                continue;
            }
            // Opening a file is the main cost of a large repository, so `read` checks those files.
            match self.classify(&name, levels, scope != Scope::Repository) {
                Ok(kind) => self.visit(&name, kind, levels, scope)?,
                Err(_) if is_optional => {
                    self.omitted
                        .extend((scope == Scope::Temporary).then(|| name.clone()));
                    self.record(&name, Kind::ExcludedDirectory)?;
                }
                Err(_) if scope == Scope::Module && self.is_git_ignored(&name, false) => {
                    self.record(&name, Kind::ExcludedDirectory)?;
                }
                Err(error) => return Err(error),
            }
        }
        levels.pop();
        let mode = fs::metadata(&path).map_or(PUBLIC_DIRECTORY, |it| it.permissions().mode());
        // The member must be able to use its copy.
        let mode = (mode & PUBLIC_DIRECTORY) | 0o700;
        if mode != PUBLIC_DIRECTORY {
            self.private_directories.insert(directory.to_owned(), mode);
        }
        self.record(directory, Kind::Directory)
    }

    /// Adds or records a path of a known `kind`.
    fn visit(
        &mut self,
        name: &Path,
        kind: Kind,
        levels: &mut Vec<Level>,
        scope: Scope,
    ) -> Result<(), Diagnostic> {
        let is_directory = match kind {
            Kind::UnreadDirectory => true,
            Kind::UnreadFile => false,
            Kind::Absent => return Ok(()),
            kind => return self.record(name, kind),
        };
        let is_passed_over = match scope {
            Scope::Module | Scope::Repository => self.is_git_ignored(name, is_directory),
            Scope::Named | Scope::Temporary => false,
        };
        if is_passed_over {
            (self.git_ignored).extend((scope == Scope::Module).then(|| name.to_owned()));
            self.record(name, kind)
        } else if is_directory {
            self.walk(name, levels, scope)
        } else {
            (self.temporary).extend((scope == Scope::Temporary).then(|| name.to_owned()));
            (self.unchecked).extend((scope == Scope::Repository).then(|| name.to_owned()));
            self.add(name)
        }
    }

    fn add(&mut self, name: &Path) -> Result<(), Diagnostic> {
        let path = self.top.join(name);
        let metadata = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?;
        let bytes = metadata.len();
        if self.files.insert(name.to_owned(), metadata).is_none() {
            self.file_bytes += bytes;
            self.journal.push(Undo::File(name.to_owned()));
        }
        self.check_limits(name)
    }

    /// Adds an entry to the inventory. Only a complete listing replaces an earlier entry.
    fn record(&mut self, name: &Path, kind: Kind) -> Result<(), Diagnostic> {
        let is_new = !self.inventory.contains_key(name);
        if is_new {
            self.inventory_bytes += name.as_os_str().len() + ENTRY_BYTES;
        }
        if is_new || kind == Kind::Directory {
            let before = self.inventory.insert(name.to_owned(), kind);
            self.journal.push(Undo::Entry(name.to_owned(), before));
        }
        self.check_limits(name)
    }

    fn check_limits(&self, name: &Path) -> Result<(), Diagnostic> {
        let excess = if self.file_bytes > MAX_BYTES {
            format!("the configuration is larger than {} MiB", MAX_BYTES >> 20)
        } else if self.files.len() > MAX_FILES {
            format!("the configuration has more than {MAX_FILES} files")
        } else if self.inventory_bytes > MAX_INVENTORY_BYTES {
            let limit = MAX_INVENTORY_BYTES >> 20;
            let summary =
                format!("the names of the searched and excluded paths exceed {limit} MiB");
            return Err(
                Diagnostic::error(format!("cannot upload {}: {summary}", name.display()))
                    .with_detail(
                        "Use narrower patterns in `fileset`, or exclude whole directories.",
                    ),
            );
        } else {
            return Ok(());
        };
        let summary = format!("cannot upload {}: {excess}", name.display());
        Err(Diagnostic::error(summary).with_detail(IGNORE_HINT))
    }
}

pub(super) fn is_hidden(path: &Path) -> bool {
    (path.file_name()).is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

pub(crate) fn is_absent(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidFilename, InvalidInput, NotADirectory, NotFound};
    matches!(
        error.kind(),
        NotFound | NotADirectory | InvalidFilename | InvalidInput
    )
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Diagnostic {
    Diagnostic::error(format!("cannot upload {}: {error}", path.display())).with_detail(IGNORE_HINT)
}
