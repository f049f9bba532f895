//! Relates the directories that stacks record to the directories of one checkout.

use std::io;
use std::path::{Component, Path, PathBuf};

use anneal_proto::link::{LinkTag, NAMED};
use anneal_proto::v1::Stack;
use anneal_tf_modules::backend::Backend;

use super::key::{Scope, StackKey};
use super::repository::Remote;
use super::{
    BACKEND_TAG, DEFAULT_WORKSPACE, IDENTITY_TAG, Identity, StackIdentity, repository_root,
    workspace_of,
};

/// A Git work tree, or a directory that is in none.
pub struct Repository {
    /// The canonical path.
    pub top: PathBuf,
    /// How a stack records `top`.
    location: String,
    remote: Option<Remote>,
}

/// Where a stack was applied last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// As in `Stack.directory`. May lack its beginning, or be outdated, if it comes from a tag.
    pub directory: String,
    pub workspace: String,
}

impl Recorded {
    /// Returns `None` for a stack that records no directory, such as that of a template.
    pub fn of(stack: &Stack) -> Option<Self> {
        let workspace = match stack.workspace.as_str() {
            "" => workspace_of(stack).unwrap_or(DEFAULT_WORKSPACE),
            workspace => workspace,
        };
        let directory = match stack.directory.as_str() {
            "" => {
                let source = LinkTag::Source.find(&stack.tags)?;
                let suffix = format!("@{workspace}");
                source.strip_suffix(&suffix).unwrap_or(source)
            }
            directory => directory,
        };
        Some(Self {
            directory: directory.to_owned(),
            workspace: workspace.to_owned(),
        })
    }
}

impl Repository {
    /// Finds the repository of the canonical path `directory`.
    ///
    /// # Errors
    ///
    /// Fails if Git's configuration cannot be read.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let top = Identity {
            directory: repository_root(directory).unwrap_or(directory).to_owned(),
            workspace: DEFAULT_WORKSPACE.to_owned(),
        };
        Ok(Self {
            remote: top.remote()?.map(|(remote, _)| remote),
            location: top.location(),
            top: top.directory,
        })
    }

    /// Returns the path from the top to the `recorded` directory, or `None` if that directory is in
    /// a repository with another name.
    pub fn path_of(&self, recorded: &Recorded) -> Option<PathBuf> {
        let directory = Path::new(&recorded.directory);
        // A stack records the absolute path until its repository has the remote `origin`.
        let path = (directory.strip_prefix(&self.location))
            .or_else(|_| directory.strip_prefix(&self.top))
            .ok()?;
        let is_name = |part| matches!(part, Component::Normal(_));
        path.components().all(is_name).then(|| path.to_owned())
    }

    /// Returns whether `recorded` could name `path` in a clone that has another name or place.
    pub fn resembles(&self, recorded: &Recorded, path: &Path) -> bool {
        let directory = Path::new(&recorded.directory);
        let own = Path::new(&self.location).join(path);
        let is_shortened = own.to_string_lossy().ends_with(&recorded.directory);
        let is_renamed = if directory.is_absolute() {
            directory.ends_with(path)
        } else {
            directory.iter().skip(1).eq(path)
        };
        is_shortened || is_renamed
    }

    /// Returns the directory that takes the place of `stack`'s own in this repository, if the stack
    /// was applied with another remote, or in another place without a remote.
    pub fn counterpart(&self, stack: &Stack) -> Option<PathBuf> {
        let recorded = Recorded::of(stack)?;
        if let Some(path) = self.path_of(&recorded) {
            return (self.is_namesake(stack, &recorded.workspace, &path)).then_some(path);
        }
        let directory = Path::new(&recorded.directory);
        if directory.components().any(|it| it == Component::ParentDir) {
            return None;
        }
        // A relative directory starts with its repository's name. An absolute one does not show where
        // its repository starts, so the longest end that exists here counts.
        let parts = Vec::from_iter(directory);
        let last_start = if directory.is_absolute() {
            parts.len()
        } else {
            1
        };
        let mut ends = (1..=last_start).map(|start| PathBuf::from_iter(parts.iter().skip(start)));
        ends.find(|path| self.top.join(path).is_dir())
    }

    /// Returns whether the identity of `stack` proves that the stack's directory is not `path` in
    /// this repository, but in another one with the same name. Only the identity of a `local`
    /// backend includes the repository's address.
    pub fn is_namesake(&self, stack: &Stack, workspace: &str, path: &Path) -> bool {
        let Some(state) = local_state(stack, workspace) else {
            return false;
        };
        if LinkTag::Identity.find(&stack.tags).is_none() {
            return false;
        }
        let absolute = PathBuf::from_iter(self.top.iter().chain(path));
        let unversioned = Scope::Directory(absolute.display().to_string());
        let versioned = (self.remote.iter()).map(|remote| Scope::repository(remote, path));
        !versioned.chain([unversioned]).any(|scope| {
            let state = vec![state.clone()];
            let key = StackKey { scope, state };
            stack.tags.contains(&key.tag()) || stack.tags.contains(&key.named_tag(&stack.name))
        })
    }
}

/// Returns the state of `stack` as its key has it, if that is a file in the stack's directory.
fn local_state(stack: &Stack, workspace: &str) -> Option<String> {
    let Some(state) = LinkTag::Backend.find(&stack.tags) else {
        let file = Backend::of_block(None, workspace).local_path().ok()?;
        return Some(Backend::local_identity(Path::new(&file)));
    };
    let file = Path::new(state.strip_prefix("local:")?);
    (file.is_relative() && !file.starts_with("..")).then(|| state.to_owned())
}

impl StackIdentity {
    /// Returns a test of whether a stack has this identity. The test is cheap enough for every pair
    /// of a directory and a stack.
    pub fn matcher(&self) -> impl Fn(&Stack) -> bool + use<> {
        let tags = [self.tag(), self.written_tag()];
        let key = self.written.clone();
        move |stack| {
            let Some(tag) = stack.tags.iter().find(|tag| tag.starts_with(IDENTITY_TAG)) else {
                return false;
            };
            tags.contains(tag) || (tag.contains(NAMED) && *tag == key.named_tag(&stack.name))
        }
    }

    /// Returns whether the identity changes with the Git remote, or with the checkout's place.
    pub fn depends_on_remote(&self) -> bool {
        let is_placed = matches!(
            self.written.scope,
            Scope::Repository(_) | Scope::Directory(_)
        );
        is_placed && !self.is_incomplete()
    }

    /// Returns whether the backend is no reason why `stack` lacks this identity.
    pub fn has_backend_of(&self, stack: &Stack) -> bool {
        let mut tags = stack.tags.iter();
        tags.find(|tag| tag.starts_with(BACKEND_TAG)) == self.backend_tag().as_ref()
    }

    /// Returns whether the backend block itself names the state, without variables.
    pub fn is_constant(&self) -> bool {
        !self.is_parameterized && !self.is_incomplete()
    }
}
