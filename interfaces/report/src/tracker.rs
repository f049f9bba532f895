//! Tracks the events after a change to detect a newer revision or an automatic rollback, and
//! records the failures that caused the rollback.
//!
//! This module does not depend on how the events are fetched.

use anneal_client::{Cursor, Goal, v1};

use crate::own_changes::OwnChanges;
use crate::summary::ChangeSummary;

/// Maximum number of failure events to keep for a change. Later failures are dropped, because the
/// first failures show the root cause.
const MAX_RECORDED_FAILURES: usize = 20;

/// Message code of the event that announces a rollback.
const ROLLED_BACK_CODE: &str = "rolled_back";

/// Tracks the progress of a submitted change by processing the stack's events.
#[derive(Debug, Default)]
pub struct ChangeTracker {
    cursor: Cursor,
    /// Index of the Raft log entry that committed the change. Events are tracked from this index
    /// inclusive, because a change can complete within that same entry.
    change_index: u64,
    /// Whether any revision of the stack may satisfy the wait. If `false`, the command waits for a
    /// specific revision, which a newer revision can supersede.
    accepts_any_revision: bool,
    /// Whether the goal is convergence, as opposed to a pause or deletion.
    for_convergence: bool,
    converged: bool,
    halted: Option<String>,
    failures: Vec<(String, String)>,
    newer_revision: Option<RevisionEffect>,
    /// The latest revision that the cluster itself created to continue the tracked change, or 0 if
    /// none.
    ///
    /// Some changes are applied in several steps, each with its own revision. These revisions must
    /// not be mistaken for a newer change from a user.
    pub continued_revision: u64,
    /// The log index at which the change last lost an engine or a worker during an action.
    pub engine_lost_at: Option<u64>,
    pub summary: ChangeSummary,
    /// Set if the change succeeds once these changes are made, whatever later revisions do.
    pub own_changes: Option<OwnChanges>,
}

/// The outcome of the command's revision, if the stack moved to a newer revision while the command
/// was waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevisionEffect {
    /// The awaited revision failed and the stack rolled back automatically.
    RolledBack,
    /// The command's revision converged before the newer revision was submitted.
    AlreadyConverged,
    /// A newer revision was submitted before the revision that the command is waiting for had
    /// converged. Holds a description of the newer revision.
    Superseded(String),
}

impl ChangeTracker {
    /// Creates a tracker for the change that was committed at log index `index` and created
    /// `revision`. Pass 0 as `revision` to wait for whichever revision is current.
    pub fn after(index: u64, revision: u64, goal: Goal) -> Self {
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
    pub fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// Processes an event. Returns `false` if the event was already processed.
    pub fn record(&mut self, event: &v1::Event) -> bool {
        let position = Cursor {
            index: event.index,
            sequence: event.sequence,
        };
        if position <= self.cursor {
            return false;
        }
        self.cursor = position;
        self.summary.record(event);
        self.own_changes
            .iter_mut()
            .for_each(|own| own.record(event));
        match event.kind.as_str() {
            "failed" if self.failures.len() < MAX_RECORDED_FAILURES => self
                .failures
                .push((event.resource.clone(), event.text.clone())),
            "unknown" if event.code == "engine_lost" => self.engine_lost_at = Some(event.index),
            "halted" => self.halted = Some(event.text.clone()),
            // The same template was submitted again. The cluster clears the stack's failures in
            // that case, so clear the tracker's copy too.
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

    /// Returns how the stack's next revision affected the tracked change, or `None` if no such
    /// revision was seen. Ignores revisions that continue the change or can satisfy the wait.
    pub fn newer_revision(&self) -> Option<&RevisionEffect> {
        self.newer_revision.as_ref()
    }

    /// Returns the message of the `halted` event, which explains why the change was stopped and
    /// rolled back. Empty if no such event occurred.
    pub fn halt_reason(&self) -> &str {
        self.halted.as_deref().unwrap_or_default()
    }

    /// Returns the failed resources with their provider messages.
    pub fn failures(&self) -> &[(String, String)] {
        &self.failures
    }
}

/// Returns `true` if `event`, which announces a new revision of the stack, was caused by a
/// rollback.
fn is_rollback(event: &v1::Event) -> bool {
    // `back_to` is also 0 for a rollback to revision 0, the empty stack.
    event.back_to > 0 || event.code == ROLLED_BACK_CODE
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOAL: Goal = Goal::Converged { revision: 2 };

    /// Returns a tracker for revision 2 at log index 10 that has processed `events`. Each event is
    /// `(log index, kind, back_to)`, where `back_to` is the revision that a rollback restores, or
    /// 0.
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
    fn rollback_to_the_empty_stack_is_detected_by_its_code() {
        let mut way = ChangeTracker::after(10, 2, GOAL);
        for (index, kind, code) in [
            (12, "halted", "stopped_by_failure"),
            (13, "revised", ROLLED_BACK_CODE),
        ] {
            way.record(&v1::Event {
                index,
                kind: kind.into(),
                code: code.into(),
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
