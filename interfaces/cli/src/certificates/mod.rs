//! The certificates of a cluster: an authority, and what it signs for members and for those who call them.
//!
//! Knows X.509 and files, and nothing of flags and answers.

pub(crate) mod authority;
pub(crate) mod holder;
pub(crate) mod host;
pub(crate) mod pair;
pub(crate) mod pem;
pub(crate) mod words;

use std::time::{SystemTime, UNIX_EPOCH};

/// Now, in seconds since 1970, as certificates count.
pub(crate) fn now() -> i64 {
    let passed = SystemTime::now().duration_since(UNIX_EPOCH);
    passed.map_or(0, |passed| passed.as_secs().cast_signed())
}
