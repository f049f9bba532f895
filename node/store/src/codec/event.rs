//! Encoding of events as rows. Fields that are part of the row key are not repeated in the value.

use std::collections::BTreeMap;

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    event::{ActionStart, Event, EventKind},
    id::{InstanceId, ResourceId, Revision, StackId},
    message::{Message, stored::StoredMessage},
};
use bytes::Bytes;
use prost::Message as _;

use super::{DecodeError, decode_strict, key, operation, parts};

/// Maximum number of events per row. A row is decoded as a whole, so this limits the wasted work
/// when a reader needs only a few events.
const MAX_EVENTS_PER_ROW: usize = 64;

/// Encodes the events of one log entry as key-value rows, grouped by stack.
pub fn event_rows(events: &[Event]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let mut by_stack: BTreeMap<Option<StackId>, Vec<&Event>> = BTreeMap::new();
    for event in events {
        by_stack.entry(event.stack).or_default().push(event);
    }
    by_stack.into_values().flat_map(|events| {
        let rows = events.chunks(MAX_EVENTS_PER_ROW);
        let rows = rows.map(|row| (event_key(row[0]), encode_events(row)));
        rows.collect::<Vec<_>>()
    })
}

/// Returns the key of the row whose first event is `event`.
pub fn event_key(event: &Event) -> Vec<u8> {
    key::event(event.stack, event.index, event.ordinal)
}

/// Encodes events that belong to the same log entry and stack as a single row value.
///
/// # Panics
///
/// Panics if `events` is empty.
pub fn encode_events(events: &[&Event]) -> Vec<u8> {
    let (first, later) = events
        .split_first()
        .expect("an event row holds at least one event");
    let wall_ms = first.wall_ms;
    let first = later_event(first);
    let row = proto::EventRow {
        wall_ms,
        resource: first.resource,
        resource_name: first.resource_name,
        instance: first.instance,
        revision: first.revision,
        kind: first.kind,
        text: first.text,
        code: first.code,
        arguments: first.arguments,
        action: first.action,
        end: first.end,
        physical_id: first.physical_id,
        begun: first.begun,
        later: later.iter().map(|event| later_event(event)).collect(),
    };
    row.encode_to_vec()
}

fn later_event(event: &Event) -> proto::LaterEvent {
    let (resource, resource_name) = match &event.resource {
        Some((id, name)) => (Some(id.0), parts::text(name)),
        None => (None, String::new()),
    };
    let (text, code, arguments) = match &event.message {
        StoredMessage::Coded(message) => {
            let arguments = message.arguments().into_iter();
            let arguments = arguments.map(|(name, value)| proto::EventArgument {
                name: name.to_owned(),
                value,
            });
            (
                String::new(),
                message.code().to_owned(),
                arguments.collect(),
            )
        }
        StoredMessage::Sentence(sentence) => (sentence.clone(), String::new(), Vec::new()),
    };
    proto::LaterEvent {
        ordinal: event.ordinal,
        resource,
        resource_name,
        instance: event.instance.map(|instance| instance.0),
        revision: event.revision.0,
        kind: event.kind.word().to_owned(),
        text,
        code,
        arguments,
        action: operation::action(event.action.map(|(action, _)| action)),
        end: operation::action_result(event.action.and_then(|(_, end)| end)),
        physical_id: event
            .physical_id
            .as_ref()
            .map_or_else(String::new, parts::text),
        begun: event.action_start.map(|begun| proto::Begun {
            index: begun.index,
            wall_ms: begun.wall_ms,
        }),
    }
}

/// Decodes the events in the row stored under `key`.
pub fn decode_events(key: &[u8], bytes: Bytes) -> Result<Vec<Event>, DecodeError> {
    let (stack, index, ordinal) = key::decode_event(key)?;
    let row = decode_strict::<proto::EventRow>(bytes)?;
    let wall_ms = row.wall_ms;
    let first = proto::LaterEvent {
        ordinal,
        resource: row.resource,
        resource_name: row.resource_name,
        instance: row.instance,
        revision: row.revision,
        kind: row.kind,
        text: row.text,
        code: row.code,
        arguments: row.arguments,
        action: row.action,
        end: row.end,
        physical_id: row.physical_id,
        begun: row.begun,
    };
    let events = std::iter::once(first).chain(row.later).map(|event| {
        let known = EventKind::ALL.iter().find(|kind| kind.word() == event.kind);
        let kind = *known.ok_or_else(|| DecodeError::Unknown {
            field: "event kind",
            value: event.kind.clone(),
        })?;
        let name = event.resource_name;
        let end = operation::read_action_result(event.end)?;
        let action = operation::read_action(event.action)?.map(|action| (action, end));
        Ok(Event {
            index,
            ordinal: event.ordinal,
            wall_ms,
            stack,
            resource: event.resource.map(|id| (ResourceId(id), name.into())),
            instance: event.instance.map(InstanceId),
            physical_id: Some(event.physical_id)
                .filter(|id| !id.is_empty())
                .map(Into::into),
            action_start: event.begun.map(|begun| ActionStart {
                index: begun.index,
                wall_ms: begun.wall_ms,
            }),
            revision: Revision(event.revision),
            kind,
            message: read_message(event.text, event.code, &event.arguments)?,
            action,
        })
    });
    events.collect()
}

fn read_message(
    text: String,
    code: String,
    arguments: &[proto::EventArgument],
) -> Result<StoredMessage, DecodeError> {
    if code.is_empty() && arguments.is_empty() {
        return Ok(StoredMessage::Sentence(text));
    }
    let argument = |name: &str| Some(&*arguments.iter().find(|found| found.name == name)?.value);
    match Message::from_parts(&code, argument) {
        Some(message) if text.is_empty() && message.arguments().len() == arguments.len() => {
            Ok(StoredMessage::Coded(message))
        }
        Some(_) => Err(DecodeError::UnknownFields),
        None => Err(DecodeError::Unknown {
            field: "event code",
            value: code,
        }),
    }
}
