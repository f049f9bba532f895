//! The forms in which messages are stored.

pub mod legacy;

use crate::{EventKind, Message};
use legacy::{decode, encode};

/// The message of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredMessage {
    /// A code and its arguments.
    Coded(Message),
    /// A sentence in the [`legacy`] encoding, written below feature level 3.
    Sentence(String),
}

impl StoredMessage {
    /// Stores `message` for an event of type `kind`. Engines report every failure as text, so the
    /// failures that have their own code receive that code here.
    pub fn new(kind: EventKind, message: Message) -> StoredMessage {
        let reported = match &message {
            Message::External { text } => legacy::reported(kind, text),
            _ => None,
        };
        StoredMessage::Coded(reported.unwrap_or(message))
    }

    /// Returns the approximate size in storage, in bytes.
    pub fn size(&self) -> usize {
        match self {
            StoredMessage::Coded(message) => {
                let arguments = message.arguments().into_iter();
                let sizes = arguments.map(|(name, value)| name.len() + value.len());
                message.code().len() + sizes.sum::<usize>()
            }
            StoredMessage::Sentence(sentence) => sentence.len(),
        }
    }
}

/// Decodes the stored message of a failed attempt.
pub fn decode_failure(stored: &str) -> Message {
    decode(EventKind::Failed, stored)
}

/// Returns the error text that an engine must report when `restricted_actions` forbids an update.
pub fn restricted_update() -> String {
    let action = "update".into();
    let message = Message::ActionRestricted { action };
    encode(EventKind::Failed, &message, false)
}
