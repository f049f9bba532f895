//! Whether one of a registry's keys has signed a document: the little of OpenPGP (RFC 4880 and 9580) that this takes.
//!
//! RSA, and Ed25519 as GnuPG writes it; SHA-2. Whether a key has expired is not asked: what it has signed before is offered
//! on. Knows nothing of providers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, digest};
use ring::signature::{
    ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512,
    RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};

/// The kinds of packets that are looked at.
const SIGNATURE: u8 = 2;
const KEYS: [u8; 2] = [6, 14];
/// The curve Ed25519 in the old form of its keys.
const ED25519_OID: [u8; 9] = [0x2b, 0x06, 0x01, 0x04, 0x01, 0xda, 0x47, 0x0f, 0x01];

/// The id of the key that has signed a document; none if none of these has.
///
/// Keys are in text form; the signature may be in either.
pub(super) fn signer(document: &[u8], signature: &[u8], keys: &[&str]) -> Option<String> {
    let keys: Vec<Key> = keys
        .iter()
        .filter_map(|key| unarmored(key))
        .flat_map(|bytes| keys_in(&bytes))
        .collect();
    let text = std::str::from_utf8(signature).ok();
    let signature = text
        .and_then(unarmored)
        .unwrap_or_else(|| signature.to_vec());
    let mut signatures = packets(&signature).filter(|(kind, _)| *kind == SIGNATURE);
    signatures.find_map(|(_, body)| {
        let signature = Signature::read(body)?;
        let key = keys.iter().find(|key| signature.is_by(key, document))?;
        Some(key.id.clone())
    })
}

struct Key {
    /// In hexadecimal digits, as people compare it.
    id: String,
    material: Material,
}

enum Material {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    Ed25519(Vec<u8>),
}

fn keys_in(bytes: &[u8]) -> Vec<Key> {
    let keys = packets(bytes).filter(|(kind, _)| KEYS.contains(kind));
    keys.filter_map(|(_, body)| Key::read(body)).collect()
}

impl Key {
    fn read(body: &[u8]) -> Option<Self> {
        let mut rest = Bytes(body);
        let version = rest.byte()?;
        let _made_at = rest.take(4)?;
        let material = match (version, rest.byte()?) {
            (4, 1 | 3) => Material::Rsa {
                modulus: rest.number()?.to_vec(),
                exponent: rest.number()?.to_vec(),
            },
            (4, 22) => {
                let length = rest.byte()?;
                let curve = rest.take(length.into())?;
                let point = rest.number()?.strip_prefix(&[0x40])?;
                (curve == ED25519_OID).then(|| Material::Ed25519(point.to_vec()))?
            }
            _ => return None,
        };
        let length = u16::try_from(body.len()).ok()?.to_be_bytes();
        let whole = [&[0x99], &length[..], body].concat();
        let fingerprint = digest(&SHA1_FOR_LEGACY_USE_ONLY, &whole);
        let id = super::digest::hex(&fingerprint.as_ref()[12..]).to_uppercase();
        Some(Self { id, material })
    }
}

struct Signature<'a> {
    hash: u8,
    /// What is signed after the document.
    trailer: Vec<u8>,
    numbers: Vec<&'a [u8]>,
}

impl<'a> Signature<'a> {
    fn read(body: &'a [u8]) -> Option<Self> {
        let mut rest = Bytes(body);
        // Version 4, of a document as it is.
        if rest.take(2)? != [4, 0] {
            return None;
        }
        let (_algorithm, hash) = (rest.byte()?, rest.byte()?);
        let hashed_length = rest.length()?;
        rest.take(hashed_length)?;
        let signed = &body[..body.len() - rest.0.len()];
        let other_length = rest.length()?;
        rest.take(other_length)?;
        let _first_of_hash = rest.take(2)?;
        let mut numbers = Vec::new();
        while let Some(number) = rest.number() {
            numbers.push(number);
        }
        let length = u32::try_from(signed.len()).ok()?.to_be_bytes();
        Some(Self {
            hash,
            trailer: [signed, &[4, 0xff], &length].concat(),
            numbers,
        })
    }

    fn is_by(&self, key: &Key, document: &[u8]) -> bool {
        let (rsa, hash): (&RsaParameters, _) = match self.hash {
            8 => (&RSA_PKCS1_2048_8192_SHA256, &digest::SHA256),
            9 => (&RSA_PKCS1_2048_8192_SHA384, &digest::SHA384),
            10 => (&RSA_PKCS1_2048_8192_SHA512, &digest::SHA512),
            _ => return false,
        };
        let signed = [document, &self.trailer].concat();
        match (&key.material, &self.numbers[..]) {
            (Material::Rsa { modulus, exponent }, [number]) => {
                let key = RsaPublicKeyComponents {
                    n: modulus,
                    e: exponent,
                };
                let signature = padded(number, modulus.len());
                key.verify(rsa, &signed, &signature).is_ok()
            }
            (Material::Ed25519(point), [one, other]) => {
                let signature = [padded(one, 32), padded(other, 32)].concat();
                let key = UnparsedPublicKey::new(&ED25519, point);
                key.verify(digest(hash, &signed).as_ref(), &signature)
                    .is_ok()
            }
            _ => false,
        }
    }
}

/// A number with the zeros that OpenPGP leaves out before it.
fn padded(number: &[u8], length: usize) -> Vec<u8> {
    let mut full = vec![0; length.saturating_sub(number.len())];
    full.extend_from_slice(number);
    full
}

/// The bytes of a text form; none if it is none.
fn unarmored(text: &str) -> Option<Vec<u8>> {
    let mut lines = text.lines().map(str::trim);
    lines.find(|line| line.starts_with("-----BEGIN PGP "))?;
    // An empty line ends the remarks.
    lines.find(|line| line.is_empty())?;
    let is_data = |line: &&str| !line.starts_with(['=', '-']);
    let data: String = lines.take_while(is_data).collect();
    STANDARD.decode(data).ok()
}

/// The packets in bytes, up to the first that makes no sense.
fn packets(bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    let mut rest = Bytes(bytes);
    std::iter::from_fn(move || rest.packet())
}

/// What is left to read.
struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|taken| taken[0])
    }

    /// A number of `bytes` bytes, the largest first.
    fn unsigned(&mut self, bytes: usize) -> Option<usize> {
        let taken = self.take(bytes)?;
        Some(
            taken
                .iter()
                .fold(0, |all, byte| all << 8 | usize::from(*byte)),
        )
    }

    fn length(&mut self) -> Option<usize> {
        self.unsigned(2)
    }

    /// A large number: its length in bits, and its bytes.
    fn number(&mut self) -> Option<&'a [u8]> {
        let bits = self.length()?;
        self.take(bits.div_ceil(8))
    }

    fn packet(&mut self) -> Option<(u8, &'a [u8])> {
        let head = self.byte()?;
        if head & 0x80 == 0 {
            return None;
        }
        if head & 0x40 == 0 {
            let length = match head & 3 {
                0 => self.unsigned(1)?,
                1 => self.unsigned(2)?,
                2 => self.unsigned(4)?,
                _ => self.0.len(),
            };
            return Some((head >> 2 & 0xf, self.take(length)?));
        }
        let length = match self.byte()? {
            short @ 0..192 => short.into(),
            long @ 192..224 => ((usize::from(long) - 192) << 8) + self.unsigned(1)? + 192,
            255 => self.unsigned(4)?,
            // In pieces: neither keys nor signatures are.
            _ => return None,
        };
        Some((head & 0x3f, self.take(length)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by GnuPG.
    const DOCUMENT: &[u8] = include_bytes!("../../tests/signed/document");
    const RSA: &str = include_str!("../../tests/signed/rsa.asc");
    const ED25519: &str = include_str!("../../tests/signed/ed25519.asc");
    const BY_RSA: &[u8] = include_bytes!("../../tests/signed/document.rsa.asc");
    const BY_SUBKEY: &[u8] = include_bytes!("../../tests/signed/document.subkey.sig");
    const BY_ED25519: &[u8] = include_bytes!("../../tests/signed/document.ed25519.sig");

    #[test]
    fn whoever_has_signed_is_told() {
        let signer = |signature| signer(DOCUMENT, signature, &[ED25519, RSA]);
        assert_eq!(signer(BY_RSA).as_deref(), Some("C5EC0F7C27CEEB81"));
        assert_eq!(signer(BY_SUBKEY).as_deref(), Some("42D63F052C5E3016"));
        assert_eq!(signer(BY_ED25519).as_deref(), Some("255394109F931138"));
    }

    #[test]
    fn another_document_and_another_key_are_refused() {
        for signature in [BY_RSA, BY_SUBKEY, BY_ED25519] {
            assert_eq!(signer(b"one\ntwo", signature, &[ED25519, RSA]), None);
            assert_eq!(signer(DOCUMENT, signature, &[]), None);
        }
        assert_eq!(signer(DOCUMENT, BY_RSA, &[ED25519]), None);
        assert_eq!(signer(DOCUMENT, BY_ED25519, &[RSA]), None);
    }

    #[test]
    fn whatever_is_cut_or_changed_signs_nothing() {
        for signature in [BY_SUBKEY, BY_ED25519] {
            for length in 0..signature.len() {
                assert_eq!(
                    signer(DOCUMENT, &signature[..length], &[ED25519, RSA]),
                    None
                );
            }
            let mut changed = signature.to_vec();
            *changed.last_mut().unwrap() ^= 1;
            assert_eq!(signer(DOCUMENT, &changed, &[ED25519, RSA]), None);
        }
        for length in 0..RSA.len() {
            signer(DOCUMENT, BY_RSA, &[&RSA[..length]]);
        }
    }
}
