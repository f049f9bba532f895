//! Computes the digests with which incremental compilation detects changed inputs. The digests are
//! never stored or sent to another process, so their encoding may change between builds.

use std::fmt::{self, Debug, Write};
use std::hash::{DefaultHasher, Hasher as _};

use sha2::{Digest as _, Sha256};

pub(crate) type Digest = [u8; 32];

/// The secret key of a fast hash, for the names and sources of up to a million resources.
#[derive(Clone, Copy)]
pub(crate) struct Seed(pub(super) u64);

impl Seed {
    /// 64 bits suffice: a hash never leaves the process and is compared only with the previous hash
    /// of the same item, so a change is missed with a probability of 2^-64.
    pub(super) fn hash(self, text: &str) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher.write(text.as_bytes());
        hasher.finish()
    }
}

#[derive(Clone, Default)]
pub(crate) struct Hasher(Sha256);

impl Hasher {
    /// Hashes the `Debug` output of `value`, whose type must derive `Debug`. Derived output
    /// includes every field and preserves the order of map keys, unlike the canonical encoding of a
    /// body.
    pub(crate) fn add(&mut self, value: &impl Debug) -> &mut Self {
        writeln!(self, "{value:?}").expect("hashing cannot fail");
        self
    }

    pub(crate) fn add_bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.update(bytes.len().to_le_bytes());
        self.0.update(bytes);
        self
    }

    pub(crate) fn finish(&self) -> Digest {
        self.0.clone().finalize().into()
    }
}

impl Write for Hasher {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.update(text);
        Ok(())
    }
}
