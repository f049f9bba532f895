//! Links a directory of `.tf` files to its stack.
//!
//! A stack has the identity of the state that Terraform would use: the backend's effective settings
//! and the workspace. Without a remote backend, the identity also includes the repository and the
//! path. A tag on the stack holds a digest of that key, so the stack's name is only a label.

mod checkout;
mod complete;
mod init;
mod initialized;
mod key;
mod last_init;
mod names;
mod repository;
mod select;
mod settings;
mod stack;
mod storage;
mod template;
pub(crate) mod terragrunt;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::{fs, io};

use anneal_proto::{link::LinkTag, v1::Stack};

pub use self::checkout::{Recorded, Repository};
pub(crate) use self::complete::all_settings;
pub use self::init::{BackendOptions, has_backend_settings};
pub(crate) use self::init::{RECORD_FILE, remember};
pub(crate) use self::initialized::ANY_WORKSPACE;
pub use self::initialized::{BackendKeys, FormerStack, Initialized};
pub use self::last_init::LastInit;
use self::repository::Remote;
pub(crate) use self::select::workspace_of;
pub use self::select::{
    Choice, Refusal, Related, Selection, conflicting_workspace, is_link_tag, is_named_stack,
};
pub(crate) use self::stack::RECORDS;
pub(crate) use self::stack::Request;
pub use self::stack::StackIdentity;
pub use self::storage::{Storage, state_directory, state_directory_problem};
pub use self::template::{TemplateIdentity, TemplateMatch};
use crate::environment::Environment;
use crate::install;

/// The advice for a backend that names no state.
pub const INCOMPLETE_BACKEND: &str = "The backend's settings are incomplete, so all environments \
    would share one stack. Run `anneal init` with the -backend-config arguments of your environment.";

const IDENTITY_TAG: &str = LinkTag::Identity.prefix();
const SOURCE_TAG: &str = LinkTag::Source.prefix();
const BACKEND_TAG: &str = LinkTag::Backend.prefix();

/// The directory that records where templates were applied. The records cannot be in `.anneal`,
/// because a member initializes only an empty directory.
pub const TEMPLATE_RECORDS: &str = ".anneal-applied";

/// Number of hexadecimal digits in a digest. 128 bits rule out collisions, and fit in a tag.
const DIGEST_CHARS: usize = 32;

/// The workspace that always exists.
pub const DEFAULT_WORKSPACE: &str = "default";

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
    pub fn of(environment: &Environment, directory: &Path) -> io::Result<Self> {
        let directory = environment.path(directory).canonicalize()?;
        let name = match environment.setting("TF_WORKSPACE") {
            Some(name) => Some(name.display().to_string()),
            None => read_optional(&directory.join(data_dir(environment)).join("environment"))?,
        };
        let workspace = name
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| DEFAULT_WORKSPACE.into());
        Ok(Self {
            directory,
            workspace,
        })
    }

    /// Returns the directory that stands for the root module: the unit for a module in Terragrunt's
    /// cache, and otherwise the module's own directory.
    fn home(&self) -> &Path {
        terragrunt::unit(&self.directory).unwrap_or(&self.directory)
    }

    fn directory_name(&self) -> String {
        let name = self.home().file_name().unwrap_or("root".as_ref());
        name.to_string_lossy().into_owned()
    }

    /// Derives a valid stack name from `base` and the workspace. For example, `web` gives `web` in
    /// the default workspace, and `web-prod` in the workspace `prod`.
    fn stack_name(&self, base: &str) -> String {
        let name = self.with_workspace(base, '-').replace(
            |c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c),
            "-",
        );
        if name.starts_with(|c: char| c.is_ascii_alphabetic()) {
            name
        } else {
            format!("tf-{name}")
        }
    }

    /// Returns the path of the root module: `REPOSITORY_NAME/PATH` inside a Git repository with the
    /// remote `origin`, and the absolute path otherwise.
    pub(crate) fn location(&self) -> String {
        let location = match self.remote() {
            Ok(Some((remote, path))) if remote.is_origin => Path::new(remote.name()).join(path),
            _ => self.home().to_owned(),
        };
        location.to_string_lossy().trim_end_matches('/').to_owned()
    }

    /// Returns whether `stack` was created from this directory, with any backend and workspace.
    pub(crate) fn is_source_of(
        &self,
        environment: &Environment,
        stack: &Stack,
        is_local: bool,
    ) -> bool {
        let location = if is_local && state_directory(environment).is_none() {
            ".".to_owned()
        } else {
            self.location()
        };
        let in_workspace = format!("{location}@{}", workspace_of(stack).unwrap_or_default());
        let tags = [location, in_workspace].map(|source| stack::readable_tag(SOURCE_TAG, &source));
        tags.iter().any(|tag| stack.tags.contains(tag))
    }

    /// Returns the remote of the root module's repository, and the path within the repository.
    fn remote(&self) -> io::Result<Option<(Remote, &Path)>> {
        let Some(top) = repository_root(self.home()) else {
            return Ok(None);
        };
        Ok(Remote::of(top)?.zip(self.home().strip_prefix(top).ok()))
    }

    fn with_workspace(&self, name: &str, separator: char) -> String {
        match self.workspace.as_str() {
            DEFAULT_WORKSPACE => name.to_owned(),
            workspace => format!("{name}{separator}{workspace}"),
        }
    }
}

/// Returns Terraform's data directory, relative to the root module unless absolute.
pub fn data_dir(environment: &Environment) -> PathBuf {
    let given = environment.setting("TF_DATA_DIR");
    given.map_or_else(|| install::Options::default().data_dir, PathBuf::from)
}

/// Returns the top of the Git work tree that contains `directory`.
pub(crate) fn repository_root(directory: &Path) -> Option<&Path> {
    directory.ancestors().find(|it| it.join(".git").exists())
}

/// Reads a text file. Returns `None` only if the file does not exist, because mistaking an
/// unreadable file for a missing one would select another stack.
fn read_optional(path: &Path) -> io::Result<Option<String>> {
    optional_text(fs::read(path), path)
}

/// Like [`read_optional`], for a `path` that is relative to `environment`.
fn read_optional_in(environment: &Environment, path: &Path) -> io::Result<Option<String>> {
    optional_text(fs::read(environment.path(path)), path)
}

fn optional_text(content: io::Result<Vec<u8>>, path: &Path) -> io::Result<Option<String>> {
    match content {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            let message = format!("cannot read {}: {error}", path.display());
            Err(io::Error::new(error.kind(), message))
        }
    }
}

fn digest(parts: &[&str]) -> String {
    let mut hasher = blake3::Hasher::new_derive_key("anneal stack identity 1");
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part.as_bytes());
    }
    hasher.finalize().to_hex()[..DIGEST_CHARS].to_owned()
}
