//! Request and response types shared by all fake services.

use axum::http::HeaderMap;
use serde_json::{Value, json};

/// The caller's identity, resolved from the request's token.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    pub(crate) user: String,
    pub(crate) project: String,
    pub(crate) admin: bool,
}

impl Caller {
    /// Returns whether the caller is an administrator or belongs to the project that owns `object`.
    pub(crate) fn owns(&self, object: &Value) -> bool {
        self.admin || object["project_id"] == self.project.as_str()
    }
}

/// A parsed request to a service.
#[derive(Debug, Default)]
pub(crate) struct ApiRequest {
    pub(crate) method: String,
    /// Path segments, without the service prefix.
    pub(crate) path: Vec<String>,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
    /// The body as it was sent, for services that accept other content than JSON.
    pub(crate) text: String,
    pub(crate) caller: Caller,
    /// Minor part of the requested microversion.
    pub(crate) version: u32,
}

impl ApiRequest {
    /// Returns the first value of the query parameter `key`.
    pub(crate) fn query_param(&self, key: &str) -> Option<&str> {
        let found = self.query.iter().find(|(name, _)| name == key)?;
        Some(&found.1)
    }

    /// Returns the method and path segments in a form suitable for pattern matching.
    pub(crate) fn route(&self) -> (&str, Vec<&str>) {
        let path = self.path.iter().map(String::as_str).collect();
        (&self.method, path)
    }

    /// Returns the query string with `marker` replaced, for pagination links. An empty `marker`
    /// removes the parameter.
    pub(crate) fn query_with_marker(&self, marker: &str) -> String {
        let mut pairs: Vec<String> = self
            .query
            .iter()
            .filter(|(name, _)| name != "marker")
            .map(|(name, value)| format!("{}={}", percent_encode(name), percent_encode(value)))
            .collect();
        if !marker.is_empty() {
            pairs.push(format!("marker={}", percent_encode(marker)));
        }
        pairs.join("&")
    }
}

fn percent_encode(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

/// Parses a query string into decoded name-value pairs.
pub(crate) fn parse_query(query: &str) -> Vec<(String, String)> {
    query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (percent_decode(name), percent_decode(value))
        })
        .collect()
}

/// Decodes percent escapes and replaces `+` with a space.
pub(crate) fn percent_decode(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        let escape = text
            .get(at + 1..at + 3)
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        match (byte, escape) {
            (b'%', Some(value)) => {
                out.push(value);
                at += 2;
            }
            (b'+', _) => out.push(b' '),
            _ => out.push(*byte),
        }
        at += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// A response from a service.
#[derive(Clone, Debug)]
pub(crate) struct ApiResponse {
    pub(crate) status: u16,
    pub(crate) body: Value,
    pub(crate) headers: Vec<(String, String)>,
}

/// The result of a request handler. The error is also a response, so that handlers can return early
/// with `?`.
pub(crate) type ApiResult = Result<ApiResponse, Box<ApiResponse>>;

impl ApiResponse {
    pub(crate) fn new(status: u16, body: Value) -> Self {
        Self {
            status,
            body,
            headers: Vec::new(),
        }
    }

    /// Creates a response without a body.
    pub(crate) fn empty(status: u16) -> Self {
        Self::new(status, Value::Null)
    }

    pub(crate) fn with_header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }
}

/// Returns a 200 response with the body `{key: value}`.
pub(crate) fn ok_response(key: &str, value: impl Into<Value>) -> ApiResult {
    json_response(200, key, value)
}

/// Returns a response with the given status and the body `{key: value}`.
pub(crate) fn json_response(status: u16, key: &str, value: impl Into<Value>) -> ApiResult {
    let value: Value = value.into();
    Ok(ApiResponse::new(status, json!({ key: value })))
}
