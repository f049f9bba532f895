//! Tells apart the templates that would give their stacks the same name.
//!
//! As for `.tf` files without a backend, a template is identified by its Git remote and its path.
//! Outside a repository, the path may differ for every job. Another location therefore proves that
//! a stack has another template only if both files are in one checkout.

use std::io;
use std::path::{Path, PathBuf};

use super::{Refusal, Remote, repository_root};
use crate::environment::Environment;

/// Separates a repository's address from a path in the repository.
const SEPARATOR: &str = "//";

/// Where a template file is.
#[derive(Debug)]
pub struct TemplateIdentity {
    /// `git:ADDRESS//PATH` or a path. Stacks store this text, which has no credentials.
    pub location: String,
    /// The canonical directory. The file itself may be a link that several environments share.
    directory: PathBuf,
    file: PathBuf,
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
}

impl TemplateIdentity {
    pub fn of(environment: &Environment, file: &Path) -> io::Result<Self> {
        let file = environment.absolute(file)?;
        let parent = file.parent().unwrap_or(&file);
        // A stack outlives its template, so the directory may no longer exist.
        let directory = parent.canonicalize().unwrap_or_else(|_| parent.into());
        let file = directory.join(file.file_name().unwrap_or_default());
        let mut location = file.display().to_string();
        if let Some(top) = repository_root(&directory)
            && let Some(remote) = Remote::of(top)?
            && let Ok(path) = file.strip_prefix(top)
        {
            location = format!("git:{}{SEPARATOR}{}", remote.address(), path.display());
        }
        Ok(Self {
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

    /// Checks that this template may select the stack `name`, whose template is at `linked`. Returns
    /// a warning if the stack may belong to another template.
    ///
    /// # Errors
    ///
    /// Refuses a stack that belongs to another template of this checkout.
    pub fn check(&self, name: &str, linked: &str) -> Result<Option<String>, Refusal> {
        let location = &self.location;
        let separate = "to use a separate stack, pass --stack with another name to `anneal apply` \
                        or `anneal destroy`";
        let moved = format!(
            "if the template has moved here, run: anneal apply FILE --stack {name} --move-identity"
        );
        match self.compare(linked) {
            TemplateMatch::Same => Ok(None),
            TemplateMatch::Unknown => Ok(Some(format!(
                "stack {name} was applied from {linked}, but this template is {location}\n  \
                 {separate}\n  {moved}"
            ))),
            TemplateMatch::Different => Err(Refusal {
                message: format!(
                    "stack {name} belongs to the template {linked}, but this template is \
                     {location}; nothing was changed"
                ),
                hint: format!(
                    "{separate}\n  to use stack {name} anyway, pass --stack {name} to those \
                     commands, or its name to others\n  {moved}"
                ),
            }),
        }
    }

    /// Compares this template with the template at the location `linked`.
    pub fn compare(&self, linked: &str) -> TemplateMatch {
        // Paths ignore the doubled slash, so the clone of a local repository equals its origin.
        let [ours, theirs] = [self.location.as_str(), linked]
            .map(|location| Path::new(location.trim_start_matches("git:")).parent());
        let file = self.locate(linked);
        let directory = (file.as_deref()).and_then(|file| file.parent()?.canonicalize().ok());
        if ours == theirs || directory.as_ref() == Some(&self.directory) {
            return TemplateMatch::Same;
        }
        let top = repository_root(&self.directory);
        let is_in_checkout = top.is_some() && directory.as_deref().and_then(repository_root) == top;
        if is_in_checkout && file.is_some_and(|file| file.is_file()) {
            TemplateMatch::Different
        } else {
            TemplateMatch::Unknown
        }
    }

    /// Returns the path that the location `linked` has here, unless it is in another repository.
    fn locate(&self, linked: &str) -> Option<PathBuf> {
        if !linked.starts_with("git:") {
            return Some(self.environment.path(linked));
        }
        let (repository, path) = linked.rsplit_once(SEPARATOR)?;
        let top = repository_root(&self.directory)?;
        let own = self.location.rsplit_once(SEPARATOR)?.0;
        (repository == own).then(|| top.join(path))
    }
}
