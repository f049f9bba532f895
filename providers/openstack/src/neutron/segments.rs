//! The `segments` attribute of a network.

use anneal_provider_core::Failure;
use serde_json::Value;

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::object::descriptor::id;
use crate::object::{Call, TYPE_DATA};

/// Returns whether the caller can list the segments of `object`. Neutron shows segments only to
/// callers who can also see a network's provider fields.
pub(super) fn are_visible(object: &Value) -> bool {
    object.get("provider:network_type").is_some() || object.get("segments").is_some()
}

/// Fetches the network's segments and stores them in `network[TYPE_DATA]`. That field is persisted,
/// so a refresh does not need an extra request for each network.
///
/// As in Heat, the unnamed segment that Neutron creates with the network comes first.
pub(super) async fn annotate(call: &Call<'_>, network: &mut Value) -> Result<(), Failure> {
    if !are_visible(network) {
        network[TYPE_DATA] = Value::Array(Vec::new());
        return Ok(());
    }
    let path = format!("segments?network_id={}", id(network)?);
    let request = ServiceRequest::get(Service::Network, path);
    let response = call.cloud.execute(call.ctx, request).await?;
    // Skip the segments if this cloud lacks the optional segments API (404), or if its policy
    // denies this user access (403).
    if matches!(response.status.as_u16(), 403 | 404) {
        return Ok(());
    }
    if let Value::Array(mut segments) = response.into_body()?["segments"].take() {
        segments.retain(|segment| segment["network_id"] == network["id"]);
        segments.sort_by_key(|segment| !segment["name"].is_null());
        network[TYPE_DATA] = segments.into();
    }
    Ok(())
}
