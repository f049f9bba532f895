//! Determines the host id of the machine that a member runs on.
//!
//! Host-bound resources are located by this id, so it must be stable. The id is never random, and a
//! cluster keeps using the id under which it first recorded a machine.

use std::{fs, os::unix::fs::MetadataExt};

use anneal_store::replica::Replica;
use tonic::Status;

const MACHINE_ID: &str = "/etc/machine-id";
/// Key derivation context for hashing the machine id. machine-id(5) requires an
/// application-specific keyed hash before the id is exposed on a network.
const HASH_CONTEXT: &str = "anneal: the host id of a member";
/// Length of a hashed host id, which has the same format as a machine id.
const ID_BYTES: usize = 16;

/// The identity of the machine that a member runs on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    id: String,
    /// The unhashed machine id, which the first release used as the host id.
    unhashed: Option<String>,
    is_configured: bool,
}

impl Host {
    /// Uses the configured host id, falling back to the hashed machine id and then to the host
    /// name.
    pub fn detect(configured: Option<&str>) -> Self {
        let machine_id = fs::read_to_string(MACHINE_ID).unwrap_or_default();
        let name = rustix::system::uname();
        let name = name.nodename().to_string_lossy();
        Self::from(configured, &machine_id, &name)
    }

    fn from(configured: Option<&str>, machine_id: &str, name: &str) -> Self {
        let present = |id: &str| Some(id.trim().to_owned()).filter(|id| !id.is_empty());
        if let Some(id) = configured.and_then(present) {
            return Self {
                id,
                unhashed: None,
                is_configured: true,
            };
        }
        let unhashed = present(machine_id);
        let is_initialized = |id: &&String| *id != "uninitialized";
        let id = unhashed
            .as_ref()
            .filter(is_initialized)
            .map(|id| hashed(id));
        Self {
            id: id.unwrap_or_else(|| name.to_owned()),
            unhashed,
            is_configured: false,
        }
    }

    /// Returns a synthetic host id for the engine of an external worker process. No resource is
    /// ever tied to such a host.
    pub(crate) fn for_worker(name: &str) -> Self {
        Self {
            id: format!("worker {name}"),
            unhashed: None,
            is_configured: true,
        }
    }

    /// Returns the automatically detected id, or `None` if the operator configured the id
    /// explicitly.
    pub fn detected_id(&self) -> Option<&str> {
        (!self.is_configured).then_some(&self.id)
    }

    /// Returns whether the host id `host` names the same machine as the automatically `detected`
    /// id. `detected` is hashed, but `host` may not be, because Anneal's first release stored raw
    /// machine ids.
    pub fn matches_detected_id(host: &str, detected: &str) -> bool {
        host == detected || hashed(host) == detected
    }

    /// Returns the id under which the cluster knows this machine.
    ///
    /// # Errors
    ///
    /// Returns `UNAVAILABLE` if a linearizable read is not possible.
    pub async fn cluster_host_id(&self, replica: &Replica) -> Result<String, Status> {
        let Some(unhashed) = &self.unhashed else {
            return Ok(self.id.clone());
        };
        // Catch up with the leader before looking for this machine among the registered engines. A
        // member that has just joined still has an empty replica.
        replica.linearize().await.map_err(|error| error.status())?;
        let is_known = replica.read(|machine| {
            let mut engines = machine.engines();
            engines.any(|engine| *engine.row.host == **unhashed)
        });
        if is_known {
            Ok(unhashed.clone())
        } else {
            Ok(self.id.clone())
        }
    }
}

fn hashed(machine_id: &str) -> String {
    let key = blake3::derive_key(HASH_CONTEXT, machine_id.as_bytes());
    key[..ID_BYTES]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Returns a fingerprint that distinguishes machines with the same host id, or an empty string if
/// none is available.
///
/// The boot id distinguishes cloned machines, and the root directory's inode distinguishes
/// containers on the same machine.
pub fn machine_fingerprint() -> String {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    match fs::metadata("/") {
        Ok(root) if !boot.is_empty() => {
            hashed(&format!("{} {} {}", boot.trim(), root.dev(), root.ino()))
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BARE: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn configured_host_id_wins_and_blank_ids_are_ignored() {
        let configured = Host::from(Some(" rack-7 "), BARE, "web");
        assert_eq!(
            (configured.id.as_str(), configured.detected_id()),
            ("rack-7", None)
        );
        let detected = Host::from(Some("  "), "\n", "web");
        assert_eq!(
            (detected.id.as_str(), detected.detected_id()),
            ("web", Some("web"))
        );
    }

    #[test]
    fn machine_id_is_hashed_and_placeholder_is_ignored() {
        let host = Host::from(None, &format!("{BARE}\n"), "web");
        assert_eq!(
            host.id, "8ea2c343cf6a703135b55c3816950f75",
            "the hashed host id must never change"
        );
        assert!(
            Host::matches_detected_id(&host.id, &host.id)
                && Host::matches_detected_id(BARE, &host.id)
        );
        assert!(!Host::matches_detected_id("web", &host.id));
        // Anneal's first release used the raw machine id as the host id, even if that was the
        // placeholder `uninitialized`. Such a host id must still be recognized.
        let early = Host::from(None, "uninitialized\n", "web");
        assert_eq!(early.id, "web");
        assert_eq!(early.unhashed.as_deref(), Some("uninitialized"));
    }
}
