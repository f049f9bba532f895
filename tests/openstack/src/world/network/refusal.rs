//! How Neutron refuses.

use serde_json::json;

use crate::call::Answer;

/// A refusal: its kind is the name of Neutron's exception.
pub(super) fn refused(status: u16, kind: &str, message: impl Into<String>) -> Box<Answer> {
    let message: String = message.into();
    let error = json!({ "type": kind, "message": message, "detail": "" });
    Box::new(Answer::new(status, json!({ "NeutronError": error })))
}

/// A request that says something wrong.
pub(super) fn bad(message: impl Into<String>) -> Box<Answer> {
    refused(400, "HTTPBadRequest", message)
}

/// A value that a field can't have.
pub(super) fn invalid(field: &str, reason: impl std::fmt::Display) -> Box<Answer> {
    bad(format!("Invalid input for {field}. Reason: {reason}."))
}
