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

#[cfg(feature = "server")]
pub(crate) use self::member::Embedded;
#[cfg(not(feature = "server"))]
pub(crate) use self::no_server::Embedded;
use crate::cli::WaitMode;
use crate::exit::{Failure, Outcome};
use crate::place::{self, DIRECTORY};

/// File whose presence marks an initialized data directory.
const VERSION_FILE: &str = "VERSION";
/// File with a random id and the path of the state directory, which tell a copy from a move.
const LOCATION_FILE: &str = "location";
/// Marks local state that only plans have opened.
const UNUSED_FILE: &str = "unused";

/// Controls whether, and when, the embedded member may read and change real objects. The embedded
/// member is the cluster member that runs inside the CLI process to serve local state.
///
/// With every purpose, the member works only on the stacks that a request has changed or resumed
/// since the member started. The unfinished work of other stacks stays pending.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The embedded member serves requests, but creates, updates and deletes no objects.
    #[default]
    RequestOnly,
    /// Like [`Self::RequestOnly`], for a command that commits a change.
    CommitOnly,
    /// The embedded member reads the actual state of objects, for example for a plan, but never
    /// creates, updates or deletes them.
    ReadObjects,
    /// The embedded member accepts requests, but runs no actions until
    /// [`Embedded::start_executing`] is called.
    ///
    /// This lets a command commit its change before unfinished work from an earlier command
    /// resumes. For example, an interrupted deletion might otherwise remove a stack or resource
    /// that the new change still needs.
    ChangeThenExecute,
    /// Like [`Self::ChangeThenExecute`], but also checks for drift in the background.
    Serve,
}

impl Purpose {
    /// Returns the `Purpose` for a command that changes a stack in local state.
    ///
    /// With `--wait`, the change is committed and then executed. Without `--wait`, the change is
    /// only committed, because the process exits at once and would interrupt any action.
    pub(crate) fn for_wait_mode(wait_mode: WaitMode) -> Self {
        match wait_mode {
            WaitMode::UntilCommitted => Self::CommitOnly,
            WaitMode::Unlimited | WaitMode::Limited(_) => Self::ChangeThenExecute,
        }
    }

    /// Returns the `Purpose` of a command that runs no actions.
    pub(crate) fn unless_read(is_read: bool) -> Self {
        if is_read {
            Self::RequestOnly
        } else {
            Self::CommitOnly
        }
    }

    /// Returns `true` if the member needs an engine, which reads and changes objects.
    pub(crate) fn needs_engine(self) -> bool {
        !matches!(self, Self::RequestOnly | Self::CommitOnly)
    }

    /// Returns `true` if the command changes something, and so names the place of that change.
    pub(crate) fn is_change(self) -> bool {
        matches!(self, Self::CommitOnly | Self::ChangeThenExecute)
    }

    /// Returns `true` if the command needs a member that executes actions.
    pub(crate) fn executes_actions(self) -> bool {
        self == Self::ChangeThenExecute
    }
}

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

    /// Returns `true` if `directory` has local state.
    pub(crate) fn exists_in(directory: &Path) -> bool {
        directory.join(DIRECTORY).join(VERSION_FILE).exists()
    }
}
