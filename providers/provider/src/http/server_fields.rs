//! Removes the fields that the service has removed from the attribute `body`.
//!
//! `body` keeps the fields that a response omits, because some are returned only once, such as a
//! generated key. Only `read` can tell the two kinds apart.

use std::time::Duration;

use serde_json::Value;

use super::HttpProvider;
use super::exchange::ApiResponse;
use super::spec::HttpSpec;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::read_values::{from_private, to_private};
use anneal_provider_core::request::{ObjectState, Values};

/// Limits the read that follows a write, because the result of the write is not stored yet.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

impl HttpSpec {
    fn undeclared_fields(&self, body: &Value) -> Vec<String> {
        let names = body.as_object().into_iter().flat_map(Values::keys);
        let is_undeclared = |name: &&String| {
            self.id.strip_prefix('/') != Some(name.as_str())
                && self
                    .desired()
                    .is_none_or(|desired| desired.get(name.as_str()).is_none())
        };
        names.filter(is_undeclared).cloned().collect()
    }

    /// Like `to_object`, for a response to `read`.
    pub(super) fn into_read_object(
        self,
        id: String,
        response: &ApiResponse,
        before: Option<&Values>,
    ) -> ObjectState {
        let mut object = self.to_object(id, Some(response), before);
        self.apply_read(&mut object, &response.json());
        object
    }

    fn apply_read(mut self, object: &mut ObjectState, found: &Value) {
        if self.create.is_some()
            && found.is_object()
            && let Some(Value::Object(body)) = object.attributes.get_mut("body")
        {
            body.retain(|name, _| {
                found.get(name).is_some() || !self.readable_fields.contains(name)
            });
            self.readable_fields = self.undeclared_fields(found).into_iter().collect();
            object.private = to_private(&self);
        }
    }
}

impl HttpProvider {
    /// Reads a written `object` if its `body` has fields that the service added. A failed read keeps
    /// every field.
    pub(super) async fn sync_server_fields(&self, ctx: &CallContext, object: &mut ObjectState) {
        if let Some(spec) = from_private::<HttpSpec>(&object.private)
            && let Some(read) = &spec.read
            && let Some(body) = object.attributes.get("body")
            && !spec.undeclared_fields(body).is_empty()
        {
            let request = self.send(ctx, &spec, read, Some(&object.physical_id));
            let response = tokio::time::timeout(READ_TIMEOUT, request).await;
            if let Ok(Ok(found)) = response
                && read.expects(found.status)
                && !found.is_not_found()
            {
                spec.apply_read(object, &found.json());
            }
        }
    }
}
