//! JSON output for machine-readable message codes and their arguments. The fields are omitted if
//! the member sent no codes.

use std::collections::BTreeMap;

use anneal_client::v1;
use serde::Serialize;

/// The machine-readable form of a message: a code that is stable across releases, and the named
/// values that the message refers to.
#[derive(Debug, Serialize)]
pub(super) struct Coded {
    code: String,
    arguments: BTreeMap<String, String>,
}

impl Coded {
    pub(super) fn new(code: String, arguments: BTreeMap<String, String>) -> Option<Self> {
        (!code.is_empty()).then_some(Self { code, arguments })
    }

    pub(super) fn list(messages: Vec<v1::CodedMessage>) -> Vec<Self> {
        let messages = messages.into_iter();
        messages
            .filter_map(|it| Self::new(it.code, it.arguments))
            .collect()
    }
}

/// A reason why a stack or resource is blocked.
#[derive(Debug, Serialize)]
pub(super) struct Reason {
    is_about_stack: bool,
    resource: Option<String>,
    replaced_instance: Option<u64>,
    messages: Vec<Coded>,
}

impl From<v1::Reason> for Reason {
    fn from(reason: v1::Reason) -> Self {
        Self {
            is_about_stack: reason.is_about_stack,
            resource: Some(reason.resource).filter(|name| !name.is_empty()),
            replaced_instance: Some(reason.replaced_instance).filter(|id| *id > 0),
            messages: Coded::list(reason.messages),
        }
    }
}
