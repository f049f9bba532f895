//! Stops automatic retries from replacing an object.
//!
//! The engine retries a failed resource indefinitely, which would cause two problems without a
//! guard. If a provider always returns an inconsistent result, every retry would delete and
//! recreate the object. If a failed update leaves a wrong value in the state, the retry could
//! become a replacement that the user never previewed.

use anneal_provider_core::Failure;

use super::{ExistingObject, Resource};
use crate::digest::digest;
use crate::plan::storable;
use crate::stored::ReplaceGuard;
use crate::value::{Value, ValueExt as _};

/// The reason shown to the operator when a replacement is blocked after a failed or inconsistent
/// update.
pub(super) const UPDATE_FAILED: &str =
    "an in-place update failed, and the provider now plans a replacement";

impl Resource<'_> {
    /// Creates the marker that keeps automatic retries from replacing an object after a failure.
    /// The marker applies until `config` or the provider's version changes.
    pub(super) fn replace_guard(&self, config: &Value, cause: &str) -> ReplaceGuard {
        ReplaceGuard {
            request: self.request_digest(config),
            cause: cause.to_owned(),
        }
    }

    /// Returns an error if the object must not be replaced automatically.
    ///
    /// An earlier failure may have stored a `ReplaceGuard` with the object, to keep retries from
    /// deleting and recreating it. The guard applies until the configuration or the provider
    /// changes.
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
        // For a resource declared in HCL, exclude write-only values, such as passwords, from the
        // digest. Those values may differ on every attempt, and must not be stored even as a hash.
        let config = if self.is_hcl {
            &storable(&self.schema.block, config)
        } else {
            config
        };
        digest([program.as_bytes(), config.to_json().to_string().as_bytes()])
    }
}
