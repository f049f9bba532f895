//! Encrypts the Keystone tokens that a stack must store, so that the Raft log and backups hold no
//! usable token. Encryption at rest is not enough, because it is optional.
//!
//! The key is derived from the password of the `--keystone` user. Every member has that password,
//! and the cluster never stores it.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hmac, pbkdf2};

/// Salt of the key derivation. Stored tokens depend on this string, so it must never change.
const SALT: &[u8] = b"anneal 2026-12 stored Keystone token";
/// Number of PBKDF2 iterations, which slow down guessing the password from a stored token.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).expect("the number is not zero");

/// The keys that protect stored tokens.
#[derive(Clone)]
pub(crate) struct TokenCipher {
    key: LessSafeKey,
    nonce_key: hmac::Key,
}

impl TokenCipher {
    pub(crate) fn new(password: &str) -> Self {
        let (mut secret, algorithm) = ([0; 32], pbkdf2::PBKDF2_HMAC_SHA256);
        pbkdf2::derive(
            algorithm,
            ITERATIONS,
            SALT,
            password.as_bytes(),
            &mut secret,
        );
        let root = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        let key = UnboundKey::new(&CHACHA20_POLY1305, hmac::sign(&root, b"key").as_ref());
        Self {
            key: LessSafeKey::new(key.expect("a SHA-256 tag is as long as the key")),
            nonce_key: hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&root, b"nonce").as_ref()),
        }
    }

    /// Encrypts `token`. The nonce is derived from the token, so that a repeated request yields the
    /// same provider configuration and reuses the session.
    pub(crate) fn encrypt(&self, token: &str) -> String {
        let tag = hmac::sign(&self.nonce_key, token.as_bytes());
        let nonce: [u8; NONCE_LEN] = std::array::from_fn(|index| tag.as_ref()[index]);
        let mut data = token.as_bytes().to_vec();
        self.key
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut data)
            .expect("a token is shorter than the cipher's limit");
        STANDARD.encode([&nonce[..], &data].concat())
    }

    /// Returns the token in `stored`, or `None` if the password has changed since its encryption.
    pub(crate) fn decrypt(&self, stored: &str) -> Option<String> {
        let mut stored = STANDARD.decode(stored).ok()?;
        let (nonce, data) = stored.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let token = self.key.open_in_place(nonce, Aad::empty(), data).ok()?;
        String::from_utf8(token.to_vec()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_password_decrypts_a_token() {
        let cipher = TokenCipher::new("first");
        let stored = cipher.encrypt("a-token");
        assert_eq!(stored, cipher.encrypt("a-token"));
        assert_eq!(cipher.decrypt(&stored).as_deref(), Some("a-token"));
        assert_eq!(cipher.decrypt("a-token"), None);
        assert_eq!(TokenCipher::new("second").decrypt(&stored), None);
    }
}
