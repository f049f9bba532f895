//! Queries for access tokens and certificate revocations.

use crate::StateMachine;
use crate::access::{Cutoff, Revocation, Token};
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

    /// Returns whether a cutoff of this kind covers a certificate whose validity starts at
    /// `not_before_ms`, in milliseconds since the Unix epoch.
    pub fn is_cut_off(&self, kind: Cutoff, not_before_ms: u64) -> bool {
        let later = kind.fingerprint(not_before_ms)..=kind.fingerprint(u64::MAX);
        self.state.revoked.range(later).next().is_some()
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
