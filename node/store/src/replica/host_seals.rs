//! Keys with which this member's providers encrypt their host-local records.
//!
//! The keys are stored on the replica because every caller of a provider already has access to the
//! replica.

use anneal_seal::Seals;

use super::Replica;

impl Replica {
    /// Sets the keys with which providers encrypt the records that they store on this host. Must be
    /// called before any provider call. If never called, the records are not encrypted.
    pub fn set_host_seals(&self, seals: Seals) {
        // Only called once, at member startup.
        let _ = self.inner.host_seals.set(seals);
    }

    /// Returns the keys for encrypting host-local records.
    pub fn host_seals(&self) -> Seals {
        self.inner.host_seals.get().cloned().unwrap_or_default()
    }
}
