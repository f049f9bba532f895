//! Events that record what happened to a stack or to the cluster.
//!
//! The state machine only emits events. The node stores them by stack, log index and ordinal, and
//! expires them.

use crate::command::StackAction;
use crate::id::{InstanceId, ResourceId, Revision, StackId, Text};
pub use crate::message::EventKind;
use crate::message::Message;
use crate::message::stored::{StoredMessage, legacy};
use crate::row::StackActionResult;

/// An event in the history of a stack or of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Index of the log entry that produced the event.
    pub index: u64,
    /// Zero-based position among the entry's events.
    pub ordinal: u32,
    /// Wall time of the entry, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The affected stack, or `None` for a cluster event.
    pub stack: Option<StackId>,
    /// The id and name of the affected resource, if any.
    pub resource: Option<(ResourceId, Text)>,
    /// The affected instance, if any.
    pub instance: Option<InstanceId>,
    /// The instance's physical id at the time of the event. After a deletion, this is the only
    /// record of the id.
    pub physical_id: Option<Text>,
    /// When the action started, if this event marks the end of an action.
    pub action_start: Option<ActionStart>,
    /// The stack's latest revision at the time of the event.
    pub revision: Revision,
    pub kind: EventKind,
    /// The message as it is stored. Read the message with [`Event::message`].
    pub message: StoredMessage,
    /// The stack operation, such as an update, that this event starts or ends. The inner result is
    /// `None` for a start.
    ///
    /// If the event reports that a resource has failed or is waiting for a signal, this field
    /// instead holds the action that was attempted on that resource.
    pub action: Option<(StackAction, Option<StackActionResult>)>,
}

impl Event {
    /// Decodes the event's message.
    pub fn message(&self) -> Message {
        match &self.message {
            StoredMessage::Coded(message) => message.clone(),
            StoredMessage::Sentence(sentence) => legacy::decode(self.kind, sentence),
        }
    }
}

/// When an action on an instance started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActionStart {
    /// The log index at which the action was first assigned to an engine, or 0 if an earlier event
    /// already reported that the action had started.
    pub index: u64,
    /// Wall time of the latest assignment, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
}
