//! Decides whether a command may proceed, given its stack and the content of Terraform's backend.
//!
//! Every plan and every apply of a directory asks [`decide`], so a rule belongs here and not in a
//! command. The module performs no I/O.

use anneal_proto::v1::PreviewSummary;
use serde::{Deserialize, Serialize};

/// What the flags say about the objects with which a new stack starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartMode {
    Unspecified,
    /// `--start-empty`.
    Empty,
    /// `--import-state=FILE`.
    File,
    /// `--import-state` without a file.
    Backend,
    /// `--import-state --accept-changes`.
    BackendWithChanges,
}

/// How far a command has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// No plan exists yet.
    Plan,
    /// A plan that creates no object is about to be applied.
    Apply,
    /// A plan that may create objects is about to be applied.
    ApplyCreates,
}

/// How the stack began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    /// The stack does not exist.
    Absent,
    /// The stack imported the backend's state.
    Imported,
    /// The stack was created when the backend had no objects.
    EmptyBackend,
    /// The stack imported a file, which need not be the backend's state.
    File,
    /// Nothing is recorded, because `--start-empty`, a command that did not read the backend, or an
    /// earlier release created the stack.
    Untracked,
}

/// Whether the stack publishes its state after the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Publishing {
    No,
    Yes,
    /// The command ends publishing, so the member no longer reads the backend.
    Stops,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackendKind {
    Local,
    Remote,
    /// Anneal has no client for the backend's type.
    Unsupported,
}

/// What the backend holds now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Unread,
    /// The state cannot be read, or is locked and may be about to change.
    Unreadable,
    /// No objects.
    Empty,
    /// The state that the stack published, or that the stack or the plan imported. Without a record
    /// of the state's lineage, a state whose objects are all in the stack.
    Own,
    /// A state that someone else has written since then, or since the backend was found empty.
    Written,
    /// Objects that the stack lacks, in a state of unknown age.
    Unmanaged,
    /// The objects of another stack, which may have been destroyed.
    Claimed,
}

/// The inputs of [`decide`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub(super) basis: Basis,
    pub(super) publishing: Publishing,
    pub(super) backend: BackendKind,
    pub(super) content: Content,
    pub(super) start: StartMode,
    pub(super) stage: Stage,
    pub(super) is_destroy: bool,
    pub(super) is_compatible: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Read the backend, and ask again.
    Read,
    Proceed,
    /// Proceed, and import the backend's state.
    Import,
    /// Proceed, because the backend has no objects that a new stack could duplicate.
    StartEmpty,
    Warn(Problem),
    Refuse(Problem),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    Unreadable,
    Written,
    Unmanaged,
    Claimed,
    /// A new stack would duplicate the backend's objects.
    NotImported,
    NothingToImport,
    NothingToDestroy,
    /// The backend is not what the plan found.
    Changed,
}

impl StartMode {
    /// Returns whether the user has asked to import the backend's state.
    pub fn imports_backend(self) -> bool {
        matches!(self, Self::Backend | Self::BackendWithChanges)
    }
}

impl Stage {
    /// Returns the stage just before the apply of `plan`.
    pub fn before_apply(plan: &PreviewSummary) -> Self {
        if plan.create > 0 || !plan.deferred.is_empty() {
            Self::ApplyCreates
        } else {
            Self::Apply
        }
    }
}

/// The first matching row applies. A situation that no row permits is refused.
pub(super) fn decide(situation: Situation) -> Verdict {
    use Basis::{Absent, EmptyBackend, File, Untracked};
    use Content::{Claimed, Empty, Own, Unmanaged, Unread, Unreadable, Written};
    use Verdict::{Import, Proceed, Read, Refuse, StartEmpty, Warn};

    let Situation {
        basis,
        publishing,
        backend,
        content,
        start,
        stage,
        is_destroy,
        is_compatible,
    } = situation;
    let (imports, stops) = (start.imports_backend(), publishing == Publishing::Stops);
    let (is_local, is_planned) = (backend == BackendKind::Local, stage != Stage::Plan);
    let starts_empty = start == StartMode::Empty;
    match (basis, content) {
        // Without a read, a `backend` block or a state file in the directory stops a new stack.
        (Absent, Unread) if starts_empty || start == StartMode::File => Proceed,
        (Absent, Unread) if imports => Read,
        (Absent, Unread) if backend == BackendKind::Unsupported => Proceed,
        (Absent, Unread) if is_compatible || (is_local && is_planned && !is_destroy) => Read,
        (Absent, Unread) => Proceed,

        // A mistyped address or workspace looks like an empty backend.
        (Absent, Empty) if start == StartMode::Backend && stage == Stage::ApplyCreates => {
            Refuse(Problem::NothingToImport)
        }
        (Absent, Empty) => StartEmpty,
        (Absent, _) if is_destroy => Refuse(Problem::NothingToDestroy),
        (Absent, Unmanaged) if imports && !is_planned => Import,
        (Absent, Own) if imports && is_planned => Proceed,
        (Absent, Unmanaged) if !is_planned => Refuse(Problem::NotImported),
        (Absent, Unreadable) => Refuse(Problem::Unreadable),
        (Absent, Claimed) => Refuse(Problem::Claimed),
        (Absent, _) => Refuse(Problem::Changed),

        // The member checks the backend of a publishing stack, and does so under the lock.
        (_, Unread) if publishing == Publishing::Yes => Proceed,
        (_, Unread) if imports || stops => Read,
        (_, Unread) if backend == BackendKind::Unsupported => Proceed,
        (Untracked, Unread) if starts_empty => Proceed,
        // Without a record of the backend, a read could only lead to a warning. That is no reason
        // for Anneal's own commands to need the backend's credentials.
        (Untracked, Unread) if !is_compatible && !is_local => Proceed,
        (_, Unread) => Read,

        (_, Empty | Own) => Proceed,
        // The old backend may have been retired, or be out of this user's reach.
        (_, Unreadable) if !imports => Warn(Problem::Unreadable),
        // A further stack of the configuration shares the backend with the first stack.
        (EmptyBackend, Written) if starts_empty && !stops => Warn(Problem::Written),
        // The stack may have been meant to ignore these objects, or may have deleted them.
        (File | Untracked, Unmanaged) if !imports && !stops => Warn(Problem::Unmanaged),
        (_, Unreadable) => Refuse(Problem::Unreadable),
        (_, Written) => Refuse(Problem::Written),
        (_, Unmanaged) => Refuse(Problem::Unmanaged),
        _ => Refuse(Problem::Changed),
    }
}

impl Situation {
    /// Returns whether a write to the backend after the plan would stop the apply.
    pub(super) fn refuses_later_write(self) -> bool {
        let content = if self.basis == Basis::Untracked {
            Content::Unmanaged
        } else {
            Content::Written
        };
        let stage = Stage::Apply;
        let later = Self {
            content,
            stage,
            ..self
        };
        matches!(decide(later), Verdict::Refuse(_))
    }
}

#[cfg(test)]
mod tests;
