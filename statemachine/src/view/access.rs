//! Who may do what, for whoever checks callers, and for people.

use crate::StateMachine;
use crate::access::{Revoked, Token, cutoff_fingerprint};
use crate::digest::Digest;

impl StateMachine {
    /// The access token of this id. It may have expired.
    pub fn token(&self, id: &str) -> Option<&Token> {
        self.state.tokens.get(id)
    }

    /// All access tokens, in order of id. Those that have expired are among them for a while.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.state.tokens.values()
    }

    /// The revocation of a certificate, if it was revoked.
    pub fn revoked(&self, fingerprint: &Digest) -> Option<&Revoked> {
        self.state.revoked.get(fingerprint)
    }

    /// The [blanket revocation](Revoked::all_until) that covers a certificate whose validity starts
    /// at `not_before_ms` (since 1970), if any.
    pub fn revoked_by_cutoff(&self, not_before_ms: u64) -> Option<&Revoked> {
        let later = cutoff_fingerprint(not_before_ms)..=cutoff_fingerprint(u64::MAX);
        let mut cutoffs = self.state.revoked.range(later);
        cutoffs.next_back().map(|(_, revoked)| revoked)
    }

    /// All revoked certificates, in order of fingerprint.
    pub fn revoked_certificates(&self) -> impl Iterator<Item = &Revoked> {
        self.state.revoked.values()
    }

    /// The log index of the last entry that created or revoked any of them; 0: there was none. As long as it is the
    /// same, so are they, also after a restart and after rows came from another member.
    pub fn access_changed(&self) -> u64 {
        self.state.cluster.access_changed
    }
}
