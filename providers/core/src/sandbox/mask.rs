//! Masks the secrets of a namespace in messages and in the output of programs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::redact::{SECRET_MIN_BYTES, redact};

const MASK: &str = "******";

/// Masks secrets in a stream, including secrets that span several chunks.
#[derive(Clone, Default)]
pub struct SecretMask {
    /// The secrets to mask, longest first. If one secret is a prefix of another, the longer secret
    /// must match first, or its remainder would stay visible.
    secrets: Vec<String>,
    /// Trailing bytes that are withheld until the next chunk, because they may be the start of a
    /// secret.
    pending: Vec<u8>,
}

impl SecretMask {
    /// Creates a mask for the values of `secrets`.
    pub fn new(secrets: &BTreeMap<String, String>) -> Self {
        let mut mask = Self::default();
        mask.add(secrets.values());
        mask
    }

    pub(crate) fn add<'a>(&mut self, secrets: impl IntoIterator<Item = &'a String>) {
        let trimmed = secrets.into_iter().map(|secret| secret.trim());
        let maskable = trimmed.filter(|secret| secret.len() >= SECRET_MIN_BYTES);
        self.secrets.extend(maskable.map(str::to_owned));
        self.secrets.sort_by_key(|secret| Reverse(secret.len()));
    }

    pub(crate) fn secrets(&self) -> &[String] {
        &self.secrets
    }

    /// Masks a complete string.
    pub(crate) fn text(&self, text: &str) -> String {
        redact(text, &self.secrets, MASK)
    }

    /// Adds a chunk of the stream and returns the masked output. Withholds any trailing bytes that
    /// may be the start of a secret.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<u8> {
        self.pending.extend_from_slice(chunk);
        if self.secrets.is_empty() {
            return std::mem::take(&mut self.pending);
        }
        let (masked, consumed) = self.scan(&self.pending, false);
        self.pending.drain(..consumed);
        masked
    }

    /// Returns the remaining output at the end of the stream.
    pub fn finish(self) -> Vec<u8> {
        self.scan(&self.pending, true).0
    }

    /// Masks the secrets in `input`. Returns the masked bytes and the number of input bytes
    /// consumed. Unless `is_complete` is set, stops before any trailing bytes that could be the
    /// start of a secret.
    fn scan(&self, input: &[u8], is_complete: bool) -> (Vec<u8>, usize) {
        let (mut masked, mut rest) = (Vec::with_capacity(input.len()), input);
        while let Some(&first) = rest.first() {
            let found = self.secrets.iter().map(String::as_bytes).find(|secret| {
                secret[0] == first
                    && (rest.starts_with(secret) || (!is_complete && secret.starts_with(rest)))
            });
            match found {
                Some(secret) if secret.len() > rest.len() => break,
                Some(_) => masked.extend_from_slice(MASK.as_bytes()),
                None => masked.push(first),
            }
            rest = &rest[found.map_or(1, <[u8]>::len)..];
        }
        (masked, input.len() - rest.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_and_overlapping_secrets_are_masked_in_messages() {
        let secrets = ["swordfish", "fishcake"].map(|it| (it.to_owned(), it.to_owned()));
        let masked = SecretMask::new(&secrets.into()).text("…dfish, swordfishcake, sword…");
        assert_eq!(masked, "…******, ******, ******…");
    }

    #[test]
    fn secrets_are_masked_across_chunk_boundaries() {
        let secrets = ["sword", "swordfish\n", "a"].map(|it| (it.to_owned(), it.to_owned()));
        let mask = SecretMask::new(&secrets.into());
        let (input, expected) = ("a swordfish sswords swo", "a ****** s******s swo");
        assert_eq!(mask.text(input), expected);
        for size in 1..input.len() {
            let mut mask = mask.clone();
            let chunks = input.as_bytes().chunks(size);
            let mut output: Vec<u8> = chunks.flat_map(|chunk| mask.push(chunk)).collect();
            output.extend(mask.finish());
            assert_eq!(output, expected.as_bytes(), "chunks of {size} bytes");
        }
    }
}
