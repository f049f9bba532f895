//! Queries for access tokens and certificate revocations.

use crate::StateMachine;
use crate::access::{Revocation, Token, cutoff_fingerprint};
use crate::digest::Digest;

impl StateMachine {
    /// Returns the access token with this id, even if the token has expired.
    pub fn token(&self, id: &str) -> Option<&Token> {
        self.state.tokens.get(id)
    }

    /// Returns all access tokens in id order, including recently expired tokens.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.state.tokens.values()
    }

    /// Returns the revocation record of a certificate, if any.
    pub fn revoked(&self, fingerprint: &Digest) -> Option<&Revocation> {
        self.state.revoked.get(fingerprint)
    }

    /// Returns the [blanket revocation](Revocation::all_until) that covers a certificate whose
    /// validity starts at `not_before_ms` (since the Unix epoch), if any.
    pub fn revoked_by_cutoff(&self, not_before_ms: u64) -> Option<&Revocation> {
        let later = cutoff_fingerprint(not_before_ms)..=cutoff_fingerprint(u64::MAX);
        let mut cutoffs = self.state.revoked.range(later);
        cutoffs.next_back().map(|(_, revoked)| revoked)
    }

    /// Returns all certificate revocations in fingerprint order.
    pub fn revoked_certificates(&self) -> impl Iterator<Item = &Revocation> {
        self.state.revoked.values()
    }

    /// Returns the index of the last log entry that changed tokens or revocations, or 0 if no entry
    /// has. An unchanged index implies unchanged data, even across restarts and snapshot installs.
    pub fn access_changed(&self) -> u64 {
        self.state.cluster.access_changed
    }
}
