//! Detects actions that were assigned for an old revision although a newer revision was already
//! committed.
//!
//! A call's fencing token is the log index at which its action was assigned. For example, if a
//! change was committed at index 10, a call with token 12 must write the value from that change or
//! from a later change.

use std::collections::BTreeMap;

use super::calls;
use anneal_test_harness::cloud::{CallEffect, JournalEvent, Record};

/// A change to a stack, as observed by clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The name of the stack.
    pub stack: String,
    /// The log index in the response, or `None` if the outcome is unknown.
    ///
    /// The change may have been committed at a lower index, because a retried request returns the
    /// log index at the time of the retry.
    pub index: Option<u64>,
    /// When the request was sent, in monotonic nanoseconds.
    pub called_ns: u64,
    /// When the response arrived, in monotonic nanoseconds.
    pub returned_ns: u64,
    /// The declared value of each object, by name. `None` means that the object is removed.
    pub values: BTreeMap<String, Option<u64>>,
    /// Whether `values` is the stack's complete content, so that any object not listed is removed.
    pub is_whole: bool,
}

impl Change {
    /// Returns whether this change may have been committed after `other`.
    ///
    /// A retry can inflate the log index in a response, so the indexes alone do not prove the
    /// order. This change certainly came first only if it has the lower index and was acknowledged
    /// before `other` was sent.
    fn may_follow(&self, other: &Self) -> bool {
        self.index.is_none() || self.index >= other.index || self.returned_ns > other.called_ns
    }

    /// Returns this change's effect on the object `name`. `Some(Some(value))` sets the value,
    /// `Some(None)` removes the object, and `None` leaves the object unchanged.
    fn declared_value(&self, name: &str) -> Option<Option<u64>> {
        match self.values.get(name) {
            Some(value) => Some(*value),
            None => self.is_whole.then_some(None),
        }
    }
}

/// Reports creates and updates that wrote an outdated value: a newer change to the object had
/// already been committed when the action was assigned.
pub fn stale_assignments(journal: &[Record], changes: &[Change]) -> Vec<String> {
    let calls = calls(journal);
    let mut of_stack: BTreeMap<&str, Vec<&Change>> = BTreeMap::new();
    for change in changes {
        of_stack.entry(&change.stack).or_default().push(change);
    }
    let mut violations = Vec::new();
    for record in journal {
        let JournalEvent::Effect(
            CallEffect::Created { body, .. } | CallEffect::Updated { body, .. },
        ) = &record.what
        else {
            continue;
        };
        let (Some(call), Some(changes)) =
            (calls.get(&record.call), of_stack.get(body.stack.as_str()))
        else {
            continue;
        };
        let declared_value = |change: &&&Change| change.declared_value(&body.name);
        let before = changes.iter().filter(|change| {
            let is_before = change.index.is_some_and(|index| index < call.token);
            is_before && declared_value(change).is_some()
        });
        let Some(newest) = before.max_by_key(|change| change.index) else {
            continue;
        };
        let allowed = changes.iter().filter(|change| change.may_follow(newest));
        if !allowed
            .filter_map(|change| declared_value(&change))
            .any(|value| value == Some(body.value))
        {
            violations.push(format!(
                "call {}: {}/{} was set to {} under token {}, but the value declared since \
                 index {} is {:?}",
                record.call,
                body.stack,
                body.name,
                body.value,
                call.token,
                newest.index.unwrap_or_default(),
                newest.declared_value(&body.name).flatten()
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::JournalBuilder;
    use anneal_test_harness::cloud::{Body, Operation};

    fn journal_with_create(token: u64, value: u64) -> Vec<Record> {
        let body = Body {
            stack: "s".to_owned(),
            name: "r".to_owned(),
            value,
            ..Body::default()
        };
        let id = "o1".to_owned();
        let did = CallEffect::Created { id, body };
        let builder = JournalBuilder::default().call(Operation::Create, "i", Some("k"), token, did);
        builder.build()
    }

    fn declares(index: Option<u64>, value: Option<u64>) -> Change {
        Change {
            stack: "s".to_owned(),
            index,
            called_ns: index.unwrap_or_default(),
            returned_ns: index.unwrap_or_default(),
            values: BTreeMap::from([("r".to_owned(), value)]),
            is_whole: false,
        }
    }

    #[test]
    fn assignment_of_superseded_value_is_reported() {
        let changes = [declares(Some(10), Some(1)), declares(Some(20), Some(2))];
        assert_eq!(
            stale_assignments(&journal_with_create(15, 1), &changes),
            [""; 0]
        );
        assert_eq!(
            stale_assignments(&journal_with_create(25, 2), &changes),
            [""; 0]
        );
        assert_eq!(
            stale_assignments(&journal_with_create(25, 1), &changes).len(),
            1
        );
        // An action may write a value that was declared after the action was assigned to an engine.
        // Only a value that was already outdated at that point is a violation.
        assert_eq!(
            stale_assignments(&journal_with_create(15, 2), &changes),
            [""; 0]
        );
    }

    #[test]
    fn create_of_removed_object_is_excused_only_by_unknown_change() {
        let gone = Change {
            values: BTreeMap::new(),
            is_whole: true,
            ..declares(Some(20), None)
        };
        let mut changes = vec![declares(Some(10), Some(1)), gone];
        assert_eq!(
            stale_assignments(&journal_with_create(25, 1), &changes).len(),
            1
        );
        changes.push(declares(None, Some(1)));
        assert_eq!(
            stale_assignments(&journal_with_create(25, 1), &changes),
            [""; 0]
        );
    }

    #[test]
    fn change_with_late_response_may_have_been_overtaken() {
        let gone = Change {
            called_ns: 12,
            ..declares(Some(20), None)
        };
        let changes = [declares(Some(15), Some(1)), gone];
        assert_eq!(
            stale_assignments(&journal_with_create(25, 1), &changes),
            [""; 0]
        );
        assert_eq!(
            stale_assignments(&journal_with_create(25, 2), &changes).len(),
            1
        );
    }
}
