//! Issues and inspects a cluster's TLS certificates: the certificate authority (CA), member
//! certificates and client certificates.
//!
//! This module handles X.509 and files. Flags and output formats belong to the commands.

pub(crate) mod authority;
pub(crate) mod describe;
pub(crate) mod host;
pub(crate) mod pair;
pub(crate) mod pem;
pub(crate) mod subject;

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current time in seconds since the Unix epoch, the unit of certificate validity
/// periods.
pub(crate) fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    elapsed.map_or(0, |elapsed| elapsed.as_secs().cast_signed())
}
