//! A data key, and the form of what it seals.
//!
//! Sealed bytes are: a zero, the data key's id (4 bytes), the nonce (12), and what AES-GCM makes of the plain ones (16 more). No
//! protobuf message begins with a zero, so that messages written before there was a key are told apart.

use std::sync::{Mutex, PoisonError};

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand::{SecureRandom as _, SystemRandom},
};

use crate::KeyError;

const MARK: u8 = 0;
const ID_BYTES: usize = 4;
pub(crate) const HEAD_BYTES: usize = 1 + ID_BYTES + NONCE_LEN;
pub(crate) const KEY_BYTES: usize = 32;
/// A nonce is this many random bytes, drawn anew after 2^32 messages, and a count. Two draws that are the same would give secrets
/// away: among a million of them that has a chance of one in 3 * 10^7.
const DRAWN_BYTES: usize = NONCE_LEN - 4;

/// Whether bytes were sealed, and not plain ones that a message begins with.
pub fn is_sealed(stored: &[u8]) -> bool {
    stored.first() == Some(&MARK)
}

/// The id of the data key that has sealed bytes.
pub(crate) fn key_of(sealed: &[u8]) -> Result<u32, KeyError> {
    let id = sealed.get(1..=ID_BYTES);
    let id = id.ok_or(KeyError::Unreadable("it is cut short"))?;
    Ok(u32::from_le_bytes(id.try_into().expect("four bytes")))
}

pub(crate) struct DataKey {
    pub(crate) id: u32,
    pub(crate) bytes: [u8; KEY_BYTES],
    pub(crate) key: LessSafeKey,
    nonces: Mutex<Nonces>,
}

/// The next nonce: never the same twice.
struct Nonces {
    drawn: [u8; DRAWN_BYTES],
    count: u32,
}

impl DataKey {
    pub(crate) fn new(id: u32, bytes: [u8; KEY_BYTES]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, &bytes).expect("it has the right length");
        Self {
            id,
            bytes,
            key: LessSafeKey::new(key),
            nonces: Mutex::new(Nonces {
                drawn: random(),
                count: 0,
            }),
        }
    }

    /// A new one, whose id no other has.
    pub(crate) fn draw(others: &[u32]) -> Self {
        loop {
            let id = u32::from_le_bytes(random());
            if id != 0 && !others.contains(&id) {
                return Self::new(id, random());
            }
        }
    }

    pub(crate) fn seal_onto(&self, place: &[u8], plain: &[u8], sealed: &mut Vec<u8>) {
        let nonces = self.nonces.lock();
        let nonce = nonces.unwrap_or_else(PoisonError::into_inner).next();
        sealed.reserve(HEAD_BYTES + plain.len() + AES_256_GCM.tag_len());
        sealed.push(MARK);
        sealed.extend_from_slice(&self.id.to_le_bytes());
        sealed.extend_from_slice(&nonce);
        let begin = sealed.len();
        sealed.extend_from_slice(plain);
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag =
            self.key
                .seal_in_place_separate_tag(unique, Aad::from(place), &mut sealed[begin..]);
        sealed.extend_from_slice(tag.expect("no message has 64 GiB").as_ref());
    }

    /// Puts the plain bytes in front, in place of the head; how many there are.
    pub(crate) fn unseal(&self, place: &[u8], stored: &mut [u8]) -> Result<usize, KeyError> {
        let nonce = stored.get(1 + ID_BYTES..HEAD_BYTES);
        let nonce = nonce.ok_or(KeyError::Unreadable("it is cut short"))?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).expect("it has the right length");
        let opened = self
            .key
            .open_within(nonce, Aad::from(place), stored, HEAD_BYTES..);
        let changed = |_| KeyError::Unreadable("it is not what was written at this place");
        opened.map(|plain| plain.len()).map_err(changed)
    }
}

impl Nonces {
    fn next(&mut self) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        nonce[..DRAWN_BYTES].copy_from_slice(&self.drawn);
        nonce[DRAWN_BYTES..].copy_from_slice(&self.count.to_le_bytes());
        match self.count.checked_add(1) {
            Some(count) => self.count = count,
            None => {
                self.drawn = random();
                self.count = 0;
            }
        }
        nonce
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the system has random bytes");
    bytes
}
