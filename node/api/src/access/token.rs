//! The text format of access tokens: `anneal_ID_SECRET`.
//!
//! Clients generate tokens, and the cluster stores only their digests. The fixed prefix lets secret
//! scanners recognize leaked tokens.

use anneal_mask::MASK;
use anneal_statemachine::digest::Digest;
use sha2::{Digest as _, Sha256};

const TOKEN_PREFIX: &str = "anneal";
const ID_CHARACTERS: usize = 8;
/// Length of the secret. With 62 possible characters, this gives more than 256 bits of entropy.
const SECRET_CHARACTERS: usize = 44;

/// A well-formed access token that a client presented.
pub(crate) struct PresentedToken {
    pub(crate) id: String,
    /// SHA-256 of the whole token, for comparison with the stored digest.
    pub(crate) digest: Digest,
}

impl PresentedToken {
    /// Parses a token, or returns `None` if `text` is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (prefix, rest) = text.split_once('_')?;
        let (id, secret) = rest.split_once('_')?;
        let is_secret = secret.len() == SECRET_CHARACTERS
            && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if prefix != TOKEN_PREFIX || check_id(id).is_err() || !is_secret {
            return None;
        }
        Some(Self {
            id: id.to_owned(),
            digest: Digest(Sha256::digest(text).into()),
        })
    }
}

/// Header in which Heat clients send their token.
pub const HEAT_HEADER: &str = "x-auth-token";

/// Whether `text` is a resource's signal token, which is sent in a URL or in [`HEAT_HEADER`].
pub fn is_signal_token(text: &str) -> bool {
    text.starts_with("signal_")
}

/// Whether `text` has the prefix of an Anneal access token. The token may still be invalid.
pub fn is_access_token(text: &str) -> bool {
    text.strip_prefix(TOKEN_PREFIX)
        .is_some_and(|rest| rest.starts_with('_'))
}

/// Validates a token id.
///
/// # Errors
///
/// Returns a message that describes the expected format.
pub(crate) fn check_id(id: &str) -> Result<(), String> {
    let is_id_byte = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
    if id.len() == ID_CHARACTERS && id.bytes().all(is_id_byte) {
        Ok(())
    } else {
        Err(format!(
            "a token id must consist of {ID_CHARACTERS} digits or lower-case letters"
        ))
    }
}

/// Redacts the secret token in the path of a signal URL.
pub fn redact_tokens(path: &str) -> String {
    let parts = path
        .split('/')
        .map(|part| if is_signal_token(part) { MASK } else { part });
    parts.collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_tokens_are_parsed() {
        let secret = "Ab1".repeat(15);
        let text = format!("anneal_a1b2c3d4_{}", &secret[..SECRET_CHARACTERS]);
        assert_eq!(
            PresentedToken::parse(&text).expect("well-formed token").id,
            "a1b2c3d4"
        );
        let truncated = &text[..text.len() - 1];
        for malformed in [
            "",
            "anneal__",
            truncated,
            &text.replace('_', "-"),
            &text.to_uppercase(),
        ] {
            assert!(PresentedToken::parse(malformed).is_none(), "{malformed}");
        }
    }

    #[test]
    fn signal_token_is_redacted_from_path() {
        let path = "/v1/default/stacks/shop/1/resources/web/signal/signal_abc";
        let redacted = "/v1/default/stacks/shop/1/resources/web/signal/******";
        assert_eq!(redact_tokens(path), redacted);
    }
}
