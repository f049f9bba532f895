//! Which machine a member runs on. What is bound to a host is found again by it, so it is never left to chance, and a cluster
//! goes on calling a machine what it has called it.

use std::{fs, os::unix::fs::MetadataExt};

use anneal_store::replica::Replica;
use tonic::Status;

const MACHINE_ID: &str = "/etc/machine-id";
/// Machine ids are not for networks: whoever shows one shows it hashed with a key of its own (machine-id(5)).
const KEY: &str = "anneal: the host id of a member";
/// Bytes of a hashed id. It looks like a machine id, and is none.
const ID_BYTES: usize = 16;

/// Which machine this is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    id: String,
    /// The first release told a machine by its bare id.
    bare: Option<String>,
    is_given: bool,
}

impl Host {
    /// As configured, else by the machine's id, else by its name.
    pub fn of(configured: Option<&str>) -> Self {
        let machine_id = fs::read_to_string(MACHINE_ID).unwrap_or_default();
        let name = rustix::system::uname();
        let name = name.nodename().to_string_lossy();
        Self::from(configured, &machine_id, &name)
    }

    fn from(given: Option<&str>, machine_id: &str, name: &str) -> Self {
        let present = |id: &str| Some(id.trim().to_owned()).filter(|id| !id.is_empty());
        if let Some(id) = given.and_then(present) {
            return Self {
                id,
                bare: None,
                is_given: true,
            };
        }
        let bare = present(machine_id);
        let is_one = |id: &&String| *id != "uninitialized";
        let id = bare.as_ref().filter(is_one).map(|id| hashed(id));
        Self {
            id: id.unwrap_or_else(|| name.to_owned()),
            bare,
            is_given: false,
        }
    }

    /// The place of a worker. Nothing is bound to it.
    pub(crate) fn of_worker(name: &str) -> Self {
        Self {
            id: format!("worker {name}"),
            bare: None,
            is_given: true,
        }
    }

    /// The id, for a cluster that does not know this machine yet. None if a person has given it: then it is meant.
    pub fn found(&self) -> Option<&str> {
        (!self.is_given).then_some(&self.id)
    }

    /// Whether an engine that is known to be on `host` says that it is on this machine, as `found` tells it.
    pub fn is_called(host: &str, found: &str) -> bool {
        host == found || hashed(host) == found
    }

    /// What the cluster calls this machine.
    ///
    /// # Errors
    /// `UNAVAILABLE`: nobody can tell what the cluster knows.
    pub async fn in_cluster(&self, replica: &Replica) -> Result<String, Status> {
        let Some(bare) = &self.bare else {
            return Ok(self.id.clone());
        };
        // One that has just joined knows nothing by itself.
        replica.linearize().await.map_err(|error| error.status())?;
        let is_known = replica.read(|machine| {
            let mut engines = machine.engines();
            engines.any(|engine| *engine.row.host == **bare)
        });
        // As long as the first release may come back to the directory, it must find itself on the same host.
        let may_go_back = replica.level().get() == 0 && hashed(bare) == self.id;
        match is_known || may_go_back {
            true => Ok(bare.clone()),
            false => Ok(self.id.clone()),
        }
    }
}

fn hashed(machine_id: &str) -> String {
    let key = blake3::derive_key(KEY, machine_id.as_bytes());
    key[..ID_BYTES]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Tells machines apart that say they are the same: by their boot, and containers of one machine by their root directory. Empty if
/// that can't be told.
pub fn machine() -> String {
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
    fn what_is_configured_wins_and_what_is_empty_does_not_count() {
        let given = Host::from(Some(" rack-7 "), BARE, "web");
        assert_eq!((given.id.as_str(), given.found()), ("rack-7", None));
        let found = Host::from(Some("  "), "\n", "web");
        assert_eq!((found.id.as_str(), found.found()), ("web", Some("web")));
    }

    #[test]
    fn a_machine_id_is_shown_to_nobody_and_one_that_is_none_does_not_count() {
        let host = Host::from(None, &format!("{BARE}\n"), "web");
        assert_eq!(
            host.id, "8ea2c343cf6a703135b55c3816950f75",
            "it has to stay so for good"
        );
        assert!(Host::is_called(&host.id, &host.id) && Host::is_called(BARE, &host.id));
        assert!(!Host::is_called("web", &host.id));
        // What the first release made of it is known all the same.
        let early = Host::from(None, "uninitialized\n", "web");
        assert_eq!(early.id, "web");
        assert_eq!(early.bare.as_deref(), Some("uninitialized"));
    }
}
