//! The error type for parsing and evaluating expressions.

use std::fmt::Write;

use anneal_definition::Exhausted;

/// An error from parsing or evaluating a YAQL expression.
#[derive(Debug)]
pub(crate) struct YaqlError {
    /// Character offset of the error in the expression.
    offset: Option<usize>,
    message: String,
}

pub(crate) type YaqlResult<T> = Result<T, YaqlError>;

impl YaqlError {
    pub(crate) fn new(offset: usize, message: impl Into<String>) -> Self {
        Self {
            offset: Some(offset),
            message: message.into(),
        }
    }

    /// Sets the error's offset unless it is already set, so that the innermost location is
    /// reported.
    pub(crate) fn or_offset(mut self, offset: usize) -> Self {
        self.offset.get_or_insert(offset);
        self
    }

    /// Formats the message, prefixed with its location in `expression`.
    pub(crate) fn into_message(self, expression: &str) -> String {
        let mut location = String::new();
        if let Some(offset) = self.offset {
            let before: Vec<char> = expression.chars().take(offset).collect();
            let line = before.iter().filter(|c| **c == '\n').count() + 1;
            let column = before.iter().rev().take_while(|c| **c != '\n').count() + 1;
            if expression.trim_end().contains('\n') {
                let _ = write!(location, "line {line}, ");
            }
            let _ = write!(location, "character {column} of the expression: ");
        }
        location + &self.message
    }
}

impl From<String> for YaqlError {
    fn from(message: String) -> Self {
        Self {
            offset: None,
            message,
        }
    }
}

impl From<Exhausted> for YaqlError {
    fn from(exhausted: Exhausted) -> Self {
        exhausted.to_string().into()
    }
}

impl From<&str> for YaqlError {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}
