//! Structured messages that describe events, failures, wait reasons and stack statuses.
//!
//! A [`Message`] is a stable code with named arguments. Programs should match on the code, because
//! the text rendered by `Display` may change in any release. Messages are persisted in a separate,
//! frozen encoding, which [`stored`] defines. This crate must not depend on the state machine.

mod catalog;
mod differences;
mod event_kind;
mod render;
pub mod stored;
mod totals;

pub use catalog::Message;
pub use differences::{PropertyDifference, decode_differences, encode_differences};
pub use event_kind::EventKind;
pub use totals::Totals;

/// A shared, immutable string.
type Text = std::sync::Arc<str>;

/// The name of the message argument that holds a physical id.
///
/// The API always masks this argument for users with the viewer role. An id may be derived from a
/// secret, and may remain in use after that secret has been removed.
pub const PHYSICAL_ID: &str = "physical_id";

/// Documentation for a message code, used in the reference manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodeInfo {
    /// The stable code, in snake case.
    pub code: &'static str,
    /// The section of the reference that lists the code.
    pub category: Category,
    /// A one-line description of the code.
    pub description: &'static str,
    /// The names of the arguments, including optional ones.
    pub arguments: &'static [&'static str],
}

/// The kind of response in which a code usually appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// Describes an event.
    Event,
    /// Describes a failed attempt, in an event or in a resource's status.
    Failure,
    /// Explains why a resource is waiting.
    Wait,
    /// Explains the status of a stack, or the drift of a resource.
    Status,
}

impl Message {
    /// Wraps text from a provider or an engine.
    pub fn external(text: &Text) -> Message {
        Message::External { text: text.clone() }
    }
}

/// A type that a message argument can have. Arguments are strings in the API and in storage.
trait Argument: Sized {
    /// Converts the argument to a string. Returns `None` if an optional argument is absent.
    fn write(&self) -> Option<String>;
    /// Parses the argument. Returns `None` if `text` is malformed, or if a required argument is
    /// absent.
    fn read(text: Option<&str>) -> Option<Self>;
    /// Returns the argument if it is a string, and could therefore contain a secret.
    fn text_mut(&mut self) -> Option<&mut Text>;
}

impl Argument for u64 {
    fn write(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn read(text: Option<&str>) -> Option<Self> {
        text?.parse().ok()
    }

    fn text_mut(&mut self) -> Option<&mut Text> {
        None
    }
}

impl Argument for Text {
    fn write(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn read(text: Option<&str>) -> Option<Self> {
        text.map(Text::from)
    }

    fn text_mut(&mut self) -> Option<&mut Text> {
        Some(self)
    }
}

impl<T: Argument> Argument for Option<T> {
    fn write(&self) -> Option<String> {
        self.as_ref()?.write()
    }

    fn read(text: Option<&str>) -> Option<Self> {
        match text {
            Some(_) => T::read(text).map(Some),
            None => Some(None),
        }
    }

    fn text_mut(&mut self) -> Option<&mut Text> {
        self.as_mut()?.text_mut()
    }
}

/// Defines [`Message`] from rows of the form `Variant { arguments } = "code" => (format arguments);`.
macro_rules! messages {
    ($($category:ident {$(
        #[doc = $description:literal]
        $variant:ident $({ $($field:ident: $type:ty),+ })? = $code:literal => ($($text:tt)+);
    )+})+) => {
        /// A stable code with its arguments. `Display` renders the human-readable text.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Message {$($(
            #[doc = $description]
            $variant $({ $(#[doc = concat!("The argument `", stringify!($field), "`.")] $field: $type),+ })?,
        )+)+}

        impl Message {
            /// Documentation for all message codes.
            pub const ALL: &'static [CodeInfo] = &[$($(CodeInfo {
                code: $code,
                category: Category::$category,
                description: $description.trim_ascii(),
                arguments: &[$($(stringify!($field)),+)?],
            },)+)+];

            /// Returns the stable code.
            pub fn code(&self) -> &'static str {
                match self {
                    $($(Message::$variant { .. } => $code,)+)+
                }
            }

            /// Returns the arguments as `(name, value)` pairs, omitting absent optional arguments.
            pub fn arguments(&self) -> Vec<(&'static str, String)> {
                let all: Vec<(&'static str, Option<String>)> = match self {$($(
                    Message::$variant $({ $($field),+ })? => {
                        vec![$($((stringify!($field), $field.write())),+)?]
                    }
                )+)+};
                all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
            }

            /// Returns the name of each string argument and a mutable reference to its value, so
            /// that secrets can be redacted.
            pub fn texts_mut(&mut self) -> Vec<(&'static str, &mut Text)> {
                let all: Vec<(&'static str, Option<&mut Text>)> = match self {$($(
                    Message::$variant $({ $($field),+ })? => {
                        vec![$($((stringify!($field), $field.text_mut())),+)?]
                    }
                )+)+};
                all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
            }

            /// Rebuilds a message from its code and a function that looks up arguments by name.
            /// Returns `None` if the code is unknown, or if an argument is missing or malformed.
            pub fn from_parts<'a>(
                code: &str,
                argument: impl Fn(&str) -> Option<&'a str>,
            ) -> Option<Message> {
                Some(match code {
                    $($($code => Message::$variant $({
                        $($field: Argument::read(argument(stringify!($field)))?),+
                    })?,)+)+
                    _ => return None,
                })
            }
        }

        impl std::fmt::Display for Message {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {$($(
                    Message::$variant $({ $($field),+ })? => {
                        // Avoid unused-variable warnings for arguments that the text does not
                        // include.
                        $($(let _ = $field;)+)?
                        write!(f, $($text)+)
                    }
                )+)+}
            }
        }
    };
}
use messages;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn codes_are_unique_snake_case_and_documented() {
        let mut codes = BTreeSet::new();
        for info in Message::ALL {
            assert!(codes.insert(info.code), "{}", info.code);
            let is_snake_case = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
            assert!(info.code.bytes().all(is_snake_case), "{}", info.code);
            assert!(info.description.ends_with('.'), "{}", info.code);
        }
    }

    #[test]
    fn every_message_is_rebuilt_from_its_code_and_arguments() {
        for info in Message::ALL {
            let message = Message::from_parts(info.code, |_| Some("7")).unwrap();
            assert_eq!(message.code(), info.code);
            let expected = info.arguments.iter().map(|name| (*name, "7".to_owned()));
            assert_eq!(message.arguments(), Vec::from_iter(expected));
            assert!(!message.to_string().is_empty(), "{}", info.code);
        }
        assert_eq!(Message::from_parts("revised", |_| None), None);
        assert_eq!(Message::from_parts("no_such_code", |_| Some("7")), None);
    }
}
