//! Derives short file names from the SHA-256 digest of several byte strings.

use sha2::{Digest as _, Sha256};

/// Hashes `parts` into a 128-bit hex string, which is short enough for a file name.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let mut prefix = [0; 16];
    prefix.copy_from_slice(&hash.finalize()[..16]);
    format!("{:032x}", u128::from_be_bytes(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_keeps_leading_zeros() {
        assert_eq!(digest([&b"46"[..]]), "000728da03673608f824dfefd9904e53");
    }
}
