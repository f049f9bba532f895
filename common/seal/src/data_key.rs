//! Data keys and the ciphertext format.
//!
//! A sealed value consists of a zero byte, the data key's id (4 bytes), the nonce (12 bytes), the
//! AES-GCM ciphertext and its tag (16 bytes). A protobuf message never starts with a zero byte, so
//! plaintext written before encryption was enabled can be recognized.

use std::sync::{Mutex, PoisonError};

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand::{SecureRandom as _, SystemRandom},
};

use crate::KeyError;

const SEALED_MARKER: u8 = 0;
const ID_BYTES: usize = 4;
pub(crate) const HEADER_BYTES: usize = 1 + ID_BYTES + NONCE_LEN;
pub(crate) const KEY_BYTES: usize = 32;
/// Length of the random prefix of a nonce. The rest of the nonce is a 32-bit counter, so a new
/// prefix is generated every 2^32 messages. Reusing a prefix would break confidentiality, but the
/// chance of a collision among a million prefixes is only 1 in 3 * 10^7.
const NONCE_PREFIX_BYTES: usize = NONCE_LEN - 4;

/// Returns whether `stored` is encrypted, as opposed to a plaintext protobuf message.
pub fn is_sealed(stored: &[u8]) -> bool {
    stored.first() == Some(&SEALED_MARKER)
}

/// Returns the id of the data key that encrypted `sealed`.
pub(crate) fn key_id(sealed: &[u8]) -> Result<u32, KeyError> {
    let id = sealed.get(1..=ID_BYTES);
    let id = id.ok_or(KeyError::Unreadable("the ciphertext is truncated"))?;
    Ok(u32::from_le_bytes(
        id.try_into().expect("the slice has four bytes"),
    ))
}

pub(crate) struct DataKey {
    pub(crate) id: u32,
    pub(crate) bytes: [u8; KEY_BYTES],
    pub(crate) key: LessSafeKey,
    nonces: Mutex<NonceSequence>,
}

/// Generator of unique nonces.
struct NonceSequence {
    prefix: [u8; NONCE_PREFIX_BYTES],
    count: u32,
}

impl DataKey {
    pub(crate) fn new(id: u32, bytes: [u8; KEY_BYTES]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, &bytes)
            .expect("the key has the length that AES-256 requires");
        Self {
            id,
            bytes,
            key: LessSafeKey::new(key),
            nonces: Mutex::new(NonceSequence {
                prefix: random(),
                count: 0,
            }),
        }
    }

    /// Generates a random data key whose id is nonzero and not in `used_ids`.
    pub(crate) fn generate(used_ids: &[u32]) -> Self {
        loop {
            let id = u32::from_le_bytes(random());
            if id != 0 && !used_ids.contains(&id) {
                return Self::new(id, random());
            }
        }
    }

    pub(crate) fn seal_onto(&self, context: &[u8], plaintext: &[u8], sealed: &mut Vec<u8>) {
        let nonces = self.nonces.lock();
        let nonce = nonces.unwrap_or_else(PoisonError::into_inner).next();
        sealed.reserve(HEADER_BYTES + plaintext.len() + AES_256_GCM.tag_len());
        sealed.push(SEALED_MARKER);
        sealed.extend_from_slice(&self.id.to_le_bytes());
        sealed.extend_from_slice(&nonce);
        let start = sealed.len();
        sealed.extend_from_slice(plaintext);
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag =
            self.key
                .seal_in_place_separate_tag(unique, Aad::from(context), &mut sealed[start..]);
        sealed.extend_from_slice(
            tag.expect("the plaintext is below the AES-GCM limit of 64 GiB")
                .as_ref(),
        );
    }

    /// Decrypts `stored` in place, moving the plaintext to the start of the buffer. Returns the
    /// length of the plaintext.
    pub(crate) fn unseal(&self, context: &[u8], stored: &mut [u8]) -> Result<usize, KeyError> {
        let nonce = stored.get(1 + ID_BYTES..HEADER_BYTES);
        let nonce = nonce.ok_or(KeyError::Unreadable("the ciphertext is truncated"))?;
        let nonce =
            Nonce::try_assume_unique_for_key(nonce).expect("the slice has the length of a nonce");
        let opened = self
            .key
            .open_within(nonce, Aad::from(context), stored, HEADER_BYTES..);
        let auth_failed = |_| {
            KeyError::Unreadable(
                "integrity check failed: the encrypted data is corrupt or was copied from another \
                 record or file",
            )
        };
        opened.map(|plaintext| plaintext.len()).map_err(auth_failed)
    }
}

impl NonceSequence {
    fn next(&mut self) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        nonce[..NONCE_PREFIX_BYTES].copy_from_slice(&self.prefix);
        nonce[NONCE_PREFIX_BYTES..].copy_from_slice(&self.count.to_le_bytes());
        match self.count.checked_add(1) {
            Some(count) => self.count = count,
            None => {
                self.prefix = random();
                self.count = 0;
            }
        }
        nonce
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the system's random number generator is available");
    bytes
}
