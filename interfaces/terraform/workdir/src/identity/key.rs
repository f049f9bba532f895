//! The exact key of a stack. Stacks store its digest, so the inputs must never change.

use std::path::Path;

use anneal_proto::link::NAMED;
use anneal_tf_modules::backend::{Backend, normalized};
use serde::{Deserialize, Serialize};

use super::repository::Remote;
use super::{IDENTITY_TAG, Identity, digest, repository_root, terragrunt};

/// Names a Terraform state. Contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct StackKey {
    pub(super) scope: Scope,
    /// The backend and the workspace. The first value is readable.
    pub(super) state: Vec<String>,
}

/// The place within which [`StackKey::state`] is unique.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) enum Scope {
    /// The settings of a remote backend name the state completely.
    Global,
    /// The directory of the local state, wherever that directory is moved.
    LocalState,
    /// A repository's address and a path in the repository.
    Repository(String),
    /// An absolute path that is not in a Git repository with a remote.
    Directory(String),
}

impl Scope {
    pub(super) fn repository(remote: &Remote, path: &Path) -> Self {
        Self::Repository(format!("{}//{}", remote.address(), path.display()))
    }
}

impl StackKey {
    /// Returns the key of a `local` backend's `file` that is outside the module's directory. Every
    /// module of the repository that names the file has this key.
    pub(super) fn of_distant_file(module: &Identity, file: &Path) -> Option<Self> {
        // A relative path in Terragrunt's cache changes with the cache.
        let is_cached = terragrunt::is_cached(&module.directory);
        if file.is_relative() && (is_cached || !normalized(file).starts_with("..")) {
            return None;
        }
        let scope = match module.remote().ok()? {
            Some((remote, path)) => {
                let (top, file) = (
                    repository_root(module.home())?,
                    normalized(&path.join(file)),
                );
                Scope::repository(&remote, file.strip_prefix(top).unwrap_or(&file).parent()?)
            }
            None => {
                let file = normalized(&module.directory.join(file));
                Scope::Directory(file.parent()?.display().to_string())
            }
        };
        let state = vec![Backend::local_identity(Path::new(file.file_name()?))];
        Some(Self { scope, state })
    }

    /// Returns the tag of the stack that commands select without `--stack`.
    pub(super) fn tag(&self) -> String {
        format!("{IDENTITY_TAG}{}", self.digest(&self.scope, ""))
    }

    /// Returns the tag of a stack that only `--stack NAME` selects. Outside a repository, the name
    /// takes the place of the absolute path, which may differ for every job.
    pub(super) fn named_tag(&self, name: &str) -> String {
        let scope = match &self.scope {
            Scope::Directory(_) => &Scope::Directory(String::new()),
            scope => scope,
        };
        format!("{IDENTITY_TAG}{NAMED}{}", self.digest(scope, name))
    }

    pub(super) fn digest(&self, scope: &Scope, name: &str) -> String {
        let (kind, place) = match scope {
            Scope::Global => ("global", ""),
            Scope::LocalState => ("local", ""),
            Scope::Repository(place) => ("repository", place.as_str()),
            Scope::Directory(place) => ("directory", place.as_str()),
        };
        let state = self.state.iter().map(String::as_str);
        digest(&Vec::from_iter(
            [kind, place, name].into_iter().chain(state),
        ))
    }
}
