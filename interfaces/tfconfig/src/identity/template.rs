//! Tells apart the templates that would give their stacks the same name.
//!
//! As for `.tf` files without a backend, a template is identified by its Git remote and its path.
//! Outside a repository, the path may differ for every job, so another path is a conflict only if
//! the stack's own template can be found from here.

use std::io;
use std::path::{self, Path, PathBuf};

use super::{Refusal, Remote, repository_root};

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
}

impl TemplateIdentity {
    pub fn of(file: &Path) -> io::Result<Self> {
        let file = path::absolute(file)?;
        let parent = file.parent().unwrap_or(&file);
        // `anneal down -f FILE` accepts a file that no longer exists.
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
        })
    }

    /// Locates the template from the working directory, because the state in `./.anneal` is moved
    /// and copied together with its templates.
    pub fn make_relative(&mut self) {
        let here = Path::new(".").canonicalize().unwrap_or_default();
        let path = self.file.strip_prefix(here).unwrap_or(&self.file);
        let location = Path::new(".").join(path).display().to_string();
        self.location = location.replace(char::is_control, "_");
    }

    /// Checks that this template may select the stack `name`, whose template is at `linked`.
    ///
    /// # Errors
    ///
    /// Refuses a stack that belongs to a template in another directory.
    pub fn check(&self, name: &str, linked: &str) -> Result<(), Refusal> {
        if !self.conflicts_with(linked) {
            return Ok(());
        }
        Err(Refusal {
            message: format!(
                "stack {name} belongs to the template {linked}, but this template is {}; nothing \
                 was changed",
                self.location
            ),
            hint: format!(
                "to use a separate stack, pass --stack with another name to `anneal apply` or \
                 `anneal destroy`\n  to use stack {name} anyway, pass --stack {name} to those \
                 commands, or its name to others\n  if the \
                 template has moved here, run: anneal apply FILE --stack {name} --move-identity"
            ),
        })
    }

    fn conflicts_with(&self, linked: &str) -> bool {
        if linked.starts_with("./") {
            // A missing directory may exist on another branch.
            return directory_of(Path::new(linked)).as_ref() != Some(&self.directory);
        }
        // Paths ignore the doubled slash, so the clone of a local repository equals its origin.
        let [ours, theirs] = [self.location.as_str(), linked]
            .map(|location| Path::new(location.trim_start_matches("git:")).parent());
        if ours == theirs {
            return false;
        }
        match linked.rsplit_once(SEPARATOR) {
            Some(_) if self.location.contains(SEPARATOR) => true,
            Some((_, path)) => self.finds_other(path),
            None => self.finds_other(linked),
        }
    }

    /// Looks for the longest end of `path` in this template's directory and its ancestors. Returns
    /// whether the search finds a template in another directory.
    fn finds_other(&self, path: &str) -> bool {
        let names = Vec::from_iter(path.split('/').filter(|name| !name.is_empty()));
        let found = (0..names.len()).find_map(|start| {
            let end = names[start..].join("/");
            let mut files = self.directory.ancestors().map(|base| base.join(&end));
            files.find(|file| file.is_file())
        });
        let directory = found.as_deref().and_then(directory_of);
        directory.is_some_and(|directory| directory != self.directory)
    }
}

fn directory_of(file: &Path) -> Option<PathBuf> {
    file.parent()?.canonicalize().ok()
}
