//! Decides whether Anneal may run a failed command again by itself.
//!
//! A script that fails may have done part of its work, such as half of a migration. A retry therefore
//! needs a fact, which is a `read` that shows the work undone, or the author's declaration.

use super::spec::CommandSpec;
use anneal_provider_core::failure::Failure;

const NOT_REPEATED: &str = "The command may have had an effect, so it runs again only at your next \
    request. If it is safe to repeat, set `idempotent: true`";

impl CommandSpec {
    /// Forbids the retry of a failed command whose effect is unknown, unless the commands are declared
    /// safe to repeat.
    pub(super) fn unless_idempotent(&self, failure: Failure) -> Failure {
        if self.idempotent {
            return failure;
        }
        failure.with_advice(NOT_REPEATED).without_retry()
    }
}
