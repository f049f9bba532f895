//! Stops automatic retries from replacing an object.
//!
//! The engine retries a failed resource indefinitely. Without a guard, a provider that always returns
//! an inconsistent result would have its object deleted and recreated at every retry, and a failed
//! update that left a wrong value in the state would become a replacement that no preview has shown.

use anneal_provider::Failure;

use super::{ExistingObject, Resource};
use crate::digest::digest;
use crate::stored::ReplaceGuard;
use crate::value::Value;

/// The cause of a guard that follows a failed or inconsistent update.
pub(super) const UPDATE_FAILED: &str =
    "an in-place update failed, and the provider now plans a replacement";

impl Resource<'_> {
    /// Creates a guard that holds until `config` or the provider's version changes.
    pub(super) fn replace_guard(&self, config: &Value, cause: &str) -> ReplaceGuard {
        ReplaceGuard {
            request: self.request_digest(config),
            cause: cause.to_owned(),
        }
    }

    /// Fails if replacing the object would only be a retry of the request that failed.
    pub(crate) fn check_replaceable(
        &self,
        object: &ExistingObject,
        config: &Value,
    ) -> Result<(), Failure> {
        let is_comparable = !self.is_moved && config.is_wholly_known();
        match object.guard.as_ref().filter(|_| is_comparable) {
            Some(guard) if guard.request == self.request_digest(config) => {
                Err(self.refused(&format!(
                    "{}. The object is kept. To replace it, run `anneal resource mark STACK \
                     RESOURCE` and then `anneal resource retry STACK RESOURCE`",
                    guard.cause
                )))
            }
            _ => Ok(()),
        }
    }

    fn request_digest(&self, config: &Value) -> String {
        let program = &self.session.program.executable.digest;
        digest([program.as_bytes(), config.to_json().to_string().as_bytes()])
    }
}
