//! Redacts a `CodedMessage`, which consists of a message code, arguments and rendered text. The
//! arguments are masked, and the text is rendered again from them.

use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_statemachine::message::{Message, PHYSICAL_ID};

use crate::service::coded::coded;

/// Applies `scrub` to every string argument and to the text.
///
/// Physical id arguments are always masked in full, because an id can be derived from a secret.
/// `scrub` is not enough: unlike provider messages, state machine messages are stored unmasked, and
/// the secret to search for may since have been discarded.
pub(super) fn redact(wire: &mut v1::CodedMessage, scrub: impl Fn(&mut String)) {
    match Message::from_parts(&wire.code, |name| wire.argument(name)) {
        Some(mut message) => {
            for (name, argument) in message.texts_mut() {
                let mut text = argument.to_string();
                scrub(&mut text);
                *argument = if name == PHYSICAL_ID { MASK } else { &text }.into();
            }
            *wire = coded(&message);
        }
        // The message has no known code (`begun` events, for example). Drop its arguments. Its text
        // is masked below.
        None => wire.arguments.clear(),
    }
    scrub(&mut wire.text);
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::{event::EventKind, message::stored::legacy::decode};

    use super::*;

    #[test]
    fn ids_in_stored_messages_are_masked() {
        for (kind, stored) in [
            (
                EventKind::Resolved,
                "physical id s3cret is held by another instance",
            ),
            (
                EventKind::Resolved,
                "not imported: resource db has an object already: s3cret",
            ),
            (EventKind::Failed, "its id s3cret is held by instance 4"),
            (EventKind::Forgotten, "its id s3cret is held by instance 4"),
            (EventKind::Resolved, "a person says: it is there as s3cret"),
            (EventKind::IdKept, "a late report told of s3cret"),
            (EventKind::Resolved, "s3cret is to be taken over"),
        ] {
            let mut wire = coded(&decode(kind, stored));
            let expected = wire.text.replace("s3cret", MASK);
            redact(&mut wire, |_| {});
            assert_eq!(wire.text, expected);
            assert_eq!(wire.argument(PHYSICAL_ID), Some(MASK));
        }
    }

    #[test]
    fn secrets_are_masked_in_every_argument() {
        let secret = "7391";
        for info in Message::ALL {
            let mut message = Message::from_parts(info.code, |_| Some("1")).unwrap();
            for (_, text) in message.texts_mut() {
                *text = secret.into();
            }
            let mut wire = coded(&message);
            redact(&mut wire, |text| *text = text.replace(secret, MASK));
            assert_eq!(wire.code, info.code);
            assert!(!format!("{wire:?}").contains(secret), "{wire:?}");
        }
    }
}
