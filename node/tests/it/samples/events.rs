//! Sample events that cover every event kind, named after the kind's label.

use anneal_statemachine::{
    command::StackAction,
    event::{ActionStart, Event, EventKind},
    id::{InstanceId, ResourceId, Revision, StackId},
    message::{Message, stored::StoredMessage},
    row::StackActionResult,
};

use super::{Sample, sample};

pub(crate) fn all() -> Vec<Sample<Event>> {
    let event = |kind| Event {
        index: 70,
        ordinal: 2,
        wall_ms: 1_700_000_000_000,
        stack: Some(StackId(9)),
        resource: Some((ResourceId(4), "web/3/server".into())),
        instance: Some(InstanceId(5)),
        physical_id: None,
        action_start: None,
        revision: Revision(6),
        kind,
        message: StoredMessage::Sentence("in words".into()),
        action: None,
    };
    let mut all: Vec<_> = EventKind::ALL
        .iter()
        .map(|kind| sample(kind.word(), event(*kind)))
        .collect();
    let bare = Event {
        stack: None,
        resource: None,
        instance: None,
        message: StoredMessage::Sentence(String::new()),
        ..event(EventKind::EngineRegistered)
    };
    all.push(sample("of_the_cluster", bare));
    let ended = Event {
        resource: None,
        instance: None,
        action: Some((StackAction::Adopt, Some(StackActionResult::Complete))),
        ..event(EventKind::Converged)
    };
    all.push(sample("end_of_an_action", ended));
    let named = Event {
        physical_id: Some("srv-1".into()),
        ..event(EventKind::InstanceDeleted)
    };
    all.push(sample("of_an_object_with_an_id", named));
    let begun = Event {
        action_start: Some(ActionStart {
            index: 68,
            wall_ms: 1_699_999_999_000,
        }),
        ..event(EventKind::Created)
    };
    all.push(sample("of_the_end_of_what_had_begun", begun));
    all
}

/// Returns sample batches of events. All events in a batch come from the same log entry and belong
/// to the same stack.
pub(crate) fn entry_batches() -> Vec<Sample<Vec<Event>>> {
    let first = all().remove(0).value;
    let later = Event {
        ordinal: 5,
        resource: Some((ResourceId(8), "web/4/server".into())),
        message: StoredMessage::Sentence("later".into()),
        ..first.clone()
    };
    let bare = Event {
        ordinal: 9,
        resource: None,
        instance: None,
        kind: EventKind::Converged,
        ..first.clone()
    };
    let coded = |event: &Event, author: Option<&str>| Event {
        kind: EventKind::Revised,
        message: StoredMessage::Coded(Message::Revised {
            revision: 6,
            author: author.map(Into::into),
        }),
        ..event.clone()
    };
    let coded = vec![coded(&first, Some("ada")), coded(&later, None)];
    vec![
        sample("three", vec![first, later, bare]),
        sample("coded", coded),
    ]
}
