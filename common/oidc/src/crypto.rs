//! Implements the crypto backend of `jsonwebtoken` with `ring`. TLS already uses `ring`, so this
//! avoids a second crypto library.

use std::sync::Once;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{
    Algorithm, DecodingKey, DecodingKeyKind,
    crypto::{CryptoProvider, JwtVerifier, KeyUtils},
    errors::ErrorKind,
    signature::{Error as SignatureError, Verifier},
};
use ring::{
    digest,
    signature::{
        self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
    },
};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

/// Installs `ring` as the process-wide crypto backend of `jsonwebtoken` and `rustls`. Keeps any
/// backend that the application has already installed.
pub(crate) fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        if CryptoProvider::try_get_default().is_none() {
            let _ = PROVIDER.install_default();
        }
        #[expect(
            deprecated,
            reason = "the replacement, aws-lc-rs, takes minutes to compile"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
    });
}

enum Scheme {
    Rsa(&'static RsaParameters),
    Curve(&'static dyn VerificationAlgorithm),
}

/// Returns the `ring` signature scheme for `algorithm`, or `None` if unsupported.
///
/// HMAC is deliberately unsupported. HMAC uses the same key to sign and to verify, so anyone could
/// forge a token with an issuer's public key.
fn scheme(algorithm: Algorithm) -> Option<Scheme> {
    Some(match algorithm {
        Algorithm::RS256 => Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
        Algorithm::ES256 => Scheme::Curve(&signature::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => Scheme::Curve(&signature::ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => Scheme::Curve(&signature::ED25519),
        _ => return None,
    })
}

pub(crate) fn is_supported(algorithm: Algorithm) -> bool {
    scheme(algorithm).is_some()
}

struct RingVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), SignatureError> {
        let verified = match (scheme(self.0), self.1.kind()) {
            (Some(Scheme::Rsa(parameters)), DecodingKeyKind::RsaModulusExponent { n, e }) => {
                // Some providers publish the modulus with a sign byte, which `ring` rejects.
                let (n, e) = (n.strip_prefix(&[0]).unwrap_or(n), e.as_slice());
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature)
            }
            (Some(Scheme::Curve(curve)), DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(curve, point).verify(message, signature)
            }
            _ => return Err(SignatureError::new()),
        };
        verified.map_err(|_| SignatureError::new())
    }
}

/// Returns the SHA-256 digest in unpadded base64url.
pub(crate) fn sha256(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, bytes.as_ref()))
}

/// Returns 256 random bits in unpadded base64url.
pub(crate) fn random_secret() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{crypto::verify, decode_header, jwk::Jwk};

    use super::*;

    /// A test vector: a public key, and JWTs without claims that were signed with the matching
    /// private key. The JWTs were generated with the npm package `jose`.
    #[derive(serde::Deserialize)]
    struct Sample {
        key: Jwk,
        tokens: Vec<String>,
    }

    #[test]
    fn every_algorithm_accepts_only_the_signed_message() {
        install();
        let samples: Vec<Sample> = serde_json::from_str(include_str!("signatures.json")).unwrap();
        for sample in samples {
            let key = DecodingKey::from_jwk(&sample.key).unwrap();
            for token in sample.tokens {
                let algorithm = decode_header(&token).unwrap().alg;
                let (message, signature) = token.rsplit_once('.').unwrap();
                let accepts =
                    |text: &str| verify(signature, text.as_bytes(), &key, algorithm).unwrap();
                assert!(accepts(message) && !accepts("other"), "{algorithm:?}");
            }
        }
    }
}
