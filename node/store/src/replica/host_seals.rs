//! Holds the keys with which providers encrypt the records that they store on this host.
//!
//! The keys are part of `Replica` for convenience: all code that calls a provider already has a
//! `Replica`.

use anneal_seal::Seals;

use super::Replica;

impl Replica {
    /// Sets the keys with which providers encrypt the records that they store on this host. Must be
    /// called before any provider call. If never called, the records are not encrypted.
    pub fn set_host_seals(&self, seals: Seals) {
        // Only called once, at member startup.
        let _ = self.inner.host_seals.set(seals);
    }

    /// Returns the keys with which providers encrypt the records that they store on this host.
    pub fn host_seals(&self) -> Seals {
        self.inner.host_seals.get().cloned().unwrap_or_default()
    }
}
