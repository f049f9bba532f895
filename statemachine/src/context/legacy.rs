//! Reduces events and failure messages to what earlier feature levels store.

use crate::event::{Event, EventKind};
use crate::id::Text;
use crate::level::Feature;
use crate::message::Message;
use crate::message::stored::StoredMessage;
use crate::message::stored::legacy::encode;
use crate::state::State;

pub(super) fn stored_message(state: &State, kind: EventKind, message: Message) -> StoredMessage {
    if state.has(Feature::CodedEvents) {
        StoredMessage::new(kind, message)
    } else {
        StoredMessage::Sentence(sentence(state, kind, &message))
    }
}

/// Encodes the message of a failed attempt for a row. Rows hold sentences at every level.
pub(crate) fn stored_failure(state: &State, message: &Message) -> Text {
    sentence(state, EventKind::Failed, message).into()
}

fn sentence(state: &State, kind: EventKind, message: &Message) -> String {
    encode(kind, message, state.has(Feature::ExternalTextIsEscaped))
}

/// Clears the fields that events lack at the cluster's feature level.
pub(super) fn downgrade_event(state: &State, event: &mut Event) {
    if !state.has(Feature::EventPhysicalIds) {
        event.physical_id = None;
    }
    if !state.has(Feature::EventStartTimes) {
        event.action_start = None;
    }
    if !state.has(Feature::StackActionHistory) {
        event.action = None;
    }
}
