//! What is remembered of the way: whether somebody else's revision came in between, whether the stack went back by itself, and
//! because of what.
//!
//! Knows events; nothing of how they are got.

use anneal_client::{Cursor, Goal, v1};

use super::done::Done;

/// Failures remembered; the first ones tell why.
const FAILURES_REMEMBERED: usize = 20;

/// What has happened since a change.
#[derive(Debug, Default)]
pub(super) struct Way {
    seen: Cursor,
    /// The log index of the change itself, which may have done all that there was to do.
    own: u64,
    /// Any revision will do.
    any: bool,
    /// Nothing but this revision's convergence is waited for.
    for_convergence: bool,
    converged: bool,
    halted: Option<String>,
    failures: Vec<(String, String)>,
    end: Option<Turn>,
    /// The newest revision by which the cluster itself goes on with the one that is followed; 0: none.
    pub(super) went_on_to: u64,
    /// What was done to resources.
    pub(super) done: Done,
}

/// What a newer revision means for whoever follows an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Turn {
    /// The stack went back by itself, because the revision had failed.
    WentBack,
    /// The earlier one had converged before.
    Later,
    /// The earlier one was never reached. In words: the newer one.
    Overtaken(String),
}

impl Way {
    /// Since the change at this log index, which made or left a revision.
    pub(super) fn after(index: u64, revision: u64, goal: Goal) -> Self {
        Self {
            seen: Cursor::through(index.saturating_sub(1)),
            own: index,
            any: revision == 0,
            for_convergence: matches!(goal, Goal::Converged { .. }),
            done: Done::on_the_way_to(goal),
            ..Self::default()
        }
    }

    /// Everything up to here was seen.
    pub(super) fn seen(&self) -> Cursor {
        self.seen
    }

    /// Something happened. False: it was known.
    pub(super) fn event(&mut self, event: &v1::Event) -> bool {
        let place = Cursor {
            index: event.index,
            sequence: event.sequence,
        };
        if place <= self.seen {
            return false;
        }
        self.seen = place;
        self.done.event(event);
        match event.kind.as_str() {
            "failed" if self.failures.len() < FAILURES_REMEMBERED => self
                .failures
                .push((event.resource.clone(), event.text.clone())),
            "halted" => self.halted = Some(event.text.clone()),
            // Declared again: failures are forgotten.
            "unchanged" => (self.halted, self.failures) = (None, Vec::new()),
            "converged" => self.converged = true,
            "revised" if event.goes_on && self.end.is_none() => self.went_on_to = event.revision,
            "revised" if self.end.is_none() && !self.any && event.index > self.own => {
                self.end = Some(self.turn(event))
            }
            _ => {}
        }
        true
    }

    fn turn(&self, event: &v1::Event) -> Turn {
        if self.for_convergence && self.converged {
            Turn::Later
        } else if self.halted.is_some() && goes_back(event) {
            Turn::WentBack
        } else {
            Turn::Overtaken(event.text.clone())
        }
    }

    /// What the first newer revision means, if there is one.
    pub(super) fn turned(&self) -> Option<&Turn> {
        self.end.as_ref()
    }

    /// Why the stack went back, in its own words.
    pub(super) fn why(&self) -> &str {
        self.halted.as_deref().unwrap_or_default()
    }

    /// What failed, with the words of providers.
    pub(super) fn failures(&self) -> &[(String, String)] {
        &self.failures
    }
}

/// Whether a new revision goes back to an earlier one. Members of the first release only say so in words.
fn goes_back(event: &v1::Event) -> bool {
    match event.revision {
        // FROZEN: the text of release `ece02ab`.
        0 => event.text.contains("back to revision"),
        _ => event.back_to > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOAL: Goal = Goal::Converged { revision: 2 };

    /// As a member of this release tells it: the revision that is gone back to, or 0.
    fn way(goal: Goal, events: &[(u64, &str, u64)]) -> Way {
        let mut way = Way::after(10, 2, goal);
        for (sequence, (index, kind, back_to)) in (0..).zip(events) {
            way.event(&v1::Event {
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

    fn overtaken(way: &Way) -> bool {
        matches!(way.turned(), Some(Turn::Overtaken(_)))
    }

    #[test]
    fn a_failed_change_that_is_taken_back_is_noticed() {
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
        assert_eq!(way.turned(), Some(&Turn::WentBack));
        assert_eq!(way.why(), "halted at 12");
        assert_eq!(way.failures().len(), 1);
    }

    #[test]
    fn members_of_the_first_release_say_in_words_that_a_stack_goes_back() {
        let mut way = Way::after(10, 2, GOAL);
        for (index, kind, text) in [
            (12, "halted", "resource a failed"),
            (13, "revised", "revision 3: back to revision 1"),
        ] {
            way.event(&v1::Event {
                index,
                kind: kind.into(),
                text: text.into(),
                ..Default::default()
            });
        }
        assert_eq!(way.turned(), Some(&Turn::WentBack));
    }

    #[test]
    fn another_revision_overtakes_one_that_has_not_converged() {
        let way = |events| way(GOAL, events);
        assert!(overtaken(&way(&[(13, "revised", 0)])));
        assert!(
            overtaken(&way(&[(13, "revised", 1)])),
            "a person went back, and nothing had failed"
        );
        assert!(overtaken(&way(&[(12, "halted", 0), (13, "revised", 0)])));
        let later = way(&[(12, "converged", 0), (13, "revised", 0)]);
        assert_eq!(later.turned(), Some(&Turn::Later));
        assert_eq!(way(&[(12, "unchanged", 0)]).turned(), None);
        assert_eq!(way(&[(10, "revised", 0)]).turned(), None, "its own");
    }

    #[test]
    fn what_the_cluster_itself_revises_is_followed() {
        let mut way = way(GOAL, &[(10, "revised", 0)]);
        way.event(&v1::Event {
            index: 13,
            kind: "revised".into(),
            revision: 3,
            goes_on: true,
            ..Default::default()
        });
        assert_eq!((way.turned(), way.went_on_to), (None, 3));
    }

    #[test]
    fn a_deletion_is_overtaken_though_the_stack_had_converged() {
        let events = [(12, "converged", 0), (13, "revised", 0)];
        assert!(overtaken(&way(Goal::Deleted, &events)));
    }

    #[test]
    fn who_waits_for_any_revision_is_never_overtaken() {
        let mut way = Way::after(10, 0, Goal::Converged { revision: 0 });
        way.event(&v1::Event {
            index: 13,
            kind: "revised".into(),
            ..Default::default()
        });
        assert_eq!(way.turned(), None);
    }
}
