//! Remembers that a template's stack is on a cluster. Like the local state, which would otherwise
//! create the stack's objects again, the record belongs to the working directory.

use std::fs;
use std::path::{Path, PathBuf};

use super::Place;
use crate::identity::Refusal;

/// The records cannot be in `.anneal`, because a member initializes only an empty directory.
const DIRECTORY: &str = ".anneal-applied";

/// The file that holds the endpoints of a stack's cluster.
#[derive(Debug)]
pub struct ClusterRecord(PathBuf);

impl ClusterRecord {
    pub fn of(namespace: &str, name: &str) -> Self {
        Self(Path::new(DIRECTORY).join(format!("{name}@{namespace}").replace('/', "_")))
    }

    /// Records an accepted change. Ignores errors, because a read-only directory cannot receive
    /// local state either.
    pub fn write(&self, endpoints: &[String]) {
        if !endpoints.is_empty() {
            let _ = fs::create_dir_all(DIRECTORY)
                .and_then(|()| fs::write(Path::new(DIRECTORY).join(".gitignore"), "*\n"))
                .and_then(|()| fs::write(&self.0, endpoints.join(",")));
        }
    }

    /// Drops the record of a stack that the cluster at `endpoints` deletes or abandons.
    pub fn forget(&self, endpoints: &[String]) {
        if (self.place()).is_some_and(|place| place.is_same(&Place::new(endpoints))) {
            // A record that remains can only cause a refusal, which says how to continue.
            let _ = fs::remove_file(&self.0);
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

    fn place(&self) -> Option<Place> {
        Some(Place::new(&[fs::read_to_string(&self.0).ok()?]))
    }
}
