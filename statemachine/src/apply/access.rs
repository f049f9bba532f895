//! Commands for access tokens and certificate revocations. Expired records are removed whenever a
//! new record is added.
//!
//! All replicas must agree on the limits below, so changing a limit requires a new
//! [`Feature`](crate::level::Feature).

use crate::access::{EXPIRED_TOKEN_RETENTION_MS, Revocation, Token};
use crate::context::ApplyContext;
use crate::id::Text;
use crate::outcome::{Outcome, Rejection};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of access tokens. Every member holds all tokens in memory, and only a client that
/// never revokes its tokens should reach this limit.
const MAX_TOKENS: usize = 10_000;
/// How long a revocation is retained after the certificate expires. A member with a slow clock
/// still accepts an expired certificate, so this period must exceed any clock skew.
const EXPIRED_REVOCATION_RETENTION_MS: u64 = DAY_MS;
/// Maximum number of expired records removed per log entry, to bound the time an entry takes to
/// apply. Later entries remove the rest.
const REMOVED_PER_ENTRY: usize = 100;

impl ApplyContext<'_> {
    pub(crate) fn create_token(&mut self, token: Token) -> Outcome {
        let now_ms = self.stamp.wall_ms;
        let tokens = &self.state.tokens;
        if tokens.contains_key(&token.id) {
            return Outcome::Rejected(Rejection::TokenExists { id: token.id });
        }
        let expiries = tokens.iter();
        let expiries = expiries.filter_map(|(id, token)| Some((token.expires_ms?, id)));
        let expired = expired_before(now_ms.saturating_sub(EXPIRED_TOKEN_RETENTION_MS), expiries);
        if tokens.len() - expired.len() >= MAX_TOKENS {
            let limit = MAX_TOKENS as u64;
            return Outcome::Rejected(Rejection::TooManyTokens { limit });
        }
        for id in expired {
            self.state.tokens.remove(&id);
            self.touch_token(id);
        }
        let id = token.id.clone();
        let created_ms = now_ms;
        let token = Token {
            created_ms,
            ..token
        };
        self.state.tokens.insert(id.clone(), token);
        self.touch_token(id);
        Outcome::Accepted
    }

    pub(crate) fn revoke_token(&mut self, id: Text) -> Outcome {
        match self.state.tokens.remove(&id) {
            Some(_) => {
                self.touch_token(id);
                Outcome::Accepted
            }
            None => Outcome::Rejected(Rejection::TokenNotFound { id }),
        }
    }

    /// Revokes a certificate. If the certificate is already revoked, the original record is left
    /// unchanged.
    pub(crate) fn revoke_certificate(&mut self, certificate: Revocation) -> Outcome {
        let now_ms = self.stamp.wall_ms;
        let fingerprint = certificate.fingerprint;
        let revoked = &self.state.revoked;
        if revoked.contains_key(&fingerprint) {
            return Outcome::Accepted;
        }
        let expiries = revoked
            .iter()
            .map(|(id, revocation)| (revocation.not_after_ms, id));
        let expired = expired_before(
            now_ms.saturating_sub(EXPIRED_REVOCATION_RETENTION_MS),
            expiries,
        );
        for fingerprint in expired {
            self.state.revoked.remove(&fingerprint);
            self.touch_revoked(fingerprint);
        }
        let certificate = Revocation {
            revoked_ms: now_ms,
            ..certificate
        };
        self.state.revoked.insert(fingerprint, certificate);
        self.touch_revoked(fingerprint);
        Outcome::Accepted
    }
}

/// Returns up to `REMOVED_PER_ENTRY` keys that expired before `time_ms`, oldest first.
fn expired_before<'k, K: Clone + Ord + 'k>(
    time_ms: u64,
    expiries: impl Iterator<Item = (u64, &'k K)>,
) -> Vec<K> {
    let mut expired: Vec<(u64, &K)> = expiries
        .filter(|(expires_ms, _)| *expires_ms < time_ms)
        .collect();
    expired.sort_unstable();
    let first = expired.into_iter().take(REMOVED_PER_ENTRY);
    first.map(|(_, key)| key.clone()).collect()
}
