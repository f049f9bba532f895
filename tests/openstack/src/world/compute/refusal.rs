//! How Nova and Cinder refuse.

use serde_json::{Value, json};

use crate::{call::Answer, table::python};

/// A refusal under the name that its status has.
pub(crate) fn refused(status: u16, message: impl Into<String>) -> Box<Answer> {
    let name = match status {
        400 => "badRequest",
        401 => "unauthorized",
        403 => "forbidden",
        404 => "itemNotFound",
        405 => "badMethod",
        409 => "conflictingRequest",
        413 | 429 => "overLimit",
        501 => "notImplemented",
        503 => "serviceUnavailable",
        _ => "computeFault",
    };
    let message: String = message.into();
    Box::new(Answer::new(
        status,
        json!({ name: { "code": status, "message": message } }),
    ))
}

pub(crate) fn bad(message: impl Into<String>) -> Box<Answer> {
    refused(400, message)
}

/// A path that leads nowhere: the answer of the router before the service.
pub(crate) fn nothing_there() -> Box<Answer> {
    gone("The resource could not be found.")
}

/// What a router says that answers by itself.
pub(crate) fn gone(message: &str) -> Box<Answer> {
    let message = format!("{message}<br /><br />\n\n\n");
    let body = json!({ "message": message, "code": "404 Not Found", "title": "Not Found" });
    Box::new(Answer::new(404, body))
}

/// The object under a body's `key`, if it has all that is needed and nothing that isn't known.
pub(crate) fn checked<'a>(
    body: &'a Value,
    key: &str,
    needed: &[&str],
    known: &[&str],
) -> Result<&'a Value, Box<Answer>> {
    let said = &body[key];
    let Some(fields) = said.as_object() else {
        return Err(bad(format!("'{key}' is a required property")));
    };
    let problem = needed.iter().find(|name| !fields.contains_key(**name));
    let problem = problem
        .map(|name| format!("'{name}' is a required property"))
        .or_else(|| {
            let odd = fields.keys().find(|name| !known.contains(&name.as_str()))?;
            Some(format!(
                "Additional properties are not allowed ('{odd}' was unexpected)"
            ))
        });
    match problem {
        None => Ok(said),
        Some(problem) => Err(invalid(key, said, &problem)),
    }
}

/// A value that doesn't fit.
pub(crate) fn invalid(field: &str, value: &Value, problem: &str) -> Box<Answer> {
    let value = match value {
        Value::String(text) => text.clone(),
        other => python(other),
    };
    bad(format!(
        "Invalid input for field/attribute {field}. Value: {value}. {problem}"
    ))
}
