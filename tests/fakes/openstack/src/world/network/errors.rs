//! Error responses in Neutron's format.

use serde_json::json;

use crate::api::ApiResponse;

/// Builds an error response. `kind` is the name of the Neutron exception.
pub(super) fn error_response(
    status: u16,
    kind: &str,
    message: impl Into<String>,
) -> Box<ApiResponse> {
    let message: String = message.into();
    let error = json!({ "type": kind, "message": message, "detail": "" });
    Box::new(ApiResponse::new(status, json!({ "NeutronError": error })))
}

/// Builds a generic 400 response.
pub(super) fn bad_request(message: impl Into<String>) -> Box<ApiResponse> {
    error_response(400, "HTTPBadRequest", message)
}

/// Builds the 400 response for an invalid field value.
pub(super) fn invalid_field(field: &str, reason: impl std::fmt::Display) -> Box<ApiResponse> {
    bad_request(format!("Invalid input for {field}. Reason: {reason}."))
}
