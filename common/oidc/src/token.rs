//! Reads tokens without verifying them, to select an issuer or schedule a renewal.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::Error;

/// Maximum size of a token, in bytes. HTTP/2 servers limit all headers together to this size.
const MAX_TOKEN_BYTES: usize = 16 * 1024;

pub(crate) fn unverified_claims(token: &str) -> Option<Value> {
    let token = Some(token).filter(|token| token.len() <= MAX_TOKEN_BYTES)?;
    jsonwebtoken::dangerous::insecure_decode_claims(token).ok()
}

/// Returns whether `token` is a JWT with an issuer (`iss`) claim. The claim distinguishes OIDC
/// tokens from OpenStack Keystone's JWS tokens, which have no issuer.
pub fn is_oidc_token(token: &str) -> bool {
    unverified_claims(token).is_some_and(|claims| claims["iss"].is_string())
}

pub(crate) fn expires_ms(claims: &Value) -> Option<u64> {
    claims["exp"]
        .as_f64()
        .map(|seconds| (seconds * 1000.0) as u64)
}

pub(crate) fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(elapsed.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// The result of a login. Does not implement `Debug`, because both tokens are secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct Tokens {
    pub id_token: String,
    pub refresh_token: Option<String>,
    received_ms: u64,
    expires_ms: u64,
}

impl Tokens {
    /// Wraps newly issued tokens.
    ///
    /// # Errors
    ///
    /// Returns an error if `id_token` is not a JWT with an expiry time.
    pub fn new(id_token: String, refresh_token: Option<String>) -> Result<Self, Error> {
        let expires_ms = unverified_claims(&id_token).as_ref().and_then(expires_ms);
        let expires_ms = expires_ms.ok_or_else(|| {
            Error::Rejected(format!(
                "expected a signed JWT with an `exp` claim and at most {MAX_TOKEN_BYTES} bytes"
            ))
        })?;
        Ok(Self {
            id_token,
            refresh_token,
            received_ms: now_ms(),
            expires_ms,
        })
    }

    /// Returns `true` once half of the ID token's lifetime has passed. Renewing this early leaves
    /// time to retry a failed renewal before the token expires.
    pub fn needs_renewal(&self) -> bool {
        now_ms() >= self.received_ms.midpoint(self.expires_ms)
    }

    pub(crate) fn is_expired(&self) -> bool {
        now_ms() >= self.expires_ms
    }

    pub(crate) fn claims(&self) -> Value {
        unverified_claims(&self.id_token).unwrap_or_default()
    }
}
