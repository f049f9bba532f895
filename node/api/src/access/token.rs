//! Access tokens, as text: `anneal_ID_SECRET`. Clients draw them; the cluster knows their digests. The first word is for those who
//! look for secrets where none should be.

use anneal_statemachine::digest::Digest;
use sha2::{Digest as _, Sha256};

const WORD: &str = "anneal";
const ID_CHARACTERS: usize = 8;
/// Of 62 letters each: more than 256 bits.
const SECRET_CHARACTERS: usize = 44;

/// A token that somebody has shown.
pub(crate) struct Shown {
    pub(crate) id: String,
    /// What the cluster keeps of it.
    pub(crate) digest: Digest,
}

impl Shown {
    /// `None`: that is no token.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let (word, rest) = text.split_once('_')?;
        let (id, secret) = rest.split_once('_')?;
        let is_secret = secret.len() == SECRET_CHARACTERS
            && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if word != WORD || check_id(id).is_err() || !is_secret {
            return None;
        }
        Some(Self {
            id: id.to_owned(),
            digest: Digest(Sha256::digest(text).into()),
        })
    }
}

/// How Heat's clients show a token.
pub const HEAT_HEADER: &str = "x-auth-token";

/// Whether this is the token of a single resource, which stands in a URL or in that header.
pub fn is_of_resource(text: &str) -> bool {
    text.starts_with("signal_")
}

/// Whether this is meant to be a token of ours, good or not.
pub fn is_ours(text: &str) -> bool {
    text.strip_prefix(WORD)
        .is_some_and(|rest| rest.starts_with('_'))
}

/// Checks the id of a token.
///
/// # Errors
/// What is wrong.
pub(crate) fn check_id(id: &str) -> Result<(), String> {
    let may_be_in_it = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
    match id.len() == ID_CHARACTERS && id.bytes().all(may_be_in_it) {
        true => Ok(()),
        false => Err(format!(
            "the id of a token has {ID_CHARACTERS} digits and lower-case letters"
        )),
    }
}

/// The path of a URL by which a resource is signalled has a token in it.
pub fn without_tokens(path: &str) -> String {
    let parts = path.split('/').map(|part| match is_of_resource(part) {
        true => "*",
        false => part,
    });
    parts.collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_told_from_everything_else() {
        let secret = "Ab1".repeat(15);
        let text = format!("anneal_a1b2c3d4_{}", &secret[..SECRET_CHARACTERS]);
        assert_eq!(Shown::read(&text).expect("a token").id, "a1b2c3d4");
        let cut = &text[..text.len() - 1];
        for none in [
            "",
            "anneal__",
            cut,
            &text.replace('_', "-"),
            &text.to_uppercase(),
        ] {
            assert!(Shown::read(none).is_none(), "{none}");
        }
    }

    #[test]
    fn a_path_is_told_without_the_token_in_it() {
        let path = "/v1/default/stacks/shop/1/resources/web/signal/signal_abc";
        let told = "/v1/default/stacks/shop/1/resources/web/signal/*";
        assert_eq!(without_tokens(path), told);
    }
}
