//! Tracks the events after a change to detect a newer revision or an automatic rollback, and
//! records the failures that caused the rollback.
//!
//! This module does not depend on how the events are fetched.

use anneal_client::{Cursor, Goal, v1};

use super::summary::ChangeSummary;

/// Maximum number of failures recorded. The earliest failures explain the cause.
const MAX_RECORDED_FAILURES: usize = 20;

/// State accumulated from the events that follow a change.
#[derive(Debug, Default)]
pub(super) struct ChangeTracker {
    cursor: Cursor,
    /// Index of the Raft log entry that committed the change. That same entry may already produce
    /// the events that complete the change.
    change_index: u64,
    /// Whether the command waits for the stack in general instead of a specific revision. If so,
    /// newer revisions do not supersede the change.
    accepts_any_revision: bool,
    /// Whether the goal is convergence, as opposed to a pause or deletion.
    for_convergence: bool,
    converged: bool,
    halted: Option<String>,
    failures: Vec<(String, String)>,
    newer_revision: Option<RevisionEffect>,
    /// The cluster applies some changes in several steps, and creates a revision for each step.
    /// This field holds the latest such revision, or 0 if none. Unlike a revision submitted by a
    /// user, such a revision does not supersede the tracked change.
    pub(super) continued_revision: u64,
    pub(super) summary: ChangeSummary,
}

/// The outcome of the revision that the command is waiting for, once the stack has moved on to a
/// newer revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RevisionEffect {
    /// The awaited revision failed and the stack rolled back automatically.
    RolledBack,
    /// The awaited revision had already converged.
    AlreadyConverged,
    /// A newer revision was submitted before the revision that the command is waiting for had
    /// converged. Holds a description of the newer revision.
    Superseded(String),
}

impl ChangeTracker {
    /// Starts tracking at the change with log index `index`. A `revision` of 0 accepts any
    /// revision.
    pub(super) fn after(index: u64, revision: u64, goal: Goal) -> Self {
        Self {
            cursor: Cursor::through(index.saturating_sub(1)),
            change_index: index,
            accepts_any_revision: revision == 0,
            for_convergence: matches!(goal, Goal::Converged { .. }),
            summary: ChangeSummary::for_goal(goal),
            ..Self::default()
        }
    }

    /// Returns the position of the last processed event.
    pub(super) fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// Processes an event. Returns `false` if the event was already processed.
    pub(super) fn record(&mut self, event: &v1::Event) -> bool {
        let position = Cursor {
            index: event.index,
            sequence: event.sequence,
        };
        if position <= self.cursor {
            return false;
        }
        self.cursor = position;
        self.summary.record(event);
        match event.kind.as_str() {
            "failed" if self.failures.len() < MAX_RECORDED_FAILURES => self
                .failures
                .push((event.resource.clone(), event.text.clone())),
            "halted" => self.halted = Some(event.text.clone()),
            // An `unchanged` event means that the same template was submitted again. That clears
            // the stack's earlier failures, so forget them here too.
            "unchanged" => (self.halted, self.failures) = (None, Vec::new()),
            "converged" => self.converged = true,
            "revised" if event.goes_on && self.newer_revision.is_none() => {
                self.continued_revision = event.revision
            }
            "revised"
                if self.newer_revision.is_none()
                    && !self.accepts_any_revision
                    && event.index > self.change_index =>
            {
                self.newer_revision = Some(self.classify_revision(event))
            }
            _ => {}
        }
        true
    }

    fn classify_revision(&self, event: &v1::Event) -> RevisionEffect {
        if self.for_convergence && self.converged {
            RevisionEffect::AlreadyConverged
        } else if self.halted.is_some() && is_rollback(event) {
            RevisionEffect::RolledBack
        } else {
            RevisionEffect::Superseded(event.text.clone())
        }
    }

    /// Returns the effect of the first newer revision, if any.
    pub(super) fn newer_revision(&self) -> Option<&RevisionEffect> {
        self.newer_revision.as_ref()
    }

    /// Returns the reason why the stack halted and rolled back.
    pub(super) fn halt_reason(&self) -> &str {
        self.halted.as_deref().unwrap_or_default()
    }

    /// Returns the failed resources with their provider messages.
    pub(super) fn failures(&self) -> &[(String, String)] {
        &self.failures
    }
}

/// Returns `true` if a `revised` event is a rollback. Members of the first release report a
/// rollback only in the event text.
fn is_rollback(event: &v1::Event) -> bool {
    match event.revision {
        // FROZEN: events from release `ece02ab` have no revision number, so match the exact text
        // that the release sends for a rollback.
        0 => event.text.contains("back to revision"),
        _ => event.back_to > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOAL: Goal = Goal::Converged { revision: 2 };

    /// Builds a tracker from `(index, kind, back_to)` events in the current format. `back_to` is
    /// the rollback target, or 0.
    fn way(goal: Goal, events: &[(u64, &str, u64)]) -> ChangeTracker {
        let mut way = ChangeTracker::after(10, 2, goal);
        for (sequence, (index, kind, back_to)) in (0..).zip(events) {
            way.record(&v1::Event {
                index: *index,
                sequence,
                kind: (*kind).into(),
                text: format!("{kind} at {index}"),
                revision: 3,
                back_to: *back_to,
                ..Default::default()
            });
        }
        way
    }

    fn is_superseded(way: &ChangeTracker) -> bool {
        matches!(way.newer_revision(), Some(RevisionEffect::Superseded(_)))
    }

    #[test]
    fn automatic_rollback_is_detected() {
        let way = way(
            GOAL,
            &[
                (10, "revised", 0),
                (12, "failed", 0),
                (12, "halted", 0),
                (13, "revised", 1),
                (14, "converged", 0),
            ],
        );
        assert_eq!(way.newer_revision(), Some(&RevisionEffect::RolledBack));
        assert_eq!(way.halt_reason(), "halted at 12");
        assert_eq!(way.failures().len(), 1);
    }

    #[test]
    fn rollback_is_detected_from_first_release_event_text() {
        let mut way = ChangeTracker::after(10, 2, GOAL);
        for (index, kind, text) in [
            (12, "halted", "resource a failed"),
            (13, "revised", "revision 3: back to revision 1"),
        ] {
            way.record(&v1::Event {
                index,
                kind: kind.into(),
                text: text.into(),
                ..Default::default()
            });
        }
        assert_eq!(way.newer_revision(), Some(&RevisionEffect::RolledBack));
    }

    #[test]
    fn newer_revision_supersedes_unconverged_revision() {
        let way = |events| way(GOAL, events);
        assert!(is_superseded(&way(&[(13, "revised", 0)])));
        assert!(
            is_superseded(&way(&[(13, "revised", 1)])),
            "a manual rollback without a failure supersedes the change"
        );
        assert!(is_superseded(&way(&[
            (12, "halted", 0),
            (13, "revised", 0)
        ])));
        let later = way(&[(12, "converged", 0), (13, "revised", 0)]);
        assert_eq!(
            later.newer_revision(),
            Some(&RevisionEffect::AlreadyConverged)
        );
        assert_eq!(way(&[(12, "unchanged", 0)]).newer_revision(), None);
        assert_eq!(
            way(&[(10, "revised", 0)]).newer_revision(),
            None,
            "the change's own revision"
        );
    }

    #[test]
    fn cluster_created_revision_continues_the_change() {
        let mut way = way(GOAL, &[(10, "revised", 0)]);
        way.record(&v1::Event {
            index: 13,
            kind: "revised".into(),
            revision: 3,
            goes_on: true,
            ..Default::default()
        });
        assert_eq!((way.newer_revision(), way.continued_revision), (None, 3));
    }

    #[test]
    fn deletion_is_superseded_even_after_convergence() {
        let events = [(12, "converged", 0), (13, "revised", 0)];
        assert!(is_superseded(&way(Goal::Deleted, &events)));
    }

    #[test]
    fn waiting_for_any_revision_is_never_superseded() {
        let mut way = ChangeTracker::after(10, 0, Goal::Converged { revision: 0 });
        way.record(&v1::Event {
            index: 13,
            kind: "revised".into(),
            ..Default::default()
        });
        assert_eq!(way.newer_revision(), None);
    }
}
