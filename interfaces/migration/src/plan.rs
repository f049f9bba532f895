//! The result of checking a move.

use anneal_client::v1;

use crate::backup::Backup;

/// The state of a move when the move was planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The previous owner still manages the stack.
    NotStarted,
    /// An earlier command abandoned the stack, but did not finish the adoption.
    Interrupted,
    /// Only the destination has a stack with this name, so the move is already complete.
    Finished,
}

/// A checked move of a stack.
pub struct Plan {
    pub name: String,
    pub progress: Progress,
    /// The resources to adopt. A resource with `properties` will be updated after its adoption.
    pub resources: Vec<v1::PreviewResource>,
    /// The reasons why the stack cannot be moved.
    pub blockers: Vec<String>,
    /// Consequences of the move that the operator should know.
    pub warnings: Vec<String>,
    pub(crate) backup: Option<Backup>,
}

impl Plan {
    pub(crate) fn new(name: &str, progress: Progress) -> Self {
        Self {
            name: name.to_owned(),
            progress,
            resources: Vec::new(),
            blockers: Vec::new(),
            warnings: Vec::new(),
            backup: None,
        }
    }

    pub(crate) fn blocked(name: &str, reason: String) -> Self {
        Self {
            blockers: vec![reason],
            ..Self::new(name, Progress::NotStarted)
        }
    }

    pub(crate) fn interrupted(name: &str, backup: Backup) -> Self {
        Self {
            backup: Some(backup),
            ..Self::new(name, Progress::Interrupted)
        }
    }
}
