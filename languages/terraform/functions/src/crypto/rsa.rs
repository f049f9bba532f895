//! RSA decryption with PKCS #1 v1.5 padding.
//!
//! The arithmetic does not run in constant time. The key and the ciphertext both come from the
//! configuration, so whoever can time a decryption already has the key.

use anneal_budget as budget;
use num_bigint::BigUint;

use crate::bytes::from_base64;
use crate::error::{Error, Result};

const MAX_KEY_BITS: u64 = 16_384;
const MIN_PADDING_BYTES: usize = 8;
/// Scales the cost of a decryption: a key of N bits costs `N^3 / CUBED_BITS_PER_STEP` steps of the
/// evaluation budget.
const CUBED_BITS_PER_STEP: u64 = 100_000;

const DER_INTEGER: u8 = 0x02;
const DER_OCTET_STRING: u8 = 0x04;
const DER_SEQUENCE: u8 = 0x30;

pub(super) struct PrivateKey {
    modulus: BigUint,
    exponent: BigUint,
}

impl PrivateKey {
    /// Parses an unencrypted key in PKCS #1, PKCS #8 or OpenSSH format.
    pub(super) fn from_pem(pem: &str) -> Result<Self> {
        Self::parse(pem).ok_or_else(|| {
            Error::new(
                "an unencrypted RSA private key in PEM format, of at most 16,384 bits, is required",
            )
        })
    }

    fn parse(pem: &str) -> Option<Self> {
        let (label, rest) = pem.split_once("-----BEGIN ")?.1.split_once("-----")?;
        let body = rest.split_once("-----END ")?.0;
        let bytes = from_base64(&body.replace([' ', '\t'], "")).ok()?;
        let (modulus, exponent) = match label {
            "RSA PRIVATE KEY" => pkcs1(&bytes),
            "PRIVATE KEY" => pkcs8(&bytes),
            "OPENSSH PRIVATE KEY" => openssh(&bytes),
            _ => None,
        }?;
        let (modulus, exponent) = (
            BigUint::from_bytes_be(modulus),
            BigUint::from_bytes_be(exponent),
        );
        let usable = modulus.bit(0) && modulus.bits() <= MAX_KEY_BITS && exponent < modulus;
        usable.then_some(Self { modulus, exponent })
    }

    pub(super) fn decrypt(&self, ciphertext: &[u8]) -> Result<Vec<u8>> {
        let failed = || Error::new("the ciphertext was not encrypted for this key");
        let ciphertext = BigUint::from_bytes_be(ciphertext);
        if ciphertext >= self.modulus {
            return Err(failed());
        }
        let bits = self.modulus.bits();
        budget::spend((bits.pow(3) / CUBED_BITS_PER_STEP) as usize)?;
        // The decrypted block is `00 02 padding 00 message`. `to_bytes_be` drops the leading zero.
        let block = ciphertext
            .modpow(&self.exponent, &self.modulus)
            .to_bytes_be();
        let has_type = block.len() as u64 + 1 == bits.div_ceil(8) && block[0] == 2;
        match block.iter().position(|byte| *byte == 0) {
            Some(end) if has_type && end > MIN_PADDING_BYTES => Ok(block[end + 1..].to_vec()),
            _ => Err(failed()),
        }
    }
}

/// Consumes a DER element with the given tag, and returns its content.
fn der<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (length, rest) = match input.strip_prefix(&[tag])? {
        [length @ ..=0x7f, rest @ ..] => (u16::from(*length), rest),
        [0x81, length, rest @ ..] => (u16::from(*length), rest),
        [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
        _ => return None,
    };
    *input = rest;
    input.split_off(..usize::from(length))
}

/// Returns the modulus and the private exponent of an `RSAPrivateKey` (RFC 8017).
fn pkcs1(mut input: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut fields = der(&mut input, DER_SEQUENCE)?;
    let [_version, modulus, _public, private] = [(); 4].map(|()| der(&mut fields, DER_INTEGER));
    modulus.zip(private)
}

/// Unwraps a `PrivateKeyInfo` (RFC 5208). The keys of other algorithms fail to parse as PKCS #1.
fn pkcs8(mut input: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut fields = der(&mut input, DER_SEQUENCE)?;
    let [_version, _algorithm, key] =
        [DER_INTEGER, DER_SEQUENCE, DER_OCTET_STRING].map(|tag| der(&mut fields, tag));
    pkcs1(key?)
}

/// Consumes a length-prefixed field of the SSH wire format.
fn ssh_field<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(input.split_off(..4)?.try_into().ok()?);
    input.split_off(..length as usize)
}

fn openssh(input: &[u8]) -> Option<(&[u8], &[u8])> {
    // The header of an unencrypted OpenSSH private key file: the magic string, cipher `none`, key
    // derivation function `none`, empty options, and a key count of 1.
    const UNENCRYPTED: &[u8] = b"openssh-key-v1\0\0\0\0\x04none\0\0\0\x04none\0\0\0\0\0\0\0\x01";
    const CHECK_BYTES: usize = 8;
    let mut input = input.strip_prefix(UNENCRYPTED)?;
    let _public = ssh_field(&mut input)?;
    let mut fields = ssh_field(&mut input)?.get(CHECK_BYTES..)?;
    let [algorithm, modulus, _public, private] = [(); 4].map(|()| ssh_field(&mut fields));
    modulus
        .zip(private)
        .filter(|_| algorithm == Some(b"ssh-rsa"))
}
