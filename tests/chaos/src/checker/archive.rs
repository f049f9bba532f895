//! Checks that the recorded event history is complete.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Recording, all_events, revisions};

/// Describes a full download of the cluster's event history: which stacks existed, and up to which
/// log index their events were fetched. A missing event within that range is a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    /// When archiving began, in nanoseconds on the monotonic clock. The archive covers every
    /// revision that a client had read by then.
    pub started_ns: u64,
    /// The history is complete up to and including this log index.
    pub index: u64,
    /// Every stack that existed up to `index`, including deleted stacks.
    pub stacks: Vec<ArchivedStack>,
}

/// A stack's identity and state at the time that an [`Archive`] was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedStack {
    /// The log index at which the stack was created.
    pub id: u64,
    /// The stack's name. Names can be reused after deletion, so this is not unique.
    pub name: String,
    /// The latest revision.
    pub revision: u64,
    /// Whether the deletion had finished.
    pub is_deleted: bool,
}

/// Checks that the recorded events are complete. Every revision and deletion of a stack in
/// `archive` must have an event, and every stack that has events must be in `archive`. Returns the
/// violations.
pub fn missing_history(archive: &Archive, recordings: &[Recording]) -> Vec<String> {
    let (revised, _) = revisions(recordings);
    let events = all_events(recordings);
    let deletions = events.values().filter(|event| event.kind == "deleted");
    let deleted: BTreeSet<u64> = deletions.map(|event| event.stack_id).collect();
    let mut findings = Vec::new();
    for stack in &archive.stacks {
        let ArchivedStack { id, name, .. } = stack;
        let missing = (1..=stack.revision).filter(|n| !revised.contains_key(&(*id, *n)));
        findings.extend(missing.map(|n| format!("revision {n} of {name} ({id}) has no event")));
        if stack.is_deleted && !deleted.contains(id) {
            findings.push(format!("the deletion of {name} ({id}) has no event"));
        }
    }
    let archived: BTreeSet<u64> = archive.stacks.iter().map(|stack| stack.id).collect();
    for (&(id, revision), &index) in &revised {
        if revision == 1 && index <= archive.index && !archived.contains(&id) {
            findings.push(format!("stack {id} has events but is not listed"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{End, Event, Scope, Start, WatchMessage};

    const COMPLETE: [(u64, &str, &str); 3] = [
        (5, "revised", "revision 1"),
        (7, "revised", "revision 2"),
        (9, "deleted", "the stack is gone"),
    ];

    fn recorded(events: &[(u64, &str, &str)]) -> [Recording; 1] {
        let messages = events.iter().map(|&(index, kind, text)| {
            WatchMessage::Event(Event {
                index,
                stack_id: 5,
                kind: kind.to_owned(),
                text: text.to_owned(),
                ..Event::default()
            })
        });
        [Recording {
            watcher: "archive".to_owned(),
            scope: Scope::All,
            start: Start::Oldest,
            messages: messages.collect(),
            end: End::Broken,
        }]
    }

    fn archive() -> Archive {
        let stack = ArchivedStack {
            id: 5,
            name: "s".to_owned(),
            revision: 2,
            is_deleted: true,
        };
        Archive {
            started_ns: 0,
            index: 9,
            stacks: vec![stack],
        }
    }

    #[test]
    fn each_missing_revision_or_deletion_is_reported() {
        assert_eq!(missing_history(&archive(), &recorded(&COMPLETE)), [""; 0]);
        for lost in 0..COMPLETE.len() {
            let mut events = COMPLETE.to_vec();
            events.remove(lost);
            let findings = missing_history(&archive(), &recorded(&events));
            assert_eq!(findings.len(), 1, "{events:?}: {findings:?}");
        }
    }

    #[test]
    fn unlisted_stack_is_reported_unless_created_after_the_archive() {
        let findings = |index| {
            let empty = Archive {
                index,
                ..Archive::default()
            };
            missing_history(&empty, &recorded(&COMPLETE)).len()
        };
        assert_eq!((findings(4), findings(5)), (0, 1));
    }
}
