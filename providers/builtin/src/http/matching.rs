//! Detects that a template was edited to match a change already made to the remote object. Such an
//! object needs no replacement, even if the resource has no `update` request.

use serde_json::Value;

use super::fields::has_changed_as_declared;
use super::spec::{HttpSpec, RequestSpec};
use super::{HttpProvider, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};

impl HttpSpec {
    /// Returns the old and new request bodies, from `previous` and `self`. The caller uses them to
    /// check whether the remote object is already up to date.
    ///
    /// Returns `None` if that check is impossible: the resource has no `read` request, or the URL
    /// or another part of the create request has changed too.
    fn body_change<'a>(&'a self, previous: &'a Self) -> Option<(&'a Value, &'a Value)> {
        let is_comparable = self.read.is_some()
            && self.url == previous.url
            && self.create_settings() == previous.create_settings();
        (previous.desired().zip(self.desired())).filter(|_| is_comparable)
    }

    /// Returns the create request, for comparing settings such as the method and path. A body that
    /// describes the desired state is left out, because the desired state is compared separately.
    fn create_settings(&self) -> Option<RequestSpec> {
        let mut create = self.create.clone()?;
        if matches!(self.desired_request(), Some(("create", _))) {
            create.body = None;
        }
        Some(create)
    }

    /// Returns whether the remote object (`found`) already reflects every change from `previous` to
    /// `self`.
    pub(super) fn is_change_present(&self, previous: &Self, found: &Value) -> bool {
        self.body_change(previous).is_some_and(|(before, after)| {
            has_changed_as_declared(before, after, found, &previous.seen_fields)
        })
    }
}

impl HttpProvider {
    /// Reads the remote object and returns whether it already reflects the change from `previous`
    /// to `spec`. For example, a user may have made the same change by hand.
    pub(super) async fn has_change(
        &self,
        ctx: &CallContext,
        (previous, spec): (&HttpSpec, &HttpSpec),
        id: &str,
    ) -> Result<bool, Failure> {
        let Some((read, _)) = spec.read.as_ref().zip(spec.body_change(previous)) else {
            return Ok(false);
        };
        let failure = match self.send(ctx, spec, read, Some(id)).await {
            Ok(response) if read.expects(response.status) => {
                return Ok(spec.is_change_present(previous, &response.json()));
            }
            Ok(response) => response.failure("read"),
            Err(failure) => failure,
        };
        // The read failed, and returning `false` would make the caller replace the object. That is
        // right after a permanent failure, such as a missing object. Propagate other failures, so
        // that a temporary outage does not cause a replacement.
        match failure.class {
            FailureClass::Permanent => Ok(false),
            _ => Err(without_effect(failure)),
        }
    }
}
