//! Links a directory of `.tf` files to its stack. The stack's default name comes from the
//! directory's name. A tag on the stack records the directory's location, because two directories
//! can have the same name.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use crate::install;

/// The start of the tag that records the directory from which a stack was created.
pub const SOURCE_TAG: &str = "tf-source=";

/// Maximum number of characters in a stack's tag.
const MAX_TAG_CHARS: usize = 80;

pub(crate) const DEFAULT_WORKSPACE: &str = "default";

/// A root module and the selected workspace.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The canonical path of the root module.
    pub directory: PathBuf,
    pub workspace: String,
}

impl Identity {
    /// Identifies the root module in `directory`. The workspace comes from `TF_WORKSPACE`, or else
    /// from the file that `terraform workspace select` writes.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let directory = directory.canonicalize()?;
        let selection = directory.join(data_dir()).join("environment");
        let workspace = setting("TF_WORKSPACE")
            .map(|name| name.display().to_string())
            .or_else(|| fs::read_to_string(selection).ok())
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| DEFAULT_WORKSPACE.into());
        Ok(Self {
            directory,
            workspace,
        })
    }

    /// Derives a valid stack name from the directory's name and the workspace. For example, the
    /// directory `web` gives `web` in the default workspace, and `web-prod` in the workspace
    /// `prod`.
    pub fn stack_name(&self) -> String {
        let directory = self.directory.file_name().unwrap_or("root".as_ref());
        let name = self.with_workspace(&directory.to_string_lossy(), '-');
        let name = name.replace(
            |c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c),
            "-",
        );
        match name.starts_with(|c: char| c.is_ascii_alphabetic()) {
            true => name,
            false => format!("tf-{name}"),
        }
    }

    /// Returns the `tf-source=` tag that links a stack to this root module when using local state.
    /// The state is stored inside the module's directory, so the tag uses the path `.` and stays
    /// valid if the directory is moved.
    pub fn local_tag(&self) -> String {
        self.tag(".")
    }

    /// Returns the `tf-source=` tag that links a stack on a remote cluster to this root module.
    /// Inside a Git repository, the tag uses the path within the repository, so every clone gets
    /// the same tag.
    pub fn cluster_tag(&self) -> String {
        self.tag(&self.location())
    }

    /// Returns the path of the root module: `REPOSITORY_NAME/PATH` inside a Git repository, and the
    /// absolute path otherwise.
    pub(crate) fn location(&self) -> String {
        let in_repository = repository_root(&self.directory).and_then(|top| {
            let name = repository_name(top)?;
            Some(Path::new(&name).join(self.directory.strip_prefix(top).ok()?))
        });
        let location = in_repository.unwrap_or_else(|| self.directory.clone());
        location.to_string_lossy().trim_end_matches('/').to_owned()
    }

    fn tag(&self, location: &str) -> String {
        let source = self.with_workspace(location, '@');
        let source = source.replace(|c: char| c == ',' || !c.is_ascii_graphic(), "_");
        let excess = (SOURCE_TAG.len() + source.len()).saturating_sub(MAX_TAG_CHARS);
        format!("{SOURCE_TAG}{}", &source[excess..])
    }

    fn with_workspace(&self, name: &str, separator: char) -> String {
        match self.workspace.as_str() {
            DEFAULT_WORKSPACE => name.to_owned(),
            workspace => format!("{name}{separator}{workspace}"),
        }
    }
}

pub(crate) fn setting(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns Terraform's data directory, relative to the root module unless absolute.
pub(crate) fn data_dir() -> PathBuf {
    setting("TF_DATA_DIR").map_or_else(|| install::Options::default().data_dir, PathBuf::from)
}

/// Returns the top of the Git work tree that contains `directory`.
pub(crate) fn repository_root(directory: &Path) -> Option<&Path> {
    directory.ancestors().find(|it| it.join(".git").exists())
}

/// Returns the name of a Git repository, taken from the end of its `origin` URL. The directory's
/// name is not used, because it can differ between clones.
fn repository_name(top: &Path) -> Option<String> {
    let mut git = top.join(".git");
    // In a linked work tree or a submodule, `.git` is a file that names the actual directory.
    if let Ok(link) = fs::read_to_string(&git) {
        git = top.join(link.strip_prefix("gitdir:")?.trim());
    }
    if let Ok(common) = fs::read_to_string(git.join("commondir")) {
        git = git.join(common.trim());
    }
    let settings = fs::read_to_string(git.join("config")).ok()?;
    let (_, section) = settings.split_once("[remote \"origin\"]")?;
    let lines = section.lines().take_while(|line| !line.starts_with('['));
    let mut entries = lines.filter_map(|line| line.split_once('='));
    let (_, url) = entries.find(|(key, _)| key.trim() == "url")?;
    let name = url.trim().trim_end_matches('/').rsplit(['/', ':']).next()?;
    Some(name.trim_end_matches(".git").to_owned())
}
