//! Messages that open and close ephemeral resources.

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
    #[prost(message, optional, tag = "3")]
    pub result: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "4")]
    pub private: Bytes,
    #[prost(message, optional, tag = "5")]
    pub deferred: Option<Deferred>,
}

/// A request to close an ephemeral resource, with the private data from its opening.
#[derive(Clone, PartialEq, Message)]
pub struct CloseEphemeralResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub private: Bytes,
}
