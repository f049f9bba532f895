//! Derives short file names from the SHA-256 digest of several byte strings.

use sha2::{Digest as _, Sha256};

/// Hashes `parts` into a 128-bit hex string, which is short enough for a file name.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let hash = hash.finalize();
    hash[..16]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
