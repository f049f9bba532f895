//! Finds the files to upload. Sizes are checked before any file is read.
//!
//! Also takes an inventory of the paths that are left out, so that a member does not mistake them
//! for paths that do not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anneal_hcl_syntax::Diagnostic;
use anneal_proto::v1::inventory_entry::Kind;

use super::git_ignore::GitIgnore;
use super::ignore::{Rules, names_below};

/// The first bytes of a plan file of any format.
pub const SAVED_PLAN_MAGIC: &str = "anneal-plan ";

/// Maximum total size of an upload. The files are uploaded again for every plan and every apply.
const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of files in an upload. The server accepts 10,000 documents per request, and a few
/// of those are needed for the plan and the state.
const MAX_FILES: usize = 9_990;
/// Maximum size of the inventory, which must fit into one gRPC message with the variables.
const MAX_INVENTORY_BYTES: usize = 2 << 20;
/// The size of an encoded inventory entry, apart from its path.
const ENTRY_BYTES: usize = 8;

pub(super) const IGNORE_FILE: &str = ".terraformignore";
const IGNORE_HINT: &str = "To exclude files from the upload, list them in .terraformignore.";

/// The signature that identifies a Terraform plan file, and its byte offset. A plan file is a zip
/// archive whose first entry is named `tfplan`.
const TERRAFORM_PLAN_ENTRY: (&[u8], usize) = (b"tfplan", 30);

/// The files found so far. All names are relative to `top`.
pub(super) struct Selection {
    pub(super) top: PathBuf,
    /// The name of the top of the Git repository. Without a repository, nothing outside the modules'
    /// directories is uploaded.
    repository: Option<PathBuf>,
    /// Canonical paths of the directories that make up the project. A symbolic link is followed
    /// only if its target is inside one of them.
    boundaries: Vec<PathBuf>,
    /// The canonical paths of the command's input files: variable files and any Terraform state
    /// file.
    inputs: Vec<PathBuf>,
    git_rules: GitIgnore,
    /// The paths in local modules that were passed over because Git ignores them. Such a path can
    /// still be added.
    pub(super) git_ignored: BTreeSet<PathBuf>,
    /// Whether the configuration reads a path that is not known before planning.
    pub(super) has_unknown_path: bool,
    /// The words of the command lines, and the known parts of unknown paths.
    pub(super) mentioned: BTreeSet<String>,
    /// The operands of the command lines that may leave the root module.
    pub(super) operands: BTreeSet<String>,
    /// The directories of the downloaded packages.
    packages: Vec<PathBuf>,
    file_bytes: u64,
    inventory_bytes: usize,
    /// The selected files.
    pub(super) files: BTreeMap<PathBuf, fs::Metadata>,
    /// What is known about other paths. An entry for a selected file is obsolete.
    pub(super) inventory: BTreeMap<PathBuf, Kind>,
}

/// A directory that is being walked.
struct Level {
    name: PathBuf,
    canonical: PathBuf,
    rules: Rules,
}

impl Selection {
    pub(super) fn new(
        top: &Path,
        repository: Option<&Path>,
        boundaries: Vec<PathBuf>,
        inputs: Vec<PathBuf>,
    ) -> Self {
        Self {
            top: top.to_owned(),
            repository: repository.and_then(|path| Some(path.strip_prefix(top).ok()?.to_owned())),
            boundaries,
            inputs,
            git_rules: GitIgnore::default(),
            git_ignored: BTreeSet::new(),
            has_unknown_path: false,
            mentioned: BTreeSet::new(),
            operands: BTreeSet::new(),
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

    /// Adds the files below `directory` that are not excluded. In a local module, also passes over
    /// what Git ignores, unless Git ignores the module itself.
    pub(super) fn add_tree(&mut self, directory: &Path, is_local: bool) -> Result<(), Diagnostic> {
        if !is_local {
            self.packages.push(directory.to_owned());
        }
        let mut ancestors = directory.ancestors();
        let obeys_git = is_local && !ancestors.any(|name| self.is_git_ignored(name, true));
        self.walk(directory, &mut Vec::new(), obeys_git)
    }

    fn is_git_ignored(&mut self, name: &Path, is_directory: bool) -> bool {
        self.repository.as_deref().is_some_and(|repository| {
            (self.git_rules).ignores((&self.top, repository), name, is_directory)
        })
    }

    /// Adds `name` if it was passed over because Git ignores it.
    pub(super) fn add_ignored(
        &mut self,
        name: &Path,
        may_be_directory: bool,
    ) -> Result<(), Diagnostic> {
        let mut ancestors = name.ancestors();
        if ancestors.any(|ancestor| self.git_ignored.contains(ancestor))
            && (may_be_directory || self.top.join(name).is_file())
        {
            self.add_path(name)?;
        }
        Ok(())
    }

    /// Returns whether `name` is a selected file, or a directory that was walked.
    pub(super) fn is_uploaded(&self, name: &Path) -> bool {
        self.files.contains_key(name) || self.inventory.get(name) == Some(&Kind::Directory)
    }

    /// Lists a directory without recording anything. An unreadable directory has no children.
    pub(super) fn children(&self, directory: &Path) -> BTreeSet<PathBuf> {
        let entries = fs::read_dir(self.top.join(directory)).into_iter().flatten();
        entries
            .flatten()
            .map(|entry| directory.join(entry.file_name()))
            .collect()
    }

    /// Returns whether `name` is a directory that could be uploaded, but of which no part is.
    pub(super) fn lacks_directory(&self, name: &Path) -> bool {
        let next_file = self.files.range(name.to_owned()..).next();
        !self.is_uploaded(name)
            && !self.git_ignored.contains(name)
            && next_file.is_none_or(|(file, _)| !file.starts_with(name))
            && self.children(name).iter().any(|child| {
                let found = self.descend(child, &mut Vec::new());
                matches!(
                    found,
                    Ok(Some((_, Kind::UnreadFile | Kind::UnreadDirectory)))
                )
            })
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
            let is_excluded = matches!(kind, Kind::ExcludedFile | Kind::ExcludedDirectory)
                || (*kind == Kind::ToolData && name.ends_with(".git") && !self.is_downloaded(name));
            let is_withheld = is_excluded && name != directory && !self.files.contains_key(name);
            is_withheld.then_some(name.as_path())
        })
    }

    /// Adds the file or the tree at `name`, if the path is in the repository and is not excluded.
    pub(super) fn add_path(&mut self, name: &Path) -> Result<(), Diagnostic> {
        if self.known(name).is_some() && !self.has_unread(name) {
            return Ok(());
        }
        let mut levels = Vec::new();
        match self.descend(name, &mut levels)? {
            Some((found, Kind::UnreadFile)) if found == name => self.add(name),
            Some((_, Kind::UnreadDirectory)) => self.walk(name, &mut levels, false),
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
    fn known(&self, name: &Path) -> Option<Kind> {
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
    pub(super) fn has_unread(&self, directory: &Path) -> bool {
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
                .classify(&current, levels)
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
        obeys_git: bool,
    ) -> Result<(), Diagnostic> {
        let path = self.top.join(directory);
        let failed = |error| unreadable(&path, &error);
        levels.push(self.level(directory)?);
        for entry in fs::read_dir(&path).map_err(failed)? {
            let name = directory.join(entry.map_err(failed)?.file_name());
            if !self.files.contains_key(&name) {
                match self.classify(&name, levels)? {
                    kind @ (Kind::UnreadDirectory | Kind::UnreadFile)
                        if obeys_git
                            && self.is_git_ignored(&name, kind == Kind::UnreadDirectory) =>
                    {
                        self.record(&name, kind)?;
                        self.git_ignored.insert(name);
                    }
                    Kind::UnreadDirectory => self.walk(&name, levels, obeys_git)?,
                    Kind::UnreadFile => self.add(&name)?,
                    Kind::Absent => {}
                    kind => self.record(&name, kind)?,
                }
            }
        }
        levels.pop();
        self.record(directory, Kind::Directory)
    }

    fn level(&self, directory: &Path) -> Result<Level, Diagnostic> {
        let path = self.top.join(directory);
        let rules = match fs::read_to_string(path.join(IGNORE_FILE)) {
            Ok(text) => Rules::parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Rules::default(),
            Err(error) => return Err(unreadable(&path.join(IGNORE_FILE), &error)),
        };
        Ok(Level {
            name: directory.to_owned(),
            canonical: path
                .canonicalize()
                .map_err(|error| unreadable(&path, &error))?,
            rules,
        })
    }

    /// Decides whether `name`, a child of the last of `levels`, may be uploaded. If so, the result
    /// is `UnreadFile` or `UnreadDirectory`.
    fn classify(&self, name: &Path, levels: &[Level]) -> Result<Kind, Diagnostic> {
        let path = self.top.join(name);
        let found = fs::metadata(&path).and_then(|metadata| Ok((metadata, path.canonicalize()?)));
        let (metadata, target) = match found {
            Ok(found) => found,
            // This includes dangling symbolic links, which some editors create as lock files.
            Err(error) if is_absent(&error) => return Ok(Kind::Absent),
            Err(_) => return Ok(Kind::ExcludedDirectory),
        };
        let is_directory = metadata.is_dir();
        let (included, excluded) = if is_directory {
            (Kind::UnreadDirectory, Kind::ExcludedDirectory)
        } else {
            (Kind::UnreadFile, Kind::ExcludedFile)
        };
        let Some(file_name) = name.file_name().and_then(|name| name.to_str()) else {
            return Ok(excluded);
        };
        if is_tool_data(file_name) {
            return Ok(Kind::ToolData);
        }
        let is_ignored = levels.iter().rev().find_map(|level| {
            let parts = names_below(&level.name, name);
            level.rules.ignores(&parts, is_directory)
        });
        let is_link = path.is_symlink();
        let may_include =
            is_directory && !is_link && levels.iter().any(|level| level.rules.has_negations());
        let is_excluded = is_private(file_name)
            || (is_ignored == Some(true) && !may_include)
            || (is_link && !self.may_follow(&path, &target)?)
            // A symbolic link leads back to a directory that is being walked.
            || levels.iter().any(|level| level.canonical == target)
            || self.inputs.contains(&target);
        Ok(if is_excluded {
            excluded
        } else if !is_directory && !metadata.is_file() {
            // Patterns do not match sockets and pipes.
            Kind::Absent
        } else if !is_directory && is_saved_plan(&path) {
            excluded
        } else {
            included
        })
    }

    /// Returns whether to upload a link's target. Fails if the target is not part of the project.
    fn may_follow(&self, link: &Path, target: &Path) -> Result<bool, Diagnostic> {
        let boundaries = self.boundaries.iter();
        let within = boundaries.filter_map(|it| target.strip_prefix(it).ok());
        let Some(within) = within.min_by_key(|it| it.as_os_str().len()) else {
            let (link, target) = (link.display(), target.display());
            let summary = format!(
                "the symbolic link {link} points to {target}, which is outside \
                the configuration"
            );
            let detail = "Replace the link with a copy, or list the link in .terraformignore.";
            return Err(Diagnostic::error(summary).with_detail(detail));
        };
        Ok(!within.iter().any(|it| is_private(&it.to_string_lossy())))
    }

    fn add(&mut self, name: &Path) -> Result<(), Diagnostic> {
        let path = self.top.join(name);
        let metadata = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?;
        let bytes = metadata.len();
        if self.files.insert(name.to_owned(), metadata).is_none() {
            self.file_bytes += bytes;
        }
        self.check_limits(name)
    }

    /// Takes a selected file out of the upload again.
    pub(super) fn remove(&mut self, name: &Path) -> Result<(), Diagnostic> {
        self.file_bytes -= self.files.remove(name).map_or(0, |file| file.len());
        self.record(name, Kind::UnreadFile)
    }

    /// Adds an entry to the inventory. Only a complete listing replaces an earlier entry.
    fn record(&mut self, name: &Path, kind: Kind) -> Result<(), Diagnostic> {
        let is_new = !self.inventory.contains_key(name);
        if is_new {
            self.inventory_bytes += name.as_os_str().len() + ENTRY_BYTES;
        }
        if is_new || kind == Kind::Directory {
            self.inventory.insert(name.to_owned(), kind);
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

fn is_absent(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidFilename, InvalidInput, NotADirectory, NotFound};
    matches!(
        error.kind(),
        NotFound | NotADirectory | InvalidFilename | InvalidInput
    )
}

fn is_tool_data(name: &str) -> bool {
    matches!(
        name,
        ".git"
            | ".anneal"
            | ".terraform"
            | ".terraform.tfstate.lock.info"
            | crate::identity::RECORD_FILE
            | crate::identity::RECORDS
            | crate::identity::TEMPLATE_RECORDS
    )
}

/// Returns whether `name` should be left out of an upload: a state, plan or variable file, or a
/// tool's data directory such as `.git`.
fn is_private(name: &str) -> bool {
    let suffixes = [
        ".tfvars",
        ".tfvars.json",
        ".tfstate",
        ".tfstate.backup",
        ".tfplan",
    ];
    is_tool_data(name)
        || name.starts_with("terraform.tfstate")
        || suffixes.iter().any(|suffix| name.ends_with(suffix))
}

fn is_saved_plan(path: &Path) -> bool {
    let (entry, offset) = TERRAFORM_PLAN_ENTRY;
    let mut start = vec![0; offset + entry.len()];
    File::open(path).is_ok_and(|mut file| file.read_exact(&mut start).is_ok())
        && (start.starts_with(SAVED_PLAN_MAGIC.as_bytes())
            || (start.starts_with(b"PK") && start.ends_with(entry)))
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Diagnostic {
    Diagnostic::error(format!("cannot upload {}: {error}", path.display())).with_detail(IGNORE_HINT)
}
