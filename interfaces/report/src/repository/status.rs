//! The status of each root, and the totals of a report.

use anneal_client::v1;

use super::{Applied, KnownDrift, RepositoryReport, RootPlan, RootReport, RootResult};
use crate::summary::Totals;

/// Precedes each of the notes that end the text of a plan.
const NOTE_PREFIX: &str = "\n\nNote: ";

/// The reported outcome for a root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    Failed,
    ApplyFailed,
    Blocked,
    Stopped,
    NotStarted,
    Changes,
    Applied,
    NoChanges,
    SourceUnchanged,
}

impl Status {
    /// Every status, starting with those that need attention.
    pub const ALL: [Self; 9] = [
        Self::Failed,
        Self::ApplyFailed,
        Self::Blocked,
        Self::Stopped,
        Self::NotStarted,
        Self::Changes,
        Self::Applied,
        Self::NoChanges,
        Self::SourceUnchanged,
    ];

    /// Returns the name in JSON output, which scripts rely on.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::ApplyFailed => "apply_failed",
            Self::Blocked => "blocked",
            Self::Stopped => "stopped",
            Self::NotStarted => "not_started",
            Self::Changes => "changes",
            Self::Applied => "applied",
            Self::NoChanges => "no_changes",
            Self::SourceUnchanged => "source_unchanged",
        }
    }
}

impl RepositoryReport {
    pub fn with_status(&self, status: Status) -> impl Iterator<Item = &RootReport> {
        (self.roots.iter()).filter(move |root| root.status() == status)
    }

    /// Returns whether the report is the result of an apply.
    pub fn is_applied(&self) -> bool {
        self.roots.iter().any(|root| root.applied.is_some())
    }

    /// Adds up the plans of the roots that have `status`.
    pub fn totals(&self, status: Status) -> Totals {
        let mut totals = Totals::default();
        for plan in self.with_status(status).filter_map(RootReport::plan) {
            totals.add(&plan.summary);
        }
        totals
    }
}

impl RootReport {
    pub fn status(&self) -> Status {
        let plan = match &self.result {
            RootResult::Planned(plan) => plan,
            RootResult::Skipped(_) => return Status::SourceUnchanged,
            RootResult::Failed(_) => return Status::Failed,
            RootResult::Blocked { .. } => return Status::Blocked,
        };
        match &self.applied {
            None | Some(Applied::Complete) if !plan.has_work() => Status::NoChanges,
            None => Status::Changes,
            Some(Applied::Complete) => Status::Applied,
            Some(Applied::Failed(_)) => Status::ApplyFailed,
            Some(Applied::Stopped { .. }) => Status::Stopped,
            Some(Applied::Blocked { .. }) => Status::Blocked,
            Some(Applied::NotStarted) => Status::NotStarted,
        }
    }

    /// Returns the plan that was reported before any apply.
    pub fn plan(&self) -> Option<&RootPlan> {
        match &self.result {
            RootResult::Planned(plan) => Some(plan),
            _ => None,
        }
    }

    /// Returns the new plan of a stopped root, and otherwise [`Self::plan`].
    pub fn latest_plan(&self) -> Option<&RootPlan> {
        match &self.applied {
            Some(Applied::Stopped { plan, .. }) => Some(plan),
            _ => self.plan(),
        }
    }

    /// Returns why the plan or the apply has failed, or why the apply has stopped.
    pub fn problem(&self) -> Option<&str> {
        match (&self.result, &self.applied) {
            (RootResult::Failed(problem), _)
            | (_, Some(Applied::Failed(problem)))
            | (
                _,
                Some(Applied::Stopped {
                    reason: problem, ..
                }),
            ) => Some(problem),
            _ => None,
        }
    }

    /// Returns the source that has kept a blocked root from being planned or applied.
    pub fn blocked_by(&self) -> Option<&super::RootId> {
        match (&self.result, &self.applied) {
            (RootResult::Blocked { source }, _) | (_, Some(Applied::Blocked { source })) => {
                Some(source)
            }
            _ => None,
        }
    }

    /// Returns what drift checks know about a skipped root.
    pub fn known_drift(&self) -> Option<KnownDrift> {
        match self.result {
            RootResult::Skipped(drift) => Some(drift),
            _ => None,
        }
    }
}

impl RootPlan {
    /// Returns whether an apply has anything to do. Deferred blocks count, because their changes
    /// are unknown.
    pub fn has_work(&self) -> bool {
        self.summary.has_changes || self.imports_state || !self.summary.deferred.is_empty()
    }

    /// Returns whether the plan deletes or replaces an object, or may do so.
    pub fn destroys(&self) -> bool {
        let summary = &self.summary;
        summary.delete + summary.replace + summary.may_delete + summary.may_replace > 0
    }

    /// Returns the resources on which the plan acts.
    pub fn actions(&self) -> impl Iterator<Item = &v1::PreviewResource> {
        (self.resources.iter()).filter(|it| it.action != "unchanged" || it.delete_replaced > 0)
    }

    /// Returns the text without its notes, which differ between plans with equal changes.
    pub fn body(&self) -> &str {
        let body = self.text.split(NOTE_PREFIX).next();
        body.unwrap_or_default().trim_matches('\n')
    }

    /// Returns the notes that follow [`Self::body`].
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        self.text.split(NOTE_PREFIX).skip(1).map(str::trim_end)
    }
}
