//! Maps OpenTofu's state encryption to the member's encryption at rest.

use anneal_tf_modules::Config;
use anneal_tf_syntax::Diagnostic;

use super::Run;
use crate::problems::missing_key;

impl Run<'_> {
    /// Returns whether the `encryption` block or the client asks for an encrypted state.
    pub(super) fn encrypts_state(&self, config: &Config) -> bool {
        config.root().module.encrypts_state || self.configuration.requires_encryption
    }

    /// Fails if the state must be encrypted, and the member has no key.
    pub(super) fn check_encryption(&self, config: &Config) -> Result<(), Diagnostic> {
        if !self.encrypts_state(config) || self.is_display_only || self.request.seals.is_on() {
            return Ok(());
        }
        let block = config.root().module.encryption.iter();
        Err(block.fold(missing_key(), Diagnostic::at))
    }
}
