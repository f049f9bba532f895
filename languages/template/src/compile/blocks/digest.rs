//! Computes the digests with which incremental compilation detects changed inputs. The digests are
//! never stored or sent to another process, so their encoding may change between builds.

use std::fmt::{self, Debug, Write};

use sha2::{Digest as _, Sha256};

pub(crate) type Digest = [u8; 32];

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
