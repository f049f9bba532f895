//! The errors of this crate. Messages never contain a token.

/// Maximum number of characters that an error message quotes from a token or a provider response.
const MAX_QUOTED_CHARACTERS: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The member or the identity provider rejected a credential. A retry cannot succeed.
    #[error("{0}")]
    Rejected(String),
    /// The identity provider is unreachable or returned an unusable response.
    #[error("{0}")]
    Unavailable(String),
    /// A setting is invalid, or a local file or port cannot be used.
    #[error("{0}")]
    Setup(String),
}

/// Truncates, escapes and quotes untrusted text.
pub(crate) fn quoted(text: &str) -> String {
    let text: String = text.chars().take(MAX_QUOTED_CHARACTERS).collect();
    format!("{text:?}")
}
