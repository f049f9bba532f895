//! The embedded single-member cluster in `./.anneal`. `anneal apply` creates this cluster when no
//! endpoints are configured, and other commands then use it by default.
//!
//! The member runs only for the duration of one command, and other commands can connect to the
//! member meanwhile. This module does not depend on any individual command.

#[cfg(feature = "server")]
mod member;
#[cfg(not(feature = "server"))]
mod no_server;
#[cfg(feature = "server")]
mod program;

use std::path::{Path, PathBuf};

pub(crate) use anneal_operations::session::Purpose;

#[cfg(feature = "server")]
pub(crate) use self::member::Embedded;
#[cfg(not(feature = "server"))]
pub(crate) use self::no_server::Embedded;
use crate::exit::{Failure, Outcome};
use crate::place::{self, DIRECTORY};

/// File whose presence marks an initialized data directory.
const VERSION_FILE: &str = "VERSION";
/// File with a random id and the path of the state directory, which tell a copy from a move.
const LOCATION_FILE: &str = "location";
/// File in the state directory that holds the running member's address.
const ADDRESS_FILE: &str = "address";
/// Marks local state that only plans have opened.
const UNUSED_FILE: &str = "unused";

/// Returns the state directory that `LOCATION_FILE` names, if that directory has the same file.
fn original_directory() -> Option<PathBuf> {
    let read = |directory: &Path| std::fs::read_to_string(directory.join(LOCATION_FILE)).ok();
    let own = read(&Embedded::directory())?;
    let original = Path::new(own.split_once(' ')?.1).canonicalize().ok()?;
    (read(&original)? == own).then_some(original)
}

impl Embedded {
    /// Rejects a deletion in a copy of the local state, which refers to the original's objects.
    pub(crate) fn refuse_copy() -> Outcome {
        match (original_directory(), Self::directory().canonicalize()) {
            (Some(original), Ok(own)) if original != own => Err(Failure::new(format!(
                "the local state is a copy of {}, so this command would delete the original's \
                 objects; nothing was deleted\n  to delete them anyway, first remove {}",
                original.display(),
                own.join(LOCATION_FILE).display()
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the state directory.
    pub(crate) fn directory() -> PathBuf {
        place::data_directory()
    }

    /// Returns `true` if local state exists, and was not merely created by a plan.
    pub(crate) fn is_used() -> bool {
        Self::exists() && !Self::directory().join(UNUSED_FILE).exists()
    }

    /// Returns `true` if a member runs, or was killed, in the state that a command in `directory`
    /// would use.
    pub(crate) fn is_served(directory: &Path) -> bool {
        let state = directory.join(Self::directory());
        state.join(ADDRESS_FILE).exists()
    }

    /// Returns `true` if `directory` has local state.
    pub(crate) fn exists_in(directory: &Path) -> bool {
        directory.join(DIRECTORY).join(VERSION_FILE).exists()
    }
}
