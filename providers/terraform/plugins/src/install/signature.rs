//! Verifies detached OpenPGP signatures against the keys that a registry lists.
//!
//! The `pgp` crate parses and verifies; this module holds the policy. A signature must be a
//! version 4 signature of a binary document, with SHA-2, by an RSA, DSA, ECDSA or Ed25519 key. Key
//! validity follows OpenTofu: a subkey must be bound to its primary key, a revoked key is rejected,
//! and an expired key is accepted, because registries keep serving old releases.
//!
//! MongoDB and JFrog have registered 1024-bit DSA keys, for which GnuPG signs with SHA-1, so DSA
//! signatures may use both. Rejecting them would protect nobody: the registry that lists the keys
//! also supplies the package's digest, and could list no key at all.

use pgp::composed::{Deserializable, DetachedSignature, SignedPublicKey, SignedPublicSubKey};
use pgp::crypto::hash::HashAlgorithm;
use pgp::crypto::public_key::PublicKeyAlgorithm;
use pgp::packet::{PublicKey, Signature, SignatureType, SignatureVersion};
use pgp::ser::Serialize;
use pgp::types::{KeyVersion, PublicParams, VerifyingKey};

/// Minimum size of an RSA modulus. Shorter keys are considered breakable.
const MIN_RSA_BITS: u16 = 2048;
/// Minimum size of a DSA modulus, which is the size of the smallest keys in public registries.
const MIN_DSA_BITS: u16 = 1024;

/// The reason why a signature was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SignatureError {
    /// No listed key produced the signature, or the signature uses an unsupported algorithm.
    NoMatchingKey,
    /// The signature is valid, but the key with this ID has been revoked.
    RevokedKey(String),
}

/// Returns the ID of the key or subkey that signed `document`, in upper-case hexadecimal.
///
/// The keys are ASCII-armored; the signature is armored or binary. Malformed keys are skipped.
pub(super) fn verify(
    document: &[u8],
    signature: &[u8],
    keys: &[&str],
) -> Result<String, SignatureError> {
    let certificates: Vec<SignedPublicKey> =
        keys.iter().flat_map(|key| parse(key.as_bytes())).collect();
    let mut error = SignatureError::NoMatchingKey;
    for DetachedSignature { signature } in parse(signature) {
        if !is_supported_signature(&signature) {
            continue;
        }
        for certificate in &certificates {
            match verify_with_certificate(document, &signature, certificate) {
                Ok(key_id) => return Ok(key_id),
                Err(SignatureError::NoMatchingKey) => {}
                Err(revoked) => error = revoked,
            }
        }
    }
    Err(error)
}

/// Parses armored or binary input, up to the first malformed item.
fn parse<T: Deserializable>(input: &[u8]) -> Vec<T> {
    T::from_reader_many_buf(input)
        .map(|(items, _headers)| items.map_while(Result::ok).collect())
        .unwrap_or_default()
}

fn verify_with_certificate(
    document: &[u8],
    signature: &Signature,
    certificate: &SignedPublicKey,
) -> Result<String, SignatureError> {
    let primary = &certificate.primary_key;
    let by_primary = key_id_if_signed(document, signature, primary).map(|id| (id, false));
    let by_subkey = || {
        certificate.public_subkeys.iter().find_map(|subkey| {
            let id = key_id_if_signed(document, signature, &subkey.key)?;
            is_signing_subkey(primary, subkey).then(|| (id, is_revoked_subkey(primary, subkey)))
        })
    };
    let (key_id, subkey_is_revoked) = by_primary
        .or_else(by_subkey)
        .ok_or(SignatureError::NoMatchingKey)?;
    let mut revocations = certificate.details.revocation_signatures.iter();
    if subkey_is_revoked || revocations.any(|revocation| revocation.verify_key(primary).is_ok()) {
        return Err(SignatureError::RevokedKey(key_id));
    }
    Ok(key_id)
}

fn key_id_if_signed(
    document: &[u8],
    signature: &Signature,
    key: &impl VerifyingKey,
) -> Option<String> {
    let is_signed = is_supported_key(key) && signature.verify(key, document).is_ok();
    is_signed.then(|| super::digest::hex(key.legacy_key_id().as_ref()).to_uppercase())
}

fn is_supported_signature(signature: &Signature) -> bool {
    use HashAlgorithm::{Sha1, Sha224, Sha256, Sha384, Sha512};
    let is_supported_hash = signature
        .config()
        .is_some_and(|config| match config.hash_alg {
            Sha224 | Sha256 | Sha384 | Sha512 => true,
            Sha1 => config.pub_alg == PublicKeyAlgorithm::DSA,
            _ => false,
        });
    signature.version() == SignatureVersion::V4
        && signature.typ() == Some(SignatureType::Binary)
        && is_supported_hash
}

fn is_supported_key(key: &impl VerifyingKey) -> bool {
    let is_supported_algorithm = match key.public_params() {
        PublicParams::RSA(params) => modulus_bits(params) >= MIN_RSA_BITS,
        PublicParams::DSA(params) => modulus_bits(params) >= MIN_DSA_BITS,
        PublicParams::ECDSA(_) | PublicParams::EdDSALegacy(_) | PublicParams::Ed25519(_) => true,
        _ => false,
    };
    key.version() == KeyVersion::V4 && is_supported_algorithm
}

/// Returns the size of an RSA or DSA key. The encoded parameters start with the length of the
/// modulus in bits (RFC 9580, section 3.2).
fn modulus_bits(params: &impl Serialize) -> u16 {
    let encoded = params.to_bytes().unwrap_or_default();
    encoded.first_chunk().copied().map_or(0, u16::from_be_bytes)
}

/// Returns whether `primary` has certified `subkey` for signing, and `subkey` has countersigned.
fn is_signing_subkey(primary: &PublicKey, subkey: &SignedPublicSubKey) -> bool {
    verified_subkey_signatures(primary, subkey, SignatureType::SubkeyBinding)
        .filter(|binding| binding.key_flags().sign())
        .filter_map(Signature::embedded_signature)
        .any(|embedded| {
            embedded
                .verify_primary_key_binding(&subkey.key, primary)
                .is_ok()
        })
}

fn is_revoked_subkey(primary: &PublicKey, subkey: &SignedPublicSubKey) -> bool {
    verified_subkey_signatures(primary, subkey, SignatureType::SubkeyRevocation)
        .next()
        .is_some()
}

/// Returns the signatures of the given type that `primary` has issued for `subkey`.
fn verified_subkey_signatures<'a>(
    primary: &PublicKey,
    subkey: &'a SignedPublicSubKey,
    signature_type: SignatureType,
) -> impl Iterator<Item = &'a Signature> {
    subkey.signatures.iter().filter(move |signature| {
        signature.typ() == Some(signature_type)
            && signature
                .verify_subkey_binding(primary, &subkey.key)
                .is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signed test document. The signature fixtures were generated with GnuPG.
    const DOCUMENT: &[u8] = include_bytes!("../../tests/signed/document");
    const RSA: &str = include_str!("../../tests/signed/rsa.asc");
    const ED25519: &str = include_str!("../../tests/signed/ed25519.asc");
    const BY_RSA: &[u8] = include_bytes!("../../tests/signed/document.rsa.asc");
    const BY_SUBKEY: &[u8] = include_bytes!("../../tests/signed/document.subkey.sig");
    const BY_ED25519: &[u8] = include_bytes!("../../tests/signed/document.ed25519.sig");

    fn signer(document: &[u8], signature: &[u8], keys: &[&str]) -> Option<String> {
        verify(document, signature, keys).ok()
    }

    /// Verifies the fixture `document.SIGNATURE.sig` with the fixture `KEY.asc`.
    fn verify_fixture(signature: &str, key: &str) -> Result<String, SignatureError> {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/signed");
        let signature = std::fs::read(format!("{directory}/document.{signature}.sig")).unwrap();
        let key = std::fs::read_to_string(format!("{directory}/{key}.asc")).unwrap();
        verify(DOCUMENT, &signature, &[&key])
    }

    #[test]
    fn verification_returns_the_signer() {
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

    #[test]
    fn dsa_and_ecdsa_signatures_are_verified() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/signed");
        for name in ["dsa1024", "dsa2048", "ecdsa"] {
            assert!(verify_fixture(name, name).is_ok(), "{name}");
            let signature = std::fs::read(format!("{directory}/document.{name}.sig")).unwrap();
            let key = std::fs::read_to_string(format!("{directory}/{name}.asc")).unwrap();
            assert_eq!(signer(b"another document", &signature, &[&key]), None);
        }
    }

    #[test]
    fn expired_key_is_accepted() {
        assert!(verify_fixture("expired", "expired").is_ok());
    }

    #[test]
    fn revoked_keys_are_rejected() {
        for name in ["revoked", "revoked-subkey"] {
            let result = verify_fixture(name, name);
            assert!(
                matches!(result, Err(SignatureError::RevokedKey(_))),
                "{name}: {result:?}"
            );
        }
    }

    #[test]
    fn subkey_of_another_primary_key_is_rejected() {
        let mut certificate: SignedPublicKey = parse(ED25519.as_bytes()).remove(0);
        let other: SignedPublicKey = parse(RSA.as_bytes()).remove(0);
        certificate.public_subkeys = other.public_subkeys;
        let key = certificate.to_armored_string(Default::default()).unwrap();
        assert!(signer(DOCUMENT, BY_ED25519, &[&key]).is_some());
        assert_eq!(signer(DOCUMENT, BY_SUBKEY, &[&key]), None);
    }

    #[test]
    fn unsupported_algorithms_and_text_signatures_are_rejected() {
        assert!(verify_fixture("rsa2048", "rsa2048").is_ok());
        for (signature, key) in [
            ("sha1", "rsa2048"),
            ("text", "rsa2048"),
            ("rsa1024", "rsa1024"),
        ] {
            let result = verify_fixture(signature, key);
            assert_eq!(result, Err(SignatureError::NoMatchingKey), "{signature}");
        }
    }

    #[test]
    fn malformed_key_does_not_hide_later_keys() {
        assert!(signer(DOCUMENT, BY_RSA, &["", "not a key", RSA]).is_some());
    }
}
