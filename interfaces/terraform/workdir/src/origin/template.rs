//! Remembers that a template's stack is on a cluster, so that local state does not create the
//! stack's objects again. The working directory has a record, and the template's directory may have
//! a copy for commands that run elsewhere.

use std::fs;
use std::path::{self, Path, PathBuf};

use super::{Place, have_same_origin};
use crate::identity::{Refusal, TEMPLATE_RECORDS};

/// The file that holds the endpoints of a stack's cluster. A second line names the file's copy,
/// and a third holds the cluster's id.
#[derive(Debug)]
pub struct ClusterRecord(PathBuf);

impl ClusterRecord {
    /// Returns the record in the working directory.
    pub fn of(namespace: &str, name: &str) -> Self {
        Self(Path::new(TEMPLATE_RECORDS).join(format!("{name}@{namespace}").replace('/', "_")))
    }

    /// Returns the namespaces in which the stack `name` was applied on the cluster at `endpoints`.
    pub fn namespaces(name: &str, endpoints: &[String]) -> Vec<String> {
        let entries = fs::read_dir(TEMPLATE_RECORDS)
            .into_iter()
            .flatten()
            .flatten();
        let namespaces = entries.filter_map(|entry| {
            let file = entry.file_name();
            let namespace = file.to_str()?.strip_prefix(name)?.strip_prefix('@')?;
            let place = Self(entry.path()).place()?;
            place
                .is_same(&Place::new(endpoints))
                .then(|| namespace.to_owned())
        });
        namespaces.collect()
    }

    /// Returns the copy of this record in the directory of `template`.
    #[must_use]
    pub fn beside(&self, template: &Path) -> Self {
        Self(template.with_file_name(&self.0))
    }

    /// Records an accepted change, here and beside `template`. Ignores errors, because a read-only
    /// checkout must remain usable.
    pub fn write(&self, endpoints: &[String], cluster_id: &str, template: Option<&Path>) {
        if endpoints.is_empty() {
            return;
        }
        let store = |file: &Path, other: &Path| {
            let other = path::absolute(other)?;
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(file.with_file_name(".gitignore"), "*\n")?;
            fs::write(
                file,
                format!("{}\n{}\n{cluster_id}", endpoints.join(","), other.display()),
            )
        };
        let copy = template.map_or_else(|| self.0.clone(), |file| self.beside(file).0);
        let _ = store(&copy, &self.0);
        let _ = store(&self.0, &copy);
    }

    /// Drops the records of a stack that the cluster at `endpoints` deletes or abandons.
    pub fn forget(&self, endpoints: &[String]) {
        let copy = self.line(1).map(|file| Self(file.into()));
        let copy = copy.filter(|copy| copy.0.ends_with(&self.0));
        for record in copy.iter().chain([self]) {
            if (record.place()).is_some_and(|place| place.is_same(&Place::new(endpoints))) {
                // A record that remains can only cause a refusal, which says how to continue.
                let _ = fs::remove_file(&record.0);
            }
        }
    }

    /// Returns why the local state must not create the stack `name`, if the record exists.
    pub fn refusal(&self, name: &str) -> Option<Refusal> {
        let (place, file) = (self.place()?, self.0.display());
        Some(Refusal {
            message: format!(
                "stack {name} was last applied with {place}, so the local state would create its \
                 objects a second time; nothing was changed"
            ),
            hint: format!(
                "to use that stack, set {place}\n  to create separate objects, choose another \
                 stack name, or delete {file}"
            ),
        })
    }

    /// Returns why the cluster must not create the stack `name`, of which it has no record, if the
    /// cluster has been restored since the stack was applied.
    pub fn restore_refusal(&self, name: &str, cluster_id: &str) -> Option<Refusal> {
        let applied = self.line(2)?;
        (applied != cluster_id && have_same_origin(&applied, cluster_id)).then(|| Refusal {
            message: format!(
                "stack {name} was lost when the cluster was restored, so a new stack may create its \
                 objects a second time; nothing was changed"
            ),
            hint: format!(
                "to take over the objects, pass --adopt\n  to create separate objects, delete {}",
                self.0.display()
            ),
        })
    }

    fn place(&self) -> Option<Place> {
        Some(Place::new(&[self.line(0)?]))
    }

    fn line(&self, index: usize) -> Option<String> {
        let text = fs::read_to_string(&self.0).ok()?;
        text.lines().nth(index).map(str::to_owned)
    }
}
