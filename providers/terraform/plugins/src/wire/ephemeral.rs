//! Messages that open, renew and close ephemeral resources.

use bytes::Bytes;
use prost::Message;

use super::{ClientCapabilities, Deferred, Diagnostic, DynamicValue};

/// A request to open an ephemeral resource.
#[derive(Clone, PartialEq, Message)]
pub struct OpenEphemeralResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub config: Option<DynamicValue>,
    #[prost(message, optional, tag = "3")]
    pub client_capabilities: Option<ClientCapabilities>,
}

/// The response to an [`OpenEphemeralResourceRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct OpenEphemeralResourceResponse {
    #[prost(message, repeated, tag = "1")]
    pub diagnostics: Vec<Diagnostic>,
    #[prost(message, optional, tag = "2")]
    pub renew_at: Option<RenewalTime>,
    #[prost(message, optional, tag = "3")]
    pub result: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "4")]
    pub private: Bytes,
    #[prost(message, optional, tag = "5")]
    pub deferred: Option<Deferred>,
}

/// The time at which an ephemeral resource must be renewed.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RenewalTime {
    /// Seconds since the Unix epoch.
    #[prost(int64, tag = "1")]
    pub seconds: i64,
}

/// A request to extend the lifetime of an ephemeral resource, without changing its value.
#[derive(Clone, PartialEq, Message)]
pub struct RenewEphemeralResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub private: Bytes,
}

/// The response to a [`RenewEphemeralResourceRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct RenewEphemeralResourceResponse {
    #[prost(message, repeated, tag = "1")]
    pub diagnostics: Vec<Diagnostic>,
    #[prost(message, optional, tag = "2")]
    pub renew_at: Option<RenewalTime>,
    #[prost(bytes = "bytes", tag = "3")]
    pub private: Bytes,
}

/// A request to close an ephemeral resource, with the private data from its opening or its last
/// renewal.
#[derive(Clone, PartialEq, Message)]
pub struct CloseEphemeralResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub private: Bytes,
}
