//! How it is told that a provider did not do as it has to. Secrets are not in it.

use anneal_provider::PropertyPath;

use crate::schema::Block;
use crate::value::Value;

/// Enough of a value to know it by.
const SHOWN_CHARACTERS: usize = 80;

/// What was found so far.
pub(super) struct Faults<'s> {
    schema: &'s Block,
    pub(super) found: Vec<String>,
}

impl<'s> Faults<'s> {
    pub(super) fn of(schema: &'s Block) -> Self {
        Self {
            schema,
            found: Vec::new(),
        }
    }

    pub(super) fn say(&mut self, at: &PropertyPath, message: &str) {
        let place = if at.0.is_empty() {
            String::new()
        } else {
            format!("{at}: ")
        };
        self.found.push(format!("{place}{message}"));
    }

    /// A value in a message.
    pub(super) fn shown(&self, at: &PropertyPath, value: &Value) -> String {
        if value.is_unknown() {
            return "a value that is not known yet".to_owned();
        }
        if self.schema.is_secret(at) && !value.is_null() {
            return "a secret value".to_owned();
        }
        let text = value.to_json().to_string();
        let mut shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
        if shown.len() < text.len() {
            shown.push('…');
        }
        shown
    }
}
