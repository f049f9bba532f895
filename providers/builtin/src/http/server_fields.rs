//! Reads an object back after a write, to learn which fields the service has removed.
//!
//! The attribute `body` keeps the fields that a response omits, because some are returned only
//! once, such as a generated key. Only `read` can tell the two kinds apart.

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

/// Only a warning, because the old value may be the service's default. Names no field, because an
/// old key may be a secret that the engine no longer masks.
const KEPT_FIELD: &str = "warning: the service still returns the old value of a field that this \
    update removed; if that lasts, declare the field with its new value, or set \
    `clear_removed_fields: true` to send null in a PATCH";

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

/// Returns whether `found` has the old value of a field that `before` has and `after` lacks.
fn keeps_removed_field(before: &Value, after: &Value, found: &Value) -> bool {
    let (Value::Object(before), Value::Object(after)) = (before, after) else {
        return false;
    };
    before.iter().any(|(name, old)| match after.get(name) {
        Some(new) => keeps_removed_field(old, new, &found[name]),
        None => !old.is_null() && found[name] == *old,
    })
}

impl HttpProvider {
    /// Reads a written `object` if its `body` has fields that the service added, or if a field of
    /// `previous` was removed. The write has succeeded, so a failed read is only a warning.
    pub(super) async fn sync_server_fields(
        &self,
        ctx: &CallContext,
        object: &mut ObjectState,
        previous: Option<&HttpSpec>,
    ) {
        let Some(spec) = from_private::<HttpSpec>(&object.private) else {
            return;
        };
        let bodies = spec.previous_body(previous).zip(spec.desired());
        let has_removal = bodies.is_some_and(|(old, new)| keeps_removed_field(old, new, old));
        let body = object.attributes.get("body").unwrap_or(&Value::Null);
        let is_needed = has_removal || !spec.undeclared_fields(body).is_empty();
        let Some(read) = spec.read.as_ref().filter(|_| is_needed) else {
            return;
        };
        let request = self.send(ctx, &spec, read, Some(&object.physical_id));
        let reason = match tokio::time::timeout(READ_TIMEOUT, request).await {
            Ok(Ok(found)) if read.expects(found.status) && !found.is_not_found() => {
                let found = found.json();
                if bodies.is_some_and(|(old, new)| keeps_removed_field(old, new, &found)) {
                    ctx.remark(KEPT_FIELD);
                }
                return spec.apply_read(object, &found);
            }
            Ok(Ok(found)) => format!("status {}", found.status),
            Ok(Err(failure)) => failure.message,
            Err(_) => format!("no response within {READ_TIMEOUT:?}"),
        };
        // After a create, `body` holds only the latest response.
        if previous.is_some() {
            ctx.remark(&format!(
                "warning: cannot read the object back ({reason}), so `body` may be outdated"
            ));
        }
    }
}
