//! Decides whether Anneal may send a failed `update` or `delete` request again by itself.
//!
//! After a timeout or a server error, the service may have executed the request. A retry therefore
//! needs an idempotent method, or a `read` that shows the work undone. An `idempotency_header` is not
//! enough: a probe precedes the retry, and an update or a delete gets a new key after a probe.

use super::spec::{HttpSpec, RequestSpec};
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};

const NOT_REPEATED: &str = "The request may have had an effect, so it is sent again only at your \
    next request. To have it retried, declare `read`";

impl HttpSpec {
    /// Forbids the retry of `action` if its `failure` has an unknown outcome, and nothing makes a
    /// repetition safe. An interrupted call is not affected, so work resumes after a member is lost.
    pub(super) fn unless_repeatable(&self, action: &RequestSpec, failure: Failure) -> Failure {
        let is_safe = failure.verdict != FailureEffect::Unknown
            || failure.class == FailureClass::Aborted
            || !matches!(action.method.as_str(), "POST" | "PATCH")
            || self.read.is_some();
        if is_safe {
            return failure;
        }
        failure.with_advice(NOT_REPEATED).without_retry()
    }
}
