//! Issues and inspects a cluster's TLS certificates: the certificate authority (CA), member
//! certificates and client certificates.
//!
//! This crate handles X.509 and files. Flags and output formats belong to the commands.

pub mod authority;
pub mod describe;
pub mod host;
pub mod pair;
pub mod pem;
pub mod subject;

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current time in seconds since the Unix epoch, the unit of certificate validity
/// periods.
pub fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    elapsed.map_or(0, |elapsed| elapsed.as_secs().cast_signed())
}
