//! Maps OpenTofu's state encryption to the member's encryption at rest.

use anneal_tf_modules::Config;
use anneal_tf_syntax::Diagnostic;

use super::Run;
use crate::problems::{ENCRYPTION_ADVICE, missing_key};

impl Run<'_> {
    /// Returns a warning if the configuration asks for encryption, and the member has no key.
    ///
    /// # Errors
    ///
    /// Fails instead if the encryption is enforced.
    pub(super) fn check_encryption(
        &self,
        config: &Config,
    ) -> Result<Option<Diagnostic>, Diagnostic> {
        let root = &config.root().module;
        if self.is_display_only || self.request.seals.is_on() {
            return Ok(None);
        }
        if root.enforces_encryption || self.configuration.requires_encryption {
            return Err(root.encryption.iter().fold(missing_key(), Diagnostic::at));
        }
        let summary = "the state is not encrypted, despite the `encryption` block";
        let warning = Diagnostic::warning(summary).with_detail(ENCRYPTION_ADVICE);
        Ok(root.encryption.as_ref().map(|span| warning.at(span)))
    }
}
