//! The error of parsing or evaluating an expression.

use std::fmt::Write;

use anneal_definition::Exhausted;

/// Why an expression has no value.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The character that it is about.
    at: Option<usize>,
    message: String,
}

pub(crate) type Outcome<T> = Result<T, Failure>;

impl Failure {
    pub(crate) fn new(at: usize, message: impl Into<String>) -> Self {
        Self {
            at: Some(at),
            message: message.into(),
        }
    }

    /// The innermost place counts.
    pub(crate) fn or_at(mut self, at: usize) -> Self {
        self.at.get_or_insert(at);
        self
    }

    /// With the place in the expression.
    pub(crate) fn in_words(self, expression: &str) -> String {
        let mut place = String::new();
        if let Some(at) = self.at {
            let before: Vec<char> = expression.chars().take(at).collect();
            let line = before.iter().filter(|c| **c == '\n').count() + 1;
            let column = before.iter().rev().take_while(|c| **c != '\n').count() + 1;
            if expression.trim_end().contains('\n') {
                let _ = write!(place, "line {line}, ");
            }
            let _ = write!(place, "character {column} of the expression: ");
        }
        place + &self.message
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self { at: None, message }
    }
}

impl From<Exhausted> for Failure {
    fn from(exhausted: Exhausted) -> Self {
        exhausted.to_string().into()
    }
}

impl From<&str> for Failure {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}
