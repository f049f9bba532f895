//! Tells apart the templates that would give their stacks the same name.
//!
//! As for `.tf` files without a backend, a template is identified by its Git remote and its path.
//! Outside a repository, the path may differ for every job. Another location therefore proves that
//! a stack has another template only if the remotes differ, or if both files are in one checkout.

use std::io;
use std::path::{Path, PathBuf};

use super::{Remote, repository_root};
use crate::environment::Environment;

/// Separates a repository's address from a path in the repository.
const SEPARATOR: &str = "//";

/// Maximum number of local clones through which a remote is followed. Remotes can form a cycle.
const MAX_LOCAL_CLONES: usize = 8;

/// Where a template file is.
#[derive(Debug)]
pub struct TemplateIdentity {
    /// `git:ADDRESS//PATH` or a path. Stacks store this text, which has no credentials.
    pub location: String,
    /// The canonical directory. The file itself may be a link that several environments share.
    pub directory: PathBuf,
    file: PathBuf,
    /// The address of the remote, followed by that remote's own if it is a local clone, and so on.
    remotes: Vec<String>,
    environment: Environment,
}

/// How a template relates to the template that a stack is linked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateMatch {
    /// Both templates are in the same directory.
    Same,
    /// The locations differ. The template may have been moved or copied, or be another project's.
    Unknown,
    /// The linked template exists in another directory of the same Git checkout.
    Different,
    /// The linked template is in a repository with another remote.
    OtherRemote,
}

impl TemplateIdentity {
    pub fn of(environment: &Environment, file: &Path) -> io::Result<Self> {
        let file = environment.absolute(file)?;
        let parent = file.parent().unwrap_or(&file);
        // A stack outlives its template, so the directory may no longer exist.
        let directory = parent.canonicalize().unwrap_or_else(|_| parent.into());
        let file = directory.join(file.file_name().unwrap_or_default());
        let mut location = file.display().to_string();
        let mut remotes = Vec::new();
        if let Some(top) = repository_root(&directory)
            && let Some(remote) = Remote::of(top)?
            && let Ok(path) = file.strip_prefix(top)
        {
            location = format!("git:{}{SEPARATOR}{}", remote.address(), path.display());
            remotes = follow(remote.address());
        }
        Ok(Self {
            remotes,
            location: location.replace(char::is_control, "_"),
            directory,
            file,
            environment: environment.clone(),
        })
    }

    /// Locates the template from the working directory, because the state in `./.anneal` is moved
    /// and copied together with its templates.
    pub fn make_relative(&mut self) {
        let here = self
            .environment
            .path(".")
            .canonicalize()
            .unwrap_or_default();
        let path = self.file.strip_prefix(here).unwrap_or(&self.file);
        let location = Path::new(".").join(path).display().to_string();
        self.location = location.replace(char::is_control, "_");
    }

    /// Compares this template with the template at the location `linked`.
    pub fn compare(&self, linked: &str) -> TemplateMatch {
        // Paths ignore the doubled slash, so the clone of a local repository equals its origin.
        let [ours, theirs] = [self.location.as_str(), linked]
            .map(|location| Path::new(location.trim_start_matches("git:")).parent());
        let file = self.locate(linked);
        let directory = self.linked_directory(linked);
        if ours == theirs || directory.as_ref() == Some(&self.directory) {
            return TemplateMatch::Same;
        }
        let top = repository_root(&self.directory);
        let is_in_checkout = top.is_some() && directory.as_deref().and_then(repository_root) == top;
        if is_in_checkout && file.is_some_and(|file| file.is_file()) {
            TemplateMatch::Different
        } else if linked.starts_with("git:") && !self.remotes.is_empty() && !self.has_remote(linked)
        {
            TemplateMatch::OtherRemote
        } else {
            TemplateMatch::Unknown
        }
    }

    /// Returns the canonical path that the directory of the location `linked` has here, if any.
    pub fn linked_directory(&self, linked: &str) -> Option<PathBuf> {
        self.locate(linked)?.parent()?.canonicalize().ok()
    }

    /// Returns the path that the location `linked` has here, unless it is in another repository.
    fn locate(&self, linked: &str) -> Option<PathBuf> {
        if !linked.starts_with("git:") {
            return Some(self.environment.path(linked));
        }
        let (_, path) = linked.rsplit_once(SEPARATOR)?;
        let top = repository_root(&self.directory)?;
        self.has_remote(linked).then(|| top.join(path))
    }

    /// Returns whether the location `linked` is in this repository, or in a local clone of it.
    fn has_remote(&self, linked: &str) -> bool {
        let location = linked.strip_prefix("git:");
        let Some((address, _)) = location.and_then(|it| it.rsplit_once(SEPARATOR)) else {
            return false;
        };
        let theirs = follow(address.to_owned());
        theirs.iter().any(|address| self.remotes.contains(address))
    }
}

/// Returns `address`, followed by the remote of each local clone that the last address names.
fn follow(address: String) -> Vec<String> {
    let upstream = |address: &String| {
        if !address.starts_with('/') {
            return None;
        }
        Some(Remote::of(Path::new(address)).ok()??.address())
    };
    let addresses = std::iter::successors(Some(address), upstream);
    addresses.take(MAX_LOCAL_CLONES).collect()
}
