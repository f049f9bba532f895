//! Access tokens. Tokens are generated on the client, so the cluster stores only a digest of the
//! secret.

use std::sync::{Arc, PoisonError, RwLock};

use rand::RngExt as _;
use sha2::{Digest as _, Sha256};
use tonic::metadata::{Ascii, MetadataValue};

const ID_LENGTH: usize = 8;
const ID_ALPHABET: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const SECRET_LENGTH: usize = 44;
const SECRET_ALPHABET: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// Minimum length, in bytes, of a bearer token that Anneal did not issue. The value is the length
/// of the shortest OpenStack Keystone token.
const MIN_KEYSTONE_TOKEN_BYTES: usize = 32;

/// The error returned for a malformed token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed token: expected the form anneal_ID_SECRET")]
pub struct TokenError;

/// A newly generated access token. The token is not valid until registered with
/// [`Client::create_token`](crate::Client::create_token).
#[derive(Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The public id, used to list and revoke the token.
    pub id: String,
    text: String,
}

impl NewToken {
    /// Generates a token with a random id and secret.
    pub fn generate() -> Self {
        let id = random_string(ID_ALPHABET, ID_LENGTH);
        let secret = random_string(SECRET_ALPHABET, SECRET_LENGTH);
        Self {
            text: format!("anneal_{id}_{secret}"),
            id,
        }
    }

    /// Returns the full bearer token. Keep this value secret: it grants all of the token's roles.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn digest(&self) -> Vec<u8> {
        Sha256::digest(&self.text).to_vec()
    }
}

impl std::fmt::Debug for NewToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NewToken({})", self.id)
    }
}

/// A bearer token that can be replaced while a client is in use, such as a short-lived OIDC token.
/// Clones share the value.
#[derive(Clone, Debug)]
pub struct SharedToken(Arc<RwLock<MetadataValue<Ascii>>>);

impl SharedToken {
    /// Wraps the initial token.
    ///
    /// # Errors
    ///
    /// Returns an error if `token` is malformed.
    pub fn new(token: &str) -> Result<Self, TokenError> {
        Ok(Self(Arc::new(RwLock::new(authorization_header(token)?))))
    }

    /// Uses `token` for later calls, including retries and resumed watches.
    ///
    /// # Errors
    ///
    /// Returns an error if `token` is malformed.
    pub fn replace(&self, token: &str) -> Result<(), TokenError> {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = authorization_header(token)?;
        Ok(())
    }

    pub(crate) fn header(&self) -> MetadataValue<Ascii> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

fn random_string(alphabet: &[u8], count: usize) -> String {
    let mut rng = rand::rng();
    let mut letter = || char::from(alphabet[rng.random_range(0..alphabet.len())]);
    (0..count).map(|_| letter()).collect()
}

/// Validates a token's format and returns the `authorization` header value.
fn authorization_header(token: &str) -> Result<MetadataValue<Ascii>, TokenError> {
    let token = token.trim();
    let is_token = if token.starts_with("anneal") {
        token.starts_with("anneal_") && token.split('_').count() == 3
    } else {
        // Anneal did not issue this token, but OpenStack Keystone or an OIDC provider may have. The
        // client cannot validate such a token, so check only the length and the character set.
        token.len() >= MIN_KEYSTONE_TOKEN_BYTES && token.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let header = format!("Bearer {token}").parse();
    let mut header: MetadataValue<Ascii> = header.ok().filter(|_| is_token).ok_or(TokenError)?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_unique_redacted_in_debug_and_validated() {
        let (one, other) = (NewToken::generate(), NewToken::generate());
        assert_ne!(one, other);
        assert!(!format!("{one:?}").contains(&one.text[16..]));
        assert!(authorization_header(one.text()).is_ok());
        for malformed in ["", "secret", "anneal_a", "anneal_a_b\nc"] {
            assert_eq!(
                authorization_header(malformed).err(),
                Some(TokenError),
                "{malformed}"
            );
        }
        assert!(authorization_header("95140ae9c3d948e2ab13cda782b60ae1").is_ok());
    }
}
