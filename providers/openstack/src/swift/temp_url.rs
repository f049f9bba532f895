//! Signs and parses Swift temporary URLs, which allow uploads to an object without a token.

use sha2::{Digest, Sha256};

use crate::cloud::exchange::url_encode;
use crate::cloud::filter::parameters;

/// The expiry of a signal URL in seconds since the epoch: the latest time that all Swift
/// implementations accept.
const EXPIRES_AT: u64 = 2_147_483_647;

/// The block size of SHA-256.
const BLOCK_BYTES: usize = 64;

/// The location of an object.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectLocation {
    /// The last path segment of the account's URL, such as `AUTH_PROJECT`.
    pub(super) account: String,
    pub(super) container: String,
    pub(super) object: String,
}

/// Returns a URL that allows `PUT` requests to an object.
pub(super) fn sign(account_url: &str, container: &str, object: &str, key: &str) -> String {
    // Swift verifies the signature against the part of the URL that starts at `/v1`, so drop the
    // scheme, the host and any path prefix.
    let account = &account_url[account_url.rfind("/v1").unwrap_or_default()..];
    let message = format!("PUT\n{EXPIRES_AT}\n{account}/{container}/{object}");
    format!(
        "{account_url}/{}/{}?temp_url_sig={}&temp_url_expires={EXPIRES_AT}",
        url_encode(container),
        url_encode(object),
        hmac_sha256(key.as_bytes(), message.as_bytes())
    )
}

/// Extracts the location of the object from a temporary URL.
pub(super) fn parse(url: &str) -> Option<ObjectLocation> {
    let (path, _) = url.split_once('?').filter(|it| it.0.contains("/v1/"))?;
    let decode = |segment: &str| {
        let escaped = segment.replace('+', "%2B").replace('&', "%26");
        Some(parameters(&format!("segment={escaped}")).pop()?.1)
    };
    let mut segments = path.rsplit('/').map(decode);
    Some(ObjectLocation {
        object: segments.next()??,
        container: segments.next()??,
        account: segments.next()??,
    })
}

/// Computes HMAC-SHA256 (RFC 2104), in hexadecimal.
fn hmac_sha256(key: &[u8], message: &[u8]) -> String {
    let mut block = if key.len() > BLOCK_BYTES {
        Sha256::digest(key).to_vec()
    } else {
        key.to_vec()
    };
    block.resize(BLOCK_BYTES, 0);
    let hash = |pad: u8, data: &[u8]| {
        let padded: Vec<u8> = block.iter().map(|byte| byte ^ pad).collect();
        Sha256::digest([&padded[..], data].concat()).to_vec()
    };
    let digest = hash(0x5c, &hash(0x36, message));
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hmac_matches_the_vectors_of_rfc_4231() {
        assert_eq!(
            hmac_sha256(b"Jefe", b"what do ya want for nothing?"),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
        let message = b"Test Using Larger Than Block-Size Key - Hash Key First";
        assert_eq!(
            hmac_sha256(&[0xaa; 131], message),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }

    #[test]
    fn signed_url_parses_to_the_same_location() {
        let url = sign("https://swift.test/swift/v1/AUTH_p", "a b+c", "é'&", "key");
        let location = parse(&url).expect("the URL is valid");
        assert_eq!(location.account, "AUTH_p");
        assert_eq!(location.container, "a b+c");
        assert_eq!(location.object, "é'&");
        assert_eq!(parse("https://swift.test/v1/AUTH_p/container/object"), None);
    }
}
