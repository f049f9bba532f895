//! With what the providers of this member seal their records on its host. It is kept here because whoever calls a provider has the
//! replica at hand.

use anneal_seal::Seals;

use super::Replica;

impl Replica {
    /// Says with what, before anything is called. Without a word nothing is sealed.
    pub fn seal_host_records(&self, seals: Seals) {
        // Said once, when the member starts.
        let _ = self.inner.host_seals.set(seals);
    }

    /// With what; clones share the keys.
    pub fn host_seals(&self) -> Seals {
        self.inner.host_seals.get().cloned().unwrap_or_default()
    }
}
