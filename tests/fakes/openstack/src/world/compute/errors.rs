//! Error responses in the format shared by Nova and Cinder.

use serde_json::{Value, json};

use crate::{api::ApiResponse, table::python_repr};

/// Builds an error response whose top-level key depends on the status, such as `itemNotFound` for
/// 404.
pub(crate) fn error_response(status: u16, message: impl Into<String>) -> Box<ApiResponse> {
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
    Box::new(ApiResponse::new(
        status,
        json!({ name: { "code": status, "message": message } }),
    ))
}

pub(crate) fn bad_request(message: impl Into<String>) -> Box<ApiResponse> {
    error_response(400, message)
}

/// Builds the 404 response for a path that matches no route.
pub(crate) fn no_route() -> Box<ApiResponse> {
    plain_not_found("The resource could not be found.")
}

/// Builds a 404 response in the format of the WSGI router, which differs from the service's own
/// error format.
pub(crate) fn plain_not_found(message: &str) -> Box<ApiResponse> {
    let message = format!("{message}<br /><br />\n\n\n");
    let body = json!({ "message": message, "code": "404 Not Found", "title": "Not Found" });
    Box::new(ApiResponse::new(404, body))
}

/// Returns the object at `body[key]`, after checking that all required fields are present and no
/// field is unknown.
pub(crate) fn validate_body<'a>(
    body: &'a Value,
    key: &str,
    needed: &[&str],
    known: &[&str],
) -> Result<&'a Value, Box<ApiResponse>> {
    let spec = &body[key];
    let Some(fields) = spec.as_object() else {
        return Err(bad_request(format!("'{key}' is a required property")));
    };
    let problem = needed.iter().find(|name| !fields.contains_key(**name));
    let problem = problem
        .map(|name| format!("'{name}' is a required property"))
        .or_else(|| {
            let unknown = fields.keys().find(|name| !known.contains(&name.as_str()))?;
            Some(format!(
                "Additional properties are not allowed ('{unknown}' was unexpected)"
            ))
        });
    match problem {
        None => Ok(spec),
        Some(problem) => Err(invalid_field(key, spec, &problem)),
    }
}

/// Builds the 400 response for a value that fails schema validation.
pub(crate) fn invalid_field(field: &str, value: &Value, problem: &str) -> Box<ApiResponse> {
    let value = match value {
        Value::String(text) => text.clone(),
        other => python_repr(other),
    };
    bad_request(format!(
        "Invalid input for field/attribute {field}. Value: {value}. {problem}"
    ))
}
