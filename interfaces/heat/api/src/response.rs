//! Builds JSON responses, for successful calls and for failures.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;

/// Builds a JSON response. Clients treat a response without the content type as empty.
pub(crate) fn json_response(status: StatusCode, body: &Value) -> Response {
    let content = [(header::CONTENT_TYPE, "application/json")];
    (status, content, Body::from(body.to_string())).into_response()
}
