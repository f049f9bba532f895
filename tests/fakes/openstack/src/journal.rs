//! Journal of all requests and their response statuses.

use std::time::SystemTime;

use serde_json::{Value, json};

/// A recorded request.
#[derive(Clone, Debug)]
pub struct JournalEntry {
    /// Service name: `identity`, `compute`, `network`, `volume`, `image` or `load-balancer`.
    pub service: String,
    /// HTTP method.
    pub method: String,
    /// Path relative to the service root, without the query string, such as `/v2.1/servers`.
    pub path: String,
    /// Raw query string.
    pub query: String,
    /// JSON request body, or null if the request had none.
    pub body: Value,
    /// Response status, or 0 if the connection was closed without a response.
    pub status: u16,
    /// Time at which the request arrived.
    pub time: SystemTime,
}

impl JournalEntry {
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "service": self.service,
            "method": self.method,
            "path": self.path,
            "query": self.query,
            "body": self.body,
            "status": self.status,
            "time": humantime::format_rfc3339_micros(self.time).to_string(),
        })
    }
}
