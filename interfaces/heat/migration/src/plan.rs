//! The plan for migrating a stack between Heat and Anneal: the resources to adopt, and any blockers
//! and warnings.

use anneal_client::v1;

use crate::backup::Backup;

/// How far any earlier attempt to migrate the stack had progressed when this plan was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The migration has not started, and the source system (Heat or Anneal) still manages the
    /// stack.
    NotStarted,
    /// An earlier migration was interrupted: the source system has abandoned the stack or begun to,
    /// but the destination has not finished adopting the stack.
    Interrupted,
    /// Only the destination has a stack with this name, so the move is already complete.
    Finished,
}

/// The plan for migrating a stack between Heat and Anneal, with the results of the preflight
/// checks.
pub struct MigrationPlan {
    pub name: String,
    pub progress: Progress,
    /// The resources to adopt. If a resource's `properties` list is not empty, those properties
    /// will be updated after the adoption.
    pub resources: Vec<v1::PreviewResource>,
    /// The reasons why the stack cannot be moved.
    pub blockers: Vec<String>,
    /// Consequences of the move that the operator should know.
    pub warnings: Vec<String>,
    pub(crate) backup: Option<Backup>,
}

impl MigrationPlan {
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

    /// Returns the plan of a stack that cannot be moved.
    #[must_use]
    pub fn blocked(name: &str, reason: String) -> Self {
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
