//! Finds the files to upload. Sizes are checked before any file is read.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anneal_hcl_syntax::Diagnostic;

use super::ignore::Rules;

/// The first bytes of a plan file of any format.
pub const SAVED_PLAN_MAGIC: &str = "anneal-plan ";

/// Maximum total size of an upload. The files are uploaded again for every plan and every apply.
const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of files in an upload. The server accepts 10,000 documents per request, and a few
/// of those are needed for the plan and the state.
const MAX_FILES: usize = 9_990;

const IGNORE_FILE: &str = ".terraformignore";
const IGNORE_HINT: &str = "To exclude files from the upload, list them in .terraformignore.";

/// The signature that identifies a Terraform plan file, and its byte offset. A plan file is a zip
/// archive whose first entry is named `tfplan`.
const TERRAFORM_PLAN_ENTRY: (&[u8], usize) = (b"tfplan", 30);

/// The files found so far.
pub(super) struct Selection<'a> {
    top: &'a Path,
    /// Canonical paths of the directories that make up the project. A symbolic link is followed
    /// only if its target is inside one of them.
    boundaries: Vec<PathBuf>,
    /// The canonical paths of the command's input files: variable files and any Terraform state
    /// file.
    inputs: Vec<PathBuf>,
    max_file_bytes: u64,
    bytes: u64,
    /// The selected files. Maps each path, relative to `top`, to whether the file is executable.
    pub(super) files: BTreeMap<String, bool>,
}

/// A directory that is being walked.
struct Level {
    canonical: PathBuf,
    rules: Rules,
}

impl<'a> Selection<'a> {
    pub(super) fn new(
        top: &'a Path,
        boundaries: Vec<PathBuf>,
        inputs: Vec<PathBuf>,
        max_file_bytes: u64,
    ) -> Self {
        Self {
            top,
            boundaries,
            inputs,
            max_file_bytes,
            bytes: 0,
            files: BTreeMap::new(),
        }
    }

    /// Adds a file whatever the ignore rules say, if the file exists.
    pub(super) fn add_required(&mut self, name: &str) -> Result<(), Diagnostic> {
        match fs::metadata(self.top.join(name)) {
            Ok(metadata) if metadata.is_file() => self.add(name, &metadata),
            _ => Ok(()),
        }
    }

    /// Adds the files below `directory` that are not ignored.
    pub(super) fn add_tree(&mut self, directory: &str) -> Result<(), Diagnostic> {
        self.walk(directory, &mut Vec::new(), &mut Vec::new())
    }

    /// Adds the files below `directory` to the upload, recursively.
    ///
    /// `levels` is the stack of parent directories that are being walked. `names` holds the path
    /// components from the start of the walk to `directory`.
    fn walk(
        &mut self,
        directory: &str,
        levels: &mut Vec<Level>,
        names: &mut Vec<String>,
    ) -> Result<(), Diagnostic> {
        let path = self.top.join(directory);
        let failed = |error| unreadable(&path, &error);
        let canonical = path.canonicalize().map_err(failed)?;
        // A symbolic link has led back to a directory that is already being walked. Stop to avoid
        // an endless loop.
        if levels.iter().any(|level| level.canonical == canonical) {
            return Ok(());
        }
        let rules = match fs::read_to_string(path.join(IGNORE_FILE)) {
            Ok(text) => Rules::parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Rules::default(),
            Err(error) => return Err(unreadable(&path.join(IGNORE_FILE), &error)),
        };
        levels.push(Level { canonical, rules });
        for entry in fs::read_dir(&path).map_err(failed)? {
            let entry = entry.map_err(failed)?.file_name();
            let entry = entry.to_string_lossy();
            let name = Path::new(directory).join(&*entry).display().to_string();
            if !is_private(&entry) && !self.files.contains_key(&name) {
                names.push(entry.into_owned());
                self.visit(&name, levels, names)?;
                names.pop();
            }
        }
        levels.pop();
        Ok(())
    }

    fn visit(
        &mut self,
        name: &str,
        levels: &mut Vec<Level>,
        names: &mut Vec<String>,
    ) -> Result<(), Diagnostic> {
        let path = self.top.join(name);
        // Skip dangling symbolic links, which some editors create as lock files.
        let (Ok(metadata), Ok(target)) = (fs::metadata(&path), path.canonicalize()) else {
            return Ok(());
        };
        let is_directory = metadata.is_dir();
        let mut decisions = levels.iter().enumerate().rev();
        let is_ignored =
            decisions.find_map(|(at, it)| it.rules.ignores(&names[at..], is_directory));
        let is_ignored = is_ignored == Some(true);
        let may_include = is_directory && levels.iter().any(|it| it.rules.has_negations());
        if is_ignored && (!may_include || path.is_symlink()) {
            return Ok(());
        }
        if path.is_symlink() && !self.may_follow(&path, &target)? {
            return Ok(());
        }
        if is_directory {
            self.walk(name, levels, names)
        } else if metadata.is_file() && !self.inputs.contains(&target) && !is_saved_plan(&path) {
            self.add(name, &metadata)
        } else {
            Ok(())
        }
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

    fn add(&mut self, name: &str, metadata: &Metadata) -> Result<(), Diagnostic> {
        let is_executable = metadata.permissions().mode() & 0o111 != 0;
        if self.files.insert(name.to_owned(), is_executable).is_none() {
            self.bytes += metadata.len();
        }
        let excess = if metadata.len() > self.max_file_bytes {
            let limit = self.max_file_bytes;
            format!("the file is larger than {limit} bytes (--max-scalar-bytes)")
        } else if self.bytes > MAX_BYTES {
            format!("the configuration is larger than {} MiB", MAX_BYTES >> 20)
        } else if self.files.len() > MAX_FILES {
            format!("the configuration has more than {MAX_FILES} files")
        } else {
            return Ok(());
        };
        Err(Diagnostic::error(format!("cannot upload {name}: {excess}")).with_detail(IGNORE_HINT))
    }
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
    matches!(
        name,
        ".git" | ".anneal" | ".terraform" | ".terraform.tfstate.lock.info"
    ) || name.starts_with("terraform.tfstate")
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
