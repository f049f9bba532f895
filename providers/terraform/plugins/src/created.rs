//! Reads the result of a create that finished after its engine had stopped. The plugin's supervisor
//! keeps the response on the host until a probe has stored the result.

use std::path::Path;

use anneal_provider_core::Seals;
use bytes::Bytes;
use prost::Message as _;

use crate::diagnostics::error_summary;
use crate::supervisor::read_record;
use crate::value::{Type, Value, ValueExt as _};
use crate::wire::ApplyResourceChangeResponse;

/// The object that a successful create returned.
#[derive(Clone, Debug)]
pub struct CreatedObject {
    pub state: Value,
    /// The provider's opaque data.
    pub private: Bytes,
}

impl CreatedObject {
    /// Reads the response to the create with the idempotency key `key`. `of` is the type of the
    /// object's state. Returns `None` unless the call has succeeded on this host.
    pub fn read(host_dir: &Path, seals: &Seals, key: &str, of: &Type) -> Option<Self> {
        let response = read_record(host_dir, seals, key)?.response?;
        let response = ApplyResourceChangeResponse::decode(response).ok()?;
        let state = Value::from_wire(response.new_state.as_ref(), of).ok()?;
        let has_failed = error_summary(&response.diagnostics).is_some();
        (!has_failed && !state.is_null() && state.is_wholly_known()).then_some(Self {
            state,
            private: response.private,
        })
    }
}
