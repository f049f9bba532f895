//! Creates GnuPG-compatible Ed25519 signatures for the fake registry.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};

pub(crate) struct Signer(Ed25519KeyPair);

impl Signer {
    pub(crate) fn new() -> Self {
        let generated = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        Self(Ed25519KeyPair::from_pkcs8(generated.as_ref()).unwrap())
    }

    /// Returns the ASCII-armored public key.
    pub(crate) fn public_key(&self) -> String {
        let curve = [0x2b, 0x06, 0x01, 0x04, 0x01, 0xda, 0x47, 0x0f, 0x01];
        let mut body = vec![4, 0, 0, 0, 0, 22, 9];
        body.extend(curve);
        body.extend([1, 7, 0x40]);
        body.extend(self.0.public_key().as_ref());
        let data = STANDARD.encode(packet(6, &body));
        format!(
            "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n{data}\n-----END PGP PUBLIC KEY BLOCK-----\n"
        )
    }

    /// Returns a detached binary signature of `document`.
    pub(crate) fn sign(&self, document: &[u8]) -> Vec<u8> {
        let mut body = vec![4, 0, 22, 8, 0, 0];
        let end = [4, 0xff, 0, 0, 0, 6];
        let digest = digest(&SHA256, &[document, &body, &end].concat());
        let signature = self.0.sign(digest.as_ref());
        body.extend([0, 0]);
        body.extend(&digest.as_ref()[..2]);
        for half in signature.as_ref().chunks(32) {
            body.extend([1, 0]);
            body.extend(half);
        }
        packet(2, &body)
    }
}

fn packet(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u8::try_from(body.len()).unwrap();
    [&[0xc0 | kind, length], body].concat()
}
