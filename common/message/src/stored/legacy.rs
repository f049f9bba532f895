//! The encoding of messages as English sentences, which events use below feature level 3, and which
//! the rows that record a failed attempt use at every level.
//!
//! Replaying an old log must produce the same bytes, so the sentences are frozen. They are never
//! displayed. Text that matches no known sentence becomes [`Message::External`].

mod patterns;

use crate::{EventKind, Message};
use patterns::{PATTERNS, Pattern};

/// Prefix for external text that would otherwise be decoded as one of Anneal's own messages.
const ESCAPE: char = '\u{1}';

/// Encodes a message for an event of type `kind`. For a failed attempt, pass [`EventKind::Failed`].
///
/// Set `escapes` if the cluster has the feature `ExternalTextIsEscaped`. Without
/// escaping, external text that looks like one of Anneal's own messages is later decoded as that
/// message.
///
/// # Panics
///
/// Panics if the message has no stored form. Wait reasons and statuses are always computed, so they
/// have none.
pub fn encode(kind: EventKind, message: &Message, escapes: bool) -> String {
    match message {
        Message::External { text } if escapes && is_ambiguous(kind, text) => {
            format!("{ESCAPE}{text}")
        }
        Message::External { text } => text.to_string(),
        _ => {
            let arguments = message.arguments();
            patterns(kind)
                .filter(|pattern| pattern.code == message.code())
                .find_map(|pattern| fill(pattern.form, &arguments))
                .expect("every emitted message has a stored form for its event kind")
        }
    }
}

/// Decodes the stored message of an event of type `kind`.
pub fn decode(kind: EventKind, stored: &str) -> Message {
    let external = |text: &str| Message::External { text: text.into() };
    match stored.strip_prefix(ESCAPE).filter(|_| has_external(kind)) {
        Some(text) => external(text),
        None => first_match(kind, stored).map_or_else(|| external(stored), |(_, message)| message),
    }
}

/// Returns the message that an engine or a provider means by `text`, if the text has one of the
/// forms that they use deliberately.
pub(crate) fn reported(kind: EventKind, text: &str) -> Option<Message> {
    let (pattern, message) = first_match(kind, text)?;
    pattern.is_reported.then_some(message)
}

/// Returns whether events of this kind can contain text from a provider or an engine.
fn has_external(kind: EventKind) -> bool {
    use EventKind::{
        CheckFailing, Checked, Declined, Drifted, Failed, Looked, OnHold, Replacing, Retrying,
        Unknown,
    };
    matches!(
        kind,
        CheckFailing
            | Checked
            | Declined
            | Drifted
            | Failed
            | Looked
            | OnHold
            | Replacing
            | Retrying
            | Unknown
    )
}

fn is_ambiguous(kind: EventKind, text: &str) -> bool {
    text.starts_with(ESCAPE)
        || first_match(kind, text).is_some_and(|(pattern, _)| !pattern.is_reported)
}

fn patterns(kind: EventKind) -> impl Iterator<Item = &'static Pattern> {
    let applies = move |pattern: &&Pattern| pattern.kinds.contains(&kind);
    PATTERNS.iter().filter(applies)
}

fn first_match(kind: EventKind, stored: &str) -> Option<(&'static Pattern, Message)> {
    patterns(kind).find_map(|pattern| {
        let captures = capture(pattern.form, stored)?;
        let argument = |name: &str| Some(captures.iter().find(|(known, _)| *known == name)?.1);
        Some((pattern, Message::from_parts(pattern.code, argument)?))
    })
}

/// Splits a format string at its first placeholder into `(prefix, placeholder, rest)`.
fn split(form: &str) -> Option<(&str, &str, &str)> {
    let (literal, rest) = form.split_once('{')?;
    let (placeholder, rest) = rest.split_once('}')?;
    Some((literal, placeholder, rest))
}

/// Substitutes `arguments` into a format string. Returns `None` unless the placeholders match the
/// arguments exactly.
fn fill(mut form: &str, arguments: &[(&str, String)]) -> Option<String> {
    let (mut filled, mut used) = (String::new(), 0);
    while let Some((literal, placeholder, rest)) = split(form) {
        let name = placeholder.trim_start_matches('#');
        let (_, value) = arguments.iter().find(|(known, _)| *known == name)?;
        filled.extend([literal, value]);
        (form, used) = (rest, used + 1);
    }
    (used == arguments.len()).then(|| filled + form)
}

/// Matches `text` against a format string and returns the captured arguments. String placeholders
/// are non-greedy.
fn capture<'f, 't>(form: &'f str, text: &'t str) -> Option<Vec<(&'f str, &'t str)>> {
    let Some((literal, placeholder, rest)) = split(form) else {
        return (form == text).then(Vec::new);
    };
    let text = text.strip_prefix(literal)?;
    let ending_at = |end: usize| {
        let mut captures = capture(rest, &text[end..])?;
        captures.push((placeholder.trim_start_matches('#'), &text[..end]));
        Some(captures)
    };
    if placeholder.starts_with('#') {
        return ending_at(text.bytes().take_while(u8::is_ascii_digit).count());
    }
    match split(rest) {
        None => ending_at(text.strip_suffix(rest)?.len()),
        Some((next, ..)) => text.match_indices(next).find_map(|(at, _)| ending_at(at)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PHYSICAL_ID;
    use crate::stored::StoredMessage;

    /// Builds a sample message for `pattern`, using `text` for every string argument and 7 for
    /// every number.
    fn sample(pattern: &Pattern, text: &str) -> Message {
        let has = |placeholder: String| pattern.form.contains(&placeholder);
        let argument = |name: &str| {
            if has(format!("{{#{name}}}")) {
                Some("7")
            } else {
                has(format!("{{{name}}}")).then_some(text)
            }
        };
        Message::from_parts(pattern.code, argument).unwrap()
    }

    fn samples(text: &str) -> impl Iterator<Item = (EventKind, Message)> {
        PATTERNS.iter().flat_map(move |pattern| {
            let kinds = pattern.kinds.iter();
            kinds.map(move |kind| (*kind, sample(pattern, text)))
        })
    }

    fn stored_samples() -> Vec<String> {
        let encoded = samples("x").map(|(kind, message)| encode(kind, &message, true));
        encoded.collect()
    }

    #[test]
    fn stored_forms_are_frozen() {
        let line = |(kind, message): (EventKind, Message)| {
            let stored = encode(kind, &message, true);
            format!("{kind}\t{}\t{stored}", message.code())
        };
        // This file is append-only. Never change an existing line.
        let golden = include_str!("../../tests/stored_messages.txt");
        let lines: Vec<String> = samples("x").map(line).collect();
        assert_eq!(lines, Vec::from_iter(golden.lines()));
    }

    #[test]
    fn every_stored_form_round_trips() {
        for text in ["x", "", "a: b; c, {d} é\n"] {
            for (kind, message) in samples(text) {
                let stored = encode(kind, &message, true);
                assert_eq!(decode(kind, &stored), message, "{stored}");
            }
        }
    }

    #[test]
    fn user_text_that_imitates_a_form_stays_an_argument() {
        let free = ["author", "remark", "reason", "id"];
        for imitation in stored_samples() {
            for (kind, mut message) in samples("x") {
                for (name, text) in message.texts_mut() {
                    if free.contains(&name) {
                        *text = imitation.as_str().into();
                    }
                }
                let stored = encode(kind, &message, true);
                assert_eq!(decode(kind, &stored), message, "{stored}");
            }
        }
    }

    #[test]
    fn external_text_that_imitates_a_form_is_escaped() {
        let mut texts = stored_samples();
        texts.extend(["\u{1}", "\u{1}done", "no room"].map(String::from));
        for kind in EventKind::ALL
            .iter()
            .copied()
            .filter(|it| has_external(*it))
        {
            for text in &texts {
                let message = Message::external(&text.as_str().into());
                assert_eq!(encode(kind, &message, false), *text);
                let stored = encode(kind, &message, true);
                let coded = StoredMessage::new(kind, message.clone());
                assert_eq!(coded, StoredMessage::Coded(decode(kind, &stored)));
                match first_match(kind, text) {
                    Some((pattern, reported)) if pattern.is_reported => {
                        assert_eq!(decode(kind, &stored), reported);
                    }
                    _ => assert_eq!(decode(kind, &stored), message),
                }
            }
        }
    }

    #[test]
    fn a_physical_id_that_imitates_a_form_is_still_decoded_as_an_id() {
        for imitation in stored_samples() {
            for id in [format!("{imitation}s3cret"), format!("s3cret{imitation}")] {
                for (kind, mut message) in samples("x") {
                    let texts = message.texts_mut().into_iter();
                    for (_, text) in texts.filter(|(name, _)| *name == PHYSICAL_ID) {
                        *text = id.as_str().into();
                    }
                    let stored = encode(kind, &message, true);
                    for (name, value) in decode(kind, &stored).arguments() {
                        assert!(name == PHYSICAL_ID || !value.contains("s3cret"), "{stored}");
                    }
                }
            }
        }
    }
}
