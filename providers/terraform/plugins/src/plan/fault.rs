//! Collects a provider's protocol violations as messages, with secrets redacted.

use anneal_provider_core::PropertyPath;

use crate::schema::{Block, is_secret};
use crate::value::{Value, ValueExt as _};

/// Maximum number of characters of a value quoted in a message.
const EXCERPT_CHARS: usize = 80;

/// The violations found so far.
pub(super) struct Violations<'s> {
    /// The schema that determines which values are redacted in messages. If `None`, all values are
    /// redacted.
    schema: Option<&'s Block>,
    pub(super) found: Vec<String>,
}

impl<'s> Violations<'s> {
    pub(super) fn new(schema: &'s Block) -> Self {
        Self {
            schema: Some(schema),
            found: Vec::new(),
        }
    }

    pub(super) fn redacted() -> Self {
        Self {
            schema: None,
            found: Vec::new(),
        }
    }

    pub(super) fn report(&mut self, at: &PropertyPath, message: &str) {
        let place = if at.0.is_empty() {
            String::new()
        } else {
            format!("{at}: ")
        };
        self.found.push(format!("{place}{message}"));
    }

    /// Formats a value for a message, redacting secrets and truncating long values.
    pub(super) fn format_value(&self, at: &PropertyPath, value: &Value) -> String {
        if value.is_unknown() {
            return "an unknown value".to_owned();
        }
        if self.schema.is_none_or(|schema| is_secret(schema, at)) && !value.is_null() {
            return "a secret value".to_owned();
        }
        let text = value.to_json().to_string();
        let mut shown: String = text.chars().take(EXCERPT_CHARS).collect();
        if shown.len() < text.len() {
            shown.push('…');
        }
        shown
    }
}
