//! The parts of a state file and of a lock that matter without a configuration.

use std::fmt;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::error::Error;

/// Maximum length of a field of a lock that a message shows, in characters.
const LOCK_FIELD_MAX_CHARS: usize = 80;

/// A state file in format version 4.
#[derive(Clone, PartialEq, Eq)]
pub struct State {
    pub bytes: Vec<u8>,
    pub lineage: String,
    pub serial: u64,
    /// Whether the state has an instance of a managed resource.
    pub has_objects: bool,
    /// `None` unless Anneal published this version of the state.
    pub publisher: Option<Publisher>,
}

/// The writer that a published state names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Publisher {
    pub cluster: String,
    pub namespace: String,
    pub stack: String,
    /// Tells apart stacks of the same name. Unlike `cluster`, survives a restore from a backup.
    pub created_ms: u64,
    /// The stack's revision at the time of the write.
    pub revision: u64,
}

#[derive(Deserialize)]
struct Head {
    version: Option<u64>,
    encrypted_data: Option<IgnoredAny>,
    #[serde(default)]
    lineage: String,
    #[serde(default)]
    serial: u64,
    resources: Option<Vec<Resource>>,
    anneal_publisher: Option<Publisher>,
}

#[derive(Deserialize)]
struct Resource {
    #[serde(default)]
    mode: String,
    instances: Option<Vec<IgnoredAny>>,
}

impl State {
    /// Checks that `bytes` are a state file that is neither encrypted nor in another format.
    pub fn parse(bytes: Vec<u8>) -> Result<Self, Error> {
        let refuse = |reason: &str| Err(Error::State(reason.to_owned()));
        // The parser's message could quote a secret.
        let head = match serde_json::from_slice::<Head>(&bytes) {
            Ok(head) if head.encrypted_data.is_some() => {
                return refuse("the state is encrypted, and Anneal cannot decrypt it");
            }
            Ok(head) if head.version == Some(4) => head,
            Ok(head) if head.version.is_some() => {
                return refuse(
                    "the state does not have format version 4 (Terraform 0.12 or later)",
                );
            }
            _ => return refuse("the content is not a Terraform state"),
        };
        let has_objects = head.resources.iter().flatten().any(|resource| {
            resource.mode != "data" && resource.instances.iter().flatten().next().is_some()
        });
        Ok(Self {
            bytes,
            lineage: head.lineage,
            serial: head.serial,
            has_objects,
            publisher: head.anneal_publisher,
        })
    }

    /// Returns whether the state has neither objects nor outputs.
    pub fn is_empty(&self) -> bool {
        let has_outputs = || {
            let file: Json = serde_json::from_slice(&self.bytes).unwrap_or_default();
            (file["outputs"].as_object()).is_some_and(|outputs| !outputs.is_empty())
        };
        !self.has_objects && !has_outputs()
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "State({}, {})", self.lineage, self.serial)
    }
}

/// The holder of a state's lock. Fields are empty if the lock does not record them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockHolder {
    pub id: String,
    pub who: String,
    pub created: String,
}

impl LockHolder {
    /// Reads Terraform's lock information. A lock with unreadable information is still a lock.
    pub fn parse(bytes: &[u8]) -> Self {
        let info: Json = serde_json::from_slice(bytes).unwrap_or_default();
        let field = |name: &str| {
            let text = info[name].as_str().unwrap_or_default().chars();
            let text = text.filter(|c| !c.is_control());
            text.take(LOCK_FIELD_MAX_CHARS).collect()
        };
        Self {
            id: field("ID"),
            who: field("Who"),
            created: field("Created"),
        }
    }
}

impl fmt::Display for LockHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, who, created } = self;
        f.write_str(if who.is_empty() { "another run" } else { who })?;
        if !created.is_empty() {
            write!(f, " since {created}")?;
        }
        if !id.is_empty() {
            write!(f, " (lock ID {id})")?;
        }
        Ok(())
    }
}
