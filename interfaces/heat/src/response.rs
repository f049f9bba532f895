//! Builds JSON responses, for successful calls and for failures.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;

/// An answer with JSON. Without its content type clients take it for empty.
pub(crate) fn answer(status: StatusCode, body: &Value) -> Response {
    let content = [(header::CONTENT_TYPE, "application/json")];
    (status, content, Body::from(body.to_string())).into_response()
}
